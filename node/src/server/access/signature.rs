//! Authenticates signed requests for `dispatch`; [`palisade_api::auth`] defines the signature format.
//!
//! [`parse`] runs early and makes the cheap checks of form, node, expiry and nonce. Verifying the
//! signature is expensive, so [`RequestSignature::verify`] runs later. The body is read last, and
//! [`RequestSignature::check_body`] compares it with the signed digest.

use std::net::{IpAddr, SocketAddr};

use palisade_api::auth::{self, ParsedSignature, SignatureHeaders};
use palisade_api::{ErrorCode, Problem};
use palisade_http::RequestHead;
use palisade_http::header::HeaderMap;

use super::authorization::{SignaturePolicy, roles_of};
use super::roles::Caller;
use crate::server::api_state::ApiState;
use crate::server::routes::ListenerKind;

/// A well-formed signature that is not expired and has a new nonce, but is not verified yet.
#[derive(Debug)]
pub(crate) struct RequestSignature<'a> {
    parsed: ParsedSignature,
    /// The `Content-Digest` header, which the signature covers.
    digest: &'a str,
}

/// The value of a header that must occur exactly once.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a str, Problem> {
    // With two values, a proxy and this server could each use another one.
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (Some(value), None) => value
            .to_str()
            .map_err(|_| Problem::new(ErrorCode::AuthForm, format!("{name} is not text"))),
        (None, _) => Err(Problem::new(ErrorCode::AuthRequired, format!("no {name}"))),
        _ => Err(Problem::new(ErrorCode::AuthForm, format!("{name} appears twice"))),
    }
}

/// Parses and checks the signature headers. Returns `None` if the route ignores signatures, or if a
/// signature is optional and absent.
pub(crate) fn parse<'a>(
    signing: SignaturePolicy,
    headers: &'a HeaderMap,
    shared: &ApiState,
) -> Result<Option<RequestSignature<'a>>, Problem> {
    match signing {
        SignaturePolicy::Ignored => return Ok(None),
        SignaturePolicy::Optional if !headers.contains_key("signature-input") => return Ok(None),
        SignaturePolicy::Optional | SignaturePolicy::Required => {}
    }
    let digest = header(headers, "content-digest")?;
    let signature_headers = SignatureHeaders {
        input: header(headers, "signature-input")?.to_owned(),
        signature: header(headers, "signature")?.to_owned(),
    };
    let parsed = ParsedSignature::parse(&signature_headers, &shared.chain.id)?;
    // Each process knows only the nonces that it has seen, so a request for another node or an
    // earlier run could be a replay.
    if header(headers, auth::NODE_HEADER)? != shared.node_id {
        return Err(Problem::new(ErrorCode::AuthNode, format!("this is {}", shared.node_id)));
    }
    shared.nonces.lock().check(&parsed, palisade_clock::unix_seconds())?;
    Ok(Some(RequestSignature { parsed, digest }))
}

/// Rejects a signature for a loopback address that comes from another host. Every node answers to
/// such an address, so one that announces our id could otherwise pass on its clients' requests.
pub(crate) fn check_authority(
    host: &str,
    client: Option<IpAddr>,
    shared: &ApiState,
) -> Result<(), Problem> {
    let is_loopback = host.starts_with("localhost:")
        || host.parse::<SocketAddr>().is_ok_and(|host| host.ip().to_canonical().is_loopback());
    // Requests to the published port of a testnet's container come from another address too.
    let is_remote = client.is_some_and(|client| !client.is_loopback()) && !shared.is_open_testnet();
    if is_loopback && is_remote && !shared.config.api.lists_authority(host) {
        let text = format!("the request is signed for {host}, and comes from another host");
        return Err(Problem::new(ErrorCode::ApiHost, text));
    }
    Ok(())
}

impl RequestSignature<'_> {
    /// Verifies the signature, records its nonce as used, and returns the signer. A key without a
    /// role is rejected, even on a route that would accept the request unsigned.
    pub(crate) fn verify(
        &self,
        request: &RequestHead,
        listener: ListenerKind,
        host: &str,
        shared: &ApiState,
    ) -> Result<Caller, Problem> {
        let components = auth::CoveredComponents {
            method: request.method.as_str(),
            authority: host,
            path: request.uri.path(),
            query: request.uri.query().unwrap_or_default(),
            digest: self.digest,
            node: &shared.node_id,
        };
        let key = self.parsed.verify(&components, &shared.chain.id)?;
        let roles = roles_of(&key, listener, shared);
        if roles.is_empty() {
            return Err(Problem::new(ErrorCode::AuthRole, key));
        }
        // The nonce is recorded only now, so that forged signatures and unknown keys cannot fill
        // the nonce table.
        shared.nonces.lock().take(&self.parsed, palisade_clock::unix_seconds())?;
        Ok(Caller::new(roles, Some(key)))
    }

    /// Rejects a body whose digest is not the signed one.
    pub(crate) fn check_body(&self, body: &[u8]) -> Result<(), Problem> {
        if self.digest == auth::content_digest(body) {
            return Ok(());
        }
        Err(Problem::new(ErrorCode::AuthForm, "Content-Digest does not match the body"))
    }
}
