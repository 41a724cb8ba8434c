//! The route that returns the output of a job to whoever shows its client's grant.

use std::sync::Arc;

use palisade_actors::node::OutputError;
use palisade_api::delivery::OUTPUT_GRANT_HEADER;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::JobId;
use palisade_protocol::output_grant::{GrantError, OutputGrant};

use crate::server::api_state::ApiState;
use crate::server::limits::connections::OUTPUTS;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

const GRANT_HINT: &str = "Send the header Palisade-Output-Grant with a grant for this job, signed \
    by its client, as `palisade job watch` does.";

/// `GET /v1/jobs/{id}/output`: the output blob of the final answer.
pub(crate) async fn output(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let id: JobId = request.parse_param(0, ErrorCode::JobUnknown)?;
    let grant = parse_grant(request.output_grant.as_deref(), &id)?;
    let output = shared.node.find_output(grant).await.map_err(output_problem)?;
    // The memory is reserved after the grant is accepted, so strangers cannot hold it, and before
    // the download fills it.
    if let Some(connection) = &request.connection {
        let bytes = usize::try_from(output.bytes()).unwrap_or(usize::MAX);
        connection.reserve(OUTPUTS, bytes).await?;
    }
    output.download().await.map(ApiResponse::Bytes).map_err(output_problem)
}

fn parse_grant(header: Option<&str>, job: &JobId) -> Result<OutputGrant, Problem> {
    let problem =
        |code, text| Problem::new(code, format!("{OUTPUT_GRANT_HEADER} {text}")).hint(GRANT_HINT);
    let header = header.ok_or_else(|| problem(ErrorCode::AuthRequired, "is missing"))?;
    let grant = hex::decode(header).ok().and_then(|bytes| decode_canonical(&bytes).ok());
    let grant: OutputGrant =
        grant.ok_or_else(|| problem(ErrorCode::AuthForm, "is not a grant in hex"))?;
    // Only the grant is passed on, so the response could otherwise be the output of a job that the
    // path does not name.
    if grant.job != *job {
        return Err(problem(ErrorCode::AuthRole, "is for another job"));
    }
    Ok(grant)
}

fn output_problem(error: OutputError) -> Problem {
    let (code, hint) = match error {
        OutputError::Grant(GrantError::Time) => (ErrorCode::AuthExpired, "Sign a new grant."),
        OutputError::Grant(GrantError::Signature) => (ErrorCode::AuthBadSignature, GRANT_HINT),
        OutputError::NotClient => {
            (ErrorCode::AuthRole, "Select the key of the job's client with --key.")
        }
        OutputError::NotFinal | OutputError::NoOutput => {
            (ErrorCode::BlobMissing, "`palisade job show` shows the state of the job.")
        }
        OutputError::Missing => (
            ErrorCode::BlobMissing,
            "Validators keep an output for a day, unless configured otherwise.",
        ),
        OutputError::Unreachable => (ErrorCode::ApiOverloaded, "Try again, or ask another node."),
    };
    Problem::new(code, error).hint(hint)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::codec::encode;
    use palisade_protocol::digest::{ChainId, Digest};
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::TimeMs;

    use super::*;

    #[test]
    fn the_header_must_be_a_grant_for_the_job_of_the_path() {
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let job = JobId(Digest([1; 32]));
        let grant = OutputGrant::sign(&ChainId::ZERO, job, TimeMs(1), &key);
        let header = hex::encode(encode(&grant));
        let parse = |header, job| parse_grant(header, &job).map_err(|problem| problem.code);
        assert_eq!(parse(Some(&header), job), Ok(grant));
        assert_eq!(parse(None, job), Err(ErrorCode::AuthRequired));
        assert_eq!(parse(Some(&header[2..]), job), Err(ErrorCode::AuthForm));
        assert_eq!(parse(Some(&header), JobId::ZERO), Err(ErrorCode::AuthRole));
    }
}
