//! Each decided job gets one true statement, which the history in the next header contains.

use std::collections::BTreeSet;

use palisade_ledger::State;
use palisade_ledger::jobs::JobPhase;
use palisade_protocol::digest::sha256;
use palisade_protocol::events::FailCode;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::governance::Action;
use palisade_protocol::history::{Checkpoint, HistoryPath, StatementPath, block_leaf};
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_protocol::merkle::MerkleTree;
use palisade_protocol::statement::{OUTCOME_OK, Statement};
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_protocol::units::Height;

use crate::jobs::reach;
use crate::seats::{RESERVATION, SeatBehaviour, answer};
use crate::upgrade::upgrade_at;
use crate::world::LedgerWorld;

impl LedgerWorld {
    /// The statements of the last block, each checked against the next header.
    pub(crate) fn statements(&self) -> Vec<Statement> {
        let applied = self.last.as_ref().unwrap();
        let block = self.state.head().block;
        let tree = MerkleTree::new(applied.statements.iter().map(Statement::leaf_hash).collect());
        for (position, statement) in (0..).zip(&applied.statements) {
            let path =
                StatementPath::new(&tree, position, block, applied.before.history()).unwrap();
            let checkpoint = path.history_path(statement).unwrap().checkpoint();
            assert_eq!(checkpoint, Some(self.header(&[]).history));
        }
        applied.statements.clone()
    }

    pub(crate) fn only_statement(&self) -> Statement {
        let [statement] = self.statements().try_into().unwrap();
        statement
    }
}

#[test]
fn every_decision_has_exactly_one_statement() {
    for (phase, outcome, attesters) in [
        (JobPhase::Final, OUTCOME_OK, 2),
        (JobPhase::Failed(FailCode::NotAttested), "not_attested", 0),
        (JobPhase::Cancelled, "cancelled", 0),
        (JobPhase::Expired, "expired", 0),
    ] {
        let (mut world, job) = reach(phase);
        let statement = world.only_statement();
        assert_eq!((statement.job, statement.height), (job, world.height()));
        assert_eq!((&*statement.outcome, statement.attesters.len()), (outcome, attesters));
        assert_eq!(statement.run.is_some(), phase == JobPhase::Final);
        while world.state.jobs.contains(&job) {
            world.step();
            assert_eq!(world.statements(), [], "{phase:?}");
        }
    }
}

#[test]
fn jobs_that_are_submitted_and_cancelled_in_one_block_are_stated_by_id() {
    let mut world = LedgerWorld::new();
    let (mut jobs, mut txs): (Vec<_>, Vec<_>) =
        (0..7).map(|nonce| world.submission("client-0", nonce, world.spec("m"))).unzip();
    for (nonce, &job) in (7..).zip(&jobs) {
        txs.push(world.wallet_at("client-0", nonce, TxBody::CancelJob(CancelJob { job })));
    }
    world.block(&txs);
    jobs.sort();
    assert!(world.statements().iter().map(|statement| statement.job).eq(jobs));
}

#[test]
fn a_contested_statement_names_only_the_attesters_of_its_result() {
    let mut world = LedgerWorld::new();
    world.tell(["mallory"], SeatBehaviour::Wrong(9));
    let job = world.submit_to(&["mallory"]);
    world.step_until(|world| world.phase(job).is_decided());
    let statement = world.only_statement();
    assert!(statement.is_contested);
    assert_eq!(statement.output_root(), Some(answer(job, 0).result_root));
    assert!(statement.attesters.iter().all(|it| it.validator != world.validator("mallory")));
    assert_eq!(4 * statement.attested_power(), 3 * statement.total_power);
}

#[test]
fn a_job_costs_at_most_what_its_statement_says() {
    for conduct in [
        SeatBehaviour::Honest,
        SeatBehaviour::Withhold,
        SeatBehaviour::Decline(DeclineReason::InputMissing),
    ] {
        let mut world = LedgerWorld::new();
        world.tell(world.names.clone(), conduct);
        let (job, tx) = world.job_of("client-0", world.spec("m"));
        let before = world.balance("client-0").0 - tx.message().fee.0;
        world.block(&[tx]);
        world.step_until(|world| world.phase(job).is_decided());
        let stated = world.only_statement().cost_max.0;
        world.run(job);
        let paid = before - world.balance("client-0").0;
        assert!(stated > 0);
        assert_eq!(
            paid,
            if conduct == SeatBehaviour::Withhold { 2 * RESERVATION } else { stated },
            "{conduct:?}"
        );
    }
}

#[test]
fn the_last_block_before_an_upgrade_names_the_old_engine() {
    for (conduct, outcome) in
        [(SeatBehaviour::Honest, OUTCOME_OK), (SeatBehaviour::Silent, "upgrade")]
    {
        let mut world = LedgerWorld::new();
        world.enact(Action::ScheduleUpgrade(upgrade_at(Height(30))));
        world.step_until(|world| world.height() == Height(27));
        world.tell(world.names.clone(), conduct);
        world.submit(world.spec("m"));
        world.step();
        let statement = world.only_statement();
        assert_eq!(
            (&*statement.outcome, statement.conformance),
            (outcome, world.genesis.conformance)
        );
        assert_ne!(statement.conformance, world.state.governance().conformance);
    }
}

#[test]
fn no_two_outcomes_have_the_same_name() {
    let mut names =
        [JobPhase::Cancelled, JobPhase::Expired, JobPhase::Displaced].map(JobPhase::name).to_vec();
    names.extend(Outcome::ALL.iter().map(|outcome| outcome.name()));
    names.extend(FailCode::ALL.iter().map(|code| code.name()));
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "{names:?}");
}

#[test]
fn a_successor_continues_the_history() {
    let mut world = LedgerWorld::new();
    let mut leaves = Vec::new();
    let mut grow = |world: &mut LedgerWorld| {
        for _ in 0..5 {
            world.block(&[]);
            leaves.push(block_leaf(&world.state.head().block, &sha256(&[])));
        }
        Checkpoint::of(world.state.history())
    };
    let old = grow(&mut world);
    let text = world.state.successor_genesis(&world.genesis, "next", &BTreeSet::new()).unwrap();
    let mut world = world.founded(|genesis| *genesis = Genesis::parse(text.as_bytes()).unwrap());
    assert_eq!(world.header(&[]).history, old);
    let new = grow(&mut world);
    let tree = MerkleTree::new(leaves);
    let path = HistoryPath::read(4, 10, |subtree| tree.get(subtree).ok_or(())).unwrap();
    assert_eq!(path.prefix_of(&new), Some(old));

    let loaded = |genesis| State::from_leaves(genesis, world.state.leaves()).unwrap();
    assert_eq!(loaded(&world.genesis).history(), world.state.history());
    assert!(
        loaded(&LedgerWorld::new().genesis).check_invariants().unwrap_err().0.starts_with("I10")
    );
}
