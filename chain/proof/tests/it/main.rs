//! Tests of the verifier, and the source of the vectors that all verifiers share.

mod audit;
mod chain;
mod hostile;
mod jobs;
mod releases;
mod requests;
mod typed;
mod vectors;
