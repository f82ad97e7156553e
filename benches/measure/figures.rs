//! Figures in text: quantiles, histograms, and whether a goal was met.

use std::collections::BTreeMap;
use std::time::Duration;

const BAR_CHARS: usize = 50;
/// About how many lines a histogram has at most. Its bins get wider if it needs more.
const LINES_MAX: u128 = 24;

/// Times, sorted.
pub struct Times(Vec<Duration>);

impl Times {
    /// Sorts the times. There must be at least one.
    pub fn new(mut times: Vec<Duration>) -> Self {
        assert!(!times.is_empty(), "nothing was measured");
        times.sort();
        Self(times)
    }

    /// Returns the smallest time that this percentage of the times does not exceed.
    pub fn at(&self, percent: usize) -> Duration {
        self.0[(self.0.len() * percent).div_ceil(100).max(1) - 1]
    }

    /// Prints the usual quantiles, a histogram and every value.
    pub fn print(&self, what: &str, bin: Duration) {
        let [min, p50, p90, max] = [0, 50, 90, 100].map(|percent| ms(self.at(percent)));
        let count = self.0.len();
        println!("{what}, ms, {count} times: min {min} p50 {p50} p90 {p90} max {max}");
        self.histogram(bin);
        let all: Vec<String> = self.0.iter().map(|time| ms(*time)).collect();
        println!("  all: {}", all.join(" "));
    }

    fn histogram(&self, bin: Duration) {
        let range = (self.at(100) - self.at(0)).as_micros();
        let bin_us = bin.as_micros() * (range / bin.as_micros() / LINES_MAX + 1);
        let number = |time: Duration| time.as_micros() / bin_us;
        let (first, last) = (number(self.at(0)), number(self.at(100)));
        let bins: Vec<(u128, usize)> = (first..=last)
            .map(|bin| (bin, self.0.iter().filter(move |time| number(**time) == bin)))
            .map(|(bin, times)| (bin, times.count()))
            .collect();
        let most = bins.iter().map(|(_, count)| *count).max().unwrap_or(1);
        for (from, count) in bins {
            let from = from * bin_us / 1_000;
            println!("  {from:>6} {count:>4} {}", bar(count, most));
        }
    }

    /// Says whether a quantile is within its goal.
    pub fn goal(&self, percent: usize, within: Duration) {
        let found = self.at(percent);
        let verdict = if found <= within { "met" } else { "MISSED" };
        let name = match percent {
            100 => "max".to_owned(),
            percent => format!("p{percent}"),
        };
        println!("  goal: {name} <= {} ms: {verdict}", ms(within));
    }
}

/// Returns a bar whose length shows the count in relation to the highest one.
pub fn bar(count: usize, most: usize) -> String {
    "#".repeat((count * BAR_CHARS).div_ceil(most.max(1)))
}

/// Formats milliseconds, with a decimal if they are below 100.
pub fn ms(time: Duration) -> String {
    let ms = time.as_secs_f64() * 1e3;
    if ms < 100.0 {
        format!("{ms:.1}")
    } else {
        format!("{ms:.0}")
    }
}

/// Says whether a ratio of times is within its goal.
pub fn ratio_goal(what: &str, ratio: f64, goal: f64) {
    let verdict = if ratio <= goal { "met" } else { "MISSED" };
    println!("  goal: {what} <= {goal} x: {verdict}");
}

/// The seconds of each query or job, by its name.
pub type Seconds = BTreeMap<String, f64>;

/// Returns the median of each query or job.
pub fn medians(runs: &[Seconds]) -> Seconds {
    let median = |query: &String| {
        let mut all: Vec<f64> = runs.iter().map(|run| run[query]).collect();
        all.sort_by(f64::total_cmp);
        (query.clone(), all[(all.len() - 1) / 2])
    };
    runs[0].keys().map(median).collect()
}

/// Prints each job's figure divided by the other side's. Returns their geometric mean, and them.
pub fn print_ratios(what: &str, own: &Seconds, other: &Seconds) -> (f64, Seconds) {
    let ratios: Seconds = own
        .iter()
        .filter_map(|(job, seconds)| Some((job.clone(), seconds / other.get(job)?)))
        .collect();
    let mean = (ratios.values().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
    println!("{what}, geometric mean {mean:.2}: {}", listed(&ratios));
    (mean, ratios)
}

/// Returns the figures in one line.
pub fn listed(figures: &Seconds) -> String {
    let each: Vec<String> = figures
        .iter()
        .map(|(job, figure)| format!("{job} {figure:.2}"))
        .collect();
    each.join(", ")
}
