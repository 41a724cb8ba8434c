//! Messages between a slot (in the node) and its launcher (the process that clones its jobs).
//!
//! Each message is one bincode-encoded packet of bounded size on a Unix `SOCK_SEQPACKET` socket. It
//! can carry descriptors, shown in brackets below.
//!
//! ```text
//! slot                                launcher
//!  | -- Setup [two root directories] ---> |   once
//!  | <- Ready [pidfd of the template] --- |
//!  | -- Prepare [cgroup] ---------------> |   creates a spare, which reads the next message
//!  | -- Start [program, stdio, inputs] -> |   per job; read by the spare, else by the launcher
//!  | <- Started [pidfd] ----------------- |
//!  | <- Ended --------------------------- |
//! ```
//! A *spare* is a process that is set up before its job arrives. `Discard` ends a spare that is not
//! suitable for the next job.

use std::io::{IoSlice, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};

pub(crate) use bincode::{Decode, Encode};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, recvmsg, sendmsg,
    setsockopt, socketpair, sockopt,
};

use crate::jail::stage::{SetupError, SetupStage};
use crate::job::layers::Layers;
use crate::job::limits::{ARGUMENT_BYTES_MAX, INPUTS_MAX, Limits};
use crate::job::spec::Profile;
use crate::sys::{self, RawUsage};

/// Maximum size of a message. All arguments of a job and the other fields must fit.
pub(crate) const MESSAGE_BYTES_MAX: usize = 192 * 1024;
const _: () = assert!(ARGUMENT_BYTES_MAX + 16 * 1024 <= MESSAGE_BYTES_MAX);
/// Descriptors of every job: program, stdin, stdout and stderr. Those of its inputs follow.
pub(crate) const JOB_FDS: usize = 4;
/// Maximum number of descriptors in a message: those of a job, its inputs, and its control group.
pub(crate) const MESSAGE_FDS_MAX: usize = JOB_FDS + INPUTS_MAX + 1;

/// A message from the slot to the launcher or its spare.
#[derive(Debug, Encode, Decode)]
pub(crate) enum LauncherRequest {
    /// The first message. Carries the empty root and the root with a scratch directory.
    Setup(LauncherSetup),
    /// Starts a job. Carries program, stdin, stdout, stderr and inputs. The job's own control group
    /// follows, if it has one that was not sent with `Prepare`.
    Start(StartJob),
    /// Creates a spare for the next job. Carries the job's control group, if it has its own.
    Prepare(SpareConfig),
    /// Ends the spare, which is not suitable for the next job.
    Discard,
}

/// The properties of a job that its spare must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SpareConfig {
    /// Whether the job has a scratch directory.
    pub(crate) scratch: bool,
    /// Whether the program runs under an init process (pid 1 of its namespace, see `init.rs`).
    pub(crate) init: bool,
}

impl SpareConfig {
    /// The configuration for a job with these properties.
    pub(crate) fn of(profile: Profile, has_scratch: bool) -> Self {
        SpareConfig { scratch: has_scratch, init: profile == Profile::Native }
    }
}

/// Settings of a launcher.
#[derive(Debug, Encode, Decode)]
pub(crate) struct LauncherSetup {
    /// User and group id to switch to; `None` keeps the current ones.
    pub(crate) uid: Option<u32>,
    pub(crate) layers: Layers,
}

/// One job, without its descriptors.
#[derive(Debug, Encode, Decode)]
pub(crate) struct StartJob {
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) env: Vec<Vec<u8>>,
    /// Number of input descriptors in the message.
    pub(crate) inputs: u8,
    pub(crate) limits: Limits,
    pub(crate) profile: Profile,
    /// Path of the program on the host; empty if unknown. Used to mount the program at `/program` in a
    /// root with a scratch directory.
    pub(crate) program_path: Vec<u8>,
    pub(crate) has_scratch: bool,
    pub(crate) limited_by: LimitedBy,
}

/// The mechanism that limits the memory and the number of tasks of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) enum LimitedBy {
    Rlimits,
    /// The control group of the launcher, which the job inherits.
    LauncherCgroup,
    /// A new control group, whose descriptor is sent with `Prepare` or as the last one with `Start`.
    JobCgroup,
}

/// A message from the launcher to the slot.
#[derive(Debug, Encode, Decode)]
pub(crate) enum LauncherReply {
    /// The launcher has applied `Setup` and accepts jobs.
    Ready,
    /// The launcher could not apply `Setup`, and exits.
    Refused {
        stage: SetupStage,
        errno: i32,
    },
    /// A process has received the job. Carries its pidfd.
    Started {
        pid: i32,
    },
    Ended(Box<JobEnd>),
    /// The spare was killed. If the slot has sent a `Start`, the spare may have received it. The
    /// slot then gives up that run and replaces the launcher.
    SpareLost,
}

/// How a job ended, as seen by its launcher.
#[derive(Debug, Clone, Encode, Decode)]
pub(crate) struct JobEnd {
    /// `si_code` and `si_status` of the cloned process; `None` if `spawn_child` failed.
    pub(crate) siginfo: Option<(i32, i32)>,
    /// Wait status of the program, if it ran under init.
    pub(crate) init_status: Option<i32>,
    /// The launcher killed the job because of its wall-clock limit, as the slot had not done so.
    pub(crate) overdue: bool,
    pub(crate) usage: RawUsage,
    /// See [`sys::sampled_cpu_us`].
    pub(crate) sampled_cpu_us: u64,
    pub(crate) setup_error: Option<SetupError>,
    pub(crate) stage_times: StageTimes,
}

/// Completion time of each setup stage in nanoseconds of the monotonic clock, or 0. The index is the
/// code of the stage minus one.
pub(crate) type StageTimes = [u64; SetupStage::ALL.len()];

/// A message could not be sent or received.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum WireError {
    #[error("closed by the other side")]
    Closed,
    #[error("would block")]
    WouldBlock,
    #[error("errno {0}")]
    Os(i32),
    #[error("{0}")]
    Invalid(&'static str),
}

impl From<nix::Error> for WireError {
    fn from(error: nix::Error) -> Self {
        match error {
            nix::Error::EAGAIN => WireError::WouldBlock,
            nix::Error::EPIPE | nix::Error::ECONNRESET => WireError::Closed,
            other => WireError::Os(other as i32),
        }
    }
}

fn config() -> impl bincode::config::Config {
    // Without the limit, a length inside a message could make the decoder allocate any amount.
    bincode::config::standard().with_limit::<MESSAGE_BYTES_MAX>()
}

/// Creates a socket pair for messages. Both ends are closed on exec.
pub(crate) fn socket_pair() -> Result<(OwnedFd, OwnedFd), WireError> {
    let (a, b) = small_socket_pair()?;
    for end in [&a, &b] {
        // The send buffer is twice the maximum message size, to leave space for the kernel's
        // overhead. If the kernel grants less, sending a very long argument list returns an error.
        setsockopt(end, sockopt::SndBuf, &(2 * MESSAGE_BYTES_MAX))?;
    }
    Ok((a, b))
}

/// As [`socket_pair`], for messages of a few bytes.
pub(crate) fn small_socket_pair() -> Result<(OwnedFd, OwnedFd), WireError> {
    Ok(socketpair(
        nix::sys::socket::AddressFamily::Unix,
        SockType::SeqPacket,
        None,
        SockFlag::SOCK_CLOEXEC,
    )?)
}

pub(crate) fn encode<M: Encode>(message: &M) -> Result<Vec<u8>, WireError> {
    bincode::encode_to_vec(message, config())
        .map_err(|_| WireError::Invalid("message does not encode"))
}

/// Sends one message with descriptors.
pub(crate) fn send<M: Encode>(
    socket: BorrowedFd<'_>,
    message: &M,
    fds: &[BorrowedFd<'_>],
) -> Result<(), WireError> {
    let bytes = encode(message)?;
    let raw: Vec<i32> = fds.iter().map(AsRawFd::as_raw_fd).collect();
    let rights = [ControlMessage::ScmRights(&raw)];
    let control: &[ControlMessage<'_>] = if raw.is_empty() { &[] } else { &rights };
    let slices = [IoSlice::new(&bytes)];
    loop {
        // With `MSG_NOSIGNAL`, a peer that has died is an error and not a SIGPIPE.
        match sendmsg::<()>(socket.as_raw_fd(), &slices, control, MsgFlags::MSG_NOSIGNAL, None) {
            Ok(_) => return Ok(()),
            Err(nix::Error::EINTR) => continue,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Receives one message with its descriptors.
pub(crate) fn receive<M: Decode<()>>(
    socket: BorrowedFd<'_>,
    buffer: &mut Vec<u8>,
    flags: MsgFlags,
) -> Result<(M, Vec<OwnedFd>), WireError> {
    buffer.resize(MESSAGE_BYTES_MAX, 0);
    let (length, fds) = receive_bytes(socket, buffer, flags)?;
    let bytes = buffer.get(..length).ok_or(WireError::Invalid("length beyond the buffer"))?;
    Ok((decode(bytes)?, fds))
}

/// Receives one message without decoding it. Returns [`WireError::Closed`] at end of file.
pub(crate) fn receive_bytes(
    socket: BorrowedFd<'_>,
    buffer: &mut [u8],
    flags: MsgFlags,
) -> Result<(usize, Vec<OwnedFd>), WireError> {
    let mut control = nix::cmsg_space!([i32; MESSAGE_FDS_MAX]);
    let mut slices = [IoSliceMut::new(buffer)];
    // No program that this process executes may inherit a received descriptor.
    let flags = flags | MsgFlags::MSG_CMSG_CLOEXEC;
    loop {
        match recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut control), flags) {
            Ok(message) => {
                // Descriptors get an owner before the message is judged, so that a refusal closes
                // them.
                let mut fds = Vec::new();
                for entry in message.cmsgs()? {
                    if let ControlMessageOwned::ScmRights(raw) = entry {
                        fds.extend(raw.into_iter().map(sys::own_fd));
                    }
                }
                if message.flags.intersects(MsgFlags::MSG_TRUNC | MsgFlags::MSG_CTRUNC) {
                    return Err(WireError::Invalid("message too long"));
                }
                // No message is empty, so this is the end of file.
                if message.bytes == 0 {
                    return Err(WireError::Closed);
                }
                return Ok((message.bytes, fds));
            }
            Err(nix::Error::EINTR) => continue,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Decodes a message. Trailing bytes are an error.
pub(crate) fn decode<M: Decode<()>>(bytes: &[u8]) -> Result<M, WireError> {
    let (message, used) = bincode::decode_from_slice::<M, _>(bytes, config())
        .map_err(|_| WireError::Invalid("message does not decode"))?;
    if used != bytes.len() {
        return Err(WireError::Invalid("bytes after the message"));
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::os::fd::AsFd;

    proptest! {
        /// The decoder does not panic on arbitrary bytes.
        #[test]
        fn arbitrary_bytes_decode_or_fail(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            if let Ok(request) = decode::<LauncherRequest>(&bytes) {
                let encoded = bincode::encode_to_vec(&request, config()).unwrap();
                prop_assert!(encoded.len() <= bytes.len());
            }
        }
    }

    #[test]
    fn descriptors_travel_with_their_message() {
        let (a, b) = socket_pair().unwrap();
        let null = std::fs::File::open("/dev/null").unwrap();
        send(a.as_fd(), &LauncherReply::Started { pid: 7 }, &[null.as_fd()]).unwrap();
        let mut buffer = Vec::new();
        let (reply, fds) =
            receive::<LauncherReply>(b.as_fd(), &mut buffer, MsgFlags::empty()).unwrap();
        assert!(matches!(reply, LauncherReply::Started { pid: 7 }));
        assert_eq!(fds.len(), 1);
        drop(a);
        let closed = receive::<LauncherReply>(b.as_fd(), &mut buffer, MsgFlags::empty());
        assert!(matches!(closed, Err(WireError::Closed)), "{closed:?}");
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_allocating() {
        // Variant 1 (Start), then a vector claiming 2^62 arguments. 253 is bincode's u64 marker.
        let mut bytes = vec![1u8, 253];
        bytes.extend_from_slice(&(1u64 << 62).to_le_bytes());
        assert!(matches!(decode::<LauncherRequest>(&bytes), Err(WireError::Invalid(_))));
    }
}
