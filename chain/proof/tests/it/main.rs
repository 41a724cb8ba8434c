//! Tests of the verifier, and the source of the vectors that all verifiers share.

mod chain;
mod decisions;
mod hostile;
mod jobs;
mod released;
mod vectors;
