//! Scores and bans of peers.

pub(crate) mod bans;
pub(crate) mod peer_score;
