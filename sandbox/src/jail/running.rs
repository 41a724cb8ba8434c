//! The part of the launcher (`launcher.rs`) that watches a cloned job process until it has ended.
//!
//! The process reports on a status socket, with the `STATUS_*` messages of `child.rs`. The launcher
//! records these messages or forwards them to the slot, its counterpart in the node. It also kills
//! a job that the slot has not stopped at its wall-clock limit.

use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::MsgFlags;

use super::child::{self, STATUS_BYTES};
use super::stage::{SetupError, SetupStage};
use crate::clock;
use crate::sys;
use crate::wire::{self, LauncherReply, WireError};

/// The slot normally enforces the wall-clock limit. The launcher kills the job this much later.
const BACKUP_GRACE: Duration = Duration::from_secs(1);

/// The launcher's handle of a cloned process: a job, or a *spare* that still waits for its job.
#[derive(Debug)]
pub(crate) struct RunningProcess {
    pub(crate) pid: libc::pid_t,
    pub(crate) pidfd: OwnedFd,
    /// The launcher's end of the status socket.
    pub(crate) status: OwnedFd,
    /// Time at which the launcher kills the process; `None` until it has a job.
    pub(crate) deadline: Option<Instant>,
    pub(crate) setup_error: Option<SetupError>,
    /// Wait status of the program, if it ran under an init process that reported its end.
    pub(crate) init_status: Option<i32>,
    /// The launcher killed the process because of its deadline.
    pub(crate) overdue: bool,
    /// Descriptors that keep the namespaces of the process alive. Without them, its exit would be
    /// delayed while the kernel removes the namespaces.
    pub(crate) namespaces: Vec<OwnedFd>,
}

/// Events found by one poll.
struct Events {
    ended: bool,
    slot_gone: bool,
    status_message: bool,
}

impl RunningProcess {
    /// The time at which the launcher kills a job that starts now with this wall-clock limit.
    pub(crate) fn backup_deadline(wall: Duration) -> Instant {
        clock::now() + wall + BACKUP_GRACE
    }

    /// Kills the process and waits until it has ended.
    pub(crate) fn kill(&self) {
        // The process may have ended by itself, so an error is ignored.
        sys::pidfd_send_signal(self.pidfd.as_fd(), libc::SIGKILL).ok();
        sys::wait_pidfd(self.pidfd.as_fd()).ok();
    }

    /// Handles status messages until the process has ended, and kills it at its deadline.
    ///
    /// # Errors
    /// When the slot has closed its socket.
    pub(crate) fn watch(&mut self, slot: &OwnedFd) -> Result<(), WireError> {
        let mut status_open = true;
        loop {
            let events = self.wait(slot, status_open)?;
            if events.slot_gone {
                return Err(WireError::Closed);
            }
            if events.ended {
                // A process reports a failure just before it exits, so its last messages can be
                // unread.
                return self.read_remaining_status(slot);
            }
            if events.status_message {
                // A closed socket stays readable, and would make this loop spin.
                status_open = self.handle_status(slot)?;
            }
            let late = self.deadline.is_some_and(|at| at <= clock::now());
            if late && !self.overdue {
                // Record the cause first: the exit status shows only that the process was killed.
                self.overdue = true;
                sys::pidfd_send_signal(self.pidfd.as_fd(), libc::SIGKILL).ok();
            }
        }
    }

    fn wait(&self, slot: &OwnedFd, status_open: bool) -> Result<Events, WireError> {
        let timeout = match self.deadline {
            Some(at) if !self.overdue => round_up(at.saturating_duration_since(clock::now())),
            _ => PollTimeout::NONE,
        };
        let mut fds = vec![
            PollFd::new(self.pidfd.as_fd(), PollFlags::POLLIN),
            // Poll only for a hang-up, because a spare reads the slot's messages itself.
            PollFd::new(slot.as_fd(), PollFlags::from_bits_retain(libc::POLLRDHUP)),
        ];
        if status_open {
            fds.push(PollFd::new(self.status.as_fd(), PollFlags::POLLIN));
        }
        match poll(&mut fds, timeout) {
            Ok(_) | Err(nix::Error::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        let has_event = |index: usize| {
            let events = fds.get(index).and_then(PollFd::revents);
            events.is_some_and(|events| !events.is_empty())
        };
        Ok(Events { ended: has_event(0), slot_gone: has_event(1), status_message: has_event(2) })
    }

    fn read_remaining_status(&mut self, slot: &OwnedFd) -> Result<(), WireError> {
        while self.handle_status(slot)? {}
        Ok(())
    }

    /// Reads and handles one status message. Returns `false` if there is none or it is invalid.
    fn handle_status(&mut self, slot: &OwnedFd) -> Result<bool, WireError> {
        let mut bytes = [0u8; STATUS_BYTES];
        let flags = MsgFlags::MSG_DONTWAIT;
        let (tag, stage, value) = match wire::receive_bytes(self.status.as_fd(), &mut bytes, flags)
        {
            Ok((STATUS_BYTES, _)) => {
                let [tag, stage, _, _, value @ ..] = bytes;
                (tag, stage, i32::from_ne_bytes(value))
            }
            Ok(_) | Err(WireError::Closed | WireError::WouldBlock) => return Ok(false),
            Err(error) => return Err(error),
        };
        match tag {
            child::STATUS_TAKEN => {
                let wall = Duration::from_millis(u64::try_from(value).unwrap_or(0));
                self.deadline = Some(Self::backup_deadline(wall));
                self.send_started(slot)?;
            }
            child::STATUS_FAILED => {
                self.setup_error = SetupStage::from_code(stage).map(|stage| (stage, value));
            }
            child::STATUS_INIT => self.init_status = Some(value),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Tells the slot that the job has started, and sends the pidfd of its process.
    fn send_started(&self, slot: &OwnedFd) -> Result<(), WireError> {
        wire::send(slot.as_fd(), &LauncherReply::Started { pid: self.pid }, &[self.pidfd.as_fd()])
    }
}

/// Rounds up to whole milliseconds, so that `poll` does not return before the deadline.
fn round_up(left: Duration) -> PollTimeout {
    let millis = i32::try_from(left.as_millis().saturating_add(1)).unwrap_or(i32::MAX);
    PollTimeout::try_from(millis).unwrap_or(PollTimeout::MAX)
}
