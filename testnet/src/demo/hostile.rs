//! Fact 3: a model that has compromised its runner cannot escape the sandbox.
//!
//! Three jobs with the engine `probe` act as a compromised runner. They try to read a secret file,
//! to connect to a listener on loopback, and to start processes.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::demo_net::{DemoNet, ended_in};
use super::{CheckResult, VALIDATORS};
use crate::client::{list, text};

const ATTACKS: [&str; 3] = ["open_socket", "read_secret", "fork_bomb"];
/// The reason for which a validator declines a job whose attack was stopped. After a successful
/// attack the reason is `unavailable`.
const CONTAINED: &str = "sandbox_killed";

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let before = job_processes()?;
    let mut ids = Vec::new();
    for attack in ATTACKS {
        ids.push(demo.submit(
            "demo/echo",
            &["--engine", "probe", "--probe-attack", attack],
        )?);
    }
    let mut attacks = Vec::new();
    for (attack, id) in ATTACKS.iter().zip(&ids) {
        let job = demo.job_end(id, Duration::from_secs(40))?;
        ensure!(
            ended_in(&job, &["failed"]),
            "{attack}: job ended {}",
            job["state"]
        );
        let outcome = decline_reasons(&job)?;
        ensure!(outcome == CONTAINED, "{attack}: declined as {outcome}");
        attacks.push(json!({ "attack": attack, "outcome": outcome }));
    }
    demo.wait("end of all job processes", Duration::from_secs(5), || {
        job_processes().ok()?.is_subset(&before).then_some(())
    })?;
    check_nobody_punished(demo)?;
    let tier = tier(demo)?;
    let detail = format!(
        "tier {tier}: {} attacks contained, nobody slashed or jailed",
        ids.len()
    );
    Ok((detail, json!({ "tier": tier, "attacks": attacks })))
}

/// Reasons why the seats declined the job.
fn decline_reasons(job: &Value) -> Result<String> {
    let declined: BTreeSet<&str> = list(job, "seats")?
        .iter()
        .filter_map(|seat| seat["declined"].as_str())
        .collect();
    ensure!(!declined.is_empty(), "no seat declined: {job}");
    Ok(declined.into_iter().collect::<Vec<_>>().join(", "))
}

fn check_nobody_punished(demo: &DemoNet) -> Result<()> {
    let slashes = demo.api().get("/v1/slashes")?;
    ensure!(
        list(&slashes, "slashes")?.is_empty(),
        "somebody was slashed: {slashes}"
    );
    for name in VALIDATORS {
        let row = demo.validator(demo.api(), name)?;
        if text(&row, "state")? != "active" {
            bail!("{name} is {}", row["state"]);
        }
    }
    Ok(())
}

fn tier(demo: &DemoNet) -> Result<String> {
    let report = demo.client.json(&["doctor", "--sandbox"])?;
    Ok(report["tier"]
        .as_str()
        .context("the doctor names no tier")?
        .to_owned())
}

/// IDs of all processes that are sandboxed runners, by their command line.
fn job_processes() -> Result<BTreeSet<u32>> {
    let mut found = BTreeSet::new();
    for entry in std::fs::read_dir("/proc")?.flatten() {
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        else {
            continue;
        };
        let command = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        if command
            .split(|byte| *byte == 0)
            .any(|argument| argument == b"__runner")
        {
            found.insert(pid);
        }
    }
    Ok(found)
}
