//! The opening of a commit in the commit-reveal scheme of jobs. Pure.
//!
//! Each committee member first publishes a salted hash of its result (the commit) and later the
//! values behind it (the reveal), so that members cannot copy each other's results.

use protocol::digest::{ChainId, Digest, ValidatorId};
use protocol::job::{CommitPreimage, SeatRef};
use protocol::tx::RevealResult;

use crate::seat::SeatResult;

/// The result of a run with the preimage of its commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opening {
    pub(super) preimage: CommitPreimage,
    pub(super) result: SeatResult,
}

impl Opening {
    /// Creates the preimage. It contains seat and validator, so that no other seat can copy the commit;
    /// the salt hides the result until the reveal.
    #[must_use]
    pub const fn new(
        chain: ChainId,
        seat: SeatRef,
        validator: ValidatorId,
        salt: Digest,
        result: SeatResult,
    ) -> Self {
        let preimage = CommitPreimage {
            chain,
            seat,
            validator,
            salt,
            outcome: result.outcome,
            result_root: result.result_root,
            // Reserved; the ledger accepts only zero.
            work_digest: Digest::ZERO,
            fuel: result.fuel,
        };
        Self { preimage, result }
    }

    /// Returns the commit: the hash of the preimage.
    #[must_use]
    pub fn commit(&self) -> Digest {
        self.preimage.hash()
    }

    /// Returns the transaction body that reveals the result.
    #[must_use]
    pub fn reveal(&self) -> RevealResult {
        self.result.reveal(&self.preimage)
    }
}
