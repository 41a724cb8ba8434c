//! The application above consensus: what a simulated node runs, and what it may ask of the world.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::BlockValidity;
use protocol::block::Block;
use protocol::digest::{ChainId, Digest};
use protocol::evidence::Equivocation;
use protocol::keys::PublicKey;
use protocol::roster::Roster;
use protocol::units::{Height, Round};
use protocol::vote::CommitCertificate;

use super::keys::Keyring;
use super::plan::{Plan, Role};
use super::rng::Rng;
use super::time::Micros;
use super::trace::Trace;

/// Wall time at the start of a run, for a node whose clock is right.
pub(crate) const START_MS: u64 = 1_000_000_000;

/// Who sent an app a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Sender {
    Node(usize),
    /// A client, through the node's API.
    Client,
}

/// A decided block that is durable in the block log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Committed<'a> {
    /// Encoded header and body of the block.
    pub(crate) block: &'a Arc<[u8]>,
    pub(crate) certificate: &'a CommitCertificate,
    pub(crate) replay: Replay,
}

/// Whether a block is replayed from the block log at start: an earlier process may have applied it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Replay {
    Yes,
    No,
}

/// The records that survived in an app's own files, in the order they were written.
#[derive(Debug, Default)]
pub(crate) struct Files {
    pub(crate) records: BTreeMap<u8, Vec<Vec<u8>>>,
}

impl Files {
    /// The records of one file; none if it was never written.
    pub(crate) fn records(&self, file: u8) -> &[Vec<u8>] {
        self.records.get(&file).map_or(&[], Vec::as_slice)
    }
}

/// An invariant that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's short name in docs/simulator.md, such as `S3`. Not listed there are `E2` and `J1`: the
    /// ledger lacks a record that a check of payments or seats needs.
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

/// What an app asks of the world.
#[derive(Debug, Clone)]
pub(crate) enum AppEffect {
    Timer {
        after: Micros,
        token: u64,
    },
    Broadcast {
        bytes: Arc<[u8]>,
    },
    Write {
        file: u8,
        bytes: Vec<u8>,
        token: u64,
    },
    ClientTimer {
        after: Micros,
        token: u64,
    },
    Submit {
        to: usize,
        bytes: Arc<[u8]>,
    },
    Fail(Violation),
}

/// What an app knows during a call. Its effects are performed when the call has returned.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Micros,
    pub(crate) node: usize,
    pub(crate) plan: &'a Plan,
    pub(crate) keys: &'a Keyring,
    pub(crate) rng: &'a mut Rng,
    pub(crate) trace: &'a mut Trace,
    pub(crate) effects: Vec<AppEffect>,
}

impl Context<'_> {
    /// What the node's own clock says, in milliseconds.
    pub(crate) fn local_time_ms(&self) -> u64 {
        let skew = self.plan.skew_ms.get(self.node).copied().unwrap_or(0);
        (START_MS + self.now.ms()).saturating_add_signed(skew)
    }

    /// The member of the first validator set whose keys this node holds.
    pub(crate) fn member(&self) -> usize {
        self.plan.member_of(self.node)
    }

    pub(crate) fn role(&self) -> Role {
        self.plan.role(self.node)
    }

    /// Calls `App::timer` later, unless the process ends before.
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

    /// Calls `App::client_timer` later, whatever happens to nodes.
    pub(crate) fn client_timer_after(&mut self, ms: u64, token: u64) {
        let after = Micros::from_ms(ms);
        self.effects.push(AppEffect::ClientTimer { after, token });
    }

    /// Submits a client's message to a node; it is lost if the node is down.
    pub(crate) fn submit(&mut self, to: usize, bytes: Arc<[u8]>) {
        self.effects.push(AppEffect::Submit { to, bytes });
    }

    /// Reports an invariant that does not hold, which ends the run.
    pub(crate) fn fail(&mut self, violation: Violation) {
        self.effects.push(AppEffect::Fail(violation));
    }

    /// Writes a line to the event log, if there is one.
    pub(crate) fn log(&mut self, what: impl FnOnce() -> String) {
        self.trace.log(self.now, self.node, what);
    }
}

/// The application of one node process; `Shared` is what all nodes, the clients and the invariant
/// checks have in common.
pub(crate) trait App: Sized {
    type Shared;

    /// Creates the shared state. `rng` is separate from the world's, so that a seed gives the same plan with and
    /// without the ledger.
    fn shared(plan: &Plan, keys: &Keyring, rng: &mut Rng) -> Self::Shared;

    fn chain(shared: &Self::Shared) -> ChainId;

    /// The rosters of heights 1 and 2.
    fn first_rosters(shared: &Self::Shared) -> [Roster; 2];

    /// Starts at genesis. `commit` follows for each block of the block log, then `recovered`.
    fn start(shared: &mut Self::Shared, cx: &mut Context<'_>, files: &Files) -> Self;

    /// Builds a block on the last committed one.
    fn build(
        &mut self,
        shared: &mut Self::Shared,
        cx: &mut Context<'_>,
        height: Height,
        round: Round,
    ) -> Block;

    /// Validates a block on the last committed one.
    fn validate(
        &mut self,
        shared: &mut Self::Shared,
        cx: &mut Context<'_>,
        height: Height,
        block: &Arc<[u8]>,
    ) -> BlockValidity;

    /// Applies a decided block and returns the roster of the height after next.
    ///
    /// # Errors
    /// If the block should not have been decided.
    fn commit(
        &mut self,
        shared: &mut Self::Shared,
        cx: &mut Context<'_>,
        committed: &Committed<'_>,
    ) -> Result<Roster, Violation>;

    /// The block log has been replayed.
    fn recovered(&mut self, _shared: &mut Self::Shared, _cx: &mut Context<'_>) {}

    fn message(
        &mut self,
        shared: &mut Self::Shared,
        cx: &mut Context<'_>,
        from: Sender,
        bytes: &Arc<[u8]>,
    );

    fn timer(&mut self, shared: &mut Self::Shared, cx: &mut Context<'_>, token: u64);

    /// A write to one of the app's files is durable.
    fn stored(&mut self, shared: &mut Self::Shared, cx: &mut Context<'_>, token: u64);

    /// Consensus found two conflicting messages of one signer.
    fn equivocation_found(
        &mut self,
        shared: &mut Self::Shared,
        cx: &mut Context<'_>,
        pair: &Equivocation,
    );

    /// An invalid message that a byzantine node sends to other apps.
    fn invalid_message(shared: &Self::Shared, cx: &mut Context<'_>) -> Arc<[u8]>;

    /// Number of rotations before the consensus key with which the node signs the next height.
    fn key_serial(&self) -> u32 {
        0
    }

    /// Whether this node or the chain holds evidence against a key.
    fn accuses(&self, key: &PublicKey) -> bool;

    /// A timer of the clients. Token 0 fires once, at the start of the run.
    fn client_timer(_shared: &mut Self::Shared, _cx: &mut Context<'_>, _token: u64) {}

    /// Whether faulty validators have come to hold a third of the power: nothing is guaranteed any
    /// more, and the run ends without a verdict.
    fn is_inconclusive(_: &Self::Shared) -> bool {
        false
    }

    /// How often each kind of event happened, so that tests can require that all do.
    fn tally(_: &Self::Shared) -> BTreeMap<&'static str, u64> {
        BTreeMap::new()
    }

    /// The state root after the last committed block.
    fn root(&self) -> Digest;

    /// Whether the clients have finished.
    fn is_done(_shared: &Self::Shared) -> bool {
        true
    }

    /// What the clients still wait for.
    fn describe_unfinished(_shared: &Self::Shared) -> String {
        String::new()
    }

    /// Checks the invariants that must hold at the end of a run.
    ///
    /// # Errors
    /// The first that does not.
    fn check_end(_shared: &mut Self::Shared) -> Result<(), Violation> {
        Ok(())
    }
}
