//! Health checks of this node, which `/v1/status`, `/readyz` and the metrics report.
//!
//! A validator earns money by voting in consensus and by taking seats in jobs. Each check belongs to
//! one of the two. The checks only report: where a condition stops the node from voting or taking a
//! seat, as draining does, other code enforces it.
//!
//! - voting: `keys`, `sync`, `peers`, `chain_time`, `clock`, `version`, `registered`, `stake`, `active`, `jail`,
//!   `doppelganger`, `signing`, `turns`, and `signer` on a node with a remote one;
//! - seats: `sandbox`, `models` (the processor can run them), `conformance`, `disk`, `quiesce` (the
//!   node is not draining), `held_slash`, `available`, `registry` and `memory` (the registered models fit),
//!   and `model_files` (the validator has them).
//!   A node with workers has `broker` and `workers` instead of the first three, and also `attested`.
//!
//! Other roles earn nothing. They have only the checks from `sync` to `version`, and `disk`; a seed, which does
//! not follow the chain, has only `disk`.
//!
//! Three further checks are about other nodes, and never keep this one from earning: `jobs` fails if too few
//! validators can run jobs, `validators` names those that do not vote, and `sentries` counts the sentries of a validator that has some.
//!
//! `/readyz` depends only on `sync`, `peers` and the age of the last commit.

use std::collections::BTreeSet;
use std::path::PathBuf;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::ErrorCode;
use palisade_api::amount::format_pal;
use palisade_api::pool::WorkerPool;
use palisade_api::status::{self, CheckScope};
use palisade_api::validators::Joining;
use palisade_executor::{Backend, Capacity, Offer};
use palisade_ledger::State;
use palisade_ledger::staking::{ExitReason, Validator};
use palisade_net::PeerInfo;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Availability;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::{Amount, Height, TimeMs};
use palisade_storage::blobs::capacity_for_models;

use super::model_files::ModelFiles;
use super::presence::SetPresence;
use super::sync_state::SyncReport;
use crate::config::NodeRole;
use crate::history::{ProposerTurns, TURNS_KEPT};
use crate::server::api_state::ApiState;
use crate::server::handlers::validators::{joining, passed_over_seconds};

/// Number of recent blocks at which this node must have voted at least once.
const SIGNING_BLOCKS: u64 = 20;
/// A node that is in sync cannot be this many blocks behind an honest vote of its key.
const WATERMARK_LEAD_MAX: u64 = 1_000;
/// Tolerated lag of our clock, well below the one second at which the node's votes are delayed.
const BEHIND_MS_MAX: i64 = 250;
/// Tolerated lead of our clock, in block intervals. After failed rounds, a block can be this old
/// when it is committed.
const AHEAD_BLOCKS_MAX: i64 = 20;
/// Lower bound of the tolerated lead, for chains with short block intervals.
const AHEAD_MS_MIN: i64 = 10_000;

/// Tolerated lead of the chain's time. No header gets further ahead while the validators' clocks are right.
const CHAIN_TIME_AHEAD_MS_MAX: u64 = 5_000;
/// Number of consecutive missed turns to propose at which the check `turns` fails.
const MISSES_IN_A_ROW: u32 = 3;
/// Age of blocks at their commit from which that check names the clock as a possible cause.
const REPORTED_BLOCK_AGE_MS_MIN: i64 = 1_000;

/// Properties of this host, determined when the node starts.
#[derive(Clone, Debug)]
pub(crate) struct HostInfo {
    /// Isolation tier of the sandbox: `full`, or what this host lacks, such as `no-cgroup`.
    pub(crate) tier: String,
    /// Why the sandbox cannot run jobs; `None` if it can.
    pub(crate) sandbox_error: Option<String>,
    /// Why this processor cannot run models; `None` if it can.
    pub(crate) cpu_error: Option<String>,
    /// The data directory, whose free space is checked.
    pub(crate) data: PathBuf,
}

/// The result of one check.
#[derive(Clone, Debug)]
struct CheckOutcome {
    name: &'static str,
    scope: CheckScope,
    ok: bool,
    /// The error code to report if the check fails. It also selects the hint for the operator.
    code: ErrorCode,
    detail: String,
}

impl CheckOutcome {
    /// Whether it keeps the node from voting or from taking seats. A validator that has missed seats still
    /// gets the next ones, and one with a held slash is called after the others. One that has missed turns still
    /// votes and runs jobs, and may have to wait an hour for the block that clears its check. One that
    /// lacks some models runs the others.
    fn is_blocking(&self) -> bool {
        use ErrorCode::{CheckAttested, CheckHeldSlash, CheckModelsMissing, CheckTurns};
        !self.ok
            && !matches!(
                self.code,
                CheckAttested | CheckHeldSlash | CheckModelsMissing | CheckTurns
            )
    }
}

/// Results of all checks at one moment.
#[derive(Clone, Debug)]
pub(crate) struct HealthReport {
    checks: Vec<CheckOutcome>,
    /// Whether this node has voted at one of the last [`SIGNING_BLOCKS`] blocks.
    pub(crate) signing: bool,
    pub(crate) sync: SyncReport,
    /// `None` on a seed, and while the node catches up.
    pub(crate) presence: Option<SetPresence>,
    /// Whether the node has a peer, or needs none.
    peers_ok: bool,
    role: NodeRole,
}

/// Runs all checks on the state of a snapshot.
pub(crate) fn run_checks(shared: &ApiState, snapshot: &ChainSnapshot) -> HealthReport {
    let set = snapshot.next_validator_set();
    let role = shared.config.node.role;
    let is_member = shared.validator(snapshot).is_some_and(|own| set.get(&own).is_some());
    let is_alone = set.len() == usize::from(is_member) && shared.config.net.sentries.is_empty();
    // A seed's connections are brief.
    let peers_ok = is_alone || role == NodeRole::Seed || !shared.node.network().peers.is_empty();
    let signs = !shared.node.is_checking_for_doppelganger()
        && shared.node.silent_through().is_none()
        && shared.key_folder.signer.as_ref().is_none_or(|signer| signer.problem().is_none());
    let signing = shared.validator(snapshot).filter(|_| signs).is_some_and(|own| {
        let is_own = |key: &PublicKey| snapshot.state.key_holder(key) == Some(own);
        shared
            .node
            .seen_votes()
            .has_voted_since(snapshot.state.start_of_last(SIGNING_BLOCKS), is_own)
    });
    let mut report = HealthReport {
        checks: Vec::new(),
        signing,
        sync: SyncReport::new(shared, snapshot),
        presence: None,
        peers_ok,
        role,
    };
    if role != NodeRole::Validator {
        if role != NodeRole::Seed {
            report.add_chain_checks(shared, snapshot);
            report.add_network_checks(shared, snapshot);
        }
        report.add_disk_check(shared);
        return report;
    }
    report.add_keys_check(shared);
    report.add_chain_checks(shared, snapshot);
    report.add_voting_checks(shared, snapshot);
    let pool = shared.pool.as_ref().map(|pool| pool.status());
    match &pool {
        Some(pool) => report.add_pool_checks(pool),
        None => report.add_sandbox_checks(shared),
    }
    report.add_disk_check(shared);
    report.add_seat_checks(shared, snapshot);
    report.add_registry_check(shared, snapshot);
    report.add_memory_check(shared, snapshot);
    report.add_model_files_check(shared, snapshot);
    pool.iter().for_each(|pool| report.add_attested_check(pool));
    report.add_network_checks(shared, snapshot);
    report
}

impl HealthReport {
    fn add(
        &mut self,
        scope: CheckScope,
        name: &'static str,
        code: ErrorCode,
        ok: bool,
        detail: impl Into<String>,
    ) {
        self.checks.push(CheckOutcome { name, scope, ok, code, detail: detail.into() });
    }

    fn add_keys_check(&mut self, shared: &ApiState) {
        use CheckScope::Votes;
        let has_keys = shared.node.consensus_key().is_some() && shared.node.session_key().is_some();
        let detail = match shared.node.validator_taken_over().filter(|_| !has_keys) {
            Some(_) => "this node's keys are registered, and have yet to take effect",
            None if has_keys => "consensus and session key",
            None => "this node lacks the consensus key or the session key",
        };
        if shared.node.is_replaced() {
            self.add(
                Votes,
                "keys",
                ErrorCode::CheckReplaced,
                false,
                "another host has the validator's newest keys",
            );
        } else {
            self.add(Votes, "keys", ErrorCode::CheckKeys, has_keys, detail);
        }
        if let Some(signer) = &shared.key_folder.signer {
            // Anybody can read the detail, so it does not name the address.
            let failure = signer.problem().map(|problem| problem.title.to_lowercase());
            self.add(
                Votes,
                "signer",
                ErrorCode::CheckSigner,
                failure.is_none(),
                failure.as_deref().unwrap_or("answers"),
            );
        }
    }

    /// Adds the checks of every node that follows the chain.
    fn add_chain_checks(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        use CheckScope::Votes;
        let state = &snapshot.state;
        let is_synced = self.sync.is_synced();
        let (code, detail) = self.sync.describe();
        self.add(Votes, "sync", code, is_synced, detail);
        let peers = shared.node.network().peers.len();
        self.add(Votes, "peers", self.sync.no_peers_code, self.peers_ok, format!("{peers} peers"));
        let (ok, detail) = check_chain_time(state, palisade_clock::wall());
        self.add(Votes, "chain_time", ErrorCode::CheckChainTime, ok, detail);
        let offset = shared.history.clock_offset_ms();
        let (ok, detail) =
            check_clock(offset, self.sync.block_ms, is_synced && !state.is_time_lagging());
        self.add(Votes, "clock", ErrorCode::CheckClock, ok, detail);
        let (ok, detail) =
            check_version(&shared.node.network().peers, shared.reachable_protocol(state));
        self.add(Votes, "version", ErrorCode::CheckVersion, ok, detail);
    }

    fn add_network_checks(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        use CheckScope::Network;
        let missing = shared.validator_shortage(snapshot, &self.sync, None);
        let detail = match &missing {
            Some(missing) => format!("no job can run: {missing}"),
            None if self.sync.is_synced() => "enough validators can run jobs".to_owned(),
            None => "not known until this node is in sync".to_owned(),
        };
        self.add(Network, "jobs", ErrorCode::CheckJobs, missing.is_none(), detail);
        self.presence = SetPresence::observe(shared, snapshot, &self.sync);
        let (ok, detail) = match &self.presence {
            Some(presence) => (presence.is_ok(), presence.describe()),
            None => (true, "not known until this node is in sync".to_owned()),
        };
        self.add(Network, "validators", ErrorCode::CheckValidators, ok, detail);
        // A sentry may be listed with several addresses, each of which ends in its peer id.
        let addresses = shared.config.net.sentries.iter();
        let ids: BTreeSet<_> = addresses.filter_map(|it| it.rsplit('/').next()).collect();
        if !ids.is_empty() {
            let connected =
                shared.node.network().peers.iter().filter(|it| it.is_own_sentry).count();
            let detail = format!("{connected} of {} sentries are connected", ids.len());
            self.add(
                Network,
                "sentries",
                ErrorCode::CheckSentryLost,
                connected >= ids.len(),
                detail,
            );
        }
    }

    fn add_voting_checks(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        use CheckScope::Votes;
        let state = &snapshot.state;
        let own = shared
            .registered_validator(snapshot)
            .and_then(|id| Some((id, state.validators.get(&id)?)));
        let detail = match own {
            Some(_) => "session key on the chain",
            None => "this node's session key is not on the chain",
        };
        self.add(Votes, "registered", ErrorCode::CheckRegistered, own.is_some(), detail);
        if let Some((id, validator)) = own {
            self.add_validator_checks(shared, snapshot, &id, validator);
        }
        let (code, ok, detail) = match shared.node.silent_through() {
            Some(height) => {
                // A new node adopts its signer's watermark and asks for nothing below it, so it gets no refusal.
                let is_ahead = shared.key_folder.signer.is_some()
                    && self.sync.is_synced()
                    && self.sync.is_commit_fresh()
                    && height > snapshot.height.plus(WATERMARK_LEAD_MAX);
                let code =
                    if is_ahead { ErrorCode::CheckSignerAhead } else { ErrorCode::CheckWatermark };
                (code, false, format!("signs nothing up to height {height}"))
            }
            None if self.signing => {
                (ErrorCode::CheckSigning, true, format!("last {SIGNING_BLOCKS} blocks"))
            }
            None => (ErrorCode::CheckSigning, false, "this node is not voting".to_owned()),
        };
        self.add(Votes, "signing", code, ok, detail);
        let turns = own.map(|(id, _)| shared.history.turns(&id)).unwrap_or_default();
        let wait_seconds = own.map_or(0, |(id, row)| passed_over_seconds(&id, row, state));
        let (ok, detail) = check_turns(turns, shared.history.clock_offset_ms(), wait_seconds);
        self.add(Votes, "turns", ErrorCode::CheckTurns, ok, detail);
    }

    /// Adds the voting checks that apply only to a registered validator.
    fn add_validator_checks(
        &mut self,
        shared: &ApiState,
        snapshot: &ChainSnapshot,
        id: &ValidatorId,
        validator: &Validator,
    ) {
        use CheckScope::Votes;
        let eligible = snapshot.state.params().eligible_stake(validator.bond);
        let has_exited = validator.exit.is_some();
        let state_name = snapshot.state.state_name(id, validator);
        let removal = removal(&snapshot.state, validator);
        let code_or =
            |usual| removal.as_ref().map_or(stake_error_code(state_name, usual), |it| it.0);
        let code = code_or(ErrorCode::CheckStake);
        let (is_enough, detail) = if let Some((_, detail)) = &removal {
            (false, detail.clone())
        } else if state_name == "waiting" {
            let least = snapshot.next_validator_set().members().iter().map(|it| it.power).min();
            let least = format_pal(least.unwrap_or(0));
            (false, format!("waiting: the set is full, and its smallest member has {least}"))
        } else {
            let bond = format_pal(validator.bond.0);
            let detail = match state_name {
                "bond_too_low" => {
                    let minimum = format_pal(snapshot.state.params().self_bond_min.0);
                    format!("{bond} bonded, which is less than half of the minimum of {minimum}")
                }
                _ => format!("{bond} bonded"),
            };
            (eligible > Amount::ZERO && !has_exited, detail)
        };
        self.add(Votes, "stake", code, is_enough, detail);
        let is_active = validator.active_stake > Amount::ZERO && !has_exited;
        let models = joining(id, validator, &snapshot.state);
        let detail = match models.as_ref().and_then(missing_models) {
            Some(detail) => detail,
            None if has_exited => "no stake is active".to_owned(),
            None => activation_detail(validator, eligible, snapshot.height),
        };
        self.add(Votes, "active", code_or(ErrorCode::CheckActive), is_active, detail);
        match validator.jail.filter(|_| !has_exited) {
            Some(jail) => {
                let detail =
                    format!("jailed for downtime; this node ends that at height {}", jail.until);
                self.add(Votes, "jail", ErrorCode::CheckActive, false, detail);
            }
            None => {
                let is_tombstoned = matches!(validator.exit, Some(ExitReason::Tombstoned(_)));
                self.add(Votes, "jail", ErrorCode::CheckJail, !is_tombstoned, state_name);
            }
        }
        let passed = !shared.node.is_checking_for_doppelganger();
        let detail = match passed {
            true => "no other host signs with this key",
            false => "not signing until others commit ten blocks, or none for a minute",
        };
        self.add(Votes, "doppelganger", ErrorCode::CheckDoppelganger, passed, detail);
    }

    /// Anybody can read the details, so they name no address, path or worker.
    fn add_pool_checks(&mut self, pool: &WorkerPool) {
        use CheckScope::Seats;
        let is_connected = pool.broker_problem.is_none();
        let detail = if is_connected { "connected" } else { "not connected" };
        self.add(Seats, "broker", ErrorCode::CheckBroker, is_connected, detail);
        let ready = pool.workers.iter().filter(|worker| worker.slots > 0).count();
        let detail = format!("{ready} ready, {} refused", pool.refused.len());
        self.add(Seats, "workers", ErrorCode::CheckWorkers, ready > 0, detail);
    }

    /// Judges the pool by its results, and so also finds the faults for which there is no other check.
    fn add_attested_check(&mut self, pool: &WorkerPool) {
        let workers = pool.workers.iter().map(|worker| worker.recent_seats);
        let worst = workers.filter(|seats| seats.failing).max_by_key(|seats| seats.missed);
        let mut detail = format!("the pool {}", pool.recent_seats);
        detail.extend(worst.map(|seats| format!("; one worker {seats}")));
        let ok = !pool.recent_seats.failing && worst.is_none();
        self.add(CheckScope::Seats, "attested", ErrorCode::CheckAttested, ok, detail);
    }

    fn add_sandbox_checks(&mut self, shared: &ApiState) {
        use CheckScope::Seats;
        let error = shared.host.sandbox_error.clone();
        let detail = error.clone().unwrap_or_else(|| format!("tier {}", shared.host.tier));
        self.add(Seats, "sandbox", ErrorCode::CheckSandbox, error.is_none(), detail);
        let error = shared.host.cpu_error.clone();
        let detail = error.clone().unwrap_or_else(|| "this processor can run models".to_owned());
        self.add(Seats, "models", ErrorCode::CheckModels, error.is_none(), detail);
        // Runs wait for the first check, so only a failed one keeps the node from taking seats.
        let engine = shared.node.engine_status();
        let ok = engine.decline_reason().is_none();
        let detail = engine.to_string();
        self.add(Seats, "conformance", ErrorCode::CheckConformance, ok, detail);
    }

    fn add_disk_check(&mut self, shared: &ApiState) {
        use CheckScope::Seats;
        let free = shared.free_disk();
        let reserve = shared.config.storage.reserve;
        // If the free space cannot be determined, the check passes and shows 0 MiB.
        let has_space = free.is_none_or(|free| free.0 >= reserve.0);
        let free_mib = free.map_or(0, |free| free.0 >> 20);
        let detail = format!("{free_mib} MiB free, storage.reserve is {reserve}");
        self.add(Seats, "disk", ErrorCode::CheckDisk, has_space, detail);
    }

    fn add_seat_checks(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        use CheckScope::Seats;
        let draining = shared.is_draining();
        let detail = match (draining, shared.is_drained()) {
            (false, _) => "not draining",
            (true, false) => "draining; do not stop the node yet",
            (true, true) => "drained; the node can be stopped",
        };
        self.add(Seats, "quiesce", ErrorCode::CheckQuiesce, !draining, detail);
        let own = shared.validator(snapshot);
        let state = &snapshot.state;
        let held = own.and_then(|id| state.held_slashes_of(&id).next());
        let detail = held.map_or("none".to_owned(), |(_, slash)| {
            let amount = format_pal(slash.amount.0);
            let held = format!("held until height {} at least", slash.until.height);
            match slash.job() {
                Some(job) => format!(
                    "{amount} for {} in job {job}, {held}; until then it is called last for jobs",
                    slash.offence().name()
                ),
                None => format!("{amount} for double signing, {held}"),
            }
        });
        self.add(Seats, "held_slash", ErrorCode::CheckHeldSlash, held.is_none(), detail);
        // This comes last, so that a cause on this host is reported before its effect on the chain.
        let availability = own.and_then(|id| state.validators.get(&id)).map(|row| row.availability);
        let detail = match availability {
            None => "not registered".to_owned(),
            Some(Availability::Available) => "available on the chain".to_owned(),
            Some(Availability::Unavailable(reason)) => format!("{} on the chain", reason.name()),
            Some(Availability::Silent) => "silent about a seat, until its next report".to_owned(),
        };
        let is_available = availability == Some(Availability::Available);
        self.add(Seats, "available", ErrorCode::CheckAvailable, is_available, detail);
    }

    /// Clients decide the size of the registry, so this check never makes the validator unavailable.
    fn add_registry_check(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        let sizes = || snapshot.state.models.iter().map(|(_, row)| row.model.file_bytes);
        let needed = capacity_for_models(sizes().sum(), sizes().max().unwrap_or(0));
        let capacity = shared.node.storage().blobs().capacity();
        let detail = format!(
            "registered models need {} of {} MiB",
            needed.div_ceil(1 << 20),
            capacity >> 20
        );
        let ok = needed <= capacity || shared.registered_validator(snapshot).is_none();
        self.add(CheckScope::Seats, "registry", ErrorCode::CheckRegistry, ok, detail);
    }

    /// Fails only if no model fits. Anybody can push a long one, and the validator still earns with the others.
    fn add_memory_check(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        let state = &snapshot.state;
        let params = snapshot.state.params();
        let (capacity, subject) = match shared.pool.as_ref().map(Backend::offer) {
            None => (shared.node.capacity(), String::new()),
            Some(Some(Offer { memory_bytes, .. })) => (
                Capacity { memory_bytes, ..Capacity::UNMEASURED },
                format!("the smallest worker has {} MiB, ", memory_bytes >> 20),
            ),
            // The check `workers` reports an empty pool.
            Some(None) => return,
        };
        let longest = capacity.model_bytes_max(params);
        let too_long = state.models.iter().filter(|(_, row)| row.model.file_bytes > longest);
        let too_long = shared.registered_validator(snapshot).map_or(0, |_| too_long.count());
        let mib = longest.min(params.model_bytes_max) >> 20;
        let detail = match too_long {
            0 => format!("{subject}enough for models of up to {mib} MiB"),
            _ => format!(
                "{subject}enough for models of up to {mib} MiB, so no seats for {too_long} of the registered ones"
            ),
        };
        self.add(CheckScope::Seats, "memory", ErrorCode::CheckMemory, longest > 0, detail);
    }

    fn add_model_files_check(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        let stored = shared.node.storage().blobs().held_models();
        let count = |own| ModelFiles::of(&snapshot.state, &own, |root| stored.contains(root));
        let ModelFiles { held, missing } =
            shared.validator(snapshot).map(count).unwrap_or_default();
        let code = if held == 0 { ErrorCode::CheckNoModels } else { ErrorCode::CheckModelsMissing };
        let detail = format!("it has {held} of the chain's {} models", held + missing);
        self.add(CheckScope::Seats, "model_files", code, missing == 0, detail);
    }

    /// Whether all checks for voting pass.
    pub(crate) fn can_vote(&self) -> bool {
        self.passes(CheckScope::Votes)
    }

    /// Whether all checks for taking seats pass.
    pub(crate) fn can_take_seats(&self) -> bool {
        self.passes(CheckScope::Seats)
    }

    fn passes(&self, scope: CheckScope) -> bool {
        let mut checks = self.checks.iter().filter(|check| check.scope == scope);
        self.role == NodeRole::Validator && !checks.any(CheckOutcome::is_blocking)
    }

    /// Whether this node can earn money: it votes and can take seats.
    pub(crate) fn can_earn(&self) -> bool {
        self.can_vote() && self.can_take_seats()
    }

    /// The error code of the first check of this node itself that failed. A slash is held for weeks, so those that keep the
    /// node from working come before it.
    pub(crate) fn first_failure(&self) -> Option<ErrorCode> {
        let own = || self.checks.iter().filter(|check| check.scope != CheckScope::Network);
        let blocking = own().find(|check| check.is_blocking());
        // When all validators start at once, blocks are missing because of their doppelganger checks.
        let doppelganger = own().find(|it| !it.ok && it.code == ErrorCode::CheckDoppelganger);
        let blocking = match blocking {
            Some(check) if self.lacks_only_blocks(check) => doppelganger.or(blocking),
            _ => blocking,
        };
        // The others refuse a node whose member was removed, so it also fails the earlier checks.
        let removed = [ErrorCode::CheckExpelled, ErrorCode::CheckRightEnded];
        let removal = own().find(|check| !check.ok && removed.contains(&check.code));
        removal.or(blocking).or_else(|| own().find(|check| !check.ok)).map(|check| check.code)
    }

    /// Whether a check fails because nobody commits blocks, and not because this node is behind or has no peers.
    fn lacks_only_blocks(&self, check: &CheckOutcome) -> bool {
        let is_stalled = check.code == ErrorCode::CheckCommitAge;
        let is_new_chain = check.code == ErrorCode::CheckSync && self.sync.awaits_first_block();
        is_stalled || (is_new_chain && self.peers_ok)
    }

    /// All checks as `/v1/status` lists them.
    pub(crate) fn rows(&self) -> Vec<status::Check> {
        let row = |check: &CheckOutcome| status::Check {
            check: check.name.to_owned(),
            scope: check.scope,
            ok: check.ok,
            code: (!check.ok).then_some(check.code),
            detail: check.detail.clone(),
            fix: (!check.ok).then(|| check.code.info().hint.to_owned()),
        };
        self.checks.iter().map(row).collect()
    }

    /// Scope, name and result of each check, for the metrics.
    pub(crate) fn results(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        self.checks.iter().map(|check| (check.scope.name(), check.name, check.ok))
    }

    /// Names of the checks that keep `/readyz` from returning 200.
    pub(crate) fn failed_readiness_checks(&self) -> Vec<String> {
        let all = [
            ("sync", self.sync.is_synced()),
            ("commit_age", self.sync.is_commit_fresh()),
            ("peers", self.peers_ok),
        ];
        all.into_iter().filter(|(_, ok)| !ok).map(|(name, _)| name.to_owned()).collect()
    }
}

/// Returns whether the chain's time is not ahead of `clock`, and a description. The time of a genesis may lie
/// in the future.
fn check_chain_time(state: &State, clock: TimeMs) -> (bool, String) {
    let ahead_ms = state.head().time_ms.saturating_sub(clock).0;
    if state.height() > Height::ZERO && ahead_ms > CHAIN_TIME_AHEAD_MS_MAX {
        (false, format!("the chain's time is {} s ahead of this clock", ahead_ms / 1_000))
    } else if state.is_time_lagging() {
        (true, "catches up after a halt; jobs wait until then".to_owned())
    } else {
        (true, "not ahead of this clock".to_owned())
    }
}

/// The error code and the description for a validator that has left the set because of its membership.
fn removal(state: &State, validator: &Validator) -> Option<(ErrorCode, String)> {
    let name = validator.member.as_ref().filter(|_| validator.exit == Some(ExitReason::Removed))?;
    Some(match state.members.get(name) {
        None => (ErrorCode::CheckExpelled, format!("{name} is no longer a member")),
        Some(member) if member.account != validator.operator => {
            (ErrorCode::CheckRightEnded, format!("{name} has another account now"))
        }
        Some(_) => (ErrorCode::CheckRightEnded, format!("the validator of {name} was removed")),
    })
}

/// The error code of a failed stake check: normally `code`. A validator that has left for good
/// (`gone`) or is `tombstoned` gets a different code, because bonding more stake would not help it.
fn stake_error_code(state_name: &str, code: ErrorCode) -> ErrorCode {
    match state_name {
        "gone" => ErrorCode::CheckLeft,
        "tombstoned" => ErrorCode::CheckJail,
        _ => code,
    }
}

/// Describes the models for which the activation of a member's validator waits; `None` if it has all.
fn missing_models(joining: &Joining) -> Option<String> {
    let Joining { models_held, models_needed, bytes_held, bytes_needed, .. } = *joining;
    (models_held < models_needed).then(|| {
        format!(
            "fetches the chain's models first: it holds {models_held} of {models_needed} ({} of {} MiB)",
            bytes_held >> 20,
            bytes_needed.div_ceil(1 << 20)
        )
    })
}

/// Describes how much of a validator's `eligible` stake has voting power, and when the rest gets it.
/// Stake becomes active through a heartbeat, a transaction that proves that the node is running.
fn activation_detail(row: &Validator, eligible: Amount, height: Height) -> String {
    let active = format_pal(row.active_stake.0);
    let all = format_pal(eligible.0);
    if eligible == Amount::ZERO {
        "no stake is active, because the bond is too low".to_owned()
    } else if row.active_stake == eligible && eligible == row.bond {
        format!("all of {all} is active")
    } else if row.active_stake == eligible {
        format!("has a voting power of {active}, like every member")
    } else if row.active_from > height {
        let from = row.active_from;
        format!("{active} of {all} is active; this node activates the rest at height {from}")
    } else {
        format!("{active} of {all} is active until a block includes this node's heartbeat")
    }
}

/// Returns whether our clock agrees with the validators' clocks, and a description.
///
/// A node delays its vote while the time of a block is more than one second ahead of its clock.
/// `offset_ms` is the time in a header minus our clock when the block was committed, as the median
/// of the newest blocks. Unless `is_current`, headers are old, so only a lag is reported.
fn check_clock(offset_ms: i64, block_interval_ms: u64, is_current: bool) -> (bool, String) {
    let interval = i64::try_from(block_interval_ms).unwrap_or(i64::MAX);
    let ahead_max = interval.saturating_mul(AHEAD_BLOCKS_MAX).max(AHEAD_MS_MIN);
    let behind = offset_ms > BEHIND_MS_MAX;
    let ahead = is_current && offset_ms < -ahead_max;
    let detail = match (behind, ahead) {
        (true, _) => format!("{offset_ms} ms behind the newest header"),
        (_, true) => format!("{} ms ahead of a fresh header", offset_ms.saturating_neg()),
        _ => "agrees with the validators".to_owned(),
    };
    (!behind && !ahead, detail)
}

/// Returns whether a validator gets its blocks committed, and a description. It fails after three misses in a
/// row, and while it keeps missing half of its turns. The offset is that of [`check_clock`], which
/// cannot tell a clock that is a few seconds ahead from slow rounds. `wait_seconds` is for how much longer the
/// validator is passed over.
fn check_turns(turns: ProposerTurns, offset_ms: i64, wait_seconds: u64) -> (bool, String) {
    let newest = turns.missed_of_last(MISSES_IN_A_ROW);
    let missed = turns.missed_of_last(TURNS_KEPT);
    // Old misses alone do not fail the check, so it passes soon after their cause is gone.
    let ok = newest < MISSES_IN_A_ROW && (newest == 0 || missed < TURNS_KEPT / 2);
    let mut detail = format!("missed {missed} of its last {} turns while it voted", turns.count);
    if wait_seconds > 0 {
        detail += &format!("; proposes again in {} min", wait_seconds.div_ceil(60));
    }
    // A block is always a little old when it is committed, which says nothing against the clock.
    if !ok && offset_ms <= -REPORTED_BLOCK_AGE_MS_MIN {
        let seconds = offset_ms.unsigned_abs() / 1_000;
        detail += &format!("; by this clock, blocks are {seconds} s old when they are committed");
    }
    (ok, detail)
}

/// Returns whether a node that can follow the protocol `own` is recent enough, and a description. Agent
/// names are unverified, so the check fails only if more than half of the validator peers report a newer one.
fn check_version(peers: &[PeerInfo], own: u32) -> (bool, String) {
    let validators = peers.iter().filter(|peer| peer.validator.is_some());
    let theirs: Vec<u32> = validators.filter_map(|peer| protocol_of(&peer.agent)).collect();
    compare_protocols(own, &theirs)
}

fn compare_protocols(own: u32, theirs: &[u32]) -> (bool, String) {
    let newer = theirs.iter().filter(|protocol| **protocol > own).count();
    let detail = format!(
        "{newer} of {} validators among the peers have a protocol after {own}",
        theirs.len()
    );
    (newer * 2 <= theirs.len(), detail)
}

/// The protocol in an agent name, such as 3 for `palisade/0.3.0 protocol/3`.
fn protocol_of(agent: &str) -> Option<u32> {
    agent.split_once(" protocol/")?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::block::Body;
    use palisade_protocol::genesis::Genesis;
    use palisade_protocol::params::Access;

    use super::*;
    use crate::server::test_chain;

    #[test]
    fn a_chain_time_that_lags_after_a_halt_is_explained_and_one_that_leads_fails() {
        let genesis = Genesis { protocol: 2, ..test_chain::genesis(Access::Members, 4) };
        let next = |state: &State, clock| test_chain::apply_at(state, &Body(Vec::new()), clock);
        let running = next(&State::genesis(&genesis).unwrap(), TimeMs(9_000));
        let described = |ok, detail: &str| (ok, detail.to_owned());
        assert_eq!(
            check_chain_time(&running, TimeMs(9_000)),
            described(true, "not ahead of this clock")
        );
        assert_eq!(
            check_chain_time(&running, TimeMs(1_000)),
            described(false, "the chain's time is 8 s ahead of this clock")
        );
        let after_a_day = TimeMs(86_400_000);
        assert_eq!(
            check_chain_time(&next(&running, after_a_day), after_a_day),
            described(true, "catches up after a halt; jobs wait until then")
        );
    }

    /// Goal: for each cause of too little stake, the hint names a remedy that works.
    #[test]
    fn too_little_stake_has_a_remedy_for_each_cause() {
        let remedy = |state_name| stake_error_code(state_name, ErrorCode::CheckStake).info().hint;
        assert!(remedy("bond_too_low").contains("palisade validator bond"));
        assert!(remedy("gone").contains("palisade --home NEW"));
        assert!(remedy("tombstoned").contains("palisade status --validator"));
    }

    #[test]
    fn a_held_slash_does_not_keep_a_validator_from_its_work() {
        let failed = |code| CheckOutcome {
            name: "",
            scope: CheckScope::Seats,
            ok: false,
            code,
            detail: String::new(),
        };
        assert!(!failed(ErrorCode::CheckHeldSlash).is_blocking());
        assert!(failed(ErrorCode::CheckAvailable).is_blocking());
    }

    #[test]
    fn the_doppelganger_check_is_named_as_the_cause_of_missing_blocks() {
        use ErrorCode::{CheckCommitAge, CheckDoppelganger, CheckPeers, CheckSigning, CheckSync};
        let reason = |highest: u64, codes: [ErrorCode; 2]| {
            let mut report = HealthReport {
                checks: Vec::new(),
                signing: false,
                sync: SyncReport::without_blocks(Height(highest)),
                presence: None,
                peers_ok: true,
                role: NodeRole::Validator,
            };
            for code in codes {
                report.add(CheckScope::Votes, "", code, false, "");
            }
            report.first_failure().unwrap()
        };
        assert_eq!(reason(9, [CheckCommitAge, CheckDoppelganger]), CheckDoppelganger);
        assert_eq!(reason(9, [CheckCommitAge, CheckSigning]), CheckCommitAge);
        assert_eq!(reason(0, [CheckSync, CheckDoppelganger]), CheckDoppelganger);
        // The check does not end while the node catches up, or has no peers.
        assert_eq!(reason(9, [CheckSync, CheckDoppelganger]), CheckSync);
        assert_eq!(reason(9, [CheckPeers, CheckDoppelganger]), CheckPeers);
    }

    #[test]
    fn clock_lag_and_lead_are_distinguished() {
        assert!(check_clock(0, 500, true).0);
        assert!(check_clock(-900, 500, true).0, "a block takes a while to be decided");
        let (ok, detail) = check_clock(400, 500, true);
        assert!(!ok && detail.contains("behind"), "{detail}");
        let (ok, detail) = check_clock(-60_000, 500, true);
        assert!(!ok && detail.contains("ahead"), "{detail}");
        // While a node catches up, blocks are old and say nothing about its clock.
        assert!(check_clock(-86_400_000, 500, false).0);
        assert!(!check_clock(1_000, 500, false).0);
        assert!(check_clock(i64::MIN, u64::MAX, false).0);
    }

    #[test]
    fn a_few_missed_turns_are_tolerated() {
        let is_ok = |oldest_first: &str| {
            let turns =
                oldest_first.chars().fold(ProposerTurns::default(), |it, c| it.with_turn(c == 'x'));
            check_turns(turns, 0, 0).0
        };
        for (turns, expected) in [
            ("", true),
            ("..xx.xx", true),
            ("....xxx", false),
            ("xxx.", true),
            ("x.x.x.x.x.x.x.x.x.x.", false),
            ("xxxxxxxxxxxxxxxxxx..", false),
            ("xxxxxxxxxxxxxxxxx...", true),
        ] {
            assert_eq!(is_ok(turns), expected, "{turns}");
        }
    }

    #[test]
    fn a_validator_that_is_passed_over_can_earn_and_is_told_when_it_proposes_again() {
        let turns = ProposerTurns::default().with_turn(true).with_turn(true).with_turn(true);
        let (ok, detail) = check_turns(turns, -300, 61);
        assert!(!ok);
        assert_eq!(detail, "missed 3 of its last 3 turns while it voted; proposes again in 2 min");
        let check = CheckOutcome {
            name: "turns",
            scope: CheckScope::Votes,
            ok,
            code: ErrorCode::CheckTurns,
            detail,
        };
        assert!(!check.is_blocking());
        assert!(!check_turns(turns, -300, 0).1.contains("proposes again"));
    }

    #[test]
    fn minority_of_newer_releases_is_ignored() {
        assert!(compare_protocols(0, &[]).0);
        assert!(compare_protocols(0, &[0, 0, 9]).0);
        assert!(compare_protocols(1, &[0, 0, 0]).0);
        assert!(!compare_protocols(0, &[1, 1, 0]).0);
        assert_eq!(protocol_of("palisade/0.1.0 protocol/3"), Some(3));
        assert_eq!(protocol_of("palisade/x"), None);
        assert_eq!(protocol_of("other/3"), None);
    }
}
