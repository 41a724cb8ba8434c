//! The [`App`] trait: the application that a simulated node runs on top of consensus.
//!
//! `agreement_app` and `ledger_app` implement it. The world (the simulator's event loop) calls an
//! app with an [`AppContext`], in which the app queues [`AppEffect`]s such as timers and disk writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_consensus::{BlockValidity, ChainLoad};
use palisade_protocol::block::Block;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::roster::Roster;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;

use super::keys::Keyring;
use super::plan::{CrashKind, SimulatedRole, SimulationPlan};
use super::rng::Rng;
use super::time::Micros;
use super::trace::EventTrace;

/// Wall time at the start of a run, on a node without clock skew.
pub(crate) const START_MS: u64 = 1_000_000_000;

/// The sender of a message to an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MessageSender {
    Node(usize),
    /// A client, through the node's API.
    Client,
}

/// A decided block that is durable in the block log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DurableBlock<'a> {
    /// Encoded header and body of the block.
    pub(crate) block: &'a Arc<[u8]>,
    pub(crate) certificate: &'a CommitCertificate,
    pub(crate) replay: Replay,
}

/// Whether a block is replayed from the block log at startup. The node may have applied such a
/// block before its restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replay {
    Yes,
    No,
}

/// The records recovered from an app's files at startup, by file number and in order of writing.
#[derive(Debug, Default)]
pub(crate) struct RecoveredFiles {
    pub(crate) records: BTreeMap<u8, Vec<Vec<u8>>>,
}

impl RecoveredFiles {
    /// The records of one file; none if it was never written.
    pub(crate) fn records(&self, file: u8) -> &[Vec<u8>] {
        self.records.get(&file).map_or(&[], Vec::as_slice)
    }
}

/// An invariant that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's short name in docs/simulator.md, such as `S3`.
    pub invariant: &'static str,
    /// What was found, and what was expected.
    pub detail: String,
}

impl Violation {
    pub(crate) fn new(invariant: &'static str, detail: impl ToString) -> Self {
        let detail = detail.to_string();
        Self { invariant, detail }
    }
}

/// An action that an app requests from the world. The methods of [`AppContext`] describe each variant.
#[derive(Debug, Clone)]
pub(crate) enum AppEffect {
    Timer { after: Micros, token: u64 },
    Broadcast { bytes: Arc<[u8]> },
    Write { file: u8, bytes: Vec<u8>, token: u64 },
    ClientTimer { after: Micros, token: u64 },
    Submit { to: usize, bytes: Arc<[u8]> },
    Crash { node: usize, kind: CrashKind },
    Start { node: usize },
    Fail(Violation),
}

/// The environment of one call to an app. The world performs `effects` after the call has returned.
#[derive(Debug)]
pub(crate) struct AppContext<'a> {
    pub(crate) now: Micros,
    /// Index of the node on which the app runs; 0 in `App::client_timer`, which has no node.
    pub(crate) node: usize,
    /// The roles of the nodes and the faults of this run, drawn from the seed.
    pub(crate) plan: &'a SimulationPlan,
    pub(crate) keys: &'a Keyring,
    pub(crate) rng: &'a mut Rng,
    pub(crate) trace: &'a mut EventTrace,
    pub(crate) effects: Vec<AppEffect>,
}

impl AppContext<'_> {
    /// The time on the node's own clock, which may be skewed, in milliseconds.
    pub(crate) fn local_time_ms(&self) -> u64 {
        let skew = self.plan.skew_ms.get(self.node).copied().unwrap_or(0);
        (START_MS + self.now.ms()).saturating_add_signed(skew)
    }

    /// Index of the validator whose keys this node holds. Several nodes can share a validator.
    pub(crate) fn member(&self) -> usize {
        self.plan.member_of(self.node)
    }

    pub(crate) fn role(&self) -> SimulatedRole {
        self.plan.role(self.node)
    }

    /// Calls `App::timer` later, unless the node's process ends first.
    pub(crate) fn timer_after(&mut self, ms: u64, token: u64) {
        let after = Micros::from_ms(ms);
        self.effects.push(AppEffect::Timer { after, token });
    }

    /// Sends to every other node. Each copy may be lost.
    pub(crate) fn broadcast(&mut self, bytes: Arc<[u8]>) {
        self.effects.push(AppEffect::Broadcast { bytes });
    }

    /// Appends a record to one of the app's files; calls `App::stored` when it is durable.
    pub(crate) fn write(&mut self, file: u8, bytes: Vec<u8>, token: u64) {
        self.effects.push(AppEffect::Write { file, bytes, token });
    }

    /// Calls `App::client_timer` later, even if nodes crash in the meantime.
    pub(crate) fn client_timer_after(&mut self, ms: u64, token: u64) {
        let after = Micros::from_ms(ms);
        self.effects.push(AppEffect::ClientTimer { after, token });
    }

    /// Submits a client's message to a node; it is lost if the node is down.
    pub(crate) fn submit(&mut self, to: usize, bytes: Arc<[u8]>) {
        self.effects.push(AppEffect::Submit { to, bytes });
    }

    /// Ends the process of a node, which stays down until [`Self::start`].
    pub(crate) fn crash(&mut self, node: usize, kind: CrashKind) {
        self.effects.push(AppEffect::Crash { node, kind });
    }

    /// Starts a node, unless it is up.
    pub(crate) fn start(&mut self, node: usize) {
        self.effects.push(AppEffect::Start { node });
    }

    /// Reports an invariant that does not hold, which ends the run.
    pub(crate) fn fail(&mut self, violation: Violation) {
        self.effects.push(AppEffect::Fail(violation));
    }

    /// Writes a line to the event log, if there is one.
    pub(crate) fn log(&mut self, line: impl FnOnce() -> String) {
        self.trace.log(self.now, self.node, line);
    }
}

/// The application of one node process.
pub(crate) trait App: Sized {
    /// State that all nodes, the simulated clients and the invariant checks share.
    type SharedState;

    /// Creates the shared state. `rng` is the generator of the apps and clients, as in [`AppContext`].
    fn shared(plan: &SimulationPlan, keys: &Keyring, rng: &mut Rng) -> Self::SharedState;

    fn chain(shared: &Self::SharedState) -> ChainId;

    /// The rosters (validator set and proposer order) of heights 1 and 2.
    fn first_rosters(shared: &Self::SharedState) -> [Roster; 2];

    /// Creates the app in its genesis state. The world then calls `commit` for each block in the
    /// node's block log, and finally `recovered`.
    fn start(
        shared: &mut Self::SharedState,
        cx: &mut AppContext<'_>,
        files: &RecoveredFiles,
    ) -> Self;

    /// Builds a block on top of the last committed block.
    fn build(
        &mut self,
        shared: &mut Self::SharedState,
        cx: &mut AppContext<'_>,
        height: Height,
        round: Round,
    ) -> Block;

    /// Validates a block that is proposed on top of the last committed block.
    fn validate(
        &mut self,
        shared: &mut Self::SharedState,
        cx: &mut AppContext<'_>,
        height: Height,
        block: &Arc<[u8]>,
    ) -> BlockValidity;

    /// Applies a decided block and returns the roster of the height after next.
    ///
    /// # Errors
    /// If the block should not have been decided.
    fn commit(
        &mut self,
        shared: &mut Self::SharedState,
        cx: &mut AppContext<'_>,
        committed: &DurableBlock<'_>,
    ) -> Result<Roster, Violation>;

    /// Called when the block log has been replayed.
    fn recovered(&mut self, _shared: &mut Self::SharedState, _cx: &mut AppContext<'_>) {}

    /// Handles a message from a client or from another node's app.
    fn message(
        &mut self,
        shared: &mut Self::SharedState,
        cx: &mut AppContext<'_>,
        from: MessageSender,
        bytes: &Arc<[u8]>,
    );

    /// Called when a timer set with [`AppContext::timer_after`] fires.
    fn timer(&mut self, shared: &mut Self::SharedState, cx: &mut AppContext<'_>, token: u64);

    /// Called when the [`AppContext::write`] with this token is durable.
    fn stored(&mut self, shared: &mut Self::SharedState, cx: &mut AppContext<'_>, token: u64);

    /// Called when consensus has found two conflicting messages of one signer.
    fn equivocation_found(
        &mut self,
        shared: &mut Self::SharedState,
        cx: &mut AppContext<'_>,
        pair: &Equivocation,
    );

    /// Creates an invalid message for a byzantine node to send to other apps.
    fn invalid_message(shared: &Self::SharedState, cx: &mut AppContext<'_>) -> Arc<[u8]>;

    /// Serial number of the consensus key with which the node signs at the next height. It starts
    /// at 0, and each key rotation adds one.
    fn key_serial(&self) -> u32 {
        0
    }

    /// How soon the chain needs its next block.
    fn load(&self) -> ChainLoad {
        ChainLoad::Busy
    }

    /// Whether this node or the chain holds evidence against a key.
    fn accuses(&self, key: &PublicKey) -> bool;

    /// Called when a timer of the simulated clients fires. Token 0 fires once, at the start of
    /// the run.
    fn client_timer(_shared: &mut Self::SharedState, _cx: &mut AppContext<'_>, _token: u64) {}

    /// Whether faulty validators have reached a third of the voting power. Consensus then gives no
    /// guarantees, so the run ends without passing or failing.
    fn is_inconclusive(_: &Self::SharedState) -> bool {
        false
    }

    /// Counts events by kind, so that tests can check that every kind occurs.
    fn tally(_: &Self::SharedState) -> BTreeMap<&'static str, u64> {
        BTreeMap::new()
    }

    /// The state root after the last committed block.
    fn root(&self) -> Digest;

    /// Whether the clients have finished.
    fn is_done(_shared: &Self::SharedState) -> bool {
        true
    }

    /// Describes the unfinished work of the clients, for the report of a run that timed out.
    fn describe_unfinished(_shared: &Self::SharedState) -> String {
        String::new()
    }

    /// Checks the invariants that must hold at the end of a run.
    ///
    /// # Errors
    /// Returns the first violated invariant.
    fn check_end(_shared: &mut Self::SharedState) -> Result<(), Violation> {
        Ok(())
    }
}
