//! The output of a job. Until the job is disputed, only its parties may read it.

use std::sync::Arc;
use std::time::Duration;

use ledger::jobs::JobHead;
use protocol::digest::{Digest, JobId};
use protocol::events::Event;
use protocol::signed::Signed;
use protocol::tx::{RevealedOutput, Tx, TxBody};
use storage::chain_index::IndexedJob;
use tokio::time::{sleep, timeout};

use super::api_state::ApiState;
use super::jobs::{find_job_id, no_record};
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use super::roles::Caller;
use crate::panic::run_blocking;
use crate::problem::Problem;

/// How long a request waits for the output blob. A node that did not run the job starts to fetch the blob when the
/// job ends, which is also when clients ask for it.
const FETCH_TIME_MAX: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `GET /v1/jobs/{id}/output`: the output blob of the agreed result.
pub(crate) async fn output(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let id = find_job_id(&shared, request.path_param(0))?;
    let history = shared.history.job(&id)?;
    let snapshot = shared.snapshot();
    let head = snapshot.state.jobs.get(&id);
    let head = head.ok_or_else(|| no_record(&id, &history, &snapshot.state))?;
    check_access(&request.caller, &id, head, &history)?;
    let missing = || Problem::new("blob.missing", format!("job {id} has no output here"));
    let agreed_root = head.answer.ok_or_else(missing)?.result_root;
    let reveals: Vec<_> = history
        .events
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Revealed {
                result_root, tx, ..
            } if *result_root == agreed_root => Some(*tx),
            _ => None,
        })
        .collect();
    let mut blobs = Vec::new();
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
            RevealedOutput::Blob { sha256, .. } => blobs.push(sha256),
            RevealedOutput::Code(_) => {}
        }
    }
    if blobs.is_empty() {
        return Err(missing());
    }
    let blob = timeout(FETCH_TIME_MAX, stored_output(&shared, &blobs, agreed_root)).await;
    blob.map(ApiResponse::Bytes).map_err(|_| missing())
}

/// Waits until one of these blobs is stored and has the agreed result.
async fn stored_output(shared: &ApiState, blobs: &[Digest], agreed_root: Digest) -> Vec<u8> {
    loop {
        for sha256 in blobs {
            if let Ok(blob) = shared.node.output(*sha256, agreed_root).await {
                return blob;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Rejects callers that are no party to a job. The output of a disputed job is public, so that
/// everybody can check who was wrong. The error does not depend on whether this node has the output.
fn check_access(
    caller: &Caller,
    id: &JobId,
    head: &JobHead,
    history: &IndexedJob,
) -> Result<(), Problem> {
    let mut events = history.events.iter();
    let is_public = events.any(|entry| matches!(entry.event, Event::Escalated { .. }));
    let is_client = |account| account == head.client || account == head.payer;
    let has_seat = |key| head.seats.iter().any(|seat| seat.session_pk == key);
    if is_public
        || caller.sees_all()
        || caller.account().is_some_and(is_client)
        || caller.key.is_some_and(has_seat)
    {
        return Ok(());
    }
    let text = format!("not a party to job {id}");
    if caller.key.is_none() {
        return Err(Problem::new("auth.required", text));
    }
    Err(Problem::new("auth.role", text)
        .hint("Only its client and payer read it: name that key with --key."))
}

#[cfg(test)]
mod tests {
    use ledger::jobs::{Phase, SeatHolder};
    use protocol::digest::{Digest, ValidatorId};
    use protocol::keys::SecretKey;
    use protocol::units::Height;
    use storage::chain_index::{EventId, IndexedEvent};

    use super::*;
    use crate::api::roles::Role;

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
            seats: vec![SeatHolder {
                validator: ValidatorId::ZERO,
                session_pk: holder,
            }],
        };
        let mut history = IndexedJob::default();
        let id = JobId::ZERO;
        let code = |role, key, history: &IndexedJob| {
            let access = check_access(&Caller::new([role], key), &id, &head, history);
            access.err().map(|problem| problem.code)
        };
        for party in [client, payer, holder] {
            assert_eq!(code(Role::Client, Some(party), &history), None);
        }
        assert_eq!(code(Role::Auditor, Some(other), &history), None);
        let refused = [
            (Role::Client, Some(other), "auth.role"),
            (Role::Anyone, None, "auth.required"),
        ];
        for (role, key, expected) in refused {
            assert_eq!(code(role, key, &history).as_deref(), Some(expected));
        }
        let event = Event::Escalated {
            job: id,
            attempt: 0,
            first_seat: 1,
            voters: Vec::new(),
        };
        let height = Height(5);
        let id = EventId { height, index: 0 };
        history.events.push(IndexedEvent { id, event });
        for (role, key, _) in refused {
            assert_eq!(code(role, key, &history), None);
        }
    }
}
