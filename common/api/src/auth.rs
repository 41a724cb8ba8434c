//! Signatures of API requests: HTTP Message Signatures (RFC 9421), profile `palisade-api-v1`.
//!
//! The client signs with an account's key or a validator's session key ([`sign`]). The node
//! verifies the signature ([`ParsedSignature`]) and rejects replays ([`UsedNonces`]).
//!
//! `Signature-Input` has exactly one accepted encoding: it is parsed, encoded again and compared
//! byte for byte. The signed digest has its own domain separation tag, so a request signature is
//! never valid for a transaction or a vote. In the headers, the signature has the label `pal`.
//!
//! A signature names its node twice. The [`NODE_HEADER`] tells apart nodes that have the same
//! address, such as `127.0.0.1:8645`, and the runs of one node. The authority is the address that
//! the client has dialled, so a node gains nothing by announcing the id of a node at another one.

mod nonces;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use palisade_protocol::digest::{ChainId, Digest, Tag, sha256, tagged_hash};
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};

pub use self::nonces::UsedNonces;
use crate::error_code::ErrorCode;
use crate::problem::Problem;

/// The list of [`CoveredComponents`], as it appears in `Signature-Input`.
const COMPONENTS: &str =
    "(\"@method\" \"@authority\" \"@path\" \"@query\" \"content-digest\" \"palisade-node\")";
/// The `Accept-Signature` header of responses with status 401.
pub const ACCEPT_SIGNATURE: &str = "pal=(\"@method\" \"@authority\" \"@path\" \"@query\" \"content-digest\" \"palisade-node\");created;expires;nonce;keyid;tag=\"palisade-api-v1\"";
/// The header with the id of a running node. Every response has it, and a signed request repeats it.
pub const NODE_HEADER: &str = "palisade-node";
/// The `tag` parameter of a signature, which names the profile.
const TAG: &str = "palisade-api-v1";
/// Maximum time for which a signature is valid.
const LIFETIME_SECONDS: u64 = 60;
/// Tolerated lead of a client's clock.
const CLOCK_SKEW_SECONDS_MAX: u64 = 5;
/// Length of a nonce: 16 bytes in base64url without padding.
const NONCE_CHARS: usize = 22;

/// The components of a request that its signature covers (RFC 9421, section 2).
#[derive(Clone, Copy, Debug)]
pub struct CoveredComponents<'a> {
    /// HTTP method in upper case.
    pub method: &'a str,
    /// The `Host` header in lower case.
    pub authority: &'a str,
    pub path: &'a str,
    /// Query string without the leading `?`.
    pub query: &'a str,
    /// The `Content-Digest` header. The body is compared with it after the signature is verified.
    pub digest: &'a str,
    /// The [`NODE_HEADER`].
    pub node: &'a str,
}

/// The `Signature-Input` and `Signature` headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignatureHeaders {
    pub input: String,
    pub signature: String,
}

/// The parameters of a signature, which are signed as well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignatureParams {
    /// Unix time in seconds.
    pub created: u64,
    /// Unix time in seconds, at most a minute after `created`.
    pub expires: u64,
    /// 22 characters of base64url.
    pub nonce: String,
    pub key: PublicKey,
}

impl SignatureParams {
    fn encode(&self, chain: &ChainId) -> String {
        let Self { created, expires, nonce, key } = self;
        let chain = chain.to_string();
        // The key id names the chain by the first 8 digits of its id.
        let chain_prefix = chain.get(..8).unwrap_or_default();
        format!(
            "{COMPONENTS};created={created};expires={expires};nonce=\"{nonce}\";keyid=\"palisade:{chain_prefix}:{key}\";tag=\"{TAG}\""
        )
    }

    /// Parses the parameters; `None` unless they have the accepted encoding.
    fn parse(text: &str, chain: &ChainId) -> Option<Self> {
        let rest = text.strip_prefix(COMPONENTS)?.strip_prefix(";created=")?;
        let (created, rest) = rest.split_once(";expires=")?;
        let (expires, rest) = rest.split_once(";nonce=\"")?;
        let (nonce, rest) = rest.split_once("\";keyid=\"palisade:")?;
        let (_, rest) = rest.split_once(':')?;
        let (key, _) = rest.split_once("\";tag=\"")?;
        let params = Self {
            created: created.parse().ok()?,
            expires: expires.parse().ok()?,
            nonce: nonce.to_owned(),
            key: key.parse().ok()?,
        };
        let base64url = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let valid_nonce = nonce.len() == NONCE_CHARS && nonce.chars().all(base64url);
        // This also checks the chain and the tag, which were skipped above, and refuses other spellings of
        // a number.
        (valid_nonce && params.encode(chain) == text).then_some(params)
    }
}

/// The `Content-Digest` header of a body.
pub fn content_digest(body: &[u8]) -> String {
    format!("sha-256=:{}:", BASE64_STANDARD.encode(sha256(body).as_bytes()))
}

/// The digest that is signed: the chain id and the signature base (RFC 9421, section 2.5).
fn signing_digest(request: &CoveredComponents<'_>, params: &str, chain: &ChainId) -> Digest {
    let CoveredComponents { method, authority, path, query, digest, node } = request;
    let base = format!(
        "\"@method\": {method}\n\"@authority\": {authority}\n\"@path\": {path}\n\"@query\": ?{query}\n\
         \"content-digest\": {digest}\n\"palisade-node\": {node}\n\"@signature-params\": {params}"
    );
    tagged_hash(Tag::Http, &[chain.as_ref(), base.as_bytes()])
}

/// Signs a request. `now` is Unix time in seconds; the nonce must be random.
pub fn sign(
    request: &CoveredComponents<'_>,
    key: &SecretKey,
    chain: &ChainId,
    now: u64,
    nonce: [u8; 16],
) -> SignatureHeaders {
    let params = SignatureParams {
        created: now,
        expires: now + LIFETIME_SECONDS,
        nonce: BASE64_URL_SAFE_NO_PAD.encode(nonce),
        key: key.public(),
    };
    let params = params.encode(chain);
    let signature = key.sign(&signing_digest(request, &params, chain));
    SignatureHeaders {
        input: format!("pal={params}"),
        signature: format!("pal=:{}:", BASE64_STANDARD.encode(signature.0)),
    }
}

/// The parsed signature of a request, not verified yet.
#[derive(Clone, Debug)]
pub struct ParsedSignature {
    params: SignatureParams,
    /// The parameters as sent, which are part of the signed text.
    text: String,
    signature: Signature,
}

impl ParsedSignature {
    /// Parses the headers. This is cheap, so it is done before the signature is verified.
    pub fn parse(headers: &SignatureHeaders, chain: &ChainId) -> Result<Self, Problem> {
        let malformed = |header: &str| Problem::new(ErrorCode::AuthForm, header);
        let text = headers.input.strip_prefix("pal=");
        let text = text.ok_or_else(|| malformed("Signature-Input"))?;
        let params =
            SignatureParams::parse(text, chain).ok_or_else(|| malformed("Signature-Input"))?;
        let signature = headers
            .signature
            .strip_prefix("pal=:")
            .and_then(|text| BASE64_STANDARD.decode(text.strip_suffix(':')?).ok())
            .and_then(|bytes| Signature::from_slice(&bytes).ok())
            .ok_or_else(|| malformed("Signature"))?;
        Ok(Self { params, text: text.to_owned(), signature })
    }

    /// Verifies the signature and returns its public key.
    pub fn verify(
        &self,
        request: &CoveredComponents<'_>,
        chain: &ChainId,
    ) -> Result<PublicKey, Problem> {
        let key = self.params.key;
        key.verify(&signing_digest(request, &self.text, chain), &self.signature)
            .map_err(|_| Problem::new(ErrorCode::AuthBadSignature, "does not verify"))?;
        Ok(key)
    }
}

#[cfg(test)]
mod tests;
