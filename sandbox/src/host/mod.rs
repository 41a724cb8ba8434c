//! What this host supports: isolation tiers, the self-test, and the checks of `palisade node check`.

pub(crate) mod container;
pub(crate) mod doctor;
pub(crate) mod selftest;
pub(crate) mod tier;
pub(crate) mod userns_check;
