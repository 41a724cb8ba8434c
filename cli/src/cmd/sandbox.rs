//! `palisade sandbox …`: runs programs and attacks in the sandbox, and prints its profiles.

mod attack;
mod elf;
mod limits;
mod run;
mod temp_dir;

use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use palisade_api::Exit;
use palisade_node::home::NodeHome as _;
use palisade_sandbox::SandboxConfig;
use serde::Deserialize;

use super::Context;

pub(crate) use self::temp_dir::TempDir;

#[derive(Subcommand, Debug)]
pub(crate) enum SandboxCommand {
    /// Run a static program in the sandbox and return its exit code.
    ///
    /// If the program did not exit by itself, the code is 128 plus the number of the signal, or: 124
    /// wall or CPU time, 137 memory, 123 tasks, 141 output, 153 file size, 159 forbidden system
    /// call, 126 not started, 125 launcher lost, 130 cancelled.
    Run(Box<run::RunArgs>),
    /// Run an attack inside the sandbox and check that it fails.
    Attack {
        /// Name of the attack, `all` to run each, or `list` to print their names.
        name: String,
        /// Sandbox profile that confines the attack.
        #[arg(long, value_enum, default_value = "runner")]
        profile: ProfileName,
    },
    /// Print the system calls and limits of a sandbox profile, with reasons.
    Profile {
        /// Name of the profile to print.
        #[arg(value_enum)]
        profile: ProfileName,
    },
    /// Print the seccomp profile that a container needs so that jobs can run inside it.
    ContainerProfile,
}

/// The profile from `deploy/`, included so that users of the container image can print it.
const CONTAINER_PROFILE: &str = include_str!("../../../deploy/seccomp-palisade.json");

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ProfileName {
    /// For the ONNX runner.
    Runner,
    /// For any static program.
    Native,
}

impl ProfileName {
    /// The corresponding profile of the `sandbox` crate.
    pub(crate) fn profile(self) -> palisade_sandbox::Profile {
        match self {
            Self::Runner => palisade_sandbox::Profile::Runner,
            Self::Native => palisade_sandbox::Profile::Native,
        }
    }
}

/// Builds the sandbox configuration from `node.toml`, with a temporary directory for the sandbox's
/// files. The [`TempDir`] must outlive the sandbox, because dropping it removes the directory.
pub(crate) fn sandbox_config(context: &Context) -> Result<(SandboxConfig, TempDir)> {
    let config = context.home.load_config(context.global.config.as_deref())?.config.sandbox;
    let dir = TempDir::new()?;
    let mut sandbox = SandboxConfig::new(dir.path());
    sandbox.uid_base = config.uid_base;
    sandbox.allow_degraded = palisade_node::run::parse_degradations(&config.allow_degraded)?;
    Ok((sandbox, dir))
}

/// Runs a `palisade sandbox` command.
pub(crate) fn run(context: &Context, command: &SandboxCommand) -> Result<Exit> {
    match command {
        SandboxCommand::Run(args) => {
            let code = run::run(context, args)?;
            // The program's exit code can be one that `Exit` does not have.
            std::process::exit(i32::from(code))
        }
        SandboxCommand::Profile { profile } => {
            let source = palisade_sandbox::profile_source(profile.profile());
            let value: serde_json::Value = serde_json::from_str(source)?;
            let limits = palisade_sandbox::Limits::ceiling(profile.profile());
            let text = format_profile(&value, &limits)?;
            context.output.document(&value, || text);
            Ok(Exit::Ok)
        }
        SandboxCommand::ContainerProfile => {
            let value: serde_json::Value = serde_json::from_str(CONTAINER_PROFILE)?;
            context.output.document(&value, || CONTAINER_PROFILE.to_owned());
            Ok(Exit::Ok)
        }
        SandboxCommand::Attack { name, .. } if name == "list" => {
            attack::print_names(context);
            Ok(Exit::Ok)
        }
        SandboxCommand::Attack { name, profile } => attack::run(context, name, *profile),
    }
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
fn format_profile(
    profile: &serde_json::Value,
    limits: &palisade_sandbox::Limits,
) -> Result<String> {
    // The key of each list of system calls in the profile, and the heading printed for it.
    let lists = [
        ("allow", "allowed; calls in no list are refused (native) or end the job (runner)"),
        ("processes", "also allowed if the job may have more than one task"),
        ("absent", "fails with ENOSYS, as if the kernel did not have it"),
        ("noop", "returns 0 without doing anything"),
        ("kill", "ends the job"),
        ("seal", "ends a runner once it has started to read a model"),
        ("init", "the only calls that pid 1 of a native job can use"),
    ];
    let mut lines = vec![format!("maximum limits: {limits:?}")];
    for (name, meaning) in lists {
        let Some(list) = profile.get(name) else {
            continue;
        };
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
