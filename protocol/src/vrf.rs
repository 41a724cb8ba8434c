//! Verifiable random function ECVRF-EDWARDS25519-SHA512-TAI (RFC 9381): only the holder of a secret key
//! can compute the output, and everybody can verify it.
//!
//! ```text
//! prove:   secret key, alpha        -> proof (80 bytes)
//! verify:  public key, alpha, proof -> output (64 bytes), or an error
//! ```
//! `alpha` is the RFC's name for the input. For each key and alpha there is exactly one output, so
//! the holder of a registered key cannot influence it. The randomness [`beacon`](crate::beacon)
//! relies on this property. Section numbers refer to the RFC. Operations on secret values take
//! constant time.
//!
//! The feature `simulated` adds fake keys for the simulator, in the module of that name.

use std::fmt;
use std::ops::{Add, Mul, Neg};

use bincode::de::{BorrowDecoder, Decoder};
use bincode::error::DecodeError;
use bincode::{BorrowDecode, Decode, Encode};
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::scalar::clamp_integer;
use curve25519_dalek::traits::{IsIdentity, VartimeMultiscalarMul};
use curve25519_dalek::{EdwardsPoint, Scalar};
use sha2::{Digest as _, Sha512};
use thiserror::Error;
use zeroize::Zeroizing;

#[cfg(feature = "simulated")]
mod simulated;

/// Number of the cipher suite (section 5.5): the first byte of the three kinds of hash below.
const SUITE: u8 = 0x03;
/// Domain separators, which follow the suite in each kind of hash (sections 5.4.1.1, 5.4.3 and 5.2).
const ENCODE_TO_CURVE: u8 = 0x01;
const CHALLENGE_GENERATION: u8 = 0x02;
const PROOF_TO_HASH: u8 = 0x03;
/// Domain separator at the end of each of these hashes.
const SEPARATOR_BACK: u8 = 0x00;

/// The bytes are not a point of the curve, or one of the eight points of small order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("not a VRF public key")]
pub struct BadVrfKey;

/// The proof is not valid for this key and alpha.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("VRF proof does not verify")]
pub struct BadVrfProof;

/// A public key, validated on construction (section 5.4.5).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode)]
pub struct VrfPublicKey([u8; 32]);

/// An unverified proof: the point `gamma` (32 bytes), the challenge `c` (16 bytes) and the response
/// `s` (32 bytes), as in section 5.4.4.
#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct VrfProof(pub [u8; 80]);

/// The output: 64 bytes, pseudorandom to everybody without the secret key or the proof.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VrfOutput(pub [u8; 64]);

/// A secret key. Wiped when dropped; neither `Clone` nor shown by `Debug`.
pub struct VrfSecretKey(Secret);

enum Secret {
    Curve {
        scalar: Zeroizing<Scalar>,
        /// Secret from which nonces are derived.
        prefix: Zeroizing<[u8; 32]>,
        public: VrfPublicKey,
    },
    #[cfg(feature = "simulated")]
    Simulated(VrfPublicKey),
}

impl VrfPublicKey {
    /// Checks that the bytes are a key.
    ///
    /// # Errors
    /// [`BadVrfKey`] if they are not.
    pub fn from_bytes(bytes: [u8; 32]) -> Result<Self, BadVrfKey> {
        #[cfg(feature = "simulated")]
        if simulated::is_key(&bytes) {
            return Ok(Self(bytes));
        }
        let point = decode_point(&bytes).ok_or(BadVrfKey)?;
        if point.is_small_order() {
            return Err(BadVrfKey);
        }
        Ok(Self(bytes))
    }

    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Verifies a proof and returns the output of this key for `alpha` (section 5.3).
    ///
    /// # Errors
    /// [`BadVrfProof`] if the proof is malformed, or was made for another key or alpha.
    pub fn verify(&self, alpha: &[u8], proof: &VrfProof) -> Result<VrfOutput, BadVrfProof> {
        #[cfg(feature = "simulated")]
        if simulated::is_key(&self.0) {
            return simulated::verify(self, alpha, proof);
        }
        let key = decode_point(&self.0).ok_or(BadVrfProof)?;
        let (gamma, challenge, response) = proof.decode().ok_or(BadVrfProof)?;
        let hashed = encode_to_curve(self, alpha).ok_or(BadVrfProof)?;
        // u = s * base - c * key, and v = s * hashed - c * gamma. The points are negated instead of
        // `c`, because `-c` would have 253 bits instead of 128.
        let u =
            EdwardsPoint::vartime_double_scalar_mul_basepoint(&challenge, &key.neg(), &response);
        let v = EdwardsPoint::vartime_multiscalar_mul([response, challenge], [hashed, gamma.neg()]);
        if challenge_of(&[key, hashed, gamma, u, v]) != challenge {
            return Err(BadVrfProof);
        }
        Ok(output_of(&gamma))
    }
}

impl VrfProof {
    pub const LEN: usize = 80;

    /// Decodes the proof into `gamma`, challenge and response (section 5.4.4). The response must be
    /// a canonical scalar; otherwise anybody could derive a second valid proof from the first.
    fn decode(&self) -> Option<(EdwardsPoint, Scalar, Scalar)> {
        let (gamma, rest) = self.0.split_first_chunk::<32>()?;
        let (challenge, response) = rest.split_first_chunk::<16>()?;
        let response: [u8; 32] = response.try_into().ok()?;
        let response = Option::from(Scalar::from_canonical_bytes(response))?;
        let challenge = Scalar::from(u128::from_le_bytes(*challenge));
        Some((decode_point(gamma)?, challenge, response))
    }
}

impl VrfSecretKey {
    /// Expands 32 secret bytes to a key, as Ed25519 does (RFC 8032, section 5.1.5). Every value is
    /// a valid key.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; 32]) -> Self {
        let expanded = Zeroizing::new(<[u8; 64]>::from(Sha512::digest(bytes)));
        let (mut low, mut prefix) = (Zeroizing::new([0; 32]), Zeroizing::new([0; 32]));
        let halves = low.iter_mut().chain(prefix.iter_mut());
        halves.zip(expanded.iter()).for_each(|(to, from)| *to = *from);
        let clamped = Zeroizing::new(clamp_integer(*low));
        let scalar = Zeroizing::new(Scalar::from_bytes_mod_order(*clamped));
        let public = VrfPublicKey(EdwardsPoint::mul_base(&scalar).compress().0);
        Self(Secret::Curve { scalar, prefix, public })
    }

    /// The matching public key.
    #[must_use]
    pub const fn public(&self) -> VrfPublicKey {
        match &self.0 {
            Secret::Curve { public, .. } => *public,
            #[cfg(feature = "simulated")]
            Secret::Simulated(public) => *public,
        }
    }

    /// Proves this key's output for an alpha (section 5.1). The same alpha gives the same bytes.
    #[must_use]
    pub fn prove(&self, alpha: &[u8]) -> VrfProof {
        let (scalar, prefix, public) = match &self.0 {
            Secret::Curve { scalar, prefix, public } => (scalar, prefix, public),
            #[cfg(feature = "simulated")]
            Secret::Simulated(public) => return simulated::prove(public, alpha),
        };
        // An invalid proof, returned only if none of 256 hashes is a point, which does not occur in
        // practice.
        let invalid = VrfProof([0; VrfProof::LEN]);
        let Some(hashed) = encode_to_curve(public, alpha) else {
            return invalid;
        };
        let Some(key) = decode_point(&public.0) else {
            return invalid;
        };
        let gamma = hashed.mul(&**scalar);
        let nonce = Sha512::new().chain_update(prefix.as_slice());
        let nonce = nonce.chain_update(hashed.compress().0).finalize();
        let nonce = Zeroizing::new(Scalar::from_bytes_mod_order_wide(&nonce.into()));
        let (u, v) = (EdwardsPoint::mul_base(&nonce), hashed.mul(&*nonce));
        let challenge = challenge_of(&[key, hashed, gamma, u, v]);
        let response = challenge.mul(&**scalar).add(&*nonce);
        let mut bytes = [0; VrfProof::LEN];
        let gamma = gamma.compress();
        let (challenge, response) = (challenge.as_bytes().iter().take(16), response.as_bytes());
        let content = gamma.0.iter().chain(challenge).chain(response);
        bytes.iter_mut().zip(content).for_each(|(to, from)| *to = *from);
        VrfProof(bytes)
    }
}

/// Decodes a compressed point; only its canonical encoding is accepted (RFC 8032, section 5.1.3).
fn decode_point(bytes: &[u8; 32]) -> Option<EdwardsPoint> {
    is_canonical(bytes).then(|| CompressedEdwardsY(*bytes).decompress())?
}

/// Whether a point's encoding is canonical: y is below p = 2^255 - 19, and the sign bit of x is
/// clear if x is zero. x is zero only for y = 1 and y = p - 1.
fn is_canonical(bytes: &[u8; 32]) -> bool {
    const P: [u8; 32] = big_endian(0x7f, 0xff, 0xed);
    const Y_OF_ZERO_X: [[u8; 32]; 2] = [big_endian(0, 0, 1), big_endian(0x7f, 0xff, 0xec)];
    let mut y = *bytes;
    y.reverse();
    let [first, ..] = &mut y;
    let is_negative = *first & 0x80 != 0;
    *first &= 0x7f;
    y < P && !(is_negative && Y_OF_ZERO_X.contains(&y))
}

/// A 32-byte constant in which all bytes except the first and the last are `between`.
const fn big_endian(first: u8, between: u8, last: u8) -> [u8; 32] {
    let mut bytes = [between; 32];
    (bytes[0], bytes[31]) = (first, last);
    bytes
}

/// Try-and-increment (section 5.4.1.1): the first hash that is a point, multiplied by the cofactor.
fn encode_to_curve(key: &VrfPublicKey, alpha: &[u8]) -> Option<EdwardsPoint> {
    let hasher = Sha512::new().chain_update([SUITE, ENCODE_TO_CURVE]);
    let hasher = hasher.chain_update(key.0).chain_update(alpha);
    (0..=u8::MAX).find_map(|counter| {
        let hash: [u8; 64] =
            hasher.clone().chain_update([counter, SEPARATOR_BACK]).finalize().into();
        let point = decode_point(hash.first_chunk::<32>()?)?.mul_by_cofactor();
        (!point.is_identity()).then_some(point)
    })
}

/// Section 5.4.3: the first 16 bytes of a hash over five points, as a number.
fn challenge_of(points: &[EdwardsPoint; 5]) -> Scalar {
    let mut hasher = Sha512::new().chain_update([SUITE, CHALLENGE_GENERATION]);
    for point in EdwardsPoint::compress_batch(points) {
        hasher.update(point.0);
    }
    let hash: [u8; 64] = hasher.chain_update([SEPARATOR_BACK]).finalize().into();
    let bytes = hash.first_chunk::<16>().copied().unwrap_or_default();
    Scalar::from(u128::from_le_bytes(bytes))
}

/// Derives the output from the proof's point (section 5.2).
fn output_of(gamma: &EdwardsPoint) -> VrfOutput {
    let hasher = Sha512::new().chain_update([SUITE, PROOF_TO_HASH]);
    let hasher = hasher.chain_update(gamma.mul_by_cofactor().compress().0);
    VrfOutput(hasher.chain_update([SEPARATOR_BACK]).finalize().into())
}

impl fmt::Display for VrfPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for VrfPublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for VrfProof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for VrfSecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

impl std::str::FromStr for VrfPublicKey {
    type Err = BadVrfKey;

    fn from_str(text: &str) -> Result<Self, BadVrfKey> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| BadVrfKey)?;
        Self::from_bytes(bytes)
    }
}

impl AsRef<[u8]> for VrfPublicKey {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl<Context> Decode<Context> for VrfPublicKey {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let bytes: [u8; 32] = Decode::decode(decoder)?;
        Self::from_bytes(bytes).map_err(|_| DecodeError::Other("not a VRF public key"))
    }
}

impl<'de, Context> BorrowDecode<'de, Context> for VrfPublicKey {
    fn borrow_decode<D: BorrowDecoder<'de, Context = Context>>(
        decoder: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}

#[cfg(test)]
#[path = "vrf_tests.rs"]
mod tests;
