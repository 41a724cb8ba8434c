//! A slot runs jobs one after another. It owns a launcher process and a control group.
//!
//! The launcher (`launcher.rs`) clones the job processes, so that the node never forks. After each
//! job, the slot asks it for a *spare*: a process that is set up in advance for the next job. If
//! the launcher is lost, the next run starts a new one, with exponential backoff after failures.

use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, Shutdown, shutdown};

use super::cancel::CancelToken;
use super::output::Sink;
use super::supervise::{Streams, SupervisedRun};
use crate::cgroup::{Cgroups, SlotCgroup};
use crate::clock;
use crate::error::{RunSpecError, SpawnError};
use crate::host::tier::{Degradation, Tier};
use crate::jail::stage::SetupStage;
use crate::job::layers::Layers;
use crate::job::outcome::{OutputStream, RunOutcome};
use crate::job::report::{ResourceUsage, RunReport};
use crate::job::shared::SharedFile;
use crate::job::spec::{Profile, Program, RunSpec};
use crate::sys;
use crate::wire::{self, LauncherReply, LauncherRequest, LauncherSetup, SpareConfig, WireError};

/// Maximum time until a launcher is ready. It is long because 200 launchers that start together on
/// half a CPU core take 20 seconds. If a launcher exits, the wait ends immediately.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time that a launcher gets to exit before it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a launcher has failed to start. It doubles with each failure, up to
/// [`BACKOFF_MAX`].
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// A dynamically linked launcher needs this variable to find the libraries that the node has found.
const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";
/// Command line argument that makes the binary run as a launcher. `main` must check for it before
/// anything else, and call [`crate::launcher_main`].
pub const LAUNCHER_MODE: &str = "__sandbox-launcher";

/// Configuration of a slot, created by [`crate::Sandbox::slot`].
#[derive(Debug, Clone)]
pub struct SlotConfig {
    pub(crate) index: u32,
    pub(crate) launcher: PathBuf,
    pub(crate) work_dir: PathBuf,
    pub(crate) uid: Option<u32>,
    pub(crate) tier: Tier,
    pub(crate) allow_degraded: Vec<Degradation>,
    pub(crate) layers: Layers,
    pub(crate) cgroups: Arc<Cgroups>,
}

impl SlotConfig {
    /// User id of the launcher; `None` for the user of this process.
    #[must_use]
    pub fn uid(&self) -> Option<u32> {
        self.uid
    }

    /// Uses another [`work_dir`](crate::SandboxConfig::work_dir) than the self-test did.
    #[must_use]
    pub fn with_work_dir(mut self, work_dir: impl Into<PathBuf>) -> Self {
        self.work_dir = work_dir.into();
        self
    }

    /// Uses another launcher binary. Only for tests.
    #[cfg(feature = "test-hooks")]
    #[must_use]
    pub fn with_launcher(mut self, launcher: impl Into<PathBuf>) -> Self {
        self.launcher = launcher.into();
        self
    }

    /// Uses no control group. Only for tests.
    #[cfg(feature = "test-hooks")]
    #[must_use]
    pub fn without_cgroup(mut self) -> Self {
        self.cgroups = Arc::new(Cgroups::None);
        self.tier = self.tier.with_degradation(Degradation::Cgroup);
        self
    }

    /// Activates only some layers. Only for tests.
    #[cfg(feature = "test-hooks")]
    #[must_use]
    pub fn with_layers(mut self, layers: Layers) -> Self {
        self.layers = layers;
        self
    }
}

/// Runs jobs one after another.
///
/// Create the slot in the thread that will run its jobs: the kernel kills the launcher when the *thread*
/// that started it ends.
#[derive(Debug)]
pub struct Slot {
    config: SlotConfig,
    launcher: Option<LauncherProcess>,
    cgroup: SlotCgroup,
    backoff: Duration,
    /// Earliest time for the next attempt to start a launcher, after one has failed.
    not_before: Option<Instant>,
    /// Configuration of the spare that waits for the next job, if one was requested.
    spare: Option<SpareConfig>,
    /// Receive buffer for the launcher's messages.
    buffer: Vec<u8>,
}

/// The slot's handle of a launcher: the process and its socket. Dropping it ends the process.
#[derive(Debug)]
pub(crate) struct LauncherProcess {
    child: Child,
    socket: OwnedFd,
    /// The pidfd of its template, once it is ready.
    template: Option<OwnedFd>,
}

impl Slot {
    /// Starts the launcher and waits until it is ready.
    ///
    /// # Errors
    /// When the launcher cannot be started or prepared.
    pub fn spawn(config: SlotConfig) -> Result<Slot, SpawnError> {
        let cgroup = config
            .cgroups
            .create_slot(config.index, config.uid)
            .map_err(|source| SpawnError::Cgroup { source })?;
        let launcher = LauncherProcess::start(&config, &cgroup)?;
        let mut slot = Slot {
            config,
            launcher: Some(launcher),
            cgroup,
            backoff: BACKOFF_FIRST,
            not_before: None,
            spare: None,
            buffer: Vec::new(),
        };
        let has_scratch = false;
        slot.prepare_spare(SpareConfig::of(Profile::Runner, has_scratch));
        Ok(slot)
    }

    /// Runs one job to its end. Blocks for at most the wall-clock limit and a few seconds, and
    /// longer if a lost launcher must be replaced first. The time that the replacement takes counts
    /// towards the job's wall-clock limit.
    ///
    /// # Errors
    /// When the spec is invalid or the tier does not allow its profile. No process was started.
    pub fn run(
        &mut self,
        mut spec: RunSpec,
        cancel: &CancelToken,
    ) -> Result<RunReport, RunSpecError> {
        spec.validate()?;
        let streams = Streams {
            source: Box::new(io::Cursor::new(std::mem::take(&mut spec.stdin))),
            sink: Sink::default(),
            sink_bytes_max: spec.limits.stdout_bytes,
        };
        self.run_with(spec, streams, cancel)
    }

    /// As [`Slot::run`], for a job that converts a large file. It reads `source` on standard input, and
    /// up to `bytes_max` of its standard output become a [`SharedFile`] if it exits with 0. Neither is
    /// ever in the memory of this process as a whole.
    ///
    /// # Errors
    /// As [`Slot::run`].
    pub fn convert(
        &mut self,
        spec: RunSpec,
        source: &mut dyn io::Read,
        bytes_max: u64,
        cancel: &CancelToken,
    ) -> Result<(RunReport, Option<SharedFile>), RunSpecError> {
        spec.validate()?;
        let files =
            SharedFile::unsealed().and_then(|file| Ok((Sink::File(file.try_clone()?), file)));
        let (sink, file) = match files {
            Ok(files) => files,
            Err(error) => return Ok((self.not_started(setup_failed(&error)), None)),
        };
        let streams = Streams { source: Box::new(source), sink, sink_bytes_max: bytes_max };
        let mut report = self.run_with(spec, streams, cancel)?;
        let is_cut_off = report.outcome == RunOutcome::OutputLimit { stream: OutputStream::Stdout };
        if is_cut_off && file.metadata().is_ok_and(|file| file.len() < bytes_max) {
            // The job has kept to its limit, and this host could not store the output.
            report.outcome = setup_failed(&io::Error::from_raw_os_error(libc::ENOMEM));
        }
        // The output of a job that has failed may be incomplete, and must not be shared with
        // others.
        let sealed = (report.outcome == RunOutcome::Exited(0)).then(|| SharedFile::seal(file));
        if let Some(Err(error)) = &sealed {
            report.outcome = setup_failed(error);
        }
        Ok((report, sealed.and_then(Result::ok)))
    }

    fn run_with(
        &mut self,
        spec: RunSpec,
        streams: Streams<'_>,
        cancel: &CancelToken,
    ) -> Result<RunReport, RunSpecError> {
        let tier = &self.config.tier;
        // The self-test has required only what the profile `runner` needs.
        if !tier.allows(spec.profile, &self.config.allow_degraded) {
            let tier = tier.to_string();
            return Err(RunSpecError::Tier { profile: spec.profile.name(), tier });
        }
        let started = clock::now();
        // A launcher that has died between two jobs is replaced now, so that this job does not fail
        // for it.
        self.launcher.take_if(LauncherProcess::has_ended);
        if self.launcher.is_none() && !self.restart_launcher() {
            return Ok(self.not_started(RunOutcome::LauncherLost));
        }
        let Some(launcher) = &self.launcher else {
            return Ok(self.not_started(RunOutcome::LauncherLost));
        };
        let tier = self.config.tier.clone();
        let mut run = match SupervisedRun::new(spec, streams, started) {
            Ok(run) => run,
            // This process cannot create pipes, usually because too many files are open.
            Err(error) => return Ok(self.not_started(setup_failed(&error))),
        };
        let spare_config = run.spare_config();
        let spare = self.spare.take().filter(|_| launcher.is_spare_alive(&mut self.buffer));
        match spare {
            Some(spare) if spare == spare_config => run.use_spare(),
            Some(_) => {
                // If this fails, so does the message that starts the job, which reports it.
                wire::send(launcher.socket.as_fd(), &LauncherRequest::Discard, &[]).ok();
                self.cgroup.discard_job_cgroup();
            }
            None => {}
        }
        let report =
            run.run_to_end(&launcher.socket, &mut self.cgroup, cancel, &mut self.buffer, tier);
        if run.launcher_is_lost() {
            // A late reply of this launcher could be taken for one about the next job.
            self.launcher = None;
        } else {
            self.backoff = BACKOFF_FIRST;
            self.prepare_spare(spare_config);
        }
        Ok(report)
    }

    /// Requests a spare for the next job, which will probably resemble the last one. Errors are ignored:
    /// without a spare, the next job only starts a little later.
    fn prepare_spare(&mut self, spare_config: SpareConfig) {
        let Some(launcher) = &self.launcher else {
            return;
        };
        let Ok(job_cgroup) = self.cgroup.create_job_cgroup() else {
            return;
        };
        let fds: Vec<BorrowedFd<'_>> = job_cgroup.iter().map(AsFd::as_fd).collect();
        let request = LauncherRequest::Prepare(spare_config);
        if wire::send(launcher.socket.as_fd(), &request, &fds).is_ok() {
            self.spare = Some(spare_config);
        }
    }

    /// Ends the launcher. The runners of the next one have another random memory layout, so that a
    /// model cannot guess addresses by crashing one runner after another.
    pub fn renew(&mut self) {
        self.launcher = None;
    }

    /// Process id of the launcher, if it runs.
    #[must_use]
    pub fn launcher_pid(&self) -> Option<u32> {
        self.launcher.as_ref().map(|launcher| launcher.child.id())
    }

    /// Opens the launcher's binary as the program of a job. Started with [`crate::PROBE_MODE`], it
    /// performs the attacks that test the sandbox.
    pub(crate) fn own_program(&self) -> io::Result<Program> {
        Program::open(&self.config.launcher)
    }

    /// Isolation tier of the jobs in this slot.
    #[must_use]
    pub fn tier(&self) -> &Tier {
        &self.config.tier
    }

    /// Waits for the backoff to pass and starts a new launcher. Returns whether that succeeded.
    fn restart_launcher(&mut self) -> bool {
        if let Some(until) = self.not_before {
            std::thread::sleep(until.saturating_duration_since(clock::now()));
        }
        // The spare has died with the old launcher.
        self.spare = None;
        match self.start_in_new_cgroup() {
            Ok(launcher) => {
                self.launcher = Some(launcher);
                self.not_before = None;
                true
            }
            Err(_) => {
                self.not_before = Some(clock::now() + self.backoff);
                self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
                false
            }
        }
    }

    /// Starts a launcher in a new control group. In the old group, processes that the last launcher left
    /// behind would count towards the limits of the next jobs.
    fn start_in_new_cgroup(&mut self) -> Result<LauncherProcess, SpawnError> {
        // Dropping the old group removes it before the new one is created.
        self.cgroup = SlotCgroup::None;
        self.cgroup = self
            .config
            .cgroups
            .create_slot(self.config.index, self.config.uid)
            .map_err(|source| SpawnError::Cgroup { source })?;
        LauncherProcess::start(&self.config, &self.cgroup)
    }

    /// The report of a run for which the launcher received no request.
    fn not_started(&self, outcome: RunOutcome) -> RunReport {
        RunReport {
            outcome,
            usage: ResourceUsage::default(),
            stdout: Vec::new(),
            stderr: Vec::new(),
            tier: self.config.tier.clone(),
            setup: Duration::ZERO,
            stage_times: Vec::new(),
        }
    }
}

/// The outcome of a run for which this process could not create or seal a file.
fn setup_failed(error: &io::Error) -> RunOutcome {
    let errno = error.raw_os_error().unwrap_or(libc::EIO);
    RunOutcome::SetupFailed { stage: SetupStage::Request, errno }
}

impl Drop for Slot {
    fn drop(&mut self) {
        // End the launcher before `cgroup` is dropped: only an empty control group can be removed.
        self.launcher = None;
        self.spare = None;
    }
}

impl LauncherProcess {
    fn start(config: &SlotConfig, cgroup: &SlotCgroup) -> Result<LauncherProcess, SpawnError> {
        let roots = open_roots(&config.work_dir)?;
        let (socket, launcher_end) =
            wire::socket_pair().map_err(|e| SpawnError::NotReady(e.to_string()))?;
        let library_path = std::env::var_os(LIBRARY_PATH).filter(|_| sys::is_linked_dynamically());
        // Use only options that `posix_spawn` supports. With a working directory or a `pre_exec` hook,
        // std would fork, which is slow in a large process and can deadlock with several threads.
        let child = Command::new(&config.launcher)
            .arg(LAUNCHER_MODE)
            .env_clear()
            .envs(library_path.map(|folders| (LIBRARY_PATH, folders)))
            .stdin(Stdio::from(launcher_end))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|source| SpawnError::Start {
                program: config.launcher.display().to_string(),
                source,
            })?;
        let mut launcher = LauncherProcess { child, socket, template: None };
        // Before `Setup`, on which the launcher forks the template, so that both are in the group.
        cgroup.add_process(launcher.child.id()).map_err(|source| SpawnError::Cgroup { source })?;
        launcher.template = launcher.set_up(config, &roots)?.pop();
        Ok(launcher)
    }

    /// Reads a pending message from the launcher, if any, and returns `false` if it is `SpareLost`.
    fn is_spare_alive(&self, buffer: &mut Vec<u8>) -> bool {
        let flags = MsgFlags::MSG_DONTWAIT;
        let reply = wire::receive::<LauncherReply>(self.socket.as_fd(), buffer, flags);
        !matches!(reply, Ok((LauncherReply::SpareLost, _)))
    }

    /// Whether the launcher or its template has ended.
    fn has_ended(&mut self) -> bool {
        let has_ended = |pidfd| wait_readable(pidfd, Duration::ZERO).is_ok();
        matches!(self.child.try_wait(), Ok(Some(_))) || self.template.as_ref().is_none_or(has_ended)
    }

    /// Returns the descriptors that come with `Ready`.
    fn set_up(
        &self,
        config: &SlotConfig,
        roots: &[OwnedFd; 2],
    ) -> Result<Vec<OwnedFd>, SpawnError> {
        let not_ready = |text: String| SpawnError::NotReady(text);
        let setup =
            LauncherRequest::Setup(LauncherSetup { uid: config.uid, layers: config.layers });
        let fds = roots.each_ref().map(AsFd::as_fd);
        wire::send(self.socket.as_fd(), &setup, &fds).map_err(|e| not_ready(e.to_string()))?;
        wait_readable(&self.socket, READY_TIMEOUT).map_err(|e| not_ready(e.to_string()))?;
        let mut buffer = Vec::new();
        let flags = MsgFlags::MSG_DONTWAIT;
        match wire::receive::<LauncherReply>(self.socket.as_fd(), &mut buffer, flags) {
            Ok((LauncherReply::Ready, fds)) => Ok(fds),
            Ok((LauncherReply::Refused { stage, errno }, _)) => {
                Err(not_ready(format!("stage {stage:?} failed, errno {errno}")))
            }
            Ok(_) => Err(not_ready("unexpected reply".to_owned())),
            Err(error) => Err(not_ready(error.to_string())),
        }
    }
}

impl Drop for LauncherProcess {
    fn drop(&mut self) {
        // At end of file, the launcher kills and reaps its processes and exits. If it hangs, it is killed,
        // and its processes get their parent-death signal.
        if shutdown(self.socket.as_raw_fd(), Shutdown::Write).is_ok() {
            wait_for_exit(&self.socket).ok();
        }
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Waits until the launcher and its children have closed their end of `socket`, and
/// discards remaining messages.
fn wait_for_exit(socket: &OwnedFd) -> io::Result<()> {
    let deadline = clock::now() + EXIT_TIMEOUT;
    let mut buffer = Vec::new();
    loop {
        wait_readable(socket, deadline.saturating_duration_since(clock::now()))?;
        let flags = MsgFlags::MSG_DONTWAIT;
        let reply = wire::receive::<LauncherReply>(socket.as_fd(), &mut buffer, flags);
        if let Err(WireError::Closed | WireError::Os(_)) = reply {
            return Ok(());
        }
    }
}

fn wait_readable(socket: &OwnedFd, time_limit: Duration) -> io::Result<()> {
    let deadline = clock::now() + time_limit;
    loop {
        let left = deadline.saturating_duration_since(clock::now());
        let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout) {
            Ok(0) if left.is_zero() => return Err(io::ErrorKind::TimedOut.into()),
            Ok(0) | Err(nix::Error::EINTR) => continue,
            Ok(_) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Opens the two directories that become the roots of jobs, and creates them if they are missing: an
/// empty one, and one with mount points for jobs with a scratch directory (see `root.rs`).
pub(crate) fn open_roots(work_dir: &Path) -> Result<[OwnedFd; 2], SpawnError> {
    let failed =
        |path: &Path, source| SpawnError::Directory { path: path.display().to_string(), source };
    let empty = work_dir.join("empty");
    let scratch_root = work_dir.join("root");
    let directories = ["scratch", "old", "dev", "proc/self"].map(|name| scratch_root.join(name));
    for path in directories.iter().chain([&empty]) {
        fs::create_dir_all(path).map_err(|e| failed(path, e))?;
    }
    let devices = ["null", "zero", "full", "random", "urandom"].map(|name| format!("dev/{name}"));
    for name in devices.iter().map(String::as_str).chain(["program"]) {
        let path = scratch_root.join(name);
        if !path.exists() {
            // A bind mount of a file needs a file to mount on.
            fs::write(&path, b"").map_err(|e| failed(&path, e))?;
        }
    }
    for (target, name) in [("scratch", "tmp"), ("/program", "proc/self/exe")] {
        let path = scratch_root.join(name);
        match symlink(target, &path) {
            // Another slot may have created it.
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(failed(&path, error));
            }
            _ => {}
        }
    }
    let open = |path: &Path, entries: usize| {
        // Refuse a directory with unexpected entries, because they would be visible to every job.
        let found = fs::read_dir(path).map_err(|e| failed(path, e))?.count();
        if found != entries {
            let source = io::Error::other(format!("holds {found} entries, must hold {entries}"));
            return Err(failed(path, source));
        }
        let readable = fs::Permissions::from_mode(0o555);
        // Ignore an error: another user may own the directory, and it only needs to be readable.
        fs::set_permissions(path, readable).ok();
        fs::File::open(path).map(OwnedFd::from).map_err(|e| failed(path, e))
    };
    // Open the subdirectories only to check their number of entries and make them readable.
    for (name, entries) in [("dev", devices.len()), ("proc/self", 1), ("proc", 1)] {
        open(&scratch_root.join(name), entries)?;
    }
    let top_level = ["scratch", "old", "dev", "proc", "program", "tmp"];
    Ok([open(&empty, 0)?, open(&scratch_root, top_level.len())?])
}

/// Kills the process behind a pidfd. A process that has already ended is not an error.
pub(crate) fn kill(pidfd: &OwnedFd) {
    sys::pidfd_send_signal(pidfd.as_fd(), libc::SIGKILL).ok();
}
