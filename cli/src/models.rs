//! Finds the model that an argument names, and describes it.

pub(crate) mod card;
pub(crate) mod import;
pub(crate) mod own_model;
pub(crate) mod source;
