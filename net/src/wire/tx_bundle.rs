//! Bundles of transactions, the messages of [`Topic::Tx`].
//!
//! A bundle is a list of 1 to 64 envelopes, and a salt.
//! An envelope is one signed transaction in its wire format (`palisade_protocol::envelope`). The salt has no
//! meaning. It lets a node offer transactions again, although gossipsub refuses to repeat a message.
//!
//! Each gossip message has a fixed overhead that is large compared with one transaction, so
//! `gossip::publish` sends transactions that arrive close together in one message. Each
//! transaction has its own envelope and signature, and counts as a message in all rate limits.

use palisade_protocol::codec::encode;

use super::decode;
use crate::wire::topic::{PAYLOAD_BYTES_MAX, Topic};
use crate::wire::{LENGTH_BYTES, List, WireError, claimed_length};

/// Maximal number of transactions in a bundle.
pub(crate) const TXS_MAX: usize = 64;
const LIST_BYTES_MAX: usize = PAYLOAD_BYTES_MAX - size_of::<u64>();
/// Maximal length of an envelope in a bundle.
pub(crate) const ENVELOPE_BYTES_MAX: usize = LIST_BYTES_MAX - 2 * LENGTH_BYTES;

/// The leading `envelopes` that fit into one bundle.
pub(crate) fn fitting<'a>(envelopes: impl Iterator<Item = &'a Vec<u8>>) -> Vec<&'a Vec<u8>> {
    List::<_, TXS_MAX>::fitting(envelopes, LIST_BYTES_MAX).0
}

pub(crate) fn pack(envelopes: &[Vec<u8>], salt: u64) -> Vec<u8> {
    encode(&(envelopes, salt))
}

pub(crate) fn unpack(bytes: &[u8]) -> Result<Vec<Vec<u8>>, WireError> {
    let (List(envelopes), _salt): (List<_, TXS_MAX>, u64) = decode(bytes)?;
    if envelopes.is_empty() { Err(WireError::Value("count")) } else { Ok(envelopes) }
}

/// The weight of a message in rate limits: 1, or the number of transactions that a bundle claims.
pub(crate) fn message_count(topic: Topic, bytes: &[u8]) -> u32 {
    let count = if topic == Topic::Tx { claimed_length(bytes).clamp(1, TXS_MAX) } else { 1 };
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundles_are_limited_by_count_and_bytes() {
        for (length, count) in [(100, TXS_MAX), (ENVELOPE_BYTES_MAX, 1)] {
            let envelopes = vec![vec![7; length]; TXS_MAX + 1];
            assert!(unpack(&pack(&envelopes, 0)).is_err());
            assert_eq!(fitting(envelopes.iter()).len(), count);
            let bundle = pack(&envelopes[..count], 1);
            assert!(bundle.len() <= PAYLOAD_BYTES_MAX);
            assert_eq!(message_count(Topic::Tx, &bundle) as usize, count);
            assert_eq!(unpack(&bundle).unwrap(), envelopes[..count]);
        }
    }
}
