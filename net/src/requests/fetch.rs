//! Requests that the node makes through [`crate::NetHandle`]. Each ends with one event, which
//! carries the response or reports the failure.

use libp2p::PeerId;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::units::Height;

use crate::interface::event::{ChunkEvent, ConsensusEvent, FetchFailure, SnapshotEvent};
use crate::interface::event_queues::EventSenders;
use crate::wire::messages::{BlobRequest, BlobResponse, SyncResponse};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::{WireError, decode};

/// What the node wants from a peer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fetch {
    Block { block: BlockId },
    Sync { from: Height },
    Blob { request: BlobRequest, hash: Option<Digest> },
}

/// Ends a request of [`RequestProtocol::Snapshot`], with `None` if it has failed.
pub(crate) fn end_snapshot(events: &EventSenders, peer: PeerId, id: u64, response: Option<&[u8]>) {
    events.snapshot.send(SnapshotEvent { peer, id, response: response.map(<[u8]>::to_vec) });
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
            Self::Block { block } => encode(&block),
            Self::Sync { from } => encode(&from),
            Self::Blob { request, hash } => encode(&(request, hash)),
        }
    }

    /// Decodes the response and delivers it to the event queue of its consumer.
    pub(crate) fn deliver(
        self,
        events: &EventSenders,
        peer: PeerId,
        bytes: &[u8],
    ) -> Result<(), WireError> {
        match self {
            Self::Block { block } => {
                let bytes = decode(bytes)?;
                events.consensus.send(ConsensusEvent::Block { peer, block, bytes })
            }
            Self::Sync { from } => {
                let blocks = decode::<SyncResponse>(bytes)?.0;
                events.consensus.send(ConsensusEvent::DecidedBlocks { peer, from, blocks })
            }
            Self::Blob { request, .. } => {
                let outcome = match decode(bytes)? {
                    BlobResponse::Chunk(chunk) => Ok(chunk),
                    BlobResponse::NotHeld => Err(FetchFailure::NotHeld),
                    BlobResponse::Busy => Err(FetchFailure::Busy),
                };
                events.bulk.send(ChunkEvent { peer, request, outcome })
            }
        };
        Ok(())
    }

    /// Reports the failure to the consumer that waits for the response.
    pub(crate) fn fail(self, events: &EventSenders, peer: PeerId, failure: FetchFailure) {
        match self {
            Self::Block { block } => {
                events.consensus.send(ConsensusEvent::Block { peer, block, bytes: None })
            }
            Self::Sync { from } => events.consensus.send(ConsensusEvent::DecidedBlocks {
                peer,
                from,
                blocks: Vec::new(),
            }),
            Self::Blob { request, .. } => {
                events.bulk.send(ChunkEvent { peer, request, outcome: Err(failure) })
            }
        };
    }
}
