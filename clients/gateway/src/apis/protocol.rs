//! [`Protocol`]: the APIs that the gateway speaks, and the form in which their clients expect an error.

use serde::Serialize;
use utoipa::ToSchema;

use crate::shared::error::{HttpRefusal, RefusalCode};
use crate::shared::receipt::Receipt;
use crate::shared::response::HttpResponse;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    /// The gateway's own routes use this as well.
    OpenAi,
    Inference,
    HuggingFace,
    Cohere,
    /// The routes for Palisade's own clients.
    Client,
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

#[derive(Serialize, ToSchema)]
pub(crate) struct ClientError {
    /// A stable name, such as `job.queue_full`.
    code: String,
    detail: String,
    /// What to do next.
    hint: Option<String>,
    /// The job that was signed, and may be paid for.
    job: Option<String>,
    /// Present if that job is proven to have ended without an answer.
    receipt: Option<Receipt>,
}

impl Protocol {
    pub(crate) fn refuse(self, refusal: HttpRefusal) -> HttpResponse {
        let status = refusal.status();
        let should_retry = refusal.is_temporary();
        let HttpRefusal { code, message, param, id, hint, receipt } = refusal;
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
                HttpResponse::json(&OpenAiError { error })
            }
            Self::Inference => HttpResponse::json(&InferenceError { error: message }),
            Self::HuggingFace => HttpResponse::json(&HuggingFaceError {
                error: message,
                error_type: code.name().to_owned(),
            }),
            Self::Cohere => HttpResponse::json(&CohereError { message }),
            Self::Client => HttpResponse::json(&ClientError {
                code: code.name().to_owned(),
                detail: message,
                hint,
                job: id.map(|id| id.job.to_string()),
                receipt: receipt.map(|receipt| *receipt),
            }),
        };
        let response = response
            .with_status(status)
            .of_requests(id)
            .with_header("x-should-retry", should_retry);
        match code {
            RefusalCode::InvalidApiKey => response.with_header("www-authenticate", "Bearer"),
            RefusalCode::RateLimitExceeded => response.with_header("retry-after", 2),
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
            Self::Client => ClientError::name(),
        }
    }
}
