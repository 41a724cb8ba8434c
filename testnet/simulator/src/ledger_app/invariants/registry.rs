//! Invariants of the registry of models. The check keeps its own registry, which follows the accepted
//! transactions.
//!
//! - K1: a new deposit fits the registry and pays its fee. Every deposit returns whole, to its owner.
//! - K2: a model stays exactly as long as it has a deposit. If it has jobs and no active deposit, one removed
//!   deposit waits for them. An unlisted model is dropped once it has been idle for long enough, or is
//!   not ready in time.
//! - K3: holders change only by their own reports, and a job is accepted only for a ready model.
//! - K4: where only members have access, a deposit counts once more than two thirds have confirmed its claim,
//!   and never if the claim is false.
//! - K5: there, a job needs a deposit of its member or a listing. A listing needs a deposit of its member,
//!   which only the member's account can then remove.
//! - K6: there, a validator is activated only when it holds every ready model. Those that were registered
//!   while it waited count only for a seventh of a voting period.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::money::{Compartment, MoveReason};
use palisade_ledger::registry::{DepositState, Depositor};
use palisade_ledger::staking::ExitReason;
use palisade_protocol::deposit::{FileClaim, NameHash};
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::{Genesis, GenesisDeposit};
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::COUNTED_BYTES_MIN;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{ListModel, RegisterModel, Report, Tx, TxBody};

use super::members::{MemberChecks, MemberLosses};
use super::{BlockView, CheckResult, ensure, is_majority, missing};
use crate::app::Violation;
use crate::ledger_app::sandbox::is_true_claim;

/// The time in which a model must become ready, and a claim be confirmed: an hour, and a millisecond for the
/// one byte of a simulated model.
const UPLOAD_MS: u64 = 3_600_001;

type Validators = BTreeSet<ValidatorId>;
/// Source, target, reason and amount in upal.
type ExpectedPayment = (Compartment, Compartment, MoveReason, u64);

#[derive(Debug, Default, PartialEq, Eq)]
struct TrackedModel {
    used_ms: u64,
    ready_by_ms: Option<u64>,
    holders: Validators,
    deposits: BTreeMap<Depositor, TrackedDeposit>,
}

#[derive(Debug, PartialEq, Eq)]
struct TrackedDeposit {
    payer: Address,
    amount: u64,
    status: DepositStatus,
}

#[derive(Debug, PartialEq, Eq)]
enum DepositStatus {
    Claimed {
        proof: Digest,
        until_ms: u64,
        confirmed_by: Validators,
    },
    Active,
    /// It is active, and a listing rests on it.
    Listed,
    Removed {
        to: Address,
    },
}

/// Every simulated model counts with [`COUNTED_BYTES_MIN`].
#[derive(Debug, Default)]
pub(super) struct RegistryChecks {
    models: BTreeMap<Digest, TrackedModel>,
    /// The validators that have exited, as far as this block has been followed.
    exited: Validators,
    /// The payments that this block must make.
    payments: Vec<ExpectedPayment>,
}

/// Whether these validators are enough to make a model ready, or to confirm a claim.
fn are_enough(view: &BlockView<'_>, validators: &Validators) -> bool {
    let set = view.before.set_at(view.height()).unwrap_or_default();
    let power = validators.iter().filter_map(|id| set.get(id)).map(|it| it.power).sum();
    is_majority(view.access(), power, set.total_power())
}

/// Who gets a deposit back: its payer, unless that no longer belongs to the member that owns it.
/// `addresses` are that member's account and wallets, and empty if an account owns the deposit.
fn recipient(deposit: &TrackedDeposit, addresses: &[Address]) -> Address {
    match deposit.status {
        DepositStatus::Removed { to } => to,
        _ if addresses.contains(&deposit.payer) => deposit.payer,
        _ => addresses.first().copied().unwrap_or(deposit.payer),
    }
}

fn addresses_of<'a>(members: &'a MemberChecks, owner: &Depositor) -> &'a [Address] {
    match owner {
        Depositor::Account(_) => &[],
        Depositor::Member(name) => members.addresses_of(name),
    }
}

fn owner_of(members: &MemberChecks, sender: Address) -> Depositor {
    members.name_of(sender).map_or(Depositor::Account(sender), Depositor::Member)
}

/// The fee and the deposit in upal for a model beside this many others; `None` if it does not fit.
fn price(view: &BlockView<'_>, others: usize) -> Option<(u64, u64)> {
    let params = view.before.params();
    let bytes = u128::from(COUNTED_BYTES_MIN);
    let total = u128::from(params.registry_bytes_max);
    let free_before = total.checked_sub(others as u128 * bytes)?;
    let free_after = free_before.checked_sub(bytes).filter(|free| *free > 0)?;
    let weighted = ((bytes * total).div_ceil(free_before) * total).div_ceil(free_after);
    let validators = view.before.set_at(view.height())?.len() as u128;
    let fee = (weighted * u128::from(params.byte_price_per_mib.0)).div_ceil(1 << 20) * validators;
    let deposit = (weighted * u128::from(params.deposit_per_gib.0)).div_ceil(1 << 30);
    Some((fee.try_into().ok()?, deposit.try_into().ok()?))
}

impl TrackedDeposit {
    const fn counts(&self) -> bool {
        matches!(self.status, DepositStatus::Active | DepositStatus::Listed)
    }

    const fn is_removed(&self) -> bool {
        matches!(self.status, DepositStatus::Removed { .. })
    }

    /// Its claim, as long as that is not confirmed.
    fn claim(&self, model: Digest, owner: &Depositor) -> Option<FileClaim> {
        match (&self.status, owner) {
            (DepositStatus::Claimed { proof, .. }, Depositor::Member(name)) => {
                Some(FileClaim { model, member: NameHash::of(name), proof: *proof })
            }
            _ => None,
        }
    }
}

impl TrackedModel {
    fn is_ready(&self, view: &BlockView<'_>) -> bool {
        !self.deposits.values().all(TrackedDeposit::is_removed) && are_enough(view, &self.holders)
    }

    /// Activates the deposits whose claims enough validators have confirmed.
    fn confirm_claims(&mut self, view: &BlockView<'_>, root: Digest) -> CheckResult {
        for (owner, deposit) in &mut self.deposits {
            if let DepositStatus::Claimed { confirmed_by, .. } = &deposit.status
                && are_enough(view, confirmed_by)
            {
                ensure(
                    deposit.claim(root, owner).is_some_and(|claim| is_true_claim(&claim)),
                    "K4",
                    || format!("the false claim of {deposit:?} on model {root} is confirmed"),
                )?;
                deposit.status = DepositStatus::Active;
            }
        }
        Ok(())
    }

    /// Takes out the deposits that end in this block.
    fn take_ended(
        &mut self,
        view: &BlockView<'_>,
        root: Digest,
    ) -> Vec<(Depositor, TrackedDeposit)> {
        let now = view.block.header.time_ms.0;
        let mut jobs = view.after().jobs.iter();
        let has_jobs = jobs.any(|(_, head)| head.model_root == root && !head.phase.is_decided());
        if has_jobs || are_enough(view, &self.holders) {
            self.ready_by_ms = None;
        }
        let is_listed = self.deposits.values().any(|it| it.status == DepositStatus::Listed);
        let is_idle = !is_listed && self.used_ms + view.before.params().model_idle_ms.0 <= now;
        let had_deadline = view.before.models.get(&root).is_none_or(|row| row.ready_by.is_some());
        let is_unused = match self.ready_by_ms {
            Some(deadline) => !is_listed && deadline <= now,
            // In the block in which it becomes ready, it is not dropped yet.
            None => is_idle && !had_deadline,
        };
        let is_needed = has_jobs && !self.deposits.values().any(TrackedDeposit::counts);
        let removed = self.deposits.iter().filter(|(_, deposit)| deposit.is_removed());
        let last_removed = removed.map(|(owner, _)| owner.clone()).next_back();
        let ended = self.deposits.extract_if(.., |owner, deposit| match deposit.status {
            _ if is_unused && !has_jobs => true,
            DepositStatus::Active | DepositStatus::Listed => false,
            DepositStatus::Claimed { until_ms, .. } => {
                until_ms <= now && (!is_needed || last_removed.is_some())
            }
            DepositStatus::Removed { .. } => !is_needed || last_removed.as_ref() != Some(owner),
        });
        ended.collect()
    }
}

impl RegistryChecks {
    pub(super) fn new(genesis: &Genesis) -> Self {
        let deposit = |row: &GenesisDeposit| {
            let owner = row.member.clone().map_or(Depositor::Account(row.payer), Depositor::Member);
            let status =
                if row.listed_ms.is_some() { DepositStatus::Listed } else { DepositStatus::Active };
            (owner, TrackedDeposit { payer: row.payer, amount: row.amount.0, status })
        };
        let models = genesis.models.iter().map(|row| {
            let deposits = row.deposits.iter().map(deposit).collect();
            (
                row.model.model_root(),
                TrackedModel { used_ms: row.used_ms.0, deposits, ..TrackedModel::default() },
            )
        });
        Self { models: models.collect(), ..Self::default() }
    }

    /// The number of deposits with a false claim on models that have holders, which can check them.
    pub(super) fn false_claims(&self) -> usize {
        let held = self.models.iter().filter(|(_, model)| !model.holders.is_empty());
        let claims = held.flat_map(|(root, model)| {
            model.deposits.iter().filter_map(|(owner, it)| it.claim(*root, owner))
        });
        claims.filter(|claim| !is_true_claim(claim)).count()
    }

    pub(super) fn begin_block(&mut self, view: &BlockView<'_>) {
        let exited = view.before.validators.iter().filter(|(_, row)| row.exit.is_some());
        self.exited = exited.map(|(id, _)| *id).collect();
        // Evidence comes first in a block.
        for event in &view.applied.events {
            if let Event::Tombstoned { validator, .. } = event {
                self.exited.insert(*validator);
            }
        }
    }

    pub(super) fn check_transaction(
        &mut self,
        view: &BlockView<'_>,
        members: &mut MemberChecks,
        tx: &Tx,
    ) -> CheckResult {
        let sender = tx.signer.address();
        let validator =
            || view.after().session_holder(&tx.signer).ok_or_else(|| missing("a session key"));
        match &tx.body {
            TxBody::RegisterModel(body) => self.register(view, members, sender, body)?,
            TxBody::RemoveModel(body) => self.remove(members, sender, body.model)?,
            TxBody::ListModel(body) => self.list(body)?,
            TxBody::SubmitJob(body) => self.submit(view, &owner_of(members, sender), &body.spec)?,
            TxBody::Report(report) => self.report(view, validator()?, report),
            TxBody::Activate(_) => self.check_activation(view, &validator()?)?,
            TxBody::Unbond(_) => {
                let own = view.after().validators.iter().filter(|(_, row)| row.operator == sender);
                let gone = own.filter(|(_, row)| row.exit == Some(ExitReason::Gone));
                self.exited.extend(gone.map(|(id, _)| *id));
            }
            _ => {}
        }
        Ok(())
    }

    fn register(
        &mut self,
        view: &BlockView<'_>,
        members: &MemberChecks,
        payer: Address,
        body: &RegisterModel,
    ) -> CheckResult {
        let root = body.model.model_root();
        let owner = owner_of(members, payer);
        let old = self.models.get(&root).and_then(|model| model.deposits.get(&owner));
        if old.is_some_and(|old| !old.is_removed()) {
            return Ok(());
        }
        let others = self.models.keys().filter(|other| **other != root).count();
        let price = price(view, others).filter(|(fee, deposit)| fee + deposit <= body.max_price.0);
        let (fee, amount) = price.ok_or_else(|| {
            Violation::new("K1", format!("{body:?} is accepted beside {others} other models"))
        })?;
        let now = view.block.header.time_ms.0;
        let until_ms = now + UPLOAD_MS;
        let status = match view.access() {
            Access::Open => DepositStatus::Active,
            Access::Members => DepositStatus::Claimed {
                proof: body.file_proof,
                until_ms,
                confirmed_by: Validators::new(),
            },
        };
        let new = TrackedModel { ready_by_ms: Some(until_ms), ..TrackedModel::default() };
        let model = self.models.entry(root).or_insert(new);
        model.used_ms = now;
        model.ready_by_ms = model.ready_by_ms.map(|_| until_ms);
        if let Some(old) =
            model.deposits.insert(owner.clone(), TrackedDeposit { payer, amount, status })
        {
            self.refund_deposit(members, root, owner.clone(), &old);
        }
        let from = Compartment::Balance(payer);
        self.payments.push((from.clone(), Compartment::RewardPool, MoveReason::ModelFee, fee));
        self.payments.push((from, Compartment::Deposit(root, owner), MoveReason::Deposit, amount));
        Ok(())
    }

    fn refund_deposit(
        &mut self,
        members: &MemberChecks,
        root: Digest,
        owner: Depositor,
        deposit: &TrackedDeposit,
    ) {
        let to = Compartment::Balance(recipient(deposit, addresses_of(members, &owner)));
        let from = Compartment::Deposit(root, owner);
        self.payments.push((from, to, MoveReason::DepositReturn, deposit.amount));
    }

    fn deposit_mut(&mut self, root: &Digest, owner: &Depositor) -> Option<&mut TrackedDeposit> {
        self.models.get_mut(root)?.deposits.get_mut(owner).filter(|it| !it.is_removed())
    }

    fn remove(&mut self, members: &mut MemberChecks, sender: Address, root: Digest) -> CheckResult {
        // A deposit that the account made before it got a name comes first.
        let mut owner = Depositor::Account(sender);
        if self.deposit_mut(&root, &owner).is_none() {
            owner = owner_of(members, sender);
        }
        let addresses = addresses_of(members, &owner);
        let deposit = self.deposit_mut(&root, &owner);
        let deposit = deposit
            .filter(|it| it.status != DepositStatus::Listed || addresses.first() == Some(&sender));
        let deposit = deposit.ok_or_else(|| {
            Violation::new("K5", format!("{sender} removes a deposit on {root} without a right"))
        })?;
        deposit.status = DepositStatus::Removed { to: recipient(deposit, addresses) };
        if let Depositor::Member(name) = &owner {
            members.withdraw_listings(name, root);
        }
        Ok(())
    }

    fn list(&mut self, body: &ListModel) -> CheckResult {
        let deposit = self.deposit_mut(&body.model, &Depositor::Member(body.name.member()));
        let deposit = deposit.filter(|deposit| deposit.counts()).ok_or_else(|| {
            Violation::new("K5", format!("{} is listed without a deposit", body.name))
        })?;
        deposit.status = DepositStatus::Listed;
        Ok(())
    }

    /// N1 checks the listing that a job names.
    fn submit(&mut self, view: &BlockView<'_>, client: &Depositor, spec: &JobSpec) -> CheckResult {
        let root = spec.model_root();
        let model = self.models.get_mut(&root).filter(|model| model.is_ready(view));
        let model = model.ok_or_else(|| {
            Violation::new("K3", format!("a job is accepted although model {root} is not ready"))
        })?;
        model.used_ms = view.block.header.time_ms.0;
        let has_deposit = model.deposits.get(client).is_some_and(TrackedDeposit::counts);
        ensure(view.access() == Access::Open || has_deposit || spec.listing.is_some(), "K5", || {
            format!("{client:?} runs model {root} without a deposit or a listing")
        })
    }

    fn report(&mut self, view: &BlockView<'_>, validator: ValidatorId, report: &Report) {
        // A newcomer among members reports before it is in the set.
        let is_heard = |id: &ValidatorId| match view.access() {
            Access::Open => view.before.is_member(id),
            Access::Members => !self.exited.contains(id),
        };
        if !is_heard(&validator) {
            return;
        }
        // A list forgets those that have left whenever it grows.
        let add_to = |list: &mut Validators| {
            if list.insert(validator) {
                list.retain(is_heard);
            }
        };
        for (root, model) in &mut self.models {
            if report.models_held.contains(root) {
                add_to(&mut model.holders);
            }
            if report.model_lost == Some(*root) {
                model.holders.remove(&validator);
            }
            for (owner, deposit) in &mut model.deposits {
                if deposit.claim(*root, owner) == report.claim_confirmed
                    && let DepositStatus::Claimed { confirmed_by, .. } = &mut deposit.status
                {
                    add_to(confirmed_by);
                }
            }
        }
    }

    /// Every simulated host has the memory for every model.
    fn check_activation(&self, view: &BlockView<'_>, validator: &ValidatorId) -> CheckResult {
        let since = view.before.validators.get(validator).map_or(view.height(), |row| {
            row.jail.map_or(row.active_from, |jail| jail.until.max(row.active_from))
        });
        let wait_blocks = view.before.params().voting_blocks.div_ceil(7);
        let has_waited = view.height() >= since.plus(wait_blocks);
        let holds_all = self.models.iter().all(|(root, model)| {
            let is_new = view.before.models.get(root).is_none_or(|row| row.registered > since);
            model.holders.contains(validator) || !model.is_ready(view) || (is_new && has_waited)
        });
        ensure(view.access() == Access::Open || holds_all, "K6", || {
            format!("{validator} is activated without all ready models")
        })
    }

    pub(super) fn check_end_of_block(
        &mut self,
        view: &BlockView<'_>,
        members: &MemberChecks,
        losses: &MemberLosses,
    ) -> CheckResult {
        for (root, mut model) in std::mem::take(&mut self.models) {
            for (name, addresses) in &losses.names {
                if let Some(deposit) = model.deposits.get_mut(&Depositor::Member(name.clone())) {
                    deposit.status = DepositStatus::Removed { to: recipient(deposit, addresses) };
                }
            }
            model.confirm_claims(view, root)?;
            for (owner, deposit) in model.take_ended(view, root) {
                self.refund_deposit(members, root, owner, &deposit);
            }
            if !model.deposits.is_empty() {
                self.models.insert(root, model);
            }
        }
        self.check_records(view)?;
        self.check_payments(view)
    }

    fn check_records(&self, view: &BlockView<'_>) -> CheckResult {
        let state = view.after();
        ensure(state.models.iter().map(|(root, _)| root).eq(self.models.keys()), "K2", || {
            format!("{} models, the rules say {:?}", state.models.len(), self.models.keys())
        })?;
        for (root, row) in state.models.iter() {
            let expected = &self.models[root];
            let holders: Validators = row.holders.iter().copied().collect();
            ensure(holders == expected.holders, "K3", || {
                format!("model {root} is held by {holders:?}, the rules say {:?}", expected.holders)
            })?;
            let deposits = state.deposits_on(*root).map(|(owner, row)| {
                let status = status_of(&row.state);
                (owner.clone(), TrackedDeposit { payer: row.payer, amount: row.amount.0, status })
            });
            let model = TrackedModel {
                used_ms: row.used_ms.0,
                ready_by_ms: row.ready_by.map(|time| time.0),
                holders,
                deposits: deposits.collect(),
            };
            ensure(model == *expected, "K2", || {
                format!("model {root} is {model:?}, the rules say {expected:?}")
            })?;
        }
        Ok(())
    }

    fn check_payments(&mut self, view: &BlockView<'_>) -> CheckResult {
        let mut expected = std::mem::take(&mut self.payments);
        expected.retain(|(.., amount)| *amount > 0);
        expected.sort();
        let reasons = [MoveReason::ModelFee, MoveReason::Deposit, MoveReason::DepositReturn];
        let moves = view.applied.moves.iter().filter(|it| reasons.contains(&it.reason));
        let mut paid: Vec<ExpectedPayment> =
            moves.map(|it| (it.from.clone(), it.to.clone(), it.reason, it.amount.0)).collect();
        paid.sort();
        ensure(paid == expected, "K1", || format!("{paid:?} is paid, the rules say {expected:?}"))
    }
}

fn status_of(state: &DepositState) -> DepositStatus {
    match state {
        DepositState::Unconfirmed { proof, until, confirmed_by } => DepositStatus::Claimed {
            proof: *proof,
            until_ms: until.0,
            confirmed_by: confirmed_by.iter().copied().collect(),
        },
        DepositState::Active { listed_ms: None } => DepositStatus::Active,
        DepositState::Active { listed_ms: Some(_) } => DepositStatus::Listed,
        DepositState::Removed { to } => DepositStatus::Removed { to: *to },
    }
}
