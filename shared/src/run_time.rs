//! How long an attempt waited and ran, by the clock of its worker.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::details::Details;
use crate::timeline::KillReason;

/// Bits of a stored duration that are digits. The other four say how far they are shifted.
const DIGIT_BITS: u32 = 12;
/// Each unit of the exponent shifts by this many bits, so that 32 bits of milliseconds fit.
const SHIFT_BITS: u32 = 2;

/// What a worker measured; the default says that nothing was. Masters keep one for each of millions
/// of tasks, so it has four bytes: exact up to four seconds, and to within 0.1 % above.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RunTime {
    waited: u16,
    /// One more than the code, so that 0 is free for "not measured".
    ran: u16,
}

impl RunTime {
    /// Takes the milliseconds from the grant to the start, and from there to the end.
    #[must_use]
    pub fn from_ms(waited_ms: u32, ran_ms: u32) -> Self {
        Self {
            waited: encode(waited_ms),
            ran: encode(ran_ms) + 1,
        }
    }

    /// Like [`Self::from_ms`].
    #[must_use]
    pub fn new(waited: Duration, ran: Duration) -> Self {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        Self::from_ms(ms(waited), ms(ran))
    }

    /// Returns for how long the attempt waited on its worker.
    #[must_use]
    pub fn waited_ms(self) -> u32 {
        decode(self.waited)
    }

    /// Returns for how long it ran, if that was measured.
    #[must_use]
    pub fn ran_ms(self) -> Option<u32> {
        self.ran.checked_sub(1).map(decode)
    }

    /// Returns true if a worker has reported the time.
    #[must_use]
    pub fn is_measured(self) -> bool {
        self.ran > 0
    }
}

fn encode(ms: u32) -> u16 {
    let exponent = (u32::BITS - ms.leading_zeros())
        .saturating_sub(DIGIT_BITS)
        .div_ceil(SHIFT_BITS);
    u16::try_from(exponent << DIGIT_BITS | ms >> (exponent * SHIFT_BITS))
        .expect("the exponent is at most 10")
}

fn decode(code: u16) -> u32 {
    let (exponent, digits) = (
        u32::from(code) >> DIGIT_BITS,
        u64::from(code) % (1 << DIGIT_BITS),
    );
    u32::try_from(digits << (exponent * SHIFT_BITS)).unwrap_or(u32::MAX)
}

/// What a worker reports of an attempt, whatever its outcome. The log has the fields that are
/// skipped here in its list of added fields, from level 4 on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RunReport {
    /// How long it waited and ran.
    pub time: RunTime,
    /// What it read, for people. Empty if masters know that from the plan.
    pub input: String,
    /// What it has to tell.
    #[serde(skip)]
    pub details: Details,
    /// Why the worker has stopped it, if it has.
    #[serde(skip)]
    pub kill_reason: Option<KillReason>,
    /// How many of the job's [first inputs](crate::failed_inputs::FIRST_INPUTS) have failed in it.
    #[serde(skip)]
    pub first_inputs_failed: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duration_is_kept_to_a_thousandth() {
        assert_eq!(RunTime::default().ran_ms(), None);
        for ms in (0..32)
            .flat_map(|bits| [1 << bits, u32::MAX >> bits])
            .chain(0..70_000)
        {
            let time = RunTime::from_ms(ms, ms);
            let kept = time.ran_ms().unwrap();
            assert!(ms - kept <= ms / 1_000, "{ms} became {kept}");
            assert_eq!(RunTime::from_ms(time.waited_ms(), kept), time);
        }
    }
}
