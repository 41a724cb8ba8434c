//! The launcher: a small single-threaded process for each slot, which starts and watches its jobs.
//!
//! A `Slot` is the node's handle for running one job at a time. It exchanges these messages with
//! its launcher (see `wire.rs`):
//!
//! ```text
//! Setup -> Ready -> ( [Prepare ->] Start -> Started -> Ended )*  until end of file
//! ```
//! Most of the setup does not depend on the job and is done in advance: `Prepare` creates a *spare*, a
//! process that waits inside its namespaces and receives the next `Start` itself. If the spare is
//! discarded or dies before that, the launcher receives the `Start` and clones another process.
//!
//! The launcher holds no keys or files of the node. It exits on an invalid message, or if its
//! template (`template.rs`) is lost; the slot then reports `LauncherLost` and starts another.

use std::fs::{self, File};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::sys::socket::MsgFlags;

use super::child::{JOB_UID, SharedStageTimes};
use super::request::{FD_FLOOR, JobMain, OwnProgram, ReceivedJob};
use super::running::RunningProcess;
use super::stage::{SetupError, SetupStage};
use super::template::{Template, TemplateProcess};
use crate::job::layers::Layers;
use crate::seccomp;
use crate::sys::{self, RawUsage};
use crate::wire::{
    self, JOB_FDS, JobEnd, LauncherReply, LauncherRequest, LauncherSetup, LimitedBy, SpareConfig,
    WireError,
};

/// Namespaces whose removal by the kernel noticeably delays the end of a process.
const SLOW_TO_REMOVE: [&str; 2] = ["mnt", "net"];
/// The highest value of `oom_score_adj`, with which the kernel kills a process before all others.
const OOM_SCORE_ADJ_MAX: &str = "1000";

/// Main function of a process started with the argument [`crate::LAUNCHER_MODE`]. Never returns.
///
/// A job whose program is this binary, and which has no environment, calls
/// `job_main` instead of executing the binary again. It must do what `main` does with these arguments.
pub fn launcher_main(job_main: JobMain) -> ! {
    let code = match run(job_main) {
        Ok(()) | Err(WireError::Closed) => 0,
        Err(_) => 1,
    };
    std::process::exit(code)
}

struct Launcher {
    /// Connection to the slot.
    socket: OwnedFd,
    template: TemplateProcess,
    layers: Layers,
    stage_times: SharedStageTimes,
    /// Control group for the next job, if each job has its own.
    job_cgroup: Option<OwnedFd>,
    buffer: Vec<u8>,
}

/// Receives requests until the slot closes the socket.
fn run(job_main: JobMain) -> Result<(), WireError> {
    // Whatever the node has left open without close-on-exec must not reach a job.
    sys::close_from(3).map_err(WireError::Os)?;
    // Nor must the variable that told the dynamic loader where the libraries are.
    sys::clear_environment();
    sys::prctl(libc::PR_SET_PDEATHSIG, kill_signal()).map_err(WireError::Os)?;
    // The slot passes the socket as standard input. Move it away, and put `/dev/null` in its place.
    let socket = sys::duplicate_above(std::io::stdin().as_fd(), FD_FLOOR).map_err(WireError::Os)?;
    let null = File::open("/dev/null").map_err(|_| WireError::Invalid("no /dev/null"))?;
    sys::replace_stdio(null.as_fd(), 0).map_err(WireError::Os)?;
    drop(null);
    let program = OwnProgram::new(job_main).map_err(WireError::Os)?;
    let mut launcher = set_up(socket, program)?;
    loop {
        let flags = MsgFlags::empty();
        let (request, fds) =
            wire::receive::<LauncherRequest>(launcher.socket.as_fd(), &mut launcher.buffer, flags)?;
        match request {
            LauncherRequest::Prepare(config) => launcher.run_spare(config, fds)?,
            LauncherRequest::Start(start) => launcher.run_job((start, fds))?,
            // A spare normally reads this message. The launcher gets it if the spare has ended.
            LauncherRequest::Discard => {}
            LauncherRequest::Setup(_) => return Err(WireError::Invalid("second Setup")),
        }
    }
}

fn kill_signal() -> libc::c_ulong {
    libc::c_ulong::from(libc::SIGKILL.unsigned_abs())
}

/// Receives the first message, drops privileges, and replies whether jobs can be started.
fn set_up(socket: OwnedFd, program: OwnProgram) -> Result<Launcher, WireError> {
    let mut buffer = Vec::new();
    let (request, fds) =
        wire::receive::<LauncherRequest>(socket.as_fd(), &mut buffer, MsgFlags::empty())?;
    let LauncherRequest::Setup(setup) = request else {
        return Err(WireError::Invalid("no Setup"));
    };
    let [empty_root, scratch_root] =
        <[OwnedFd; 2]>::try_from(fds).map_err(|_| WireError::Invalid("Setup needs two roots"))?;
    let move_up = |fd: OwnedFd| sys::duplicate_above(fd.as_fd(), FD_FLOOR).map_err(WireError::Os);
    let empty_root = move_up(empty_root)?;
    let scratch_root = move_up(scratch_root)?;
    if let Err(errno) = drop_privileges(&setup) {
        let refused = LauncherReply::Refused { stage: SetupStage::Identity, errno };
        wire::send(socket.as_fd(), &refused, &[])?;
        return Err(WireError::Os(errno));
    }
    sys::change_directory(empty_root.as_fd()).map_err(WireError::Os)?;
    // Compiled before the template is forked, so that every job inherits the result.
    let filters = seccomp::compiled().map_err(|_| WireError::Invalid("profiles"))?;
    let stage_times = SharedStageTimes::new().map_err(WireError::Os)?;
    let layers = setup.layers;
    let template = Template { empty_root, scratch_root, layers, filters, stage_times, program };
    // Forked before the first job arrives, so that its memory holds nothing of any job.
    let (template, socket) = template.start(socket)?;
    wire::send(socket.as_fd(), &LauncherReply::Ready, &[template.pidfd()?.as_fd()])?;
    Ok(Launcher { socket, template, layers, stage_times, job_cgroup: None, buffer })
}

/// Switches to the user of the slot if the node runs as root. The switch clears the parent-death
/// signal and the dumpable flag, so both are set again. Without the flag, root would own
/// `/proc/<pid>/uid_map` of the launcher's children, and the launcher could not write it.
fn drop_privileges(setup: &LauncherSetup) -> sys::SysResult<()> {
    if let Some(uid) = setup.uid {
        sys::become_user(uid)?;
    }
    sys::prctl(libc::PR_SET_DUMPABLE, 1)?;
    sys::prctl(libc::PR_SET_PDEATHSIG, kill_signal())?;
    sys::prctl(libc::PR_SET_NO_NEW_PRIVS, 1)?;
    Ok(())
}

impl Launcher {
    /// Creates a spare and waits until its process has ended, with or without a job.
    fn run_spare(&mut self, config: SpareConfig, mut fds: Vec<OwnedFd>) -> Result<(), WireError> {
        self.job_cgroup = fds.pop();
        let launched = self.spawn_child(config, None)?;
        // Without a spare, `run_job` clones again and reports the error if it persists.
        let Ok(mut running) = launched else {
            return Ok(());
        };
        self.watch(&mut running)?;
        // `watch` sets the deadline when the spare reports that it has received a job.
        let received_job = running.deadline.is_some();
        let ended = self.reap(&running)?;
        // With an init, the spare is the child of init. It counts as killed unless init has
        // reported a normal exit.
        let killed = match (config.init, ended.init_status, ended.siginfo) {
            (true, status, _) => !status.is_some_and(|status| libc::WIFEXITED(status)),
            (false, _, siginfo) => siginfo.is_some_and(|(code, _)| code != libc::CLD_EXITED),
        };
        // A killed spare may have read a `Start` without reporting it, so the slot must be told.
        // That cannot have happened before the spare had completed its setup.
        let last_stage = if config.init { SetupStage::Init } else { SetupStage::Capabilities };
        let was_ready = self.stage_times.passed(last_stage);
        if received_job {
            wire::send(self.socket.as_fd(), &LauncherReply::Ended(Box::new(ended)), &[])
        } else if killed && was_ready {
            wire::send(self.socket.as_fd(), &LauncherReply::SpareLost, &[])
        } else {
            Ok(())
        }
    }

    /// Runs one job to its end. A failed setup of the job is not an error: `Ended` reports it.
    fn run_job(&mut self, (start, mut fds): ReceivedJob) -> Result<(), WireError> {
        let config = SpareConfig::of(start.profile, start.has_scratch);
        // If the message carries no control group, the job uses the group that came with `Prepare`.
        let has_cgroup = fds.len() == JOB_FDS + usize::from(start.inputs) + 1;
        if start.limited_by == LimitedBy::JobCgroup && has_cgroup {
            self.job_cgroup = fds.pop();
        }
        let deadline = RunningProcess::backup_deadline(start.limits.wall());
        // The job goes to the new process over a socket of its own, and not through the template,
        // which must not learn it.
        let (jobs, child_end) = wire::socket_pair()?;
        let forwarded: Vec<_> = fds.iter().map(AsFd::as_fd).collect();
        wire::send(jobs.as_fd(), &LauncherRequest::Start(start), &forwarded)?;
        // The message holds its own references. These would keep the job's pipes from reaching end
        // of file.
        drop(fds);
        let launched = self.spawn_child(config, Some(child_end))?;
        drop(jobs);
        let mut running = match launched {
            Ok(running) => running,
            Err(setup_error) => {
                let ended = JobEnd {
                    siginfo: None,
                    init_status: None,
                    overdue: false,
                    usage: RawUsage::default(),
                    sampled_cpu_us: 0,
                    setup_error: Some(setup_error),
                    stage_times: self.stage_times.read(),
                };
                return wire::send(
                    self.socket.as_fd(),
                    &LauncherReply::Ended(Box::new(ended)),
                    &[],
                );
            }
        };
        running.deadline = Some(deadline);
        self.watch(&mut running)?;
        let ended = self.reap(&running)?;
        wire::send(self.socket.as_fd(), &LauncherReply::Ended(Box::new(ended)), &[])
    }

    /// Waits for the end of the process, and kills it if the slot is gone.
    fn watch(&self, running: &mut RunningProcess) -> Result<(), WireError> {
        running.watch(&self.socket).inspect_err(|_| running.kill())
    }

    /// Reaps the ended process and collects the facts that the slot needs about its end.
    fn reap(&self, running: &RunningProcess) -> Result<JobEnd, WireError> {
        // This clock is gone once the process has been reaped.
        let sampled_cpu_us = sys::sampled_cpu_us(running.pid).unwrap_or(0);
        let exit = sys::wait_pidfd(running.pidfd.as_fd()).map_err(WireError::Os)?;
        Ok(JobEnd {
            siginfo: Some((exit.code, exit.status)),
            init_status: running.init_status,
            overdue: running.overdue,
            usage: exit.usage,
            sampled_cpu_us,
            setup_error: running.setup_error,
            stage_times: self.stage_times.read(),
        })
    }

    /// Has a process cloned, and writes its id maps (the stages `Clone` and `IdMap`). The process
    /// performs the setup that does not depend on the job, and then reads its job from `jobs`, or
    /// else from the slot. The outer error ends the launcher.
    fn spawn_child(
        &mut self,
        config: SpareConfig,
        jobs: Option<OwnedFd>,
    ) -> Result<Result<RunningProcess, SetupError>, WireError> {
        self.stage_times.reset();
        let Ok((launcher_end, child_end)) = wire::small_socket_pair() else {
            return Ok(Err((SetupStage::Clone, libc::EMFILE)));
        };
        let sockets = [child_end.as_fd(), jobs.as_ref().unwrap_or(&self.socket).as_fd()];
        let cgroup = self.job_cgroup.as_ref().map(AsFd::as_fd);
        let (pid, pidfd) = match self.template.clone_process(config, sockets, cgroup)? {
            Ok(cloned) => cloned,
            Err(setup_error) => return Ok(Err(setup_error)),
        };
        self.stage_times.record(SetupStage::Clone);
        // With a copy of the child's end open, the status socket would never report that the child
        // has closed it.
        drop((child_end, jobs));
        let mut running = RunningProcess {
            pid,
            pidfd,
            status: launcher_end,
            deadline: None,
            setup_error: None,
            init_status: None,
            overdue: false,
            namespaces: Vec::new(),
        };
        let proc_dir = match self.release_child(&running) {
            Ok(proc_dir) => proc_dir,
            Err(setup_error) => {
                // The child still waits for its byte, and has run nothing.
                running.kill();
                return Ok(Err(setup_error));
            }
        };
        self.stage_times.record(SetupStage::IdMap);
        if self.layers.namespaces {
            running.namespaces = open_namespaces(&proc_dir);
        }
        Ok(Ok(running))
    }

    /// Writes the id maps, then sends the byte that the child waits for. Returns its directory in `/proc`.
    fn release_child(&self, running: &RunningProcess) -> Result<PathBuf, SetupError> {
        let proc_dir = proc_dir(&running.pidfd).ok_or((SetupStage::IdMap, libc::ESRCH))?;
        let launcher_uid = sys::effective_uid();
        if self.layers.namespaces {
            let map = |file: &str, text: String| {
                fs::write(proc_dir.join(file), text)
                    .map_err(|e| (SetupStage::IdMap, e.raw_os_error().unwrap_or(libc::EIO)))
            };
            // The kernel lets an unprivileged process write `gid_map` only after this.
            map("setgroups", "deny".to_owned())?;
            map("gid_map", format!("{JOB_UID} {} 1", nix::unistd::getegid()))?;
            map("uid_map", format!("{JOB_UID} {launcher_uid} 1"))?;
        }
        // If the control group runs out of memory, the kernel must kill the job, not the launcher.
        fs::write(proc_dir.join("oom_score_adj"), OOM_SCORE_ADJ_MAX).ok();
        nix::sys::socket::send(running.status.as_raw_fd(), &[1], MsgFlags::MSG_NOSIGNAL)
            .map(|_| proc_dir)
            .map_err(|e| (SetupStage::IdMap, e as i32))
    }
}

/// The directory of a process in `/proc`. That may be mounted for an outer pid namespace, in which the
/// pid that `clone` has returned belongs to another process.
fn proc_dir(pidfd: &OwnedFd) -> Option<PathBuf> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", pidfd.as_raw_fd())).ok()?;
    let pid = info.lines().find_map(|line| line.strip_prefix("Pid:"))?;
    Some(Path::new("/proc").join(pid.trim()))
}

/// Opens the [`SLOW_TO_REMOVE`] namespaces of a process, which keeps them alive until the end of
/// the job has been reported. Otherwise the job's last process would wait for their removal.
fn open_namespaces(proc_dir: &Path) -> Vec<OwnedFd> {
    let open = |kind: &str| File::open(proc_dir.join("ns").join(kind));
    SLOW_TO_REMOVE.iter().filter_map(|kind| open(kind).ok().map(OwnedFd::from)).collect()
}
