//! Who may use a route: roles, request signatures, and protection against other sites.

pub(super) mod authorization;
pub(super) mod browser;
pub(super) mod client_address;
pub(super) mod host_names;
pub(super) mod roles;
pub(super) mod signature;
