//! What goes on all year beside the story: members submit jobs, the client runs dry and is granted money,
//! and nodes crash and come back.

use palisade_ledger::State;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::governance::Action;
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::tx::{SubmitJob, TxBody};
use palisade_protocol::units::{Amount, Fuel};

use super::founding::CLIENT_GRANT;
use super::story::StoryStep;
use super::{
    CLIENT, Consortium, DAY_MS, FIRMS, MemberModel, Milestone, NodePresence, TICK_MS, YEAR_MS,
};
use crate::app::AppContext;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::invariants::CheckResult;
use crate::ledger_app::membership::operator_name;
use crate::ledger_app::seat_faults::SeatFault;
use crate::ledger_app::wallet::refusal;
use crate::time::Micros;

const JOB_FUEL: Fuel = Fuel(200_000_000);
/// How long a job waits in the queue: about four days.
const EXPIRY_BLOCKS: u64 = 16;
/// The mean time between two crashes of any node.
const CRASH_INTERVAL_MS: u64 = 10 * DAY_MS;
const DOWNTIME_MS_MAX: u64 = DAY_MS;

/// A job with the price that the SDK offers on a members' chain: that of one seat more than the set needs.
pub(super) fn job_spec(state: &State, model: MemberModel) -> JobSpec {
    let spec = JobSpec {
        model: model.manifest(),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, Digest::ZERO),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: JOB_FUEL,
        max_price: Amount::ZERO,
        priority_fee: Amount::ZERO,
        expiry: state.height().plus(EXPIRY_BLOCKS),
        listing: model.listing(),
    };
    JobSpec { max_price: state.params().price_min(&spec, state.first_call_max() + 1), ..spec }
}

pub(super) fn submission(spec: JobSpec) -> TxBody {
    TxBody::SubmitJob(SubmitJob { spec })
}

impl Consortium {
    /// Starts the nodes whose downtime is over, and tells the checks which firms cannot run jobs.
    pub(super) fn follow_nodes(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>) {
        let now_ms = cx.now.ms();
        for firm in 0..FIRMS {
            match self.presence[firm] {
                NodePresence::Restarting { until_ms } if until_ms <= now_ms => {
                    cx.start(firm);
                    self.presence[firm] = NodePresence::CatchingUp;
                }
                NodePresence::CatchingUp
                    if shared.processed_heights[firm].next() >= shared.newest.height() =>
                {
                    self.presence[firm] = NodePresence::Running;
                }
                _ => {}
            }
            let host = &shared.facts.scenario.hosts[firm];
            let (drained_from_ms, drained_until_ms) = host.drained_ms;
            let next_tick = cx.now.plus(Micros::from_ms(TICK_MS));
            let is_cut_off = cx.plan.partitions.iter().any(|partition| {
                partition.side[firm] && partition.from <= next_tick && cx.now <= partition.until
            });
            if self.presence[firm] != NodePresence::Running
                || host.fault != SeatFault::None
                || (drained_from_ms..drained_until_ms).contains(&now_ms)
                || is_cut_off
            {
                self.checks.note_unable(firm, now_ms);
            }
        }
    }

    /// Resends the transactions that are in no block yet, and gives up those that the chain refuses.
    pub(super) fn follow_transactions(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
    ) -> CheckResult {
        let state = &shared.newest;
        for member in 0..=CLIENT {
            let waiting = self.accounts[member].waiting(state).pop();
            let error = waiting.as_ref().and_then(|bytes| refusal(state, bytes));
            match waiting {
                Some(bytes) if error.is_none() => self.submit(cx, &bytes),
                _ => {
                    self.accounts[member].give_up_if_refused(state);
                    self.checks.end_unsubmitted_job(&mut shared.checks, member, error.as_ref())?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn submit_job(
        &mut self,
        shared: &ClusterState,
        cx: &mut AppContext<'_>,
        member: usize,
        model: MemberModel,
    ) {
        let state = &shared.newest;
        let spec = job_spec(state, model);
        if let Some(nonce) = self.send(shared, cx, member, submission(spec.clone())) {
            let job = spec.job_id(&state.chain_id(), &self.accounts[member].address(), nonce);
            self.checks.note_job(job, member, model, cx.now.ms());
        }
    }

    /// The client and one other member ask once a day. While a validator joins, everybody asks as often as it
    /// can, so that some job is under way at every moment of the change.
    pub(super) fn submit_routine_jobs(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>) {
        let mut askers = Vec::from_iter(self.askers.iter().copied());
        let is_joining = matches!(self.steps.front(), Some(StoryStep::Join(_)));
        if !is_joining {
            if !cx.now.ms().is_multiple_of(DAY_MS) {
                return;
            }
            let drawn = askers[cx.rng.index(askers.len())];
            askers.retain(|member| [CLIENT, drawn].contains(member));
        }
        for member in askers {
            // A simulated host has the memory for two models. So many jobs with more would expire in the queue.
            let choice = if is_joining { 2 } else { usize::MAX };
            let index = cx.rng.index(self.daily_models.len().min(choice));
            if let Some(model) = self.daily_models.iter().nth(index).copied() {
                self.submit_job(shared, cx, member, model);
            }
        }
    }

    /// Once the client cannot pay for a job, the validators that are there vote for a grant.
    pub(super) fn refill_client(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>) {
        let Some(model) = self.daily_models.first().filter(|_| self.askers.contains(&CLIENT))
        else {
            return;
        };
        let balance = shared.newest.balance(&self.accounts[CLIENT].address());
        if balance < job_spec(&shared.newest, *model).max_price {
            self.is_client_out_of_money = true;
        } else if balance > CLIENT_GRANT.share(1, 2) {
            // Less than that may be the refund of a job.
            self.is_client_out_of_money = false;
        }
        if self.is_client_out_of_money {
            let action = Action::Grant { name: operator_name(CLIENT), amount: CLIENT_GRANT };
            self.support(shared, cx, action);
        }
    }

    pub(super) fn crash_now_and_then(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
    ) {
        let firm = cx.rng.index(FIRMS);
        let until_ms = cx.now.ms() + cx.rng.below(DOWNTIME_MS_MAX);
        let is_due = cx.rng.below(CRASH_INTERVAL_MS) < TICK_MS;
        if is_due && until_ms + DAY_MS < YEAR_MS && self.presence[firm] == NodePresence::Running {
            self.stop_node(cx, firm, NodePresence::Restarting { until_ms });
            Milestone::Crash.count(&mut shared.checks);
        }
    }
}
