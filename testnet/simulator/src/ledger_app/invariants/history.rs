//! Invariants of statements and the history:
//!
//! - H1: a job has exactly one statement, in the block that decides it.
//! - H2: a statement says what happened and under which names, and the job never costs more than it states.
//! - H3: each header has the root over all earlier blocks and their statements, and from protocol 2 on that
//!   of its own statements.
//!
//! The trees are computed by the definition in RFC 9162, without the code that the ledger uses.

use std::collections::BTreeMap;

use palisade_protocol::attestation::Answer;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::engine::{CONFORMANCE_DIGEST, CONFORMANCE_DIGEST_1};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::statement::{AttestedRun, Attester, JobLimits, ListedName, Statement};
use palisade_protocol::units::Amount;

use super::members::MemberChecks;
use super::{BlockView, CheckResult, ensure};
use crate::app::Violation;

#[derive(Debug)]
pub(super) struct HistoryChecks {
    genesis: Genesis,
    blocks: RangeRoots,
    /// The stated cost of every job that has been decided.
    stated: BTreeMap<JobId, Amount>,
}

/// The known roots of ranges of leaves, by start and length.
#[derive(Debug, Default)]
struct RangeRoots {
    size: u64,
    roots: BTreeMap<(u64, u64), Digest>,
}

impl RangeRoots {
    fn push(&mut self, leaf: &[u8]) {
        self.roots.insert((self.size, 1), sha256(&[&[0], leaf].concat()));
        self.size += 1;
    }

    fn root(&mut self) -> Digest {
        if self.size == 0 { sha256(&[]) } else { self.root_of(0, self.size) }
    }

    fn root_of(&mut self, start: u64, length: u64) -> Digest {
        if let Some(root) = self.roots.get(&(start, length)) {
            return *root;
        }
        let split = length.next_power_of_two() / 2;
        let left = self.root_of(start, split);
        let right = self.root_of(start + split, length - split);
        let root = sha256(&[&[1][..], &left.0, &right.0].concat());
        self.roots.insert((start, length), root);
        root
    }
}

impl HistoryChecks {
    pub(super) fn new(genesis: &Genesis) -> Self {
        Self { genesis: genesis.clone(), blocks: RangeRoots::default(), stated: BTreeMap::new() }
    }

    pub(super) fn check(&mut self, view: &BlockView<'_>, members: &MemberChecks) -> CheckResult {
        let header = &view.block.header;
        let history = Checkpoint { size: self.blocks.size, root: self.blocks.root() };
        ensure(header.history == history, "H3", || {
            format!("the header has the history {}, the blocks give {history}", header.history)
        })?;

        let mut decisions: Vec<_> =
            view.applied.events.iter().filter_map(JobDecision::of).collect();
        decisions.sort_by_key(|decision| decision.job);
        let statements = &view.applied.statements;
        ensure(statements.len() == decisions.len(), "H1", || {
            format!("{} statements for {decisions:?}", statements.len())
        })?;
        let mut results = RangeRoots::default();
        for (statement, decision) in statements.iter().zip(decisions) {
            let expected = decision.statement(&self.genesis, view, members)?;
            ensure(*statement == expected, "H2", || {
                format!("{statement:?}, expected {expected:?}")
            })?;
            ensure(self.stated.insert(statement.job, statement.cost_max).is_none(), "H1", || {
                format!("job {} has a second statement", statement.job)
            })?;
            results.push(&encode(statement));
        }
        let own = (view.before.protocol() > 1).then(|| results.root());
        ensure(header.results.map(|it| it.root) == own, "H3", || {
            format!("the header has the results {:?}, its statements give {own:?}", header.results)
        })?;
        self.blocks.push(&[*header.id().as_bytes(), results.root().0].concat());

        for (job, head) in view.after().jobs.iter() {
            let stated = self.stated.get(job);
            ensure(stated.is_some() == head.phase.is_decided(), "H1", || {
                format!("job {job} is {:?}, and its stated cost is {stated:?}", head.phase)
            })?;
            ensure(stated.is_none_or(|stated| head.cost() <= *stated), "H2", || {
                format!("job {job} costs {}, but {stated:?} was stated", head.cost())
            })?;
        }
        Ok(())
    }
}

/// The end of a job according to the events. The ledger writes statements from its records instead.
#[derive(Clone, Copy, Debug)]
struct JobDecision {
    job: JobId,
    outcome: &'static str,
    answer: Option<Answer>,
}

impl JobDecision {
    fn of(event: &Event) -> Option<Self> {
        let (outcome, answer) = match event {
            Event::Final { answer, .. } => (answer.outcome.name(), Some(*answer)),
            Event::Failed { code, .. } => (code.name(), None),
            Event::Cancelled { .. } => ("cancelled", None),
            Event::Expired { .. } => ("expired", None),
            Event::Displaced { .. } => ("displaced", None),
            _ => return None,
        };
        Some(Self { job: event.job()?, outcome, answer })
    }

    fn statement(
        self,
        genesis: &Genesis,
        view: &BlockView<'_>,
        members: &MemberChecks,
    ) -> Result<Statement, Violation> {
        let Self { job, outcome, answer } = self;
        let head = view.head(&job)?;
        let spec = view.spec(&job)?;
        let attesters =
            head.seats.iter().filter(|seat| answer.is_some() && seat.answer() == answer);
        Ok(Statement {
            version: 1,
            chain: genesis.chain_id,
            chain_name: genesis.chain_name.clone(),
            is_local: genesis.is_local(),
            height: view.height(),
            time_ms: view.block.header.time_ms,
            job,
            client: head.client,
            client_name: members.client_names.get(&job).cloned(),
            model_root: spec.model_root(),
            listing: spec.listing.clone().and_then(|name| {
                let (_, time_ms) = *members.listings.get(&name)?;
                Some(ListedName { name, time_ms })
            }),
            input_root: spec.input_root(),
            limits: JobLimits {
                fuel: spec.fuel_limit,
                output_bytes: spec.params.out_bytes,
                memory_bytes: spec.params.mem_bytes,
            },
            engine: spec.engine,
            conformance: match view.before.protocol() {
                1 => CONFORMANCE_DIGEST_1,
                _ => CONFORMANCE_DIGEST,
            },
            outcome: outcome.to_owned(),
            run: answer.map(|Answer { result_root, output_bytes, fuel, .. }| AttestedRun {
                result_root,
                output_bytes,
                fuel,
            }),
            // No seat is paid before the next block.
            cost_max: Amount(head.amounts.held.0 + head.amounts.burned.0 + head.amounts.fee.0),
            is_contested: head.is_contested,
            attesters: attesters
                .map(|seat| Attester {
                    validator: seat.validator,
                    name: members.validator_names.get(&seat.validator).cloned(),
                    power: seat.stake.0,
                })
                .collect(),
            total_power: head.total_stake.0,
        })
    }
}
