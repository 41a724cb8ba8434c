//! Engine numbers, and the digest that each engine's conformance vectors must give.
//!
//! An engine whose results change in any bit gets a new number. Number 1 was never part of a release.

use crate::digest::Digest;

/// Runs attacks from within the sandbox, to test it. Only available on local chains.
pub const ENGINE_PROBE: u16 = 0;
/// ONNX models, run by the crate `onnx`.
pub const ENGINE_ONNX: u16 = 2;

/// Digest of the results of [`ENGINE_ONNX`] for its conformance vectors.
const CONFORMANCE_ONNX: [u8; 32] = [
    0xa1, 0x05, 0x90, 0x6d, 0x74, 0x70, 0x46, 0x2f, 0x48, 0x5d, 0x87, 0x7e, 0x5d, 0x43, 0x1f, 0xbc,
    0x00, 0x7b, 0x56, 0x74, 0x6b, 0x7f, 0xe6, 0x54, 0x64, 0xa2, 0x64, 0x5a, 0x87, 0x3e, 0x3b, 0xa7,
];

/// The digest that a host must reproduce before it may run jobs with this engine; `None` for engines
/// without conformance vectors.
#[must_use]
pub const fn conformance_digest(engine: u16) -> Option<Digest> {
    match engine {
        ENGINE_ONNX => Some(Digest(CONFORMANCE_ONNX)),
        _ => None,
    }
}
