//! Runs attacks as jobs and checks their outcomes. This code runs outside the sandbox; the program
//! of each job is in `probe.rs`.

use std::io;

use super::{Attack, AttackKind, PROBE_MODE};
use crate::job::outcome::RunOutcome;
use crate::job::report::RunReport;
use crate::job::shared::SharedFile;
use crate::job::spec::{Profile, RunSpec};
use crate::supervisor::cancel::CancelToken;
use crate::supervisor::slot::Slot;

use super::probe::{EXIT_ALLOWED, EXIT_REFUSED};

/// Maximal length of the job's output that is used for [`AttackReport::detail`].
const DETAIL_BYTES_MAX: usize = 200;

/// Result of one attack.
#[derive(Debug, Clone)]
pub struct AttackReport {
    pub attack: &'static str,
    /// Profile of the job.
    pub profile: Profile,
    /// Label of the run's outcome, or `refused` or `allowed` if the attacking process reported that.
    pub outcome: String,
    /// The line that a single operation printed; otherwise the job's outcome with its details.
    pub detail: String,
    /// Whether the attack was blocked.
    pub blocked: bool,
}

/// An attack could not be run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AttackError {
    /// There is no attack with this name.
    #[error("no attack named {0}")]
    Unknown(String),
    /// The program or a descriptor could not be opened.
    #[error("cannot prepare the attack: {0}")]
    Io(#[from] io::Error),
    /// The sandbox rejected the job.
    #[error(transparent)]
    Spec(#[from] crate::error::RunSpecError),
}

/// Runs one attack in profile `native`, unless it needs a shared file. For `target`, see [`perform`](super::perform).
///
/// # Errors
/// When there is no such attack or the job cannot be created. A successful attack is not an error.
pub fn run(slot: &mut Slot, name: &str, target: &str) -> Result<AttackReport, AttackError> {
    run_attack(slot, name, target, Profile::Native)
}

/// Runs one attack in profile `runner`, after [`seal`](crate::seal), as a compromised runner would.
///
/// # Errors
/// As [`run`].
pub fn run_as_runner(
    slot: &mut Slot,
    name: &str,
    target: &str,
) -> Result<AttackReport, AttackError> {
    run_attack(slot, name, target, Profile::Runner)
}

fn run_attack(
    slot: &mut Slot,
    name: &str,
    target: &str,
    profile: Profile,
) -> Result<AttackReport, AttackError> {
    let attack = Attack::find(name).ok_or_else(|| AttackError::Unknown(name.to_owned()))?;
    let profile = if attack.kind == AttackKind::OnSharedFile { Profile::Runner } else { profile };
    let mode = match profile {
        Profile::Runner => "sealed",
        Profile::Native => "one",
    };
    let mut spec = probe_spec(slot, profile, &[mode, name, target])?;
    if attack.kind == AttackKind::OnSharedFile {
        spec.inputs = vec![SharedFile::new(&[1; 8192])?.input()?];
    }
    if let AttackKind::Bomb { .. } = attack.kind {
        // Low limits end the attack soon.
        spec.limits.memory_bytes = 64 << 20;
        if matches!(name, "spin" | "ignore_signals") {
            spec.limits.cpu_ms = 1_000;
        }
        // An attack that should end by wall-clock timeout gets a short one. The others need time to
        // reach their limit, because jobs run at a low priority and the host may be busy.
        spec.limits.wall_ms =
            if attack.expected(profile).contains(&"wall_timeout") { 1_500 } else { 30_000 };
    }
    let report = slot.run(spec, &CancelToken::new()?)?;
    let outcome = outcome_label(&report);
    let blocked = attack.expected(profile).contains(&outcome.as_str());
    let detail_bytes = report.stdout.len().min(DETAIL_BYTES_MAX);
    let stdout = String::from_utf8_lossy(&report.stdout[..detail_bytes]);
    let detail = match (attack.kind, stdout.lines().next()) {
        (AttackKind::Operation | AttackKind::OnSharedFile, Some(line)) => line.to_owned(),
        _ => report.outcome.to_string(),
    };
    Ok(AttackReport { attack: attack.name, profile, outcome, detail, blocked })
}

/// A job that runs this binary in [`PROBE_MODE`] with these arguments.
fn probe_spec(slot: &Slot, profile: Profile, arguments: &[&str]) -> io::Result<RunSpec> {
    let mut args = vec!["probe", PROBE_MODE];
    args.extend(arguments);
    let mut spec = RunSpec::new(slot.own_program()?, profile, &args);
    // Several attacks need `/scratch`, or the devices that only a job with scratch has.
    spec.has_scratch = profile == Profile::Native;
    Ok(spec)
}

/// A job that checks whether this host can set up jobs. Any attack that ends immediately would do.
pub(crate) fn trial_spec(slot: &Slot) -> io::Result<RunSpec> {
    probe_spec(slot, Profile::Runner, &["sealed", "read_secret", ""])
}

/// A job that tries all single forbidden operations.
pub(crate) fn suite_spec(slot: &Slot) -> io::Result<RunSpec> {
    probe_spec(slot, Profile::Native, &["suite"])
}

/// Parses the output of the job from [`suite_spec`]. Returns the name of each attack, its result,
/// and whether it was blocked.
pub(crate) fn parse_suite(report: &RunReport) -> Vec<(&'static str, String, bool)> {
    let text = String::from_utf8_lossy(&report.stdout);
    Attack::all()
        .filter(|attack| attack.kind == AttackKind::Operation)
        .map(|attack| {
            let result = text
                .lines()
                .filter_map(|line| line.split_once(' '))
                .find(|(name, _)| *name == attack.name)
                .map_or_else(
                    || format!("no answer ({})", report.outcome),
                    |(_, rest)| rest.to_owned(),
                );
            let blocked = result == "refused" || result == format!("killed {}", libc::SIGSYS);
            (attack.name, result, blocked)
        })
        .collect()
}

fn outcome_label(report: &RunReport) -> String {
    match report.outcome {
        RunOutcome::Exited(code) if code == i32::from(EXIT_REFUSED) => "refused".to_owned(),
        RunOutcome::Exited(code) if code == i32::from(EXIT_ALLOWED) => "allowed".to_owned(),
        ref other => other.label().to_owned(),
    }
}
