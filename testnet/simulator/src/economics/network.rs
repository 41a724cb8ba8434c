//! A chain with its hosts. Every measurement adds its blocks here, where three promises are checked: no
//! result is wrong, no honest validator is slashed, and an honest client pays nothing but its priority fee
//! for a job without a result.

use std::collections::BTreeMap;

use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::events::Event;
use palisade_protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Lane;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::TimeMs;

use super::chain::{ChainSetup, LedgerChain, TxSigner};
use super::hosts::SimulatedHosts;
use super::strategy::{AttackerBehaviour, Omission};
use crate::results;

/// Blocks within which every wait of a measurement must end.
const WAIT_BLOCKS_MAX: u64 = 4 * JOB_EXPIRY_BLOCKS_MAX;

/// Sums over the ended jobs of a client. Amounts are in upal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct JobTotals {
    pub(super) jobs: u64,
    /// Jobs without a result.
    pub(super) none: u64,
    /// With priority fees, and without transaction fees.
    pub(super) price: u64,
    /// Blocks from the first one that could have included a job to its result or failure.
    pub(super) blocks: u64,
}

pub(super) struct JobNetwork {
    pub(super) chain: LedgerChain,
    pub(super) hosts: SimulatedHosts,
    /// The time from the last block to the next.
    pub(super) interval: TimeMs,
    totals: BTreeMap<Address, JobTotals>,
}

impl JobNetwork {
    /// The first `members` validators belong to the attacker.
    pub(super) fn new(
        setup: ChainSetup,
        members: usize,
        conduct: AttackerBehaviour,
    ) -> Result<Self, String> {
        let interval = setup.params.block_interval_ms;
        let chain = LedgerChain::new(setup)?;
        let hosts = SimulatedHosts::new(conduct, &chain, members);
        Ok(Self { chain, hosts, interval, totals: BTreeMap::new() })
    }

    /// Registers models whose download is not measured, and waits until the payer can run them.
    pub(super) fn publish(
        &mut self,
        payer: TxSigner,
        models: &[ManifestRef],
    ) -> Result<(), String> {
        for model in models {
            self.chain.register(payer, *model);
            self.hosts.downloads.stored.insert(model.model_root());
        }
        let address = self.chain.address(payer);
        self.run_until(|LedgerChain { state, .. }| {
            let mut roots = models.iter().map(ManifestRef::model_root);
            roots.all(|root| {
                state.is_ready(&root) && state.check_right_to_run(address, root).is_ok()
            })
        })
    }

    pub(super) fn totals(&self, client: TxSigner) -> JobTotals {
        self.totals.get(&self.chain.address(client)).copied().unwrap_or_default()
    }

    /// What the attacker's accounts have locked in deposits, in upal.
    pub(super) fn attacker_deposits(&self) -> u64 {
        let deposits = self.chain.state.deposits.iter().map(|(_, row)| row);
        deposits
            .filter(|row| self.chain.attackers.contains(&row.payer))
            .map(|row| row.amount.0)
            .sum()
    }

    /// What the attacker's accounts and validators own, minus the cost of their runs, in upal.
    pub(super) fn attacker_wealth(&self) -> i64 {
        let state = &self.chain.state;
        let mut sum: u64 =
            self.chain.attackers.iter().map(|address| state.balance(address).0).sum();
        sum += self.attacker_deposits();
        for (id, row) in state.validators.iter().filter(|(id, _)| self.hosts.members.contains(id)) {
            sum += state.balance(&row.operator).0 + state.slashable_stake(id).0;
        }
        sum.cast_signed() - self.hosts.cost.0.cast_signed()
    }

    /// Adds blocks until all transactions are included and all jobs have ended.
    pub(super) fn finish_jobs(&mut self) -> Result<(), String> {
        self.run_until(|chain| chain.pending.is_empty() && chain.state.live_jobs().next().is_none())
    }

    pub(super) fn run_until(
        &mut self,
        is_done: impl Fn(&LedgerChain) -> bool,
    ) -> Result<(), String> {
        for _ in 0..WAIT_BLOCKS_MAX {
            if is_done(&self.chain) {
                return self.chain.state.check_invariants().map_err(|error| error.to_string());
            }
            self.add_block()?;
        }
        Err(format!("a job, a download or a hold has not ended in {WAIT_BLOCKS_MAX} blocks"))
    }

    /// Lets the hosts work for one block, and adds that block.
    pub(super) fn add_block(&mut self) -> Result<Vec<Event>, String> {
        let members = self.hosts.members.len();
        let is_hostile = self.chain.builder()? < members;
        let omission = if is_hostile { self.hosts.conduct.omission } else { Omission::Nothing };
        let mut reports = self.hosts.reports(&self.chain);
        reports.retain(|(index, _)| *index < members || omission == Omission::Nothing);
        let mut offered = Vec::new();
        if omission != Omission::Everything {
            offered.append(&mut self.chain.pending);
            offered.extend(
                reports
                    .into_iter()
                    .map(|(index, it)| (TxSigner::Session(index), TxBody::Report(it))),
            );
        }
        let events = self.chain.add_block(self.interval, offered)?;
        for event in &events {
            match event {
                Event::Settled { job, .. }
                | Event::Failed { job, .. }
                | Event::Displaced { job, .. }
                | Event::Expired { job, .. } => self.count_ended(job)?,
                Event::SlashHeld { validator, .. } if !self.hosts.members.contains(validator) => {
                    return Err("an honest validator is slashed".to_owned());
                }
                _ => {}
            }
        }
        let state = &self.chain.state;
        if Lane::ALL.iter().any(|lane| state.queue_len(*lane) > state.params().queue_jobs_max) {
            return Err("a queue exceeds its length".to_owned());
        }
        Ok(events)
    }

    fn count_ended(&mut self, job: &JobId) -> Result<(), String> {
        let state = &self.chain.state;
        let (head, request) =
            state.jobs.get(job).zip(state.requests.get(job)).ok_or("a job has no record")?;
        let spec = &request.spec;
        let is_honest = !self.chain.attackers.contains(&head.client);
        if head.answer.is_some_and(|answer| answer != results::correct(job, spec).answer) {
            return Err("a wrong result is final".to_owned());
        }
        if is_honest && head.answer.is_none() && head.cost() > spec.priority_fee {
            return Err("an honest client pays for a job without a result".to_owned());
        }
        // `LedgerChain::spec` counts the expiry from the block after which the client sent the job.
        let sent = spec.expiry.minus(JOB_EXPIRY_BLOCKS_MAX).next();
        let totals = self.totals.entry(head.client).or_default();
        totals.jobs += 1;
        totals.none += u64::from(head.answer.is_none());
        totals.price += head.cost().0;
        totals.blocks += head.decided.map_or(0, |at| at.0 - sent.0);
        Ok(())
    }
}
