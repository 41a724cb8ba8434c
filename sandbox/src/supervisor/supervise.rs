//! Supervises one job in the node, on behalf of `Slot::run`.
//!
//! The supervisor sends the job to the launcher, the process that starts it. It then polls the
//! launcher's socket, the job's pidfd, its streams and the `CancelToken`, and kills the job at a
//! time or output limit.
//!
//! ```text
//! start sent --Started--> running --Ended--> reading remaining output --> RunReport
//!     any state --launcher lost--> RunOutcome::LauncherLost
//! ```

use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::MsgFlags;

use super::cancel::CancelToken;
use super::output::{OutputCapture, ReadStatus, Sink, StdinFeed, drain};
use super::slot::kill;
use crate::cgroup::{CgroupUsage, SlotCgroup};
use crate::clock;
use crate::host::tier::Tier;
use crate::jail::stage::SetupStage;
use crate::job::limits::Limits;
use crate::job::outcome::{OutputStream, ProcessExit, RunFacts, RunOutcome};
use crate::job::report::{ResourceUsage, RunReport};
use crate::job::spec::{Profile, RunSpec};
use crate::sys;
use crate::wire::{
    self, JobEnd, LauncherReply, LauncherRequest, LimitedBy, SpareConfig, StageTimes, StartJob,
    WireError,
};

/// Maximum time to wait for more output of a job that has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum time until the launcher reports the end of a job that was killed or has exited.
const LAUNCHER_REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest interval between two checks of a job's CPU time.
const CPU_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(2);

/// A run with its streams and its state.
pub(crate) struct SupervisedRun<'a> {
    spec: RunSpec,
    started: Instant,
    stdin: StdinFeed<'a>,
    stdout: OutputCapture,
    stderr: OutputCapture,
    /// Whether a spare (a process set up in advance) receives the job. In that case, the reply
    /// `SpareLost` means that the job may have been lost with the spare.
    uses_spare: bool,
    /// The job's ends of its standard streams, until they are sent to it.
    job_stream_ends: Vec<OwnedFd>,
    /// The job's process, once the launcher has replied `Started`.
    pidfd: Option<OwnedFd>,
    pid: Option<i32>,
    job_end: Option<JobEnd>,
    /// Why the supervisor killed the job, recorded before the kill.
    stop_cause: Option<RunOutcome>,
    /// Time by which the launcher must report the end of the job; after it, the launcher counts as lost.
    launcher_deadline: Option<Instant>,
    next_cpu_check: Instant,
    /// Time from `started` until the reply `Started`.
    setup: Duration,
    launcher_lost: bool,
}

/// Identifies a descriptor in the poll set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PollSource {
    Launcher,
    Job,
    Cancel,
    Stdin,
    Stdout,
    Stderr,
}

/// Where a job's standard input comes from, and where its standard output goes.
pub(crate) struct Streams<'a> {
    pub(crate) source: Box<dyn Read + 'a>,
    pub(crate) sink: Sink,
    pub(crate) sink_bytes_max: u64,
}

impl<'a> SupervisedRun<'a> {
    pub(crate) fn new(
        spec: RunSpec,
        streams: Streams<'a>,
        started: Instant,
    ) -> std::io::Result<Self> {
        let (stdin, stdin_end) = StdinFeed::new(streams.source)?;
        let (stdout, stdout_end) = OutputCapture::new(streams.sink, streams.sink_bytes_max)?;
        let (stderr, stderr_end) = OutputCapture::new(Sink::default(), spec.limits.stderr_bytes)?;
        let next_cpu_check = started + time_to_use(&spec.limits, 0);
        Ok(SupervisedRun {
            spec,
            started,
            stdin,
            stdout,
            stderr,
            uses_spare: false,
            job_stream_ends: vec![stdin_end, stdout_end, stderr_end],
            pidfd: None,
            pid: None,
            job_end: None,
            stop_cause: None,
            launcher_deadline: None,
            next_cpu_check,
            setup: Duration::ZERO,
            launcher_lost: false,
        })
    }

    /// Configuration that a spare must have to run this job.
    pub(crate) fn spare_config(&self) -> SpareConfig {
        SpareConfig::of(self.spec.profile, self.spec.has_scratch)
    }

    /// Records that a spare will receive the job.
    pub(crate) fn use_spare(&mut self) {
        self.uses_spare = true;
    }

    /// Whether the launcher must be replaced.
    pub(crate) fn launcher_is_lost(&self) -> bool {
        self.launcher_lost
    }

    /// Runs the job to its end.
    pub(crate) fn run_to_end(
        &mut self,
        socket: &OwnedFd,
        cgroup: &mut SlotCgroup,
        cancel: &CancelToken,
        buffer: &mut Vec<u8>,
        tier: Tier,
    ) -> RunReport {
        match self.send_start(socket, cgroup) {
            Ok(()) => {
                while self.job_end.is_none() && !self.launcher_lost {
                    self.poll_once(socket, cgroup, cancel, buffer);
                }
            }
            // This includes errors of the control group, which is replaced with the launcher.
            Err(_) => self.launcher_lost = true,
        }
        if self.launcher_lost {
            // The job must not outlive the run, even if the launcher no longer responds.
            self.kill_job();
        }
        // Taken before the pipes are drained, which is not the job's time.
        let wall = clock::now().saturating_duration_since(self.started);
        // A job can exit with too much output still in its pipe. That counts as if it had been read
        // in time.
        if let Some(stream) = drain(&mut self.stdout, &mut self.stderr, DRAIN_TIMEOUT) {
            self.stop_cause.get_or_insert(RunOutcome::OutputLimit { stream });
        }
        let cgroup_usage = cgroup.finish_job();
        self.report(wall, cgroup_usage, tier)
    }

    fn send_start(&mut self, socket: &OwnedFd, cgroup: &mut SlotCgroup) -> Result<(), WireError> {
        let (limited_by, job_cgroup) = cgroup
            .start_job(&self.spec.limits, self.spec.profile)
            .map_err(|e| WireError::Os(e.raw_os_error().unwrap_or(libc::EIO)))?;
        let request = LauncherRequest::Start(self.start_message(limited_by)?);
        // The receiver tells the descriptors apart by their order.
        let mut fds: Vec<BorrowedFd<'_>> = vec![self.spec.program.as_fd()];
        fds.extend(self.job_stream_ends.iter().map(AsFd::as_fd));
        fds.extend(self.spec.inputs.iter().map(AsFd::as_fd));
        fds.extend(job_cgroup.as_ref().map(AsFd::as_fd));
        wire::send(socket.as_fd(), &request, &fds)?;
        // Close our copies, so that the pipes reach end of file when the job closes its ends.
        self.job_stream_ends.clear();
        self.spec.inputs.clear();
        Ok(())
    }

    fn start_message(&mut self, limited_by: LimitedBy) -> Result<StartJob, WireError> {
        let inputs =
            u8::try_from(self.spec.inputs.len()).map_err(|_| WireError::Invalid("inputs"))?;
        Ok(StartJob {
            args: std::mem::take(&mut self.spec.args),
            env: std::mem::take(&mut self.spec.env),
            inputs,
            limits: self.spec.limits.clone(),
            profile: self.spec.profile,
            program_path: self.spec.program.path().to_vec(),
            has_scratch: self.spec.has_scratch,
            limited_by,
        })
    }

    /// Waits for events, handles them, and checks the time limits.
    fn poll_once(
        &mut self,
        socket: &OwnedFd,
        cgroup: &SlotCgroup,
        cancel: &CancelToken,
        buffer: &mut Vec<u8>,
    ) {
        for source in self.wait(socket, cancel) {
            match source {
                PollSource::Launcher => self.read_reply(socket, buffer),
                // The job's process has exited. The launcher reports how it ended.
                PollSource::Job => self.expect_end_within(LAUNCHER_REPLY_TIMEOUT),
                PollSource::Cancel => self.stop(RunOutcome::Cancelled),
                PollSource::Stdin => self.stdin.write(),
                PollSource::Stdout => {
                    let status = self.stdout.read();
                    self.check_output(status, OutputStream::Stdout);
                }
                PollSource::Stderr => {
                    let status = self.stderr.read();
                    self.check_output(status, OutputStream::Stderr);
                }
            }
        }
        self.check_time_limits(cgroup);
    }

    fn check_time_limits(&mut self, cgroup: &SlotCgroup) {
        if self.job_end.is_some() {
            return;
        }
        let now = clock::now();
        if now >= self.started + self.spec.limits.wall() {
            self.stop(RunOutcome::WallTimeout);
        }
        self.check_cpu(cgroup, now);
        // A launcher that hangs must not block the slot for ever.
        if self.launcher_deadline.is_some_and(|at| now >= at) {
            self.launcher_lost = true;
        }
    }

    /// Stops the job at its CPU limit. A native job can have several processes, so only its control
    /// group measures the total.
    fn check_cpu(&mut self, cgroup: &SlotCgroup, now: Instant) {
        if now < self.next_cpu_check {
            return;
        }
        let used_us = match self.spec.profile {
            Profile::Native => cgroup.cpu_us(),
            // After the end of the process, another one could have its pid.
            Profile::Runner if self.launcher_deadline.is_some() => None,
            Profile::Runner => self.pid.and_then(|pid| sys::cpu_us(pid).ok()),
        };
        let used_ms =
            self.spec.limits.counted_cpu_us(used_us.unwrap_or(0), now - self.started) / 1_000;
        self.next_cpu_check = now + time_to_use(&self.spec.limits, used_ms);
        if used_ms >= self.spec.limits.cpu_ms {
            self.stop(RunOutcome::CpuTimeout);
        }
    }

    /// Polls until an event arrives or a time limit must be checked, and returns the ready sources.
    fn wait(&self, socket: &OwnedFd, cancel: &CancelToken) -> Vec<PollSource> {
        let mut sources = vec![(PollSource::Launcher, socket.as_fd(), PollFlags::POLLIN)];
        // The token and the pidfd stay readable, so each is polled only until it has been handled.
        if self.stop_cause.is_none() {
            sources.push((PollSource::Cancel, cancel.as_fd(), PollFlags::POLLIN));
        }
        if let (Some(pidfd), None) = (&self.pidfd, self.launcher_deadline) {
            sources.push((PollSource::Job, pidfd.as_fd(), PollFlags::POLLIN));
        }
        let streams = [
            (PollSource::Stdin, self.stdin.fd(), PollFlags::POLLOUT),
            (PollSource::Stdout, self.stdout.fd(), PollFlags::POLLIN),
            (PollSource::Stderr, self.stderr.fd(), PollFlags::POLLIN),
        ];
        sources.extend(streams.into_iter().filter_map(|(s, fd, flags)| Some((s, fd?, flags))));
        let mut fds: Vec<PollFd<'_>> =
            sources.iter().map(|(_, fd, flags)| PollFd::new(*fd, *flags)).collect();
        let timeout = PollTimeout::try_from(self.poll_timeout()).unwrap_or(PollTimeout::MAX);
        // After an interrupted or failed poll, no event is ready, and only the time limits are checked.
        poll(&mut fds, timeout).ok();
        sources
            .iter()
            .zip(&fds)
            .filter(|(_, fd)| fd.revents().is_some_and(|ready| !ready.is_empty()))
            .map(|((source, _, _), _)| *source)
            .collect()
    }

    /// Time until the next time limit must be checked.
    fn poll_timeout(&self) -> Duration {
        let deadline = match self.launcher_deadline {
            Some(at) => at,
            None => self.next_cpu_check.min(self.started + self.spec.limits.wall()),
        };
        // Add a millisecond, because poll rounds down and would otherwise return too early.
        deadline.saturating_duration_since(clock::now()) + Duration::from_millis(1)
    }

    /// Handles one message from the launcher.
    fn read_reply(&mut self, socket: &OwnedFd, buffer: &mut Vec<u8>) {
        let flags = MsgFlags::MSG_DONTWAIT;
        match wire::receive::<LauncherReply>(socket.as_fd(), buffer, flags) {
            Ok((LauncherReply::Started { pid }, mut fds)) => {
                self.pid = Some(pid);
                self.pidfd = fds.pop();
                self.setup = clock::now().saturating_duration_since(self.started);
                // The job was stopped before there was a pidfd to kill it with.
                if self.stop_cause.is_some() {
                    self.kill_job();
                }
            }
            Ok((LauncherReply::Ended(job_end), _)) => self.job_end = Some(*job_end),
            Err(WireError::WouldBlock) => {}
            // The message concerns a discarded spare, which cannot have received this job.
            Ok((LauncherReply::SpareLost, _)) if !self.uses_spare => {}
            // The spare died and may have received the job, or the launcher has sent an unexpected
            // message or closed the socket. In each case the slot replaces the launcher.
            Ok((
                LauncherReply::SpareLost | LauncherReply::Ready | LauncherReply::Refused { .. },
                _,
            ))
            | Err(_) => {
                self.launcher_lost = true;
            }
        }
    }

    /// Records the cause and kills the job, unless it has been stopped or has ended already.
    fn stop(&mut self, cause: RunOutcome) {
        if self.stop_cause.is_none() && self.job_end.is_none() {
            self.stop_cause = Some(cause);
            self.kill_job();
            self.expect_end_within(LAUNCHER_REPLY_TIMEOUT);
        }
    }

    /// Stops the job if its output exceeds the limit. This counts even if the job has ended already, so
    /// that the outcome does not depend on timing.
    fn check_output(&mut self, status: ReadStatus, stream: OutputStream) {
        if status == ReadStatus::LimitExceeded && self.job_end.is_some() {
            self.stop_cause.get_or_insert(RunOutcome::OutputLimit { stream });
        } else if status == ReadStatus::LimitExceeded {
            self.stop(RunOutcome::OutputLimit { stream });
        }
    }

    fn kill_job(&self) {
        if let Some(pidfd) = &self.pidfd {
            kill(pidfd);
        }
    }

    fn expect_end_within(&mut self, timeout: Duration) {
        if self.launcher_deadline.is_none() {
            self.launcher_deadline = Some(clock::now() + timeout);
        }
    }

    fn report(
        &mut self,
        wall: Duration,
        cgroup_usage: Option<CgroupUsage>,
        tier: Tier,
    ) -> RunReport {
        let cgroup = cgroup_usage.unwrap_or_default();
        let job_end = self.job_end.as_ref();
        let rusage = job_end.map(|end| end.usage).unwrap_or_default();
        let rusage_cpu_us = rusage.user_us.saturating_add(rusage.system_us);
        let cpu = match (self.spec.profile, cgroup_usage) {
            (Profile::Runner, _) => Duration::from_micros(rusage_cpu_us),
            (Profile::Native, Some(cgroup_usage)) => Duration::from_micros(cgroup_usage.cpu_us),
            // Only a control group measures all processes of a job, so report an upper bound.
            (Profile::Native, None) => wall.saturating_mul(allowed_cpus()),
        };
        let sampled_cpu_us = job_end.map_or(0, |end| end.sampled_cpu_us);
        // The kernel's limit acts on the sampled time. Only the largest measure shows whether that
        // limit explains a SIGKILL.
        let cpu_us = rusage_cpu_us.max(cgroup.cpu_us).max(sampled_cpu_us);
        let outcome = RunFacts {
            stop_cause: self.stop_cause.take(),
            overdue: job_end.is_some_and(|end| end.overdue),
            setup_error: job_end.and_then(|end| end.setup_error),
            exit: job_end.and_then(program_exit),
            cpu_us: self.spec.limits.counted_cpu_us(cpu_us, wall),
            cpu_limit_ms: self.spec.limits.cpu_ms,
            oom_kills: cgroup.oom_kills,
            pids_refused: cgroup.pids_refused,
        }
        .outcome();
        let usage = ResourceUsage {
            wall,
            user: Duration::from_micros(rusage.user_us),
            system: Duration::from_micros(rusage.system_us),
            cpu,
            peak_memory_bytes: cgroup.peak_bytes.max(rusage.peak_kib.saturating_mul(1024)),
            minor_faults: rusage.minor_faults,
            major_faults: rusage.major_faults,
            voluntary_switches: rusage.voluntary_switches,
            involuntary_switches: rusage.involuntary_switches,
            stdin_bytes: self.stdin.written(),
            output_bytes: self.stdout.len() + self.stderr.len(),
        };
        RunReport {
            outcome,
            usage,
            stdout: self.stdout.take_bytes(),
            stderr: self.stderr.take_bytes(),
            tier,
            setup: self.setup,
            stage_times: job_end.map_or_else(Vec::new, |end| stage_times(&end.stage_times)),
        }
    }
}

/// The least time in which a job that has used `used_ms` of CPU time can reach its limit.
fn time_to_use(limits: &Limits, used_ms: u64) -> Duration {
    let left = Duration::from_millis(limits.cpu_ms.saturating_sub(used_ms));
    // At worst, every task of the job has a core of its own.
    let tasks = u32::try_from(limits.tasks).unwrap_or(u32::MAX);
    (left / tasks).max(CPU_CHECK_INTERVAL_MIN)
}

/// How the program ended. A native job runs under an init process, which reports the program's
/// status. If init was killed before it could report, the kernel killed the program as well, so the
/// status of init is used.
fn program_exit(job_end: &JobEnd) -> Option<ProcessExit> {
    if let Some(status) = job_end.init_status {
        return Some(ProcessExit::from_wait_status(status));
    }
    job_end.siginfo.map(|(code, status)| ProcessExit::from_siginfo(code, status))
}

/// Completed setup stages, sorted by time.
fn stage_times(times: &StageTimes) -> Vec<(SetupStage, Duration)> {
    let mut completed: Vec<(SetupStage, Duration)> = SetupStage::ALL
        .into_iter()
        .zip(times)
        .filter(|(_, at)| **at > 0)
        .map(|(stage, at)| (stage, Duration::from_nanos(*at)))
        .collect();
    completed.sort_by_key(|(_, at)| *at);
    completed
}

fn allowed_cpus() -> u32 {
    std::thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX))
}
