//! Derives the encryption key of a key file from its password, with scrypt or PBKDF2.
//!
//! The parameters come from the file, which may be untrusted. Parameters that would need too much
//! memory or time are rejected with the error `key.bomb` before any work is done.

use hmac::{Hmac, KeyInit as _, Mac as _};
use palisade_api::{ErrorCode, Problem};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use zeroize::Zeroizing;

/// Maximum size of scrypt's table.
const SCRYPT_BYTES_MAX: u64 = 512 << 20;
/// Maximum of scrypt's parallelization parameter `p`, which multiplies the time.
const SCRYPT_P_MAX: u32 = 16;
/// Maximum number of PBKDF2 iterations; this many take a few seconds.
const PBKDF2_ITERATIONS_MAX: u32 = 10_000_000;
/// Length of the derived key, fixed by the file format.
const DERIVED_BYTES: u32 = 32;
const SALT_BYTES_MAX: usize = 64;
/// log2 of scrypt's N for real keys (takes 1.3 s on the benchmark machine).
pub(crate) const LOG_N_DEFAULT: u8 = 17;
/// log2 of scrypt's N for development keys without a password, where there is nothing to protect.
pub(crate) const LOG_N_DEV: u8 = 4;
/// scrypt's block size `r` and parallelization `p` for new key files, as RFC 7914 suggests them.
const SCRYPT_R: u32 = 8;
const SCRYPT_P: u32 = 1;
/// The unit of scrypt's block size (RFC 7914).
const SCRYPT_BLOCK_BYTES: u64 = 128;

/// Key derivation function of a key file, with its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kdf", content = "kdfparams", rename_all = "lowercase")]
pub enum Kdf {
    /// New key files always use scrypt.
    Scrypt {
        /// Length of the derived key in bytes.
        dklen: u32,
        /// Cost, a power of two.
        n: u64,
        /// Block size, in units of 128 bytes.
        r: u32,
        /// Parallelization parameter, which multiplies the time.
        p: u32,
        salt: String,
    },
    Pbkdf2 {
        /// Length of the derived key in bytes.
        dklen: u32,
        /// Number of PBKDF2 iterations.
        c: u32,
        /// Pseudorandom function; only `hmac-sha256` is supported.
        prf: String,
        salt: String,
    },
}

impl Kdf {
    /// Returns the scrypt parameters for a new key file, with a cost of `2^log_n`.
    pub(crate) fn scrypt(log_n: u8, salt: &[u8; 32]) -> Self {
        Self::Scrypt {
            dklen: DERIVED_BYTES,
            n: 1 << log_n,
            r: SCRYPT_R,
            p: SCRYPT_P,
            salt: hex::encode(salt),
        }
    }

    /// Derives the key after checking that the parameters are within the limits.
    pub fn derive(&self, password: &[u8]) -> Result<Zeroizing<[u8; 32]>, Problem> {
        match self {
            Self::Scrypt { dklen, n, r, p, salt } => {
                check_scrypt(*dklen, *n, *r, *p)?;
                // `n` is a power of two, as just checked.
                let log_n = u8::try_from(n.trailing_zeros()).unwrap_or(u8::MAX);
                let params = scrypt::Params::new(log_n, *r, *p).map_err(|_| {
                    Problem::new(ErrorCode::KeyMalformed, "impossible scrypt parameters")
                })?;
                let mut key = Zeroizing::new([0; 32]);
                scrypt::scrypt(password, &decode_salt(salt)?, &params, key.as_mut()).map_err(
                    |_| Problem::new(ErrorCode::KeyMalformed, "impossible scrypt parameters"),
                )?;
                Ok(key)
            }
            Self::Pbkdf2 { dklen, c, prf, salt } => {
                check_pbkdf2(*dklen, *c, prf)?;
                Ok(pbkdf2(password, &decode_salt(salt)?, *c))
            }
        }
    }
}

fn check_scrypt(dklen: u32, n: u64, r: u32, p: u32) -> Result<(), Problem> {
    // The table has 128 * n * r bytes and the buffer 128 * p * r (RFC 7914); the limit is for each.
    let memory = n
        .max(u64::from(p))
        .checked_mul(u64::from(r))
        .and_then(|size| size.checked_mul(SCRYPT_BLOCK_BYTES));
    if memory.is_none_or(|bytes| bytes > SCRYPT_BYTES_MAX) || p > SCRYPT_P_MAX {
        return Err(Problem::new(ErrorCode::KeyBomb, format!("scrypt with n {n}, r {r}, p {p}")));
    }
    if dklen != DERIVED_BYTES || !n.is_power_of_two() || n < 2 || r == 0 || p == 0 {
        return Err(Problem::new(
            ErrorCode::KeyMalformed,
            format!("scrypt with n {n}, dklen {dklen}"),
        ));
    }
    Ok(())
}

fn check_pbkdf2(dklen: u32, c: u32, prf: &str) -> Result<(), Problem> {
    if c > PBKDF2_ITERATIONS_MAX {
        return Err(Problem::new(ErrorCode::KeyBomb, format!("pbkdf2 with {c} iterations")));
    }
    if dklen != DERIVED_BYTES || prf != "hmac-sha256" || c == 0 {
        return Err(Problem::new(
            ErrorCode::KeyMalformed,
            format!("pbkdf2 with {prf}, dklen {dklen}"),
        ));
    }
    Ok(())
}

fn decode_salt(text: &str) -> Result<Vec<u8>, Problem> {
    match hex::decode(text) {
        Ok(salt) if salt.len() <= SALT_BYTES_MAX => Ok(salt),
        Ok(salt) => {
            let text = format!("a salt of {} bytes, at most {SALT_BYTES_MAX} allowed", salt.len());
            Err(Problem::new(ErrorCode::KeyMalformed, text))
        }
        Err(_) => Err(Problem::new(ErrorCode::KeyMalformed, "the salt is not hexadecimal")),
    }
}

/// PBKDF2-HMAC-SHA256 (RFC 8018) for one block of output, which is all that the file format needs.
fn pbkdf2(password: &[u8], salt: &[u8], iterations: u32) -> Zeroizing<[u8; 32]> {
    let Ok(keyed) = Hmac::<Sha256>::new_from_slice(password) else {
        unreachable!("HMAC takes keys of any length");
    };
    let mut first = keyed.clone();
    first.update(salt);
    let block_number = 1_u32;
    first.update(&block_number.to_be_bytes());
    let mut block: [u8; 32] = first.finalize().into_bytes().into();
    let mut sum = Zeroizing::new(block);
    for _ in 1..iterations {
        let mut next = keyed.clone();
        next.update(&block);
        block = next.finalize().into_bytes().into();
        for (to, from) in sum.iter_mut().zip(block) {
            *to ^= from;
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scrypt_of(n: u64, r: u32, p: u32) -> Kdf {
        Kdf::Scrypt { dklen: 32, n, r, p, salt: "ab".into() }
    }

    /// Goal: hostile parameters are rejected without computing anything. They would take gigabytes
    /// or hours, so the test would not end otherwise.
    #[test]
    fn expensive_kdf_parameters_are_rejected() {
        let bombs = [
            scrypt_of(1 << 20, 8, 1),
            scrypt_of(1 << 40, 8, 1),
            scrypt_of(u64::MAX, u32::MAX, 1),
            scrypt_of(1 << 12, 8, 17),
            scrypt_of(2, 1 << 21, 16),
            Kdf::Pbkdf2 { dklen: 32, c: 10_000_001, prf: "hmac-sha256".into(), salt: "".into() },
        ];
        for bomb in bombs {
            assert_eq!(bomb.derive(b"x").unwrap_err().code, ErrorCode::KeyBomb, "{bomb:?}");
        }
    }

    #[test]
    fn invalid_kdf_parameters_are_malformed() {
        let invalid = [
            scrypt_of(3, 8, 1),
            scrypt_of(1, 8, 1),
            scrypt_of(1 << 12, 0, 1),
            scrypt_of(1 << 12, 8, 0),
            Kdf::Scrypt { dklen: 31, n: 4096, r: 8, p: 1, salt: "ab".into() },
            Kdf::Scrypt { dklen: 32, n: 4096, r: 8, p: 1, salt: "zz".into() },
            Kdf::Pbkdf2 { dklen: 32, c: 1, prf: "hmac-sha1".into(), salt: "ab".into() },
        ];
        for kdf in invalid {
            assert_eq!(kdf.derive(b"x").unwrap_err().code, ErrorCode::KeyMalformed, "{kdf:?}");
        }
    }
}
