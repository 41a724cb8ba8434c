//! The description of a job, and of how it ended.

pub(crate) mod input;
pub(crate) mod layers;
pub(crate) mod limits;
pub(crate) mod outcome;
pub(crate) mod report;
pub(crate) mod shared;
pub(crate) mod spec;
