//! Adapters from our types to the `Context` types of Malachite's core.
//!
//! The core is generic over a `Context`, which names the application's types. Here the value that
//! validators agree on is a block id. A validator's address is its consensus key, because
//! certificates name their signers by key.

mod core_types;
mod messages;
mod validator_set;

pub(crate) use core_types::{CoreAddress, CoreHeight, CoreValue, NoParts, Scheme};
pub(crate) use messages::{CoreProposal, CoreVote, core_round, our_proposal, our_round, our_vote};
pub(crate) use validator_set::{CoreSet, CoreValidator};

use arc_malachitebft_core_types::{Context, LinearTimeouts, NilOrVal, Round, VoteType};
use palisade_protocol::digest::BlockId;

/// Implements Malachite's `Context`, which names the concrete types that its core uses.
#[derive(Clone, Debug)]
pub(crate) struct Ctx;

pub(crate) type SignedVote = arc_malachitebft_core_types::SignedVote<Ctx>;
pub(crate) type SignedProposal = arc_malachitebft_core_types::SignedProposal<Ctx>;
pub(crate) type CoreInput = arc_malachitebft_core_consensus::Input<Ctx>;
pub(crate) type CoreEffect = arc_malachitebft_core_consensus::Effect<Ctx>;
pub(crate) type CoreResume = arc_malachitebft_core_consensus::Resume<Ctx>;
pub(crate) type CoreState = arc_malachitebft_core_consensus::State<Ctx>;
pub(crate) type CoreError = arc_malachitebft_core_consensus::Error<Ctx>;

impl Context for Ctx {
    type Address = CoreAddress;
    type Height = CoreHeight;
    type ProposalPart = NoParts;
    type Proposal = CoreProposal;
    type Validator = CoreValidator;
    type ValidatorSet = CoreSet;
    type Timeouts = LinearTimeouts;
    type Value = CoreValue;
    type Vote = CoreVote;
    type Extension = ();
    type SigningScheme = Scheme;

    /// Ignores the height, because `set` holds the proposer order of its own height. The nil round
    /// counts as round 0.
    fn select_proposer<'a>(
        &self,
        set: &'a CoreSet,
        _: CoreHeight,
        round: Round,
    ) -> &'a CoreValidator {
        set.proposer(our_round(round).unwrap_or_default())
    }

    fn new_proposal(
        &self,
        height: CoreHeight,
        round: Round,
        value: CoreValue,
        pol_round: Round,
        address: CoreAddress,
    ) -> CoreProposal {
        CoreProposal::new(height, round, value, pol_round, address)
    }

    fn new_prevote(
        &self,
        height: CoreHeight,
        round: Round,
        value: NilOrVal<BlockId>,
        address: CoreAddress,
    ) -> CoreVote {
        CoreVote { kind: VoteType::Prevote, height, round, value, address }
    }

    fn new_precommit(
        &self,
        height: CoreHeight,
        round: Round,
        value: NilOrVal<BlockId>,
        address: CoreAddress,
    ) -> CoreVote {
        CoreVote { kind: VoteType::Precommit, height, round, value, address }
    }
}
