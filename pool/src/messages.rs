//! What node and workers say to each other.
//!
//! A message is a line with the sender's [`PoolRelease`], followed by the canonical encoding of a
//! [`Ticket`], a [`WorkerRequest`] or a [`NodeReply`]. The line has the same form in every release, so both
//! sides can name a mismatch without understanding the rest.
//!
//! Every request can be retried, because its reply may be lost.

use std::fmt;

use bincode::{Decode, Encode};
use palisade_executor::{ModelUse, RunOrder, RunTimes};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::codec::{self, Canonical, CodecError};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::params::Lane;
use thiserror::Error;

/// Raise this with every change of an encoding in this file.
const FORMAT: u16 = 3;
const RELEASE_BYTES_MAX: usize = 64;
/// Maximum length of a message after its first line.
pub const BODY_BYTES_MAX: usize = 2 * CHUNK_BYTES;
/// Time between two heartbeats of a worker, and between two renewals of a ticket's lease.
pub const HEARTBEAT_MS: u64 = 1_000;
/// The broker delivers a ticket again if its lease is not renewed for this long.
pub const LEASE_MS: u64 = 3_000;
/// Maximum number of slots of one worker.
pub const SLOTS_MAX: u16 = 512;
/// Maximum number of models in a [`ModelCatalog`] or a [`WorkerHeartbeat`].
pub const MODELS_MAX: usize = 12_000;
const _: () = assert!(MODELS_MAX * 40 + (32 << 10) <= BODY_BYTES_MAX);

/// The major and minor version of a program and its message format, such as `1.4/1`. Node and workers
/// must have the same, so a patch release can be rolled out one process at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolRelease(String);

impl PoolRelease {
    /// The release of this program.
    #[must_use]
    pub fn own() -> Self {
        let major = env!("CARGO_PKG_VERSION_MAJOR");
        let minor = env!("CARGO_PKG_VERSION_MINOR");
        Self(format!("{major}.{minor}/{FORMAT}"))
    }
}

impl fmt::Display for PoolRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a message cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MessageError {
    #[error(
        "the other side runs release {0} and this side runs {own}; install the node's release on its workers",
        own = PoolRelease::own()
    )]
    OtherRelease(PoolRelease),
    #[error("the message does not start with a release")]
    NoRelease,
    #[error("malformed message: {0}")]
    Malformed(#[from] CodecError),
}

/// Encodes a [`Ticket`], a [`WorkerRequest`] or a [`NodeReply`].
#[must_use]
pub fn encode<T: Canonical>(message: &T) -> Vec<u8> {
    [PoolRelease::own().0.as_bytes(), b"\n", &codec::encode(message)].concat()
}

/// Decodes a [`Ticket`], a [`WorkerRequest`] or a [`NodeReply`].
///
/// # Errors
/// If the sender has another release, or the message is malformed or too long.
pub fn decode<T: Canonical>(bytes: &[u8]) -> Result<T, MessageError> {
    let length =
        bytes.iter().take(RELEASE_BYTES_MAX).take_while(|it| it.is_ascii_graphic()).count();
    let (release, rest) = bytes.split_at(length);
    let body = rest.strip_prefix(b"\n").ok_or(MessageError::NoRelease)?;
    let release = PoolRelease(String::from_utf8_lossy(release).into_owned());
    if release != PoolRelease::own() {
        return Err(MessageError::OtherRelease(release));
    }
    Ok(codec::decode_within::<T, { 2 * BODY_BYTES_MAX }>(body)?)
}

/// Offers a seat to the workers. It holds only what the chain shows to everybody.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ticket {
    pub order: Box<RunOrder>,
    pub purpose: TicketPurpose,
}

impl Ticket {
    /// The lane in which the ticket waits.
    #[must_use]
    pub fn lane(&self) -> Lane {
        if self.purpose == TicketPurpose::Trial { Lane::Short } else { self.order.lane }
    }
}

/// What a ticket asks for. Only the ticket of the seat itself is leased and delivered again. A worker
/// acknowledges the others on arrival, and ignores them if it cannot start them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum TicketPurpose {
    Seat,
    /// A run of a few milliseconds for a job that waits in the long or the large lane.
    Trial,
    /// A second run, because the seat is running out of time. The number tells such tickets apart.
    Backup(u8),
}

/// A request of a worker to the node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct WorkerRequest {
    /// A random number for each process, because replicas may share a certificate.
    pub instance: u64,
    pub ask: Ask,
}

/// What a worker asks. The reply to any of them can be [`NodeReply::Refused`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Ask {
    /// The reply is [`NodeReply::Welcome`]. A worker pulls tickets only while it gets that.
    Heartbeat(WorkerHeartbeat),
    /// The reply is [`NodeReply::Granted`], [`NodeReply::Closed`] or [`NodeReply::HandBack`].
    Claim(JobId),
    /// Reads up to `length` bytes, but not past the next multiple of `CHUNK_BYTES`. The reply is
    /// [`NodeReply::Chunk`], [`NodeReply::Busy`], [`NodeReply::Missing`] or, for an input, [`NodeReply::Closed`].
    Read { file: FileId, offset: u64, length: u32 },
    /// The reply is [`NodeReply::Continue`], [`NodeReply::Busy`], [`NodeReply::Closed`] or [`NodeReply::HandBack`].
    Finish(ResultPart),
    /// Ends a claim without a result. The reply is [`NodeReply::Closed`] or [`NodeReply::HandBack`].
    Decline { job: JobId, reason: DeclineReason },
    /// Gives a seat back because its trial needs a full attempt, for which the worker has no slot. This
    /// does not count as a failed claim. The reply is [`NodeReply::Closed`] or [`NodeReply::HandBack`].
    GiveBack(JobId),
}

/// The state of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct WorkerHeartbeat {
    /// The digest of the conformance vectors on this worker; `None` if they have not given one.
    pub conformance: Option<Digest>,
    /// How many jobs the worker can run at once, at most [`SLOTS_MAX`]. Zero while the worker
    /// finishes its runs before it exits.
    pub slots: u16,
    /// The memory of the worker and its sandboxes together.
    pub memory_bytes: u64,
    /// Whether it has fetched and loaded its models since it started.
    pub is_warm: bool,
    /// The seats that it has claimed and not finished.
    pub seats: Vec<JobId>,
    /// The roots of the models on its disk. `None` if they have not changed since the last heartbeat
    /// that was welcomed, unless the node has asked for them.
    pub models: Option<Vec<Digest>>,
    /// The version of the newest [`ModelCatalog`] that it has; zero at first.
    pub catalog: Digest,
}

/// A file of the node. Only a worker that has claimed a seat may read its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum FileId {
    ModelManifest(Digest),
    Model(Digest),
    InputManifest(JobId),
    Input(JobId),
}

/// The result of a run with one piece of its output. Most outputs have only one.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ResultPart {
    pub job: JobId,
    pub answer: Answer,
    pub trace: Trace,
    pub times: RunTimes,
    /// The position of the piece in the output: zero, or what [`NodeReply::Continue`] has asked for.
    pub offset: u64,
    pub output: PrivateBytes,
}

/// The node's reply to a [`WorkerRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum NodeReply {
    /// Hand the ticket back, if the request was about one.
    Refused(WorkerRefusal),
    Welcome(Welcome),
    /// Run the seat. A large input is not included, and must be read.
    Granted {
        order: Box<RunOrder>,
        input: Option<InlineInput>,
    },
    /// The seat needs no more work. Acknowledge its ticket.
    Closed,
    /// The seat is not for this worker now. Drop it, and hand its ticket back with a delay.
    HandBack,
    /// Retry the request in a moment.
    Busy,
    /// `size` is the length of the whole file.
    Chunk {
        size: u64,
        bytes: PrivateBytes,
    },
    /// The node cannot read that chunk.
    Missing,
    /// Send the piece of the output that starts here.
    Continue {
        offset: u64,
    },
}

/// The reply to the heartbeat of a worker that belongs to the pool.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Welcome {
    /// Seats of the heartbeat to drop: kill their runs and acknowledge their tickets.
    pub stop: Vec<JobId>,
    /// Whether the next heartbeat must list the worker's models.
    pub wants_models: bool,
    /// Whether the worker should pull no tickets for now, because it is too slow.
    pub is_paused: bool,
    /// Present if the worker has another version.
    pub catalog: Option<ModelCatalog>,
}

/// The registered models that the node stores.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ModelCatalog {
    pub version: Digest,
    /// The most used first.
    pub models: Vec<CatalogEntry>,
    /// The models of recent seats, which a worker loads ahead of their next jobs.
    pub in_use: Vec<ModelUse>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct CatalogEntry {
    pub root: Digest,
    pub file_bytes: u64,
}

/// The encoded manifest and the bundle of a small input.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct InlineInput {
    pub manifest: PrivateBytes,
    pub bundle: PrivateBytes,
}

/// Bytes that may be private, and are therefore left out of `Debug`.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct PrivateBytes(pub Vec<u8>);

impl fmt::Debug for PrivateBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Data({} bytes)", self.0.len())
    }
}

/// Why the node refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Error)]
pub enum WorkerRefusal {
    #[error("the worker runs another release; install the node's release on it")]
    OtherRelease,
    #[error(
        "the worker's engine has not given the conformance digest {required}; install the node's release on it, and check its log for sandbox errors"
    )]
    NotConforming { required: Digest },
    #[error("the request is malformed; install the node's release on the worker")]
    Malformed,
    #[error("the reply address is not in the worker's inbox; revoke the worker's certificate")]
    ForeignReply,
    #[error("the pool has too many worker processes; run fewer workers with more slots")]
    TooManyWorkers,
    #[error("the worker holds no claim on this seat; revoke its certificate if this continues")]
    NotHolder,
    #[error("output or trace do not match the answer; take the worker out of service")]
    BadResult,
}

impl WorkerRefusal {
    /// All values of [`Self::label`].
    pub const LABELS: [&'static str; 7] = [
        "other_release",
        "not_conforming",
        "malformed",
        "foreign_reply",
        "too_many_workers",
        "not_holder",
        "bad_result",
    ];

    /// The name in metrics and logs.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::OtherRelease => "other_release",
            Self::NotConforming { .. } => "not_conforming",
            Self::Malformed => "malformed",
            Self::ForeignReply => "foreign_reply",
            Self::TooManyWorkers => "too_many_workers",
            Self::NotHolder => "not_holder",
            Self::BadResult => "bad_result",
        }
    }
}

impl Canonical for Ticket {
    const BYTES_MAX: usize = BODY_BYTES_MAX;
}

impl Canonical for WorkerRequest {
    const BYTES_MAX: usize = BODY_BYTES_MAX;
}

impl Canonical for NodeReply {
    const BYTES_MAX: usize = BODY_BYTES_MAX;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The encoding after the first line, in hexadecimal.
    fn body<T: Canonical + PartialEq + fmt::Debug>(message: &T) -> String {
        let bytes = encode(message);
        assert_eq!(decode::<T>(&bytes).as_ref(), Ok(message));
        hex::encode(bytes.strip_prefix(format!("{}\n", PoolRelease::own()).as_bytes()).unwrap())
    }

    /// `H` stands for a hash of bytes 0xaa.
    fn expand(vector: &str) -> String {
        vector.replace(' ', "").replace('H', &"aa".repeat(32))
    }

    /// Goal: nobody changes an encoding without raising `FORMAT`.
    #[test]
    fn the_encodings_of_format_2() {
        let hash = Digest([0xaa; 32]);
        let job = JobId(hash);
        let heartbeat = WorkerHeartbeat {
            conformance: Some(hash),
            slots: 2,
            memory_bytes: 3,
            is_warm: true,
            seats: vec![job],
            models: None,
            catalog: hash,
        };
        for (ask, vector) in [
            (
                Ask::Heartbeat(heartbeat),
                "00000000 01H 0002 0000000000000003 01 0000000000000001H 00 H",
            ),
            (Ask::Claim(job), "00000001 H"),
            (
                Ask::Read { file: FileId::Input(job), offset: 5, length: 6 },
                "00000002 00000003H 0000000000000005 00000006",
            ),
            (Ask::Decline { job, reason: DeclineReason::Crashed }, "00000004 H 04"),
            (Ask::GiveBack(job), "00000005 H"),
        ] {
            let expected = expand(&format!("0000000000000009 {vector}"));
            assert_eq!(body(&WorkerRequest { instance: 9, ask }), expected);
        }
        let models = vec![CatalogEntry { root: hash, file_bytes: 7 }];
        let catalog = Some(ModelCatalog { version: hash, models, in_use: vec![] });
        let welcome = Welcome { stop: vec![], wants_models: true, is_paused: false, catalog };
        for (reply, vector) in [
            (
                NodeReply::Refused(WorkerRefusal::NotConforming { required: hash }),
                "00000000 00000001H",
            ),
            (
                NodeReply::Welcome(welcome),
                "00000001 0000000000000000 01 00 01H 0000000000000001 H0000000000000007 0000000000000000",
            ),
            (NodeReply::Closed, "00000003"),
            (
                NodeReply::Chunk { size: 2, bytes: PrivateBytes(vec![8]) },
                "00000006 0000000000000002 000000000000000108",
            ),
            (NodeReply::Continue { offset: 1 }, "00000008 0000000000000001"),
        ] {
            assert_eq!(body(&reply), expand(vector));
        }
    }

    #[test]
    fn another_release_is_named_whatever_follows_it() {
        let error = decode::<NodeReply>(b"99.0/7\n\xff\xff").unwrap_err().to_string();
        assert!(
            error.contains("99.0/7") && error.contains("install the node's release"),
            "{error}"
        );
        for garbage in [&b""[..], b"\x1b[2J\n", &[b'1'; 100]] {
            assert_eq!(decode::<NodeReply>(garbage), Err(MessageError::NoRelease));
        }
    }

    #[test]
    fn the_longest_catalog_decodes_and_a_longer_message_does_not() {
        let models = vec![CatalogEntry { root: Digest::ZERO, file_bytes: 1 }; MODELS_MAX];
        let catalog = Some(ModelCatalog { version: Digest::ZERO, models, in_use: vec![] });
        body(&NodeReply::Welcome(Welcome {
            stop: vec![],
            wants_models: false,
            is_paused: false,
            catalog,
        }));
        let long =
            encode(&NodeReply::Chunk { size: 0, bytes: PrivateBytes(vec![0; BODY_BYTES_MAX]) });
        assert!(matches!(decode::<NodeReply>(&long), Err(MessageError::Malformed(_))));
    }
}
