//! Tests of the crate's public interface.

mod controls;
mod determinism;
mod files;
#[cfg(feature = "reference")]
mod reference;
mod support;
mod templates;
mod unread;
