//! Engine numbers and their conformance digests.
//!
//! An engine is the interpreter that runs a model, and each job names one by number. Validators
//! compare results bit by bit, so a change to any bit of an engine's results requires a new number.
//! Number 1 was never part of a release.
//!
//! Conformance vectors are fixed test computations. The tests of the `runner` crate compare the
//! digest of their results with [`conformance_digest`], which shows that a build and a CPU agree
//! with other hosts. A node does not make this check yet, so a validator whose build or CPU
//! computes different bits still takes jobs, and can be slashed for a wrong result.

use crate::digest::Digest;

/// Test engine that tries attacks from within the sandbox. Only available on local chains.
pub const ENGINE_PROBE: u16 = 0;
/// ONNX models, run by the crate `onnx`.
pub const ENGINE_ONNX: u16 = 2;

/// Digest of the results of [`ENGINE_ONNX`] for its conformance vectors.
const CONFORMANCE_ONNX: [u8; 32] = [
    0xa1, 0x05, 0x90, 0x6d, 0x74, 0x70, 0x46, 0x2f, 0x48, 0x5d, 0x87, 0x7e, 0x5d, 0x43, 0x1f, 0xbc,
    0x00, 0x7b, 0x56, 0x74, 0x6b, 0x7f, 0xe6, 0x54, 0x64, 0xa2, 0x64, 0x5a, 0x87, 0x3e, 0x3b, 0xa7,
];

/// The expected digest of an engine's conformance results; `None` if it has no conformance vectors.
#[must_use]
pub const fn conformance_digest(engine: u16) -> Option<Digest> {
    match engine {
        ENGINE_ONNX => Some(Digest(CONFORMANCE_ONNX)),
        _ => None,
    }
}
