//! Tests of the SDK's public interface, against fake nodes on loopback that run the real ledger.

mod jobs;
mod lying_node;
mod paying_once;
mod payments;
mod trusted_header;
mod verifier;
