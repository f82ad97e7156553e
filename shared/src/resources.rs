//! What a task needs and a worker has: cores, memory, and units of any other name, like `gpu`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::Serialize;

use crate::ids::TaskId;
use crate::job::{JobSpec, StepSpec};
use crate::quantity::bytes;
use crate::task_settings::NEEDS;

/// A worker has one for each slot, and every task needs at least one.
pub const CORES: &str = "cores";
/// Bytes of memory for commands.
pub const MEMORY: &str = "memory";
/// Units of this name are NVIDIA's GPUs.
pub const GPU: &str = "gpu";
/// The variable that tells CUDA which GPUs to use.
pub const CUDA_VISIBLE_DEVICES: &str = "CUDA_VISIBLE_DEVICES";
/// The worker label with its resources.
pub const RESOURCES_LABEL: &str = "setting.resources";

const NAMES_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 32;
/// A command is told the number of each unit that it has.
const UNITS_MAX: u64 = 4_096;

/// Amounts by name. None of them is 0.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Resources(BTreeMap<String, u64>);

impl Resources {
    /// Returns what each task of a step needs. It is empty if the step says nothing.
    #[must_use]
    pub fn from_step(step: &StepSpec) -> Self {
        Self::from_text(step.parameters.get(NEEDS))
    }

    /// Returns what a task needs. Control tasks need nothing.
    #[must_use]
    pub fn for_task(spec: &JobSpec, task: TaskId) -> Self {
        let step = spec.steps.get(usize::from(task.round.step));
        let step = step.filter(|_| !task.kind.is_control());
        step.map(Self::from_step).unwrap_or_default()
    }

    /// Returns what a worker has.
    #[must_use]
    pub fn from_labels(labels: &BTreeMap<String, String>) -> Self {
        Self::from_text(labels.get(RESOURCES_LABEL))
    }

    fn from_text(text: Option<&String>) -> Self {
        text.and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// Returns true if there are no amounts.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns an amount, or 0.
    #[must_use]
    pub fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Sets an amount.
    pub fn set(&mut self, name: &str, amount: u64) {
        match amount {
            0 => self.0.remove(name),
            _ => self.0.insert(name.to_owned(), amount),
        };
    }

    /// Returns all names with their amounts.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().map(|(name, amount)| (name.as_str(), *amount))
    }

    /// Returns those whose units have numbers: all but cores and memory.
    pub fn numbered(&self) -> impl Iterator<Item = (&str, u64)> {
        self.iter()
            .filter(|(name, _)| ![CORES, MEMORY].contains(name))
    }

    /// Returns true if there is enough of everything that is needed.
    #[must_use]
    pub fn covers(&self, needs: &Self) -> bool {
        needs.iter().all(|(name, amount)| amount <= self.get(name))
    }

    /// Subtracts amounts, down to 0.
    pub fn subtract(&mut self, other: &Self) {
        for (name, amount) in other.iter() {
            self.set(name, self.get(name).saturating_sub(amount));
        }
    }
}

impl FromStr for Resources {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = Self::default();
        for pair in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let is_name = |name: &str| {
                let is_letter = |it: u8| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
                (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_letter)
            };
            let (name, amount) =
                pair.split_once('=')
                    .filter(|it| is_name(it.0))
                    .ok_or_else(|| {
                        format!("`{pair}` is not NAME=AMOUNT with a name in lower case, like gpu=1")
                    })?;
            let amount = match name {
                MEMORY => bytes(amount),
                _ => {
                    let units = amount.parse().ok().filter(|units| *units <= UNITS_MAX);
                    units.ok_or_else(|| format!("it takes a whole number up to {UNITS_MAX}"))
                }
            };
            if all.get(name) > 0 || all.0.len() >= NAMES_MAX {
                return Err(format!(
                    "{name}: at most {NAMES_MAX} names, each of them once"
                ));
            }
            all.set(
                name,
                amount.map_err(|problem| format!("{name}: {problem}"))?,
            );
        }
        Ok(all)
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pair = |(name, amount): (&str, u64)| match (name, amount.trailing_zeros()) {
            (MEMORY, 30..) => format!("{name}={}GiB", amount >> 30),
            (MEMORY, 20..) => format!("{name}={}MiB", amount >> 20),
            _ => format!("{name}={amount}"),
        };
        f.write_str(&self.iter().map(pair).collect::<Vec<_>>().join(","))
    }
}

/// The slots that tasks with equal needs could use now, and those that workers have for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SlotDemand {
    /// What each task needs, like `cores=4,gpu=1`; empty if nothing.
    pub needs: String,
    /// The slots for the tasks that run or are ready.
    pub slots_wanted: u64,
    /// The slots that such tasks can fill on the workers that take tasks.
    pub slots_live: u64,
}

/// A device that commands may open if they have a unit of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Device {
    /// The resource's name.
    pub resource: String,
    /// An absolute path, in which `{}` stands for the unit's number.
    pub path: String,
}

impl Device {
    /// Returns true if each unit has a device of its own.
    #[must_use]
    pub fn is_per_unit(&self) -> bool {
        self.path.contains("{}")
    }

    /// Returns the path for a unit. `gpus` are those of the worker.
    #[must_use]
    pub fn path_for(&self, unit: u64, gpus: &[Gpu]) -> PathBuf {
        let gpu = Gpu::for_unit(unit, gpus).filter(|_| self.resource == GPU);
        let number = gpu.and_then(|gpu| gpu.minor).unwrap_or(unit);
        self.path.replace("{}", &number.to_string()).into()
    }
}

/// The GPU that a unit of [`GPU`] stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gpu {
    /// Its index or UUID, as in [`CUDA_VISIBLE_DEVICES`].
    pub name: String,
    /// The number of its device, if that is known.
    pub minor: Option<u64>,
}

impl Gpu {
    /// Returns the GPU of a unit among those of a worker.
    #[must_use]
    pub fn for_unit(unit: u64, gpus: &[Self]) -> Option<&Self> {
        gpus.get(usize::try_from(unit).ok()?)
    }

    /// Returns true if a name means the same GPU whichever others a process can open.
    #[must_use]
    pub fn is_uuid(name: &str) -> bool {
        name.starts_with("GPU-") || name.starts_with("MIG-")
    }
}

impl FromStr for Device {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let pair = text.split_once('=').filter(|it| it.1.starts_with('/'));
        let (resource, path) = pair.ok_or("NAME=PATH is needed, like gpu=/dev/nvidia{}")?;
        let (resource, path) = (resource.to_owned(), path.to_owned());
        Ok(Self { resource, path })
    }
}

/// What a worker has set aside for a running attempt.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Allocation {
    /// What its step needs.
    pub needs: Resources,
    /// Its units of each numbered resource of the worker.
    pub units: BTreeMap<String, Vec<u64>>,
    /// The devices of those units.
    pub devices: Vec<PathBuf>,
    /// What CUDA calls its GPUs in a process that can open all of the machine's.
    pub gpus: Vec<String>,
    /// True if `devices` has no other GPUs than these.
    pub has_only_own_gpus: bool,
}

impl Allocation {
    /// Returns true if both have the same unit of some resource.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.units.iter().any(|(name, units)| {
            let theirs = other.units.get(name);
            theirs.is_some_and(|theirs| theirs.iter().any(|unit| units.contains(unit)))
        })
    }
}

/// The allocation of an attempt outside of a worker.
pub static NO_ALLOCATION: Allocation = Allocation {
    needs: Resources(BTreeMap::new()),
    units: BTreeMap::new(),
    devices: Vec::new(),
    gpus: Vec::new(),
    has_only_own_gpus: false,
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_written_as_they_are_read_and_mistakes_are_refused() {
        let needs: Resources = "memory=3072MiB, gpu=1,cores=2,tpu=0".parse().unwrap();
        assert_eq!(needs.to_string(), "cores=2,gpu=1,memory=3GiB");
        for wrong in [
            "gpu",
            "gpu=0.5",
            "GPU=1",
            "gpu=1,gpu=2",
            "memory=much",
            "=1",
        ] {
            assert!(wrong.parse::<Resources>().is_err(), "{wrong}");
        }
    }
}
