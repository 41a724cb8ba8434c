//! [`Identity`]: recognises an HTTP request as a retry of an earlier one.

use palisade_http::header::{HeaderMap, HeaderValue};
use palisade_protocol::digest::{Digest, sha256};
use serde::{Deserialize, Serialize};

use crate::metadata::REFERENCE_HEADER;

/// Begins the names of requests that have an `Idempotency-Key`.
const KEY_PREFIX: &str = "key-";

pub(crate) struct Identity {
    pub(super) name: Name,
    /// The hash of everything that the answer depends on.
    pub(super) content: Digest,
    /// Whether the client says that an earlier attempt got no answer, as OpenAI's clients do.
    pub(super) is_marked_retry: bool,
}

/// The same for all attempts at a request, and the name of its file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Name(pub(super) String);

impl Identity {
    pub(crate) fn of(path: &str, headers: &HeaderMap, body: &[u8]) -> Self {
        let header = |name| headers.get(name).map_or(&[][..], HeaderValue::as_bytes);
        let parts = [
            path.as_bytes(),
            header("inference-header-content-length"),
            header(REFERENCE_HEADER),
            body,
        ];
        let content = sha256(parts.map(|part| sha256(part).0).as_flattened());
        let name = Name(match header("idempotency-key") {
            [] => content.to_string(),
            key => format!("{KEY_PREFIX}{}", sha256(key)),
        });
        let is_marked_retry = matches!(header("x-stainless-retry-count"), [b'1'..=b'9', ..]);
        Self { name, content, is_marked_retry }
    }

    /// Keeps the requests of one test of an application apart from equal ones of other tests.
    pub(crate) fn within_test(mut self, test_id: Option<[u8; 8]>) -> Self {
        self.name.0.extend(test_id.map(hex::encode));
        self
    }

    /// The gateway's own request for a job that several calls share.
    pub(super) fn of_shared_job(id: [u8; 32]) -> Self {
        let content = Digest(id);
        Self {
            name: Name(format!("{KEY_PREFIX}shared-{content}")),
            content,
            is_marked_retry: false,
        }
    }
}

impl Name {
    pub(super) fn is_idempotency_key(&self) -> bool {
        self.0.starts_with(KEY_PREFIX)
    }
}
