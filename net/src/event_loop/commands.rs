//! Executes the commands that [`crate::NetHandle`] sends to the event loop.
//!
//! They arrive on two channels, so that bulk commands (fetches and dials) cannot delay urgent ones,
//! such as publishing a vote.

use libp2p::swarm::dial_opts::DialOpts;

use super::EventLoop;
use super::outbound_requests::RequestKind;
use crate::interface::handle::{BulkCommand, UrgentCommand};
use crate::requests::messages::{encode_block_request, encode_height_request};

impl EventLoop {
    pub(super) fn on_urgent_command(&mut self, command: UrgentCommand) {
        match command {
            UrgentCommand::Publish { topic, bytes } => self.publish(topic, bytes),
            #[cfg(feature = "hostile")]
            UrgentCommand::PublishRaw { topic, bytes } => {
                self.publish_now(topic, bytes);
            }
            UrgentCommand::ExchangeVotes { height, round } => self.exchange_votes(height, round),
            UrgentCommand::SetValidators(identities) => {
                let registered = identities.iter().filter_map(|identity| identity.peer);
                self.registered_peers = registered.collect();
                self.session_keys = identities
                    .into_iter()
                    .map(|identity| (identity.validator, identity.session_key))
                    .collect();
                self.recheck_proofs();
            }
            UrgentCommand::SetProofs { own, sentries } => self.set_proofs(own, sentries),
            UrgentCommand::ReportOffence { peer, offence } => self.penalize(peer, offence, 1),
            UrgentCommand::Ban(peer) => self.ban_by_operator(peer),
            UrgentCommand::Unban(peer) => self.unban(&peer),
            UrgentCommand::Shutdown => self.stopping = true,
        }
    }

    pub(super) fn on_bulk_command(&mut self, command: BulkCommand) {
        match command {
            BulkCommand::FetchBlock { peer, block } => {
                self.request(peer, encode_block_request(&block), RequestKind::Block { block });
            }
            BulkCommand::FetchDecidedBlocks { peer, from } => {
                let bytes = encode_height_request(from);
                self.request(peer, bytes, RequestKind::Sync { from });
            }
            BulkCommand::FetchSnapshotOffer { peer, from } => {
                let bytes = encode_height_request(from);
                self.request(peer, bytes, RequestKind::Snapshot { from });
            }
            BulkCommand::FetchChunk { peer, request } => {
                self.request(peer, request.encode(), RequestKind::Blob { request });
            }
            BulkCommand::Dial(address) => self.dial(DialOpts::from(address)),
        }
    }
}
