//! [`AdminApi`]: the listener through which an operator administers a running node.

use std::path::PathBuf;

use palisade_api::{ErrorCode, Problem};
use palisade_sdk::{Transport, admin_socket};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A client of a node's admin listener.
#[derive(Debug)]
pub enum AdminApi {
    /// The unix socket in the node's home.
    Socket(PathBuf),
    /// A node on another host, over TLS with a client certificate. It takes only changes that are signed.
    Remote(Box<Transport>),
}

impl AdminApi {
    /// Sends a `GET` request and parses the JSON response.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Problem> {
        match self {
            Self::Socket(socket) => admin_socket::get(socket, path),
            Self::Remote(node) => node.get(path).map_err(with_remote_hint),
        }
    }

    /// Sends a `POST` request with a JSON body.
    pub fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Problem> {
        match self {
            Self::Socket(socket) => admin_socket::post(socket, path, body),
            Self::Remote(node) => node.post(path, body).map_err(with_remote_hint),
        }
    }
}

/// The error for a response of the admin API that no correct node sends.
pub fn false_response(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ApiBadRequest, detail)
        .hint("The node is faulty or runs another release. Check its host before you try again.")
}

/// Replaces the default hint of an error, which is written for the public API, with advice for the
/// remote admin listener.
fn with_remote_hint(problem: Problem) -> Problem {
    let hint = match problem.code {
        // The node closes connections with a certificate that it does not accept.
        ErrorCode::ApiUnreachable => {
            "Check the node's api.admin_listen and its firewall. --cert must be issued by the node's own CA and \
             expires after 90 days. Create a new one with palisade node certs --client operator"
        }
        ErrorCode::AuthRole => {
            "Changes need an operator's certificate, and the node's api.operators must list the signing key: \
             palisade --output json keys list"
        }
        _ => return problem,
    };
    problem.hint(hint)
}
