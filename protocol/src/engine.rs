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

/// Test engine that tries attacks from within the sandbox. Only available on local chains.
pub const ENGINE_PROBE: u16 = 0;
/// ONNX models, run by the crate `onnx`.
pub const ENGINE_ONNX: u16 = 2;

/// Digest of the conformance vectors of this release's [`ENGINE_ONNX`]. A new genesis names it.
pub const CONFORMANCE_DIGEST: Digest = Digest([
    0x73, 0x6d, 0x5c, 0x5e, 0x8f, 0x0a, 0x3b, 0x52, 0x63, 0xcc, 0x6a, 0x2f, 0x30, 0x43, 0x8c, 0xdd,
    0xc4, 0xc0, 0x2d, 0x80, 0xfa, 0x77, 0xcb, 0x7d, 0xb8, 0x99, 0x98, 0xbf, 0x2e, 0x1f, 0x7d, 0x62,
]);
