//! Audits of made-up histories.

mod answers;
mod history;
mod month;
mod period;
mod tally;
mod terms;
