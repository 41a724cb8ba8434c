//! Authorization of API requests, a step of `dispatch`.
//!
//! A caller gets its [`CallerRole`]s from its connection (the unix user, or a TLS client certificate) and
//! from the key that signed the request. It needs one of the roles that the route allows.

use palisade_api::endpoints::Method;
use palisade_api::{ErrorCode, Problem};
use palisade_http::RequestHead;
use palisade_protocol::digest::{Address, sha256};
use palisade_protocol::keys::PublicKey;

use super::roles::{Caller, CallerRole, ChainScope};
use crate::server::api_state::ApiState;
use crate::server::routes::{ListenerKind, Route};
use crate::tls::ClientRole;

const ROOT_UID: u32 = 0;
/// Maximum length of a path in the audit log. Longer ones are truncated.
const AUDITED_PATH_BYTES_MAX: usize = 256;

/// Whether a request has to be signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignaturePolicy {
    Required,
    /// A signature is verified if there is one.
    Optional,
    /// The connection authenticates the caller; a signature is ignored.
    Ignored,
}

/// The role that a connection to the admin listener proves; `None` on other listeners.
pub(crate) fn role_of_connection(
    request: &RequestHead,
    listener: ListenerKind,
) -> Result<Option<CallerRole>, Problem> {
    if listener != ListenerKind::Admin {
        return Ok(None);
    }
    if let Some(role) = certificate_role(request) {
        return Ok(Some(role));
    }
    // Only the unix socket reports a user. These two can read the node's keys anyway.
    let node_uid = nix::unistd::geteuid().as_raw();
    match request.peer.uid {
        Some(uid) if [node_uid, ROOT_UID].contains(&uid) => Ok(Some(CallerRole::Operator)),
        _ => {
            let text = "the caller is not the node's user and has no certificate with a role";
            Err(Problem::new(ErrorCode::ApiForbidden, text))
        }
    }
}

/// The role in the client's certificate. Only the admin listener asks for one.
fn certificate_role(request: &RequestHead) -> Option<CallerRole> {
    request.peer.certificate.as_ref().and_then(ClientRole::from_certificate).map(CallerRole::from)
}

/// Rejects a request for a route of local test chains, such as the faucet, on any other chain.
pub(crate) fn check_scope(route: &Route, shared: &ApiState) -> Result<(), Problem> {
    match route.scope {
        ChainScope::Local if !shared.chain.genesis.is_local() => {
            Err(Problem::new(ErrorCode::FaucetLocalOnly, "not a local chain"))
        }
        ChainScope::All | ChainScope::Local => Ok(()),
    }
}

/// Whether a request to this route has to be signed. A client certificate is not enough for admin
/// requests other than `GET`, because a web page could make a browser send them with the
/// certificate of its user.
pub(crate) fn signing(route: &Route, request: &RequestHead) -> SignaturePolicy {
    let has_certificate = request.peer.certificate.is_some();
    match route.listener {
        ListenerKind::Admin if has_certificate && route.method != Method::GET => {
            SignaturePolicy::Required
        }
        ListenerKind::Admin => SignaturePolicy::Ignored,
        _ if route.roles.contains(&CallerRole::Anyone) => SignaturePolicy::Optional,
        _ => SignaturePolicy::Required,
    }
}

/// The roles that `key` gets by signing a request to `listener`. On the public listener, a
/// validator's keys get none, except its current session key: a consensus key must not sign
/// API requests.
pub(crate) fn roles_of(
    key: &PublicKey,
    listener: ListenerKind,
    shared: &ApiState,
) -> Vec<CallerRole> {
    let is_key = |text: &String| text.parse::<PublicKey>().is_ok_and(|other| other == *key);
    let is_listed = |keys: &[String]| keys.iter().any(is_key);
    let api = &shared.config.api;
    // Only the configuration makes an operator. Nothing on the chain gives access to this host.
    if listener == ListenerKind::Admin {
        let role = is_listed(&api.operators).then_some(CallerRole::Operator);
        return role.into_iter().collect();
    }
    let snapshot = shared.snapshot();
    let is_session_key = snapshot.session_holder(key).is_some();
    if snapshot.state.key_holder(key).is_some() && !is_session_key {
        return Vec::new();
    }
    // A key costs nothing to make, so a signature alone proves no role.
    let has_account = snapshot.state.accounts.contains(&key.address());
    let roles = [
        (CallerRole::Client, has_account),
        (CallerRole::Validator, is_session_key),
        (CallerRole::Auditor, is_listed(&api.auditors)),
    ];
    let proved = roles.into_iter().filter(|(_, is_proved)| *is_proved);
    proved.map(|(role, _)| role).collect()
}

/// Rejects an account that may not submit jobs, and so has no reason to store files on this node.
pub(crate) fn check_member(account: Address, shared: &ApiState) -> Result<(), Problem> {
    let checked = shared.snapshot().state.check_client(account);
    checked.map_err(|error| Problem::new(ErrorCode::MemberRequired, error))
}

/// Returns the caller if one of its roles may use the route. If the connection proves a role and
/// the request is signed, the signing key must have that role, too; otherwise the caller has none.
pub(crate) fn authorize(
    route: &Route,
    connection_role: Option<CallerRole>,
    signer: Option<Caller>,
) -> Result<Caller, Problem> {
    let caller = match (connection_role, signer) {
        (Some(role), Some(signer)) if signer.has_any(&[role]) => signer,
        (Some(_), Some(signer)) => Caller::new([], signer.key),
        (None, Some(signer)) => signer,
        (role, None) => Caller::new(role, None),
    };
    if caller.has_any(route.roles) {
        return Ok(caller);
    }
    let names: Vec<&str> = route.roles.iter().map(|role| role.name()).collect();
    let text = format!("this route requires the role {}", names.join(" or "));
    Err(Problem::new(ErrorCode::AuthRole, text))
}

/// Records a state-changing admin request in the audit log, before its handler runs.
pub(crate) fn record_change(
    request: &RequestHead,
    caller: &Caller,
    body: &[u8],
    shared: &ApiState,
) {
    let account = caller.account().map(|account| account.to_string());
    let actor = account.unwrap_or_else(|| "operator".to_owned());
    let path = request.uri.path();
    let path = path.get(..AUDITED_PATH_BYTES_MAX).unwrap_or(path);
    let subject = format!("{} {path}", request.method);
    let audit = shared.node.audit();
    // The digest identifies the body, and keeps the size of a record fixed.
    audit.record(&actor, "admin_request", subject, sha256(body));
}
