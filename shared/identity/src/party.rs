//! Joining a cluster with nothing but a password.
//!
//! Both sides derive a key from the password (argon2id) and exchange one message each (SPAKE2).
//! This gives both the same secret, but only if they used the same password and see the same
//! authority. An attacker in the middle can test one guess per exchange, and can't use the recorded
//! messages to test more guesses offline.

use argon2::{Algorithm, Argon2, Params, Version};
use ring::hmac;
use spake2::{Ed25519Group, Identity, Password, Spake2};

use crate::certificate::Fingerprint;
use crate::error::IdentityError;

/// Memory in KiB, rounds and lanes: the minimum that OWASP recommends.
const COST: (u32, u32, u32) = (19 * 1024, 2, 1);
const JOINER: &[u8] = b"vivat joiner";

/// The key derived from a password. The key alone is enough to join.
#[derive(derive_more::Debug, Clone, Copy, PartialEq, Eq)]
#[debug("PasswordKey(..)")]
pub struct PasswordKey(pub [u8; 32]);

impl PasswordKey {
    /// Derives the key. This is slow on purpose, to make guessing expensive.
    ///
    /// # Errors
    ///
    /// Returns an error if there isn't enough memory.
    pub fn derive(password: &[u8], salt: &[u8; 16]) -> Result<Self, IdentityError> {
        let (memory, rounds, lanes) = COST;
        let mut key = [0; 32];
        Params::new(memory, rounds, lanes, Some(key.len()))
            .map(|params| Argon2::new(Algorithm::Argon2id, Version::V0x13, params))
            .and_then(|argon2| argon2.hash_password_into(password, salt, &mut key))
            .map_err(|error| IdentityError::malformed("the password", error))?;
        Ok(Self(key))
    }
}

/// The joiner's state between its message and the answer.
#[derive(derive_more::Debug)]
#[debug("Greeting")]
pub struct Greeting(Spake2<Ed25519Group>);

impl Greeting {
    /// Starts an exchange with a master of this authority. Returns the state and the message to
    /// send.
    #[must_use]
    pub fn begin(key: &PasswordKey, authority: Fingerprint) -> (Self, Vec<u8>) {
        let (state, message) = Spake2::start_a(
            &Password::new(key.0),
            &Identity::new(JOINER),
            &Identity::new(&authority.0),
        );
        (Self(state), message)
    }

    /// Computes the shared secret from the master's answer.
    ///
    /// # Errors
    ///
    /// Returns an error if the answer is damaged.
    pub fn finish(self, answer: &[u8]) -> Result<Common, IdentityError> {
        common(self.0, answer)
    }
}

/// Computes the master's answer to a joiner's message, and the shared secret.
///
/// # Errors
///
/// Returns an error if the message is damaged.
pub fn answer(
    key: &PasswordKey,
    authority: Fingerprint,
    message: &[u8],
) -> Result<(Common, Vec<u8>), IdentityError> {
    let (state, answer) = Spake2::<Ed25519Group>::start_b(
        &Password::new(key.0),
        &Identity::new(JOINER),
        &Identity::new(&authority.0),
    );
    Ok((common(state, message)?, answer))
}

fn common(state: Spake2<Ed25519Group>, message: &[u8]) -> Result<Common, IdentityError> {
    let key = state
        .finish(message)
        .map_err(|_| IdentityError::malformed("the greeting", "it is damaged"))?;
    Ok(Common(hmac::Key::new(hmac::HMAC_SHA256, &key)))
}

/// Returns the joiner's identity and signing request as the bytes that its proof covers.
#[must_use]
pub fn said(identity: &vivat_shared::identity::Identity, request: &[u8]) -> Vec<u8> {
    [identity.uri().as_bytes(), &[0], request].concat()
}

/// The side that proves that it knows the password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The process that wants to join.
    Joiner,
    /// The master that admits it.
    Master,
}

/// The secret that both sides share after an exchange.
#[derive(derive_more::Debug)]
#[debug("Common(..)")]
pub struct Common(hmac::Key);

impl Common {
    /// Returns a proof that this side knows the secret. The proof covers `content`.
    #[must_use]
    pub fn prove(&self, side: Side, content: &[u8]) -> Vec<u8> {
        hmac::sign(&self.0, &of_side(side, content))
            .as_ref()
            .to_vec()
    }

    /// Returns true if the other side knows the secret and sent `content`.
    #[must_use]
    pub fn is_proven(&self, side: Side, content: &[u8], proof: &[u8]) -> bool {
        hmac::verify(&self.0, &of_side(side, content), proof).is_ok()
    }
}

/// Prefixes the content with the side, so that an attacker can't reflect a proof to its sender.
fn of_side(side: Side, content: &[u8]) -> Vec<u8> {
    let side = match side {
        Side::Joiner => 0,
        Side::Master => 1,
    };
    [&[side], content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meet(joiner: &[u8], master: &[u8], seen: u8) -> bool {
        let key = |password| PasswordKey::derive(password, &[1; 16]).unwrap();
        let (greeting, message) = Greeting::begin(&key(joiner), Fingerprint([seen; 32]));
        let (of_master, answered) = answer(&key(master), Fingerprint([1; 32]), &message).unwrap();
        let of_joiner = greeting.finish(&answered).unwrap();
        let proof = of_joiner.prove(Side::Joiner, b"request");
        assert!(!of_master.is_proven(Side::Master, b"request", &proof));
        assert!(!of_master.is_proven(Side::Joiner, b"other", &proof));
        of_master.is_proven(Side::Joiner, b"request", &proof)
    }

    #[test]
    fn joiner_is_admitted_only_with_the_same_password_and_the_same_authority() {
        assert!(meet(b"tea at five", b"tea at five", 1));
        assert!(!meet(b"tea at six", b"tea at five", 1));
        // An attacker in the middle has another authority.
        assert!(!meet(b"tea at five", b"tea at five", 2));
    }

    #[test]
    fn damaged_messages_are_refused() {
        let key = PasswordKey([3; 32]);
        for message in [&b""[..], b"A", &[0xff; 33], &[b'A'; 33]] {
            let answered = answer(&key, Fingerprint([1; 32]), message);
            // Any 32 bytes may be a valid point. Messages of another length, or marked as the
            // master's, are invalid.
            assert!(answered.is_err() || message.len() == 33, "{message:?}");
        }
    }
}
