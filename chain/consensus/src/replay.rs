//! Start of the machine: recovery of the last-signed watermark and replay of the write-ahead log.
//!
//! The watermark is the highest height, round and step at which this key has signed. It comes from
//! the sign-state file, and is raised to the end of the committed height and to this node's last
//! message in the log. The logged inputs of the current height are then passed to Malachite's core
//! again, which restores the core's round and lock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use arc_malachitebft_core_types::{Round as CoreRound, Validity};
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::{LastSigned, SignPoint, Signable, Step};
use palisade_protocol::units::{Height, Round};

use crate::block_interval::BlockInterval;
use crate::context::{CoreInput, CoreProposal, CoreVote, our_proposal, our_vote};
use crate::core_record::from_bytes;
use crate::doppelganger::DoppelgangerCheck;
use crate::effect::{BroadcastKind, Effect, Halt};
use crate::host::{CoreHost, InputMode};
use crate::input::{BootState, ChainLoad};
use crate::machine::Machine;
use crate::message_pool::{MessagePool, PoolMessage};
use crate::patience::Patience;
use crate::pending_blocks::{BlockStatus, PendingBlocks, ProposalInfo};
use crate::schedule::ValidatorSchedule;
use crate::signing::UNSIGNED;
use crate::sync::BlockSync;
use crate::timers::RunningTimers;
use crate::verifier::CachedVerifier;
use crate::wal::ConsensusRecord;
use crate::wal_queue::{Logging, PendingOutput, WalQueue};

/// When the node starts to sign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SigningStart {
    Immediately,
    AfterDoppelgangerCheck,
}

/// The log of a height at which the node cannot sign yet when it starts: a doppelganger check is
/// running, or the blocks below that height are missing, as on a host to which a validator has moved.
#[derive(Debug, Default)]
pub(crate) struct PostponedLog {
    height: Height,
    records: Vec<ConsensusRecord>,
    /// The digest of each message of this node in `records`.
    own: BTreeMap<SignPoint, Digest>,
}

/// Builds the machine from `boot`, and replays or postpones its log.
pub(crate) fn boot(boot: BootState, start: SigningStart) -> Result<(Machine, Vec<Effect>), Halt> {
    let boot = if InjectedFault::LostWal.is_active() {
        BootState { log: Vec::new(), last_signed: None, ..boot }
    } else {
        boot
    };
    let mut schedule = ValidatorSchedule::default();
    for (height, roster) in boot.rosters {
        schedule.insert(height, roster).ok_or(Halt::Boot("a validator set is unusable"))?;
    }
    let height = boot.committed.next();
    schedule.get(height.next()).ok_or(Halt::Boot("no validator set for the height after next"))?;
    // Nothing is ever signed at a committed height again, even if the sign-state is old or missing.
    let committed = LastSigned::end_of(boot.committed);
    let mut host = CoreHost {
        chain: boot.chain,
        key: boot.key,
        next_key: None,
        unsigned: BTreeMap::new(),
        last_signed: boot.last_signed.map_or(committed, |last| committed.max(last)),
        signatures_known_from: boot.last_signed.map_or(height.next(), |_| height),
        silent_through: Height::ZERO,
        doppelganger_check: None,
        postponed_log: None,
        verifier: CachedVerifier::new(boot.chain),
        wal: WalQueue::new(Logging::Off),
        timers: RunningTimers::new(boot.epoch),
        timing: boot.timing,
        blocks: PendingBlocks::default(),
        pool: MessagePool::default(),
        sync: BlockSync::new(boot.peer_order),
        schedule,
        block_interval: BlockInterval::default(),
        patience: Patience::default(),
        load: ChainLoad::Busy,
        now: Duration::ZERO,
        mode: InputMode::Live,
        height,
        committed: boot.committed,
        decided: BTreeMap::new(),
        certified: None,
        refused_signers: BTreeSet::new(),
        last_review: (Height::ZERO, Round::ZERO),
        is_stopped: false,
        deferred: VecDeque::new(),
        out: Vec::new(),
    };
    let own = host.recover_last_signed(boot.last_signed.map(|last| last.point), &boot.log);
    let last = host.last_signed.point;
    host.silent_through = silent_through(last, height, &own);
    if start == SigningStart::AfterDoppelgangerCheck && host.key.is_some() {
        host.doppelganger_check = Some(DoppelgangerCheck::new());
    }
    let mut log = boot.log;
    // The log is ahead of the blocks, so it is kept until block sync has reached its height.
    if last.height > height && own.contains_key(&last) {
        let mut records = std::mem::take(&mut log);
        records.retain(|record| record.height() == last.height);
        host.postponed_log = Some(PostponedLog { height: last.height, records, own });
    } else if host.doppelganger_check.is_none() {
        host.mode = InputMode::Replay { own, build: None };
    } else {
        let postponed = PostponedLog { height, records: std::mem::take(&mut log), own };
        // Replaying a postponed log ends the silence, so one that lacks the last signed message is
        // dropped.
        host.postponed_log = (host.silent_through < height).then_some(postponed);
    }
    let mut machine = Machine::new(host)?;
    machine.replay(&log);
    let effects = machine.run_until_idle();
    Ok((machine, effects))
}

/// Returns the height up to which the node must not sign.
///
/// The log may lack the last signed message, after it was lost or damaged. The node then does not
/// know on which block it is locked. A vote in a later round of that height could break agreement, so
/// the node does not sign there. If that height is a later one and the log has the message,
/// [`CoreHost::take_postponed_log`] ends the silence there.
fn silent_through(last: SignPoint, height: Height, own: &BTreeMap<SignPoint, Digest>) -> Height {
    let is_logged = last.height == height && own.contains_key(&last);
    if last.height < height || is_logged { Height::ZERO } else { last.height }
}

/// Returns the round and block of a logged verdict (`ProposedValue`) whose proposer is `key`.
fn own_value(input: &CoreInput, key: Option<PublicKey>) -> Option<(CoreRound, BlockId)> {
    match input {
        CoreInput::ProposedValue(value, _) if key.is_some() && value.proposer.0 == key => {
            Some((value.round, value.value.0))
        }
        _ => None,
    }
}

impl CoreHost {
    /// Takes the postponed log if it is of the current height. The node may sign after replaying it.
    pub(crate) fn take_postponed_log(&mut self) -> Option<PostponedLog> {
        let height = self.height;
        let log = self.postponed_log.take_if(|log| log.height <= height)?;
        // Others have decided that height meanwhile, so its log is dropped.
        if log.height < height {
            return None;
        }
        self.silent_through = Height::ZERO;
        Some(log)
    }

    /// Raises the watermark to the last message of this node in the log, and returns the digests of
    /// all such messages.
    ///
    /// `stored` is the last point in the sign-state. It lags behind the log if the process ended
    /// between the two writes. The missing signature is then queued for the sign-state, and becomes
    /// durable before any message is sent.
    fn recover_last_signed(
        &mut self,
        stored: Option<SignPoint>,
        log: &[ConsensusRecord],
    ) -> BTreeMap<SignPoint, Digest> {
        let marks = log.iter().filter_map(|record| match record {
            ConsensusRecord::Own { mark, .. } => Some(mark),
            _ => None,
        });
        let mut own = BTreeMap::new();
        for mark in marks {
            self.last_signed = self.last_signed.max((*mark).into());
            own.insert(mark.point, mark.digest);
            if stored.is_none_or(|stored| stored < mark.point) {
                self.wal.record_signature(*mark);
            }
        }
        own
    }
}

/// The log's records of the current height, decoded.
#[derive(Default)]
struct LoggedHeight {
    inputs: Vec<CoreInput>,
    /// Each block with the number of inputs logged before it.
    blocks: Vec<(usize, BlockId, Arc<[u8]>)>,
}

impl Machine {
    /// Replays a postponed log at the start of its height, unless others have decided that height.
    pub(crate) fn resume_postponed_log(&mut self) {
        let host = &mut self.host;
        if host.doppelganger_check.is_none()
            && host.certified.is_none()
            && !host.is_decided()
            && let Some(log) = host.take_postponed_log()
        {
            self.restart_height(log);
        }
    }

    /// Starts to sign at the current height, which the node has followed silently so far. The height
    /// restarts as after a boot, and the core then gets the messages that have arrived.
    pub(crate) fn restart_height(&mut self, PostponedLog { records, own, .. }: PostponedLog) {
        let height = self.host.height;
        self.host.blocks.reset_validation(height);
        self.host.mode = InputMode::Replay { own, build: None };
        let received = self.host.pool.height_messages(height);
        self.replay(&records);
        for message in received {
            match message {
                PoolMessage::Vote(vote) => self.step_core(CoreInput::Vote(CoreVote::signed(&vote))),
                PoolMessage::Proposal(proposal) => {
                    self.step_core(CoreInput::Proposal(CoreProposal::signed(&proposal)));
                }
            }
        }
    }

    /// Passes the logged inputs of the current height to the core, in order. Each message that the core
    /// derives is compared with the one in the log.
    pub(crate) fn replay(&mut self, log: &[ConsensusRecord]) {
        let Some(LoggedHeight { inputs, blocks }) = self.read_log(log) else {
            return self.host.halt(Halt::Record);
        };
        self.start_height(self.host.height);
        // The core would count an indexed vote as soon as it derives it, which is earlier than before the restart.
        self.core
            .index_wal_entries(inputs.iter().filter(|it| matches!(it, CoreInput::Proposal(_))));
        let mut blocks = blocks.into_iter().peekable();
        for (index, input) in inputs.into_iter().enumerate() {
            while let Some((_, id, block)) = blocks.next_if(|(position, ..)| *position <= index) {
                self.restore_block(id, block);
            }
            self.restore_state(&input);
            self.step_core(input);
            // Blocks with a polka are marked at once, so that later blocks do not evict them.
            self.mark_blocks_with_polka();
        }
        blocks.for_each(|(_, id, block)| self.restore_block(id, block));
        self.core.reset_entries_index();
        self.end_replay();
    }

    /// Decodes the log; `None` if a record is malformed. Messages of other heights only go to the pool.
    fn read_log(&mut self, log: &[ConsensusRecord]) -> Option<LoggedHeight> {
        let mut logged = LoggedHeight::default();
        let built = self.last_built_blocks(log)?;
        for record in log {
            let is_current = record.height() == self.host.height;
            match record {
                ConsensusRecord::Block { id, block, .. } if is_current => {
                    let inputs_before = logged.inputs.len();
                    logged.blocks.push((inputs_before, *id, block.clone()));
                }
                ConsensusRecord::Block { .. } => {}
                ConsensusRecord::Input { bytes, .. } | ConsensusRecord::Own { bytes, .. } => {
                    let input = from_bytes(record.height(), bytes)?;
                    if is_current {
                        // An earlier process may have built a block and ended before it proposed it.
                        // The core would treat two values of one proposer as equivocation.
                        let is_superseded = own_value(&input, self.host.key)
                            .is_some_and(|(round, id)| built.get(&round) != Some(&id));
                        if !is_superseded {
                            logged.inputs.push(input);
                        }
                    } else {
                        self.restore_message(&input);
                    }
                }
            }
        }
        Some(logged)
    }

    /// The last block that this validator built in each round.
    fn last_built_blocks(&self, log: &[ConsensusRecord]) -> Option<BTreeMap<CoreRound, BlockId>> {
        let mut built = BTreeMap::new();
        for record in log {
            if let ConsensusRecord::Input { height, bytes } = record
                && *height == self.host.height
            {
                built.extend(own_value(&from_bytes(*height, bytes)?, self.host.key));
            }
        }
        Some(built)
    }

    /// Adds a logged block to the pending blocks, and marks it as logged.
    fn restore_block(&mut self, id: BlockId, block: Arc<[u8]>) {
        let height = self.host.height;
        let blocks = &mut self.host.blocks;
        if blocks.entry(height, id).is_some()
            && let Some(pending) = blocks.store_bytes(height, id, block)
        {
            pending.is_logged = true;
        }
    }

    /// Adds a logged vote or proposal to the pool, if it is signed.
    fn restore_message(&mut self, input: &CoreInput) {
        let message = match input {
            CoreInput::Vote(vote) if vote.signature != UNSIGNED => {
                our_vote(vote).map(PoolMessage::Vote)
            }
            CoreInput::Proposal(proposal) if proposal.signature != UNSIGNED => {
                our_proposal(proposal).map(PoolMessage::Proposal)
            }
            _ => None,
        };
        if let Some(message) = message {
            self.host.add_to_pool(message);
        }
    }

    /// Restores the effects that a logged input had on the message pool, the pending blocks and the
    /// messages that wait for a signature.
    fn restore_state(&mut self, input: &CoreInput) {
        self.restore_message(input);
        let height = self.host.height;
        match input {
            CoreInput::Vote(vote) if vote.signature != UNSIGNED => {
                let signed = our_vote(vote).map(|it| Signed {
                    message: Signable::Vote(it.message),
                    signature: it.signature,
                });
                if let Some(own) = signed.and_then(|signed| self.take_signed(&signed)) {
                    self.host.queue_output(PendingOutput::Broadcast(own, BroadcastKind::First));
                }
            }
            CoreInput::Proposal(proposal) => {
                if let Some(ours) = proposal.message.to_protocol() {
                    if proposal.signature == UNSIGNED {
                        self.host.await_signature(ours.point(), Signable::Proposal(ours));
                    }
                    let round = ours.round;
                    let pol_round = ours.pol_round;
                    let info = ProposalInfo { round, pol_round, proposer: ours.signer };
                    self.record_proposal(height, ours.block, info);
                }
            }
            CoreInput::ProposedValue(value, _) => {
                if let Some(pending) = self.host.blocks.entry(height, value.value.0) {
                    // The bytes of an invalid block are neither logged nor needed. A valid block
                    // without bytes stays `Missing`, so that it is fetched again.
                    if pending.block.is_some() || value.validity.is_invalid() {
                        pending.status = BlockStatus::Validated(value.validity);
                    }
                }
            }
            _ => {}
        }
    }

    /// Ends the replay. If the core asked for a block in the current round and the log holds no
    /// proposal of this node for it, asks the driver to build one. Then validates and fetches the
    /// pending blocks.
    fn end_replay(&mut self) {
        let mode = std::mem::replace(&mut self.host.mode, InputMode::Live);
        self.host.retry_signatures(self.round());
        let height = self.host.height;
        if let InputMode::Replay { own, build: Some(round) } = mode {
            let point = SignPoint::new(height, round, Step::Propose);
            let is_needed =
                !own.contains_key(&point) && round == self.round() && !self.host.is_decided();
            if is_needed {
                self.host.out.push(Effect::Build { height, round });
            }
        }
        self.validate_new_blocks();
        self.fetch_missing_blocks();
        debug_assert!(
            self.host.blocks.with_status(height, BlockStatus::Validated(Validity::Valid)).len()
                <= crate::limits::BLOCKS_PER_HEIGHT
        );
    }
}
