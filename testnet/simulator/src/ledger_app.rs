//! The application of the full simulation (layer 2). Every node runs the production ledger, mempool
//! and workflows (the state machines of the actors), with a simulated sandbox and simulated
//! clients.
//!
//! ```text
//!   scenario, cluster_state     the random scenario of a seed; state shared by all nodes
//!   membership                  which runs have named members, and their genesis
//!   clients/                    clients, operators and reporters of evidence
//!   consortium                  in place of those three: a year of a members' chain
//!   workflows                   drives the five workflows and performs their effects
//!   sandbox, seat_faults        simulated job execution; byzantine behaviour in jobs
//!   forgery                     forged evidence and other invalid messages
//!   invariants/, seat_liveness  checks that run after every block
//! ```
//! Production code makes all decisions of an honest node, and all randomness comes from the run's
//! seed. Only `invariants/` reimplements rules of the ledger, in order to check their results.
//! Violations use the names listed in `invariants`; "I1-I7" stands for the ledger's own invariants.
//! "O2" (each certificate verifies) is also reported if the certified block itself is invalid.

mod clients;
mod cluster_state;
pub(crate) mod consortium;
mod disk;
mod forgery;
mod invariants;
mod membership;
mod sandbox;
mod scenario;
mod seat_faults;
mod seat_liveness;
mod wallet;
mod wire;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use palisade_actors::agreement::block_executor::{BlockExecutor, InvalidBlock};
use palisade_actors::evidence::{pairs, workflow as evidence};
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::mempool::admission::{OfferResult, TxAdmission, TxSource};
use palisade_consensus::{BlockValidity, ChainLoad};
use palisade_ledger::staking::ExitReason;
use palisade_ledger::{AppliedBlock, BlockInvalid, BuilderKeys};
use palisade_protocol::block::{Block, Body};
use palisade_protocol::digest::{ChainId, Digest, TxId, ValidatorId};
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::roster::Roster;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Height, Round, TimeMs};

use crate::app::{App, AppContext, DurableBlock, MessageSender, RecoveredFiles, Replay, Violation};
use crate::keys::{KeyPurpose, Keyring};
use crate::plan::{SimulatedRole, SimulationPlan};
use crate::rng::Rng;
use cluster_state::{BlockFacts, ClusterState, key_serial};
pub(crate) use forgery::{conflicting_votes, double_vote, random_message};
use invariants::BlockView;
use seat_faults::SeatFault;
use wire::AppMessage;
use workflows::Workflows;

#[derive(Debug)]
pub(crate) struct LedgerApp {
    /// The validator whose keys this node holds.
    own: ValidatorId,
    executor: BlockExecutor,
    admission: TxAdmission,
    workflows: Workflows,
    /// Consensus keys against which this node holds evidence.
    accused: BTreeSet<PublicKey>,
}

impl LedgerApp {
    /// If the mempool has admitted a transaction, adds it to the cache of verified transactions
    /// and, unless it came from a peer, gossips it.
    fn gossip_admitted(
        &self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        offered: &OfferResult,
    ) {
        let (Some(tx), AdmissionResult::Admitted(id)) = (&offered.admitted_tx, &offered.admission)
        else {
            return;
        };
        shared.verified.insert(*id, tx.clone());
        if offered.source != TxSource::Peer {
            cx.broadcast(wire::tx(&tx.to_bytes()));
        }
    }

    /// Returns the decided block and the result of executing it. On replay, only one block in
    /// twenty is executed again. The results of the other blocks come from a cache, which replaces
    /// the saved state of a real node.
    fn execute_decided(
        &mut self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        committed: &DurableBlock<'_>,
    ) -> Result<(Arc<Block>, Arc<AppliedBlock>), Violation> {
        let id = committed.certificate.block;
        if committed.replay == Replay::Yes
            && let Some(applied) = shared.applied.get(&id)
            && !cx.rng.chance_permille(50)
        {
            let block = Block::from_bytes(committed.block);
            let block = block.map_err(|error| {
                Violation::new("O2", format!("a block in the log does not decode: {error}"))
            })?;
            return Ok((Arc::new(block), applied.clone()));
        }
        let executed = self.executor.validate(id, committed.block);
        let executed = executed.map_err(|error| {
            Violation::new("O2", format!("a committed block is invalid: {error}"))
        })?;
        Ok((executed.block, executed.applied))
    }

    /// If this node is the first to commit the block, checks the ledger invariants, records the
    /// block in `shared` and notifies the simulated clients. Marks the run as inconclusive if the
    /// block gives faulty validators a third of the voting power.
    fn check_and_record_block(
        &self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        block: &Block,
        applied: &Arc<AppliedBlock>,
    ) -> Result<(), Violation> {
        let header = &block.header;
        if header.height <= shared.newest.height() {
            return Ok(());
        }
        let facts =
            BlockFacts { builder: header.builder, time: header.time_ms, committed_ms: cx.now.ms() };
        shared.facts.blocks.insert(header.height, facts);
        let view =
            BlockView { facts: &shared.facts, before: self.executor.state(), block, applied };
        shared.checks.check_block(&view)?;
        shared.applied.insert(header.id(), applied.clone());
        shared.newest = applied.state.clone();
        // A block determines the validator set of the height after next.
        let set = applied.state.validator_set(header.height.plus(2));
        let members = set.map(|set| set.members().to_vec()).unwrap_or_default();
        let powers = members.iter().map(|member| (member.id, member.power));
        match &mut shared.consortium {
            Some(consortium) => consortium.check_block(&mut shared.checks, applied)?,
            None => clients::height_committed(shared, cx),
        }
        // Colluders cheat only in jobs, so consensus keeps its guarantees.
        if !shared.facts.is_safe(powers) && shared.facts.collusion.is_none() {
            cx.log(|| "faulty validators hold a third: the run is inconclusive".to_owned());
            shared.is_inconclusive = true;
        }
        Ok(())
    }
}

impl App for LedgerApp {
    type SharedState = ClusterState;

    fn shared(plan: &SimulationPlan, keys: &Keyring, rng: &mut Rng) -> ClusterState {
        if plan.is_consortium {
            return consortium::cluster(plan, keys, rng);
        }
        ClusterState::new(plan, keys, rng)
    }

    fn chain(shared: &ClusterState) -> ChainId {
        shared.genesis.chain_id
    }

    fn first_rosters(shared: &ClusterState) -> [Roster; 2] {
        [1, 2].map(|h| shared.genesis_state.roster(Height(h)).unwrap_or_default())
    }

    fn start(shared: &mut ClusterState, cx: &mut AppContext<'_>, files: &RecoveredFiles) -> Self {
        let member = cx.member();
        let own = shared.facts.validators[member];
        let executor = BlockExecutor::new(shared.genesis_state.clone(), shared.verified.clone());
        Self {
            own,
            executor,
            admission: TxAdmission::new(shared.genesis.chain_id),
            workflows: Workflows::new(shared, cx, member, files),
            accused: BTreeSet::new(),
        }
    }

    fn build(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        _: Height,
        round: Round,
    ) -> Block {
        let member = cx.member();
        let session = cx.keys.secret(KeyPurpose::Session, member);
        let builder = BuilderKeys { id: self.own, session: &session };
        let mut pool = self.admission.pool().candidates();
        let fault = shared.facts.scenario.hosts[member].fault;
        if fault == SeatFault::EmptyBlocks {
            pool.clear();
        } else if fault == SeatFault::OmittedReports {
            let own = session.public();
            pool.retain(|tx| {
                !matches!(tx.message().body, TxBody::Report(_)) || tx.message().signer == own
            });
        }
        let clock = TimeMs(cx.local_time_ms());
        let mut block = match self.executor.build((builder, round), clock, &pool) {
            Ok(built) => {
                self.admission.forget(&built.dropped);
                built.block
            }
            Err(broken) => {
                // The run has failed, but the caller still needs a block.
                cx.fail(Violation::new("I1-I7", broken));
                let body = Body::default();
                let state = self.executor.state();
                let header = state.header_for(&body, &[], (builder, round), clock);
                Block { header, body }
            }
        };
        if cx.role() == SimulatedRole::ForgedEvidence {
            self.add_forged_report(shared, cx, &mut block);
            block.header = block.header.signed(&session, &shared.genesis.chain_id);
        }
        block
    }

    fn validate(
        &mut self,
        _: &mut ClusterState,
        cx: &mut AppContext<'_>,
        _: Height,
        block: &Arc<[u8]>,
    ) -> BlockValidity {
        let Ok(header) = Block::from_bytes(block).map(|block| block.header) else {
            return BlockValidity::Invalid;
        };
        match self.executor.validate(header.id(), block) {
            Ok(_) => BlockValidity::Valid {
                early_by_ms: self.executor.state().early_by(&header, TimeMs(cx.local_time_ms())).0,
            },
            Err(error) => {
                if let InvalidBlock::Rules(BlockInvalid::InvariantBroken(broken)) = &error {
                    cx.fail(Violation::new("I1-I7", broken));
                }
                cx.log(|| format!("refuses {}: {error}", header.id()));
                BlockValidity::Invalid
            }
        }
    }

    fn commit(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        committed: &DurableBlock<'_>,
    ) -> Result<Roster, Violation> {
        let (block, applied) = self.execute_decided(shared, cx, committed)?;
        self.check_and_record_block(shared, cx, &block, &applied)?;
        let height = block.header.height;
        self.executor.advance(applied.state.clone());
        let ids: Vec<TxId> = applied.outcomes.iter().map(|outcome| outcome.id).collect();
        let readmitted = self.admission.included(&ids, &applied.state);
        for offered in &readmitted {
            self.gossip_admitted(shared, cx, offered);
        }
        match committed.replay {
            Replay::Yes => self.workflows.replayed(height, &applied.events),
            Replay::No => self.notify_workflows(shared, cx, height, &applied.events),
        }
        let next = height.plus(2);
        let roster = applied.state.roster(next);
        roster.ok_or_else(|| Violation::new("I1-I7", format!("no validators for height {next}")))
    }

    fn recovered(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>) {
        self.start_workflows(shared, cx);
    }

    fn message(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        from: MessageSender,
        bytes: &Arc<[u8]>,
    ) {
        match wire::read(bytes) {
            Some(AppMessage::Tx(bytes)) => {
                let source = match from {
                    MessageSender::Client => TxSource::Api,
                    MessageSender::Node(_) => TxSource::Peer,
                };
                if let Some(tx) = shared.verified.verify(bytes, &shared.genesis.chain_id) {
                    let offered = self.admission.offer(self.executor.state(), tx, source);
                    self.gossip_admitted(shared, cx, &offered);
                }
            }
            Some(AppMessage::Pair(kind, first, second)) => {
                let pair = (kind, first.as_slice(), second.as_slice());
                self.receive_pair(shared, cx, pair, evidence::EvidenceSource::Gossip);
            }
            None => {}
        }
    }

    fn timer(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>, token: u64) {
        self.completed(shared, cx, token);
    }

    fn stored(&mut self, shared: &mut ClusterState, cx: &mut AppContext<'_>, token: u64) {
        self.completed(shared, cx, token);
    }

    fn equivocation_found(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        pair: &Equivocation,
    ) {
        let (first, second) = pairs::envelopes(pair);
        let pair = (pair.kind(), first.as_slice(), second.as_slice());
        self.receive_pair(shared, cx, pair, evidence::EvidenceSource::Consensus);
    }

    fn invalid_message(shared: &ClusterState, cx: &mut AppContext<'_>) -> Arc<[u8]> {
        forgery::invalid_message(shared, cx)
    }

    fn key_serial(&self) -> u32 {
        key_serial(self.executor.state(), &self.own)
    }

    fn load(&self) -> ChainLoad {
        self.admission.load(self.executor.state())
    }

    fn accuses(&self, key: &PublicKey) -> bool {
        let state = self.executor.state();
        let row = state.key_holder(key).and_then(|id| state.validators.get(&id));
        // Evidence is removed from disk once it is on the chain, so `accused` may lack the key of a
        // tombstoned validator after a restart.
        let tombstoned = row.is_some_and(|row| matches!(row.exit, Some(ExitReason::Tombstoned(_))));
        tombstoned || self.accused.contains(key)
    }

    fn tally(shared: &ClusterState) -> BTreeMap<&'static str, u64> {
        shared.checks.tally.clone()
    }

    fn is_inconclusive(shared: &ClusterState) -> bool {
        shared.is_inconclusive
    }

    fn client_timer(shared: &mut ClusterState, cx: &mut AppContext<'_>, token: u64) {
        match shared.consortium {
            Some(_) => consortium::timer(shared, cx, token),
            None => clients::timer(shared, cx, token),
        }
    }

    fn root(&self) -> Digest {
        self.executor.state().root()
    }

    fn is_done(shared: &ClusterState) -> bool {
        shared.is_done
    }

    fn describe_unfinished(shared: &ClusterState) -> String {
        match &shared.consortium {
            Some(consortium) => consortium.describe_unfinished(),
            None => clients::describe_unfinished(shared),
        }
    }

    fn check_end(shared: &mut ClusterState) -> Result<(), Violation> {
        if shared.consortium.is_some() {
            consortium::check_end(&shared.checks)?;
        }
        shared.checks.at_end(&shared.facts, &shared.newest)
    }
}
