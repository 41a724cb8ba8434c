//! Simulated keys, with which the simulator avoids the cost of real signatures.
//!
//! The public form of a simulated key starts with a byte that no curve point starts with. It is accepted
//! only on a thread that holds a [`SimulatedKeyScope`]; everywhere else it is an invalid key. Signatures
//! of real keys are always verified in full. Simulated keys give no security: whoever knows the public key
//! can sign.

use std::cell::Cell;
use std::marker::PhantomData;

use super::{BadSignature, PublicKey, Secret, SecretKey, Signature};
use crate::digest::{Digest, sha256};

/// First byte of a simulated public key. SEC 1 uses only 0, 2, 3 and 4.
const TAG: u8 = 0x53;

thread_local! {
    /// Number of live `SimulatedKeyScope` guards on this thread.
    static SCOPES: Cell<u32> = const { Cell::new(0) };
}

/// While this guard exists, its thread accepts simulated public keys. The raw pointer marker makes
/// the guard `!Send`, so that it is dropped on the same thread.
#[derive(Debug)]
pub struct SimulatedKeyScope(PhantomData<*const ()>);

impl SimulatedKeyScope {
    /// Makes this thread accept simulated keys.
    #[must_use]
    pub fn enter() -> Self {
        SCOPES.with(|scopes| scopes.set(scopes.get().saturating_add(1)));
        Self(PhantomData)
    }
}

impl Drop for SimulatedKeyScope {
    fn drop(&mut self) {
        SCOPES.with(|scopes| scopes.set(scopes.get().saturating_sub(1)));
    }
}

impl SecretKey {
    /// A simulated key; each number gives a different one.
    #[must_use]
    pub fn simulated(_: &SimulatedKeyScope, number: u64) -> Self {
        let mut bytes = [0; 33];
        let hash = sha256(&number.to_be_bytes());
        for (to, from) in bytes.iter_mut().skip(1).zip(hash.as_bytes()) {
            *to = *from;
        }
        if let Some(first) = bytes.first_mut() {
            *first = TAG;
        }
        Self(Secret::Simulated(PublicKey(bytes)))
    }
}

/// Whether the bytes are a simulated key and this thread accepts those.
pub(super) fn is_key(bytes: &[u8; 33]) -> bool {
    bytes.first() == Some(&TAG) && SCOPES.with(Cell::get) > 0
}

/// A fake signature: the digest followed by the key without its tag byte. It only has to differ for
/// each pair of key and digest.
pub(super) fn sign(key: &PublicKey, digest: &Digest) -> Signature {
    let mut bytes = [0; 64];
    let content = digest.as_bytes().iter().chain(key.0.iter().skip(1));
    for (to, from) in bytes.iter_mut().zip(content) {
        *to = *from;
    }
    Signature(bytes)
}

pub(super) fn verify(
    key: &PublicKey,
    digest: &Digest,
    signature: &Signature,
) -> Result<(), BadSignature> {
    if sign(key, digest) == *signature { Ok(()) } else { Err(BadSignature) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulated_keys_exist_only_within_a_scope() {
        let scope = SimulatedKeyScope::enter();
        let secret = SecretKey::simulated(&scope, 1);
        let key = secret.public();
        let digest = sha256(b"message");
        assert_eq!(PublicKey::from_bytes(*key.as_bytes()), Ok(key));
        assert_eq!(key.verify(&digest, &secret.sign(&digest)), Ok(()));
        assert!(key.verify(&sha256(b"other"), &secret.sign(&digest)).is_err());
        assert_ne!(SecretKey::simulated(&scope, 2).public(), key);
        drop(scope);
        assert!(PublicKey::from_bytes(*key.as_bytes()).is_err());
        assert!(key.verify(&digest, &secret.sign(&digest)).is_err());
    }

    #[test]
    fn real_keys_are_verified_in_full_within_a_scope() {
        let _scope = SimulatedKeyScope::enter();
        let secret = SecretKey::from_bytes(&[1; 32]).unwrap();
        let digest = sha256(b"message");
        let key = secret.public();
        assert_eq!(key.verify(&digest, &secret.sign(&digest)), Ok(()));
        assert!(key.verify(&digest, &sign(&key, &digest)).is_err());
    }

    #[test]
    fn another_thread_is_not_in_the_scope() {
        let scope = SimulatedKeyScope::enter();
        let key = SecretKey::simulated(&scope, 1).public();
        let elsewhere = std::thread::spawn(move || PublicKey::from_bytes(*key.as_bytes()));
        assert!(elsewhere.join().unwrap().is_err());
    }
}
