//! Signs and sends the transactions of a command, also with a key that is offline.

pub(crate) mod address;
pub(crate) mod included;
pub(crate) mod sender;
pub(crate) mod stake_preview;
pub(crate) mod unsigned;
