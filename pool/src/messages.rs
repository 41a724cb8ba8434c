//! What node and workers say to each other.
//!
//! A message is a line with the sender's [`Release`], followed by the canonical encoding of a
//! [`Ticket`], a [`Request`] or a [`Reply`]. The line has the same form in every release, so both
//! sides can name a mismatch without understanding the rest.
//!
//! Every request can be retried, because its reply may be lost.

use std::fmt;

use bincode::{Decode, Encode};
use palisade_executor::RunOrder;
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::codec::{self, Canonical, CodecError};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::CHUNK_BYTES;
use thiserror::Error;

/// Raise this with every change of an encoding in this file.
const FORMAT: u16 = 1;
const RELEASE_BYTES_MAX: usize = 64;
/// Maximum length of a message after its first line.
pub const BODY_BYTES_MAX: usize = 2 * CHUNK_BYTES;
/// Time between two heartbeats of a worker, and between two renewals of a ticket's lease.
pub const HEARTBEAT_MS: u64 = 1_000;
/// The broker delivers a ticket again if its lease is not renewed for this long.
pub const LEASE_MS: u64 = 3_000;
/// Maximum number of slots of one worker.
pub const SLOTS_MAX: u16 = 512;
/// Seats that a worker may hold besides one for each slot: a trial, a large job, or results on their way.
pub const EXTRA_CLAIMS: u16 = 2;
/// Maximum number of models in a [`Catalog`] or a [`Heartbeat`].
pub const MODELS_MAX: usize = 12_000;
const _: () = assert!(MODELS_MAX * 40 + (32 << 10) <= BODY_BYTES_MAX);

/// The major and minor version of a program and its message format, such as `1.4/1`. Node and workers
/// must have the same, so a patch release can be rolled out one process at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(String);

impl Release {
    /// The release of this program.
    #[must_use]
    pub fn own() -> Self {
        let (major, minor) = (env!("CARGO_PKG_VERSION_MAJOR"), env!("CARGO_PKG_VERSION_MINOR"));
        Self(format!("{major}.{minor}/{FORMAT}"))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a message cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MessageError {
    #[error(
        "the other side runs release {0} and this side runs {own}; install the node's release on its workers",
        own = Release::own()
    )]
    OtherRelease(Release),
    #[error("the message does not start with a release")]
    NoRelease,
    #[error("malformed message: {0}")]
    Malformed(#[from] CodecError),
}

/// Encodes a [`Ticket`], a [`Request`] or a [`Reply`].
#[must_use]
pub fn encode<T: Canonical>(message: &T) -> Vec<u8> {
    [Release::own().0.as_bytes(), b"\n", &codec::encode(message)].concat()
}

/// Decodes a [`Ticket`], a [`Request`] or a [`Reply`].
///
/// # Errors
/// If the sender has another release, or the message is malformed or too long.
pub fn decode<T: Canonical>(bytes: &[u8]) -> Result<T, MessageError> {
    let length =
        bytes.iter().take(RELEASE_BYTES_MAX).take_while(|it| it.is_ascii_graphic()).count();
    let (release, rest) = bytes.split_at(length);
    let body = rest.strip_prefix(b"\n").ok_or(MessageError::NoRelease)?;
    let release = Release(String::from_utf8_lossy(release).into_owned());
    if release != Release::own() {
        return Err(MessageError::OtherRelease(release));
    }
    Ok(codec::decode_within::<T, { 2 * BODY_BYTES_MAX }>(body)?)
}

/// Offers a seat to the workers. It holds only what the chain shows to everybody. In the short lane,
/// the ticket of a job of another lane asks for a trial.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ticket {
    pub order: RunOrder,
}

/// A request of a worker to the node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Request {
    /// A random number for each process, because replicas may share a certificate.
    pub instance: u64,
    pub ask: Ask,
}

/// What a worker asks. The reply to any of them can be [`Reply::Refused`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Ask {
    /// The reply is [`Reply::Welcome`]. A worker pulls tickets only while it gets that.
    Heartbeat(Heartbeat),
    /// The reply is [`Reply::Granted`], [`Reply::Closed`] or [`Reply::HandBack`].
    Claim(JobId),
    /// Reads the chunk at a multiple of `CHUNK_BYTES`. The reply is [`Reply::Chunk`], [`Reply::Busy`] or
    /// [`Reply::Missing`].
    Read { file: FileId, offset: u64 },
    /// The reply is [`Reply::Continue`], [`Reply::Busy`], [`Reply::Closed`] or [`Reply::HandBack`].
    Finish(ResultPart),
    /// Ends a claim without a result. The reply is [`Reply::Closed`] or [`Reply::HandBack`].
    Decline { job: JobId, reason: DeclineReason },
    /// Gives a seat back because its trial needs a full attempt, for which the worker has no slot. This
    /// does not count as a failed claim. The reply is [`Reply::Closed`] or [`Reply::HandBack`].
    GiveBack(JobId),
}

/// The state of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Heartbeat {
    /// The digest of the conformance vectors on this worker; `None` if they have not given one.
    pub conformance: Option<Digest>,
    /// Runs at once, at most [`SLOTS_MAX`]. Zero while the worker finishes its runs before it exits.
    pub slots: u16,
    /// The memory of the worker and its sandboxes together.
    pub memory_bytes: u64,
    /// The seats that it has claimed and not finished. Naming a seat renews the claim.
    pub seats: Vec<JobId>,
    /// The roots of the models on its disk. `None` if they have not changed since the last heartbeat
    /// that was welcomed, unless the node has asked for them.
    pub models: Option<Vec<Digest>>,
    /// The version of the newest [`Catalog`] that it has; zero at first.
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

/// The result of a run with one chunk of its output. Most outputs have only one.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ResultPart {
    pub job: JobId,
    pub answer: Answer,
    pub trace: Trace,
    /// The position of the chunk in the output: zero, or what [`Reply::Continue`] has asked for.
    pub offset: u64,
    pub output: Data,
}

/// The node's reply to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// Hand the ticket back, if the request was about one.
    Refused(Refusal),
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
        bytes: Data,
    },
    /// The node cannot read that chunk.
    Missing,
    /// Send the chunk of the output that starts here.
    Continue {
        offset: u64,
    },
}

/// The reply to the heartbeat of a worker that may pull tickets.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Welcome {
    /// Seats of the heartbeat to drop: kill their runs and acknowledge their tickets.
    pub stop: Vec<JobId>,
    /// Whether the next heartbeat must list the worker's models.
    pub wants_models: bool,
    /// Present if the worker has another version.
    pub catalog: Option<Catalog>,
}

/// The registered models that the node stores.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Catalog {
    pub version: Digest,
    /// The most used first.
    pub models: Vec<CatalogEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct CatalogEntry {
    pub root: Digest,
    pub file_bytes: u64,
}

/// The encoded manifest and the bundle of a small input.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct InlineInput {
    pub manifest: Data,
    pub bundle: Data,
}

/// Bytes that may be private, and are therefore left out of `Debug`.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct Data(pub Vec<u8>);

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Data({} bytes)", self.0.len())
    }
}

/// Why the node refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Error)]
pub enum Refusal {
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
    #[error("the worker has claimed more seats than it has slots; restart it if this continues")]
    TooManyClaims,
    #[error("the worker holds no claim on this seat; revoke its certificate if this continues")]
    NotHolder,
    #[error("output or trace do not match the answer; take the worker out of service")]
    BadResult,
}

impl Refusal {
    /// All values of [`Self::label`].
    pub const LABELS: [&'static str; 8] = [
        "other_release",
        "not_conforming",
        "malformed",
        "foreign_reply",
        "too_many_workers",
        "too_many_claims",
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
            Self::TooManyClaims => "too_many_claims",
            Self::NotHolder => "not_holder",
            Self::BadResult => "bad_result",
        }
    }
}

impl Canonical for Ticket {
    const BYTES_MAX: usize = BODY_BYTES_MAX;
}

impl Canonical for Request {
    const BYTES_MAX: usize = BODY_BYTES_MAX;
}

impl Canonical for Reply {
    const BYTES_MAX: usize = BODY_BYTES_MAX;
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The encoding after the first line, in hexadecimal.
    fn body<T: Canonical + PartialEq + fmt::Debug>(message: &T) -> String {
        let bytes = encode(message);
        assert_eq!(decode::<T>(&bytes).as_ref(), Ok(message));
        hex::encode(bytes.strip_prefix(format!("{}\n", Release::own()).as_bytes()).unwrap())
    }

    /// `H` stands for a hash of bytes 0xaa.
    fn expand(vector: &str) -> String {
        vector.replace(' ', "").replace('H', &"aa".repeat(32))
    }

    /// Goal: nobody changes an encoding without raising `FORMAT`.
    #[test]
    fn the_encodings_of_format_1() {
        let hash = Digest([0xaa; 32]);
        let job = JobId(hash);
        let heartbeat = Heartbeat {
            conformance: Some(hash),
            slots: 2,
            memory_bytes: 3,
            seats: vec![job],
            models: None,
            catalog: hash,
        };
        for (ask, vector) in [
            (
                Ask::Heartbeat(heartbeat),
                "00000000 01H 0002 0000000000000003 0000000000000001H 00 H",
            ),
            (Ask::Claim(job), "00000001 H"),
            (
                Ask::Read { file: FileId::Input(job), offset: 5 },
                "00000002 00000003H 0000000000000005",
            ),
            (Ask::Decline { job, reason: DeclineReason::Crashed }, "00000004 H 04"),
            (Ask::GiveBack(job), "00000005 H"),
        ] {
            let expected = expand(&format!("0000000000000009 {vector}"));
            assert_eq!(body(&Request { instance: 9, ask }), expected);
        }
        let models = vec![CatalogEntry { root: hash, file_bytes: 7 }];
        let catalog = Some(Catalog { version: hash, models });
        let welcome = Welcome { stop: vec![], wants_models: true, catalog };
        for (reply, vector) in [
            (Reply::Refused(Refusal::NotConforming { required: hash }), "00000000 00000001H"),
            (
                Reply::Welcome(welcome),
                "00000001 0000000000000000 01 01H 0000000000000001 H0000000000000007",
            ),
            (Reply::Closed, "00000003"),
            (
                Reply::Chunk { size: 2, bytes: Data(vec![8]) },
                "00000006 0000000000000002 000000000000000108",
            ),
            (Reply::Continue { offset: 1 }, "00000008 0000000000000001"),
        ] {
            assert_eq!(body(&reply), expand(vector));
        }
    }

    #[test]
    fn another_release_is_named_whatever_follows_it() {
        let error = decode::<Reply>(b"99.0/7\n\xff\xff").unwrap_err().to_string();
        assert!(
            error.contains("99.0/7") && error.contains("install the node's release"),
            "{error}"
        );
        for garbage in [&b""[..], b"\x1b[2J\n", &[b'1'; 100]] {
            assert_eq!(decode::<Reply>(garbage), Err(MessageError::NoRelease));
        }
    }

    #[test]
    fn the_longest_catalog_decodes_and_a_longer_message_does_not() {
        let models = vec![CatalogEntry { root: Digest::ZERO, file_bytes: 1 }; MODELS_MAX];
        let catalog = Some(Catalog { version: Digest::ZERO, models });
        body(&Reply::Welcome(Welcome { stop: vec![], wants_models: false, catalog }));
        let long = encode(&Reply::Chunk { size: 0, bytes: Data(vec![0; BODY_BYTES_MAX]) });
        assert!(matches!(decode::<Reply>(&long), Err(MessageError::Malformed(_))));
    }
}
