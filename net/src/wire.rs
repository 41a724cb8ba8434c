//! What nodes send each other: topics, request protocols and their messages. Messages are in the
//! canonical encoding of [`palisade_protocol::codec`].

pub(crate) mod frame;
pub(crate) mod messages;
pub(crate) mod request_protocol;
pub(crate) mod topic;
pub(crate) mod tx_bundle;

use bincode::de::Decoder;
use bincode::error::DecodeError;
use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, CodecError, decode_within, encode};
use thiserror::Error;

use crate::wire::request_protocol::RequestProtocol;

/// Size of the prefix that holds the length of a list or a byte string.
pub(crate) const LENGTH_BYTES: usize = size_of::<u64>();

/// Why a message is malformed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum WireError {
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Frame(frame::FrameError),
    #[error("invalid {0}")]
    Value(&'static str),
}

/// Messages up to this length are decoded within [`SHORT_DECODE_BYTES_MAX`].
const SHORT_MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Limits on what the decoder may allocate for a short message, and for any other.
const SHORT_DECODE_BYTES_MAX: usize = 128 << 10;
const LONG_DECODE_BYTES_MAX: usize = 5 << 20;

/// Decodes a message whose length is within the limit of its protocol or topic.
pub(crate) fn decode<T: Encode + Decode<()>>(bytes: &[u8]) -> Result<T, WireError> {
    #[derive(Encode, Decode)]
    struct WirePayload<T>(T);
    impl<T: Encode + Decode<()>> Canonical for WirePayload<T> {
        const BYTES_MAX: usize = RequestProtocol::Sync.response_bytes_max();
    }
    // A false length in a short message must not allocate what the longest response needs.
    let WirePayload(message) = if bytes.len() <= SHORT_MESSAGE_BYTES_MAX {
        decode_within::<_, SHORT_DECODE_BYTES_MAX>(bytes)?
    } else {
        decode_within::<_, LONG_DECODE_BYTES_MAX>(bytes)?
    };
    Ok(message)
}

/// The length that an encoded list claims to have, for rate limits that apply before decoding.
pub(crate) fn claimed_length(bytes: &[u8]) -> usize {
    let length = bytes.first_chunk().map_or(0, |prefix| u64::from_be_bytes(*prefix));
    usize::try_from(length).unwrap_or(usize::MAX)
}

/// A list of at most `MAX` items. A longer one does not decode, and collecting stops at `MAX`.
#[derive(Clone, Debug, PartialEq, Eq, Encode)]
pub(crate) struct List<T, const MAX: usize>(pub(crate) Vec<T>);

impl<T: Encode, const MAX: usize> List<T, MAX> {
    /// The leading items whose list takes at most `bytes_max` bytes.
    pub(crate) fn fitting(items: impl IntoIterator<Item = T>, bytes_max: usize) -> Self {
        let mut bytes = LENGTH_BYTES;
        let fits = |item: &T| {
            bytes += encode(item).len();
            bytes <= bytes_max
        };
        items.into_iter().take_while(fits).collect()
    }
}

impl<T, const MAX: usize> FromIterator<T> for List<T, MAX> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self(items.into_iter().take(MAX).collect())
    }
}

impl<C, T: Decode<C>, const MAX: usize> Decode<C> for List<T, MAX> {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let length = usize::decode(decoder)?;
        if length > MAX {
            return Err(DecodeError::LimitExceeded);
        }
        (0..length).map(|_| T::decode(decoder)).collect()
    }
}

impl<'de, C, T: Decode<C>, const MAX: usize> bincode::BorrowDecode<'de, C> for List<T, MAX> {
    fn borrow_decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}
