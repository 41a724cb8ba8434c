//! A minimal model of the ledger's rules for committee seats, for the property test in
//! `any_order.rs`. A seat is drawn, commits to a result in the commit window, and reveals the
//! result in the reveal window.

use protocol::digest::Digest;
use protocol::tx::TxBody;
use protocol::units::Height;

use super::order;
use crate::execution::workflow::RunOrder;

pub(super) const START_HEIGHT: u64 = 9;
const COMMIT_BLOCKS: u64 = 8;
const REVEAL_BLOCKS: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnChain {
    Open,
    Committed(Digest),
    Revealed,
    GivenUp,
}

/// The state of one seat on the chain.
pub(super) struct Seat {
    pub(super) order: RunOrder,
    /// Height at which the seat's committee is drawn.
    pub(super) drawn: u64,
    pub(super) state: OnChain,
    /// Its transactions in the mempool, also those from before restarts.
    pub(super) pool: Vec<TxBody>,
    /// Distinct transactions submitted since the last restart.
    pub(super) sent: Vec<TxBody>,
    /// Whether a run had a wrong result, so that the seat cannot always reveal.
    pub(super) is_flaky: bool,
}

impl Seat {
    /// Creates an open seat. Seats are drawn three blocks apart, so that their windows overlap.
    pub(super) fn new(number: u16) -> Self {
        let drawn = START_HEIGHT + 2 + 3 * u64::from(number);
        Self {
            order: order(number, drawn + COMMIT_BLOCKS),
            drawn,
            state: OnChain::Open,
            pool: Vec::new(),
            sent: Vec::new(),
            is_flaky: false,
        }
    }

    pub(super) fn commit_closes(&self) -> u64 {
        self.drawn + COMMIT_BLOCKS
    }

    pub(super) fn reveal_closes(&self) -> u64 {
        self.commit_closes() + REVEAL_BLOCKS
    }

    /// Returns the seat's order if the seat still has to commit or to reveal after this height.
    pub(super) fn open_order(&self, height: u64) -> Option<RunOrder> {
        let is_revealing = height >= self.commit_closes();
        let committed = match self.state {
            OnChain::Open if !is_revealing => None,
            OnChain::Committed(commit) => Some(commit),
            _ => return None,
        };
        let closes = Height(self.reveal_closes());
        (self.drawn..self.reveal_closes()).contains(&height).then(|| RunOrder {
            commit_closes: if is_revealing { closes } else { self.order.commit_closes },
            committed,
            reveal_closes: is_revealing.then_some(closes),
            ..self.order.clone()
        })
    }

    /// Includes `pool[tx_index]` in the block of this height, if it exists and the rules allow it.
    pub(super) fn include(&mut self, tx_index: usize, height: u64) {
        let Some(body) = self.pool.get(tx_index) else {
            return;
        };
        let is_committing = height <= self.commit_closes();
        self.state = match (self.state, body) {
            (OnChain::Open, TxBody::CommitResult(sent)) if is_committing => {
                OnChain::Committed(sent.commit)
            }
            (OnChain::Open, TxBody::Decline(_) | TxBody::InputUnavailable(_)) if is_committing => {
                OnChain::GivenUp
            }
            (OnChain::Committed(_), TxBody::RevealResult(_)) => OnChain::Revealed,
            (state, _) => state,
        };
    }
}
