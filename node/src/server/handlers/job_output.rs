//! The route that returns the output of a job.
//!
//! Validators publish their results in `RevealResult` transactions, which contain either the output
//! or, if it is large, the hash of its blob. The route finds the reveals of the agreed result and
//! takes the output from them. Only the parties to the job (its client, its payer and the members
//! of its committee), auditors and the operator may use the route, unless the job was escalated
//! to the whole validator set. This keeps only large outputs private: an output of up to 4 KiB is
//! part of a block, which everybody can read.

use std::sync::Arc;
use std::time::Duration;

use api::{ErrorCode, Problem};
use ledger::jobs::JobHead;
use protocol::digest::{Digest, JobId};
use protocol::events::Event;
use protocol::signed::Signed;
use protocol::tx::{RevealedOutput, Tx, TxBody};
use storage::chain_index::IndexedJob;
use tokio::time::{sleep, timeout};

use super::jobs::{find_job_id, no_record};
use crate::panic::run_blocking;
use crate::server::access::roles::Caller;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// How long a request waits for the output blob. The node that submitted the job starts to fetch
/// the blob only when the job ends, which is also when clients ask for it. The wait is shorter
/// than the handler timeout of `dispatch`, so that it ends with `blob.missing`.
const FETCH_TIME_MAX: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `GET /v1/jobs/{id}/output`: the output blob of the agreed result.
pub(crate) async fn output(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let id = find_job_id(&shared, request.path_param(0))?;
    let indexed = shared.history.job(&id)?;
    let snapshot = shared.snapshot();
    let head = snapshot.state.jobs.get(&id);
    let head = head.ok_or_else(|| no_record(&id, &indexed, &snapshot.state))?;
    check_access(&request.caller, &id, head, &indexed)?;
    let missing = || Problem::new(ErrorCode::BlobMissing, format!("job {id} has no output here"));
    let agreed_root = head.answer.ok_or_else(missing)?.result_root;
    let reveals: Vec<_> = indexed
        .events
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Revealed { result_root, tx, .. } if *result_root == agreed_root => Some(*tx),
            _ => None,
        })
        .collect();
    let mut blob_hashes = Vec::new();
    for tx in reveals {
        let history = shared.history.clone();
        let Some(bytes) = run_blocking(move || history.tx_bytes(&tx)).await else {
            continue;
        };
        let Ok(signed) = Signed::<Tx>::from_bytes(&bytes) else {
            continue;
        };
        let TxBody::RevealResult(reveal) = signed.message.body else {
            continue;
        };
        match reveal.output {
            RevealedOutput::Inline(blob) => return Ok(ApiResponse::Bytes(blob)),
            RevealedOutput::Blob { sha256, .. } => blob_hashes.push(sha256),
            // The run failed, so the reveal has an error code instead of an output.
            RevealedOutput::Code(_) => {}
        }
    }
    if blob_hashes.is_empty() {
        return Err(missing());
    }
    let stored = wait_for_output(&shared, &blob_hashes, agreed_root);
    let blob = timeout(FETCH_TIME_MAX, stored).await;
    blob.map(ApiResponse::Bytes).map_err(|_| missing())
}

/// Waits until one of these blobs is stored and matches the agreed result hash, and returns it.
async fn wait_for_output(shared: &ApiState, hashes: &[Digest], agreed_root: Digest) -> Vec<u8> {
    loop {
        for sha256 in hashes {
            if let Ok(blob) = shared.node.output(*sha256, agreed_root).await {
                return blob;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Rejects callers that may not read the output. The output of an escalated job is public, so that
/// everybody can check who was wrong. The error does not reveal whether this node has the output.
fn check_access(
    caller: &Caller,
    id: &JobId,
    head: &JobHead,
    indexed: &IndexedJob,
) -> Result<(), Problem> {
    let mut events = indexed.events.iter();
    let is_public = events.any(|entry| matches!(entry.event, Event::Escalated { .. }));
    let is_client_or_payer = |account| account == head.client || account == head.payer;
    let has_seat = |key| head.seats.iter().any(|seat| seat.session_pk == key);
    if is_public
        || caller.sees_all()
        || caller.account().is_some_and(is_client_or_payer)
        || caller.key.is_some_and(has_seat)
    {
        return Ok(());
    }
    let text = format!("not a party to job {id}");
    if caller.key.is_none() {
        return Err(Problem::new(ErrorCode::AuthRequired, text));
    }
    Err(Problem::new(ErrorCode::AuthRole, text)
        .hint("Select the key of the job's client or payer with --key."))
}

#[cfg(test)]
mod tests {
    use ledger::jobs::{Phase, SeatHolder};
    use protocol::digest::{Digest, ValidatorId};
    use protocol::keys::SecretKey;
    use protocol::units::Height;
    use storage::chain_index::{EventId, IndexedEvent};

    use super::*;
    use crate::server::access::roles::Role;

    #[test]
    fn only_parties_read_an_output_that_is_not_disputed() {
        let [client, payer, holder, other] =
            [1, 2, 3, 4].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap().public());
        let head = JobHead {
            version: 1,
            spec_hash: Digest::ZERO,
            client: client.address(),
            payer: payer.address(),
            phase: Phase::Settled,
            answer: None,
            attempt: 0,
            k: 1,
            submitted: Height(1),
            deadline: Height(9),
            amounts: Default::default(),
            seats: vec![SeatHolder { validator: ValidatorId::ZERO, session_pk: holder }],
        };
        let mut indexed = IndexedJob::default();
        let id = JobId::ZERO;
        let code = |role, key, indexed: &IndexedJob| {
            let access = check_access(&Caller::new([role], key), &id, &head, indexed);
            access.err().map(|problem| problem.code)
        };
        for party in [client, payer, holder] {
            assert_eq!(code(Role::Client, Some(party), &indexed), None);
        }
        assert_eq!(code(Role::Auditor, Some(other), &indexed), None);
        let refused = [
            (Role::Client, Some(other), ErrorCode::AuthRole),
            (Role::Anyone, None, ErrorCode::AuthRequired),
        ];
        for (role, key, expected) in refused {
            assert_eq!(code(role, key, &indexed), Some(expected));
        }
        let event = Event::Escalated { job: id, attempt: 0, first_seat: 1, voters: Vec::new() };
        let height = Height(5);
        let id = EventId { height, index: 0 };
        indexed.events.push(IndexedEvent { id, event });
        for (role, key, _) in refused {
            assert_eq!(code(role, key, &indexed), None);
        }
    }
}
