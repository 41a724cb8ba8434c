//! The template: a child of the launcher (`launcher.rs`), of which every job's process is a clone.
//!
//! A job whose program is the launcher's own binary does not execute it again, and so keeps the
//! memory that it was cloned with. That memory must hold nothing of other jobs. The
//! launcher learns their limits, usage and exit status; the template only clones, and learns no
//! more than a [`SpareConfig`] and a pid. Its clones are children of the launcher.
//!
//! ```text
//! launcher -- SpareConfig [status socket, job socket, cgroup] --> template
//!          <- pid [pidfd], or the failed stage -----------------
//! ```

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::sys::signal::{Signal, kill};
use nix::sys::socket::MsgFlags;
use nix::unistd::Pid;

use super::child::{self, ChildContext, SharedStageTimes};
use super::request::{self, FD_FLOOR, OwnProgram};
use super::stage::{SetupError, SetupStage};
use crate::job::layers::Layers;
use crate::seccomp::CompiledFilters;
use crate::sys;
use crate::wire::{self, MESSAGE_BYTES_MAX, SpareConfig, WireError};

/// The pid and pidfd of a new process.
pub(crate) type Cloned = (libc::pid_t, OwnedFd);

/// What all processes of a slot are set up with.
pub(crate) struct Template {
    pub(crate) empty_root: OwnedFd,
    /// Root directory for jobs with a scratch directory; all others get `empty_root`.
    pub(crate) scratch_root: OwnedFd,
    pub(crate) layers: Layers,
    pub(crate) filters: &'static CompiledFilters,
    pub(crate) stage_times: SharedStageTimes,
    pub(crate) program: OwnProgram,
}

impl Template {
    /// Forks the template's process, which closes `slot`. The caller must have one thread.
    pub(crate) fn start(self, slot: OwnedFd) -> Result<(TemplateProcess, OwnedFd), WireError> {
        let (socket, template_end) = wire::small_socket_pair()?;
        let Some(pid) = sys::fork().map_err(WireError::Os)? else {
            let _exit_on_panic = child::ExitOnDrop;
            // The template must not be able to read jobs, nor keep the launcher's sockets open.
            drop((socket, slot));
            // Serving ends when the launcher does, which closes its socket.
            self.serve(&template_end).ok();
            child::exit_now(0)
        };
        Ok((TemplateProcess { pid, socket, buffer: Vec::new() }, slot))
    }

    fn serve(&self, launcher: &OwnedFd) -> Result<(), WireError> {
        // Allocated before any clone, so that a process copies only the pages that its job uses.
        let mut buffer = vec![0u8; MESSAGE_BYTES_MAX];
        loop {
            let (config, fds) = wire::receive(launcher.as_fd(), &mut buffer, MsgFlags::empty())?;
            let cloned = self.clone_process(config, &fds, launcher, &mut buffer);
            let pidfd: Vec<_> = cloned.iter().map(|(_, pidfd)| pidfd.as_fd()).collect();
            let pid = cloned.as_ref().map(|(pid, _)| *pid).map_err(|error| *error);
            // The next clone would inherit them.
            drop(fds);
            wire::send(launcher.as_fd(), &pid, &pidfd)?;
        }
    }

    fn clone_process(
        &self,
        config: SpareConfig,
        fds: &[OwnedFd],
        launcher: &OwnedFd,
        buffer: &mut Vec<u8>,
    ) -> Result<Cloned, SetupError> {
        let failed = |errno| (SetupStage::Clone, errno);
        let [status, jobs, cgroup @ ..] = fds else {
            return Err(failed(libc::EBADMSG));
        };
        let status = sys::duplicate_above(status.as_fd(), FD_FLOOR).map_err(failed)?;
        // The child inherits the working directory, which `root::enter` makes its root.
        let root = if config.scratch { &self.scratch_root } else { &self.empty_root };
        sys::change_directory(root.as_fd()).map_err(|errno| (SetupStage::Root, errno))?;
        let context = ChildContext {
            layers: self.layers,
            has_scratch: config.scratch,
            init_filter: config.init.then_some(self.filters.init()),
            status: status.as_raw_fd(),
            template_end: launcher.as_raw_fd(),
            stage_times: self.stage_times,
        };
        let serve = |context: &ChildContext<'_>| {
            let job = request::receive_job(context, jobs, buffer);
            request::execute_job(context, self.filters, &self.program, job)
        };
        child::spawn(&context, cgroup.first().map(AsFd::as_fd), serve).map_err(failed)
    }
}

/// The launcher's handle of the template. Dropping it ends the process.
pub(crate) struct TemplateProcess {
    pid: Pid,
    socket: OwnedFd,
    buffer: Vec<u8>,
}

impl TemplateProcess {
    pub(crate) fn pidfd(&self) -> Result<OwnedFd, WireError> {
        sys::pidfd_open(self.pid).map_err(WireError::Os)
    }

    /// Clones a process that reports on `status` and reads its job from `jobs`. The outer error
    /// means that the template is lost.
    pub(crate) fn clone_process(
        &mut self,
        config: SpareConfig,
        [status, jobs]: [BorrowedFd<'_>; 2],
        cgroup: Option<BorrowedFd<'_>>,
    ) -> Result<Result<Cloned, SetupError>, WireError> {
        let fds: Vec<_> = [status, jobs].into_iter().chain(cgroup).collect();
        wire::send(self.socket.as_fd(), &config, &fds)?;
        match wire::receive(self.socket.as_fd(), &mut self.buffer, MsgFlags::empty())? {
            (Ok(pid), mut fds) => Ok(Ok((pid, fds.pop().ok_or(WireError::Invalid("no pidfd"))?))),
            (Err(error), _) => Ok(Err(error)),
        }
    }
}

impl Drop for TemplateProcess {
    fn drop(&mut self) {
        kill(self.pid, Signal::SIGKILL).ok();
        nix::sys::wait::waitpid(self.pid, None).ok();
    }
}
