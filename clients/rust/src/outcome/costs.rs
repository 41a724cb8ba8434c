//! [`PriorCosts`]: what an order has spent before one of its jobs.

use palisade_protocol::params::ModelPrice;
use palisade_protocol::units::Amount;

/// The price that a node's figures lead to, and the most that the transaction allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PushCost {
    pub(crate) expected: ModelPrice,
    pub(crate) max: ModelPrice,
}

/// What an order has spent before one of its jobs: on its model, and on its earlier jobs.
#[derive(Clone, Copy, Debug, Default)]
pub struct PriorCosts {
    /// Set once it has pushed its model. It does so only once, however often nodes say that it has to.
    pub(crate) push: Option<PushCost>,
    /// The fee of the transaction that has pushed it.
    pub(crate) push_tx_fee: Amount,
    /// The proven cost of its earlier jobs.
    pub(crate) cost: Amount,
}

impl PriorCosts {
    /// The fee that the order has paid to push its model, computed from a node's figures.
    #[must_use]
    pub fn model_fee(&self) -> Amount {
        self.push.unwrap_or_default().expected.fee
    }

    /// The most that the model's fee can have been. This counts against the order's `max_price`.
    #[must_use]
    pub fn model_fee_max(&self) -> Amount {
        self.push.unwrap_or_default().max.fee
    }

    /// The deposit that the order has locked for its model, computed like the fee. It is returned, and so
    /// is no cost.
    #[must_use]
    pub fn model_deposit(&self) -> Amount {
        self.push.unwrap_or_default().expected.deposit
    }

    /// The fee of the transaction with which the order has pushed its model, or zero.
    #[must_use]
    pub const fn model_tx_fee(&self) -> Amount {
        self.push_tx_fee
    }

    /// The proven cost of the order's earlier jobs.
    #[must_use]
    pub const fn earlier_jobs(&self) -> Amount {
        self.cost
    }

    pub(crate) fn spent(&self) -> Amount {
        self.cost.saturating_add(self.model_fee())
    }
}
