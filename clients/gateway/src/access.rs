//! [`Role`]: what the holder of a token may do.

use palisade_http::Method;
use palisade_protocol::digest::{Digest, sha256};
use serde::Serialize;

use crate::routes::Route;

/// What a token of the gateway allows.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Everything. The other tokens are derived from this one, and change with it.
    Owner,
    /// Send requests, which the wallet pays for.
    Spend,
    /// List and read stored proofs, with their inputs.
    Read,
    /// List and delete stored proofs.
    Delete,
    /// Read the metrics.
    Monitor,
}

impl Role {
    const ALL: [Self; 5] = [Self::Owner, Self::Spend, Self::Read, Self::Delete, Self::Monitor];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Spend => "spend",
            Self::Read => "read",
            Self::Delete => "delete",
            Self::Monitor => "monitor",
        }
    }

    /// The token of this role, which reveals neither the owner's nor that of another role.
    #[must_use]
    pub fn token(self, owners: &str) -> String {
        let name = self.name();
        match self {
            Self::Owner => owners.to_owned(),
            _ => {
                format!("{name}-{}", sha256(format!("palisade gateway {name} {owners}").as_bytes()))
            }
        }
    }

    /// The roles that may use a route, besides the owner.
    pub(crate) fn of_route(route: &Route) -> &'static [Self] {
        match route.pattern {
            "/openapi.json" => &Self::ALL,
            "/metrics" => &[Self::Monitor],
            "/v1/proofs" => &[Self::Read, Self::Delete],
            "/v1/proofs/{id}" if route.method == Method::DELETE => &[Self::Delete],
            "/v1/proofs/{id}" => &[Self::Read],
            // It fetches the answer of any job of the wallet.
            "/client/results" => &[Self::Owner],
            // It affects the requests of all other callers.
            "/client/fault" => &[Self::Owner],
            _ => &[Self::Spend],
        }
    }
}

/// Hashes are compared, so that the time of a comparison says nothing about a token.
pub(crate) struct Tokens([(Digest, Role); Role::ALL.len()]);

impl Tokens {
    pub(crate) fn new(owners: &str) -> Self {
        Self(Role::ALL.map(|role| (sha256(role.token(owners).as_bytes()), role)))
    }

    pub(crate) fn role_of(&self, token: &[u8]) -> Option<Role> {
        let hash = sha256(token);
        self.0.iter().find(|(known, _)| *known == hash).map(|(_, role)| *role)
    }
}
