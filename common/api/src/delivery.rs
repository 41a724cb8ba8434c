//! How a job and its small input reach a node, and how a client asks for an output.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{ErrorCode, Problem, wire};

/// The request header of `GET /v1/jobs/{id}/output`. Its value is the client's
/// `palisade_protocol::output_grant::OutputGrant` in hex.
pub const OUTPUT_GRANT_HEADER: &str = "Palisade-Output-Grant";

/// What a node does with a new job while too few validators can run it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnShortage {
    /// It answers with `job.no_validators`, so nothing is paid. This is the default.
    Refuse,
    /// It accepts the job, which waits in the queue until it starts or expires.
    Wait,
}

impl OnShortage {
    /// Its name in the query of `POST /v1/tx` and `POST /v1/jobs`.
    pub const PARAMETER: &str = "on_shortage";

    /// The query that asks for this, with its question mark.
    #[must_use]
    pub const fn query(self) -> &'static str {
        match self {
            Self::Refuse => "",
            Self::Wait => "?on_shortage=wait",
        }
    }
}

impl FromStr for OnShortage {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        match text {
            "refuse" => Ok(Self::Refuse),
            "wait" => Ok(Self::Wait),
            _ => Err(Problem::new(ErrorCode::ApiBadRequest, "?on_shortage is refuse or wait")),
        }
    }
}

/// A job together with its input.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobSubmission {
    /// The signed transaction that submits the job.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub tx: Vec<u8>,
    /// The manifest of the input.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub manifest: Vec<u8>,
    /// The input bundle, which begins with the job secret.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub input: Vec<u8>,
}

/// Omits the input, which is private.
impl fmt::Debug for JobSubmission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobSubmission").finish_non_exhaustive()
    }
}
