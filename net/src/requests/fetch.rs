//! Requests that the node makes through [`crate::NetHandle`]. Each ends with one event, which
//! carries the response or reports the failure.

use libp2p::PeerId;
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::units::Height;

use super::messages::{
    BUSY_RESPONSE, BlobRequest, decode_blob_response, decode_block_response, decode_sync_response,
    encode_block_request, encode_height_request,
};
use super::request_protocol::RequestProtocol;
use super::wire::WireError;
use crate::interface::event::{ChunkEvent, ConsensusEvent, FetchFailure, SnapshotEvent};
use crate::interface::event_queues::{EventSenders, SendResult};

/// What the node wants from a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fetch {
    Block { block: BlockId },
    Sync { from: Height },
    Blob { request: BlobRequest, hash: Option<Digest> },
}

/// Ends a request of [`RequestProtocol::Snapshot`], with `None` if it has failed.
pub(crate) fn end_snapshot(events: &EventSenders, peer: PeerId, id: u64, response: Option<&[u8]>) {
    let event = SnapshotEvent { peer, id, response: response.map(<[u8]>::to_vec) };
    if events.snapshot(event) == SendResult::Dropped {
        tracing::debug!(event = "answer_dropped", %peer);
    }
}

impl Fetch {
    pub(super) const fn protocol(self) -> RequestProtocol {
        match self {
            Self::Block { .. } => RequestProtocol::Block,
            Self::Sync { .. } => RequestProtocol::Sync,
            Self::Blob { .. } => RequestProtocol::Blob,
        }
    }

    pub(super) fn encode(self) -> Vec<u8> {
        match self {
            Self::Block { block } => encode_block_request(&block),
            Self::Sync { from } => encode_height_request(from),
            Self::Blob { request, hash } => request.encode(hash),
        }
    }

    /// Decodes the response and delivers it to the event queue of its consumer.
    pub(crate) fn deliver(
        self,
        events: &EventSenders,
        peer: PeerId,
        bytes: &[u8],
    ) -> Result<(), WireError> {
        let sent = match self {
            Self::Block { block } => {
                let bytes = decode_block_response(bytes)?;
                events.consensus(ConsensusEvent::Block { peer, block, bytes })
            }
            Self::Sync { from } => {
                let blocks = decode_sync_response(bytes)?;
                events.consensus(ConsensusEvent::DecidedBlocks { peer, from, blocks })
            }
            Self::Blob { request, .. } => {
                let outcome = match bytes {
                    BUSY_RESPONSE => Err(FetchFailure::Busy),
                    _ => decode_blob_response(bytes)?.ok_or(FetchFailure::NotHeld),
                };
                events.bulk(ChunkEvent { peer, request, outcome })
            }
        };
        if sent == SendResult::Dropped {
            tracing::debug!(event = "answer_dropped", %peer);
        }
        Ok(())
    }

    /// Reports the failure to the consumer that waits for the response.
    pub(crate) fn fail(self, events: &EventSenders, peer: PeerId, failure: FetchFailure) {
        let sent = match self {
            Self::Block { block } => {
                events.consensus(ConsensusEvent::Block { peer, block, bytes: None })
            }
            Self::Sync { from } => {
                events.consensus(ConsensusEvent::DecidedBlocks { peer, from, blocks: Vec::new() })
            }
            Self::Blob { request, .. } => {
                events.bulk(ChunkEvent { peer, request, outcome: Err(failure) })
            }
        };
        if sent == SendResult::Dropped {
            tracing::debug!(event = "failure_not_told", %peer);
        }
    }
}
