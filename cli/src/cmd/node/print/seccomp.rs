//! Prints the seccomp profiles: that of a job, and that of a container in which jobs run.

use anyhow::Result;
use palisade_sandbox::{Limits, Profile};
use serde::Deserialize;

use crate::context::Context;

/// The profile from `deploy/`, included so that users of the container image can print it.
const CONTAINER_PROFILE: &str = include_str!("../../../../../deploy/seccomp-palisade.json");

/// The key of each list of system calls in a job's profile, and the heading printed for it.
const SYSCALL_LISTS: [(&str, &str); 5] = [
    ("allow", "allowed; calls in no list end the job"),
    ("absent", "fails with ENOSYS, as if the kernel did not have it"),
    ("noop", "returns 0 without doing anything"),
    ("kill", "ends the job"),
    ("seal", "ends a runner once it has started to read a model"),
];

pub(super) fn print_container_profile(context: &Context) -> Result<()> {
    let profile: serde_json::Value = serde_json::from_str(CONTAINER_PROFILE)?;
    context.output.document(&profile, || CONTAINER_PROFILE.to_owned());
    Ok(())
}

pub(super) fn print_sandbox_profile(context: &Context) -> Result<()> {
    let profile = serde_json::from_str(palisade_sandbox::profile_source(Profile::Runner))?;
    let text = format_profile(&profile, &Limits::ceiling(Profile::Runner))?;
    context.output.document(&profile, || text);
    Ok(())
}

/// The parts of a list of system calls in a profile that are printed.
#[derive(Deserialize)]
struct SyscallList {
    filter: Vec<SyscallRule>,
}

#[derive(Deserialize)]
struct SyscallRule {
    syscall: String,
    comment: String,
    #[serde(default)]
    args: Vec<ArgumentCondition>,
}

#[derive(Deserialize)]
struct ArgumentCondition {
    comment: String,
}

/// Formats a profile as text: every system call with its action and reason.
fn format_profile(profile: &serde_json::Value, limits: &Limits) -> Result<String> {
    let mut lines = vec![format!("maximum limits: {limits:?}")];
    for (name, meaning) in SYSCALL_LISTS {
        let list = &profile[name];
        lines.push(format!("\n{name}: {meaning}"));
        for SyscallRule { syscall, comment, args } in SyscallList::deserialize(list)?.filter {
            let conditions: Vec<String> = args.into_iter().map(|arg| arg.comment).collect();
            let restriction = if conditions.is_empty() {
                String::new()
            } else {
                format!(" (only {})", conditions.join(", "))
            };
            lines.push(format!("  {syscall:<22} {comment}{restriction}"));
        }
    }
    Ok(lines.join("\n"))
}
