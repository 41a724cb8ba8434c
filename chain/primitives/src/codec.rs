//! The canonical codec: bincode in one strict configuration.
//!
//! Each value has exactly one encoding, so a digest of the bytes identifies the value. Integers are
//! fixed-width and big-endian. The decoder checks a byte limit before it allocates, must consume
//! every byte, and rejects the input unless encoding the value again gives the same bytes.
//!
//! Encoded types must not be recursive. They must not contain floats, hash maps or `usize`, whose
//! encodings are not canonical, or zero-sized elements, which the byte limit does not count.

use bincode::config::{BigEndian, Configuration, Fixint, standard};
use bincode::error::DecodeError;
use thiserror::Error;

/// A type with exactly one encoding per value and a maximum encoded size.
pub trait Canonical: bincode::Encode + bincode::Decode<()> {
    /// The longest encoding, in bytes.
    const BYTES_MAX: usize;
}

/// Why bytes are not the canonical encoding of a value.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CodecError {
    /// Longer than the type allows; nothing was decoded.
    #[error("{len} bytes, at most {max} allowed")]
    TooLong { len: usize, max: usize },
    #[error("malformed: {0}")]
    Malformed(String),
    #[error("{0} trailing bytes")]
    Trailing(usize),
    /// The bytes decode, but encoding the value again gives different bytes.
    #[error("not the canonical encoding")]
    NotCanonical,
}

/// Allocation limit of bincode's decoder, in bytes. It bounds the memory that a forged length
/// prefix can allocate. The input's length is checked first, against the type's `BYTES_MAX`.
const DECODE_LIMIT: usize = 32 << 20;

const fn config() -> Configuration<BigEndian, Fixint> {
    standard().with_big_endian().with_fixed_int_encoding()
}

/// The canonical bytes of a value.
///
/// Encoding into memory cannot fail for types made of integers, arrays, vectors and enums. For any other
/// type an error would give an empty vector, which never decodes.
#[must_use]
pub fn encode<T: bincode::Encode>(value: &T) -> Vec<u8> {
    bincode::encode_to_vec(value, config()).unwrap_or_default()
}

/// Decodes exactly one canonical value.
///
/// # Errors
/// [`CodecError`] if `bytes` are longer than `T::BYTES_MAX` or not the canonical encoding of a `T`.
pub fn decode_canonical<T: Canonical>(bytes: &[u8]) -> Result<T, CodecError> {
    decode_within::<T, DECODE_LIMIT>(bytes)
}

/// As [`decode_canonical`], but a forged length prefix can allocate at most `LIMIT` bytes.
///
/// # Errors
/// As [`decode_canonical`].
pub fn decode_within<T: Canonical, const LIMIT: usize>(bytes: &[u8]) -> Result<T, CodecError> {
    if bytes.len() > T::BYTES_MAX {
        return Err(CodecError::TooLong { len: bytes.len(), max: T::BYTES_MAX });
    }
    let (value, used) = bincode::decode_from_slice::<T, _>(bytes, config().with_limit::<LIMIT>())
        .map_err(|error| CodecError::Malformed(error_text(&error)))?;
    match bytes.len().saturating_sub(used) {
        0 => {}
        trailing => return Err(CodecError::Trailing(trailing)),
    }
    if encode(&value) != bytes {
        return Err(CodecError::NotCanonical);
    }
    Ok(value)
}

/// Readable text of a decoding error. bincode's `Display` would show the names of our Rust types.
fn error_text(error: &DecodeError) -> String {
    match error {
        DecodeError::UnexpectedEnd { additional } => {
            format!("unexpected end of input, at least {additional} more bytes needed")
        }
        DecodeError::LimitExceeded => "a length exceeds the limit".to_owned(),
        DecodeError::UnexpectedVariant { found, .. } => {
            format!("unknown variant {found}")
        }
        DecodeError::Utf8 { inner } => format!("a string is not UTF-8: {inner}"),
        DecodeError::InvalidBooleanValue(found) => {
            format!("{found} is not a bool, which is 0 or 1")
        }
        DecodeError::OutsideUsizeRange(found) => format!("a list cannot have {found} elements"),
        DecodeError::Other(text) => (*text).to_owned(),
        DecodeError::OtherString(text) => text.clone(),
        _ => "invalid value".to_owned(),
    }
}

/// Defines an enum that is encoded as one byte. Each variant is written `Variant = code, "name";`,
/// and `$error` is the decoding error for an unknown code.
#[macro_export]
macro_rules! byte_enum {
    ($(#[$doc:meta])* $name:ident, $error:literal { $($(#[$vdoc:meta])* $variant:ident = $code:literal, $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $($(#[$vdoc])* $variant,)*
        }

        impl $name {
            /// All variants, in the order of their declaration.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// The number on the wire.
            #[must_use]
            pub const fn code(self) -> u8 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// The name in JSON and on the command line.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// The variant with this number.
            #[must_use]
            pub const fn from_code(code: u8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }

        impl bincode::Encode for $name {
            fn encode<E: bincode::enc::Encoder>(
                &self,
                encoder: &mut E,
            ) -> Result<(), bincode::error::EncodeError> {
                bincode::Encode::encode(&self.code(), encoder)
            }
        }

        impl<Context> bincode::Decode<Context> for $name {
            fn decode<D: bincode::de::Decoder<Context = Context>>(
                decoder: &mut D,
            ) -> Result<Self, bincode::error::DecodeError> {
                let code = <u8 as bincode::Decode<Context>>::decode(decoder)?;
                Self::from_code(code).ok_or(bincode::error::DecodeError::Other($error))
            }
        }

        bincode::impl_borrow_decode!($name);
    };
}
pub use byte_enum;

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, bincode::Encode, bincode::Decode)]
    struct SampleValue {
        version: u8,
        list: Vec<u32>,
        map: std::collections::BTreeMap<u8, u8>,
    }

    impl Canonical for SampleValue {
        const BYTES_MAX: usize = 64;
    }

    fn sample() -> SampleValue {
        SampleValue { version: 1, list: vec![7, 8], map: [(1, 2), (3, 4)].into() }
    }

    #[test]
    fn accepts_only_its_own_encoding() {
        let bytes = encode(&sample());
        assert_eq!(decode_canonical::<SampleValue>(&bytes), Ok(sample()));
        let mut longer = bytes.clone();
        longer.push(0);
        assert_eq!(decode_canonical::<SampleValue>(&longer), Err(CodecError::Trailing(1)));
        let shorter = &bytes[..bytes.len() - 1];
        assert!(matches!(decode_canonical::<SampleValue>(shorter), Err(CodecError::Malformed(_))));
    }

    #[test]
    fn error_texts_name_no_rust_types() {
        #[derive(Debug, PartialEq, bincode::Encode, bincode::Decode)]
        struct Mixed(Option<u8>, bool, String);
        impl Canonical for Mixed {
            const BYTES_MAX: usize = 64;
        }
        let text = |bytes: &[u8]| decode_canonical::<Mixed>(bytes).unwrap_err().to_string();
        let long = [&[0, 0][..], &u64::MAX.to_be_bytes()].concat();
        let rows: [(&[u8], &str); 5] = [
            (&[7], "malformed: unknown variant 7"),
            (&[0, 9], "malformed: 9 is not a bool, which is 0 or 1"),
            (&[0, 1, 0], "malformed: unexpected end of input, at least 7 more bytes needed"),
            (&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 255], "malformed: a string is not UTF-8"),
            (&long, "malformed: a length exceeds the limit"),
        ];
        for (bytes, expected) in rows {
            let text = text(bytes);
            assert!(text.starts_with(expected), "{text}");
        }
        let error = decode_canonical::<crate::merkle::Frontier>(&encode(&[1_u64, 0])).unwrap_err();
        assert_eq!(error.to_string(), "malformed: the hashes of a frontier do not fit its size");
    }

    #[test]
    fn map_out_of_order_is_not_canonical() {
        let mut bytes = encode(&sample());
        let end = bytes.len();
        bytes[end - 4..].copy_from_slice(&[3, 4, 1, 2]);
        assert_eq!(decode_canonical::<SampleValue>(&bytes), Err(CodecError::NotCanonical));
    }

    #[test]
    fn huge_length_prefixes_and_overlong_inputs_are_rejected() {
        let mut bomb = vec![1];
        bomb.extend_from_slice(&u64::MAX.to_be_bytes());
        assert!(matches!(decode_canonical::<SampleValue>(&bomb), Err(CodecError::Malformed(_))));
        let long = vec![0; 65];
        assert_eq!(
            decode_canonical::<SampleValue>(&long),
            Err(CodecError::TooLong { len: 65, max: 64 })
        );
    }
}
