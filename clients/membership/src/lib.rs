//! Who is a member of a chain, and how the members change that.
//!
//! A newcomer signs an [`application`]. Each member reads the [`warnings`] about it, chooses the same
//! [grant](grants) as the others, and casts its [`ballot`]. Before a vote removes a validator, [`quorum`] checks
//! that the chain goes on without it.
//!
//! The crate needs only a node's public API, so it also works on a system that cannot run a node. It holds no
//! key of its own, and reads no command line.
#![forbid(unsafe_code)]

pub mod application;
pub mod ballot;
pub mod genesis;
pub mod grants;
pub mod proposals;
pub mod quorum;
pub mod warnings;
