//! Execution context of a block. Every transaction handler and end-of-block step receives an
//! [`ExecutionContext`], changes the state in it, and appends its events and money movements.

use palisade_protocol::digest::{Address, BlockId, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::units::{Height, Round, TimeMs};

use crate::jobs::JobHead;
use crate::layout::SingletonKey;
use crate::money::{InvariantBroken, Move};
use crate::staking::Validator;
use crate::state::State;

/// The properties of the block that is being executed. Transaction handlers must not read `id` or
/// `round`: they are placeholders during mempool admission and while a block is built.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlockContext {
    pub height: Height,
    pub time_ms: TimeMs,
    pub id: BlockId,
    /// The validator that created the block.
    pub builder: ValidatorId,
    /// The round for which it did so.
    pub round: Round,
}

/// State, events and money movements during the execution of a block.
#[derive(Clone, Debug)]
pub(crate) struct ExecutionContext {
    pub(crate) state: State,
    pub(crate) block: BlockContext,
    pub(crate) events: Vec<Event>,
    pub(crate) moves: Vec<Move>,
}

/// A point to which an [`ExecutionContext`] can be rolled back when a transaction fails. It is cheap to
/// take, because clones of a [`State`] share their rows.
pub(crate) struct Savepoint {
    state: State,
    event_count: usize,
    move_count: usize,
}

impl ExecutionContext {
    pub(crate) fn new(state: State, block: BlockContext) -> Self {
        Self { state, block, events: Vec::new(), moves: Vec::new() }
    }

    pub(crate) fn savepoint(&self) -> Savepoint {
        Savepoint {
            state: self.state.clone(),
            event_count: self.events.len(),
            move_count: self.moves.len(),
        }
    }

    /// Undoes all changes since the savepoint.
    pub(crate) fn roll_back(&mut self, savepoint: Savepoint) {
        self.state = savepoint.state;
        self.events.truncate(savepoint.event_count);
        self.moves.truncate(savepoint.move_count);
    }

    pub(crate) fn emit(&mut self, event: Event) {
        self.events.push(event);
    }

    pub(crate) fn validator(&self, id: &ValidatorId) -> Result<&Validator, InvariantBroken> {
        let row = self.state.validators.get(id);
        row.ok_or_else(|| InvariantBroken(format!("validator {id} is missing")))
    }

    pub(crate) fn update_validator(
        &mut self,
        id: ValidatorId,
        change: impl FnOnce(&mut Validator),
    ) -> Result<(), InvariantBroken> {
        let row = self.state.validators.get_mut(&id);
        row.map(change).ok_or_else(|| InvariantBroken(format!("validator {id} is missing")))
    }

    pub(crate) fn update_job(
        &mut self,
        id: JobId,
        change: impl FnOnce(&mut JobHead),
    ) -> Result<(), InvariantBroken> {
        let mut row = self.job(id)?;
        change(&mut row);
        self.state.put_job(id, row);
        Ok(())
    }

    pub(crate) fn job(&self, id: JobId) -> Result<JobHead, InvariantBroken> {
        self.state
            .jobs
            .get(&id)
            .cloned()
            .ok_or_else(|| InvariantBroken(format!("job {id} is missing")))
    }

    /// The account that receives the earnings of a validator.
    pub(crate) fn payout_of(&self, id: &ValidatorId) -> Result<Address, InvariantBroken> {
        self.state
            .payout_of(id)
            .ok_or_else(|| InvariantBroken(format!("validator {id} is missing")))
    }

    /// Allocates the number of a new unbonding row.
    pub(crate) fn next_unbonding_number(&mut self) -> Result<u64, InvariantBroken> {
        let mut head = self.state.head();
        let number = head.next_unbonding;
        head.next_unbonding = number
            .checked_add(1)
            .ok_or_else(|| InvariantBroken("unbonding numbers ran out".to_owned()))?;
        self.state.chain.put(SingletonKey, head);
        Ok(number)
    }
}
