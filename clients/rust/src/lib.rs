//! Client of a Palisade network.
#![forbid(unsafe_code)]

pub use {api, keystore, protocol};
