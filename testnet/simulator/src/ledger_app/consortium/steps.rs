//! Performs the steps of the story. Most steps compare the chain with their goal at every tick, and send what
//! is still missing, so a lost transaction or a crash only delays them.

use palisade_ledger::TxError;
use palisade_protocol::digest::Digest;
use palisade_protocol::governance::Action;
use palisade_protocol::tx::{
    HostKeys, ListModel, Propose, RegisterModel, RemoveModel, TxBody, Unbond, Vote,
};
use palisade_protocol::units::Amount;

use super::founding::admission_grant;
use super::story::{RefusalCause, StoryStep};
use super::{
    CLIENT, Consortium, DAY_MS, FIRMS, MemberModel, Milestone, ModelPurpose, NodePresence, routine,
};
use crate::app::AppContext;
use crate::keys::KeyPurpose;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::invariants::{CheckResult, ensure};
use crate::ledger_app::membership::operator_name;
use crate::ledger_app::sandbox::true_proof;
use crate::ledger_app::seat_faults::SeatFault;
use crate::ledger_app::wallet::refusal;

/// The longest that a step may take. The slowest waits for the hold of a slash, which is two weeks.
const STEP_MS_MAX: u64 = 45 * DAY_MS;

impl Consortium {
    /// Works on the current step, and goes on to the next if it is done. Checks that it does not stall (V4).
    pub(super) fn follow_story(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
    ) -> CheckResult {
        let Some(step) = self.steps.front().copied() else {
            return Ok(());
        };
        if let StoryStep::BeRefused(model, reason) = step {
            self.check_refusal(shared, model, reason)?;
        }
        if self.perform(shared, cx, step) {
            let day = cx.now.ms() / DAY_MS;
            cx.log(|| format!("day {day}: done: {step:?}"));
            self.steps.pop_front();
            self.step_began_ms = cx.now.ms();
        }
        let is_in_time = cx.now.ms() <= self.step_began_ms + STEP_MS_MAX;
        ensure(is_in_time || matches!(step, StoryStep::RestUntil { .. }), "V4", || {
            format!("{step:?} does not end; the nodes are {:?}", self.presence)
        })
    }

    /// Returns whether the step is done.
    fn perform(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        step: StoryStep,
    ) -> bool {
        let now_ms = cx.now.ms();
        match step {
            StoryStep::Rest { days } => now_ms >= self.step_began_ms + days * DAY_MS,
            StoryStep::RestUntil { ms } => now_ms >= ms,
            StoryStep::GoAway(firm) => {
                self.stop_node(cx, firm, NodePresence::Away);
                self.checks.note_absence(&mut shared.checks, firm);
                true
            }
            StoryStep::Arrive(firm) => {
                if self.presence[firm] == NodePresence::Away {
                    self.presence[firm] = NodePresence::Restarting { until_ms: now_ms };
                    self.checks.note_return(firm);
                }
                self.presence[firm] == NodePresence::Running
            }
            StoryStep::Admit(member) => self.admit(shared, cx, member),
            StoryStep::Join(firm) => self.join(shared, cx, firm),
            StoryStep::Leave(firm) => self.leave(shared, cx, firm),
            StoryStep::Expel(firm) => self.expel(shared, cx, firm),
            StoryStep::Push(model) => self.push(shared, cx, model),
            StoryStep::List(model) => self.list(shared, cx, model),
            StoryStep::Run(model) => self.run(shared, cx, model),
            StoryStep::Withdraw(model) => self.withdraw(shared, cx, model),
            StoryStep::BeRefused(..) => true,
            StoryStep::Install(firm, fault) => self.install(shared, cx, firm, fault),
            StoryStep::BeCaught(firm) => {
                shared.newest.has_held_slash(&shared.facts.validators[firm])
            }
            StoryStep::BeSlashed(firm) => {
                let id = shared.facts.validators[firm];
                let is_over = !shared.newest.has_held_slash(&id);
                if is_over {
                    shared.facts.honest.insert(id);
                }
                is_over
            }
            StoryStep::Drain { firm, days } => {
                shared.facts.scenario.hosts[firm].drained_ms = (now_ms, now_ms + days * DAY_MS);
                self.stop_node(cx, firm, NodePresence::Restarting { until_ms: now_ms });
                true
            }
        }
    }

    /// Has the validators that are there propose an action and vote for it. None votes about itself.
    pub(super) fn support(
        &mut self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        action: Action,
    ) {
        let state = &shared.newest;
        let voters = (0..FIRMS).filter(|firm| {
            self.presence[*firm] != NodePresence::Away
                && state.is_member(&shared.facts.validators[*firm])
                && action.member() != Some(&operator_name(*firm))
        });
        let voters: Vec<usize> = voters.collect();
        let open = state.open_proposals().find(|(_, row)| row.action == action);
        let Some((proposal, _)) = open else {
            if let Some(proposer) = voters.first() {
                let body = Propose { action, text_hash: Digest::ZERO };
                self.send(shared, cx, *proposer, TxBody::Propose(body));
            }
            return;
        };
        for firm in voters {
            let mut awaiting = state.proposals_awaiting(shared.facts.validators[firm]);
            if awaiting.any(|number| number == proposal) {
                self.send(shared, cx, firm, TxBody::Vote(Vote { proposal, yes: true }));
            }
        }
    }

    fn admit(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, member: usize) -> bool {
        let name = operator_name(member);
        if shared.newest.members.contains(&name) {
            // A firm asks only once it has joined, because the id of its validator depends on the nonce.
            if member == CLIENT {
                self.askers.insert(member);
            }
            return true;
        }
        let account = self.accounts[member].address();
        let grant = admission_grant(member);
        self.support(
            shared,
            cx,
            Action::Admit { name, account, may_validate: member != CLIENT, grant },
        );
        false
    }

    fn join(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, firm: usize) -> bool {
        let state = &shared.newest;
        let id = shared.facts.validators[firm];
        if !state.validators.contains(&id) {
            let consensus = cx.keys.secret(KeyPurpose::Consensus, firm);
            let session = cx.keys.secret(KeyPurpose::Session, firm);
            let body = self.accounts[firm].registrant(state).register(
                operator_name(firm).to_string(),
                // The peer id is a placeholder, because the simulation does not use libp2p.
                "16Uiu2HAm".to_owned(),
                state.params().self_bond_min,
                HostKeys { consensus: &consensus, session: &session },
            );
            self.send(shared, cx, firm, TxBody::RegisterValidator(body));
        }
        let has_joined =
            state.validator_set(state.height()).is_some_and(|set| set.get(&id).is_some());
        if has_joined {
            self.askers.insert(firm);
        }
        has_joined
    }

    fn leave(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, firm: usize) -> bool {
        let id = shared.facts.validators[firm];
        self.checks.note_exit(firm);
        if let Some(row) = shared.newest.validators.get(&id).filter(|row| row.exit.is_none()) {
            self.send(shared, cx, firm, TxBody::Unbond(Unbond { amount: row.bond }));
        }
        !shared.newest.is_member(&id)
    }

    fn expel(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, firm: usize) -> bool {
        self.askers.remove(&firm);
        let name = operator_name(firm);
        // The chain would refuse or refund these jobs, as it should.
        if self.retire(MemberModel::daily(firm)) && !self.checks.has_open_job_of(firm) {
            self.checks.note_exit(firm);
            if shared.newest.members.contains(&name) {
                self.support(shared, cx, Action::Expel { name });
            }
        }
        !shared.newest.is_member(&shared.facts.validators[firm])
    }

    /// Tells the members that a model is going away. Returns whether all their jobs with it are on the chain.
    fn retire(&mut self, model: MemberModel) -> bool {
        self.daily_models.remove(&model);
        self.checks.note_removal(model);
        !self.checks.has_unsubmitted_job_with(model)
    }

    fn push(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, model: MemberModel) -> bool {
        let state = &shared.newest;
        let payer = self.accounts[model.owner].address();
        if let Some(deposit) = state.deposit_of(payer, model.root()) {
            return deposit.is_active() && state.is_ready(&model.root());
        }
        if let Ok(price) = state.model_price(&model.manifest()) {
            let body = RegisterModel {
                model: model.manifest(),
                file_proof: true_proof(state, &payer, &model.root()),
                max_price: price.total(),
            };
            self.send(shared, cx, model.owner, TxBody::RegisterModel(body));
        }
        false
    }

    fn list(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, model: MemberModel) -> bool {
        let name = model.listing_name();
        if !shared.newest.listings.contains(&name) {
            let body = ListModel { name, model: model.root() };
            self.send(shared, cx, model.owner, TxBody::ListModel(body));
            return false;
        }
        if model.usage == ModelPurpose::Daily {
            self.daily_models.insert(model);
        }
        true
    }

    /// A listed model is run by another member than its owner, which has no deposit on it.
    fn run(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, model: MemberModel) -> bool {
        if self.checks.has_succeeded_since(model, self.step_began_ms) {
            return true;
        }
        if !self.checks.has_unsubmitted_job_with(model) {
            let mut others = self.askers.iter().copied().filter(|member| {
                *member != model.owner && self.presence.get(*member) == Some(&NodePresence::Running)
            });
            let asker = if model.usage == ModelPurpose::Private {
                Some(model.owner)
            } else {
                others.next()
            };
            if let Some(asker) = asker {
                self.submit_job(shared, cx, asker, model);
            }
        }
        false
    }

    fn withdraw(
        &mut self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        model: MemberModel,
    ) -> bool {
        let payer = self.accounts[model.owner].address();
        let Some(deposit) = shared.newest.deposit_of(payer, model.root()) else {
            return true;
        };
        if self.retire(model) && !deposit.is_removed() {
            let body = RemoveModel { model: model.root() };
            self.send(shared, cx, model.owner, TxBody::RemoveModel(body));
        }
        false
    }

    /// Checks that the chain refuses a job for the right reason (V2).
    fn check_refusal(
        &mut self,
        shared: &mut ClusterState,
        model: MemberModel,
        reason: RefusalCause,
    ) -> CheckResult {
        let state = &shared.newest;
        // The first is a firm. The client might be refused for lack of money.
        let firm = self.askers.first().copied().filter(|_| model.usage != ModelPurpose::Private);
        let asker = firm.unwrap_or(model.owner);
        let account = &mut self.accounts[asker];
        let nonce = account.next_nonce(state);
        let body = routine::submission(routine::job_spec(state, model));
        let error = refusal(state, &account.sign_at(state, nonce, Amount::ZERO, body));
        let (is_right, milestone) = match reason {
            RefusalCause::Withdrawn => (
                matches!(error, Some(TxError::Withdrawn { .. })),
                Milestone::WithdrawnListingRefused,
            ),
            RefusalCause::ListerExpelled => (
                matches!(error, Some(TxError::Suspended { .. })),
                Milestone::ExpelledListingRefused,
            ),
            RefusalCause::Dropped => (
                matches!(error, Some(TxError::ModelNotRegistered { .. })),
                Milestone::DroppedModelRefused,
            ),
        };
        milestone.count(&mut shared.checks);
        ensure(is_right, "V2", || format!("a job with {model:?} gets {error:?}, not {reason:?}"))
    }

    /// A firm with a faulty release counts as faulty until its slash is executed.
    fn install(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        firm: usize,
        fault: SeatFault,
    ) -> bool {
        let host = &mut shared.facts.scenario.hosts[firm];
        if host.fault == fault {
            return self.presence[firm] == NodePresence::Running;
        }
        host.fault = fault;
        shared.facts.honest.remove(&shared.facts.validators[firm]);
        self.stop_node(cx, firm, NodePresence::Restarting { until_ms: cx.now.ms() });
        false
    }
}
