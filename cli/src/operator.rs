//! What the commands of a node's operator share: options, and the texts about a node.

pub(crate) mod invitation;
pub(crate) mod options;
pub(crate) mod signer;
pub(crate) mod sockets;
pub(crate) mod status;
pub(crate) mod validator;
