//! How fast the chain's time may advance, and when it lags behind the validators' clocks.
//!
//! The limit keeps wrong clocks from ending every period at once. After a halt, the time therefore needs
//! some blocks to catch up. A statement of such a block would date a decision before its request, so
//! these blocks start and decide no job.

use palisade_protocol::limits::BLOCK_TIME_STEP_MS_MAX;
use palisade_protocol::units::TimeMs;
use palisade_protocol::validators::ValidatorSet;

use crate::context::ExecutionContext;
use crate::state::State;

/// A testnet is halted whenever its developer's computer sleeps. With the limit of other chains, it would
/// take six minutes to get over a weekend.
const LOCAL_TIME_STEP_MAX: TimeMs = TimeMs(60 * BLOCK_TIME_STEP_MS_MAX);

impl State {
    /// The most by which the time of the next block can exceed its parent's.
    #[must_use]
    pub fn time_step_max(&self) -> TimeMs {
        if self.is_local() && self.has_protocol(2) {
            LOCAL_TIME_STEP_MAX
        } else {
            TimeMs(BLOCK_TIME_STEP_MS_MAX)
        }
    }

    /// Whether the chain's time is catching up: one of the last blocks has gained all that it may.
    ///
    /// A hostile builder can state too early a time. So this looks at one block for each validator, of
    /// which an honest one has built some.
    #[must_use]
    pub fn is_time_lagging(&self) -> bool {
        if !self.has_protocol(2) {
            return false;
        }
        let turns = self.starting_set().map_or(0, ValidatorSet::len);
        let first = self.height().minus(u64::try_from(turns).unwrap_or(u64::MAX));
        let times = || self.blocks.range_from(first).map(|(_, block)| block.time_ms);
        let step_max = self.time_step_max();
        times().zip(times().skip(1)).any(|(parent, time)| time.saturating_sub(parent) >= step_max)
    }
}

impl ExecutionContext {
    /// As [`State::is_time_lagging`], with the block that is being executed.
    pub(crate) fn is_time_lagging(&self) -> bool {
        let state = &self.state;
        let step = self.block.time_ms.saturating_sub(state.head().time_ms);
        state.is_time_lagging() || state.has_protocol(2) && step >= state.time_step_max()
    }
}
