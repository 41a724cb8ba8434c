//! The simulated users of the chain: clients, members, validator operators and reporters of evidence.
//!
//! They are driven by timers (`timer`). Each action of the `Scenario` has a timer, and a periodic
//! tick resends transactions and checks whether the run can end. Users read the newest state of any
//! node and submit their transactions to random nodes.

mod evidence;
mod governance;
mod jobs;
mod members;
mod operators;
pub(super) mod upgrade;

use palisade_ledger::State;
use palisade_ledger::staking::{ExitReason, Validator};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Availability;
use palisade_protocol::limits::NONCE_AHEAD_MAX;
use palisade_protocol::tx::{Transfer, TxBody};
use palisade_protocol::units::Amount;

use super::cluster_state::ClusterState;
use super::scenario::{BURST_CLIENTS, CLIENTS, ScenarioAction, ScenarioJobKind, TICK_INTERVAL_MS};
use super::wallet::SimulatedWallet;
use super::wire;
use crate::app::AppContext;
use crate::keys::{KeyPurpose, Keyring};
use evidence::DelayedReport;
use jobs::PlannedJob;

/// The account that pushes models which it never uploads.
const SQUATTER: usize = CLIENTS;
/// The account that reports evidence.
const REPORTER: usize = CLIENTS + 1;
/// The first of the `BURST_CLIENTS` accounts that submit many jobs at once.
const BURST_FIRST: usize = CLIENTS + 2;
/// The account that owns more than all validators have bonded. It can register a validator whose
/// node never runs.
const RICH_CLIENT: usize = BURST_FIRST + BURST_CLIENTS;

/// Longest time after GST (global stabilisation time) that a run waits to reach
/// `Scenario::min_height`.
const MIN_HEIGHT_WAIT_MS: u64 = 45_000;
/// Time that a run waits for the punishment of a proved offence once the clients are idle.
const PUNISHMENT_WAIT_MS: u64 = 10_000;
/// A report counts as recent for this many blocks.
const RECENT_REPORT_BLOCKS: u64 = 8;
/// Time after GST in which the validator set still changes, in profiles where it does.
const SET_CHANGES_MS: u64 = 3_000;
/// Timer token of the periodic tick. Token 0 starts the clients, and token `i + 1` performs action
/// `i` of the scenario.
const TICK: u64 = 1 << 40;

#[derive(Debug)]
pub(super) struct Clients {
    wallets: Vec<SimulatedWallet>,
    /// The operator's wallet of each member of the first validator set.
    operators: Vec<SimulatedWallet>,
    delayed_reports: Vec<DelayedReport>,
    planned_jobs: Vec<PlannedJob>,
    /// Scenario actions whose timer has not fired yet.
    actions_left: usize,
    /// Virtual time in milliseconds since which no transaction or job has been open.
    idle_since: Option<u64>,
}

impl Clients {
    /// Number of client accounts.
    pub(super) const ACCOUNTS: usize = RICH_CLIENT + 1;
    /// The account that owns more than all validators have bonded.
    pub(super) const RICH: usize = RICH_CLIENT;

    pub(super) fn new(keys: &Keyring, members: usize, actions: usize) -> Self {
        let wallet = |purpose| move |index| SimulatedWallet::new(keys.secret(purpose, index));
        Self {
            wallets: (0..Self::ACCOUNTS).map(wallet(KeyPurpose::Client)).collect(),
            operators: (0..members).map(wallet(KeyPurpose::Operator)).collect(),
            delayed_reports: Vec::new(),
            planned_jobs: Vec::new(),
            actions_left: actions,
            idle_since: None,
        }
    }

    /// Whether all transactions have been submitted, and each is in a block or has been given up.
    fn are_done(&mut self, state: &State) -> bool {
        let idle = |wallet: &mut SimulatedWallet| wallet.waiting(state).is_empty();
        self.actions_left == 0
            && self.planned_jobs.is_empty()
            && self.delayed_reports.iter().all(DelayedReport::is_done)
            && self.wallets.iter_mut().all(idle)
            && self.operators.iter_mut().all(idle)
    }

    pub(super) const fn restart_idle_time(&mut self) {
        self.idle_since = None;
    }
}

/// Handles a client timer. `TICK` describes the tokens.
pub(super) fn timer(shared: &mut ClusterState, cx: &mut AppContext<'_>, token: u64) {
    match token {
        0 => {
            for (index, (at, _)) in shared.facts.scenario.actions.iter().enumerate() {
                cx.client_timer_after(*at, index as u64 + 1);
            }
            cx.client_timer_after(TICK_INTERVAL_MS, TICK);
        }
        TICK => {
            tick(shared, cx);
            shared.is_done = is_done(shared, cx);
            cx.client_timer_after(TICK_INTERVAL_MS, TICK);
        }
        token => {
            let index = usize::try_from(token - 1).unwrap_or(usize::MAX);
            if let Some((_, action)) = shared.facts.scenario.actions.get(index).copied() {
                shared.clients.actions_left -= 1;
                perform_action(shared, cx, action);
            }
        }
    }
}

/// Submits the jobs whose models have become ready. In some runs, accounts also change the validator set
/// and govern at each height.
pub(super) fn height_committed(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    members::follow_operator_keys(shared, cx);
    jobs::submit_planned(shared, cx);
    let until = shared.facts.gst_ms + SET_CHANGES_MS;
    if cx.plan.sets_change && cx.now.ms() < until {
        operators::change_stakes(shared, cx);
    }
    if shared.newest.height().0 < governance::last_height(cx.plan) {
        governance::act(shared, cx);
    }
    upgrade::act(shared, cx);
}

/// Sends due evidence, cancels jobs, removes models, and resends the transactions that
/// are not in a block yet.
fn tick(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    evidence::send_due_reports(shared, cx);
    if shared.facts.collusion.is_none() {
        jobs::cancel_queued_job(shared, cx);
        jobs::remove_model_in_use(shared, cx);
    }
    let state = shared.newest.clone();
    let clients = &mut shared.clients;
    for wallet in clients.wallets.iter_mut().chain(&mut clients.operators) {
        // An expulsion makes transactions invalid for good, and the run would wait until they expire.
        if shared.facts.membership.is_some() {
            wallet.give_up_if_refused(&state);
        }
        for bytes in wallet.waiting(&state) {
            submit(cx, &bytes);
        }
    }
}

/// Whether the run can end. GST must have passed, the clients must have finished, no job or slash may be
/// open, and no honest validator silent. The run also waits, for a limited time each,
/// until the chain reaches `Scenario::min_height` and until all proved offences are punished.
fn is_done(shared: &mut ClusterState, cx: &AppContext<'_>) -> bool {
    let state = shared.newest.clone();
    let now = cx.now.ms();
    let gst = shared.facts.gst_ms;
    let idle = shared.clients.are_done(&state)
        && !state.has_work()
        && state.held_slashes.is_empty()
        && silent_honest_validators(shared).is_empty()
        && (state.height().0 >= shared.facts.scenario.min_height
            || now >= gst + MIN_HEIGHT_WAIT_MS)
        && now >= gst;
    if !idle {
        shared.clients.idle_since = None;
        return false;
    }
    let since = *shared.clients.idle_since.get_or_insert(now);
    let are_punished = shared.facts.proven_offences().all(|proof| {
        let row = state.validators.get(&proof.validator);
        proof.late || row.is_some_and(|row| matches!(row.exit, Some(ExitReason::Tombstoned(_))))
    });
    are_punished || now >= since + PUNISHMENT_WAIT_MS
}

/// Those that are silent although they should have reported. With clocks that differ, turns are missed at nearly
/// every height, so one that has just reported and then missed a turn again does not count.
fn silent_honest_validators(shared: &ClusterState) -> Vec<ValidatorId> {
    let recent = shared.newest.height().minus(RECENT_REPORT_BLOCKS);
    let has_missed_again = |row: &Validator| {
        let last = row.last_report.zip(row.absence);
        last.is_some_and(|(report, absence)| {
            (recent..=absence.last_miss).contains(&report.included)
        })
    };
    let silent = shared.newest.validators.iter().filter(|(_, row)| {
        row.availability == Availability::Silent && row.is_active() && !has_missed_again(row)
    });
    silent.map(|(id, _)| *id).filter(|id| shared.facts.is_honest(id)).collect()
}

/// Describes the jobs, transactions and actions for which the run still waits.
pub(super) fn describe_unfinished(shared: &ClusterState) -> String {
    let state = &shared.newest;
    let jobs = state.live_jobs().filter_map(|job| {
        let head = state.jobs.get(&job)?;
        Some(format!("job {job} {:?} until {}", head.phase, head.due))
    });
    let clients = &shared.clients;
    let wallets = clients.wallets.iter().chain(&clients.operators);
    let pending_txs = wallets.filter_map(|wallet| wallet.describe_oldest_pending(state));
    let reports = clients.delayed_reports.iter().filter(|report| !report.is_done()).count();
    let mut parts: Vec<String> = jobs.chain(pending_txs).collect();
    parts.extend(silent_honest_validators(shared).iter().map(|id| format!("{id} is silent")));
    parts.push(format!(
        "{} actions and {reports} reports left at {}",
        clients.actions_left,
        state.height()
    ));
    parts.join(", ")
}

/// Submits a transaction to a random node.
fn submit(cx: &mut AppContext<'_>, tx: &[u8]) {
    let nodes = cx.plan.nodes();
    let to = cx.rng.index(nodes);
    cx.submit(to, wire::tx(tx));
}

fn perform_action(shared: &mut ClusterState, cx: &mut AppContext<'_>, action: ScenarioAction) {
    cx.log(|| format!("client {action:?}"));
    match action {
        ScenarioAction::Transfer { client } => transfer(shared, cx, client),
        ScenarioAction::Job { client, kind } => jobs::request_job(shared, cx, client, kind),
        ScenarioAction::Spam { client } => spam(shared, cx, client),
        ScenarioAction::Burst { each } => {
            for client in BURST_FIRST..RICH_CLIENT {
                (0..each)
                    .for_each(|_| jobs::request_job(shared, cx, client, ScenarioJobKind::Plain));
            }
        }
        ScenarioAction::UnservableJobs { client, jobs } => {
            for number in 0..jobs {
                let kinds = [ScenarioJobKind::Endless, ScenarioJobKind::HiddenInput];
                jobs::request_job(shared, cx, client, kinds[number % kinds.len()]);
            }
        }
        ScenarioAction::Squat { models } => jobs::squat(shared, cx, models),
        ScenarioAction::RegisterWithoutNode => operators::register_without_node(shared, cx),
        ScenarioAction::Bond { member, pal } => operators::bond(shared, cx, member, pal),
        ScenarioAction::Unbond { member, permille } => {
            operators::unbond(shared, cx, member, permille)
        }
        ScenarioAction::RotateKey { member } => operators::rotate_key(shared, cx, member),
        ScenarioAction::MembersAct => members::act(shared, cx),
        ScenarioAction::ForgedEvidence { member } => evidence::report_forged(shared, cx, member),
        ScenarioAction::DelayedEvidence { member, wait_blocks } => {
            evidence::schedule_report(shared, cx, member, wait_blocks)
        }
    }
}

/// Signs a transaction of `client` with a random extra fee and submits it. `tick` resends it until
/// it is in a block or expires. Does nothing if the wallet lacks funds or has too many pending
/// transactions.
fn send(shared: &mut ClusterState, cx: &mut AppContext<'_>, client: usize, body: TxBody) {
    let extra = Amount(cx.rng.below(2_000));
    let state = &shared.newest;
    let wallet = shared.clients.wallets.get_mut(client);
    if let Some(bytes) = wallet.and_then(|wallet| wallet.sign(state, extra, body)) {
        submit(cx, &bytes);
    }
}

/// Submits a transaction that mempools may refuse, so `tick` does not resend it. Three copies go to
/// random nodes, because a node may be down.
fn send_without_retry(
    shared: &mut ClusterState,
    cx: &mut AppContext<'_>,
    client: usize,
    body: TxBody,
) {
    let state = &shared.newest;
    let wallet = &mut shared.clients.wallets[client];
    let nonce = wallet.next_nonce(state);
    let bytes = wallet.sign_at(state, nonce, Amount(500), body);
    for _ in 0..3 {
        submit(cx, &bytes);
    }
}

fn transfer_body(shared: &ClusterState, cx: &mut AppContext<'_>, max: Amount) -> TxBody {
    let to = cx.rng.index(CLIENTS);
    let to = shared.clients.wallets[to].address();
    let amount = Amount(1 + cx.rng.below(max.0));
    TxBody::Transfer(Transfer { to, amount })
}

/// Submits a transfer. 15 % of the transfers exceed the client's balance.
fn transfer(shared: &mut ClusterState, cx: &mut AppContext<'_>, client: usize) {
    if cx.rng.chance_permille(150) {
        let amount = Amount::pal(1_000_000);
        let to = shared.clients.wallets[SQUATTER].address();
        return send_without_retry(shared, cx, client, TxBody::Transfer(Transfer { to, amount }));
    }
    let body = transfer_body(shared, cx, Amount::pal(2));
    send(shared, cx, client, body);
}

/// Submits 30 transfers at once, with reused and future nonces. Some exceed the client's balance,
/// and some nonces lie beyond the mempool's limit.
fn spam(shared: &mut ClusterState, cx: &mut AppContext<'_>, client: usize) {
    for _ in 0..30 {
        let body = transfer_body(shared, cx, Amount::pal(60));
        let ahead = cx.rng.below(24);
        let state = &shared.newest;
        let wallet = &mut shared.clients.wallets[client];
        let nonce = wallet.next_nonce(state) + ahead + if ahead > 16 { NONCE_AHEAD_MAX } else { 0 };
        let bytes = wallet.sign_at(state, nonce, Amount(ahead * 50), body);
        submit(cx, &bytes);
    }
}
