//! Prints and saves the answers of a job.

pub(crate) mod answer;
mod decision;
pub(crate) mod outputs;
pub(crate) mod row_name;
pub(crate) mod save;
pub(crate) mod warnings;
