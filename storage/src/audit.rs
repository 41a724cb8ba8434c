//! The audit log: hash-chained records, a Merkle tree over them (RFC 6962), and signed checkpoints.
//!
//! A node records its actions here, so that an operator or auditor can check them later. Each
//! record contains the hash of the previous record, so an edit is detectable. A checkpoint is a
//! signature over the size and root of the tree. A validator also publishes size and root on the
//! chain, as its *anchor* ([`palisade_protocol::audit`]). Only a comparison with the anchor reveals a log that
//! was cut, or rewritten by the holder of the key. A record holds only the hash of an action's
//! details, which can therefore be erased without breaking the log.

pub mod checkpoint;
pub mod log;
pub mod read;
pub mod record;
mod tree;
pub mod verify;
