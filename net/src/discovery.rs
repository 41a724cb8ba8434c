//! Peer discovery: signed address records and the address book.

pub(crate) mod address_book;
pub(crate) mod node_address;
pub(crate) mod peer_record;
