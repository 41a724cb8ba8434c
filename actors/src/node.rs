//! A complete node: [`start`] creates it, and the binary controls it through a [`NodeHandle`].

mod build;
mod core_actors;
mod delivery;
mod domain_actors;
mod handle;
mod mailboxes;
mod metrics;
mod parts;
mod short_downtime;
mod threads;

pub use build::{NodeParts, StartError, start};
pub use delivery::SubmitJobError;
pub use handle::{NodeHandle, SubmitError};
pub use metrics::register_metrics;

pub use crate::mailbox::AskError;
pub use crate::network::outputs::{FoundOutput, OutputError};
pub use crate::network::passes::Invitations;
pub use crate::validator_keys::NodeKeyring;
