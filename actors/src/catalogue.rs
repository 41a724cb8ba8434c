//! Every message between the parts of one node, ordered by receiver.
//!
//! The last comment line of each variant is `sender -> receiver; class`. `docs/messages.md` lists the same
//! rows, and a test compares the two. The [`MessageClass`] decides what happens if the receiver's mailbox
//! is full. Messages of peers are not listed: actors read them from the queues of the network
//! ([`InboundQueue`](crate::mailbox::InboundQueue)).

use std::fmt;
use std::sync::Arc;

use palisade_consensus::{ChainLoad, TimerId, WalSeq};
use palisade_executor::{ModelKey, RunEnd, RunOrder, SeatResult};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::{Digest, EvidenceId, JobId, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::signing::Signable;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Height, Round};
use palisade_sandbox::SharedFile;
use tokio::sync::oneshot;

use crate::blob_fetch::Artifact;
use crate::blob_fetch::job_files::NamedInput;
use crate::jobs::workflow::ClaimVerdict;
use crate::mailbox::{ActorMessage, MessageClass};
use crate::mempool::AdmissionResult;
use crate::snapshot::ChainSnapshot;

/// Declares the message enum of one actor and implements `ActorMessage` for it. Each variant is
/// preceded by its [`MessageClass`]: `Vital`, `Flow`, `Shed` or `Ask`.
macro_rules! messages {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])+ $class:ident $variant:ident $({ $($field:ident: $type:ty),* $(,)? })? $(($($tuple:ty),*))?,)* }) => {
        $(#[$doc])*
        pub(crate) enum $name {
            $($(#[$vdoc])+ $variant $({ $($field: $type),* })? $(($($tuple),*))?,)*
        }

        impl ActorMessage for $name {
            const VARIANTS: &'static [(&'static str, MessageClass)] =
                &[$((stringify!($variant), MessageClass::$class),)*];

            fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => stringify!($variant),)*
                }
            }

            fn class(&self) -> MessageClass {
                match self {
                    $(Self::$variant { .. } => MessageClass::$class,)*
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

/// The events of one domain at one height, with the state after it.
#[derive(Clone, Debug)]
pub(crate) struct DomainEvents {
    pub(crate) height: Height,
    pub(crate) events: Vec<Event>,
    /// The state after that height, or a later one for heights that are replayed at start.
    pub(crate) snapshot: Arc<ChainSnapshot>,
}

messages! {
    /// Messages that the consensus actor receives.
    ConsensusMessage {
        /// clock -> consensus; Vital
        Vital Timeout(TimerId),
        /// mempool -> consensus; Vital
        Vital PendingTxs { height: Height, round: Round, txs: Vec<Arc<Verified<Tx>>> },
        /// Whether the chain has work to do, which decides how long the next block interval is.
        /// mempool -> consensus; Vital
        Vital Load(ChainLoad),
        /// Whether a job is open or waits for a block, which shortens the wait for a proposer.
        /// mempool -> consensus; Vital
        Vital HasJobs(bool),
        /// If it is dropped, the machine asks again.
        /// signer -> consensus; Shed
        Shed Signed(Box<Signed<Signable>>),
        /// `exit` is the exit code, if the failure ends the process.
        /// storage -> consensus; Vital
        Vital WalDurable { seq: WalSeq, outcome: Result<(), String>, exit: Option<u8> },
        /// storage -> consensus; Vital
        Vital BlockDurable { height: Height, outcome: Result<(), String>, exit: Option<u8> },
    }
}

messages! {
    /// Messages that the mempool receives.
    MempoolMessage {
        /// api -> mempool; Ask
        Ask Submit { tx: Box<Verified<Tx>>, reply: oneshot::Sender<AdmissionResult> },
        /// staking, jobs, evidence -> mempool; Flow
        Flow ValidatorTx(Box<Verified<Tx>>),
        /// consensus -> mempool; Vital
        Vital GetPendingTxs { height: Height, round: Round },
        /// consensus -> mempool; Vital
        Vital Included { ids: Vec<TxId>, snapshot: Arc<ChainSnapshot> },
        /// Transactions that failed while this node built a block. The mempool drops them.
        /// consensus -> mempool; Shed
        Shed Refused(Vec<TxId>),
        /// api -> mempool; Ask
        Ask Lookup { id: TxId, reply: oneshot::Sender<Option<Arc<Verified<Tx>>>> },
        /// api -> mempool; Ask
        Ask NextNonce { account: palisade_protocol::digest::Address, reply: oneshot::Sender<u64> },
    }
}

messages! {
    /// Messages that the blob fetch actor receives.
    BlobFetchMessage {
        /// consensus -> blob_fetch; Vital
        Vital Committed(DomainEvents),
        /// The mempool holds a job that a client of this node has submitted.
        /// api -> blob_fetch; Shed
        Shed JobSubmitted { job: JobId, named: NamedInput, valid_until: Height },
        /// jobs -> blob_fetch; Flow
        Flow FetchBlob(Artifact),
        /// Asks peers for the small inputs of all `FetchBlob` messages before it.
        /// blob_fetch -> blob_fetch; Vital
        Vital AskForInputs,
        /// Cancels the fetch of an artifact that no seat needs.
        /// jobs -> blob_fetch; Shed
        Shed LeaveBlob(Artifact),
        /// The chunks that a manifest lacks: none if it is stored now, `None` if it is false.
        /// storage -> blob_fetch; Vital
        Vital ManifestPut { artifact: Artifact, missing: Option<Vec<Digest>> },
        /// The write of a chunk has ended; `stored` is false if it is invalid.
        /// storage -> blob_fetch; Vital
        Vital ChunkStored { artifact: Artifact, stored: bool },
        /// The disk is full or has failed, which is not the fault of the job.
        /// storage -> blob_fetch; Vital
        Vital StorageFailed(Artifact),
        /// Periodic tick, which handles late requests and repeats deferred ones.
        /// clock -> blob_fetch; Vital
        Vital RetryBlobs,
        /// Periodic tick, so that uploads are deleted on time even while the chain stands still.
        /// clock -> blob_fetch; Vital
        Vital SweepBlobs,
    }
}

messages! {
    /// Messages that the staking actor receives.
    StakingMessage {
        /// consensus -> staking; Vital
        Vital Committed(DomainEvents),
    }
}

messages! {
    /// Messages that the escrow actor receives.
    EscrowMessage {
        /// consensus -> escrow; Vital
        Vital Committed(DomainEvents),
    }
}

messages! {
    /// Messages that the jobs actor receives.
    JobsMessage {
        /// consensus -> jobs; Vital
        Vital Committed(DomainEvents),
        /// A fetch has ended. `held` is true if the artifact is complete and stored.
        /// blob_fetch -> jobs; Vital
        Vital Fetched { artifact: Artifact, held: bool },
        /// execution, pool -> jobs; Vital
        Vital RunStarted(JobId),
        /// execution, pool -> jobs; Vital
        Vital RunEnded { job: JobId, end: Result<Box<SeatResult>, DeclineReason> },
        /// The job's durable attestation, if it has one.
        /// storage -> jobs; Vital
        Vital Stored { job: JobId, attested: Option<(Answer, Trace)> },
        /// The file of a model was hashed for the claim of a depositor.
        /// storage -> jobs; Vital
        Vital ClaimChecked { claim: FileClaim, verdict: ClaimVerdict },
        /// clock -> jobs; Vital
        Vital ReportDue,
        /// If this is dropped, the actor notices the change at the next block.
        /// api, pool -> jobs; Shed
        Shed HostChanged,
    }
}

messages! {
    /// Messages that the execution actor receives.
    ExecutionMessage {
        /// jobs -> execution; Vital
        Vital Run(Box<RunOrder>),
        /// jobs -> execution; Vital
        Vital Stop(JobId),
        /// slot -> execution; Vital
        Vital LoadEnded { model: ModelKey, end: Result<SharedFile, DeclineReason> },
        /// slot -> execution; Vital
        Vital RunEnded { job: JobId, end: Box<RunEnd> },
    }
}

messages! {
    /// Messages that the evidence actor receives.
    EvidenceMessage {
        /// consensus -> evidence; Vital
        Vital Committed(DomainEvents),
        /// consensus -> evidence; Vital
        Vital Equivocation { kind: palisade_protocol::evidence::EvidenceKind, first: Vec<u8>, second: Vec<u8> },
        /// The two conflicting messages of this evidence are durable.
        /// storage -> evidence; Vital
        Vital PairStored(EvidenceId),
    }
}
