//! A Linux sandbox for untrusted programs. The node runs ONNX models in it.
//!
//! A *job* is one run of a program. It can compute, read its inputs and write output. Its
//! [`Profile`] determines whether it may also fork and use a temporary directory. A [`Slot`] runs
//! one job at a time, and a [`RunOutcome`] describes how the job ended.
//!
//! ```no_run
//! use palisade_sandbox::{CancelToken, Profile, Program, RunSpec, Sandbox, SandboxConfig, Slot};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut config = SandboxConfig::new("/var/lib/example/sandbox");
//! // A binary that handles `LAUNCHER_MODE` and `PROBE_MODE`. The default is the current one.
//! config.launcher = "/usr/bin/palisade".into();
//! let (sandbox, _self_test) = Sandbox::open(config)?;
//! let mut slot = Slot::spawn(sandbox.slot(0)?)?;
//!
//! let program = Program::open("/usr/bin/busybox".as_ref())?;
//! let spec = RunSpec::new(program, Profile::Native, &["echo", "hello"]);
//! let report = slot.run(spec, &CancelToken::new()?)?;
//! println!("{}: {}", report.outcome, String::from_utf8_lossy(&report.stdout));
//! # Ok(())
//! # }
//! ```
//!
//! Three independent layers confine the program: seven new namespaces with an empty root directory,
//! a Landlock ruleset, and a seccomp filter. Any two of them prevent access to files, network and
//! processes of the host.
//!
//! ```text
//! node ── slot thread ──SEQPACKET── launcher ──clone3── job pid 1 [── program]
//!         time limits, output,      no keys,            namespaces, empty root, rlimits,
//!         cancellation, RunOutcome  own user            Landlock, no capabilities, seccomp
//! ```
//! The node never forks. Each slot has a small *launcher* process that starts the job processes,
//! as clones of a *template* that knows no job. The launcher is killed when the slot's thread ends,
//! and every job is killed when its launcher ends.
//!
//! Setup that does not depend on the job is done in advance by a *spare*: a cloned process
//! that waits for the next job and runs at most one. In [`Profile::Runner`] the program is pid 1 of
//! the job; in [`Profile::Native`] it is the child of a small init process.
//!
//! # Reading order
//! [`RunSpec`] and [`Limits`] (what to run), [`RunOutcome`] (how it can end), `slot.rs` and
//! `supervise.rs` (the node's side), `wire.rs`, `launcher.rs`, `request.rs` and `child.rs` (the
//! sandboxed side; `stage.rs` lists the steps), `profiles/` (system calls), [`attacks`] (what the
//! self-test tries), [`Sandbox`] (whether this host is supported).
//!
//! # Invariants
//! - No job runs before the self-test has passed: every forbidden operation that it tried was blocked.
//! - If a job ends for several reasons, a fixed order of precedence picks one (`outcome.rs`).
//! - The only memory that jobs share is read-only: the program, and [`SharedFile`]s.
//! - If node, slot thread or launcher dies, the job is killed.
//! - As is usual between fork and exec, a cloned process does not allocate. The one exception,
//!   `request.rs`, is sound because the template has a single thread.
//!
//! # Limitations
//! This crate is not a container runtime or a scheduler, and does not depend on `protocol`.
//! Outcomes depend on this host's speed and memory, so they must never be used as evidence against
//! another validator. Jobs can still measure time, so timing side channels remain.

pub mod attacks;
mod cgroup;
mod clock;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host;
mod inherited;
mod jail;
mod job;
mod sandbox;
mod seccomp;
mod supervisor;
mod sys;
mod wire;

pub use attacks::{PROBE_MODE, probe_main};
pub use error::{RunSpecError, SandboxError, SealError, SpawnError};
pub use host::doctor::{CheckVerdict, HostCheck, doctor};
pub use host::selftest::{SelfTest, SelfTestAttack};
pub use host::tier::{Degradation, Tier};
pub use inherited::inherited;
pub use jail::launcher::launcher_main;
pub use jail::request::JobMain;
pub use jail::stage::SetupStage;
pub use job::input::{INPUT_BYTES_MAX, SealedInput};
pub use job::layers::Layers;
pub use job::limits::{ARGUMENT_BYTES_MAX, INPUTS_MAX, Limits};
pub use job::outcome::{OutputStream, RunOutcome};
pub use job::report::{ResourceUsage, RunReport};
pub use job::shared::{SharedFile, map_shared};
pub use job::spec::{ENVIRONMENT_ALLOWED, Profile, Program, RunSpec};
pub use sandbox::{Sandbox, SandboxConfig, probe_tier};
pub use seccomp::{profile_source, seal};
pub use supervisor::cancel::CancelToken;
pub use supervisor::slot::{LAUNCHER_MODE, Slot, SlotConfig};
