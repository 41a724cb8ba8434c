//! The routes of the public listener, each declared once: method, path, response type, and what
//! else the OpenAPI document says about it.
//!
//! The server's route table compiles only if each handler returns the [`Endpoint::Response`] of its
//! route, and [`openapi`](crate::openapi) describes the same type.

use crate::accounts::{Account, AccountTransactionList, FaucetRequest, Payment};
use crate::audit::{AuditAnchors, AuditCheckpoint, AuditProof, AuditRecords};
use crate::blocks::{Block, BlockList, Certificate};
use crate::chain::{Chain, ChainParams, Explanation};
use crate::delivery::JobSubmission;
use crate::earnings::EarningList;
use crate::error_code::ErrorCode::{self, *};
use crate::evidence::{EvidenceItem, EvidenceList, EvidenceMessages, SlashList};
use crate::governance::{Governance, ProposalDetails, ProposalList};
use crate::history::{
    CertifiedStatement, CheckpointBlockResponse, HistoryPathResponse, LightBlockResponse,
    StateProof,
};
use crate::jobs::{Job, JobEvents, JobList, JobPrice, PriceRequest};
use crate::members::{ListingList, MemberList};
use crate::models::{ManifestResult, ModelDetails, ModelList};
use crate::network::{Network, PeerList};
use crate::openapi::operation::{Operation, Tag};
use crate::openapi::parameters::*;
use crate::registry::{Registry, RegistryEntry};
use crate::sandbox::Sandbox;
use crate::search::SearchResults;
use crate::stake_preview::{StakePreview, StakePreviewRequest};
use crate::status::{Liveness, Readiness, Status};
use crate::txs::{Simulation, Transaction, TransactionId};
use crate::validators::{Duties, ValidatorDetails, ValidatorList};
use crate::wire;

/// An HTTP method that the API uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    GET,
    POST,
    PUT,
    DELETE,
}

impl Method {
    /// The name in a request line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::GET => "GET",
            Self::POST => "POST",
            Self::PUT => "PUT",
            Self::DELETE => "DELETE",
        }
    }
}

/// A route of the public listener.
pub trait Endpoint {
    const METHOD: Method;
    /// The path, with `{name}` for each parameter.
    const PATH: &'static str;
    /// The JSON document of a successful response.
    type Response;
}

/// The [`Endpoint::Response`] of a route that returns bytes, a stream or nothing.
#[derive(Debug)]
pub enum NoDocument {}

/// Defines a type for each route, and `operations`. The first paragraph of a route's comment is its
/// summary in the OpenAPI document, and the calls are methods of [`Operation`].
macro_rules! endpoints {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident = $method:ident $path:literal $(-> $response:ident)? in $tag:ident
        $(.$call:ident $(::<$type:ty>)? ($($argument:expr),*))*;
    )*) => {
        $(
            $(#[doc = $doc])+
            #[derive(Debug)]
            pub enum $name {}

            impl Endpoint for $name {
                const METHOD: Method = Method::$method;
                const PATH: &'static str = $path;
                type Response = endpoints!(@response $($response)?);
            }
        )*

        pub(crate) fn operations() -> Vec<Operation> {
            vec![$(
                Operation::of::<$name>(stringify!($name), Tag::$tag, &[$($doc),+])
                    $(.json::<$response>())?
                    $(.$call $(::<$type>)? ($($argument),*))*
            ),*]
        }
    };
    (@response) => { NoDocument };
    (@response $response:ident) => { $response };
}

/// The reasons for which a request signature is missing or not accepted.
pub(crate) const UNAUTHORIZED: &[ErrorCode] =
    &[AuthRequired, AuthForm, AuthExpired, AuthNode, AuthReplay, AuthBadSignature];

/// The rules that a wallet's transaction can break.
const TX_REFUSED: &[ErrorCode] = &[
    TxBadSignature,
    TxTooLong,
    TxVersion,
    TxStaleNonce,
    TxNonceGap,
    TxExpired,
    TxValidUntil,
    TxFeeTooLow,
    TxInsufficientBalance,
    TxWrongKey,
    TxZeroAmount,
    TxOverflow,
    MempoolReplaceFee,
    JobBlobMissing,
    JobUnknownEngine,
    JobBadParams,
    JobFuelLimit,
    JobPriceTooLow,
    JobBadExpiry,
    JobNotYours,
    JobNotQueued,
    JobPaused,
    ListingSuspended,
    ListingWithdrawn,
    MemberRequired,
    ModelNoDeposit,
];

endpoints! {
    /// Status and health checks of this node.
    GetStatus = GET "/v1/status" -> Status in Node;

    /// Newest block and distribution of the money supply.
    GetChain = GET "/v1/chain" -> Chain in Chain;

    /// Parameters of the chain.
    GetChainParams = GET "/v1/chain/params" -> ChainParams in Chain;

    /// The genesis file, byte for byte.
    ///
    /// Its hash is the chain id. Take it from a source that you trust, not from the node whose
    /// answers you verify.
    GetGenesis = GET "/v1/genesis" in Chain
        .bytes();

    /// This document.
    GetOpenApi = GET "/openapi.json" in Node
        .any_json();

    /// Description of an error code.
    GetErrorCode = GET "/v1/problems/{code}" -> Explanation in Node
        .parameter(error_code())
        .errors(&[CodeUnknown]);

    /// Search by id, address, height or name.
    ///
    /// Finds blocks by height, accounts by address, validators by their whole id, their peer id or
    /// a part of their moniker, listings by a part of their name, and everything else with an id by
    /// at least its first 8 digits. There are at most 5 results of each kind.
    Search = GET "/v1/search" -> SearchResults in Chain
        .parameter(search_text())
        .errors(&[ApiBadRequest, Internal]);

    /// Blocks, newest first.
    ///
    /// A page of large blocks can be shorter than the limit. The next page follows the height of
    /// its last block.
    ListBlocks = GET "/v1/blocks" -> BlockList in Chain
        .parameter(limit())
        .parameter(number("after", "Only blocks below this height. 0 begins with the newest."))
        .errors(&[ApiBadRequest]);

    /// A block.
    ///
    /// With the header `Accept: application/octet-stream`, and nothing else in it, the response is
    /// the canonical encoding.
    GetBlock = GET "/v1/blocks/{block}" -> Block in Chain
        .parameter(block())
        .bytes()
        .errors(&[BlockUnknown, BlockPruned, IdAmbiguous, Internal]);

    /// The signatures that committed a block.
    ///
    /// With the header `Accept: application/octet-stream`, and nothing else in it, the response is
    /// the canonical encoding.
    GetCertificate = GET "/v1/blocks/{block}/certificate" -> Certificate in Chain
        .parameter(block())
        .bytes()
        .errors(&[BlockUnknown, BlockPruned, IdAmbiguous, Internal]);

    /// A header with its commit certificate and the validator set of the next height.
    ///
    /// A light client uses these to follow changes of the validator set. It accepts a header that
    /// more than two thirds of its trusted set have signed, and that header names the next set.
    GetLightBlock = GET "/v1/light-blocks/{height}" -> LightBlockResponse in Chain
        .see("transactions.md#light-blocks", "How to verify a light block")
        .parameter(height_or_latest())
        .errors(&[ApiBadRequest, BlockUnknown, BlockPruned, Internal, CheckSync]);

    /// A checkpoint of the history.
    ///
    /// The newest one covers every statement that this node has returned. A false checkpoint can
    /// make a forged proof look valid, so take it only from a node that you trust, over HTTPS.
    GetCheckpoint = GET "/v1/history/checkpoint" in History
        .see("proof-format.md", "Checkpoints and proofs")
        .parameter(number("size", "Number of blocks that it covers; all by default."))
        .plain_text()
        .status(200, "`SIZE:ROOT` and a line feed.")
        .errors(&[ApiBadRequest, HistoryUnknown, HistoryMissing, Internal]);

    /// The inclusion path of a block in the history.
    ///
    /// Use it to verify a proof against a checkpoint other than the one that the proof names. If
    /// the node is slightly behind that checkpoint, it waits a few seconds before it responds.
    GetHistoryPath = GET "/v1/history/path" -> HistoryPathResponse in History
        .see("proof-format.md", "Checkpoints and proofs")
        .parameter(required(number("index", "Index of the block's leaf, from 0.")))
        .parameter(required(number("size", "Size of the checkpoint; above `index`.")))
        .errors(&[ApiBadRequest, HistoryUnknown, HistoryMissing, Internal]);

    /// The last block of a checkpoint.
    ///
    /// A client that trusts the checkpoint can learn the validator set from this block, without
    /// verifying any signature.
    GetCheckpointBlock = GET "/v1/history/block" -> CheckpointBlockResponse in History
        .see("transactions.md#light-blocks", "How to start from a checkpoint")
        .parameter(required(number("size", "Size of the checkpoint.")))
        .errors(&[ApiBadRequest, HistoryUnknown, BlockPruned, Internal, CheckSync]);

    /// The statements of consecutive blocks, for an audit.
    ///
    /// A page has the id and all statements of each block, the header of the first block of each hour,
    /// and the path to a checkpoint. A client that trusts the checkpoint can therefore tell that no
    /// job is missing. Ask with `before_ms` for the first page of a period, and then with the `index`
    /// that follows its last block.
    GetStatements = GET "/v1/history/statements" in History
        .see("transactions.md#pages-of-statements", "The encoding of a page")
        .parameter(required(number("size", "Size of the checkpoint. The page has no later block.")))
        .parameter(number("index", "Index of the first block in the history. The default is 0."))
        .parameter(number(
            "before_ms",
            "Instead of `index`: begin with the last block whose statements or header show an \
             earlier Unix time in milliseconds, or else with the first block of the history.",
        ))
        .bytes()
        .status(200, "A page of about 1 MiB.")
        .errors(&[
            ApiBadRequest, HistoryUnknown, HistoryMissing, HistoryStatementsMissing, Internal, CheckSync,
        ]);

    /// A tile of the history.
    ///
    /// Names and contents are those of C2SP tlog-tiles. A partial tile can have any width that the
    /// history has reached. Full tiles may be cached for ever.
    GetTile = GET "/v1/history/tile/{level}/{tile}" in History
        .see("proof-format.md", "Checkpoints and proofs")
        .parameter(tile_level())
        .parameter(tile_name())
        .bytes()
        .status(200, "At most 256 hashes of 32 bytes.")
        .errors(&[ApiBadRequest, HistoryUnknown, HistoryMissing, Internal]);

    /// All validators.
    ListValidators = GET "/v1/validators" -> ValidatorList in Validators;

    /// A validator, with its stake that is unbonding.
    GetValidator = GET "/v1/validators/{id}" -> ValidatorDetails in Validators
        .parameter(validator_id())
        .errors(&[ValidatorUnknown]);

    /// The record of a validator with its proof, or the proof that there is none.
    ///
    /// It shows the state before the newest block, as the proof of an account does.
    GetValidatorProof = GET "/v1/validators/{id}/proof" -> StateProof in Validators
        .see("transactions.md#state-proofs", "How to verify a state proof")
        .parameter(validator_id())
        .errors(&[ValidatorUnknown, ApiNotReady]);

    /// Voting power, next proposals and open seats of a validator.
    GetDuties = GET "/v1/validators/{id}/duties" -> Duties in Validators
        .parameter(validator_id())
        .errors(&[ValidatorUnknown]);

    /// The effect that a staking transaction would have on voting power and on the quorum.
    ///
    /// The transaction is not signed, so the node cannot submit it. It is refused with the errors that the
    /// ledger would give.
    PreviewStake = POST "/v1/stake/preview" -> StakePreview in Validators
        .json_body::<StakePreviewRequest>()
        .errors(&[ApiBadRequest, TxInsufficientBalance, TxZeroAmount, StakingNotOperator])
        .errors(&[StakingNotBonded, StakingChangeTooSmall, StakingBelowMinBond, StakingTooManyUnbonding]);

    /// Protocol version, coming upgrade, pause and guardian.
    GetGovernance = GET "/v1/governance" -> Governance in Governance;

    /// The members of the chain, whether others may use it, and its treasury.
    ListMembers = GET "/v1/members" -> MemberList in Governance;

    /// The names that members have given to models.
    ListListings = GET "/v1/listings" -> ListingList in Files
        .parameter(limit())
        .parameter(from_listing())
        .errors(&[ApiBadRequest, ListingUnknown]);

    /// Proposals, newest first.
    ListProposals = GET "/v1/proposals" -> ProposalList in Governance;

    /// A proposal with its votes.
    GetProposal = GET "/v1/proposals/{id}" -> ProposalDetails in Governance
        .parameter(proposal_id())
        .errors(&[GovUnknown]);

    /// Balance and nonces of an account.
    ///
    /// An address without an account has balance 0.
    GetAccount = GET "/v1/accounts/{address}" -> Account in Transactions
        .parameter(in_path::<wire::Address>("address"))
        .errors(&[AccountMalformed]);

    /// An account with the proof of its nonce and balance.
    ///
    /// It shows the state before the newest block. A node that has just started waits a few seconds
    /// for its first block.
    GetAccountProof = GET "/v1/accounts/{address}/proof" -> StateProof in Transactions
        .see("transactions.md#state-proofs", "How to verify a state proof")
        .parameter(in_path::<wire::Address>("address"))
        .errors(&[AccountMalformed, ApiNotReady]);

    /// Transactions of an account, newest first.
    ///
    /// Lists the committed transactions that the account signed, or that changed its balance other
    /// than by a fee. Transactions in pruned blocks are left out. If the node cannot list all the
    /// others, the request fails. A page can be shorter than the limit, so continue until `after`
    /// is null.
    ListAccountTransactions = GET "/v1/accounts/{address}/txs"
        -> AccountTransactionList in Transactions
        .parameter(in_path::<wire::Address>("address"))
        .parameter(limit())
        .parameter(after("Only transactions before this one"))
        .errors(&[AccountMalformed, ApiBadRequest, TxUnknown, Internal, CheckSync]);

    /// Earnings and slashes of an account by day, oldest first.
    ///
    /// What it has earned or lost as an operator, and what it has received as a payout
    /// address. A node keeps these sums for 800 days, also if it prunes their blocks. A page has up to 1,000 rows.
    ListEarnings = GET "/v1/accounts/{address}/earnings" -> EarningList in Validators
        .parameter(in_path::<wire::Address>("address"))
        .parameter(number("from_ms", "A time on the first day, in milliseconds since 1970."))
        .parameter(after("Only the rows of that day after this one"))
        .errors(&[AccountMalformed, ApiBadRequest, Internal, CheckSync]);

    /// Submit a signed transaction.
    ///
    /// If you get no response, send the same bytes again: a transaction is never executed twice.
    /// Before you submit a job, upload its model and its input. Transactions of validators have
    /// further error codes, which begin with staking, gov, report or evidence.
    SubmitTransaction = POST "/v1/tx" -> TransactionId in Transactions
        .see("transactions.md", "Encoding of transactions")
        .bytes_body("A signed transaction, at most 32 KiB.")
        .status(200, "The node knows it already: it is pending or included.")
        .parameter(on_shortage())
        .errors(&[ApiBadRequest, JobNoValidators])
        .status(202, "It waits for a block. Only `GET /v1/tx/{id}` says whether it is included.")
        .errors(TX_REFUSED)
        .errors(&[TxMalformed, JobUnknown, BlockPruned, MempoolSignerFull])
        .errors(&[Internal, MempoolFull, NodeStopping]);

    /// The events that a signed transaction would cause now.
    ///
    /// It is refused with the same errors as when it is submitted.
    SimulateTransaction = POST "/v1/tx/simulate" -> Simulation in Transactions
        .bytes_body("A signed transaction, at most 32 KiB.")
        .errors(TX_REFUSED)
        .errors(&[TxMalformed, JobUnknown, BlockPruned]);

    /// Status of a transaction.
    ///
    /// A whole id that the node does not know gives 200 with the status `unknown`. A prefix finds
    /// only included transactions.
    GetTransaction = GET "/v1/tx/{id}" -> Transaction in Transactions
        .parameter(id_prefix())
        .errors(&[TxUnknown, IdAmbiguous, Internal]);

    /// Jobs, newest first.
    ///
    /// A page can be shorter than the limit, so continue until `after` is null.
    ListJobs = GET "/v1/jobs" -> JobList in Jobs
        .parameter(limit())
        .parameter(after("Only jobs before this one"))
        .parameter(job_status())
        .errors(&[ApiBadRequest, Internal]);

    /// Submit a job together with its small input.
    ///
    /// The manifest and the input may have up to 64 KiB together. Upload the model first. The node
    /// stores the input and sends it to the validators. Retrying is safe, and restores the input if
    /// the node crashed in the two seconds before it was saved.
    SubmitJob = POST "/v1/jobs" -> TransactionId in Jobs
        .see("transactions.md", "Encoding of transactions and manifests")
        .json_body::<JobSubmission>()
        .status(200, "The node knows the transaction already: it is pending or included.")
        .status(202, "The transaction waits for a block.")
        .parameter(on_shortage())
        .errors(&[JobNoValidators])
        .errors(TX_REFUSED)
        .errors(&[ApiBadRequest, ApiBodyTooLarge, TxMalformed, BlobDigest, ModelRefused])
        .errors(&[BlockPruned, MempoolSignerFull, Internal, MempoolFull, NodeStopping])
        .errors(&[ApiOverloaded]);

    /// Price of a job with given limits.
    ///
    /// The price is computed from the limits. The model is not run.
    EstimateJobPrice = POST "/v1/jobs/estimate" -> JobPrice in Jobs
        .json_body::<PriceRequest>()
        .errors(&[ApiBadRequest]);

    /// A job with its validators and payments.
    ///
    /// Returns 404 until a block includes the job, and again after the node has pruned the job's
    /// blocks.
    GetJob = GET "/v1/jobs/{id}" -> Job in Jobs
        .parameter(id_prefix())
        .errors(&[JobUnknown, BlockPruned, IdAmbiguous, Internal, CheckSync]);

    /// All events of a job so far.
    ListJobEvents = GET "/v1/jobs/{id}/events" -> JobEvents in Jobs
        .parameter(id_prefix())
        .errors(&[JobUnknown, BlockPruned, IdAmbiguous, Internal]);

    /// The statement of a job that is final, or has ended without a result.
    ///
    /// The statement and its path are the core of the job's proof. They are certified by the header
    /// of the next block, so the request may wait a few seconds for that block.
    GetStatement = GET "/v1/jobs/{id}/statement" -> CertifiedStatement in Jobs
        .see("transactions.md#statements", "How to verify a statement")
        .parameter(id_prefix())
        .errors(&[JobUnknown, BlockPruned, JobNotDecided])
        .errors(&[IdAmbiguous, Internal, CheckSync]);

    /// The output of a job.
    ///
    /// Only the job's client can download the output. It may ask any node, which forwards the
    /// client's signed grant to the validators that ran the job. Verify the output against the
    /// result root in the job's statement.
    GetOutput = GET "/v1/jobs/{id}/output" in Jobs
        .see("transactions.md#result", "Encoding of outputs")
        .parameter(in_path::<wire::Hash>("id"))
        .parameter(output_grant())
        .bytes()
        .errors(&[AuthRequired, AuthForm, AuthExpired, AuthBadSignature, AuthRole])
        .errors(&[JobUnknown, BlobMissing, ApiOverloaded]);

    /// Upload a chunk of a model or input.
    ///
    /// With `model`, a chunk that the node lacks does not count against the rate limit or the
    /// account's quota, and is kept as long as that model is registered. The manifest must have been
    /// sent with the same `model` since the node started; otherwise the error is `blob.missing`.
    PutChunk = PUT "/v1/blobs/{sha256}" in Files
        .must_be_signed()
        .parameter(in_path::<wire::Hash>("sha256"))
        .parameter(registered_model())
        .bytes_body("256 KiB of a file, or less at its end.")
        .status(201, "Stored.")
        .errors(UNAUTHORIZED)
        .errors(&[ApiBadRequest, AuthRole, BlobDigest, BlobQuota, StorageFailed, Internal])
        .errors(&[BlobNoSpace, BlobMissing, ModelNotRegistered, MemberRequired]);

    /// Download a chunk of a model.
    ///
    /// `GET /v1/models/{root}` has the size and SHA-256 of a model. No other file is served by its
    /// hash, not even to the account that has uploaded it. If only members may use the chain, every
    /// request is refused, whoever has signed it.
    GetChunk = GET "/v1/blobs/{sha256}" in Files
        .parameter(in_path::<wire::Hash>("sha256"))
        .parameter(chunk_offset())
        .bytes()
        .status(200, "At most 256 KiB.")
        .errors(&[ApiBadRequest, ModelPrivate, BlobMissing]);

    /// Upload a manifest, and assemble its file from the uploaded chunks.
    ///
    /// Send the manifest, upload the chunks that are missing, and repeat until none is missing. A
    /// chunk that occurs several times in the file must be uploaded once for each occurrence.
    /// Chunks are kept for an hour, also across a restart of the node. While the node verifies a
    /// large file, the answer is `blob.assembling`. For a model above 8 MiB, register it first and
    /// add `model`.
    PutManifest = POST "/v1/blobs/manifests" -> ManifestResult in Files
        .see("transactions.md#manifests", "Encoding of manifests")
        .must_be_signed()
        .parameter(registered_model())
        .bytes_body("The manifest of a model, at most 2304 KiB, or of an input, at most 320 KiB.")
        .errors(UNAUTHORIZED)
        .errors(&[AuthRole, BlobMissing, ApiBodyTooLarge, ModelRefused, BlobQuota, StorageFailed])
        .errors(&[Internal, BlobNoSpace, ApiOverloaded, BlobAssembling, ApiBadRequest])
        .errors(&[ModelNotRegistered, MemberRequired]);

    /// Models that this node stores.
    ListModels = GET "/v1/models" -> ModelList in Files
        .parameter(limit())
        .parameter(after("Only models after this root"))
        .errors(&[ApiBadRequest]);

    /// A model with its inputs and outputs.
    GetModel = GET "/v1/models/{root}" -> ModelDetails in Files
        .parameter(in_path::<wire::Hash>("root"))
        .link("file", "getChunk", "sha256")
        .errors(&[ModelUnknown]);

    /// The deposits and the holders of a model.
    ///
    /// This succeeds for any root, even if the model is not registered or this node does not store it.
    GetRegistryEntry = GET "/v1/registry/{root}" -> RegistryEntry in Files
        .parameter(in_path::<wire::Hash>("root"))
        .parameter(depositor())
        .errors(&[ModelUnknown, AccountMalformed]);

    /// The registry: all models on which somebody has a deposit.
    ListRegistry = GET "/v1/registry" -> Registry in Files
        .parameter(limit())
        .parameter(after("Only models after this root"))
        .parameter(depositor())
        .errors(&[ApiBadRequest, AccountMalformed]);

    /// All accepted evidence of double signing.
    ListEvidence = GET "/v1/evidence" -> EvidenceList in Validators
        .errors(&[Internal]);

    /// A piece of evidence.
    GetEvidence = GET "/v1/evidence/{id}" -> EvidenceItem in Validators
        .parameter(id_prefix())
        .errors(&[EvidenceUnknown, IdAmbiguous, Internal]);

    /// The two messages that contradict each other.
    GetEvidenceMessages = GET "/v1/evidence/{id}/raw" -> EvidenceMessages in Validators
        .parameter(id_prefix())
        .errors(&[EvidenceUnknown, BlobMissing, IdAmbiguous, Internal]);

    /// All slashes.
    ListSlashes = GET "/v1/slashes" -> SlashList in Validators
        .errors(&[Internal]);

    /// Peers and validators that this node is connected to.
    GetNetwork = GET "/v1/network" -> Network in Node;

    /// Isolation of jobs on this node, and how runs ended.
    GetSandbox = GET "/v1/sandbox" -> Sandbox in Node;

    /// Connected and banned peers.
    ///
    /// Only requests that are signed by one of the node's `api.auditors` get addresses.
    ListPeers = GET "/v1/peers" -> PeerList in Node
        .may_be_signed();

    /// Size, root and gaps of this node's audit log.
    GetAuditCheckpoint = GET "/v1/audit/checkpoint" -> AuditCheckpoint in Node;

    /// Newest anchors and gaps of the audit logs of all validators.
    ///
    /// A log that does not begin with the records of its anchor was cut or rewritten.
    ListAuditAnchors = GET "/v1/audit/anchors" -> AuditAnchors in Node;

    /// Records of this node's audit log, oldest first.
    ListAuditRecords = GET "/v1/audit/records" -> AuditRecords in Node
        .parameter(limit())
        .parameter(number("after", "Only records after this index: `after` of the previous page."))
        .errors(&[ApiBadRequest, Internal]);

    /// Proof that the audit log has a record.
    GetAuditProof = GET "/v1/audit/proof" -> AuditProof in Node
        .parameter(required(number("record", "Index of the record.")))
        .errors(&[ApiBadRequest, AuditUnknown, Internal]);

    /// Stream of the chain's events.
    StreamEvents = GET "/v1/events" in Events
        .see("events.md", "All events, and limits of the stream")
        .parameter(topics())
        .parameter(client())
        .parameter(last_event_id())
        .event_stream()
        .errors(&[ApiBadRequest, AuthRole, Internal]);

    /// Get 10 PAL on a local chain.
    RequestFaucet = POST "/v1/faucet" -> Payment in Transactions
        .link("transaction", "getTransaction", "id")
        .json_body::<FaucetRequest>()
        .status(202, "The payment waits for a block.")
        .errors(TX_REFUSED)
        .errors(&[ApiBadRequest, FaucetLocalOnly, Internal, MempoolFull, NodeStopping])
        .errors(&[FaucetEmpty]);

    /// Liveness: whether all parts of the node respond.
    GetLiveness = GET "/livez" -> Liveness in Health
        .status(200, "OK")
        .status(503, "A check fails.");

    /// The same as `/livez`.
    GetHealth = GET "/healthz" -> Liveness in Health
        .status(200, "OK")
        .status(503, "A check fails.");

    /// Readiness: whether the node is in sync.
    GetReadiness = GET "/readyz" -> Readiness in Health
        .status(200, "OK")
        .status(503, "A check fails.");
}
