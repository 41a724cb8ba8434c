//! Entry point of the crate: checks the host, runs the self-test, and configures slots.
//!
//! [`Sandbox::probe`] checks what the kernel supports. [`Sandbox::self_test`] tries namespaces, which
//! completes the host's [`Tier`], and then runs attacks in a job. Only if all of them are blocked does
//! [`Sandbox::slot`] return the configuration of a [`Slot`], which runs jobs.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use crate::cgroup::Cgroups;
use crate::error::SandboxError;
use crate::host::selftest::{self, SelfTest};
use crate::host::tier::{Degradation, Tier};
use crate::jail::landlock::{ABI_FULL, ABI_MIN};
use crate::jail::stage::SetupError;
use crate::job::layers::Layers;
use crate::job::outcome::RunOutcome;
use crate::job::spec::Profile;
use crate::seccomp;
use crate::supervisor::slot::{Slot, SlotConfig};
use crate::sys;

/// The default of [`SandboxConfig::uid_base`], far above the ids of ordinary accounts.
const UID_BASE_DEFAULT: u32 = 210_000;

/// Settings of the sandbox on one host.
#[derive(Debug, Clone)]
pub struct SandboxConfig {
    /// Directory in which the root directories of jobs are created. They are passed to other
    /// processes as descriptors, so only the node's user needs access to this directory.
    pub work_dir: PathBuf,
    /// Binary of the *launcher*, the process that starts the jobs of a slot. It must handle the
    /// arguments [`crate::LAUNCHER_MODE`] and [`crate::PROBE_MODE`].
    pub launcher: PathBuf,
    /// If the node runs as root, the launcher of slot N runs as user `uid_base + N`.
    pub uid_base: u32,
    /// Isolation features that this host is allowed to lack.
    pub allow_degraded: Vec<Degradation>,
    /// Active isolation layers (namespaces, Landlock, seccomp). Only tests turn layers off.
    layers: Layers,
}

impl SandboxConfig {
    /// Default settings, with the current binary as launcher.
    #[must_use]
    pub fn new(work_dir: impl Into<PathBuf>) -> Self {
        SandboxConfig {
            work_dir: work_dir.into(),
            launcher: PathBuf::from("/proc/self/exe"),
            uid_base: UID_BASE_DEFAULT,
            allow_degraded: Vec::new(),
            layers: Layers::ALL,
        }
    }

    /// Activates only some layers, so that tests can check that the self-test then fails.
    #[cfg(feature = "test-hooks")]
    #[must_use]
    pub fn with_layers(mut self, layers: Layers) -> Self {
        self.layers = layers;
        self
    }
}

/// The sandbox of this host. It runs jobs only after its self-test has passed.
#[derive(Debug)]
pub struct Sandbox {
    config: SandboxConfig,
    tier: Tier,
    cgroups: Arc<Cgroups>,
    self_test_passed: bool,
}

impl Sandbox {
    /// Checks the requirements of this host. Jobs can run after [`Sandbox::self_test`].
    ///
    /// # Errors
    /// When a requirement is missing.
    pub fn probe(config: SandboxConfig) -> Result<Sandbox, SandboxError> {
        check_requirements()?;
        let cgroups = Cgroups::detect();
        let tier = detect_tier(&cgroups);
        Ok(Sandbox { config, tier, cgroups: Arc::new(cgroups), self_test_passed: false })
    }

    /// Runs attacks inside the sandbox, and allows jobs if all of them were blocked. Lowers the
    /// [`Tier`] first if namespaces fail in a trial job.
    ///
    /// # Errors
    /// When the configuration does not allow the tier of this host, or an attack was not blocked.
    pub fn self_test(&mut self) -> Result<SelfTest, SandboxError> {
        // Every early return below must leave the sandbox closed, even after an earlier success.
        self.self_test_passed = false;
        if self.check_tier().is_err() {
            // The error should name everything that is missing, including namespaces.
            self.tier = probe_tier(self.config.clone());
            self.check_tier()?;
        }
        let mut slot = Slot::spawn(self.slot_config(0))?;
        let mut trial = selftest::run_trial(&mut slot)?;
        // The tier can be lowered only once, so a second failure is an error.
        while let RunOutcome::SetupFailed { stage, errno } = trial.outcome {
            // The next slot has the same index, and so the same user.
            drop(slot);
            self.lower_tier((stage, errno))?;
            slot = Slot::spawn(self.slot_config(0))?;
            trial = selftest::run_trial(&mut slot)?;
        }
        let mut result = selftest::run(&mut slot, &self.config.allow_degraded)?;
        if let Some(attack) = result.failures().next() {
            return Err(SandboxError::SelfTest(format!("{}: {}", attack.name, attack.found)));
        }
        result.setup = trial.setup;
        self.self_test_passed = true;
        Ok(result)
    }

    /// Handles a failed setup of the trial job. If namespaces failed, the sandbox continues without
    /// them, provided that the configuration allows it. Any other failure is an error.
    fn lower_tier(&mut self, (stage, errno): SetupError) -> Result<(), SandboxError> {
        if self.tier.has(Degradation::Namespaces) || !stage.needs_namespaces() {
            let text = format!("a job cannot be set up: {stage:?}, errno {errno}");
            return Err(SandboxError::SelfTest(text));
        }
        self.tier = self.tier.clone().with_degradation(Degradation::Namespaces);
        self.check_tier()
    }

    /// Checks that the configuration allows every degradation that affects the runner profile.
    /// The native profile needs more, which [`Slot::run`] checks for each job.
    fn check_tier(&self) -> Result<(), SandboxError> {
        let missing = self.tier.missing(Profile::Runner, &self.config.allow_degraded);
        if missing.is_empty() {
            return Ok(());
        }
        let missing = missing.into_iter().map(Degradation::allow_name).collect();
        Err(SandboxError::Tier { tier: self.tier.to_string(), missing })
    }

    /// Checks the host and runs the self-test, as a node does at startup.
    ///
    /// # Errors
    /// As [`Sandbox::probe`] and [`Sandbox::self_test`].
    pub fn open(config: SandboxConfig) -> Result<(Sandbox, SelfTest), SandboxError> {
        let mut sandbox = Sandbox::probe(config)?;
        let test = sandbox.self_test()?;
        Ok((sandbox, test))
    }

    /// Isolation tier of this host. Namespaces count as available until the self-test has tried them.
    #[must_use]
    pub fn tier(&self) -> &Tier {
        &self.tier
    }

    /// Whether jobs with this profile can run.
    #[must_use]
    pub fn allows(&self, profile: Profile) -> bool {
        self.self_test_passed && self.tier.allows(profile, &self.config.allow_degraded)
    }

    /// Configuration of one slot. Call [`Slot::spawn`] in the thread that will run its jobs.
    ///
    /// # Errors
    /// [`SandboxError::Untested`] unless the self-test has passed.
    pub fn slot(&self, index: u32) -> Result<SlotConfig, SandboxError> {
        if self.self_test_passed {
            Ok(self.slot_config(index))
        } else {
            Err(SandboxError::Untested)
        }
    }

    fn slot_config(&self, index: u32) -> SlotConfig {
        let no_namespaces = self.tier.has(Degradation::Namespaces);
        SlotConfig {
            index,
            launcher: self.config.launcher.clone(),
            work_dir: self.config.work_dir.clone(),
            uid: launcher_uid(self.config.uid_base.saturating_add(index)),
            tier: self.tier.clone(),
            allow_degraded: self.config.allow_degraded.clone(),
            layers: if no_namespaces { Layers::WITHOUT_NAMESPACES } else { self.config.layers },
            cgroups: Arc::clone(&self.cgroups),
        }
    }
}

/// Returns `uid` if a launcher can switch to that user, which requires that this process runs as
/// root and that its user namespace maps `uid`. With `None`, the launcher keeps the current user.
fn launcher_uid(uid: u32) -> Option<u32> {
    // An unreadable map counts as one without this user.
    let maps = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    (sys::effective_uid() == 0 && is_mapped(&maps, uid)).then_some(uid)
}

/// Whether a `uid_map` file maps `uid`. Each line holds the first id inside the namespace, the
/// first id outside, and the number of ids.
fn is_mapped(maps: &str, uid: u32) -> bool {
    maps.lines().any(|line| {
        let numbers: Vec<u32> =
            line.split_whitespace().filter_map(|word| word.parse().ok()).collect();
        match numbers.as_slice() {
            [first, _, count] => uid.checked_sub(*first).is_some_and(|offset| offset < *count),
            _ => false,
        }
    })
}

/// Runs a harmless trial job with namespaces, and returns the setup step that failed, if one did.
///
/// Settings cannot tell whether namespaces work. On Ubuntu 24.04, for example, a sysctl restricts
/// them unless an AppArmor profile exempts the binary, and `clone` succeeds in either case.
pub(crate) fn try_setup(mut config: SandboxConfig) -> Result<Option<SetupError>, SandboxError> {
    config.allow_degraded = Degradation::ALL.to_vec();
    let sandbox = Sandbox::probe(config)?;
    let mut slot = Slot::spawn(sandbox.slot_config(0))?;
    Ok(match selftest::run_trial(&mut slot)?.outcome {
        RunOutcome::SetupFailed { stage, errno } => Some((stage, errno)),
        _ => None,
    })
}

/// The tier of this host, whether or not `config` allows it. Runs a trial job, but no self-test.
#[must_use]
pub fn probe_tier(config: SandboxConfig) -> Tier {
    tier_after_trial(try_setup(config).ok().flatten())
}

pub(crate) fn tier_after_trial(failure: Option<SetupError>) -> Tier {
    let tier = detect_tier(&Cgroups::detect());
    match failure {
        Some((stage, _)) if stage.needs_namespaces() => {
            tier.with_degradation(Degradation::Namespaces)
        }
        _ => tier,
    }
}

fn detect_tier(cgroups: &Cgroups) -> Tier {
    let checks = [
        (matches!(cgroups, Cgroups::None), Degradation::Cgroup),
        (sys::landlock_abi() < ABI_FULL, Degradation::LandlockAbi),
    ];
    Tier::from_degradations(
        checks.into_iter().filter(|(missing, _)| *missing).map(|(_, degradation)| degradation),
    )
}

fn check_requirements() -> Result<(), SandboxError> {
    let abi = sys::landlock_abi();
    if abi < ABI_MIN {
        return Err(SandboxError::Requirement(format!(
            "Linux 6.3 or newer with Landlock is required (found Landlock ABI {abi}, need {ABI_MIN})"
        )));
    }
    if !sys::seccomp_kill_process_available() {
        return Err(SandboxError::Requirement(
            "seccomp action KILL_PROCESS is not supported".to_owned(),
        ));
    }
    seccomp::compiled().map(|_| ()).map_err(SandboxError::Requirement)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mapped_users_are_used() {
        assert!(is_mapped("         0          0 4294967295\n", 210_000));
        assert!(!is_mapped("         0       1000          1\n", 210_000));
        assert!(is_mapped("0 1000 1\n200000 1 20000\n", 210_000));
        assert!(!is_mapped("", 0));
    }
}
