//! Commands from [`super::NetHandle`] to the event loop. They use two bounded queues, so that
//! requests to peers ([`BulkCommand`]) cannot delay votes and other [`UrgentCommand`]s.

use libp2p::{Multiaddr, PeerId};
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::units::{Height, Round};
use thiserror::Error;
use tokio::sync::mpsc;

use crate::config::OwnPasses;
use crate::identity::pass::PassIssuers;
use crate::identity::peer_proof::PeerProof;
use crate::interface::event::AwaitedReply;
use crate::peers::ValidatorIdentity;
use crate::peers::peer_score::Violation;
use crate::wire::messages::{BlobRequest, InputMessage};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::topic::Topic;

/// Size of the queue of urgent commands. If it is full, the event loop is stuck.
pub(crate) const URGENT_COMMANDS_MAX: usize = 2_048;
/// Number of slots in the urgent queue that wallet transactions may not use. Otherwise a burst of
/// transactions could fill the queue, and the event loop would seem to be stuck.
const URGENT_COMMANDS_RESERVED: usize = URGENT_COMMANDS_MAX / 4;
/// Size of the queue of bulk commands. One block can make a node ask for the inputs of many jobs.
pub(crate) const BULK_COMMANDS_MAX: usize = 1_024;

/// Why a command was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CommandError {
    /// The event loop does not make progress. The caller should end the process with the exit code
    /// for a stuck component, 69.
    #[error("network loop is stuck: {URGENT_COMMANDS_MAX} urgent commands waiting")]
    Stuck,
    /// The queue has no capacity for this command now. The caller may retry later.
    #[error("network is busy")]
    Busy,
    #[error("network has ended")]
    Ended,
    /// The envelope does not fit into a gossip message.
    #[error("envelope of {len} bytes, at most {max} allowed")]
    TooLarge { len: usize, max: usize },
}

/// Checks that the queue has capacity for a transaction.
///
/// # Errors
/// [`CommandError::Busy`] if at most [`URGENT_COMMANDS_RESERVED`] slots are free.
pub(super) fn check_capacity_for_tx(
    urgent: &mpsc::Sender<UrgentCommand>,
) -> Result<(), CommandError> {
    if urgent.capacity() > URGENT_COMMANDS_RESERVED { Ok(()) } else { Err(CommandError::Busy) }
}

/// Commands that must not be delayed by requests to peers.
#[derive(Debug)]
pub(crate) enum UrgentCommand {
    #[cfg(feature = "hostile")]
    PublishRaw {
        topic: Topic,
        bytes: Vec<u8>,
    },
    Publish {
        topic: Topic,
        bytes: Vec<u8>,
    },
    /// The envelopes of wallet transactions.
    PublishAgain(Vec<Vec<u8>>),
    ExchangeVotes {
        height: Height,
        round: Round,
    },
    SetValidators(Vec<ValidatorIdentity>),
    SetPassIssuers(PassIssuers),
    SetPasses(OwnPasses),
    SetProofs {
        own: PeerProof,
        sentries: Vec<PeerProof>,
    },
    ReportOffence {
        peer: PeerId,
        violation: Violation,
    },
    Ban(PeerId),
    Unban(PeerId),
    Shutdown,
}

/// Requests to peers, and dials.
#[derive(Debug)]
pub(crate) enum BulkCommand {
    FetchBlock { peer: PeerId, block: BlockId },
    FetchDecidedBlocks { peer: PeerId, from: Height },
    RequestSnapshot { peer: PeerId, id: u64, request: Vec<u8> },
    FetchChunk { peer: PeerId, request: BlobRequest, hash: Option<Digest> },
    SendInputs { peer: PeerId, messages: Vec<InputMessage> },
    Ask { peer: PeerId, protocol: RequestProtocol, request: Vec<u8>, reply: AwaitedReply },
    Dial(Multiaddr),
    Connect(PeerId),
    Replace(PeerId),
}
