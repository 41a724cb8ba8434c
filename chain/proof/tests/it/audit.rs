//! Audits of made-up histories.

mod history;
mod period;
mod tally;
