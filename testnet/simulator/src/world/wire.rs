//! Messages that nodes exchange over simulated links.

use std::rc::Rc;
use std::sync::Arc;

use palisade_consensus::ReceivedMessage;
use palisade_protocol::digest::BlockId;
use palisade_protocol::envelope::EnvelopeHeader;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

/// A consensus message, decoded and verified once for all its receivers.
#[derive(Debug)]
pub(crate) struct DecodedGossip {
    pub(crate) header: EnvelopeHeader,
    /// `None` if a signature does not verify.
    pub(crate) received: Option<ReceivedMessage>,
    /// The block sent with a proposal.
    pub(crate) block: Option<(BlockId, Arc<[u8]>)>,
    /// Encoded length of the message, including its block.
    pub(crate) bytes: u64,
}

/// A decided block and its certificate.
type DecidedBlock = (Arc<[u8]>, Arc<CommitCertificate>);

#[derive(Debug, Clone)]
pub(crate) enum WireMessage {
    Gossip(Rc<DecodedGossip>),
    BlockRequest(BlockId),
    Block(BlockId, Arc<[u8]>),
    /// A request for the decided blocks from this height on.
    SyncRequest(Height),
    /// Decided blocks from a height on; empty if the sender has none.
    SyncResponse(Height, Rc<[DecidedBlock]>),
    /// The sender's tip: the height of its last committed block.
    Status(Height),
    /// The tip of a node that has just started. The receiver replies with `Status`.
    Hello(Height),
    /// A message between apps, which consensus does not see.
    App(Arc<[u8]>),
}

impl WireMessage {
    /// Approximate length on a real link.
    pub(super) fn encoded_len(&self) -> u64 {
        const FRAME_BYTES: u64 = 8;
        const ID_BYTES: u64 = 32;
        const HEIGHT_BYTES: u64 = 8;
        const ROUND_BYTES: u64 = 4;
        const CERTIFICATE_BYTES: u64 = HEIGHT_BYTES + ROUND_BYTES + ID_BYTES;
        // Each signer adds a compressed public key and a signature.
        const SIGNATURE_BYTES: u64 = 33 + 64;
        let length = |bytes: &[u8]| u64::try_from(bytes.len()).unwrap_or(0);
        match self {
            Self::Gossip(gossip) => gossip.bytes,
            Self::BlockRequest(_) => FRAME_BYTES + ID_BYTES,
            Self::SyncRequest(_) | Self::Status(_) | Self::Hello(_) => FRAME_BYTES + HEIGHT_BYTES,
            Self::Block(_, block) => FRAME_BYTES + ID_BYTES + length(block),
            Self::SyncResponse(_, blocks) => {
                let size = |(block, certificate): &DecidedBlock| {
                    let signatures = u64::try_from(certificate.signatures.len()).unwrap_or(0);
                    length(block) + CERTIFICATE_BYTES + SIGNATURE_BYTES * signatures
                };
                blocks.iter().map(size).sum()
            }
            Self::App(bytes) => length(bytes),
        }
    }
}
