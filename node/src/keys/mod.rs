//! What only a validator does with its key files: rotating them, and moving them to another host.
//! The files themselves are the subject of the crate `keystore`.

pub mod rotation;
pub mod sign_state_file;
pub mod transfer;
