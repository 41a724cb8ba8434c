//! The setup stage `Request`: a cloned process receives its job, builds the job's [`ExecPlan`], and
//! passes it to `child::become_job`. This is the only code of the cloned process that allocates.
//!
//! A *slot* runs one job at a time, and sends each job over a socket to its *launcher*, the process
//! that starts the jobs. A *spare* is a process that was cloned in advance. It reads
//! the job from that socket itself, so the job starts without waiting for the launcher.

use std::convert::Infallible;
use std::ffi::OsString;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;

use nix::sys::socket::MsgFlags;

use super::child::{self, ChildContext, EXIT_SETUP_FAILED, STATUS_FAILED, STATUS_TAKEN};
use super::landlock;
use super::plan::{self, CStringArray, ExecPlan};
use super::stage::{SetupError, SetupStage};
use crate::seccomp::CompiledFilters;
use crate::sys;
use crate::wire::{self, JOB_FDS, LauncherRequest, StartJob};

/// The launcher keeps its descriptors at this number or above, so that they are not overwritten
/// when a job's streams and inputs are moved to the numbers 0 and up.
pub(crate) const FD_FLOOR: i32 = 64;
/// Lowest number for the descriptors of a job until they are moved to their final numbers. It
/// differs from `FD_FLOOR`, so that `tests/it/stages.rs` can make only their duplication fail.
const JOB_FD_FLOOR: i32 = FD_FLOOR + 1;
/// Exit code of a spare that was not used.
const EXIT_UNUSED: i32 = 0;

/// A job with its descriptors: program, three streams, inputs.
pub(crate) type ReceivedJob = (StartJob, Vec<OwnedFd>);

/// The main function of a job. It gets the arguments, including the name of the program, and returns
/// the exit code.
pub type JobMain = fn(&[OsString]) -> u8;

/// The binary of this process, which a job does not execute again. It is in memory already, with its
/// libraries if it is linked dynamically. Executing it would need those, and their loader, in the job's root.
pub(crate) struct OwnProgram {
    /// Device and inode of its file.
    file: (u64, u64),
    job_main: JobMain,
}

impl OwnProgram {
    pub(crate) fn new(job_main: JobMain) -> sys::SysResult<Self> {
        let status = nix::sys::stat::stat("/proc/self/exe").map_err(|errno| errno as i32)?;
        Ok(Self { file: (status.st_dev, status.st_ino), job_main })
    }

    /// The function that runs this job, unless its program must be executed.
    fn main_of(&self, start: &StartJob, program: &OwnedFd) -> Option<JobMain> {
        let status = nix::sys::stat::fstat(program).ok()?;
        let is_own = (status.st_dev, status.st_ino) == self.file;
        // A clone has the launcher's empty environment, which only `execveat` would replace.
        (is_own && start.env.is_empty()).then_some(self.job_main)
    }
}

/// Waits for a job on `socket`. Ends the process if something else arrives.
pub(crate) fn receive_job(
    context: &ChildContext<'_>,
    socket: &OwnedFd,
    buffer: &mut Vec<u8>,
) -> ReceivedJob {
    match wire::receive::<LauncherRequest>(socket.as_fd(), buffer, MsgFlags::empty()) {
        Ok((LauncherRequest::Start(start), fds)) => {
            let wall_ms = i32::try_from(start.limits.wall_ms).unwrap_or(i32::MAX);
            // The launcher has not seen the message if a spare reads it, and needs the limit for
            // its own deadline.
            child::report(context.status, STATUS_TAKEN, 0, wall_ms);
            (start, fds)
        }
        // The slot has sent `Discard` or closed the socket. Neither case needs a report: the
        // launcher sees this process exit, and polls the socket for a hang-up.
        _ => child::exit_now(EXIT_UNUSED),
    }
}

/// Executes the job. If that fails, reports the reason and ends the process.
pub(crate) fn execute_job(
    context: &ChildContext<'_>,
    filters: &CompiledFilters,
    own: &OwnProgram,
    job: ReceivedJob,
) -> ! {
    let Err((stage, errno)) = prepare_and_execute(context, filters, own, job);
    child::report(context.status, STATUS_FAILED, stage.code(), errno);
    child::exit_now(EXIT_SETUP_FAILED)
}

fn prepare_and_execute(
    context: &ChildContext<'_>,
    filters: &CompiledFilters,
    own: &OwnProgram,
    (start, fds): ReceivedJob,
) -> Result<Infallible, SetupError> {
    let failed = |errno: i32| (SetupStage::Request, errno);
    // Received descriptors get the lowest free numbers, which the streams and inputs will be moved
    // to.
    let mut fds: Vec<OwnedFd> = fds
        .into_iter()
        .map(|fd| sys::duplicate_above(fd.as_fd(), JOB_FD_FLOOR).map_err(failed))
        .collect::<Result<_, _>>()?;
    if fds.len() != JOB_FDS + usize::from(start.inputs) {
        return Err(failed(libc::EBADMSG));
    }
    let program = fds.remove(0);
    let argv = CStringArray::new(&start.args).map_err(failed)?;
    let envp = CStringArray::new(&start.env).map_err(failed)?;
    let program_path = plan::program_path(&start.program_path).map_err(failed)?;
    let job_main = own.main_of(&start, &program);
    let arguments: Vec<_> = start.args.iter().cloned().map(OsString::from_vec).collect();
    if job_main.is_some() {
        sys::set_process_title(&start.args);
    }
    child::record_stage(context, SetupStage::Request);
    let ruleset = landlock::ruleset(program.as_fd()).map_err(|e| (SetupStage::Landlock, e))?;
    let filters = filters.filters_for(start.profile, &start.limits);
    let plan = ExecPlan {
        argv: &argv.pointers,
        envp: &envp.pointers,
        has_scratch: start.has_scratch,
        scratch_rights: landlock::scratch_rights(),
        ruleset: ruleset.as_raw_fd(),
        rlimits: &plan::rlimits(&start),
        moves: &plan::descriptor_moves(&fds),
        program: program.as_raw_fd(),
        program_path: program_path.as_deref(),
        job_main: job_main.map(|job_main| (job_main, &arguments[..])),
        filter: &filters.program,
    };
    child::become_job(context, &plan)
}
