//! Downloads models, inputs and outputs from peers when the jobs actor asks for them.
//!
//! `workflow` decides which piece to request from which peer, `effects` sends the requests to the
//! network and to storage, and `actor` connects the two.

pub(crate) mod actor;
pub(crate) mod effects;
mod workflow;
