//! Creates byzantine profiles by name, when `palisade testnet fault byzantine` or a manifest tells a node
//! to misbehave.

use std::sync::Arc;

use palisade_actors::byzantine::{ByzantineProfile, Profiles};
use palisade_protocol::keys::SecretKey;

use super::{
    PROFILE_NAMES, double_proposal, double_vote, empty_blocks, flood, forged_evidence,
    heavy_proposals, hurried_pace, invalid_proposal, seats, slow_files, slow_sync, wrong_result,
};

/// Factory for the profiles of one node.
#[derive(Clone, Default)]
pub struct ByzantineProfiles {
    /// The wallet key of the validator's operator, which is publicly known on local chains.
    /// `forged-evidence` pays fees with it, and counts as an unknown profile if this is `None`.
    pub operator: Option<Arc<SecretKey>>,
}

impl std::fmt::Debug for ByzantineProfiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ByzantineProfiles")
    }
}

impl Profiles for ByzantineProfiles {
    fn names(&self) -> Vec<&'static str> {
        PROFILE_NAMES.to_vec()
    }

    fn make(&self, name: &str) -> Option<Arc<dyn ByzantineProfile>> {
        Some(match name {
            "double-vote" => Arc::new(double_vote::DoubleVote),
            "double-proposal" => Arc::new(double_proposal::DoubleProposal),
            "wrong-result" => Arc::new(wrong_result::WrongResult),
            "accomplice" => Arc::new(wrong_result::Accomplice),
            "other-engine" => Arc::new(wrong_result::OtherEngine { passes_check: false }),
            "other-engine-unchecked" => Arc::new(wrong_result::OtherEngine { passes_check: true }),
            "silent-seat" => Arc::new(seats::SilentSeat),
            "copy-attestation" => Arc::new(seats::CopyAttestation),
            "forged-evidence" => {
                Arc::new(forged_evidence::ForgedEvidence::new(self.operator.clone()?))
            }
            "invalid-proposal" => Arc::new(invalid_proposal::InvalidProposal),
            "heavy-proposals" => Arc::new(heavy_proposals::HeavyProposals::default()),
            "slow-sync" => Arc::new(slow_sync::SlowSync),
            "hurried-pace" => Arc::new(hurried_pace::HurriedPace::default()),
            "flood" => Arc::new(flood::Flood::default()),
            "slow-files" => Arc::new(slow_files::SlowFiles::default()),
            "empty-blocks" => Arc::new(empty_blocks::EmptyBlocks::default()),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_profile_can_be_made_under_its_own_name() {
        let operator = SecretKey::from_bytes(&[1; 32]).unwrap();
        let profiles = ByzantineProfiles { operator: Some(Arc::new(operator)) };
        for name in PROFILE_NAMES {
            assert_eq!(profiles.make(name).unwrap().name(), *name);
        }
        assert!(profiles.make("honest").is_none());
    }
}
