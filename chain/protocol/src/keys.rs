//! secp256k1 keys and signatures (SEC 1, RFC 6979, low S).
//!
//! A [`PublicKey`] is validated when it is constructed. A [`SecretKey`] is wiped when dropped, and
//! cannot be cloned or printed.
//!
//! Two libraries are used. libsecp256k1 verifies, because it is twice as fast as
//! `k256`. `k256` signs, so that secret keys are never passed to C code.
//!
//! The feature `test-hooks` adds fake keys for the simulator, in the module of that name.

use std::fmt;
use std::ops::Mul as _;

use bincode::de::{BorrowDecoder, Decoder};
use bincode::error::DecodeError;
use bincode::{BorrowDecode, Decode, Encode};
use k256::ecdsa::signature::hazmat::PrehashSigner;
use k256::ecdsa::{Signature as RawSignature, SigningKey};
use k256::elliptic_curve::point::AffineCoordinates as _;
use secp256k1::{Message, SECP256K1};
use thiserror::Error;

use crate::digest::{Address, Digest, Tag, tagged_hash};

#[cfg(feature = "test-hooks")]
pub mod simulated;

/// Why bytes are not a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum KeyError {
    /// Not a compressed point of the curve.
    #[error("not a compressed secp256k1 public key")]
    PublicKey,
    /// Zero, or not below the group order.
    #[error("not a secp256k1 secret key")]
    SecretKey,
}

/// The signature does not match the key and digest, or is not in the canonical low-S form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("signature does not verify")]
pub struct BadSignature;

/// A compressed public key that is known to be a point of the curve.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode)]
pub struct PublicKey([u8; 33]);

impl PublicKey {
    /// Length of the compressed form.
    pub const LEN: usize = 33;

    /// Checks that the bytes are a compressed point.
    ///
    /// # Errors
    /// [`KeyError::PublicKey`] if they are not.
    pub fn from_bytes(bytes: [u8; 33]) -> Result<Self, KeyError> {
        #[cfg(feature = "test-hooks")]
        if simulated::is_key(&bytes) {
            return Ok(Self(bytes));
        }
        secp256k1::PublicKey::from_byte_array_compressed(bytes).map_err(|_| KeyError::PublicKey)?;
        Ok(Self(bytes))
    }

    /// As [`Self::from_bytes`], from a slice of any length.
    ///
    /// # Errors
    /// [`KeyError::PublicKey`] if the length or the point is wrong.
    pub fn from_slice(bytes: &[u8]) -> Result<Self, KeyError> {
        Self::from_bytes(bytes.try_into().map_err(|_| KeyError::PublicKey)?)
    }

    /// Whether the first byte is that of a compressed point. The other bytes are not checked.
    pub(crate) fn has_prefix(bytes: &[u8; 33]) -> bool {
        #[cfg(feature = "test-hooks")]
        if simulated::is_key(bytes) {
            return true;
        }
        matches!(bytes.first(), Some(2 | 3))
    }

    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 33] {
        &self.0
    }

    /// Verifies a signature over a digest. Signatures with a high S are refused.
    ///
    /// # Errors
    /// [`BadSignature`] if the signature is malformed or does not match.
    pub fn verify(&self, digest: &Digest, signature: &Signature) -> Result<(), BadSignature> {
        #[cfg(feature = "test-hooks")]
        if simulated::is_key(&self.0) {
            return simulated::verify(self, digest, signature);
        }
        let key =
            secp256k1::PublicKey::from_byte_array_compressed(self.0).map_err(|_| BadSignature)?;
        let raw =
            secp256k1::ecdsa::Signature::from_compact(&signature.0).map_err(|_| BadSignature)?;
        // libsecp256k1 rejects signatures with a high S.
        SECP256K1
            .verify_ecdsa(Message::from_digest(*digest.as_bytes()), &raw, &key)
            .map_err(|_| BadSignature)
    }

    /// The account address of this key: the first 20 bytes of its tagged hash.
    #[must_use]
    pub fn address(&self) -> Address {
        let digest = tagged_hash(Tag::Address, &[&self.0]);
        let mut address = [0; 20];
        for (to, from) in address.iter_mut().zip(digest.as_bytes()) {
            *to = *from;
        }
        Address(address)
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::str::FromStr for PublicKey {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let mut bytes = [0; 33];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| KeyError::PublicKey)?;
        Self::from_bytes(bytes)
    }
}

impl AsRef<[u8]> for PublicKey {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl<Context> Decode<Context> for PublicKey {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let bytes: [u8; 33] = Decode::decode(decoder)?;
        Self::from_bytes(bytes).map_err(|_| DecodeError::Other("not a public key"))
    }
}

impl<'de, Context> BorrowDecode<'de, Context> for PublicKey {
    fn borrow_decode<D: BorrowDecoder<'de, Context = Context>>(
        decoder: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}

/// An ECDSA signature `r ‖ s`, 32 bytes each, without a recovery id. Only the low-S form verifies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Signature(pub [u8; 64]);

impl Signature {
    pub const LEN: usize = 64;

    /// Creates a signature from exactly 64 bytes.
    ///
    /// # Errors
    /// [`BadSignature`] for any other length.
    pub fn from_slice(bytes: &[u8]) -> Result<Self, BadSignature> {
        bytes.try_into().map(Self).map_err(|_| BadSignature)
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// A secret scalar. Wiped on drop by `k256`; neither `Clone` nor shown by `Debug`.
pub struct SecretKey(Secret);

enum Secret {
    Curve(SigningKey),
    #[cfg(feature = "test-hooks")]
    Simulated(PublicKey),
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

impl SecretKey {
    /// Checks that the bytes are a scalar of the group.
    ///
    /// # Errors
    /// [`KeyError::SecretKey`] if zero or too large.
    pub fn from_bytes(bytes: &[u8; 32]) -> Result<Self, KeyError> {
        SigningKey::from_slice(bytes)
            .map(|key| Self(Secret::Curve(key)))
            .map_err(|_| KeyError::SecretKey)
    }

    /// Returns the secret bytes, to store or copy the key, or to derive other keys from them.
    /// They are wiped when dropped. A simulated key returns zeroes, which are not a valid key.
    #[must_use]
    pub fn expose(&self) -> zeroize::Zeroizing<[u8; 32]> {
        zeroize::Zeroizing::new(match &self.0 {
            Secret::Curve(key) => key.to_bytes().into(),
            #[cfg(feature = "test-hooks")]
            Secret::Simulated(_) => [0; 32],
        })
    }

    /// The matching public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        match &self.0 {
            Secret::Curve(key) => public_key_of(key),
            #[cfg(feature = "test-hooks")]
            Secret::Simulated(public) => *public,
        }
    }

    /// Signs a digest: the same key and digest always give the same bytes (RFC 6979).
    #[must_use]
    pub fn sign(&self, digest: &Digest) -> Signature {
        match &self.0 {
            Secret::Curve(key) => sign_with(key, digest),
            #[cfg(feature = "test-hooks")]
            Secret::Simulated(public) => simulated::sign(public, digest),
        }
    }

    /// Diffie-Hellman (SEC 1, section 3.3.1): the x coordinate that the holder of `other` gets from
    /// this key's public key. Hash it before use. `None` if a key is simulated.
    #[must_use]
    pub fn shared_secret(&self, other: &PublicKey) -> Option<zeroize::Zeroizing<[u8; 32]>> {
        match &self.0 {
            Secret::Curve(key) => {
                let point = k256::PublicKey::from_sec1_bytes(&other.0).ok()?.to_projective();
                let shared = point.mul(**key.as_nonzero_scalar()).to_affine();
                Some(zeroize::Zeroizing::new(shared.x().into()))
            }
            #[cfg(feature = "test-hooks")]
            Secret::Simulated(_) => None,
        }
    }
}

fn public_key_of(key: &SigningKey) -> PublicKey {
    let point = key.verifying_key().to_sec1_point(true);
    let mut bytes = [0; 33];
    for (to, from) in bytes.iter_mut().zip(point.as_bytes()) {
        *to = *from;
    }
    PublicKey(bytes)
}

fn sign_with(key: &SigningKey, digest: &Digest) -> Signature {
    match key.sign_prehash(digest.as_bytes()) {
        Ok::<RawSignature, _>(signature) => Signature(signature.normalize_s().to_bytes().into()),
        // Signing fails only if r or s is zero, which does not occur in practice. The all-zero
        // fallback never verifies.
        Err(_) => Signature([0; 64]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;

    fn key() -> SecretKey {
        SecretKey::from_bytes(&[1; 32]).unwrap()
    }

    #[test]
    fn the_shared_secret_is_that_of_libsecp256k1() {
        let other = SecretKey::from_bytes(&[2; 32]).unwrap();
        let point = secp256k1::ecdh::shared_secret_point(
            &secp256k1::PublicKey::from_byte_array_compressed(other.public().0).unwrap(),
            &secp256k1::SecretKey::from_byte_array([1; 32]).unwrap(),
        );
        assert_eq!(key().shared_secret(&other.public()).unwrap()[..], point[..32]);
        assert_eq!(other.shared_secret(&key().public()).unwrap()[..], point[..32]);
    }

    /// The form `(r, n - s)` of a signature, which textbook ECDSA accepts, too.
    fn with_high_s(signature: &Signature) -> Signature {
        let raw = RawSignature::from_slice(&signature.0).unwrap();
        let (r, s) = raw.split_scalars();
        let high_s = RawSignature::from_scalars(r.to_bytes(), (-*s).to_bytes()).unwrap();
        Signature(high_s.to_bytes().into())
    }

    #[test]
    fn signatures_are_deterministic_and_verify() {
        let digest = sha256(b"message");
        let signature = key().sign(&digest);
        assert_eq!(signature, key().sign(&digest));
        assert_eq!(key().public().verify(&digest, &signature), Ok(()));
        assert_eq!(key().public().verify(&sha256(b"other"), &signature), Err(BadSignature));
    }

    #[test]
    fn high_s_and_noncanonical_rejected() {
        let digest = sha256(b"message");
        let high_s = with_high_s(&key().sign(&digest));
        assert_eq!(key().public().verify(&digest, &high_s), Err(BadSignature));
        assert_eq!(key().public().verify(&digest, &Signature([0; 64])), Err(BadSignature));
        assert_eq!(key().public().verify(&digest, &Signature([0xff; 64])), Err(BadSignature));
    }

    /// Verifies with `k256`, which shares no code with libsecp256k1.
    fn k256_accepts(key: [u8; 33], digest: &Digest, signature: &Signature) -> bool {
        use k256::ecdsa::VerifyingKey;
        use k256::ecdsa::signature::hazmat::PrehashVerifier;
        let (Ok(key), Ok(raw)) =
            (VerifyingKey::from_sec1_bytes(&key), RawSignature::from_slice(&signature.0))
        else {
            return false;
        };
        raw.normalize_s() == raw && key.verify_prehash(digest.as_bytes(), &raw).is_ok()
    }

    /// libsecp256k1 and `k256` are compared on valid signatures (also over digests above the group
    /// order), on copies with one bit of key, digest or signature flipped, on the high-S form, and
    /// with r or s at the limits of its range.
    #[test]
    fn two_implementations_accept_the_same_signatures() {
        const ORDER: [u8; 32] = group_order();
        let check = |key: [u8; 33], digest: Digest, signature: Signature| {
            let accepted =
                PublicKey::from_bytes(key).is_ok_and(|key| key.verify(&digest, &signature).is_ok());
            assert_eq!(accepted, k256_accepts(key, &digest, &signature), "{key:?} {signature:?}");
            accepted
        };
        let mut good = 0;
        for digest in [sha256(b"message"), Digest::ZERO, Digest(ORDER), Digest([0xff; 32])] {
            let public = key().public().0;
            let signature = key().sign(&digest);
            good += usize::from(check(public, digest, signature));
            check(public, digest, with_high_s(&signature));
            for at in 0..33 {
                let mut changed = public;
                changed[at] ^= 1;
                check(changed, digest, signature);
            }
            for at in 0..32 {
                let mut changed = digest;
                changed.0[at] ^= 0x80;
                check(public, changed, signature);
            }
            for at in 0..64 {
                for bit in 0..8 {
                    let mut changed = signature;
                    changed.0[at] ^= 1 << bit;
                    check(public, digest, changed);
                }
            }
            for scalar in [[0; 32], ORDER, [0xff; 32]] {
                for at in [0, 32] {
                    let mut changed = signature;
                    changed.0[at..at + 32].copy_from_slice(&scalar);
                    check(public, digest, changed);
                }
            }
        }
        assert_eq!(good, 4, "the unchanged ones verify");
    }

    /// The order of the group (SEC 2, 2.4.1).
    const fn group_order() -> [u8; 32] {
        [
            0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
            0xff, 0xfe, 0xba, 0xae, 0xdc, 0xe6, 0xaf, 0x48, 0xa0, 0x3b, 0xbf, 0xd2, 0x5e, 0x8c,
            0xd0, 0x36, 0x41, 0x41,
        ]
    }

    #[test]
    fn bad_keys_are_refused() {
        assert_eq!(PublicKey::from_bytes([0; 33]), Err(KeyError::PublicKey));
        assert!(SecretKey::from_bytes(&[0; 32]).is_err());
        assert!(SecretKey::from_bytes(&[0xff; 32]).is_err());
    }

    #[test]
    fn secrets_do_not_print() {
        assert_eq!(format!("{:?}", key()), "[redacted]");
    }
}
