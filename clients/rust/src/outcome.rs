//! What is proven about a job that has ended: its statement, its responses and its costs.

mod costs;
mod proven;
mod results;

pub use self::costs::PriorCosts;
pub(crate) use self::costs::PushCost;
pub use self::proven::ProvenJob;
pub use self::results::{JobResult, OrderResult, VerifiedAnswer};
