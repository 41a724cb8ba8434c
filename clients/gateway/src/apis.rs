//! The handlers of all APIs. Each translates a call into requests, and their responses back.

pub(crate) mod cases;
pub(crate) mod client_api;
pub(crate) mod cohere;
pub(crate) mod decision;
pub(crate) mod gateway;
pub(crate) mod generation;
pub(crate) mod huggingface;
pub(crate) mod inference;
pub(crate) mod metadata;
pub(crate) mod openai;
pub(crate) mod proofs;
pub(crate) mod protocol;
pub(crate) mod ranking;
pub(crate) mod references;
pub(crate) mod refused;
pub(crate) mod register;
pub(crate) mod tables;
pub(crate) mod texts;
