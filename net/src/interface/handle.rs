//! Handle to the running network. Its methods send a command to the event loop and return at once.

mod command;

use std::sync::Arc;

use libp2p::{Multiaddr, PeerId};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::envelope::{
    EnvelopeKind, seal_certificate, seal_pair, seal_proposal, seal_tx, seal_vote,
};
use palisade_protocol::signed::Signed;
use palisade_protocol::snapshot::SnapshotRequest;
use palisade_protocol::tx::{KeyKind, Tx};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Proposal, RelayedCertificate, RelayedPair, Vote};
use tokio::sync::{mpsc, oneshot, watch};

use crate::config::OwnPasses;
use crate::identity::pass::{PassIssuers, PassRefusal};
use crate::identity::peer_proof::PeerProof;
use crate::interface::event::FetchFailure;
use crate::peers::bans::Ban;
use crate::peers::peer_score::Violation;
use crate::peers::{PeerInfo, ValidatorIdentity};
use crate::wire::messages::{BlobRequest, InputMessage, OutputRequest, StatementsRequest};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::{PAYLOAD_BYTES_MAX, Topic, topic_of};
use crate::wire::tx_bundle::ENVELOPE_BYTES_MAX;

pub use command::CommandError;
pub(crate) use command::{BULK_COMMANDS_MAX, BulkCommand, URGENT_COMMANDS_MAX, UrgentCommand};

/// Peers, bans and listen addresses of this node, updated at least once a second.
#[derive(Clone, Debug, Default)]
pub struct NetworkView {
    /// Peers whose handshake is complete, and which neither refuse this node nor are refused by it.
    pub peers: Vec<PeerInfo>,
    /// Peers that offer their blocks, but which this node does not recognise. They may be anybody, or
    /// members that were admitted after this node's last block.
    pub unrecognised: Vec<PeerInfo>,
    /// The connected peers that refuse this node, among those that it has dialled or recognises.
    pub refusals: Vec<(PeerId, PassRefusal)>,
    pub bans: Vec<Ban>,
    /// Addresses that this node listens on, with the actual ports.
    pub listening: Vec<Multiaddr>,
}

/// Handle to the running network. Clones share it; the network ends when all are dropped.
///
/// Every command fails with [`CommandError::Ended`] once the network has ended. If its queue is
/// full, a request to a peer or a dial fails with [`CommandError::Busy`], and any other command
/// with [`CommandError::Stuck`]. The methods document only their additional errors.
#[derive(Clone, Debug)]
pub struct NetHandle {
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) peer_id: PeerId,
    pub(crate) urgent: mpsc::Sender<UrgentCommand>,
    pub(crate) bulk: mpsc::Sender<BulkCommand>,
    pub(crate) view: watch::Receiver<Arc<NetworkView>>,
    pub(crate) ended: watch::Receiver<bool>,
}

impl NetHandle {
    /// Spawns a task on the network's runtime, so that it receives events without waking another
    /// thread. The task must not block, and is aborted when the network ends.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.runtime.spawn(task));
    }

    /// The peer id of this node.
    #[must_use]
    pub const fn peer_id(&self) -> PeerId {
        self.peer_id
    }

    /// Publishes a vote of this node.
    pub fn broadcast_vote(&self, vote: &Signed<Vote>) -> Result<(), CommandError> {
        self.publish(Topic::Consensus, seal_vote(vote))
    }

    /// Publishes a proposal. `block` is sent with it if the proposal declares its block as inline.
    ///
    /// # Errors
    /// [`CommandError::TooLarge`] if the proposal and block do not fit into a gossip message.
    /// Retrying without the block needs a new signature, because the signature covers the inline
    /// flag.
    pub fn broadcast_proposal(
        &self,
        proposal: &Signed<Proposal>,
        block: &[u8],
    ) -> Result<(), CommandError> {
        self.publish(Topic::Consensus, seal_proposal(proposal, block))
    }

    /// Publishes a certificate that this node has signed.
    pub fn broadcast_certificate(
        &self,
        certificate: &Signed<RelayedCertificate>,
    ) -> Result<(), CommandError> {
        self.publish(Topic::Consensus, seal_certificate(certificate))
    }

    /// Publishes evidence of double signing.
    pub fn broadcast_evidence(&self, pair: &Signed<RelayedPair>) -> Result<(), CommandError> {
        self.publish(Topic::Evidence, seal_pair(pair))
    }

    /// Publishes a transaction, on the topic for wallets or for validators according to its key.
    ///
    /// # Errors
    /// [`CommandError::Busy`] for a wallet transaction if the command queue is three quarters full.
    pub fn broadcast_tx(&self, tx: &Signed<Tx>) -> Result<(), CommandError> {
        let kind = match tx.message.key_kind {
            KeyKind::Wallet => EnvelopeKind::Tx,
            KeyKind::Session => EnvelopeKind::ValidatorTx,
        };
        if kind == EnvelopeKind::Tx {
            command::check_capacity_for_tx(&self.urgent)?;
        }
        self.publish(topic_of(kind), envelope_of(kind, tx))
    }

    /// Publishes wallet transactions again, for peers that have missed them. Those beyond one gossip
    /// message or our rate limit are left out.
    ///
    /// # Errors
    /// [`CommandError::Busy`] if the command queue is three quarters full.
    pub fn broadcast_txs_again<'a>(
        &self,
        txs: impl Iterator<Item = &'a Signed<Tx>>,
    ) -> Result<(), CommandError> {
        command::check_capacity_for_tx(&self.urgent)?;
        let envelopes = txs.map(|tx| envelope_of(EnvelopeKind::Tx, tx)).collect();
        self.send_urgent(UrgentCommand::PublishAgain(envelopes))
    }

    /// Publishes an envelope without checking its contents. Consensus messages are sent at once.
    /// Others wait for our own [`crate::RateLimits`], and are dropped without an error if too many
    /// wait already.
    ///
    /// # Errors
    /// [`CommandError::TooLarge`] if the envelope does not fit into a gossip message.
    pub fn publish(&self, topic: Topic, bytes: Vec<u8>) -> Result<(), CommandError> {
        let bytes_max = match topic {
            Topic::Tx => ENVELOPE_BYTES_MAX,
            Topic::Consensus | Topic::Evidence | Topic::ValidatorTx => PAYLOAD_BYTES_MAX,
        };
        if bytes.len() > bytes_max {
            return Err(CommandError::TooLarge { len: bytes.len(), max: bytes_max });
        }
        self.send_urgent(UrgentCommand::Publish { topic, bytes })
    }

    /// Publishes any bytes on a topic without a rate limit, as a hostile peer would.
    #[cfg(feature = "hostile")]
    pub fn publish_raw(&self, topic: Topic, bytes: Vec<u8>) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::PublishRaw { topic, bytes })
    }

    /// Publishes one bundle of at most 64 transactions without a rate limit, as a flooding peer would.
    ///
    /// # Errors
    /// [`CommandError::Busy`] if the command queue is three quarters full, so that the flood does
    /// not make this node's own event loop seem stuck.
    #[cfg(feature = "hostile")]
    pub fn publish_unpaced(&self, envelopes: &[Vec<u8>]) -> Result<(), CommandError> {
        command::check_capacity_for_tx(&self.urgent)?;
        self.publish_raw(Topic::Tx, crate::wire::tx_bundle::pack(envelopes, 0))
    }

    /// Exchanges the votes and proposal of a round with the peers that belong to validators, or
    /// with all peers if there are none. This uses requests, because gossip would drop repeated
    /// messages as duplicates.
    pub fn exchange_votes(&self, height: Height, round: Round) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::ExchangeVotes { height, round })
    }

    /// Replaces the set of admitted validators: those whose [`PeerProof`]s this node accepts. Their
    /// peers are protected from automatic bans and from eviction.
    pub fn set_validators(&self, validators: Vec<ValidatorIdentity>) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::SetValidators(validators))
    }

    /// Replaces the [`PeerProof`]s that this node and its sentries present to their peers.
    pub fn set_proofs(&self, own: PeerProof, sentries: Vec<PeerProof>) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::SetProofs { own, sentries })
    }

    /// Replaces the keys whose passes this node accepts, and checks all peers again. It has no effect
    /// without [`crate::NetConfig::pass_issuers`].
    pub fn set_pass_issuers(&self, issuers: PassIssuers) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::SetPassIssuers(issuers))
    }

    /// Replaces the passes that this node and its sentries show to their peers.
    pub fn set_passes(&self, passes: OwnPasses) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::SetPasses(passes))
    }

    /// Reports an offence that only the caller can detect, such as an invalid block.
    pub fn report_offence(&self, peer: PeerId, violation: Violation) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::ReportOffence { peer, violation })
    }

    /// Bans a peer on behalf of the operator, even one that belongs to a validator. The ban expires
    /// like an automatic one: after 15 minutes, or up to a day if the peer was banned before.
    pub fn ban(&self, peer: PeerId) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::Ban(peer))
    }

    /// Lifts a ban on behalf of the operator.
    pub fn unban(&self, peer: PeerId) -> Result<(), CommandError> {
        self.send_urgent(UrgentCommand::Unban(peer))
    }

    /// Requests a block. The result arrives as [`crate::ConsensusEvent::Block`], unless the event
    /// queue is full.
    pub fn fetch_block(&self, peer: PeerId, block: BlockId) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::FetchBlock { peer, block })
    }

    /// Requests decided blocks, starting at height `from`. The result arrives as
    /// [`crate::ConsensusEvent::DecidedBlocks`], unless the event queue is full.
    pub fn fetch_decided_blocks(&self, peer: PeerId, from: Height) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::FetchDecidedBlocks { peer, from })
    }

    /// Requests the offer of a state snapshot, a light block or tiles. The result arrives as a
    /// [`crate::SnapshotEvent`] with this `id`, unless the event queue is full.
    pub fn request_snapshot(
        &self,
        peer: PeerId,
        id: u64,
        request: &SnapshotRequest,
    ) -> Result<(), CommandError> {
        let request = palisade_protocol::codec::encode(request);
        self.send_bulk(BulkCommand::RequestSnapshot { peer, id, request })
    }

    /// Requests a chunk of a blob, such as a model file. The result arrives as a
    /// [`crate::ChunkEvent`], unless the event queue is full.
    pub fn fetch_chunk(&self, peer: PeerId, request: BlobRequest) -> Result<(), CommandError> {
        self.fetch_piece(peer, request, None)
    }

    /// As [`Self::fetch_chunk`]. `hash` identifies the expected bytes ([`crate::Blobs::has_hash`]).
    /// It is sent only to a sentry of this node, which needs it to take the piece from unstaked peers.
    pub fn fetch_piece(
        &self,
        peer: PeerId,
        request: BlobRequest,
        hash: Option<Digest>,
    ) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::FetchChunk { peer, request, hash })
    }

    /// Sends input messages to a peer. Those that cannot be sent are dropped without an error.
    pub fn send_inputs(
        &self,
        peer: PeerId,
        messages: Vec<InputMessage>,
    ) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::SendInputs { peer, messages })
    }

    /// Sends a request about an output, and waits for the encrypted response.
    ///
    /// # Errors
    /// [`FetchFailure`] if the peer does not send it.
    pub async fn fetch_output(
        &self,
        peer: PeerId,
        request: OutputRequest,
    ) -> Result<Vec<u8>, FetchFailure> {
        self.ask(peer, RequestProtocol::Output, encode(&request)).await
    }

    /// Requests a piece of a page of statements, and waits for it. The piece is not verified. The caller
    /// must keep to [`crate::RateLimits::statements`].
    ///
    /// # Errors
    /// [`FetchFailure`] if the peer does not respond, or does not know the protocol.
    pub async fn fetch_statements(
        &self,
        peer: PeerId,
        request: StatementsRequest,
    ) -> Result<Vec<u8>, FetchFailure> {
        self.ask(peer, RequestProtocol::Statements, encode(&request)).await
    }

    async fn ask(
        &self,
        peer: PeerId,
        protocol: RequestProtocol,
        request: Vec<u8>,
    ) -> Result<Vec<u8>, FetchFailure> {
        let (reply, response) = oneshot::channel();
        let sent = self.bulk.send(BulkCommand::Ask { peer, protocol, request, reply }).await;
        sent.map_err(|_| FetchFailure::NoAnswer)?;
        response.await.unwrap_or(Err(FetchFailure::NoAnswer))
    }

    /// Dials a peer at its announced addresses, unless it is connected or was dialled just now.
    pub fn connect(&self, peer: PeerId) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::Connect(peer))
    }

    /// Dials another known peer in place of one that has been of no use. That one stays connected
    /// until its connection is needed. A static peer keeps its place. In any case, all peers are
    /// asked for further addresses.
    pub fn replace(&self, peer: PeerId) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::Replace(peer))
    }

    /// Dials an address once.
    pub fn dial(&self, address: Multiaddr) -> Result<(), CommandError> {
        self.send_bulk(BulkCommand::Dial(address))
    }

    /// The latest view of peers, bans and listen addresses.
    #[must_use]
    pub fn view(&self) -> Arc<NetworkView> {
        Arc::clone(&self.view.borrow())
    }

    /// The view as a channel, to wait until it changes.
    #[must_use]
    pub fn watch_view(&self) -> watch::Receiver<Arc<NetworkView>> {
        self.view.clone()
    }

    /// Starts to shut the network down; [`Self::ended`] signals the end.
    pub fn shutdown(&self) {
        // Unlike other commands, this one waits for capacity in the queue, so that it is never lost.
        let urgent = self.urgent.clone();
        self.spawn(async move {
            if urgent.send(UrgentCommand::Shutdown).await.is_err() {
                tracing::debug!(event = "shutdown_of_ended_network");
            }
        });
    }

    /// Returns a channel whose value becomes `true` when the network has ended for any reason.
    #[must_use]
    pub fn ended(&self) -> watch::Receiver<bool> {
        self.ended.clone()
    }

    fn send_urgent(&self, command: UrgentCommand) -> Result<(), CommandError> {
        self.urgent.try_send(command).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => CommandError::Stuck,
            mpsc::error::TrySendError::Closed(_) => CommandError::Ended,
        })
    }

    fn send_bulk(&self, command: BulkCommand) -> Result<(), CommandError> {
        self.bulk.try_send(command).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => CommandError::Busy,
            mpsc::error::TrySendError::Closed(_) => CommandError::Ended,
        })
    }
}

fn envelope_of(kind: EnvelopeKind, Signed { message, signature }: &Signed<Tx>) -> Vec<u8> {
    seal_tx(kind, &encode(message), message.signer, message.valid_until, signature)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{Address, ChainId};
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::tx::{Transfer, TxBody};
    use palisade_protocol::units::Amount;
    use palisade_protocol::vote::VoteKind;

    use super::*;

    /// Goal: a burst of transactions does not make the event loop seem to be stuck. Method: without an
    /// event loop, send more transactions than the queue can hold, then votes.
    #[test]
    fn transactions_leave_capacity_for_votes() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (urgent, mut waiting) = mpsc::channel(URGENT_COMMANDS_MAX);
        let net = NetHandle {
            runtime: runtime.handle().clone(),
            peer_id: PeerId::random(),
            urgent,
            bulk: mpsc::channel(BULK_COMMANDS_MAX).0,
            view: watch::channel(Arc::default()).1,
            ended: watch::channel(false).1,
        };
        let key = SecretKey::from_bytes(&[7; 32]).unwrap();
        let chain = ChainId::of_genesis(b"");
        let to = Address([0; 20]);
        let amount = Amount(1);
        let body = TxBody::Transfer(Transfer { to, amount });
        let tx = Tx::of_account(key.public(), 0, Height(9), body);
        let tx = Signed::sign(tx, &key, &chain);
        let sent = (0..URGENT_COMMANDS_MAX).filter(|_| net.broadcast_tx(&tx).is_ok());
        assert_eq!(sent.count(), URGENT_COMMANDS_MAX / 4 * 3);
        assert_eq!(net.broadcast_tx(&tx), Err(CommandError::Busy));
        let vote = Vote {
            kind: VoteKind::Prevote,
            height: Height(1),
            round: Round::ZERO,
            block: None,
            signer: key.public(),
        };
        let vote = Signed::sign(vote, &key, &chain);
        for _ in 0..URGENT_COMMANDS_MAX / 4 {
            assert_eq!(net.broadcast_vote(&vote), Ok(()));
        }
        assert_eq!(net.broadcast_vote(&vote), Err(CommandError::Stuck));

        // A shutdown is delivered even though the queue is full.
        net.shutdown();
        drop(net);
        let mut last = None;
        while let Some(command) = runtime.block_on(waiting.recv()) {
            last = Some(command);
        }
        assert!(matches!(last, Some(UrgentCommand::Shutdown)));
    }
}
