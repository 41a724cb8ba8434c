//! Encoding of the transactions and evidence that a `LedgerApp` receives from peers and clients.
//! A message is one tag byte followed by the payload.

use std::sync::Arc;

use palisade_actors::evidence::pairs;
use palisade_protocol::evidence::{Equivocation, EvidenceKind};

const TX: u8 = 1;
const PAIR: u8 = 2;

pub(super) enum AppMessage<'a> {
    /// The bytes of a signed transaction.
    Tx(&'a [u8]),
    /// Two encoded votes or proposals that may prove equivocation.
    Pair(EvidenceKind, Vec<u8>, Vec<u8>),
}

fn tagged(tag: u8, bytes: &[u8]) -> Arc<[u8]> {
    [&[tag], bytes].concat().into()
}

/// Encodes a message that carries a signed transaction.
pub(super) fn tx(bytes: &[u8]) -> Arc<[u8]> {
    tagged(TX, bytes)
}

/// Encodes a message that carries two conflicting votes or proposals.
pub(super) fn pair(pair: &Equivocation) -> Arc<[u8]> {
    tagged(PAIR, &pairs::to_disk(pair))
}

/// Decodes a message; `None` if its tag is unknown or its pair is malformed.
pub(super) fn read(bytes: &[u8]) -> Option<AppMessage<'_>> {
    let (tag, rest) = bytes.split_first()?;
    match *tag {
        TX => Some(AppMessage::Tx(rest)),
        PAIR => {
            let (kind, first, second) = pairs::from_disk(rest)?;
            Some(AppMessage::Pair(kind, first, second))
        }
        _ => None,
    }
}
