//! The request-response protocols, with their size limits, timeouts and numbers of streams.
//!
//! Each is a libp2p protocol of its own. `crate::wire::messages` has the requests and responses.

use std::time::Duration;

use palisade_protocol::manifest::MANIFEST_BYTES_MAX;

/// A request-response protocol between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RequestProtocol {
    /// Exchange of handshake messages, before all other requests.
    Hello,
    /// Exchange of the height and id of the last committed block, and of refusals, every ten seconds.
    Status,
    /// Exchange of the votes and proposal of one round.
    Voteset,
    /// Request for a whole block by id. Its name on the wire is `body`.
    Block,
    /// Request for decided blocks with their certificates, by height.
    Sync,
    /// Request for one chunk of a blob (a job's model or input) or of a state snapshot.
    Blob,
    /// Exchange of signed address records, for peer discovery.
    Peers,
    /// Request for the offer of a state snapshot, for a light block, or for tiles of the history.
    Snapshot,
    /// A batch of small inputs of jobs, and of requests for them. The response is empty.
    Input,
    /// Request for one chunk of a job's output, with the grant of its client.
    Output,
    /// Request of a validator for the recent votes, proposals and reports that it lacks.
    Repair,
    /// Request for a piece of a page of the archive. It is not a kind of [`Self::Snapshot`], because a peer
    /// penalizes a request that it cannot decode, while it only declines a protocol that it does not know.
    Statements,
}

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

impl RequestProtocol {
    pub const ALL: [Self; 12] = [
        Self::Hello,
        Self::Status,
        Self::Voteset,
        Self::Block,
        Self::Sync,
        Self::Blob,
        Self::Peers,
        Self::Snapshot,
        Self::Input,
        Self::Output,
        Self::Repair,
        Self::Statements,
    ];

    /// The name in the protocol id and in metrics. Peers and dashboards depend on it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hello => "hello",
            Self::Status => "status",
            Self::Voteset => "voteset",
            Self::Block => "body",
            Self::Sync => "sync",
            Self::Blob => "blob",
            Self::Peers => "peers",
            Self::Snapshot => "snapshot",
            Self::Input => "input",
            Self::Output => "output",
            Self::Repair => "repair",
            Self::Statements => "statements",
        }
    }

    /// Maximal length of a request, checked before anything is allocated.
    #[must_use]
    pub const fn request_bytes_max(self) -> usize {
        match self {
            Self::Hello => 5 * KIB,
            Self::Status | Self::Statements => 64,
            Self::Snapshot => KIB,
            Self::Voteset => 16 * KIB,
            Self::Block | Self::Blob => 128,
            Self::Sync => 256,
            Self::Peers | Self::Output => 512,
            Self::Input => 256 * KIB,
            Self::Repair => 64 * KIB,
        }
    }

    /// Maximal length of a response, checked before anything is allocated. A block has at most
    /// 1 MiB, a chunk 256 KiB and a manifest 2304 KiB; their limits add space for the other fields of
    /// the response.
    #[must_use]
    pub const fn response_bytes_max(self) -> usize {
        match self {
            Self::Hello => 5 * KIB,
            Self::Input => 0,
            Self::Status => 128,
            Self::Voteset | Self::Repair => 64 * KIB,
            Self::Block => MIB + KIB,
            Self::Sync => 4 * MIB,
            Self::Snapshot => MIB,
            Self::Statements => 2 * MIB,
            Self::Blob => MANIFEST_BYTES_MAX + 64,
            Self::Output => 256 * KIB + 64,
            Self::Peers => 16 * KIB,
        }
    }

    /// Time limit from the request to the end of the response.
    #[must_use]
    pub const fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Self::Hello | Self::Status | Self::Block => 3,
            Self::Voteset | Self::Repair => 2,
            Self::Peers | Self::Input | Self::Output => 5,
            Self::Sync | Self::Snapshot | Self::Statements => 15,
            // A timeout discards a partly sent chunk. Callers ask other peers long before it.
            Self::Blob => 30,
        })
    }

    /// Maximal number of simultaneous requests in each direction of a connection. Twice their sum
    /// must leave capacity for gossip among the 64 streams of a connection.
    pub(crate) const fn streams_max(self) -> usize {
        match self {
            Self::Hello
            | Self::Status
            | Self::Peers
            | Self::Snapshot
            | Self::Repair
            | Self::Statements => 1,
            Self::Voteset | Self::Block | Self::Sync | Self::Input => 2,
            Self::Blob => 4,
            Self::Output => 12,
        }
    }

    /// Whether it carries the files of jobs, so that validators need higher limits.
    pub(crate) const fn carries_job_files(self) -> bool {
        matches!(self, Self::Blob | Self::Input | Self::Output)
    }

    /// Whether its responses are read from disk by this crate.
    pub(crate) const fn reads_disk(self) -> bool {
        matches!(self, Self::Sync | Self::Blob | Self::Snapshot | Self::Statements)
    }

    /// Whether its responses can be long, so that unstaked peers must take turns.
    pub(crate) const fn is_costly(self) -> bool {
        self.reads_disk() || matches!(self, Self::Voteset | Self::Block | Self::Output)
    }

    /// The position in [`Self::ALL`], for arrays with one entry for each protocol.
    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}
