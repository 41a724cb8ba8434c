//! [`Protocol`]: the APIs that the gateway speaks, and the form in which their clients expect an error.

use serde::Serialize;
use utoipa::ToSchema;

use crate::error::{Code, Refusal};
use crate::response::Response;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    /// The gateway's own routes use this as well.
    OpenAi,
    Inference,
    HuggingFace,
    Cohere,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct OpenAiError {
    error: OpenAiErrorDetail,
}

#[derive(Serialize, ToSchema)]
struct OpenAiErrorDetail {
    message: String,
    r#type: &'static str,
    /// The field of the request that is at fault.
    param: Option<String>,
    /// A stable name, such as `daily_limit`.
    code: String,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct InferenceError {
    error: String,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct HuggingFaceError {
    error: String,
    /// A stable name, such as `daily_limit`.
    error_type: String,
}

#[derive(Serialize, ToSchema)]
pub(crate) struct CohereError {
    message: String,
}

impl Protocol {
    pub(crate) fn refuse(self, refusal: Refusal) -> Response {
        let (status, should_retry) = (refusal.status(), refusal.is_temporary());
        let Refusal { code, message, param, job } = refusal;
        let response = match self {
            Self::OpenAi => {
                let r#type = match status {
                    402 => "insufficient_quota",
                    429 => "rate_limit_error",
                    500.. => "server_error",
                    _ => "invalid_request_error",
                };
                let error =
                    OpenAiErrorDetail { message, r#type, param, code: code.name().to_owned() };
                Response::json(&OpenAiError { error })
            }
            Self::Inference => Response::json(&InferenceError { error: message }),
            Self::HuggingFace => Response::json(&HuggingFaceError {
                error: message,
                error_type: code.name().to_owned(),
            }),
            Self::Cohere => Response::json(&CohereError { message }),
        };
        let response =
            response.with_status(status).of_jobs(job).with_header("x-should-retry", should_retry);
        match code {
            Code::InvalidApiKey => response.with_header("www-authenticate", "Bearer"),
            Code::RateLimitExceeded => response.with_header("retry-after", 2),
            _ => response,
        }
    }

    /// The name of its errors in the OpenAPI document.
    pub(crate) fn error_schema(self) -> impl Into<String> {
        match self {
            Self::OpenAi => OpenAiError::name(),
            Self::Inference => InferenceError::name(),
            Self::HuggingFace => HuggingFaceError::name(),
            Self::Cohere => CohereError::name(),
        }
    }
}
