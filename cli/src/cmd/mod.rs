//! The commands of `palisade`, a module for each. A command parses its arguments, calls a library, prints
//! through its [`Context`](crate::context::Context), and returns the exit code. None imports another.

pub(crate) mod account;
pub(crate) mod audit;
pub(crate) mod chain;
pub(crate) mod completions;
pub(crate) mod database;
pub(crate) mod decisions;
pub(crate) mod explain;
#[cfg(node)]
pub(crate) mod found;
pub(crate) mod gateway;
pub(crate) mod gov;
pub(crate) mod init;
pub(crate) mod job;
#[cfg(node)]
pub(crate) mod join;
pub(crate) mod keys;
pub(crate) mod man;
pub(crate) mod member;
pub(crate) mod model;
#[cfg(node)]
pub(crate) mod node;
pub(crate) mod proof;
pub(crate) mod run;
#[cfg(node)]
pub(crate) mod status;
#[cfg(node)]
pub(crate) mod testnet;
#[cfg(node)]
pub(crate) mod validator;
pub(crate) mod verify;
