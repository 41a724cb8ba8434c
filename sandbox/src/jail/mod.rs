//! The sandboxed side of a job: the launcher, and the steps that confine a cloned process.
//! `stage` lists the steps in their order.

pub(crate) mod child;
pub(crate) mod init;
pub(crate) mod landlock;
pub(crate) mod launcher;
pub(crate) mod plan;
pub(crate) mod privilege;
pub(crate) mod request;
pub(crate) mod root;
pub(crate) mod running;
pub(crate) mod stage;
pub(crate) mod template;
