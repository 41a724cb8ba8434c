//! Errors of the sandbox, one enum per operation.

use std::io;

/// A [`RunSpec`](crate::RunSpec) is invalid. No process was started.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunSpecError {
    /// A limit is below the minimum or above the profile's ceiling.
    #[error("limit {limit} is {value}, must be {min}..={max}")]
    Limit { limit: &'static str, value: u64, min: u64, max: u64 },
    /// The runner reserves much more address space than it uses, so that space cannot be limited.
    #[error("address_space_bytes cannot be set for the runner profile")]
    AddressSpaceInRunner,
    /// More inputs than [`INPUTS_MAX`](crate::INPUTS_MAX).
    #[error("{count} inputs, at most {max}")]
    TooManyInputs { count: usize, max: usize },
    /// A native program could use the descriptor of a shared file to signal to other jobs.
    #[error("the native profile gets no shared file")]
    SharedFileInNative,
    /// An argument or environment entry holds a NUL byte.
    #[error("NUL byte in argument or environment entry {index}")]
    Nul {
        /// Index in the arguments followed by the environment.
        index: usize,
    },
    /// The argument list is empty.
    #[error("args must hold at least the program's name")]
    NoArguments,
    /// Arguments and environment together are too long for one launcher message.
    #[error("{bytes} bytes of arguments and environment, at most {max}")]
    ArgumentBytes { bytes: usize, max: usize },
    /// The name of an environment entry is not allowed.
    #[error("environment entry {index} is not on the allow-list: {}", crate::job::spec::ENVIRONMENT_ALLOWED.join(", "))]
    Environment { index: usize },
    /// Standard input is longer than its limit.
    #[error("{bytes} bytes of stdin, at most {max}")]
    Stdin { bytes: u64, max: u64 },
    /// The runner profile allows no writable directory.
    #[error("the runner profile has no scratch directory")]
    ScratchInRunner,
    /// The isolation [`Tier`](crate::Tier) of this host does not allow the profile.
    #[error("profile {profile} is not allowed on tier {tier}")]
    Tier { profile: &'static str, tier: String },
}

/// A launcher, the helper process that starts the jobs of a [`Slot`](crate::Slot), could not be
/// started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// The launcher process could not be started.
    #[error("cannot start launcher {program}: {source}")]
    Start { program: String, source: io::Error },
    /// A directory that becomes the root of jobs could not be created or opened.
    #[error("cannot prepare {path}: {source}")]
    Directory { path: String, source: io::Error },
    /// The control group of the slot could not be created or joined.
    #[error("control group: {source}")]
    Cgroup { source: io::Error },
    /// The launcher started but did not become ready.
    #[error("launcher not ready: {0}")]
    NotReady(String),
}

/// The sandbox cannot be used on this host, so no job runs.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SandboxError {
    /// The host lacks an isolation layer, and `allow_degraded` does not list that layer.
    #[error(
        "this host lacks isolation that jobs require (tier {tier}); accepting that risk needs \
         allow_degraded = {missing:?}"
    )]
    Tier {
        tier: String,
        /// Names to add to `allow_degraded`.
        missing: Vec<&'static str>,
    },
    /// The host lacks a mechanism that every tier needs.
    #[error("{0}")]
    Requirement(String),
    /// An attack of the self-test was not blocked, or the self-test could not run.
    #[error("self-test failed: {0}")]
    SelfTest(String),
    /// The self-test has not been run, or has failed.
    #[error("the self-test has not passed")]
    Untested,
    /// A launcher could not be started.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
}

/// [`seal`](crate::seal) could not install the second filter. The caller must end the process.
#[derive(Debug, thiserror::Error)]
#[error("second seccomp filter not installed: {0}")]
pub struct SealError(pub(crate) String);
