//! Invariants of members. The check keeps its own list of members, which
//! follows the accepted transactions and the executed proposals.
//!
//! - N1: a transaction is accepted only if the list allows it, so no other account validates, bonds, votes,
//!   registers a model or submits a job on a chain for members.
//! - N2: the ledger's members, wallets, rights and listings are those of the list.
//! - N3: on a chain for members, the set has only validators of members with that right, with equal power.
//! - N4: a validator is removed exactly when its member is expelled, gets another account or loses its right.
//! - N5: the queued jobs of a member are cancelled exactly when it is expelled or gets another account.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::staking::ExitReason;
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::params::Access;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::{Height, TimeMs};

use super::{BlockView, CheckResult, ensure, missing, powers};
use crate::app::Violation;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TrackedMember {
    may_validate: bool,
    validator: Option<ValidatorId>,
    /// The earliest height and time at which its unused right ends.
    right_ends: Option<(Height, TimeMs)>,
    /// Its account, and then its wallets.
    addresses: Vec<Address>,
    offered: Vec<Address>,
}

#[derive(Debug, Default)]
pub(super) struct MemberChecks {
    members: BTreeMap<MemberName, TrackedMember>,
    /// The model of each listing, and the time at which it was listed.
    pub(super) listings: BTreeMap<ListingName, (Digest, TimeMs)>,
    /// The listings that no job may name. Since they were made, their member was expelled, got a new account
    /// by a vote, or removed its deposit.
    barred: BTreeSet<ListingName>,
    pub(super) validator_names: BTreeMap<ValidatorId, MemberName>,
    /// The name that the client of each job had at its submission.
    pub(super) client_names: BTreeMap<JobId, MemberName>,
}

/// What members have lost in one block.
#[derive(Debug, Default)]
pub(super) struct MemberLosses {
    /// The validators that lose their open seats.
    pub(super) validators: BTreeSet<ValidatorId>,
    /// The queued jobs that are refunded in full.
    pub(super) jobs: BTreeSet<JobId>,
    /// The expelled members, each with its account and then its wallets.
    pub(super) names: BTreeMap<MemberName, Vec<Address>>,
}

fn is_open(view: &BlockView<'_>) -> bool {
    view.access() == Access::Open
}

fn remove(addresses: &mut Vec<Address>, address: Address) -> bool {
    addresses.extract_if(.., |other| *other == address).count() > 0
}

impl MemberChecks {
    pub(super) fn new(genesis: &Genesis) -> Self {
        let mut list = Self::default();
        for member in &genesis.members {
            let founder = genesis.validators.iter().find(|it| it.operator == member.account);
            let validator = founder.map(|founder| founder.id(&genesis.chain_id));
            let may_validate = member.may_validate;
            let addresses = member.addresses().collect();
            list.put(
                &member.name,
                TrackedMember { may_validate, validator, addresses, ..TrackedMember::default() },
            );
        }
        for listing in &genesis.listings {
            list.listings.insert(listing.name.clone(), (listing.model, listing.time_ms));
        }
        list
    }

    fn put(&mut self, name: &MemberName, member: TrackedMember) {
        self.validator_names.extend(member.validator.map(|id| (id, name.clone())));
        self.members.insert(name.clone(), member);
    }

    pub(super) fn name_of(&self, address: Address) -> Option<MemberName> {
        let mut members = self.members.iter();
        members.find(|(_, it)| it.addresses.contains(&address)).map(|(name, _)| name.clone())
    }

    /// The account and then the wallets of a member.
    pub(super) fn addresses_of(&self, name: &MemberName) -> &[Address] {
        self.members.get(name).map_or(&[], |member| &member.addresses)
    }

    /// Bars the listings of a member that has removed its deposit on this model.
    pub(super) fn withdraw_listings(&mut self, name: &MemberName, model: Digest) {
        let of_model = self.listings.iter().filter(|(_, (listed, _))| *listed == model);
        let listings = of_model.map(|(listing, _)| listing);
        self.barred.extend(listings.filter(|listing| listing.member() == *name).cloned());
    }

    pub(super) fn check_transaction(&mut self, view: &BlockView<'_>, tx: &Tx) -> CheckResult {
        ensure(self.follow(view, tx), "N1", || format!("{tx:?} is accepted with {self:?}"))
    }

    pub(super) fn check_end_of_block(
        &mut self,
        view: &BlockView<'_>,
    ) -> Result<MemberLosses, Violation> {
        let queued = view.before.jobs.iter().filter(|(_, head)| head.phase == JobPhase::Queued);
        let mut queued: BTreeSet<JobId> = queued.map(|(job, _)| *job).collect();
        let mut cancelled = BTreeSet::new();
        for tx in view.accepted_txs() {
            if let TxBody::CancelJob(body) = tx.body {
                cancelled.insert(body.job);
            }
        }
        let mut losses = MemberLosses::default();
        for event in &view.applied.events {
            match *event {
                Event::Queued { job, .. } => _ = queued.insert(job),
                Event::Displaced { job, .. } => _ = queued.remove(&job),
                Event::ProposalChanged { proposal, state: ProposalState::Executed } => {
                    let row =
                        view.after().proposals.get(&proposal).ok_or_else(|| missing(proposal))?;
                    let Some(name) = self.execute(view, &row.action, &mut losses)? else {
                        continue;
                    };
                    let own = |job: &&JobId| self.client_names.get(*job) == Some(name);
                    losses.jobs.extend(queued.difference(&cancelled).filter(own));
                }
                _ => {}
            }
        }
        self.end_rights(view, &mut losses);
        check_removals(view, &losses)?;
        cancelled.extend(&losses.jobs);
        check_cancellations(view, &cancelled)?;
        self.check_records(view)?;
        self.check_set(view)?;
        Ok(losses)
    }

    /// Applies a transaction to the list. Returns whether the rules for members allow it.
    fn follow(&mut self, view: &BlockView<'_>, tx: &Tx) -> bool {
        let sender = tx.signer.address();
        let chain = view.before.chain_id();
        let name = self.name_of(sender);
        // The member whose account the sender is.
        let own = name.as_ref().map(|name| (name, self.members[name].clone()));
        let own = own.filter(|(_, member)| member.addresses[0] == sender);
        match &tx.body {
            TxBody::RegisterValidator(_) => {
                let Some((name, member)) = own else { return is_open(view) };
                let has_right = member.may_validate && member.validator.is_none();
                let validator = Some(ValidatorId::derive(&chain, &sender, tx.nonce));
                self.put(name, TrackedMember { validator, ..member });
                is_open(view) || has_right
            }
            TxBody::Bond(_) | TxBody::Propose(_) | TxBody::Vote(_) => {
                is_open(view) || own.is_some_and(|(_, it)| it.validator.is_some())
            }
            TxBody::ReplaceOperator(body) => {
                let to = body.operator.key.address();
                let is_free = self.name_of(to).is_none();
                if let Some((name, mut member)) = own {
                    member.addresses[0] = to;
                    self.put(name, TrackedMember { offered: Vec::new(), ..member });
                }
                is_free
            }
            TxBody::RegisterModel(_) => is_open(view) || name.is_some(),
            TxBody::SubmitJob(body) => {
                let job = body.spec.job_id(&chain, &sender, tx.nonce);
                self.client_names.extend(name.clone().map(|name| (job, name)));
                let is_listed = body.spec.listing.as_ref().is_none_or(|listing| {
                    let model = self.listings.get(listing).map(|(model, _)| *model);
                    model == Some(body.spec.model_root()) && !self.barred.contains(listing)
                });
                is_listed && (is_open(view) || name.is_some())
            }
            TxBody::AddWallet(body) => own.is_some_and(|(name, mut member)| {
                if !member.offered.contains(&body.wallet) {
                    member.offered.push(body.wallet);
                }
                self.put(name, member);
                self.name_of(body.wallet).is_none()
            }),
            TxBody::AcceptWallet(body) => {
                self.members.get_mut(&body.member).is_some_and(|member| {
                    member.addresses.push(sender);
                    name.is_none() && remove(&mut member.offered, sender)
                })
            }
            TxBody::RemoveWallet(body) => {
                let is_allowed = own.is_some() != (body.wallet == sender);
                name.as_ref().and_then(|name| self.members.get_mut(name)).is_some_and(|member| {
                    let was_own = remove(&mut member.addresses, body.wallet)
                        || remove(&mut member.offered, body.wallet);
                    is_allowed && was_own
                })
            }
            TxBody::ListModel(body) => {
                let listing = (body.model, view.block.header.time_ms);
                let old = self.listings.insert(body.name.clone(), listing);
                let was_barred = self.barred.remove(&body.name);
                let is_new = old.is_none_or(|(model, _)| was_barred && model == body.model);
                is_new && own.is_some_and(|(name, _)| *name == body.name.member())
            }
            _ => true,
        }
    }

    /// Applies an action to the list. Returns the name of the member whose queued jobs it cancels.
    fn execute<'a>(
        &mut self,
        view: &BlockView<'_>,
        action: &'a Action,
        losses: &mut MemberLosses,
    ) -> Result<Option<&'a MemberName>, Violation> {
        let (Action::Admit { name, .. } | Action::Expel { name }) = action else { return Ok(None) };
        let old = self.members.remove(name);
        let old_validator = old.as_ref().and_then(|old| old.validator);
        let listed: Vec<_> =
            self.listings.keys().filter(|it| it.member() == *name).cloned().collect();
        let &Action::Admit { account, may_validate, .. } = action else {
            self.barred.extend(listed);
            losses.validators.extend(old_validator);
            losses.names.extend(old.map(|old| (name.clone(), old.addresses)));
            return Ok(Some(name));
        };
        ensure(self.name_of(account).is_none(), "N2", || {
            format!("{action:?} takes the account of another member")
        })?;
        let kept = old.filter(|old| old.addresses[0] == account);
        let is_kept = kept.is_some();
        if !is_kept {
            self.barred.extend(listed);
        }
        let keeps_validator = is_kept && (may_validate || is_open(view));
        if !keeps_validator {
            losses.validators.extend(old_validator);
        }
        let mut validators = view.after().validators.iter();
        let validator = validators.find_map(|(id, row)| {
            let stays = !view.has_exited(id) && !losses.validators.contains(id);
            (row.operator == account && stays).then_some(*id)
        });
        let member =
            kept.unwrap_or(TrackedMember { addresses: vec![account], ..TrackedMember::default() });
        self.put(name, TrackedMember { may_validate, validator, right_ends: None, ..member });
        Ok((!is_kept).then_some(name))
    }

    /// Ends each right whose validator has exited, or that has been unused for a voting period.
    fn end_rights(&mut self, view: &BlockView<'_>, losses: &mut MemberLosses) {
        if self.members.is_empty() {
            return;
        }
        let params = view.after().params();
        let height = view.height();
        let now = view.block.header.time_ms;
        let mut active = powers::after_transactions(view);
        active.retain(|id, _| !losses.validators.contains(id));
        let end = (height.plus(params.voting_blocks), now.saturating_add(params.voting_ms));
        for member in self.members.values_mut() {
            let is_gone = member.validator.is_some_and(|id| view.has_exited(&id));
            let is_used = member.validator.is_some_and(|id| {
                let jail = view.before.validators.get(&id).and_then(|row| row.jail);
                active.contains_key(&id) || jail.is_some_and(|jail| height < jail.until)
            });
            let can_end = member.may_validate && !is_open(view) && !active.is_empty();
            member.right_ends = (can_end && !is_used).then(|| member.right_ends.unwrap_or(end));
            let is_over = member.right_ends.is_some_and(|(at, time)| at <= height && time <= now);
            if can_end && (is_gone || is_over) {
                losses.validators.extend(member.validator.take());
                member.may_validate = false;
                member.right_ends = None;
            } else if is_gone {
                member.validator = None;
            }
        }
    }

    fn check_records(&self, view: &BlockView<'_>) -> CheckResult {
        let state = view.after();
        let members = state.members.iter().map(|(name, row)| {
            let member = TrackedMember {
                may_validate: row.may_validate,
                validator: row.validator,
                right_ends: row.right_ends.map(|end| (end.height, end.time_ms)),
                addresses: row.addresses().collect(),
                offered: row.offered_wallets.clone(),
            };
            (name.clone(), member)
        });
        let members: BTreeMap<_, _> = members.collect();
        ensure(members == self.members, "N2", || {
            format!("the members are {members:?}, the rules say {:?}", self.members)
        })?;
        let listings = state.listings.iter().map(|(name, row)| (name, (row.model, row.time_ms)));
        ensure(listings.eq(self.listings.iter().map(|(name, it)| (name, *it))), "N2", || {
            format!("the listings are not {:?}", self.listings)
        })?;
        state.validators.iter().try_for_each(|(id, row)| {
            ensure(row.member.as_ref() == self.validator_names.get(id), "N2", || {
                format!("{id} has the name {:?}", row.member)
            })
        })
    }

    /// Checks the set that this block has fixed. If no validator is active, the last set stays.
    fn check_set(&self, view: &BlockView<'_>) -> CheckResult {
        let state = view.after();
        if is_open(view) || state.active_validators().is_empty() {
            return Ok(());
        }
        let set =
            state.validator_set(view.height().plus(2)).ok_or_else(|| missing("the next set"))?;
        set.members().iter().try_for_each(|entry| {
            let mut members = self.members.values();
            let has_right = members.any(|it| it.may_validate && it.validator == Some(entry.id));
            ensure(has_right && entry.power == state.params().self_bond_min.0, "N3", || {
                format!("the set has {entry:?}, and the members are {:?}", self.members)
            })
        })
    }
}

fn check_removals(view: &BlockView<'_>, losses: &MemberLosses) -> CheckResult {
    let mut is_set_reduced = false;
    for (id, row) in view.after().validators.iter() {
        let is_due = losses.validators.contains(id) && !view.has_exited(id);
        let is_removed = row.exit == Some(ExitReason::Removed) && !view.has_exited(id);
        let has_left = row.bond.0 == 0 && view.after().scheduled_power(id).0 == 0;
        ensure(is_removed == is_due && (has_left || !is_due), "N4", || {
            format!("{id} is {row:?}, and the rules remove {:?}", losses.validators)
        })?;
        is_set_reduced |= is_due;
    }
    let has_stayed = |id: &ValidatorId| !losses.validators.contains(id);
    ensure(!is_set_reduced || powers::after_transactions(view).keys().any(has_stayed), "N4", || {
        format!("the removal of {:?} leaves no validator", losses.validators)
    })
}

/// Checks that the block cancels exactly these jobs.
fn check_cancellations(view: &BlockView<'_>, expected: &BTreeSet<JobId>) -> CheckResult {
    let events = view.applied.events.iter();
    let cancelled = events.filter(|event| matches!(event, Event::Cancelled { .. }));
    let cancelled: BTreeSet<JobId> = cancelled.filter_map(Event::job).collect();
    ensure(cancelled == *expected, "N5", || {
        format!("the jobs {cancelled:?} are cancelled, the rules say {expected:?}")
    })
}
