//! Integration tests of the consensus `Machine`. Most run several machines on a simulated network
//! (`world`), with one thread, a virtual clock and seeded randomness. The others feed the inputs to
//! a single machine (`manual_driver`).
#![allow(missing_docs, clippy::cast_possible_truncation, reason = "a test harness")]

mod block_selection;
mod claims;
mod crashes;
mod doppelgangers;
mod driver;
mod equivocation;
mod failed_rounds;
mod floods;
mod followers;
mod halts;
mod heights;
mod idle;
mod late_answers;
mod locked;
mod manual_driver;
mod messages;
mod node;
mod properties;
mod remote_signers;
mod set_change;
mod sign_state_ahead;
mod slow_peers;
mod world;
