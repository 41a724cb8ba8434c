//! Storage of a node: blocks, write-ahead log, sign-state, state, audit log, blobs and
//! attestations.
//!
//! ```text
//!  requests   append_wal  commit_block  append_audit ..     events ..        with_blobs    write_snapshot
//!                               |                              |                 |              |
//!  threads                   journal -- state changes -----> state             blobs        snapshots
//!                               |       (at most 8 queued)     |                 |              |
//!  files          record files, sign-state               sled database      files by hash  files by hash
//! ```
//!
//! A fifth thread writes the [`attestations`] with their outputs to a record file, and a sixth the
//! tiles of the [`history`] and the statements of the [`archive`].
//!
//! Record files are append-only logs ([`record`]); the write-ahead log, the block log and the audit
//! log are examples. The sign-state ([`sign`]) records what this validator has signed. Both are
//! written with `fdatasync` and survive crashes and power cuts. The database can be rebuilt from
//! the block log; if old blocks are missing, from a snapshot, but without their chain index. Blobs
//! (the files of jobs) can be fetched from peers again.
//!
//! A request carries a reply callback, which the thread calls once the data is durable. Only the
//! request to write a snapshot has no reply.
//!
//! A node calls [`open()`] once, and then sends its requests through a [`StorageHandle`]. Each part also
//! works by itself. Here the write-ahead log returns a synced entry after it is opened again:
//!
//! ```
//! use std::sync::Arc;
//!
//! use palisade_protocol::digest::ChainId;
//! use palisade_protocol::units::Height;
//! use palisade_storage::file_system::OsFileSystem;
//! use palisade_storage::paths::SegmentSizes;
//! use palisade_storage::wal::{Wal, WalEntry};
//!
//! let home = tempfile::tempdir()?;
//! let dir = home.path().join("wal");
//! let segment_bytes = SegmentSizes::local().wal;
//! let open = || Wal::open(Arc::new(OsFileSystem), &dir, ChainId::ZERO, segment_bytes);
//!
//! let (mut wal, ..) = open()?;
//! let entry = WalEntry::Input { height: Height(1), bytes: b"a vote".to_vec() };
//! wal.append(&entry)?;
//! wal.sync()?; // From here on, the entry survives a power cut.
//! drop(wal);
//!
//! let (_wal, records, _) = open()?;
//! assert_eq!(records[0].entry, entry);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Reading order: [`record::format`] and [`record::recovery`] (pure), [`record::log`], [`sign`],
//! [`wal`], [`blocks`], [`state`], [`chain_index`], [`snapshots`], then [`mod@open`] and [`handle`],
//! which put the parts together.
//!
//! Invariants:
//! - nothing is acknowledged before it is durable, except a write with
//!   [`Durability::Later`], and no failed sync is ever retried;
//! - recovery never silently drops a record that was provably acknowledged: what is damaged is logged
//!   and moved away. Only a lost sign-state prevents the node from starting;
//! - a signed message is durable in the write-ahead log, then in the sign-state, before the reply;
//! - the state is ahead of the block log only after it was loaded from a snapshot, or the log has
//!   lost its last blocks to damage.
//!
//! This crate does not validate blocks, votes or state roots.
#![forbid(unsafe_code)]

pub mod archive;
pub mod attestations;
pub mod audit;
mod blob_thread;
pub mod blobs;
pub mod blocks;
pub mod chain_index;
pub mod disk;
mod durable_file;
pub mod evidence;
pub mod exit;
pub mod file_system;
pub mod handle;
pub mod history;
pub mod home;
pub mod input_files;
pub mod journal;
pub mod kv;
pub mod light_blocks;
pub mod maintenance;
pub mod open;
pub mod paths;
pub mod record;
pub mod request;
mod set_aside;
mod shared_status;
pub mod sign;
mod snapshot_thread;
pub mod snapshots;
pub mod state;
mod state_thread;
pub mod wal;

pub use exit::ExitKind;
pub use handle::{Storage, StorageHandle};
pub use home::HomeLock;
pub use journal::Durability;
pub use open::{OpenError, RecoveredData, StorageConfig, open};
pub use request::{JournalError, Observer, QueueError, ReplyCallback};
