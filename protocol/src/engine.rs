//! Engine numbers and the conformance digest.
//!
//! An engine is the interpreter that runs a model, and each job names one by number. Validators
//! compare results bit by bit, so a change to any bit of an engine's results requires a new number.
//! Number 1 was never part of a release.
//!
//! Conformance vectors are fixed test computations. The genesis, or the last upgrade, names the digest
//! of their results.
//! A validator runs them in its sandbox and takes no seats if it gets another digest, because it
//! would be slashed for wrong results.

use crate::digest::Digest;
use crate::limits::{JOB_MEM_BYTES_MAX, SEAT_WORK_MIN};

/// Test engine that tries attacks from within the sandbox. Only available on local chains.
pub const ENGINE_PROBE: u16 = 0;
/// ONNX models, run by the crate `onnx`.
pub const ENGINE_ONNX: u16 = 2;

/// Digest of the conformance vectors of this release's [`ENGINE_ONNX`]. A new genesis names it.
pub const CONFORMANCE_DIGEST: Digest = Digest([
    0x2d, 0xed, 0x5a, 0x45, 0x2e, 0x17, 0xe2, 0x37, 0x87, 0x34, 0x65, 0xe6, 0x9d, 0x10, 0x27, 0xf3,
    0x83, 0xc2, 0xe1, 0xcb, 0xee, 0x7f, 0x1f, 0x0c, 0x7f, 0xac, 0x65, 0xc9, 0x01, 0x92, 0xbb, 0x34,
]);

/// Nanoseconds of processor time for each unit of a job's fuel limit, after which a host stops the run.
/// The reference host needs about one (ADR 47).
pub const RUN_NS_PER_FUEL: u64 = 5;
/// Processor time in milliseconds that every run gets.
pub const RUN_MS_MIN: u64 = 30;
/// A seat's deadline allows for this multiple of its holder's other work. With the margin of a half that
/// every deadline has, that covers runs that end only at their limit.
pub const OPEN_WORK_FACTOR: u64 = 4;
const _: () = assert!(2 * RUN_NS_PER_FUEL <= 3 * OPEN_WORK_FACTOR);
const _: () = assert!(2 * RUN_MS_MIN * 1_000_000 <= 3 * OPEN_WORK_FACTOR * SEAT_WORK_MIN);

/// The most memory in bytes that the constants and attributes of a model may take, by the length of its
/// file. The engine refuses a model that needs more.
#[must_use]
pub fn loaded_bytes_max(file_bytes: u64) -> u64 {
    file_bytes.saturating_mul(16).saturating_add(64 << 20).min(JOB_MEM_BYTES_MAX)
}
