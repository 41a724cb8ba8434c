//! [`RetryIdentity`]: recognises an HTTP request as a retry of an earlier one.

use palisade_http::header::{HeaderMap, HeaderValue};
use palisade_protocol::digest::{ChainId, Digest, sha256};

/// Sets the reference for a caller whose framework passes on headers, but not `metadata`.
pub(crate) const REFERENCE_HEADER: &str = "Palisade-Reference";
/// `true` has a case decided again, and `false` takes its recorded answer.
pub(crate) const AGAIN_HEADER: &str = "Palisade-Again";

pub(crate) struct RetryIdentity {
    /// The same for all attempts at a call: the hash of its `Idempotency-Key`, or else its content.
    pub(super) name: Digest,
    pub(super) has_idempotency_key: bool,
    /// The hash of the path, the body, and the headers that the answer depends on.
    content: Digest,
    /// Whether the client says that an earlier attempt got no answer, as OpenAI's clients do.
    pub(super) is_marked_retry: bool,
}

/// Hashes each part first, so that no two lists have the same bytes.
fn hash_all<const N: usize>(parts: [&[u8]; N]) -> Digest {
    sha256(parts.map(|part| sha256(part).0).as_flattened())
}

impl RetryIdentity {
    pub(crate) fn of(path: &str, headers: &HeaderMap, body: &[u8]) -> Self {
        let header = |name| headers.get(name).map_or(&[][..], HeaderValue::as_bytes);
        let content = hash_all([
            path.as_bytes(),
            header("inference-header-content-length"),
            header(REFERENCE_HEADER),
            body,
        ]);
        let key = header("idempotency-key");
        let name = if !key.is_empty() {
            hash_all([key])
        } else if header(AGAIN_HEADER).eq_ignore_ascii_case(b"true") {
            // It must not be taken for a retry of the call that it repeats.
            hash_all([&content.0, AGAIN_HEADER.as_bytes(), b"true"])
        } else {
            content
        };
        Self {
            name,
            has_idempotency_key: !key.is_empty(),
            content,
            // The first attempt has the count 0.
            is_marked_retry: matches!(header("x-stainless-retry-count"), [b'1'..=b'9', ..]),
        }
    }

    /// Keeps the requests of one test of an application apart from equal ones of other tests.
    pub(crate) fn within_test(self, test_id: Option<[u8; 8]>) -> Self {
        let name = test_id.map_or(self.name, |id| hash_all([&self.name.0, &id]));
        Self { name, ..self }
    }

    /// The key of the call in the database. Without an `Idempotency-Key`, an equal body is another call
    /// once the name in it stands for another model.
    pub(super) fn key(&self, chain: &ChainId, model: Digest) -> [u8; 32] {
        // With a key, the model is left out, so that a key which is reused for another model finds the
        // first call and is refused by its fingerprint.
        let model = if self.has_idempotency_key { Digest::ZERO } else { model };
        sha256([*chain.as_bytes(), self.name.0, model.0].as_flattened()).0
    }

    /// The hash of everything that the answer depends on.
    pub(super) fn fingerprint(&self, model: Digest) -> [u8; 32] {
        sha256([self.content.0, model.0].as_flattened()).0
    }
}
