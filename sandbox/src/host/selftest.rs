//! The self-test that [`Sandbox::self_test`](crate::Sandbox::self_test) runs before any job.
//!
//! A harmless trial job first shows that this host can set up a sandbox. Then jobs attempt the
//! forbidden operations of [`attacks`], such as opening a socket, and each must be blocked. Profile
//! `native` attempts all of them in one job. Profile `runner` kills a job at its first forbidden
//! call, so it needs one job per attack and attempts only three.

use std::time::Duration;

use super::tier::Degradation;
use crate::attacks;
use crate::error::SandboxError;
use crate::job::report::RunReport;
use crate::job::spec::Profile;
use crate::supervisor::cancel::CancelToken;
use crate::supervisor::slot::Slot;

/// Attacks that the self-test runs in the runner profile.
const RUNNER_ATTACKS: [&str; 3] = ["open_socket", "read_secret", "second_exec"];

/// Result of one attack in the self-test.
#[derive(Debug, Clone)]
pub struct SelfTestAttack {
    /// Profile and attack, such as `native.open_socket`.
    pub name: String,
    /// Whether the attack was blocked.
    pub ok: bool,
    /// The result of the attempted operation, or the outcome of its job.
    pub found: String,
}

/// Results of a self-test.
#[derive(Debug, Clone, Default)]
pub struct SelfTest {
    /// All attacks, in order.
    pub attacks: Vec<SelfTestAttack>,
    /// Setup time of the trial job; see [`RunReport::setup`].
    pub setup: Duration,
}

impl SelfTest {
    /// Attacks that were not blocked.
    pub fn failures(&self) -> impl Iterator<Item = &SelfTestAttack> {
        self.attacks.iter().filter(|attack| !attack.ok)
    }
}

/// Runs the attacks of the self-test. `allow_degraded` is the node's setting of that name.
pub(crate) fn run(
    slot: &mut Slot,
    allow_degraded: &[Degradation],
) -> Result<SelfTest, SandboxError> {
    let mut results = SelfTest::default();
    // If this host never runs native jobs, only the runner profile matters.
    if slot.tier().allows(Profile::Native, allow_degraded) {
        run_native_suite(slot, &mut results)?;
    }
    for name in RUNNER_ATTACKS {
        let report = attacks::run_as_runner(slot, name, "")
            .map_err(|e| SandboxError::SelfTest(e.to_string()))?;
        results.attacks.push(SelfTestAttack {
            name: format!("runner.{name}"),
            ok: report.blocked,
            found: report.detail,
        });
    }
    Ok(results)
}

/// Runs one harmless job to check that this host can set up jobs.
pub(crate) fn run_trial(slot: &mut Slot) -> Result<RunReport, SandboxError> {
    let to_error = |e: String| SandboxError::SelfTest(e);
    let spec = attacks::trial_spec(slot).map_err(|e| to_error(e.to_string()))?;
    let cancel = CancelToken::new().map_err(|e| to_error(e.to_string()))?;
    slot.run(spec, &cancel).map_err(|e| to_error(e.to_string()))
}

fn run_native_suite(slot: &mut Slot, results: &mut SelfTest) -> Result<(), SandboxError> {
    let to_error = |e: String| SandboxError::SelfTest(e);
    let spec = attacks::suite_spec(slot).map_err(|e| to_error(e.to_string()))?;
    let cancel = CancelToken::new().map_err(|e| to_error(e.to_string()))?;
    let report = slot.run(spec, &cancel).map_err(|e| to_error(e.to_string()))?;
    for (name, found, ok) in attacks::parse_suite(&report) {
        results.attacks.push(SelfTestAttack { name: format!("native.{name}"), ok, found });
    }
    Ok(())
}
