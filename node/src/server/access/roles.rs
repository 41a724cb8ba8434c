//! Roles of API callers. Each row of the route table lists the roles that may use the route, and
//! `authorization` determines the roles of a caller.

use std::collections::BTreeSet;

use palisade_protocol::digest::Address;
use palisade_protocol::keys::PublicKey;

use crate::tls::ClientRole;

/// An authenticated role of a caller. A caller can have several roles, and no role implies another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallerRole {
    /// All callers, even without a signature.
    Anyone,
    /// The request is signed by a key that has an account on the chain, usually a wallet.
    Client,
    /// The request is signed by the session key of a validator: the key with which its node signs
    /// transactions.
    Validator,
    /// The request is signed by a key of `api.auditors`, or comes with an auditor's client
    /// certificate.
    Auditor,
    /// The request comes from the node's own user or root over the admin socket, or over TLS with
    /// an operator's client certificate. Over TLS, a request other than `GET` must also be signed
    /// by a key of `api.operators`.
    Operator,
}

impl CallerRole {
    /// The name in errors.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Anyone => "anyone",
            Self::Client => "client",
            Self::Validator => "validator",
            Self::Auditor => "auditor",
            Self::Operator => "operator",
        }
    }
}

impl From<ClientRole> for CallerRole {
    fn from(role: ClientRole) -> Self {
        match role {
            ClientRole::Auditor => Self::Auditor,
            ClientRole::Operator => Self::Operator,
        }
    }
}

/// Chains to which a route is restricted, in addition to its roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChainScope {
    All,
    /// The route exists only on local (development) chains.
    Local,
}

/// The authenticated identity of a client. Its IP address is not part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    roles: BTreeSet<CallerRole>,
    /// The key that signed the request.
    pub(crate) key: Option<PublicKey>,
}

impl Caller {
    pub(crate) fn new(roles: impl IntoIterator<Item = CallerRole>, key: Option<PublicKey>) -> Self {
        let roles = roles.into_iter().chain([CallerRole::Anyone]).collect();
        Self { roles, key }
    }

    /// Whether the caller has one of these roles.
    pub(crate) fn has_any(&self, roles: &[CallerRole]) -> bool {
        roles.iter().any(|role| self.roles.contains(role))
    }

    /// Whether the caller may read the private objects of all accounts.
    pub(crate) fn sees_all(&self) -> bool {
        self.has_any(&[CallerRole::Auditor, CallerRole::Operator])
    }

    /// The account of the key that signed the request.
    pub(crate) fn account(&self) -> Option<Address> {
        self.key.map(|key| key.address())
    }
}
