//! Signs API requests for tests, with HTTP message signatures (RFC 9421, profile
//! `palisade-api-v1`). It shares no code with the node's verifier, so the tests also check that
//! both follow the specification.

use std::sync::atomic::{AtomicU64, Ordering};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use protocol::digest::{ChainId, Digest, Tag, sha256, tagged_hash};
use protocol::keys::SecretKey;
use testnet::clock;

static NEXT_NONCE: AtomicU64 = AtomicU64::new(1);

/// The signed parts of a request. The fields are public so that tests can make each one invalid.
#[derive(Clone, Debug)]
pub(crate) struct Signing {
    pub method: &'static str,
    pub host: String,
    /// Path and query of the URL.
    pub target: String,
    /// Unix time in seconds.
    pub created: u64,
    pub expires: u64,
    pub nonce: String,
}

/// Parses a hex private key, as a testnet's `accounts.json` stores it.
pub(crate) fn key(private: &str) -> SecretKey {
    let secret: Digest = private.parse().unwrap();
    SecretKey::from_bytes(secret.as_bytes()).unwrap()
}

impl Signing {
    /// A request that is valid for 30 seconds from now and has a fresh nonce.
    pub(crate) fn new(method: &'static str, host: &str, target: &str) -> Self {
        let created = clock::wall().0 / 1_000;
        let number = NEXT_NONCE.fetch_add(1, Ordering::Relaxed);
        let process = std::process::id();
        Self {
            method,
            host: host.to_owned(),
            target: target.to_owned(),
            created,
            expires: created + 30,
            // 16 bytes in base64url are 22 characters, and the last one has four zero bits.
            nonce: format!("{process:0>11}{number:0>10}A"),
        }
    }

    /// The headers `Content-Digest`, `Signature-Input` and `Signature`.
    pub(crate) fn headers(
        &self,
        key: &SecretKey,
        chain: &ChainId,
        body: &[u8],
    ) -> [(&'static str, String); 3] {
        let digest = format!("sha-256=:{}:", BASE64_STANDARD.encode(sha256(body).as_bytes()));
        let (path, query) = self.target.split_once('?').unwrap_or((&self.target, ""));
        let params = format!(
            "(\"@method\" \"@authority\" \"@path\" \"@query\" \"content-digest\");created={};expires={};\
             nonce=\"{}\";keyid=\"palisade:{}:{}\";tag=\"palisade-api-v1\"",
            self.created,
            self.expires,
            self.nonce,
            &chain.to_string()[..8],
            key.public(),
        );
        let base = format!(
            "\"@method\": {}\n\"@authority\": {}\n\"@path\": {path}\n\"@query\": ?{query}\n\
             \"content-digest\": {digest}\n\"@signature-params\": {params}",
            self.method, self.host,
        );
        let signature = key.sign(&tagged_hash(Tag::Http, &[chain.as_ref(), base.as_bytes()]));
        [
            ("content-digest", digest),
            ("signature-input", format!("pal={params}")),
            ("signature", format!("pal=:{}:", BASE64_STANDARD.encode(signature.0))),
        ]
    }
}
