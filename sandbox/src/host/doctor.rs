//! Host checks for `palisade node check`: each reports what the host has, what the sandbox needs, and
//! the remedy.

use std::fs;

use super::container::{self, Container};
use super::tier::Degradation;
use crate::cgroup::Cgroups;
use crate::error::SandboxError;
use crate::jail::landlock::{ABI_FULL, ABI_MIN};
use crate::jail::stage::SetupError;
use crate::sandbox::{self, Sandbox, SandboxConfig};
use crate::sys;

/// Result of one host check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckVerdict {
    Pass,
    /// Jobs can run with reduced isolation (see [`Tier`](crate::Tier)), or the host needs cleanup.
    Degraded,
    Fail,
}

impl CheckVerdict {
    const fn pass_if(is_met: bool, otherwise: Self) -> Self {
        if is_met { Self::Pass } else { otherwise }
    }
}

/// One host check, a row in the output of `palisade node check`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostCheck {
    /// Name of the check, such as `kernel`.
    pub check: &'static str,
    pub found: String,
    pub needed: String,
    /// What to do if the check does not pass.
    pub remedy: &'static str,
    pub verdict: CheckVerdict,
}

/// Checks each requirement of the host, then runs the self-test.
#[must_use]
pub fn doctor(config: &SandboxConfig) -> Vec<HostCheck> {
    let container = container::detect();
    let in_container = container.is_some();
    // If no trial job can run at all, the row `self-test` fails with the reason.
    let trial = sandbox::try_setup(config.clone());
    let setup_failure = trial.as_ref().ok().copied().flatten();
    let namespaces_optional = config.allow_degraded.contains(&Degradation::Namespaces);
    let setup_verdict = match (setup_failure, namespaces_optional) {
        (None, _) => CheckVerdict::Pass,
        (Some(_), true) => CheckVerdict::Degraded,
        (Some(_), false) => CheckVerdict::Fail,
    };
    let mut rows = vec![kernel()];
    rows.extend(container.map(|found| check_container(&found, setup_verdict)));
    rows.extend([
        namespaces(&trial, in_container, setup_verdict),
        landlock(in_container),
        seccomp(),
        cgroups(in_container),
        orphaned_cgroups(),
        tier(setup_failure),
        self_test(config),
    ]);
    rows
}

/// Engine options that let jobs run inside a container, as in docs/operations/containers.md.
const CONTAINER_OPTIONS: &str = "docker run --security-opt seccomp=deploy/seccomp-palisade.json --security-opt \
                     apparmor=unconfined --security-opt no-new-privileges --cap-drop ALL, as \
                     docker-compose.yml does; `palisade node print container-profile` prints that \
                     file; never --privileged";

/// Reports the container, whose seccomp filter can block the system calls that set up the sandbox.
fn check_container(container: &Container, setup_verdict: CheckVerdict) -> HostCheck {
    let landlock_blocked = container.filtered && sys::landlock_abi() == 0;
    HostCheck {
        check: "container",
        found: container.describe(),
        needed: "an engine that lets jobs use clone, mount, pivot_root and Landlock".to_owned(),
        remedy: CONTAINER_OPTIONS,
        verdict: match landlock_blocked {
            true => CheckVerdict::Fail,
            false => setup_verdict,
        },
    }
}

/// Reports the kernel release. Jobs need 6.3 for `PR_SET_MDWE`, but the verdict depends only on the
/// Landlock ABI. So a newer kernel with Landlock disabled fails this row, and 6.2, which has
/// `ABI_MIN`, passes it although no job can start; the row `self-test` then fails.
fn kernel() -> HostCheck {
    let found = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    HostCheck {
        check: "kernel",
        found: found.trim().to_owned(),
        needed: "6.3 or newer, 6.12 for tier full".to_owned(),
        remedy: "install a newer kernel",
        verdict: CheckVerdict::pass_if(sys::landlock_abi() >= ABI_MIN, CheckVerdict::Fail),
    }
}

/// Reports the result of the trial job, and the setting that explains a failure.
fn namespaces(
    trial: &Result<Option<SetupError>, SandboxError>,
    in_container: bool,
    setup_verdict: CheckVerdict,
) -> HostCheck {
    let cause = super::userns_check::restriction().map(|cause| format!(" ({cause})"));
    let cause = cause.unwrap_or_default();
    let (found, verdict) = match trial {
        Ok(None) => ("available".to_owned(), setup_verdict),
        Ok(Some((stage, errno))) => {
            let errno = nix::errno::Errno::from_raw(*errno);
            (format!("setting up a job fails at step {stage:?}: {errno}{cause}"), setup_verdict)
        }
        Err(_) => (format!("unknown, because no job can start{cause}"), CheckVerdict::Degraded),
    };
    HostCheck {
        check: "namespaces",
        verdict,
        found,
        needed: "unprivileged user namespaces, and mounts inside them".to_owned(),
        remedy: match in_container {
            true => CONTAINER_OPTIONS,
            false => {
                "on Ubuntu, install the AppArmor profile deploy/apparmor/palisade (in a release: \
                 share/palisade/apparmor); elsewhere, change the named sysctl"
            }
        },
    }
}

fn landlock(in_container: bool) -> HostCheck {
    let abi = sys::landlock_abi();
    HostCheck {
        check: "Landlock",
        found: format!("ABI {abi}"),
        needed: format!("ABI {ABI_FULL}, at least {ABI_MIN}"),
        remedy: match in_container {
            true => "kernel 6.12, and a seccomp profile of the engine that allows landlock_*",
            false => "kernel 6.12 with landlock in the lsm= list",
        },
        verdict: match abi {
            abi if abi >= ABI_FULL => CheckVerdict::Pass,
            abi if abi >= ABI_MIN => CheckVerdict::Degraded,
            _ => CheckVerdict::Fail,
        },
    }
}

fn seccomp() -> HostCheck {
    let available = sys::seccomp_kill_process_available();
    HostCheck {
        check: "seccomp",
        found: if available { "kill_process" } else { "absent" }.to_owned(),
        needed: "filters with kill_process".to_owned(),
        remedy: "kernel with CONFIG_SECCOMP_FILTER",
        verdict: CheckVerdict::pass_if(available, CheckVerdict::Fail),
    }
}

fn cgroups(in_container: bool) -> HostCheck {
    let found = Cgroups::detect();
    HostCheck {
        check: "control groups",
        found: found.name().to_owned(),
        needed: "memory, pids and cpu delegated (v2) or writable (v1)".to_owned(),
        remedy: match in_container {
            true => "none needed for models: the container's --memory and --pids-limit apply",
            false => {
                "systemd gives them to a unit with Delegate=yes, such as ours, but not to a shell; to \
                      check with them, put systemd-run --scope -p Delegate=yes before this command"
            }
        },
        verdict: match found {
            Cgroups::None => CheckVerdict::Degraded,
            _ => CheckVerdict::Pass,
        },
    }
}

/// Reports the orphaned groups that `Cgroups::detect` could not remove.
fn orphaned_cgroups() -> HostCheck {
    let count = Cgroups::detect().count_orphans();
    HostCheck {
        check: "orphans",
        found: format!("{count} control groups of exited nodes"),
        needed: "none".to_owned(),
        remedy: "kill the processes that an exited node left behind, then restart the node",
        verdict: CheckVerdict::pass_if(count == 0, CheckVerdict::Degraded),
    }
}

/// Reports the isolation tier. The tier is lowered if the trial job could not set up namespaces.
fn tier(setup_failure: Option<SetupError>) -> HostCheck {
    let tier = sandbox::tier_after_trial(setup_failure);
    HostCheck {
        check: "tier",
        found: tier.to_string(),
        needed: "full".to_owned(),
        remedy: "see the rows above; the self-test below shows whether this tier is enough for jobs",
        verdict: CheckVerdict::pass_if(tier.is_full(), CheckVerdict::Degraded),
    }
}

fn self_test(config: &SandboxConfig) -> HostCheck {
    let opened = Sandbox::open(config.clone());
    HostCheck {
        check: "self-test",
        verdict: CheckVerdict::pass_if(opened.is_ok(), CheckVerdict::Fail),
        found: match opened {
            Ok((_, test)) => {
                let micros = test.setup.as_micros();
                format!("{} attacks blocked, setup {micros} us", test.attacks.len())
            }
            Err(error) => error.to_string(),
        },
        needed: "every attack blocked".to_owned(),
        remedy: "a node with this configuration declines jobs until this passes (the demo and local \
                 testnets accept a lower tier); the rows above name the layer that is missing",
    }
}
