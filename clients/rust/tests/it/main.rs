//! Tests of the SDK's public interface, against recorded receipts and fake nodes on loopback.

mod fake_node;
mod lying_node;
mod payments;
mod receipts;
mod recorded;
