//! Script lines about who may join.
//!
//! ```text
//! token SECRET ROLE [uses=N] [ttl=MS] [for=NAME]     revoke-token token-1
//! party [invite=NAME,...]                            no-party
//! join token-1 SECRET worker/attic KEY               join-party worker/attic KEY
//! shut-out worker/attic                              let-in worker/attic
//! revoke-key worker/attic KEY                        allow-key worker/attic KEY
//! use-key worker/attic KEY
//! free-name attic                                    replace-lost attic KEY after=MS
//! credits
//! ```
//!
//! `credits` lists what members gave and used.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use vivat_core::State;
use vivat_core::command::{AdmissionCommand, Command, JoinProof, Party, Verifier};
use vivat_shared::identity::{Identity, Name};
use vivat_shared::joining::Digest;

use super::Words;

/// Returns a short text in the place of a hash.
fn digest(text: &str) -> Digest {
    let mut bytes = [0; 32];
    bytes[..text.len()].copy_from_slice(text.as_bytes());
    Digest(bytes)
}

pub fn command(words: &Words<'_>) -> Option<Command> {
    let command = match words.at(0) {
        "token" => AdmissionCommand::CreateToken {
            secret: digest(words.at(1)),
            role: words.value::<Identity>(&format!("{}/x", words.at(2))).role,
            name: words.options.get("for").map(|name| words.value(name)),
            uses: words.option("uses", 1),
            ttl_ms: words.option("ttl", 1_000),
        },
        "revoke-token" => AdmissionCommand::RevokeToken {
            token: words.parse(1),
        },
        "party" => {
            let invited = words.options.get("invite").map_or("", |list| *list);
            let invited = invited.split(',').filter(|name| !name.is_empty());
            let party = Party {
                salt: [1; 16],
                verifier: Verifier([2; 32]),
                invited: invited.map(|name| words.value::<Name>(name)).collect(),
            };
            AdmissionCommand::SetParty { party: Some(party) }
        }
        "no-party" => AdmissionCommand::SetParty { party: None },
        "join" => AdmissionCommand::Join {
            shown: JoinProof::Token {
                token: words.parse(1),
                secret: digest(words.at(2)),
            },
            identity: words.parse(3),
            key: digest(words.at(4)),
        },
        "join-party" => AdmissionCommand::Join {
            shown: JoinProof::Password,
            identity: words.parse(1),
            key: digest(words.at(2)),
        },
        "shut-out" | "let-in" => AdmissionCommand::ShutOut {
            who: words.parse(1),
            shut_out: words.at(0) == "shut-out",
        },
        "revoke-key" | "allow-key" => AdmissionCommand::RevokeKey {
            who: words.parse(1),
            key: digest(words.at(2)),
            revoked: words.at(0) == "revoke-key",
        },
        "use-key" => AdmissionCommand::NoteKeys {
            used: BTreeSet::from([(words.parse(1), digest(words.at(2)))]),
        },
        "free-name" => AdmissionCommand::FreeName {
            name: words.parse(1),
        },
        "replace-lost" => AdmissionCommand::ReplaceLost {
            name: words.parse(1),
            key: digest(words.at(2)),
            after_ms: words.option("after", 60_000),
        },
        _ => return None,
    };
    Some(command.into())
}

pub fn credits(state: &State) -> String {
    let mut text = String::new();
    for (who, member) in state.admission().members(None) {
        let credit = member.credit;
        writeln!(text, "{who}: {} ms, {} bytes", credit.ran_ms, credit.bytes).unwrap();
    }
    text
}
