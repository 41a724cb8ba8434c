//! Tests of the SDK's public interface, against fake nodes on loopback that run the real ledger.

mod closed_connections;
mod endless_responses;
mod frozen_node;
mod fuel;
mod jobs;
mod journal;
mod lying_node;
mod members;
mod paying_once;
mod payments;
mod period;
mod queue;
mod registry;
mod requests;
mod specification;
mod trusted_header;
mod upgrades;
mod uploads;
mod verifier;
