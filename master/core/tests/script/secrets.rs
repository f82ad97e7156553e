//! The script line `announce WORKER SEQUENCE [NAME=alice,bob] [NAME=all]`.

use vivat_core::command::Command;
use vivat_shared::secrets::Owners;

use super::{Runner, Words};

impl Runner {
    pub(super) fn announcement(&self, words: &Words<'_>) -> Option<Command> {
        let secrets = words.options.iter().map(|(name, owners)| {
            let owners = match *owners {
                "all" => Owners::All,
                names => Owners::Names(names.split(',').map(|name| words.value(name)).collect()),
            };
            ((*name).to_owned(), owners)
        });
        (words.at(0) == "announce").then(|| Command::AnnounceSecrets {
            worker: self.worker(words.at(1)),
            sequence: words.parse(2),
            secrets: secrets.collect(),
        })
    }
}
