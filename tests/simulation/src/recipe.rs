//! Chooses the ingredients of a run. Each seed takes a random few, in random amounts, because all
//! of them at once would hide one another.

use std::collections::BTreeSet;

use vivat_core::Level;

use crate::prng::Prng;

/// Something that happens at a random time, to a random master or machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    DeposeLeader,
    KillLeader,
    FreezeLeader,
    SilenceQuorum,
    KillFollower,
    TakeSnapshot,
    InstallSnapshot,
    JumpClock,
    KillWorker,
    WipeWorker,
    PauseWorker,
    PausePastLease,
    CutLink,
    Lie,
    Sicken,
    DamageFile,
    Drain,
    Leave,
    KillAllWorkers,
    ChangeFaultRates,
    /// Ends the faults of one machine.
    Recover,
    HangDisk,
    CutOff,
    /// Makes a machine's links lose large messages in one direction.
    LoseLargeMessages,
    /// Stops the process of one running attempt, until somebody ends that attempt.
    StopProcess,
    LoseMount,
    HangMount,
    EndHours,
    FillDisk,
    LoseSecret,
    /// Sends SIGTERM.
    Terminate,
    /// Ends a machine for good.
    Reclaim,
    ToggleStore,
    /// Proposes one of the commands that admins type.
    Administer,
    /// Saves a backup, or restores the one that was saved.
    BackUpOrRestore,
}

/// Something that holds for a whole run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// An admin limits the slots of all jobs together.
    SlotLimit,
    /// Some machines stay broken after the time of faults.
    LastingFaults,
    /// All machines may stay broken, and a new one comes only if the demand asks for it.
    Autoscaler,
    /// Some jobs append to a table. Their plans find nothing if the mount is missing.
    Appends,
    /// Some jobs read a web file that only their planner can download.
    Feeds,
    /// Some jobs run commands that must not be repeated.
    Commands,
    /// Some jobs are submitted with the hash of a request.
    Requests,
    /// Two schedules append to tables, and an operator follows their advice.
    Pipeline,
    /// Machines differ in memory and disk, and some tasks fit only on the large ones.
    Sizes,
    /// The disks have just the room for running the stages of a query one after the other.
    TightDisks,
    /// The cluster begins with a single machine.
    OneMachine,
}

/// The faults of every run.
const STEADY_FAULTS: [Fault; 2] = [Fault::Recover, Fault::ChangeFaultRates];

/// The faults that a cluster of any level survives, with their weights.
const FAULTS: [(Fault, u64); 19] = [
    (Fault::DeposeLeader, 2),
    (Fault::KillLeader, 1),
    (Fault::FreezeLeader, 1),
    (Fault::SilenceQuorum, 1),
    (Fault::KillFollower, 1),
    (Fault::TakeSnapshot, 2),
    (Fault::InstallSnapshot, 1),
    (Fault::JumpClock, 1),
    (Fault::KillWorker, 2),
    (Fault::WipeWorker, 1),
    (Fault::PauseWorker, 1),
    (Fault::PausePastLease, 1),
    (Fault::CutLink, 1),
    (Fault::Lie, 1),
    (Fault::Sicken, 1),
    (Fault::DamageFile, 2),
    (Fault::Drain, 1),
    (Fault::Leave, 1),
    (Fault::KillAllWorkers, 1),
];

/// The faults that need the newest level.
const NEWER_FAULTS: [(Fault, u64); 16] = [
    (Fault::HangDisk, 1),
    (Fault::CutOff, 1),
    (Fault::LoseLargeMessages, 1),
    (Fault::StopProcess, 1),
    (Fault::LoseMount, 1),
    (Fault::HangMount, 1),
    (Fault::EndHours, 1),
    (Fault::FillDisk, 1),
    (Fault::LoseSecret, 1),
    (Fault::Terminate, 1),
    (Fault::Drain, 1),
    (Fault::Leave, 1),
    (Fault::Reclaim, 1),
    (Fault::ToggleStore, 1),
    (Fault::Administer, 4),
    (Fault::BackUpOrRestore, 1),
];

const FEATURES: [(Feature, u64); 11] = [
    (Feature::SlotLimit, 150),
    (Feature::LastingFaults, 600),
    (Feature::Autoscaler, 400),
    (Feature::Appends, 500),
    (Feature::Feeds, 400),
    (Feature::Commands, 300),
    (Feature::Requests, 300),
    (Feature::Pipeline, 500),
    (Feature::Sizes, 300),
    (Feature::TightDisks, 400),
    (Feature::OneMachine, 80),
];

/// Returns every fault. The compiler reports a variant that is in none of the lists.
pub fn all_faults() -> BTreeSet<Fault> {
    let drawn = FAULTS.iter().chain(&NEWER_FAULTS).map(|(fault, _)| *fault);
    drawn.chain(STEADY_FAULTS).collect()
}

/// The ingredients of one run.
#[derive(Debug)]
pub struct Recipe {
    /// Each occurs as often as its amount says.
    faults: Vec<Fault>,
    features: BTreeSet<Feature>,
    /// The longest time between two faults.
    pub gap_max_ms: u64,
}

impl Recipe {
    pub fn draw(dice: &mut Prng, level: Level) -> Self {
        let mut recipe = Self {
            faults: STEADY_FAULTS.to_vec(),
            features: BTreeSet::new(),
            gap_max_ms: [1_300, 1_300, 4_000][dice.index(3)],
        };
        if level < Level::NEWEST {
            recipe.add_faults(dice, &FAULTS, 1_000);
            return recipe;
        }

        let per_mille = [100, 300, 1_000][dice.index(3)];
        recipe.add_faults(dice, &FAULTS, per_mille);
        let per_mille = [200, 400, 600][dice.index(3)];
        recipe.add_faults(dice, &NEWER_FAULTS, per_mille);
        for (feature, per_mille) in FEATURES {
            if dice.chance(per_mille) {
                recipe.features.insert(feature);
            }
        }
        // A backup knows nothing of the windows that have run since.
        if recipe.has_fault(Fault::BackUpOrRestore) {
            recipe.features.remove(&Feature::Pipeline);
        }
        recipe
    }

    fn add_faults(&mut self, dice: &mut Prng, faults: &[(Fault, u64)], per_mille: u64) {
        for &(fault, weight) in faults {
            if dice.chance(per_mille) {
                let amount = weight * dice.within(1..=2);
                self.faults.extend((0..amount).map(|_| fault));
            }
        }
    }

    pub fn next_fault(&self, dice: &mut Prng) -> Fault {
        self.faults[dice.index(self.faults.len())]
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub fn has_fault(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }
}
