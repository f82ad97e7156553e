//! Lets another worker look where a plan finds nothing, although that is no error.
//!
//! A worker that lacks a mount sees an empty folder. A load would take that for a source without
//! new files, a query would miss a part of its input, and a job would create its output there. Only
//! places that every worker should see count. A plan collects all of them before it changes
//! anything, so one more plan is enough.

use vivat_files::output::Directory;
use vivat_shared::cause::FailureCause;
use vivat_shared::details::{Absence, Details, GrantTerms, UncheckedAbsence};
use vivat_shared::job::{OutputLocation, Visibility, is_url};

use super::empty_folders::EmptyFolders;
use crate::attempt::{Attempt, Fault};
use crate::inputs::listing::Listed;
use crate::outputs::mount::plan_trace;
use crate::outputs::output_owner;

/// The places where a plan has found nothing. They are bounded like those that masters keep, or a
/// plan could be handed back for one that no grant can name.
#[derive(Default)]
pub(super) struct Absences {
    places: Details,
    empty_folders: Option<EmptyFolders>,
}

impl Absences {
    /// Looks at the job's output, and changes nothing.
    ///
    /// Each empty or missing folder above it is a place of its own. So a worker that lacks `/nas`
    /// does not seem to agree with one that only lacks the new folder `/nas/results/today`.
    pub(super) fn from_output(attempt: &Attempt<'_>) -> Self {
        let mut absences = Self::default();
        let OutputLocation::Directory {
            path,
            display,
            visibility: Visibility::Everyone,
        } = &attempt.spec.output
        else {
            return absences;
        };
        let Ok(directory) = Directory::new(path.as_ref(), display, output_owner(attempt.grant))
        else {
            return absences;
        };

        let folders = directory.vacant_folders(plan_trace(attempt.spec));
        // A job must not learn what a closed directory has. Its plan fails later.
        let rules = attempt.rules();
        if !folders.is_empty() && rules.output(path.as_ref(), display).is_ok() {
            absences.add(display.clone());
            for folder in &folders[1..] {
                absences.add(format!("file://{}", folder.display()));
            }
        }
        absences
    }

    /// Adds the empty folders below local inputs, and the inputs without any file. Only those of
    /// `--only-new` are listed like that.
    pub(super) fn add_inputs(&mut self, inputs: &[Listed]) {
        self.empty_folders = EmptyFolders::from_inputs(inputs);
        for input in inputs {
            if input.files.is_empty()
                && input.left_out.failed.is_empty()
                && let Some(pattern) = &input.pattern
                && pattern.visibility == Visibility::Everyone
                && pattern.dataset().is_none()
                && !is_url(&pattern.path)
            {
                self.add(pattern.display.clone());
            }
        }
    }

    fn add(&mut self, place: String) {
        self.places.add(&Absence { place });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Adds the place that stands for the empty folders, in view of what other workers have found.
    /// Returns it if this worker has probably missed files there.
    fn compare_folders(&mut self, terms: &GrantTerms) -> Option<String> {
        let own = self.empty_folders.take()?;
        let parse = |place: &String| EmptyFolders::parse(place);
        let others: Vec<EmptyFolders> = terms.known_absent.iter().filter_map(parse).collect();
        let agreeing = others.iter().find(|other| own.agrees_with(other));
        let place = agreeing.unwrap_or(&own).to_string();

        if let Some(better) = others.iter().find(|other| own.is_behind(other)) {
            // Of two workers that have looked, masters prefer the one that has told fewer places.
            self.add(better.to_string());
            self.add(place.clone());
            // A folder may have been emptied meanwhile. Then the first worker confirms that.
            return (terms.asks_others || agreeing.is_none()).then_some(place);
        }
        if agreeing.is_none() && !others.is_empty() {
            // This worker has found more, which overrules the others.
            return None;
        }
        self.add(place.clone());
        let mut refuted = terms.wrongly_absent.iter().filter_map(parse);
        (agreeing.is_none() && refuted.any(|earlier| own.has_folders_of(&earlier))).then_some(place)
    }

    /// Tells the places. Hands the plan back if another worker can look at one that is new.
    /// If none can, and this worker has been wrong about such a place, the plan fails.
    pub(super) fn report(mut self, attempt: &Attempt<'_>) -> Result<(), Fault> {
        // The listing of a stopped attempt ends early.
        if attempt.is_stopped() {
            return Err(Fault::Stopped);
        }
        let terms = attempt.grant.details.get().unwrap_or_default();
        let doubted = self.compare_folders(&terms);
        attempt.grant.tell_all(&self.places);
        if self.need_second_look(&terms) || terms.asks_others && doubted.is_some() {
            attempt.grant.give_way();
            return Err(Fault::Stopped);
        }

        // Nobody else will look.
        let mut unconfirmed = self.unconfirmed(&terms);
        let refuted = unconfirmed.find(|place| terms.wrongly_absent.contains(place));
        if let Some(place) = refuted.or(doubted) {
            let detail = format!(
                "it finds nothing at {place}, where another worker has lately found something, and \
                 no other one can look now; repair its mount, or restart it if nothing is there"
            );
            return Err(FailureCause::Refused { detail }.into());
        }
        if terms.lacks_witness
            && let Some(place) = self.unconfirmed(&terms).next()
        {
            attempt.grant.tell(&UncheckedAbsence { place });
        }
        Ok(())
    }

    /// Returns the places that no other worker has found absent.
    fn unconfirmed(&self, terms: &GrantTerms) -> impl Iterator<Item = String> {
        let places = self.places.all::<Absence>().map(|absence| absence.place);
        places.filter(|place| !terms.known_absent.contains(place))
    }

    fn need_second_look(&self, terms: &GrantTerms) -> bool {
        terms.asks_others && self.unconfirmed(terms).next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_goes_on_once_another_worker_has_missed_all_that_it_tells() {
        let mut absences = Absences::default();
        (0..20).for_each(|number| absences.add(format!("file:///nas/{number}")));
        let mut terms = GrantTerms::default();
        assert!(!absences.need_second_look(&terms));

        terms.asks_others = true;
        terms.known_absent = absences
            .places
            .all()
            .map(|told: Absence| told.place)
            .collect();
        assert!(!absences.need_second_look(&terms));
        terms.known_absent.pop();
        assert!(absences.need_second_look(&terms));
    }

    /// Returns what a worker tells after others have told `known`, and whether it goes on.
    fn look(folders: &[&str], files: usize, known: &[String]) -> (Vec<String>, bool) {
        let mut absences = Absences {
            empty_folders: EmptyFolders::new(folders.to_vec(), files),
            ..Absences::default()
        };
        let terms = GrantTerms {
            asks_others: true,
            known_absent: known.to_vec(),
            ..GrantTerms::default()
        };
        let is_doubted = absences.compare_folders(&terms).is_some();
        let goes_on = !is_doubted && !absences.need_second_look(&terms);
        let told = absences.places.all().map(|told: Absence| told.place);
        (told.collect(), goes_on)
    }

    #[test]
    fn worker_that_lacks_a_mount_never_goes_on_after_one_that_has_it() {
        let mounted = ["in/nas/old", "in/nas/new", "in/spool"];
        let bare = ["in/nas", "in/spool"];
        let (good, goes_on) = look(&mounted, 9, &[]);
        assert!(!goes_on);
        assert_eq!(look(&mounted, 12, &good), (good.clone(), true));

        let (bad, goes_on) = look(&bare, 4, &good);
        assert!(!goes_on && bad.len() > good.len());
        assert!(!look(&bare, 4, &bad).1);
        assert_eq!(look(&mounted, 9, &bad), (good, true));

        let (bad, _) = look(&bare, 4, &[]);
        assert_eq!(look(&mounted, 9, &bad), (Vec::new(), true));
    }
}
