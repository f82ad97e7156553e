//! The script line `limit (OWNER | default) [slots=LIMIT] [disk=LIMIT]`.

use vivat_core::command::Command;
use vivat_shared::owner_limits::LimitChange;

use super::Words;

pub fn command(words: &Words<'_>) -> Option<Command> {
    if words.at(0) != "limit" {
        return None;
    }
    Some(Command::SetLimits(LimitChange {
        owner: (words.at(1) != "default").then(|| words.parse(1)),
        slots: words.options.get("slots").map(|text| words.value(text)),
        disk: words.options.get("disk").map(|text| words.value(text)),
    }))
}
