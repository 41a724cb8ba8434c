//! Integration tests that run several complete nodes, mostly four, in one process (`cluster`).
//! Storage, networking on loopback, consensus and the ledger are real. Only the engine that runs
//! models is replaced (`fake`); the sandbox has its own tests.

mod audit_burst;
mod catalogue;
mod cluster;
mod commits;
mod crowded;
mod delivery;
mod double_vote;
mod fake;
mod full_blocks;
mod interrupted_seats;
mod joined;
mod joined_by_snapshot;
mod killed;
mod lost_privileges;
mod members;
mod mempool;
mod missing_statements;
mod missing_tiles;
mod node;
mod paid_job;
mod restarted;
mod slot_panics;
mod slow_files;
mod small_host;
mod wrong_result;
