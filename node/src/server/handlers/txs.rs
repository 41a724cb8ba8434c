//! Routes to submit, simulate and look up transactions.

use std::sync::Arc;

use palisade_actors::blob_fetch::SmallInputError;
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::node::{SubmitError, SubmitJobError};
use palisade_api::delivery::{JobSubmission, OnShortage};
use palisade_api::events::EventFields;
use palisade_api::id_prefix::{IdRange, LISTED_MAX, unique_match};
use palisade_api::txs::{
    Heights, Simulation, SimulationSchema, Transaction, TransactionId, TransactionIdSchema,
    TransactionResult, TransactionSchema, TransactionStatus,
};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, ChainId, Digest, JobId, TxId};
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{Tx, TxBody};
use palisade_storage::chain_index::IndexedTx;

use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::access::authorization::check_member;
use crate::server::api_state::ApiState;
use crate::server::health::sync_state::SyncReport;
use crate::server::request::ApiRequest;
use crate::server::response::DocumentReply;

pub(super) fn decode_tx(body: &[u8]) -> Result<Signed<Tx>, Problem> {
    Signed::<Tx>::from_bytes(body)
        .map_err(|error| Problem::new(ErrorCode::parse(error.code()), error))
}

async fn verify_tx(shared: &Arc<ApiState>, signed: Signed<Tx>) -> Result<Verified<Tx>, Problem> {
    let chain = shared.chain.id;
    let verified = run_blocking(move || signed.verify(&chain)).await;
    verified
        .map_err(|_| Problem::new(ErrorCode::TxBadSignature, "wrong signing key or wrong chain"))
}

/// `POST /v1/tx`: hands a signed transaction to the mempool. If it submits a job, the input must be
/// stored on this node already. The model need not be, because validators hold it.
pub(crate) async fn submit(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<DocumentReply<TransactionId>, Problem> {
    let signed = decode_tx(&request.body)?;
    if let TxBody::SubmitJob(submit) = &signed.message.body {
        // The signer is not verified yet. That is enough to refuse, and the mempool verifies what
        // passes.
        check_member(signed.message.signer.address(), &shared)?;
        check_validators(&shared, &request, &signed).await?;
        if is_new_and_valid(&shared, &signed).await? {
            check_input_stored(&shared, submit.spec.input_root())?;
        }
    }
    submit_to_mempool(&shared, signed).await
}

/// `POST /v1/jobs`: as [`submit`], for a job whose small input comes with it.
pub(crate) async fn submit_job(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<DocumentReply<TransactionId>, Problem> {
    let JobSubmission { tx, manifest, input } = request.json()?;
    let signed = decode_tx(&tx)?;
    let id = signed.tx_id(&shared.chain.id);
    let account = signed.message.signer.address();
    check_member(account, &shared)?;
    check_validators(&shared, &request, &signed).await?;
    let result = shared.node.submit_job(signed, manifest, input).await.map_err(job_problem)?;
    admission_reply(&shared, id, account, result).await
}

/// Refuses a job that too few validators could run, unless its sender wants it to wait for them.
async fn check_validators(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
    signed: &Signed<Tx>,
) -> Result<(), Problem> {
    let policy = request.query.get(OnShortage::PARAMETER).map(|text| text.parse()).transpose()?;
    let TxBody::SubmitJob(submit) = &signed.message.body else { return Ok(()) };
    if policy == Some(OnShortage::Wait) {
        return Ok(());
    }
    let snapshot = shared.snapshot();
    let sync = SyncReport::new(shared, &snapshot);
    match shared.validator_shortage(&snapshot, &sync, Some(&submit.spec.model_root())) {
        // Refusing one that is pending or included would make its client believe that it has not paid.
        Some(missing) if is_new_and_valid(shared, signed).await? => {
            Err(Problem::new(ErrorCode::JobNoValidators, missing))
        }
        _ => Ok(()),
    }
}

fn job_problem(error: SubmitJobError) -> Problem {
    let (code, hint) = match &error {
        SubmitJobError::Submit(error) => return submit_problem(error),
        SubmitJobError::NoCapacity => return Problem::new(ErrorCode::ApiOverloaded, error),
        SubmitJobError::NotAJob => (ErrorCode::ApiBadRequest, "Send it with POST /v1/tx."),
        SubmitJobError::Input(SmallInputError::TooLong(_)) => (
            ErrorCode::ApiBodyTooLarge,
            "Upload the input with POST /v1/blobs/manifests, then send the job with POST /v1/tx.",
        ),
        SubmitJobError::Input(SmallInputError::Manifest(_)) => {
            (ErrorCode::ModelRefused, "Send the canonical encoding of a valid input manifest.")
        }
        SubmitJobError::Input(SmallInputError::NotOfJob | SmallInputError::Proof) => (
            ErrorCode::BlobDigest,
            "Compute `input` and `input_proof` from the bytes that you send.",
        ),
    };
    Problem::new(code, error).hint(hint)
}

fn submit_problem(error: &SubmitError) -> Problem {
    Problem::new(ErrorCode::parse(error.code()), error)
}

/// Whether this node's own conditions apply to a job. They do not if the ledger refuses it, for
/// which the mempool reports the reason, or if it is pending: a client that got no response may
/// resend it to a node that has it only from gossip.
async fn is_new_and_valid(shared: &Arc<ApiState>, signed: &Signed<Tx>) -> Result<bool, Problem> {
    if is_pending(shared, signed).await {
        return Ok(false);
    }
    let tx = verify_tx(shared, signed.clone()).await?;
    let state = shared.snapshot().state.clone();
    Ok(run_blocking(move || state.admit(&tx).is_ok()).await)
}

async fn is_pending(shared: &ApiState, signed: &Signed<Tx>) -> bool {
    let pending = shared.node.pending_tx(signed.tx_id(&shared.chain.id));
    pending.await.is_ok_and(|tx| tx.is_some())
}

fn check_input_stored(shared: &ApiState, root: Digest) -> Result<(), Problem> {
    // Renewing keeps other uploads from evicting the input before a block has pinned it.
    if shared.node.storage().blobs().renew_input(root) {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::JobBlobMissing, format!("{root} is missing or incomplete")))
}

/// Hands a transaction to the mempool. A transaction that is already pending or included counts as
/// accepted, so that a client can retry after a lost response.
pub(crate) async fn submit_to_mempool(
    shared: &ApiState,
    signed: Signed<Tx>,
) -> Result<DocumentReply<TransactionId>, Problem> {
    let id = signed.tx_id(&shared.chain.id);
    let account = signed.message.signer.address();
    let result = shared.node.submit(signed).await.map_err(|error| submit_problem(&error))?;
    admission_reply(shared, id, account, result).await
}

async fn admission_reply(
    shared: &ApiState,
    id: TxId,
    account: Address,
    result: AdmissionResult,
) -> Result<DocumentReply<TransactionId>, Problem> {
    let document = |id| TransactionId { schema: TransactionIdSchema, id };
    match result {
        AdmissionResult::Admitted(id) => {
            // Only a new transaction earns credits. One that is known pays no second fee.
            shared.rate_limits.credit_account(account);
            Ok(DocumentReply::Accepted(document(id)))
        }
        AdmissionResult::Known(id) => Ok(DocumentReply::Ok(document(id))),
        // The nonce may have been used by this very transaction. An error would make its client
        // believe that it has not paid.
        AdmissionResult::Refused { code, .. }
            if ErrorCode::parse(code) == ErrorCode::TxStaleNonce
                && find_included(shared, &id).await?.is_some() =>
        {
            Ok(DocumentReply::Ok(document(id)))
        }
        AdmissionResult::Refused { code, detail } => {
            Err(Problem::new(ErrorCode::parse(code), detail))
        }
    }
}

/// `POST /v1/tx/simulate`: the events that a transaction would cause now, without submitting it.
pub(crate) async fn simulate(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<Simulation, Problem> {
    let tx = verify_tx(&shared, decode_tx(&request.body)?).await?;
    let state = shared.snapshot().state.clone();
    let id = tx.tx_id(&shared.chain.id);
    let events = run_blocking(move || state.simulate(&tx))
        .await
        .map_err(|error| Problem::new(ErrorCode::parse(error.code()), &error))?;
    let events = events.iter().map(EventFields::from).collect();
    Ok(Simulation { schema: SimulationSchema, id, events })
}

/// Parses a full transaction id, or finds the only included transaction with this id prefix.
fn find_tx_id(shared: &ApiState, text: &str) -> Result<TxId, Problem> {
    let range = IdRange::parse(text, ErrorCode::TxUnknown)?;
    if range.is_single() {
        return Ok(TxId(range.first));
    }
    let first = TxId(range.first);
    let last = TxId(range.last);
    let index = shared.history.index();
    // Fetch one extra match, so that the error for an ambiguous prefix can say that there are more.
    let matches = index.txs_between(&first, &last, LISTED_MAX + 1).map_err(index_problem)?;
    unique_match(text, matches)?.ok_or_else(|| {
        let problem = shared
            .history
            .not_indexed(ErrorCode::TxUnknown, format!("an id that begins with {text}"));
        let hint = format!("Pending transactions are found only by the whole id. {}", problem.hint);
        problem.hint(hint)
    })
}

/// `GET /v1/tx/{id}`: status of a transaction, by its id or, once it is included, a prefix of it.
/// An unknown full id gets 200 with the status `unknown`; a prefix without a match gets 404.
pub(crate) async fn show(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<Transaction, Problem> {
    let id = find_tx_id(&shared, request.path_param(0))?;
    // Read before the look-up, so that it covers no block that is indexed afterwards.
    let through = shared.history.indexed_height();
    let mut included = shared.history.index().tx(&id).map_err(index_problem)?;
    if included.is_none() {
        if let Ok(Some(tx)) = shared.node.pending_tx(id).await {
            let job = submitted_job(&shared.chain.id, tx.message());
            return Ok(describe(id, TransactionStatus::Pending, None, job));
        }
        // A block may have taken it from the mempool since the first look at the index.
        included = find_included(&shared, &id).await?;
    }
    let Some(tx) = included else {
        let from = shared.history.index().complete_from(shared.history.first_height());
        let covers = Some(Heights { from: from.map_err(index_problem)?, through });
        return Ok(Transaction { covers, ..describe(id, TransactionStatus::Unknown, None, None) });
    };
    // A failed transaction is in a block, but has created no job.
    let job = match tx.failure {
        Some(_) => None,
        None => included_job(&shared, id).await,
    };
    Ok(describe(id, TransactionStatus::Included, Some(&tx), job))
}

fn describe(
    id: TxId,
    status: TransactionStatus,
    tx: Option<&IndexedTx>,
    job: Option<JobId>,
) -> Transaction {
    Transaction {
        schema: TransactionSchema,
        id,
        status,
        height: tx.map(|tx| tx.height),
        index: tx.map(|tx| tx.index),
        result: tx.map(result_of),
        job,
        covers: None,
    }
}

/// The id of the job that an included transaction has submitted, if any.
async fn included_job(shared: &ApiState, id: TxId) -> Option<JobId> {
    let history = shared.history.clone();
    let bytes = run_blocking(move || history.tx_bytes(&id)).await?;
    submitted_job(&shared.chain.id, &decode_tx(&bytes).ok()?.message)
}

/// The id of the job that `tx` submits; `None` for other kinds of transactions.
fn submitted_job(chain: &ChainId, tx: &Tx) -> Option<JobId> {
    let TxBody::SubmitJob(submit) = &tx.body else {
        return None;
    };
    let client = tx.signer.address();
    Some(submit.spec.job_id(chain, &client, tx.nonce))
}

/// Looks up a transaction in the chain index, after waiting for the index to reach the newest
/// height. The wait is needed because a transaction leaves the mempool before it is indexed.
async fn find_included(shared: &ApiState, id: &TxId) -> Result<Option<IndexedTx>, Problem> {
    let newest = shared.snapshot().height;
    shared.history.wait_until_indexed(newest).await;
    shared.history.index().tx(id).map_err(index_problem)
}

/// The result of an included transaction.
fn result_of(tx: &IndexedTx) -> TransactionResult {
    match &tx.failure {
        None => TransactionResult::Applied,
        Some(failure) => TransactionResult::Failed {
            code: ErrorCode::parse(&failure.code),
            detail: failure.detail.clone(),
        },
    }
}
