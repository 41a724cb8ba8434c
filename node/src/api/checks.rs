//! Health checks of this node: whether it can vote and take seats in the committees of jobs, and
//! which check fails otherwise.
//! `status`, `/readyz` and the metrics all use this table.
//!
//! Checks for voting: keys, sync, peers, clock, version, registered, stake, active, jail,
//! doppelganger, signing. Checks for seats: sandbox, models, seat_bond, disk, quiesce.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use actors::snapshot::ChainSnapshot;
use protocol::keys::PublicKey;
use protocol::units::Height;
use serde_json::{Value, json};
use storage::disk;

use super::api_state::ApiState;
use super::peer_checks;
use super::sync_state::SyncReport;
use crate::amount::format_pal;
use crate::problem::find_error_code;

/// Number of last blocks that are searched for a signature of this node.
const SIGNING_BLOCKS: usize = 20;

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

/// What a failing check prevents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckScope {
    Votes,
    Seats,
}

impl CheckScope {
    const fn name(self) -> &'static str {
        match self {
            Self::Votes => "votes",
            Self::Seats => "seats",
        }
    }
}

#[derive(Clone, Debug)]
struct Check {
    name: &'static str,
    scope: CheckScope,
    ok: bool,
    code: &'static str,
    detail: String,
}

/// Results of all checks at one moment.
#[derive(Clone, Debug)]
pub(crate) struct HealthReport {
    checks: Vec<Check>,
    /// Whether one of the last blocks is signed by this node.
    pub(crate) signing: bool,
    pub(super) sync: SyncReport,
    peers_ok: bool,
}

/// Runs all checks on the state of a snapshot.
pub(crate) fn run_checks(shared: &ApiState, snapshot: &ChainSnapshot) -> HealthReport {
    let set = snapshot.next_validator_set();
    let is_only_validator = set.len() <= 1;
    let peers_ok = is_only_validator || !shared.node.network().peers.is_empty();
    let signing = shared.validator(snapshot).is_some_and(|own| {
        let is_own = |key: &PublicKey| snapshot.state.key_holder(key) == Some(own);
        shared.history.signed_recently(is_own, SIGNING_BLOCKS)
    });
    let mut report = HealthReport {
        checks: Vec::new(),
        signing,
        sync: SyncReport::new(shared, snapshot),
        peers_ok,
    };
    report.add_voting_checks(shared, snapshot);
    report.add_seat_checks(shared, snapshot);
    report
}

impl HealthReport {
    fn add(
        &mut self,
        scope: CheckScope,
        name: &'static str,
        code: &'static str,
        ok: bool,
        detail: impl Into<String>,
    ) {
        self.checks.push(Check {
            name,
            scope,
            ok,
            code,
            detail: detail.into(),
        });
    }

    fn add_voting_checks(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        use CheckScope::Votes;
        let state = &snapshot.state;
        let min = state.params().self_bond_min;
        let has_keys = shared.node.consensus_key().is_some() && shared.node.session_key().is_some();
        self.add(
            Votes,
            "keys",
            "check.keys",
            has_keys,
            "consensus and session key",
        );
        let (is_synced, (code, detail)) = (self.sync.is_synced(), self.sync.describe());
        self.add(Votes, "sync", code, is_synced, detail);
        let peers = shared.node.network().peers.len();
        self.add(
            Votes,
            "peers",
            "check.peers",
            self.peers_ok,
            format!("{peers} peers"),
        );
        let offset = shared.history.clock_offset_ms();
        let (ok, detail) = peer_checks::check_clock(offset, self.sync.block_ms, is_synced);
        self.add(Votes, "clock", "check.clock", ok, detail);
        let (ok, detail) = peer_checks::check_version(&shared.node.network().peers);
        self.add(Votes, "version", "check.version", ok, detail);
        let own = shared
            .validator(snapshot)
            .and_then(|id| state.validators.get(&id));
        self.add(
            Votes,
            "registered",
            "check.registered",
            own.is_some(),
            "session key on the chain",
        );
        let Some(row) = own else {
            self.add(
                Votes,
                "signing",
                "check.signing",
                self.signing,
                format!("last {SIGNING_BLOCKS} blocks"),
            );
            return;
        };
        let standing = row.state_name(min);
        let [stake, active] = ["check.stake", "check.active"].map(|code| cause(standing, code));
        let detail = format!("{} bonded, {min} needed", row.bonded);
        self.add(Votes, "stake", stake, row.bonded >= min, detail);
        let jailed = matches!(standing, "jailed" | "tombstoned" | "gone");
        self.add(
            Votes,
            "active",
            active,
            row.active_stake >= min,
            activation_detail(row, snapshot.height),
        );
        self.add(Votes, "jail", "check.jail", !jailed, standing);
        let silent = shared.node.is_checking_for_doppelganger();
        let detail = match silent {
            true => "silent until ten blocks without its signature, or a minute without any block",
            false => "no other host signs with this key",
        };
        self.add(Votes, "doppelganger", "check.doppelganger", !silent, detail);
        self.add(
            Votes,
            "signing",
            "check.signing",
            self.signing,
            format!("last {SIGNING_BLOCKS} blocks"),
        );
    }

    fn add_seat_checks(&mut self, shared: &ApiState, snapshot: &ChainSnapshot) {
        use CheckScope::Seats;
        let error = shared.host.sandbox_error.clone();
        let detail = error
            .clone()
            .unwrap_or_else(|| format!("tier {}", shared.host.tier));
        self.add(Seats, "sandbox", "check.sandbox", error.is_none(), detail);
        let error = shared.host.cpu_error.clone();
        let detail = error
            .clone()
            .unwrap_or_else(|| "this processor can run them".to_owned());
        self.add(Seats, "models", "check.models", error.is_none(), detail);
        let own = shared
            .validator(snapshot)
            .and_then(|id| snapshot.state.validators.get(&id));
        let free = own.map(|row| row.free_seat_bond()).unwrap_or_default();
        let least = snapshot.state.params().seat_bond_min;
        self.add(
            Seats,
            "seat_bond",
            "check.seat_bond",
            free >= least,
            format!("{free} free, {least} needed for a seat"),
        );
        let space = disk::space(&shared.host.data).ok();
        let enough = space.is_none_or(|space| space.free >= disk::FREE_SPACE_MIN);
        let free = space.map_or(0, |space| space.free.0);
        self.add(
            Seats,
            "disk",
            "check.disk",
            enough,
            format!("{} MiB free", free >> 20),
        );
        let draining = shared.draining.load(Ordering::SeqCst);
        self.add(
            Seats,
            "quiesce",
            "check.quiesce",
            !draining,
            if draining { "draining" } else { "not draining" },
        );
    }

    /// Whether all checks for voting pass.
    pub(crate) fn can_vote(&self) -> bool {
        self.checks
            .iter()
            .filter(|check| check.scope == CheckScope::Votes)
            .all(|check| check.ok)
    }

    /// Whether all checks for taking seats pass.
    pub(crate) fn can_take_seats(&self) -> bool {
        self.checks
            .iter()
            .filter(|check| check.scope == CheckScope::Seats)
            .all(|check| check.ok)
    }

    /// Whether this node can earn money: it votes and can take seats.
    pub(crate) fn can_earn(&self) -> bool {
        self.can_vote() && self.can_take_seats()
    }

    /// The error code of the first check that failed.
    pub(crate) fn first_failure(&self) -> Option<&'static str> {
        self.checks
            .iter()
            .find(|check| !check.ok)
            .map(|check| check.code)
    }

    /// All checks as JSON rows.
    pub(crate) fn checks_json(&self) -> Vec<Value> {
        let row = |check: &Check| {
            json!({
                "check": check.name, "scope": check.scope.name(), "ok": check.ok,
                "code": (!check.ok).then_some(check.code), "detail": check.detail,
                "fix": (!check.ok).then(|| find_error_code(check.code).map(|entry| entry.hint)),
            })
        };
        self.checks.iter().map(row).collect()
    }

    /// Scope, name and result of each check, for the metrics.
    pub(crate) fn results(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        self.checks
            .iter()
            .map(|check| (check.scope.name(), check.name, check.ok))
    }

    /// Names of the checks that keep `/readyz` from returning 200.
    pub(crate) fn failed_readiness_checks(&self) -> Vec<&'static str> {
        let all = [
            ("sync", self.sync.is_synced()),
            ("commit_age", self.sync.is_commit_fresh()),
            ("peers", self.peers_ok),
        ];
        all.into_iter()
            .filter(|(_, ok)| !ok)
            .map(|(name, _)| name)
            .collect()
    }
}

/// The error code of a check of the stake: `code`, unless the validator's state (`standing`) says that it has left
/// or was tombstoned. Bonding more does not help then.
fn cause(standing: &str, code: &'static str) -> &'static str {
    match standing {
        "gone" => "check.left",
        "tombstoned" => "check.jail",
        _ => code,
    }
}

/// How much of a validator's stake counts, and what the rest waits for.
fn activation_detail(row: &ledger::staking::Validator, height: Height) -> String {
    let (active, bonded) = (format_pal(row.active_stake.0), format_pal(row.bonded.0));
    if row.active_stake == row.bonded {
        format!("all of {bonded} is active")
    } else if row.active_from > height {
        let from = row.active_from;
        format!("{active} of {bonded} is active; this node activates the rest at height {from}")
    } else {
        format!("{active} of {bonded} is active until a block includes this node's heartbeat")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: for each cause of too little stake, the hint names a remedy that works.
    #[test]
    fn too_little_stake_has_a_remedy_for_each_cause() {
        let remedy = |standing| {
            find_error_code(cause(standing, "check.stake"))
                .unwrap()
                .hint
        };
        assert!(remedy("below_min_bond").contains("palisade validator bond"));
        assert!(remedy("gone").contains("palisade --home NEW"));
        assert!(remedy("tombstoned").contains("palisade validator status"));
    }
}
