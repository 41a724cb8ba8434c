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
//! The feature `test-hooks` adds fake keys for the simulator, in the module of that name.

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

#[cfg(feature = "test-hooks")]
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
    #[cfg(feature = "test-hooks")]
    Simulated(VrfPublicKey),
}

impl VrfPublicKey {
    /// Checks that the bytes are a key.
    ///
    /// # Errors
    /// [`BadVrfKey`] if they are not.
    pub fn from_bytes(bytes: [u8; 32]) -> Result<Self, BadVrfKey> {
        #[cfg(feature = "test-hooks")]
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
        #[cfg(feature = "test-hooks")]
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
            #[cfg(feature = "test-hooks")]
            Secret::Simulated(public) => *public,
        }
    }

    /// Proves this key's output for an alpha (section 5.1). The same alpha gives the same bytes.
    #[must_use]
    pub fn prove(&self, alpha: &[u8]) -> VrfProof {
        let (scalar, prefix, public) = match &self.0 {
            Secret::Curve { scalar, prefix, public } => (scalar, prefix, public),
            #[cfg(feature = "test-hooks")]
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
        let nonce = Sha512::new()
            .chain_update(prefix.as_slice())
            .chain_update(hashed.compress().0)
            .finalize();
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
    let hasher = Sha512::new()
        .chain_update([SUITE, ENCODE_TO_CURVE])
        .chain_update(key.0)
        .chain_update(alpha);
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
    let hasher = Sha512::new()
        .chain_update([SUITE, PROOF_TO_HASH])
        .chain_update(gamma.mul_by_cofactor().compress().0);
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

/// Tests of the VRF (ECVRF-EDWARDS25519-SHA512-TAI, RFC 9381): the RFC's test vectors, agreement
/// with an independent implementation, and rejection of invalid keys and proofs. As in the RFC,
/// `alpha` is the input of the VRF.
#[cfg(test)]
mod tests {
    use super::*;

    fn bytes<const N: usize>(text: &str) -> [u8; N] {
        let mut bytes = [0; N];
        hex::decode_to_slice(text, &mut bytes).unwrap();
        bytes
    }

    /// Examples 16 to 18 of RFC 9381, appendix B.3: secret, public, alpha, proof, output.
    const EXAMPLES: [[&str; 5]; 3] = [
        [
            "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60",
            "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
            "",
            "8657106690b5526245a92b003bb079ccd1a92130477671f6fc01ad16f26f723f26f8a57ccaed74ee1b190bed1f479d9727d2d0f9b005a6e456a35d4fb0daab1268a1b0db10836d9826a528ca76567805",
            "90cf1df3b703cce59e2a35b925d411164068269d7b2d29f3301c03dd757876ff66b71dda49d2de59d03450451af026798e8f81cd2e333de5cdf4f3e140fdd8ae",
        ],
        [
            "4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb",
            "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c",
            "72",
            "f3141cd382dc42909d19ec5110469e4feae18300e94f304590abdced48aed5933bf0864a62558b3ed7f2fea45c92a465301b3bbf5e3e54ddf2d935be3b67926da3ef39226bbc355bdc9850112c8f4b02",
            "eb4440665d3891d668e7e0fcaf587f1b4bd7fbfe99d0eb2211ccec90496310eb5e33821bc613efb94db5e5b54c70a848a0bef4553a41befc57663b56373a5031",
        ],
        [
            "c5aa8df43f9f837bedb7442f31dcb7b166d38535076f094b85ce3a2e0b4458f7",
            "fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025",
            "af82",
            "9bc0f79119cc5604bf02d23b4caede71393cedfbb191434dd016d30177ccbf8096bb474e53895c362d8628ee9f9ea3c0e52c7a5c691b6c18c9979866568add7a2d41b00b05081ed0f58ee5e31b3a970e",
            "645427e5d00c62a23fb703732fa5d892940935942101e456ecca7bb217c61c452118fec1219202a0edcf038bb6373241578be7217ba85a2687f7a0310b2df19f",
        ],
    ];

    #[test]
    fn examples_of_the_rfc() {
        for [secret, public, alpha, proof, output] in EXAMPLES {
            let key = VrfSecretKey::from_bytes(&bytes(secret));
            let alpha = hex::decode(alpha).unwrap();
            assert_eq!(key.public().to_string(), public);
            assert_eq!(key.prove(&alpha), VrfProof(bytes(proof)));
            let found = key.public().verify(&alpha, &VrfProof(bytes(proof)));
            assert_eq!(found, Ok(VrfOutput(bytes(output))));
        }
    }

    /// The expected hash covers the proofs that a second implementation makes for 256 keys and inputs.
    /// `testnet/fuzz/fuzz_targets/protocol_vrf.rs` compares the two implementations on random inputs.
    #[test]
    fn proofs_match_a_second_implementation() {
        let mut proofs = Vec::new();
        for number in 0..=u8::MAX {
            let key = VrfSecretKey::from_bytes(&[number; 32]);
            let proof = key.prove(&vec![number; usize::from(number)]);
            proofs.extend_from_slice(&proof.0);
        }
        assert_eq!(
            crate::digest::sha256(&proofs).to_string(),
            "d0f9498b1914847a058835f363018f889f50c25ef3c38ea6d20a5077536f28dc"
        );
    }

    #[test]
    fn every_changed_bit_of_a_proof_is_noticed() {
        let key = VrfSecretKey::from_bytes(&[1; 32]);
        let proof = key.prove(b"alpha");
        assert!(key.public().verify(b"alpha", &proof).is_ok());
        for bit in 0..VrfProof::LEN * 8 {
            let mut changed = proof;
            changed.0[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(key.public().verify(b"alpha", &changed), Err(BadVrfProof));
        }
    }

    #[test]
    fn a_proof_verifies_only_for_its_key_and_input() {
        let [one, two] = [1, 2].map(|seed| VrfSecretKey::from_bytes(&[seed; 32]));
        let proof = one.prove(b"alpha");
        assert_eq!(two.public().verify(b"alpha", &proof), Err(BadVrfProof));
        assert_eq!(one.public().verify(b"beta", &proof), Err(BadVrfProof));
    }

    /// Proofs must not be malleable. Adding the group order to the scalar `s` (the last 32 bytes) keeps
    /// the verification equations true, so the verifier must reject an unreduced scalar.
    #[test]
    fn unreduced_scalars_are_rejected() {
        const GROUP_ORDER: [u8; 32] = [
            0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9,
            0xde, 0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
        ];
        let key = VrfSecretKey::from_bytes(&[1; 32]);
        let mut proof = key.prove(b"alpha");
        let mut carry = 0;
        for (byte, order) in proof.0[48..].iter_mut().zip(GROUP_ORDER) {
            let sum = u16::from(*byte) + u16::from(order) + carry;
            (*byte, carry) = (sum.to_le_bytes()[0], sum >> 8);
        }
        assert_eq!(key.public().verify(b"alpha", &proof), Err(BadVrfProof));
    }

    #[test]
    fn small_order_and_non_canonical_keys_are_rejected() {
        let mut identity = [0; 32];
        identity[0] = 1;
        // `small_order` has order 8. `non_canonical` is y = p + 1, a second encoding of the identity.
        let small_order = bytes("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05");
        let mut non_canonical = [0xff; 32];
        (non_canonical[0], non_canonical[31]) = (0xee, 0x7f);
        for key in [identity, [0; 32], small_order, non_canonical, [0xff; 32]] {
            assert_eq!(VrfPublicKey::from_bytes(key), Err(BadVrfKey), "{key:?}");
        }
        let secret = VrfSecretKey::from_bytes(&[1; 32]);
        assert_eq!(VrfPublicKey::from_bytes(secret.public().0), Ok(secret.public()));
        assert_eq!(secret.public().to_string().parse(), Ok(secret.public()));
    }

    /// `decode_point` accepts exactly the encodings that decompress and compress to the same bytes. The
    /// test tries y near 0 and near the field prime p, with both sign bits.
    #[test]
    fn only_canonical_point_encodings_decode() {
        let mut found = 0;
        for low in 0..=u8::MAX {
            for (rest, high) in [(0, 0), (0, 0x80), (0xff, 0x7f), (0xff, 0xff)] {
                let mut encoding = [rest; 32];
                (encoding[0], encoding[31]) = (low, high);
                let is_canonical = CompressedEdwardsY(encoding)
                    .decompress()
                    .is_some_and(|point| point.compress().0 == encoding);
                assert_eq!(decode_point(&encoding).is_some(), is_canonical, "{encoding:?}");
                found += u32::from(is_canonical);
            }
        }
        assert!(found > 100, "{found}");
    }

    #[test]
    fn secrets_do_not_print() {
        assert_eq!(format!("{:?}", VrfSecretKey::from_bytes(&[1; 32])), "[redacted]");
    }
}
