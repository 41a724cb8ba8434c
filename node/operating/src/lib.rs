//! What an operator does with a node: found a chain or join one, and back up and recover the node.
//!
//! Each operation works on a [`Host`], and returns what it has done. It reads no command line and writes nothing
//! to stdout. Progress and warnings go to `palisade_terminal`, and whatever only the calling program knows comes
//! through its [`Frontend`].
//!
//! The modules are layers, and each uses only those below it:
//! ```text
//! founding  joining  recovery  rotation     the operations
//! health                                    waits for the node
//! setup  invitation                         the steps that they share
//! service  peers  registration  models  backup
//! host
//! address  admin  checks  obstacle
//! ```
//! Founding and joining can be killed at any moment and repeated. The votes on a newcomer are in
//! `palisade_membership`, which also works without Linux.
#![forbid(unsafe_code)]

pub mod address;
pub mod admin;
pub mod backup;
pub mod checks;
pub mod founding;
pub mod health;
mod host;
pub mod invitation;
pub mod joining;
pub mod models;
mod obstacle;
pub mod peers;
pub mod recovery;
pub mod registration;
pub mod rotation;
pub mod service;
pub mod setup;

pub use self::host::{Frontend, Host};
