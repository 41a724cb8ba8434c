//! Self-test at startup: all single forbidden operations in profile `native`, and three of them in `runner`.

use std::time::Duration;

use crate::attacks;
use crate::cancel::CancelToken;
use crate::error::SandboxError;
use crate::report::RunReport;
use crate::slot::Slot;
use crate::spec::Profile;
use crate::tier::Degradation;

/// Attacks that the self-test runs in the runner profile.
const RUNNER_ATTACKS: [&str; 3] = ["open_socket", "read_secret", "second_exec"];

/// Result of one attack in the self-test.
#[derive(Debug, Clone)]
pub struct SelfTestAttack {
    /// Profile and attack, such as `native.open_socket`.
    pub name: String,
    /// Whether the attack was blocked.
    pub ok: bool,
    /// What the attacker saw, or how its process ended.
    pub found: String,
}

/// Results of a self-test.
#[derive(Debug, Clone, Default)]
pub struct SelfTest {
    /// All attacks, in order.
    pub attacks: Vec<SelfTestAttack>,
    /// Time from the request until the process of the trial job existed.
    pub setup: Duration,
}

impl SelfTest {
    /// Attacks that were not blocked.
    pub fn failures(&self) -> impl Iterator<Item = &SelfTestAttack> {
        self.attacks.iter().filter(|attack| !attack.ok)
    }
}

/// Runs the attacks of the self-test. `allowed` is the setting `sandbox.allow_degraded`.
pub(crate) fn run(slot: &mut Slot, allowed: &[Degradation]) -> Result<SelfTest, SandboxError> {
    let mut test = SelfTest::default();
    // If this host never runs native jobs, only the runner profile matters.
    if slot.tier().allows(Profile::Native, allowed) {
        native_suite(slot, &mut test)?;
    }
    for name in RUNNER_ATTACKS {
        let report = attacks::run_as_runner(slot, name, "")
            .map_err(|e| SandboxError::SelfTest(e.to_string()))?;
        test.attacks.push(SelfTestAttack {
            name: format!("runner.{name}"),
            ok: report.blocked,
            found: report.detail,
        });
    }
    Ok(test)
}

/// Runs one harmless job to check that this host can set up jobs.
pub(crate) fn run_trial(slot: &mut Slot) -> Result<RunReport, SandboxError> {
    let failed = |e: String| SandboxError::SelfTest(e);
    let spec = attacks::trial_spec(slot).map_err(|e| failed(e.to_string()))?;
    let cancel = CancelToken::new().map_err(|e| failed(e.to_string()))?;
    slot.run(spec, &cancel).map_err(|e| failed(e.to_string()))
}

fn native_suite(slot: &mut Slot, test: &mut SelfTest) -> Result<(), SandboxError> {
    let failed = |e: String| SandboxError::SelfTest(e);
    let spec = attacks::suite_spec(slot).map_err(|e| failed(e.to_string()))?;
    let cancel = CancelToken::new().map_err(|e| failed(e.to_string()))?;
    let report = slot.run(spec, &cancel).map_err(|e| failed(e.to_string()))?;
    for (name, found, ok) in attacks::parse_suite(&report) {
        test.attacks.push(SelfTestAttack {
            name: format!("native.{name}"),
            ok,
            found,
        });
    }
    Ok(())
}
