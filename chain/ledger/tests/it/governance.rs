//! Proposals: thresholds, timelock and veto, parameters, and the cancellation of slashes.

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::state_proof::verify_params;
use palisade_ledger::{State, TxError};
use palisade_protocol::digest::Digest;
use palisade_protocol::governance::ProposalState::{
    self, Executed, Failed, Rejected, Scheduled, Vetoed, Voting,
};
use palisade_protocol::governance::{Action, ActionFailure, Guardian, Upgrade};
use palisade_protocol::limits::{JOB_FUEL_MAX, JOB_MEM_BYTES_MAX, MODEL_BYTES_MAX};
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Propose, Tx, TxBody, Vote};
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::evidence::double_vote;
use crate::seats::REWARD;
use crate::staking::{activate, registration};
use crate::upgrade::upgrade_at;
use crate::world::{LedgerWorld, address};

pub(crate) fn set(name: &str, value: u64) -> Action {
    Action::SetParams { changes: vec![(name.to_owned(), value)] }
}

impl LedgerWorld {
    pub(crate) fn proposal(&self, by: &str, action: Action) -> Verified<Tx> {
        self.wallet(
            &format!("{by}/operator"),
            TxBody::Propose(Propose { action, text_hash: Digest::ZERO }),
        )
    }

    pub(crate) fn ballot(&self, by: &str, proposal: u64, yes: bool) -> Verified<Tx> {
        self.wallet(&format!("{by}/operator"), TxBody::Vote(Vote { proposal, yes }))
    }

    /// Returns the number of the proposal.
    pub(crate) fn propose(&mut self, by: &str, action: Action) -> u64 {
        self.block(&[self.proposal(by, action)]);
        *self.state.proposals.last().unwrap().0
    }

    pub(crate) fn state_of(&self, proposal: u64) -> ProposalState {
        self.state.proposals.get(&proposal).unwrap().state
    }

    pub(crate) fn vote(&mut self, names: &[&str], proposal: u64, yes: bool) -> ProposalState {
        self.block(&names.iter().map(|name| self.ballot(name, proposal, yes)).collect::<Vec<_>>());
        self.state_of(proposal)
    }

    /// Applies empty blocks until the proposal is closed.
    pub(crate) fn outcome(&mut self, proposal: u64) -> ProposalState {
        while self.state_of(proposal).is_open() {
            self.blocks(1);
        }
        self.state_of(proposal)
    }

    /// Has three of the four usual validators pass an action, and waits for its execution.
    pub(crate) fn enact(&mut self, action: Action) {
        let proposal = self.propose("alice", action);
        self.vote(&["alice", "bob", "carol"], proposal, true);
        assert_eq!(self.outcome(proposal), Executed);
    }
}

#[test]
fn a_change_needs_more_than_two_thirds_and_waits_for_blocks_and_time() {
    for (block_ms, timelock) in [(100, 100), (5_000, 20)] {
        let mut world = LedgerWorld { block_ms, ..LedgerWorld::of_equals(6) };
        let proposal = world.propose("a", set("seat_base", 20_000));
        assert_eq!(world.vote(&["a", "b", "c", "d"], proposal, true), Voting);
        assert_eq!(world.vote(&["a"], proposal, true), Voting, "a second vote adds nothing");
        assert_eq!(world.vote(&["e"], proposal, true), Scheduled);
        assert_eq!(
            world.step_until(|world| world.state.params().seat_base == Amount(20_000)),
            timelock
        );
        assert_eq!(
            world.refused(world.ballot("f", proposal, false)),
            TxError::ProposalNotOpen { proposal }
        );

        let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
        assert_eq!((loaded.params(), loaded.root()), (world.state.params(), world.state.root()));
        let proven = loaded.prove_params();
        assert_eq!(
            verify_params(&loaded.root(), proven.record.as_deref(), &proven.proof).unwrap().values,
            [("seat_base".to_owned(), 20_000)]
        );
    }
}

#[test]
fn a_failed_proposal_stores_its_reason() {
    let mut world = LedgerWorld::of_equals(4);
    let proposals =
        [("a", 5_000), ("b", 20_000)].map(|(by, value)| world.propose(by, set("seat_base", value)));
    for proposal in proposals {
        world.vote(&["a", "b", "c"], proposal, true);
    }
    assert_eq!(proposals.map(|proposal| world.outcome(proposal)), [Executed, Failed]);
    let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    let failures = proposals.map(|proposal| loaded.proposals.get(&proposal).unwrap().failure);
    assert_eq!(failures, [None, Some(ActionFailure::StepTooLarge)]);
}

#[test]
fn a_price_of_zero_can_be_raised() {
    for (name, max) in [("fuel_price_per_million", 10), ("byte_price_per_mib", 1_000)] {
        let mut world = LedgerWorld::new().founded(|genesis| genesis.params.set(name, 0).unwrap());
        assert_eq!(
            world.refused(world.proposal("alice", set(name, max + 1))).code(),
            "gov.bad_action"
        );
        world.enact(set(name, max));
        assert_eq!(world.state.params().get(name), Some(max));
    }
}

#[test]
fn more_than_half_veto_during_the_timelock() {
    let mut world = LedgerWorld::of_equals(4);
    let proposal = world.propose("a", set("seat_base", 20_000));
    assert_eq!(world.vote(&["a", "b", "c"], proposal, true), Scheduled);
    assert_eq!(world.vote(&["c", "d"], proposal, false), Scheduled);
    assert_eq!(world.vote(&["b"], proposal, false), Vetoed);
    world.blocks(30);
    assert_eq!(world.state.params(), &Params::local());
}

#[test]
fn stake_that_is_bonded_after_a_proposal_cannot_pass_it() {
    let mut world = LedgerWorld::of_equals(3);
    let proposal = world.propose("a", Action::SetPause { blocks: 9 });
    world.raise_bond("a", 4_900);
    world.names.push("new".to_owned());
    world.block(&[registration(&world, "new", "rich", 1_000)]);
    let propose = TxBody::Propose(Propose {
        action: Action::SetPause { blocks: 8 },
        text_hash: Digest::ZERO,
    });
    assert_eq!(world.refused(world.wallet("rich", propose)), TxError::NotInSet);
    world.blocks(5);
    world.block(&[activate(&world, "new")]);
    world.blocks(2);
    let yes = TxBody::Vote(Vote { proposal, yes: true });
    assert_eq!(world.refused(world.wallet("backer", yes.clone())), TxError::NotVoter);
    world.block(&[world.wallet("rich", yes)]);
    assert_eq!(
        world.refused(world.proposal("a", set("seat_base", 9_000))),
        TxError::ProposalOpen { proposal }
    );
    // By now the two have more than half of the power, and nobody has voted against.
    world.vote(&["a"], proposal, true);
    assert_eq!((world.outcome(proposal), world.height()), (Rejected, Height(41)));
}

#[test]
fn a_third_cannot_block_a_cancellation_which_leaves_the_bond_whole() {
    let mut world = LedgerWorld::with(
        Params::local(),
        &[("a", 1_000), ("b", 1_000), ("c", 1_000), ("hostile", 1_500)],
    );
    world.contradict("c");
    let id = world.validator("c");
    let proposal = world.propose("a", Action::CancelSlashes { validators: vec![id] });
    world.vote(&["hostile"], proposal, false);
    assert_eq!(world.vote(&["a", "b"], proposal, true), Voting);
    assert_eq!(world.vote(&["c"], proposal, true), Executed);
    world.blocks(100);
    assert_eq!(world.slashable("c"), Amount::pal(1_000));
    assert!(world.state.is_callable(&id));
}

#[test]
fn a_cancellation_covers_neither_later_results_nor_double_signing() {
    let mut world = LedgerWorld { block_ms: 10, ..LedgerWorld::of_equals(5) };
    world.contradict("a");
    let cancel = Action::CancelSlashes { validators: vec![world.validator("a")] };
    world.contradict("e");
    let both =
        Action::CancelSlashes { validators: ["a", "e"].map(|name| world.validator(name)).into() };
    let first = world.propose("b", both);
    let second = world.propose("c", cancel.clone());
    assert_eq!(world.vote(&["b", "c", "d"], first, true), Executed);
    world.contradict("a");
    assert_eq!(world.vote(&["b", "c", "d"], second, true), Failed);
    world.block(&[double_vote(&world, "a", world.height())]);
    let third = world.propose("b", cancel.clone());
    assert_eq!(world.vote(&["b", "c", "d"], third, true), Executed);
    assert_eq!(world.state.held_slashes.len(), 1);
    assert_eq!(world.refused(world.proposal("b", cancel)).code(), "gov.bad_action");
}

#[test]
fn of_two_changes_that_are_valid_only_alone_the_second_fails() {
    let params =
        Params { model_bytes_max: 512 << 20, registry_bytes_max: 2 << 30, ..Params::local() };
    let mut world = LedgerWorld::with_params(params);
    let larger = world.propose("alice", set("model_bytes_max", 1 << 30));
    let smaller = world.propose("bob", set("registry_bytes_max", 1 << 30));
    for proposal in [larger, smaller] {
        world.vote(&["alice", "bob", "carol"], proposal, true);
    }
    assert_eq!((world.outcome(larger), world.outcome(smaller)), (Executed, Failed));
    assert_eq!(
        world.state.proposals.get(&smaller).unwrap().failure,
        Some(ActionFailure::ParamsConflict)
    );
    assert_eq!(world.state.params().registry_bytes_max, 2 << 30);
}

#[test]
fn a_bad_proposal_is_refused_with_its_reason() {
    let mut world = LedgerWorld::with_params(Params { validators_max: 4, ..Params::local() });
    let guardian = |names: &[&str], threshold, blocks| Action::SetGuardian {
        guardian: Guardian {
            addresses: names.iter().map(|name| address(name)).collect(),
            threshold,
        },
        blocks,
    };
    let later = upgrade_at(Height(1_000));
    let alice = world.validator("alice");
    for (action, reason) in [
        (Action::ScheduleUpgrade(upgrade_at(Height(21))), "after the timelock"),
        (Action::ScheduleUpgrade(Upgrade { protocol: 1, ..later.clone() }), "must be newer"),
        (
            Action::ScheduleUpgrade(Upgrade { binary_hashes: vec![Digest::ZERO; 9], ..later }),
            "1 to 8 binaries",
        ),
        (set("seat_base", 20_001), "5000 to 20000"),
        (set("seat_base", 4_999), "5000 to 20000"),
        (set("unbonding_blocks", 101), "cannot change unbonding_blocks"),
        (set(&"x".repeat(30_000), 1), "cannot change xxx"),
        (set("input_bytes_max", (64 << 20) + 1), "supported length of inputs"),
        (set("validators_max", 3), "the 4 validators"),
        (Action::SetParams { changes: Vec::new() }, "no parameter"),
        (Action::SetParams { changes: vec![("seat_base".to_owned(), 9_000); 2] }, "twice"),
        (guardian(&["x", "x"], 2, 1), "different addresses"),
        (guardian(&["x", "y"], 1, 1), "threshold"),
        (guardian(&["x", "y"], 3, 1), "threshold"),
        (guardian(&["x", "y"], 2, 7_201), "1 to 7200"),
        (Action::CancelUpgrade, "no upgrade"),
        (Action::CancelSlashes { validators: vec![alice] }, "no held slash"),
        (Action::CancelSlashes { validators: vec![alice; 900] }, "different validators"),
        (Action::SetPause { blocks: 601 }, "at most 600"),
        (Action::SetPause { blocks: 0 }, "not paused"),
    ] {
        let error = world.refused(world.proposal("alice", action));
        assert!(error.code() == "gov.bad_action" && error.to_string().contains(reason), "{error}");
    }
}

#[test]
fn a_job_keeps_the_prices_of_its_submission() {
    let mut world = LedgerWorld::new();
    let old = world.submit_to(&["alice"]);
    world.enact(set("seat_base", 20_000));
    let new = world.submit_to(&["alice"]);
    for (job, reward) in [(old, REWARD.0), (new, REWARD.0 + 10_000)] {
        assert_eq!((world.run(job), world.seat(job, "alice").paid.0), (JobPhase::Settled, reward));
    }
}

#[test]
fn the_state_keeps_a_bounded_number_of_closed_proposals() {
    let mut world = LedgerWorld::new();
    for _ in 0..260 {
        world.enact(Action::SetPause { blocks: 1 });
    }
    assert_eq!((world.state.proposals.len(), *world.state.proposals.last().unwrap().0), (256, 260));
}

/// A proposal can at most double a value, so an hour of fuel takes three.
#[test]
fn votes_raise_the_limits_of_the_network_preset_to_those_of_the_protocol() {
    let params = Params { timelock_blocks: 1, timelock_ms: TimeMs(1), ..Params::network() };
    let mut world =
        LedgerWorld::with(params, &["alice", "bob", "carol"].map(|name| (name, 10_000)));
    for (name, max) in [
        ("model_bytes_max", MODEL_BYTES_MAX),
        ("job_fuel_max", JOB_FUEL_MAX),
        ("job_mem_bytes_max", JOB_MEM_BYTES_MAX),
    ] {
        while let Some(old) = world.state.params().get(name).filter(|old| *old < max) {
            world.enact(set(name, max.min(2 * old)));
        }
    }
    let mut spec = world.distribute(crate::registry::model("largest", 16 << 30));
    spec.fuel_limit.0 = 3_600 * 1_000_000_000;
    spec.params.mem_bytes = JOB_MEM_BYTES_MAX;
    let jobs = world.submit_many("rich", &world.priced(spec), 1);
    assert_eq!(world.run(jobs[0]), JobPhase::Settled);
}

#[test]
fn a_proposal_that_cannot_pass_is_closed_and_frees_its_proposer() {
    for mut world in [LedgerWorld::consortium(), LedgerWorld::new().current()] {
        let proposal = world.propose("alice", set("seat_base", 20_000));
        assert_eq!(world.vote(&["bob"], proposal, false), Voting);
        assert_eq!(world.vote(&["carol"], proposal, false), Rejected);
        world.enact(set("seat_base", 15_000));
    }
}
