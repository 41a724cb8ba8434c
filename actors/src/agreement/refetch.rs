//! Fetches committed blocks that are missing from the block log, in the background.
//!
//! Such gaps remain after a part of the log was lost. After a join by snapshot, the snapshot's own
//! block is fetched, but no earlier ones. The consensus actor passes every network event through
//! `Refetch`, and lets it send one request per commit.

mod missing_blocks;

use palisade_ledger::State;
use palisade_net::{ConsensusEvent, EncodedDecision, Offence, PeerId};
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::handle::StorageHandle;
use palisade_storage::request::JournalError;

use crate::network::sender::NetworkSender;

use missing_blocks::InvalidResponse;
pub(crate) use missing_blocks::MissingBlocks;

#[derive(Debug)]
pub(crate) struct Refetch {
    missing: MissingBlocks,
    storage: StorageHandle,
    network: NetworkSender,
}

impl Refetch {
    pub(crate) const fn new(
        missing: MissingBlocks,
        storage: StorageHandle,
        network: NetworkSender,
    ) -> Self {
        Self { missing, storage, network }
    }

    /// Handles an event of the network: tracks peers, and consumes responses to its own requests.
    /// Returns all other events.
    pub(super) fn inbound(
        &mut self,
        event: ConsensusEvent,
        state: &State,
    ) -> Option<ConsensusEvent> {
        match &event {
            ConsensusEvent::DecidedBlocks { peer, from, blocks }
                if self.missing.is_requested(*from) =>
            {
                self.restore(*peer, *from, blocks, state);
                return None;
            }
            ConsensusEvent::PeerUp { peer, .. } | ConsensusEvent::PeerStatus { peer, .. } => {
                self.missing.add_peer(*peer);
            }
            ConsensusEvent::PeerDown { peer } => self.missing.remove_peer(peer),
            _ => {}
        }
        Some(event)
    }

    /// Sends the next request. Called once per commit, to limit the load on peers and this node.
    pub(super) fn request_next(&mut self) {
        if let Some((peer, height)) = self.missing.next_request() {
            // If the queue is full, the request is repeated after the next commit.
            self.network.send(|net| net.fetch_decided_blocks(peer, height));
        }
    }

    /// Checks the blocks of a response, highest first, and writes them to the block log.
    fn restore(&mut self, peer: PeerId, from: Height, blocks: &[EncodedDecision], state: &State) {
        let chain = state.chain_id();
        let is_valid = |certificate: &CommitCertificate| {
            // The state knows the validator sets only as far back as its block records. The
            // signatures of older certificates are not checked, but the block's id still is. So
            // the block is authentic, but a forged certificate would be stored with it, and peers
            // that sync this height from this node would reject it.
            let set = state.set_at(certificate.height);
            set.is_none_or(|set| certificate.verify(&set, &chain).is_ok())
        };
        loop {
            let block = match self.missing.next_block(from, blocks, &is_valid) {
                Ok(Some(block)) => block,
                Ok(None) => break,
                Err(InvalidResponse) => {
                    self.missing.remove_peer(&peer);
                    let detail = format!("a false block or certificate from height {from} on");
                    let violation = Offence::InvalidBlock.with_detail(detail);
                    self.network.send(|net| net.report_offence(peer, violation));
                    break;
                }
            };
            let height = block.height;
            let reply = Box::new(move |outcome: Result<(), JournalError>| {
                // Storage reports fatal errors to the supervisor itself. After any other error, the
                // block stays missing until the next start.
                if let Err(error) = outcome {
                    tracing::warn!(%height, %error, "block_not_put_back");
                }
            });
            // If the queue is full, the same block is requested again.
            if self.storage.restore_block(block.clone(), reply).is_err() {
                break;
            }
            self.missing.mark_restored(&block, self.storage.blocks());
            if self.missing.count() == 0 {
                tracing::info!("blocks_refetched");
            }
        }
    }
}
