//! Integration tests of the storage crate. Most modules inject one kind of fault, such as a crash,
//! a power cut or a damaged file, and check the data after recovery. `setup` has the shared
//! fixtures.

mod attestations;
mod audit_proofs;
mod audit_tampered;
mod blob_damaged;
mod blob_evicted;
mod blob_linked;
mod blob_resumed;
mod blob_retention;
mod blob_shared;
mod blobs;
mod block_log_damaged;
mod disk_faults;
mod earnings;
mod golden;
mod history;
mod index_behind;
mod key_rotated;
mod killed;
mod kv_model;
mod light_blocks;
mod locked_twice;
mod log_damaged;
mod log_torn;
mod long_logs;
mod many_jobs;
mod power_cut;
mod pruned;
mod setup;
mod sign_state_lost;
mod snapshots;
mod state_lost;
mod threads;
mod wal_damaged;
