//! Records who has listed, read or deleted stored proofs, in a file of JSON lines for each day.

use std::net::IpAddr;

use palisade_clock::timestamp::rfc3339;
use serde::Serialize;

use super::{Payer, folders, journal};
use crate::access::Role;
use crate::error::Result;
use crate::request::HttpRequest;
use crate::request_id::RequestId;

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    List,
    /// A proof, with its request and its response.
    Read,
    Delete,
}

/// It has no text and no reference, so an erasure need not touch it.
#[derive(Serialize)]
struct Entry<'a> {
    time: &'a str,
    role: Role,
    address: Option<IpAddr>,
    action: Action,
    proof: Option<String>,
}

impl Payer {
    /// Call this before the action, which must not happen if it fails.
    pub(crate) fn audit(
        &self,
        http: &HttpRequest,
        action: Action,
        proof: Option<RequestId>,
    ) -> Result<()> {
        let time = rfc3339(palisade_clock::unix_seconds());
        let file = self.folders.own.join(folders::AUDIT).join(format!("{time:.10}.jsonl"));
        let proof = proof.map(|id| id.to_string());
        let entry = Entry { time: &time, role: http.role, address: http.address, action, proof };
        Ok(journal::commit(&file, &entry, self.mode)?)
    }
}
