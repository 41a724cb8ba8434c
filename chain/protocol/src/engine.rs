//! Engine numbers and the conformance digest.
//!
//! An engine is the interpreter that runs a model, and each job names one by number. Validators
//! compare results bit by bit, so a change to any bit of an engine's results requires a new protocol.
//! A run is told the protocol of its chain, and gives the results of that protocol in every release.
//! Number 1 was never part of a release.
//!
//! Conformance vectors are fixed test computations. The genesis, or the last upgrade, names the digest
//! of their results.
//! A validator runs them in its sandbox and takes no seats if it gets another digest, because it
//! would be slashed for wrong results.

use crate::digest::Digest;
use crate::limits::SEAT_WORK_MIN;
use crate::units::Fuel;

/// Test engine that tries attacks from within the sandbox. Only available on local chains.
pub const ENGINE_PROBE: u16 = 0;
/// ONNX models, run by the crate `onnx`.
pub const ENGINE_ONNX: u16 = 2;

/// The last protocol that has changed [`ENGINE_ONNX`]. Runs outside a chain follow it.
pub const ENGINE_PROTOCOL: u32 = 2;

/// Digest of the conformance vectors of this release's [`ENGINE_ONNX`]. A new genesis names it.
pub const CONFORMANCE_DIGEST: Digest = Digest([
    0x90, 0x1d, 0xd8, 0xa7, 0x50, 0x8f, 0x0c, 0xdb, 0xd6, 0x4b, 0x8f, 0x0c, 0xf2, 0xdb, 0xcc, 0x5f,
    0x91, 0xc7, 0xa9, 0x69, 0x6c, 0x09, 0xb3, 0x51, 0xc6, 0xbc, 0x02, 0x8c, 0x37, 0xc8, 0x9f, 0x92,
]);

/// Digest of the vectors of protocol 1, with which those of this release begin.
pub const CONFORMANCE_DIGEST_1: Digest = Digest([
    0x5a, 0x07, 0xa3, 0x77, 0x8a, 0xc0, 0x93, 0xf5, 0x6f, 0x02, 0x81, 0x54, 0x29, 0x97, 0x3c, 0x74,
    0x67, 0xa8, 0x8e, 0x1a, 0x3e, 0x7f, 0x19, 0x84, 0xc2, 0x81, 0xf1, 0x0e, 0x0e, 0xb3, 0x70, 0x6d,
]);

/// The digest that this release's vectors must have on a chain that names this one. They include the
/// vectors of earlier protocols, so a host that passes them can run the jobs of those too.
#[must_use]
pub const fn required_digest(of_chain: Digest) -> Digest {
    match of_chain {
        CONFORMANCE_DIGEST_1 => CONFORMANCE_DIGEST,
        other => other,
    }
}

/// Nanoseconds of processor time for each unit of a job's fuel limit, after which a host stops the run.
/// The reference host needs about one.
pub const RUN_NS_PER_FUEL: u64 = 5;
/// Processor time in milliseconds that every run gets.
pub const RUN_MS_MIN: u64 = 30;
/// Maximum number of threads of a run. They change neither its result nor its fuel.
pub const THREADS_MAX: u16 = 16;
/// A deadline allows this many times the expected duration of a validator's work. Together with the
/// 50 % margin of every deadline, that is enough even if each model load and each run continues
/// until its time limit.
pub const DEADLINE_FACTOR: u64 = 4;
const _: () = assert!(2 * RUN_NS_PER_FUEL <= 3 * DEADLINE_FACTOR);
const _: () = assert!(2 * RUN_MS_MIN * 1_000_000 <= 3 * DEADLINE_FACTOR * SEAT_WORK_MIN);

/// The work of loading a model with a file of this length. Like the fuel limit of a run, it sets the price
/// and, by [`RUN_NS_PER_FUEL`], the loader's limit of processor time. Published models need about half of it.
#[must_use]
pub const fn load_work(file_bytes: u64) -> Fuel {
    // A small file can consist of tables and trees. A large one is mostly weights, which are only copied.
    let first = if file_bytes < 256 << 20 { file_bytes } else { 256 << 20 };
    let work = file_bytes.saturating_mul(8).saturating_add(first.saturating_mul(12));
    Fuel(work.saturating_add(50_000_000))
}

/// The most memory in bytes that the constants and attributes of a model may take, by the length of its
/// file. The engine refuses a model that needs more.
#[must_use]
pub fn loaded_bytes_max(file_bytes: u64) -> u64 {
    let large = file_bytes.saturating_add(file_bytes.div_ceil(4)).saturating_add(2 << 30);
    file_bytes.saturating_mul(16).saturating_add(64 << 20).min(large)
}
