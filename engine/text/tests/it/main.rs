//! Tests of the crate's public interface.

mod controls;
mod determinism;
mod files;
mod reference;
mod support;
mod templates;
mod unread;
