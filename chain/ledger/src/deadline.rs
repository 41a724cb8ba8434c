//! The end of a long period, such as unbonding. Neither blocks nor time can measure it alone:
//! blocks come faster under load, and block time jumps after a halt. So a period ends only when
//! both have passed.

use bincode::{Decode, Encode};
use palisade_protocol::units::{Height, TimeMs};

use crate::context::BlockContext;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Deadline {
    pub height: Height,
    pub time_ms: TimeMs,
}

impl Deadline {
    /// Whether the term has ended in a block with this height and time.
    #[must_use]
    pub fn has_passed(self, height: Height, time_ms: TimeMs) -> bool {
        self.height <= height && self.time_ms <= time_ms
    }
}

impl BlockContext {
    /// The end of a term that begins with this block.
    pub(crate) const fn after(&self, blocks: u64, span: TimeMs) -> Deadline {
        Deadline { height: self.height.plus(blocks), time_ms: self.time_ms.saturating_add(span) }
    }

    pub(crate) fn has_reached(&self, deadline: Deadline) -> bool {
        deadline.has_passed(self.height, self.time_ms)
    }
}
