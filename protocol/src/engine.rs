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
    0x32, 0xd3, 0x8f, 0x5e, 0x41, 0x23, 0x73, 0x97, 0xf6, 0xbb, 0xa8, 0xd8, 0x6a, 0x8e, 0x17, 0x61,
    0xc6, 0x8c, 0xef, 0xaa, 0x04, 0x9b, 0x80, 0xa6, 0x8d, 0x97, 0xf0, 0x78, 0xc2, 0x4e, 0xd4, 0x32,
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
