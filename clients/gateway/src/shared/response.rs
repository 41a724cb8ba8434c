//! [`HttpResponse`]: what a handler answers.

use futures::stream::BoxStream;
use indexmap::IndexSet;
use palisade_http::{Body, Bytes, StatusCode};
use palisade_protocol::digest::JobId;
use palisade_records::RecordId;
use serde::Serialize;

/// The first request of the answer, or the one that has failed. An index of 0 is left out.
pub(crate) const REQUEST_ID: &str = "x-request-id";
/// The jobs of the answer, separated by commas.
pub(crate) const JOBS: &str = "x-palisade-jobs";
/// How many of the answers were recorded earlier, and have cost nothing now. It is left out if none was.
pub(crate) const EARLIER: &str = "x-palisade-earlier";
/// Proxies refuse heads of more than 4 KiB.
const LISTED_JOBS_MAX: usize = 48;

pub(crate) struct HttpResponse {
    status: StatusCode,
    content_type: &'static str,
    headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// Replaces `body`.
    parts: Option<BoxStream<'static, Bytes>>,
}

impl HttpResponse {
    pub(crate) fn new(content_type: &'static str, body: Vec<u8>) -> Self {
        Self { status: StatusCode::OK, content_type, headers: Vec::new(), body, parts: None }
    }

    /// A response whose next part is made when the client has read most of the last.
    pub(crate) fn streaming(content_type: &'static str, parts: BoxStream<'static, Bytes>) -> Self {
        Self { parts: Some(parts), ..Self::new(content_type, Vec::new()) }
    }

    pub(crate) fn json(body: &impl Serialize) -> Self {
        Self::new("application/json", serde_json::to_vec(body).expect("all keys are strings"))
    }

    pub(crate) fn with_status(self, status: u16) -> Self {
        Self { status: status.try_into().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), ..self }
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Keeps browsers and proxies from storing it, from guessing its type, and from giving it to other sites.
    pub(crate) fn uncached(self) -> Self {
        self.with_header("cache-control", "no-store")
            .with_header("x-content-type-options", "nosniff")
            .with_header("cross-origin-resource-policy", "same-origin")
    }

    pub(crate) fn with_earlier_answers(self, count: usize) -> Self {
        if count == 0 { self } else { self.with_header(EARLIER, count) }
    }

    pub(crate) fn of_job(self, job: JobId) -> Self {
        self.of_requests([job.into()])
    }

    pub(crate) fn of_requests(self, ids: impl IntoIterator<Item = RecordId>) -> Self {
        let mut ids = ids.into_iter().peekable();
        let Some(first) = ids.peek() else { return self };
        let named = self.with_header(REQUEST_ID, first.short());
        let jobs: IndexSet<JobId> = ids.map(|id| id.job).collect();
        if jobs.len() > LISTED_JOBS_MAX {
            return named;
        }
        named.with_header(JOBS, Vec::from_iter(jobs.iter().map(JobId::to_string)).join(","))
    }

    /// `on_last_piece` is as in [`Body::notifying`].
    pub(crate) fn into_http(
        self,
        on_last_piece: Box<dyn FnOnce() + Send>,
    ) -> palisade_http::Response {
        let body = match self.parts {
            Some(parts) => Body::streaming(parts),
            None => Body::notifying(self.body, on_last_piece),
        };
        let mut http = palisade_http::response(self.status, self.content_type, body);
        for (name, value) in self.headers {
            http.headers_mut().insert(name, value.parse().expect("no header has a caller's text"));
        }
        http
    }
}
