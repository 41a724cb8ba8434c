//! Block headers: validation against the state, and creation by the builder.
//!
//! The builder is the proposer that created the block, in round `build_round`; later rounds may
//! propose the same block again. It earns the block's reward, and the proposers of earlier rounds
//! have missed their turns.

use palisade_protocol::block::{Body, Header, OwnResults};
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::keys::{SecretKey, Signature};
use palisade_protocol::limits::BLOCK_TIME_STEP_MS_MIN;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Height, Round, TimeMs};
use palisade_protocol::validators::ValidatorSet;

use crate::context::BlockContext;
use crate::error::BlockInvalid;
use crate::state::State;

/// The validator that builds a block, with the key that signs its header.
#[derive(Clone, Copy, Debug)]
pub struct BuilderKeys<'a> {
    pub id: ValidatorId,
    pub session: &'a SecretKey,
}

impl State {
    /// Validates the fields of a header against the state; returns the context in which the
    /// transactions are executed. The body hash is checked when the block is decoded
    /// ([`palisade_protocol::block::Block::from_bytes`]).
    ///
    /// # Errors
    /// [`BlockInvalid`] for the first field that is wrong.
    pub fn check_header(&self, header: &Header) -> Result<BlockContext, BlockInvalid> {
        let head = self.head();
        let expected = head.height.next();
        // First, because a header of the next protocol may differ in any other field.
        if self.needs_newer_release() {
            return Err(BlockInvalid::Protocol(self.protocol()));
        }
        if header.results.is_some() != self.has_protocol(2) {
            return Err(BlockInvalid::Version(header.version()));
        }
        if header.height != expected {
            return Err(BlockInvalid::Height { found: header.height, expected });
        }
        if header.parent != head.block.0 {
            let found = header.parent;
            let expected = head.block.0;
            return Err(BlockInvalid::Parent { found, expected });
        }
        // Only the parent's time is compared, so that validity does not depend on a clock. The
        // upper limit bounds how far one builder can advance every deadline.
        let step = header.time_ms.checked_sub(head.time_ms).map(|step| step.0);
        let allowed_steps = BLOCK_TIME_STEP_MS_MIN..=self.time_step_max().0;
        if !step.is_some_and(|step| allowed_steps.contains(&step)) {
            let found = header.time_ms;
            let parent = head.time_ms;
            return Err(BlockInvalid::Time { found, parent });
        }
        let root = self.root();
        if header.state_root != root {
            return Err(BlockInvalid::StateRoot { found: header.state_root, expected: root });
        }
        let history = Checkpoint::of(self.history());
        if header.history != history {
            return Err(BlockInvalid::History { found: header.history, expected: history });
        }
        let next_set = self.validator_set_digest(header.height.next());
        if header.next_set != next_set {
            return Err(BlockInvalid::NextSet { found: header.next_set, expected: next_set });
        }
        if let Some(results) = header.results
            && let expected = self.validator_set_digest(header.height)
            && results.set != expected
        {
            return Err(BlockInvalid::OwnSet { found: results.set, expected });
        }
        // The signature check is the most expensive, so it comes last.
        self.check_builder(header)?;
        Ok(BlockContext {
            height: header.height,
            time_ms: header.time_ms,
            id: header.id(),
            builder: header.builder,
            round: header.build_round,
        })
    }

    /// Verifies that the builder is the proposer of the build round and has signed the header.
    /// That this round has begun is checked by `consensus`.
    fn check_builder(&self, header: &Header) -> Result<(), BlockInvalid> {
        let chain = self.chain_id();
        let builder = header.builder;
        let round = header.build_round;
        let roster = self.roster(header.height);
        let roster = roster.filter(|roster| roster.set().get(&builder).is_some());
        let row = self.validators.get(&builder);
        let (roster, row) = roster.zip(row).ok_or(BlockInvalid::Builder(builder))?;
        let proposer = roster.proposer(round);
        // The build round decides who has missed a turn, so it must be one of the builder's own.
        if proposer.is_none_or(|proposer| proposer.id != builder) {
            return Err(BlockInvalid::BuildRound { builder, round });
        }
        let digest = header.signing_digest(&chain);
        let verified = row.session_pk.verify(&digest, &header.signature);
        verified.map_err(|_| BlockInvalid::BuilderSignature)
    }

    /// The digest of the validator set of a height. The callers ask for the next two
    /// heights, whose sets are already fixed, so the zero digest for an unknown set does not occur.
    fn validator_set_digest(&self, height: Height) -> Digest {
        self.validator_set(height).map(ValidatorSet::digest).unwrap_or_default()
    }

    /// Creates and signs the header of a new block on this state. The time is clamped to what the
    /// rules allow. `txs` are those of `body`, and are executed to find the block's results.
    #[must_use]
    pub fn header_for(
        &self,
        body: &Body,
        txs: &[Verified<Tx>],
        (builder, round): (BuilderKeys<'_>, Round),
        clock: TimeMs,
    ) -> Header {
        let head = self.head();
        let height = head.height.next();
        let time_ms = self.clamp_time(clock);
        let results = self.has_protocol(2).then(|| {
            let context = BlockContext { round, ..self.next_context(builder.id, time_ms) };
            // A block that does not execute is refused whatever its header says.
            let root = self.results_root_of(context, txs).unwrap_or_default();
            OwnResults { root, set: self.validator_set_digest(height) }
        });
        let header = Header {
            height,
            time_ms,
            parent: head.block.0,
            state_root: self.root(),
            history: Checkpoint::of(self.history()),
            body_hash: body.hash(),
            next_set: self.validator_set_digest(height.next()),
            builder: builder.id,
            build_round: round,
            results,
            signature: Signature([0; Signature::LEN]),
        };
        header.signed(builder.session, &self.chain_id())
    }

    /// Clamps the local time `clock` to the range that is valid for the next header.
    #[must_use]
    pub fn clamp_time(&self, clock: TimeMs) -> TimeMs {
        let parent = self.head().time_ms.0;
        let first = parent.saturating_add(BLOCK_TIME_STEP_MS_MIN);
        let last = parent.saturating_add(self.time_step_max().0);
        TimeMs(clock.0.clamp(first, last))
    }

    /// How long a validator whose clock shows `clock` has to wait for the time of the next header.
    ///
    /// Once the chain has started, the earliest time that the rules allow is never early. Otherwise a
    /// chain whose time has got ahead of the clocks would stand still until they have caught up.
    #[must_use]
    pub fn early_by(&self, header: &Header, clock: TimeMs) -> TimeMs {
        if self.height() > Height::ZERO && header.time_ms == self.clamp_time(TimeMs::ZERO) {
            return TimeMs::ZERO;
        }
        header.time_ms.saturating_sub(clock)
    }
}
