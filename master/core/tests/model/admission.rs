//! Steps about who may join, and the callers of all steps.

use vivat_core::command::{AdmissionCommand, JoinProof, Party, Rejection, Reply, Verifier};
use vivat_shared::caller::{Caller, Principal};
use vivat_shared::identity::{Identity, Role};
use vivat_shared::joining::{Digest, TokenId};

use super::world::World;

const NAMES: [&str; 3] = ["alice", "bob", "attic"];
const ROLES: [&str; 3] = ["worker", "client/submit", "client/admin"];

/// Returns the caller of a step. The cluster's own steps have none.
pub fn caller(kind: u8, dice: [u16; 4]) -> Caller {
    let known = |text: &str| Caller::Known(text.parse().unwrap());
    match (kind, dice[2] % 8) {
        (0 | 1 | 23..=26 | 29, 0) => known("client/submit/alice"),
        (0 | 1 | 23..=26 | 29, 1) => known("client/submit/bob"),
        (0 | 1 | 23..=26 | 29, 2) => known("client/admin/root"),
        (2 | 3, 0) => known("worker/cellar"),
        (2 | 3, 1) => known("worker/roof"),
        _ => Caller::Local,
    }
}

fn digest(byte: u16) -> Digest {
    Digest([u8::try_from(byte % 256).unwrap(); 32])
}

impl World {
    pub fn admit(&mut self, dice: [u16; 4]) {
        let text = ROLES[usize::from(dice[1] % 3)];
        let name = NAMES[usize::from(dice[2] % 3)];
        let identity: Identity = format!("{text}/{name}").parse().unwrap();
        let command = match dice[0] % 8 {
            0 | 1 => AdmissionCommand::CreateToken {
                secret: digest(dice[3] % 4),
                role: identity.role,
                name: dice[3].is_multiple_of(4).then(|| identity.name.clone()),
                uses: u32::from(dice[3] / 4 % 4),
                ttl_ms: u64::from(dice[3] / 16 % 500),
            },
            2 => AdmissionCommand::RevokeToken {
                token: TokenId(u64::from(dice[3] % 5)),
            },
            3 => AdmissionCommand::SetParty {
                party: (!dice[3].is_multiple_of(3)).then(|| Party {
                    salt: [7; 16],
                    verifier: Verifier([9; 32]),
                    invited: (0..dice[3] % 2).map(|_| identity.name.clone()).collect(),
                }),
            },
            4 => AdmissionCommand::ShutOut {
                who: Principal::from(&identity),
                shut_out: dice[3].is_multiple_of(4),
            },
            _ => return self.join(dice, &identity),
        };
        let first = self.one(command.clone().into());
        assert_eq!(self.one(command.into()), first, "S5");
    }

    /// Joins, and repeats that as if the answer had been lost.
    fn join(&mut self, dice: [u16; 4], identity: &Identity) {
        let tokens = self.state().admission().tokens().map(|(id, _)| id);
        let token = tokens.last().unwrap_or(TokenId(1));
        let shown = match dice[3] % 4 {
            0 => JoinProof::Password,
            _ => JoinProof::Token {
                token,
                secret: digest(dice[3] / 4 % 4),
            },
        };
        let key = digest(dice[0] / 8 % 3);
        let before = self.state().admission().member(&identity.into()).cloned();
        let uses = |world: &Self| -> u64 {
            let tokens = world.state().admission().tokens();
            tokens.map(|(_, token)| u64::from(token.uses_left)).sum()
        };
        let join = AdmissionCommand::Join {
            shown,
            identity: identity.clone(),
            key,
        };
        let first = self.one(join.clone().into());
        let left = uses(self);
        if let Reply::Rejected(rejection) = &first {
            let refused = matches!(rejection, Rejection::NotAdmitted(_));
            assert!(refused, "{rejection:?}");
            self.seen.insert("not admitted");
            return;
        }
        self.seen.insert("joined");
        // A known name gets another key only with a token for that name.
        let had = before.and_then(|before| before.key);
        if had.is_some_and(|had| had != key) && identity.role != Role::Master {
            let mut tokens = self.state().admission().tokens();
            let for_it = tokens.any(|(id, it)| Some(id) == shown.token() && it.name.is_some());
            assert!(for_it, "{identity} has another key now");
        }
        // The token may have expired meanwhile, but a repetition never uses it up.
        if self.one(join.into()) == first {
            self.seen.insert("joined again");
        }
        assert_eq!(uses(self), left, "one joining counts once");
    }
}
