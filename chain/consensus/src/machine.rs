//! The consensus state machine: takes one input at a time and returns the effects to perform.
//!
//! [`Machine`] pairs Malachite's core, which implements Tendermint, with a `CoreHost` that holds all
//! other state. [`Machine::step`] dispatches an input to its handler in `handle/`, and then starts
//! the next height if it is due. The caller, called the driver, does all I/O.

use std::fmt;
use std::time::Duration;

use arc_malachitebft_core_consensus::{Params, process};
use arc_malachitebft_core_types::{ThresholdParams, ValuePayload, VoteExtensionPolicy};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;

use crate::block_interval::StartReason;
use crate::context::{
    CoreAddress, CoreError, CoreHeight, CoreInput, CoreSet, CoreState, Ctx, our_round,
};
use crate::effect::{Effect, Halt};
use crate::host::{CoreHost, DeferredWork};
use crate::input::{BootState, Input};
use crate::limits::{CORE_QUEUE_HEIGHTS, CORE_QUEUE_PER_HEIGHT, POOL_HEIGHTS};
use crate::message_admission::AdmissionWindow;
use crate::replay::SigningStart;
use crate::wal_queue::{Logging, PendingOutput};

/// The consensus state machine of one node. It is deterministic, synchronous and single-threaded.
pub struct Machine {
    pub(crate) core: CoreState,
    pub(crate) host: CoreHost,
}

/// Creates Malachite's core for the current height, which [`Machine::start_height`] then starts.
fn new_core(host: &CoreHost, set: CoreSet) -> CoreState {
    let params = Params {
        address: CoreAddress(host.key),
        threshold_params: ThresholdParams::default(),
        // With `ProposalOnly`, the core would treat every proposal as valid.
        value_payload: ValuePayload::ProposalAndParts,
        // The core signs only if its inputs are written to the write-ahead log.
        enabled: host.logging() == Logging::On,
    };
    CoreState::new(
        Ctx,
        CoreHeight(host.height),
        set,
        params,
        CORE_QUEUE_HEIGHTS,
        CORE_QUEUE_PER_HEIGHT,
    )
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").field("height", &self.host.height).finish_non_exhaustive()
    }
}

impl Machine {
    /// Starts at the height after the last committed one and replays the log.
    ///
    /// # Errors
    /// [`Halt::Boot`] if a validator set is unusable, or missing for one of the next two heights.
    /// Other reasons not to start come as [`Effect::Halt`].
    pub fn boot(boot: BootState) -> Result<(Self, Vec<Effect>), Halt> {
        crate::replay::boot(boot, SigningStart::Immediately)
    }

    /// Like [`Machine::boot`], but with doppelganger protection: the machine signs nothing until
    /// it has seen ten heights in a row decided live (not through block sync), or a minute has
    /// passed without a commit. A node without peers keeps waiting, unless it can commit alone. The
    /// machine halts if another node signs with our key.
    ///
    /// # Errors
    /// As [`Machine::boot`].
    pub fn boot_after_doppelganger_check(boot: BootState) -> Result<(Self, Vec<Effect>), Halt> {
        crate::replay::boot(boot, SigningStart::AfterDoppelgangerCheck)
    }

    pub(crate) fn new(host: CoreHost) -> Result<Self, Halt> {
        let set = host.set().ok_or(Halt::Boot("no validator set for the next height"))?.clone();
        let core = new_core(&host, set);
        Ok(Self { core, host })
    }

    /// Replaces the consensus key from the next height on. The last-signed watermark stays, so that the new
    /// key signs nothing at a height, round and step where the old one did.
    pub fn replace_key(&mut self, key: PublicKey) {
        self.host.next_key = Some(key);
    }

    /// The consensus key of the next height.
    #[must_use]
    pub fn next_key(&self) -> Option<PublicKey> {
        self.host.next_key.or(self.host.key)
    }

    /// Tells the machine the time of the following inputs, by a monotonic clock with any origin. The time
    /// decides only how long the machine waits.
    pub const fn set_time(&mut self, now: Duration) {
        self.host.now = now;
    }

    /// Handles one input. After [`Effect::Halt`] or [`Effect::Fork`] it returns no more effects.
    pub fn step(&mut self, input: Input) -> Vec<Effect> {
        if self.host.is_stopped {
            return Vec::new();
        }
        match input {
            Input::Message(peer, message) => self.on_message(&peer, message),
            Input::Block(_, id, block) => self.on_block(id, block),
            Input::Built { height, round, id, block } => self.on_built(height, round, id, block),
            Input::Verdict { height, id, verdict } => self.on_verdict(height, id, verdict),
            Input::Timeout(id) => self.on_timeout(id),
            Input::Durable(seq) => self.host.wal.mark_durable(seq),
            Input::Signed(signed) => self.on_signed(&signed),
            Input::Committed { height, roster } => self.on_committed(height, roster),
            Input::Status { peer, tip } => self.on_status(&peer, tip),
            Input::BlocksResponse { peer, from, blocks } => {
                self.on_blocks_response(&peer, from, blocks);
            }
            Input::PeerDisconnected(peer) => self.host.sync.remove_peer(&peer),
            Input::Load(load) => self.host.load = load,
            Input::HasJobs(has_jobs) => self.host.patience.lacks_jobs = !has_jobs,
        }
        self.run_until_idle()
    }

    /// The height being decided, or decided last if the next one has not started yet.
    #[must_use]
    pub const fn height(&self) -> Height {
        self.host.height
    }

    /// The last height that this node follows without signing, because its last-signed watermark
    /// records a signature that its write-ahead log lacks. `None` once that height is over.
    #[must_use]
    pub fn silent_through(&self) -> Option<Height> {
        let through = self.host.silent_through;
        (self.host.height <= through).then_some(through)
    }

    /// The round of [`Machine::height`].
    #[must_use]
    pub fn round(&self) -> Round {
        our_round(self.core.round()).unwrap_or_default()
    }

    /// The commit certificate of a recent height.
    #[must_use]
    pub fn decided(&self, height: Height) -> Option<&CommitCertificate> {
        self.host.decided.get(&height)
    }

    /// Number of signatures verified, cache hits not counted.
    #[must_use]
    pub fn verifications(&self) -> u64 {
        self.host.verifier.verifications()
    }

    /// Snapshot for the network: which messages to admit, and what to serve to peers.
    #[must_use]
    pub fn window(&self) -> AdmissionWindow {
        AdmissionWindow::new(&self.host, self.round())
    }

    /// Passes one input to Malachite's core, and handles the effects it yields.
    pub(crate) fn step_core(&mut self, input: CoreInput) {
        if self.host.is_stopped {
            return;
        }
        let host = &mut self.host;
        let result: Result<(), CoreError> = process!(
            input: input,
            state: &mut self.core,
            metrics: &(),
            with: effect => Ok::<_, std::convert::Infallible>(host.on_effect(effect))
        );
        match result {
            Ok(()) => {}
            Err(error @ CoreError::ReplayDivergence(..)) => {
                self.host.halt(Halt::ReplayDivergence(error.to_string()));
            }
            Err(error) => self.host.halt(Halt::Core(error.to_string())),
        }
    }

    /// Does all work that follows from earlier inputs, then releases the outputs that are durable.
    pub(crate) fn run_until_idle(&mut self) -> Vec<Effect> {
        while !self.host.is_stopped {
            // Any input can complete a polka or start a round inside the core, so both are looked
            // for after each.
            self.mark_blocks_with_polka();
            self.review_blocks_of_new_round();
            if let Some(DeferredWork::Certified { id, round }) = self.host.deferred.pop_front() {
                self.on_certificate_accepted(id, round);
            } else if let Some(reason) = self.next_height_due() {
                self.count_for_doppelganger_check(reason);
                self.host
                    .patience
                    .start_height((reason == StartReason::Live).then_some(self.host.now));
                self.start_height(self.host.height.next());
                self.resume_postponed_log();
            } else {
                break;
            }
        }
        // Requested once for the whole step, so that its messages can share one write of the log.
        if !self.host.is_stopped {
            self.start_patience();
            self.host.request_signatures();
        }
        self.release_outputs();
        std::mem::take(&mut self.host.out)
    }

    /// Starts a height. The core then handles the messages that it queued for it.
    pub(crate) fn start_height(&mut self, height: Height) {
        let host = &mut self.host;
        let Some(set) = host.schedule.get(height).cloned() else {
            return host.halt(Halt::Invariant("no validator set for the next height"));
        };
        host.timers.next_epoch(&mut host.out);
        host.height = height;
        if let Some(key) = host.next_key.take() {
            host.key = Some(key);
            // A core's validator address (our key) is fixed, so a new key needs a new core. Queued
            // messages are the only state that the core keeps from one height to the next.
            let core = new_core(host, set.clone());
            let old_core = std::mem::replace(&mut self.core, core);
            self.core.input_queue = old_core.input_queue;
        }
        // Logging and signing are switched together: what the core signs must be in the log.
        host.wal.start_height(height, host.logging());
        self.core.params.enabled = host.logging() == Logging::On;
        host.certified = None;
        host.refused_signers.clear();
        host.schedule.prune(height);
        host.pool.prune(height);
        host.blocks.prune(height);
        host.decided = host.decided.split_off(&height.minus(POOL_HEIGHTS));
        host.restart_block_interval();
        host.restart_quiet_minute();
        // With `is_restart` the core would drop its queued messages; with a target time its effects would
        // depend on the clock.
        let is_restart = false;
        let target_time = None;
        let policy = VoteExtensionPolicy::Disabled;
        self.step_core(CoreInput::StartHeight(
            CoreHeight(height),
            set,
            is_restart,
            target_time,
            policy,
        ));
        self.host.last_review = (height, self.round());
        self.validate_new_blocks();
        self.fetch_missing_blocks();
        self.catch_up();
    }

    /// Emits the queued effects whose log batch is durable.
    fn release_outputs(&mut self) {
        while !self.host.is_stopped
            && let Some((after, output)) = self.host.wal.next_durable_output()
        {
            let effect = match output {
                PendingOutput::Sign(message) => Effect::Sign(message),
                PendingOutput::Commit(block, certificate) => {
                    Effect::Commit { after, block, certificate }
                }
                PendingOutput::Broadcast(message, delivery) => {
                    Effect::Broadcast { after, message, delivery }
                }
            };
            self.host.out.push(effect);
        }
    }
}
