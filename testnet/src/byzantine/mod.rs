//! Byzantine profiles: named kinds of misbehaviour for testnet nodes. Each profile implements
//! `palisade_actors::byzantine::ByzantineProfile` to change, delay or add to the messages of an honest node.
//!
//! A profile can be activated only through the admin socket of a node that runs a local chain and
//! was built with the feature `byzantine`.

#[cfg(feature = "byzantine")]
mod double_proposal;
#[cfg(feature = "byzantine")]
mod double_vote;
#[cfg(feature = "byzantine")]
mod empty_blocks;
#[cfg(feature = "byzantine")]
mod flood;
#[cfg(feature = "byzantine")]
mod forged_evidence;
#[cfg(feature = "byzantine")]
mod heavy_proposals;
#[cfg(feature = "byzantine")]
mod hurried_pace;
#[cfg(feature = "byzantine")]
mod invalid_proposal;
#[cfg(feature = "byzantine")]
mod profiles;
#[cfg(feature = "byzantine")]
mod seats;
#[cfg(feature = "byzantine")]
mod slow_files;
#[cfg(feature = "byzantine")]
mod slow_sync;
#[cfg(feature = "byzantine")]
mod wrong_result;

#[cfg(feature = "byzantine")]
pub(crate) use self::flood::{FLOOD_RATE, flood_transfer, repeat_at_rate};
#[cfg(feature = "byzantine")]
pub use self::{forged_evidence::FORGED_EVIDENCE_FEE, profiles::ByzantineProfiles};

/// Names of all profiles, described in docs/reference/manifest.md.
#[cfg(feature = "byzantine")]
pub const PROFILE_NAMES: &[&str] = &[
    "double-vote",
    "double-proposal",
    "wrong-result",
    "accomplice",
    "other-engine",
    "other-engine-unchecked",
    "silent-seat",
    "copy-attestation",
    "forged-evidence",
    "invalid-proposal",
    "heavy-proposals",
    "slow-sync",
    "hurried-pace",
    "flood",
    "slow-files",
    "empty-blocks",
];

/// Without the feature `byzantine` there are no profiles.
#[cfg(not(feature = "byzantine"))]
pub const PROFILE_NAMES: &[&str] = &[];
