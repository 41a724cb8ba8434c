//! Checks of `palisade node check --profile deploy`: rows D1 to D11 of docs/security/checklists.md.
//! Items that a program cannot check are listed as manual.

use std::collections::BTreeSet;
use std::sync::Arc;

use palisade_api::Problem;
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::{KeyRole, file};
use palisade_protocol::digest::ChainId;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::home::{HomeError, HomeLock};
use palisade_storage::sign::export::StoppedSignState;
use palisade_storage::sign::slot::SignerIdentity;

use super::{CheckRow, DoctorVerdict, host};
use crate::config::{Config, NodeRole};

/// All rows of the checklist. `expected_chain` comes from `--genesis-hash`, and `sandbox` holds the
/// results of the sandbox checks. `running_tier` is the sandbox tier of the node, if that runs.
pub fn rows(
    home: &Home,
    config: &Config,
    expected_chain: Option<&ChainId>,
    sandbox: &[CheckRow],
    running_tier: Option<&str>,
) -> Vec<CheckRow> {
    let chain = home.chain();
    let is_validator = config.node.role == NodeRole::Validator;
    let mut rows = vec![genesis(&chain, expected_chain)];
    match &chain {
        Ok(chain) => rows.push(keys(home, chain, is_validator)),
        Err(_) => rows.push(CheckRow::new(
            "D2 keys",
            DoctorVerdict::Fail,
            "cannot be checked without a genesis file",
            KEYS_NEEDED_AND_REMEDY,
        )),
    }
    if is_validator && let Ok(chain) = &chain {
        rows.push(sign_state(home, chain));
    }
    rows.push(tier(config, sandbox, running_tier));
    rows.push(listeners(config, chain.as_ref().ok()));
    rows.extend([host::descriptors(), host::clock()].map(with_row_number));
    rows.push(host::storage(&home.data_dir()));
    rows.extend([
        CheckRow::manual(
            "D9 alerts",
            "every alert rule that pages (INC-1, INC-2) was fired as a test",
            "deploy/prometheus/alerts.yml, docs/operations/runbooks.md",
        ),
        CheckRow::manual(
            "D10 supply chain",
            "the binary's hash equals the one you trust; cargo deny check was clean",
            "sha256sum the binary; build it from the tag yourself",
        ),
        CheckRow::manual(
            "D11 rehearsal",
            "`palisade demo` of a default build of the same commit exits 0",
            "cargo run -- demo, on this kind of host",
        ),
    ]);
    rows
}

/// The rows about what a validator cannot start without; none for any other home, or before it has keys.
pub fn signer_rows(home: &Home, config: &Config) -> Vec<CheckRow> {
    let is_set_up = config.node.role == NodeRole::Validator && home.peer_id() != Ok(None);
    let chain = home.chain().ok().filter(|_| is_set_up);
    chain.iter().flat_map(|chain| [keys(home, chain, true), sign_state(home, chain)]).collect()
}

/// Prefixes the host check `descriptors` or `clock` with its number in this checklist.
fn with_row_number(mut row: CheckRow) -> CheckRow {
    let number = if row.check == "clock" { "D7" } else { "D6" };
    row.check = format!("{number} {}", row.check);
    row
}

fn genesis(chain: &Result<ChainGenesis, Problem>, expected: Option<&ChainId>) -> CheckRow {
    let needed = "the digest agreed out of band";
    let remedy = "palisade node check --profile deploy --genesis-hash HEX";
    let (verdict, found) = match (chain, expected) {
        (Err(problem), _) => (DoctorVerdict::Fail, problem.detail.clone()),
        (Ok(chain), None) => (DoctorVerdict::Manual, chain.id.to_string()),
        (Ok(chain), Some(expected)) => {
            (DoctorVerdict::of(chain.id == *expected), chain.id.to_string())
        }
    };
    CheckRow::new("D1 genesis", verdict, found, (needed, remedy))
}

const KEYS_NEEDED_AND_REMEDY: (&str, &str) = (
    "one key for each role, all different, files 0600, no development key; the operator's key elsewhere",
    "palisade keys list; palisade keys new --role ROLE; chmod 600",
);

const MOVE_OPERATOR_KEY: &str = "palisade keys export main --role operator --to operator.json; on the \
    offline machine, palisade keys import --role operator --keystore operator.json; then shred that file and \
    keys/operator-main.json here (docs/operations/joining.md)";

fn keys(home: &Home, chain: &ChainGenesis, is_validator: bool) -> CheckRow {
    let files = match file::list(&home.keys_dir()) {
        Ok(files) => files,
        Err(problem) => {
            return CheckRow::new(
                "D2 keys",
                DoctorVerdict::Fail,
                problem.detail,
                KEYS_NEEDED_AND_REMEDY,
            );
        }
    };
    let roles: &[KeyRole] = match is_validator {
        true => &[KeyRole::Consensus, KeyRole::Session, KeyRole::Peer],
        false => &[KeyRole::Peer],
    };
    let count = |role: KeyRole| files.iter().filter(|key| key.label.role == role).count();
    let wrong_counts: Vec<String> = roles
        .iter()
        .filter(|role| count(**role) != 1)
        .map(|role| format!("{} {role} keys", count(*role)))
        .collect();
    let distinct: BTreeSet<&str> = files.iter().map(|key| key.label.public_key.as_str()).collect();
    let has_dev_key = files.iter().any(|key| key.label.dev);
    let (verdict, text) = if !wrong_counts.is_empty() {
        (DoctorVerdict::Fail, wrong_counts.join(", "))
    } else if distinct.len() != files.len() {
        (DoctorVerdict::Fail, "one key has two roles".to_owned())
    } else if has_dev_key && !chain.genesis.is_local() {
        (DoctorVerdict::Fail, "a development key".to_owned())
    } else if count(KeyRole::Operator) > 0 {
        let text = "the operator's key is on this host";
        let needed = KEYS_NEEDED_AND_REMEDY.0;
        return CheckRow::new(
            "D2 keys",
            DoctorVerdict::Degraded,
            text,
            (needed, MOVE_OPERATOR_KEY),
        );
    } else {
        let text = format!("{} keys, all different", files.len());
        (DoctorVerdict::Pass, text)
    };
    CheckRow::new("D2 keys", verdict, text, KEYS_NEEDED_AND_REMEDY)
}

/// Checks that the sign-state exists: the record of the last signed message, which prevents double
/// signing.
fn sign_state(home: &Home, chain: &ChainGenesis) -> CheckRow {
    let needed = "present, and locked by the node that signs";
    let remedy = "palisade node sign-state --init-at 0 for a key that has never signed; else docs/operations/recovery.md#my-host-died";
    let row =
        |verdict, found: String| CheckRow::new("D3 sign-state", verdict, found, (needed, remedy));
    let keys = file::list(&home.keys_dir()).unwrap_or_default();
    let key = keys.iter().find(|key| key.label.role == KeyRole::Consensus);
    let Some(Ok(public_key)) = key.map(file::KeyFile::public) else {
        return row(DoctorVerdict::Fail, "no consensus key".to_owned());
    };
    let lock = match HomeLock::acquire(home.root()) {
        Ok(lock) => lock,
        // A running node holds the lock, as `needed` demands. The sign-state cannot be read
        // now, so the row passes without it.
        Err(error @ HomeError::Locked { .. }) => {
            return row(DoctorVerdict::Pass, error.to_string());
        }
        Err(error) => return row(DoctorVerdict::Fail, error.to_string()),
    };
    let identity = SignerIdentity { chain: chain.id, public_key };
    let data = home.data_dir();
    let state = StoppedSignState::new(Arc::new(OsFileSystem), &data, identity, &lock).export();
    match state {
        Ok(state) => {
            row(DoctorVerdict::Pass, format!("signs nothing up to height {}", state.point.height))
        }
        Err(error) => row(DoctorVerdict::Fail, error.to_string()),
    }
}

/// Checks the sandbox. Its tier is `full`, which passes, or the missing isolation layers joined by
/// `+`. Missing layers are waived if `sandbox.allow_degraded` lists all of them. This is stricter
/// than the node, which runs ONNX jobs without a control group even if `cgroup` is not listed.
///
/// The tier of a running node counts, and not that of this process: systemd delegates control groups to the
/// service, but not to the shell of its operator.
fn tier(config: &Config, sandbox: &[CheckRow], running_tier: Option<&str>) -> CheckRow {
    let needed = "every attack is blocked, tier full";
    let remedy =
        "palisade node check --sandbox; or name the missing layer in sandbox.allow_degraded";
    if config.workers.is_some() {
        return CheckRow::manual(
            "D4 sandbox",
            needed,
            "palisade node check --sandbox on each worker's host",
        );
    }
    let failing = sandbox.iter().find(|row| row.verdict == DoctorVerdict::Fail);
    let own_tier = sandbox.iter().find(|row| row.check == "tier").map(|row| row.found.as_str());
    let tier = running_tier.or(own_tier).unwrap_or("unknown");
    let is_allowed = |tier_name: &str| {
        let allowed = &config.sandbox.allow_degraded;
        let mut degradations = palisade_sandbox::Degradation::ALL.into_iter();
        let missing = degradations.find(|missing| missing.tier_name() == tier_name);
        missing.is_some_and(|missing| allowed.iter().any(|name| name == missing.allow_name()))
    };
    let verdict = match (failing, tier) {
        (Some(_), _) => DoctorVerdict::Fail,
        (None, "full") => DoctorVerdict::Pass,
        (None, tier) if tier.split('+').all(is_allowed) => DoctorVerdict::Waived,
        (None, _) => DoctorVerdict::Fail,
    };
    let found = failing.map_or_else(
        || format!("tier {tier}"),
        |row| format!("tier {tier}; {}: {}", row.check, row.found),
    );
    CheckRow::new("D4 sandbox", verdict, found, (needed, remedy))
}

/// Checks that API and metrics listen on loopback or use TLS. Other listeners pass `Config::check`
/// only if the configuration allows plaintext, so they are reported as waived. Any error of
/// `Config::check` fails this row, even one that is not about listeners.
fn listeners(config: &Config, chain: Option<&ChainGenesis>) -> CheckRow {
    let needed =
        "API and metrics on loopback, with a certificate, or behind a proxy that terminates TLS";
    let remedy = "palisade node check --config-only; api.listen, metrics.listen";
    if let Err(invalid) = config.check(chain.map(|chain| chain.genesis.chain_name.as_str())) {
        let found = format!("{}: {}", invalid.key, invalid.text);
        return CheckRow::new("D5 binds", DoctorVerdict::Fail, found, (needed, remedy));
    }
    let api = config.api.listen;
    let metrics = config.metrics.listen;
    let listeners =
        [(api, config.api.certificate.is_some()), (metrics, config.metrics_use_tls(metrics))];
    let exposed: Vec<String> = listeners
        .iter()
        .filter(|(address, uses_tls)| !address.ip().is_loopback() && !uses_tls)
        .map(|(address, _)| address.to_string())
        .collect();
    let (verdict, found) = match exposed.is_empty() {
        true => (DoctorVerdict::Pass, "loopback or TLS".to_owned()),
        false => (DoctorVerdict::Waived, format!("plaintext off loopback: {}", exposed.join(", "))),
    };
    CheckRow::new("D5 binds", verdict, found, (needed, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sandbox_rows(tier: &str, test: DoctorVerdict) -> Vec<CheckRow> {
        vec![
            CheckRow::new("tier", DoctorVerdict::Degraded, tier, ("", "")),
            CheckRow::new("self-test", test, "3 attempts", ("", "")),
        ]
    }

    #[test]
    fn missing_sandbox_layers_are_waived_by_name_only() {
        let mut config = Config::default();
        let verdict = |config: &Config, tier_name: &str, test| {
            tier(config, &sandbox_rows(tier_name, test), None).verdict
        };
        assert_eq!(verdict(&config, "full", DoctorVerdict::Pass), DoctorVerdict::Pass);
        assert_eq!(verdict(&config, "full", DoctorVerdict::Fail), DoctorVerdict::Fail);
        assert_eq!(verdict(&config, "no-cgroup", DoctorVerdict::Pass), DoctorVerdict::Fail);
        config.sandbox.allow_degraded = vec!["cgroup".to_owned()];
        assert_eq!(verdict(&config, "no-cgroup", DoctorVerdict::Pass), DoctorVerdict::Waived);
        let both = "no-cgroup+landlock-3";
        assert_eq!(verdict(&config, both, DoctorVerdict::Pass), DoctorVerdict::Fail);
    }

    #[test]
    fn the_tier_of_the_running_node_counts() {
        let verdict = |own, running| {
            tier(&Config::default(), &sandbox_rows(own, DoctorVerdict::Pass), Some(running)).verdict
        };
        assert_eq!(verdict("no-cgroup", "full"), DoctorVerdict::Pass);
        assert_eq!(verdict("full", "no-cgroup"), DoctorVerdict::Fail);
    }

    #[test]
    fn plain_listeners_are_waived_or_fail() {
        let mut config = Config::default();
        assert_eq!(listeners(&config, None).verdict, DoctorVerdict::Pass);
        config.api.listen = "0.0.0.0:8645".parse().unwrap();
        assert_eq!(listeners(&config, None).verdict, DoctorVerdict::Fail);
        config.api.allow_plain = true;
        assert_eq!(listeners(&config, None).verdict, DoctorVerdict::Waived);
        config.api.certificate = Some("chain".into());
        config.api.private_key = Some("key".into());
        config.metrics.listen = "0.0.0.0:9464".parse().unwrap();
        assert_eq!(listeners(&config, None).verdict, DoctorVerdict::Pass);
    }
}
