//! What training and prediction must write, computed with loops over one row at a time.
//!
//! It shares no code with the programs: matrices are lists of rows, and files are assembled by
//! hand. Every sum is computed in the order that the program guarantees, so the bits are the same.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use vivat_engine::program::entry::OracleInput;
use vivat_engine::program::parameters::Parameters;

use super::oracle_columns::{as_learned, note_columns};
use super::oracle_files::{Matrix, read_layers, write_tensors};
use crate::learning::number_table::oracle::{Line, lines};

/// Weights of both layers, biases first.
#[derive(Clone)]
struct Layers {
    w: Matrix,
    v: Matrix,
}

/// Rows and their classes.
#[derive(Clone, Default)]
struct Table {
    x: Matrix,
    classes: Vec<usize>,
}

/// Reads one table from each input. The last column is a class, unless `features` is given and the
/// row has only that many numbers.
fn read(
    parameters: &Parameters,
    inputs: &[OracleInput],
    features: Option<usize>,
) -> io::Result<Vec<Table>> {
    let files = lines(parameters, inputs)?;
    files.iter().map(|lines| table(lines, features)).collect()
}

fn table(lines: &[Line], features: Option<usize>) -> io::Result<Table> {
    let mut table = Table::default();
    for (_, line) in lines {
        let numbers: Result<Vec<f64>, _> = line
            .split(|letter: char| letter == ',' || letter.is_ascii_whitespace())
            .filter(|field| !field.is_empty())
            .map(str::parse)
            .collect();
        let mut numbers = numbers.map_err(io::Error::other)?;
        if numbers.is_empty() {
            continue;
        }
        let mut class = usize::MAX;
        if features.is_none_or(|features| numbers.len() > features) {
            let last = numbers.pop().unwrap_or(-1.0);
            class = format!("{last}").parse().map_err(io::Error::other)?;
        }
        table.x.push(numbers);
        table.classes.push(class);
    }
    Ok(table)
}

/// Returns the next number of Steele, Lea and Flood's generator.
fn draw(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let z = (*state ^ (*state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

#[expect(clippy::cast_precision_loss, reason = "counts are small")]
fn real(count: usize) -> f64 {
    count as f64
}

fn drawn(features: usize, hidden: usize, classes: usize, seed: u64, calm: f64) -> Layers {
    let mut state = seed;
    let mut layer = |rows: usize, columns: usize, limit: f64| -> Matrix {
        let mut layer = vec![vec![0.0; columns]];
        for _ in 0..rows {
            let row = (0..columns).map(|_| {
                #[expect(clippy::cast_precision_loss, reason = "53 bits fit")]
                let unit = (draw(&mut state) >> 11) as f64 / 9_007_199_254_740_992.0;
                limit * (2.0 * unit - 1.0)
            });
            layer.push(row.collect());
        }
        layer
    };
    let w = layer(features, hidden, (6.0 / real(features)).sqrt() / calm);
    let v = layer(
        hidden,
        classes,
        (6.0 / real(hidden + classes)).sqrt() / calm,
    );
    Layers { w, v }
}

fn exponential(x: f64) -> f64 {
    if x <= -708.0 {
        return 0.0;
    }
    let shifted = x.mul_add(std::f64::consts::LOG2_E, 6_755_399_441_055_744.0);
    let power = shifted - 6_755_399_441_055_744.0;
    let rest = power.mul_add(-6.931_471_803_691_238e-1, x);
    let rest = power.mul_add(-1.908_214_929_270_587_7e-10, rest);
    let mut factorial = 479_001_600.0;
    let mut sum = 1.0 / factorial;
    for degree in (0..12_u32).rev() {
        factorial /= f64::from(degree + 1);
        sum = rest.mul_add(sum, 1.0 / factorial);
    }
    sum * 2.0_f64.powi(format!("{power}").parse().unwrap_or(0))
}

/// The result of passing one row through the network.
struct Seen {
    hidden: Vec<f64>,
    /// Probabilities before they are divided by `sum`.
    raised: Vec<f64>,
    sum: f64,
    best: usize,
    /// Each score minus the highest one.
    scores: Vec<f64>,
}

impl Layers {
    fn read(path: &str) -> io::Result<Self> {
        let (w, v) = read_layers(Path::new(path))?;
        Ok(Self { w, v })
    }

    fn see(&self, x: &[f64]) -> Seen {
        let layer = |weights: &Matrix, input: &[f64]| -> Vec<f64> {
            let mut out = weights[0].clone();
            for (column, sum) in out.iter_mut().enumerate() {
                for (number, row) in input.iter().zip(&weights[1..]) {
                    *sum = number.mul_add(row[column], *sum);
                }
            }
            out
        };
        let mut hidden = layer(&self.w, x);
        for unit in &mut hidden {
            if *unit <= 0.0 {
                *unit = 0.0;
            }
        }
        let scores = layer(&self.v, &hidden);
        let mut best = 0;
        for class in 0..scores.len() {
            if scores[class] > scores[best] {
                best = class;
            }
        }
        let top = scores[best];
        let scores: Vec<f64> = scores.iter().map(|score| score - top).collect();
        let raised: Vec<f64> = scores.iter().map(|score| exponential(*score)).collect();
        let mut strands = [0.0; 8];
        for (class, number) in raised.iter().enumerate() {
            strands[class % 8] += number;
        }
        let sum = strands.iter().fold(0.0, |sum, strand| sum + strand);
        Seen {
            hidden,
            raised,
            sum,
            best,
            scores,
        }
    }

    fn loss(&self, x: &[f64], class: usize) -> (f64, bool) {
        let seen = self.see(x);
        (libm::log(seen.sum) - seen.scores[class], seen.best != class)
    }

    fn judge(&self, table: &Table) -> (f64, u64) {
        let (mut sum, mut errors) = (0.0, 0);
        for (x, class) in table.x.iter().zip(&table.classes) {
            let (loss, wrong) = self.loss(x, *class);
            sum += loss;
            errors += u64::from(wrong);
        }
        (sum, errors)
    }

    /// Returns the errors on the validation rows, and adds the metrics to `facts`.
    fn try_on(&self, table: &Table, facts: &mut BTreeMap<&'static str, String>) -> u64 {
        let (loss, errors) = self.judge(table);
        let rows = real(table.x.len());
        let share = real(usize::try_from(errors).unwrap_or(0)) / rows;
        facts.insert("validation_error", share.to_string());
        facts.insert("validation_loss", (loss / rows).to_string());
        errors
    }

    /// Adds a row's gradient to `gradient` and returns its loss.
    fn slope(&self, x: &[f64], class: usize, gradient: &mut Self) -> f64 {
        let seen = self.see(x);
        let inverse = 1.0 / seen.sum;
        let mut out: Vec<f64> = seen.raised.iter().map(|it| it * inverse).collect();
        out[class] -= 1.0;
        let mut back = vec![0.0; seen.hidden.len()];
        for (unit, sum) in back.iter_mut().enumerate() {
            for (class, change) in out.iter().enumerate() {
                *sum = change.mul_add(self.v[unit + 1][class], *sum);
            }
            if seen.hidden[unit] <= 0.0 {
                *sum = 0.0;
            }
        }
        for (layer, inputs, changes) in [
            (&mut gradient.v, &seen.hidden[..], &out),
            (&mut gradient.w, x, &back),
        ] {
            for (column, change) in changes.iter().enumerate() {
                layer[0][column] += change;
                for (row, input) in inputs.iter().enumerate() {
                    layer[row + 1][column] = input.mul_add(*change, layer[row + 1][column]);
                }
            }
        }
        libm::log(seen.sum) - seen.scores[class]
    }

    fn zeros(&self) -> Self {
        let zeros = |layer: &Matrix| layer.iter().map(|row| vec![0.0; row.len()]).collect();
        Self {
            w: zeros(&self.w),
            v: zeros(&self.v),
        }
    }

    fn numbers(&self) -> Vec<f64> {
        self.w.iter().chain(&self.v).flatten().copied().collect()
    }

    fn set(&mut self, numbers: &[f64]) {
        let all = self.w.iter_mut().chain(&mut self.v).flatten();
        for (weight, number) in all.zip(numbers) {
            *weight = *number;
        }
    }
}

/// How a shard is trained.
struct Plan {
    epochs: i64,
    eta: f64,
    min_change: f64,
    batch: usize,
    adam: bool,
}

impl Plan {
    fn from_parameters(parameters: &Parameters, eta: f64) -> Self {
        Self {
            epochs: parameters.integer("epochs"),
            eta,
            min_change: parameters.number("min-change"),
            batch: usize::try_from(parameters.integer("batch")).unwrap_or(0),
            adam: parameters.text("optimizer") == "adam",
        }
    }
}

/// The state of Adam, with the powers of its constants.
#[derive(Clone)]
struct Moments {
    means: Vec<f64>,
    squares: Vec<f64>,
    powers: (f64, f64),
    steps: u64,
}

impl Moments {
    fn new(count: usize) -> Self {
        Self {
            means: vec![0.0; count],
            squares: vec![0.0; count],
            powers: (1.0, 1.0),
            steps: 0,
        }
    }

    fn pass(&mut self) {
        self.powers = (self.powers.0 * 0.9, self.powers.1 * 0.999);
        self.steps += 1;
    }
}

fn step(layers: &mut Layers, gradient: &Layers, plan: &Plan, moments: &mut Moments) {
    let mut numbers = layers.numbers();
    moments.pass();
    for (at, slope) in gradient.numbers().into_iter().enumerate() {
        if !plan.adam {
            numbers[at] -= plan.eta * slope;
            continue;
        }
        let (mean, square) = (&mut moments.means[at], &mut moments.squares[at]);
        *mean = 0.9 * *mean + (1.0 - 0.9) * slope;
        *square = 0.999 * *square + (1.0 - 0.999) * (slope * slope);
        let root = (*square / (1.0 - moments.powers.1)).sqrt() + 1e-8;
        numbers[at] -= plan.eta * (*mean / (1.0 - moments.powers.0)) / root;
    }
    layers.set(&numbers);
}

/// Trains the layers and returns the number of epochs.
fn learn(layers: &mut Layers, table: &Table, plan: &Plan, seed: u64, moments: &mut Moments) -> i64 {
    let mut order: Vec<usize> = (0..table.x.len()).collect();
    let mut state = seed;
    let mut before = f64::INFINITY;
    for epoch in 0..plan.epochs {
        let mut loss = 0.0;
        let whole = plan.batch == 0;
        if !whole {
            for last in (1..order.len()).rev() {
                let product = u128::from(draw(&mut state)) * (last as u128 + 1);
                order.swap(last, usize::try_from(product >> 64).unwrap_or(0));
            }
        }
        let batch = if whole { order.len() } else { plan.batch };
        for rows in order.chunks(batch) {
            let mut gradient = layers.zeros();
            let mut sum = 0.0;
            for &row in rows {
                sum += layers.slope(&table.x[row], table.classes[row], &mut gradient);
            }
            loss += sum;
            if whole && (before - loss).abs() <= plan.min_change {
                return epoch;
            }
            step(layers, &gradient, plan, moments);
        }
        if !whole && (before - loss).abs() <= plan.min_change {
            return epoch + 1;
        }
        before = loss;
    }
    plan.epochs
}

/// Returns the means and deviations of the columns. The sums are exact because tests only use whole
/// numbers.
fn scales(shards: &[Table]) -> (Vec<f64>, Vec<f64>) {
    let rows: Vec<&Vec<f64>> = shards.iter().flat_map(|table| &table.x).collect();
    let count = real(rows.len());
    let columns = rows.first().map_or(0, |row| row.len());
    let mut scales = (Vec::new(), Vec::new());
    for column in 0..columns {
        let (mut sum, mut squares) = (0.0, 0.0);
        for row in &rows {
            sum += row[column];
            squares += row[column] * row[column];
        }
        let variance = (count * squares - sum * sum) / (count * count);
        scales.0.push(sum / count);
        let deviation = variance.sqrt();
        scales.1.push(if deviation > 0.0 { deviation } else { 1.0 });
    }
    scales
}

/// Writes the means and deviations of the columns.
pub(super) fn scale(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let (means, deviations) = scales(&read(parameters, inputs, None)?);
    let tensors = [("deviation", vec![deviations]), ("mean", vec![means])];
    write_tensors(&BTreeMap::new(), &tensors, true, out)
}

/// Writes the model after the last round.
pub(super) fn train(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let whole = |name| usize::try_from(parameters.integer(name)).unwrap_or(0);
    let mut shards = read(parameters, inputs, None)?;
    let features = shards
        .iter()
        .flat_map(|table| &table.x)
        .map(Vec::len)
        .next();
    let features = features.ok_or_else(|| io::Error::other("the input has no rows"))?;
    let is_scaled = parameters.is_true("scale");
    let seed = u64::try_from(parameters.integer("seed")).unwrap_or(0);
    let mut layers = match parameters.text("init") {
        "" => {
            let calm = if is_scaled { 1.0 } else { 32.0 };
            drawn(features, whole("hidden"), whole("classes"), seed, calm)
        }
        path => Layers::read(path)?,
    };
    let (means, deviations) = scales(&shards);
    if is_scaled {
        if !parameters.text("init").is_empty() {
            rescale(&mut layers, [&means, &deviations], true);
        }
        for row in shards.iter_mut().flat_map(|table| &mut table.x) {
            for (column, number) in row.iter_mut().enumerate() {
                *number = (*number - means[column]) / deviations[column];
            }
        }
    }
    let validation = validation(parameters)?;
    let mut best: Option<(u64, i64, Layers)> = None;
    let mut moments = Moments::new(layers.numbers().len());
    let mut eta = parameters.number("eta");
    for round in 1.. {
        let plan = Plan::from_parameters(parameters, eta);
        let mut facts = train_round(&mut layers, &mut moments, &shards, &plan, seed, round);
        let mut plain = layers.clone();
        if is_scaled {
            rescale(&mut plain, [&means, &deviations], false);
        }
        let mut stops = false;
        if let Some(table) = &validation {
            let errors = plain.try_on(table, &mut facts);
            let patience = parameters.integer("patience");
            if patience > 0 && best.as_ref().is_none_or(|(least, _, _)| errors < *least) {
                best = Some((errors, round, plain.clone()));
            }
            if let Some((errors, of, _)) = &best {
                facts.insert("best_errors", errors.to_string());
                facts.insert("best_round", of.to_string());
                stops = round - of >= patience;
            }
        }
        if stops || round >= parameters.integer("rounds") {
            facts.insert("again", false.to_string());
            note_columns(parameters, inputs, &mut facts)?;
            let result = best.map_or(plain, |(_, _, layers)| layers);
            let tensors = [("V", result.v), ("W", result.w)];
            return write_tensors(&facts, &tensors, false, out);
        }
        eta *= parameters.number("decay");
    }
    Ok(())
}

fn validation(parameters: &Parameters) -> io::Result<Option<Table>> {
    let path = parameters.text("validate");
    if path.is_empty() {
        return Ok(None);
    }
    let input = OracleInput {
        path: path.into(),
        display: path.to_owned(),
    };
    Ok(read(parameters, &[input], None)?.pop())
}

/// Runs one round and returns its metrics.
fn train_round(
    layers: &mut Layers,
    moments: &mut Moments,
    shards: &[Table],
    plan: &Plan,
    seed: u64,
    round: i64,
) -> BTreeMap<&'static str, String> {
    let before = layers.numbers();
    let mut sums = vec![0.0; before.len()];
    let mut mean = Moments::new(before.len());
    mean.steps = u64::MAX;
    let (mut rows, mut shard_count, mut epochs) = (0, 0, 0);
    let (mut loss, mut errors) = (0.0, 0);
    for (number, table) in shards
        .iter()
        .enumerate()
        .filter(|(_, table)| !table.x.is_empty())
    {
        let mut state = seed;
        state = draw(&mut state) ^ u64::try_from(round - 1).unwrap_or(0);
        state = draw(&mut state) ^ number as u64;
        let mut learnt = layers.clone();
        let mut own = moments.clone();
        epochs += learn(&mut learnt, table, plan, draw(&mut state), &mut own);
        for (sums, numbers) in [
            (&mut mean.means, &own.means),
            (&mut mean.squares, &own.squares),
        ] {
            for (sum, number) in sums.iter_mut().zip(numbers) {
                *sum += real(table.x.len()) * number;
            }
        }
        mean.steps = mean.steps.min(own.steps);
        let (of_shard, wrong) = learnt.judge(table);
        loss += of_shard;
        errors += wrong;
        rows += table.x.len();
        shard_count += 1;
        for (sum, (after, before)) in sums.iter_mut().zip(learnt.numbers().iter().zip(&before)) {
            *sum += real(table.x.len()) * (after - before);
        }
    }
    let moved = before
        .iter()
        .zip(&sums)
        .map(|(before, sum)| before + sum / real(rows));
    let moved: Vec<f64> = moved.collect();
    layers.set(&moved);
    *moments = Moments::new(before.len());
    for _ in 0..mean.steps {
        moments.pass();
    }
    moments.means = mean.means.iter().map(|sum| sum / real(rows)).collect();
    moments.squares = mean.squares.iter().map(|sum| sum / real(rows)).collect();
    let errors = real(usize::try_from(errors).unwrap_or(0));
    BTreeMap::from([
        ("again", true.to_string()),
        ("round", round.to_string()),
        ("rows", rows.to_string()),
        ("shards", shard_count.to_string()),
        ("epochs", epochs.to_string()),
        ("eta", plan.eta.to_string()),
        ("train_error", (errors / real(rows)).to_string()),
        ("train_loss", (loss / real(rows)).to_string()),
    ])
}

/// Converts weights for plain rows into weights for standardised ones, or back.
fn rescale(layers: &mut Layers, [means, deviations]: [&[f64]; 2], to_scaled: bool) {
    for (column, (mean, deviation)) in means.iter().zip(deviations).enumerate() {
        for unit in 0..layers.w[0].len() {
            let weight = layers.w[column + 1][unit];
            if to_scaled {
                layers.w[0][unit] += mean * weight;
                layers.w[column + 1][unit] = weight * deviation;
            } else {
                layers.w[0][unit] -= mean * (weight / deviation);
                layers.w[column + 1][unit] = weight / deviation;
            }
        }
    }
}

/// Prints the most likely class of each row and its probability.
pub(super) fn predict(
    parameters: &Parameters,
    inputs: &[OracleInput],
    _: u32,
    out: &mut dyn Write,
) -> io::Result<()> {
    let layers = Layers::read(parameters.text("model"))?;
    let features = Some(layers.w.len() - 1);
    let mut tables = Vec::new();
    for (parameters, inputs) in as_learned(parameters, inputs)? {
        tables.extend(read(&parameters, inputs, features)?);
    }
    for table in tables {
        for x in table.x {
            let seen = layers.see(&x);
            let probability = seen.raised[seen.best] * (1.0 / seen.sum);
            writeln!(out, "{}\t{probability:.6}", seen.best)?;
        }
    }
    Ok(())
}
