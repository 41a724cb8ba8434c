//! The models that the gateway serves, and what it finds out about a request before it pays.

pub(crate) mod catalog;
pub(crate) mod checks;
pub(crate) mod trial;
