//! The names of a pool's members, and how a certificate states them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::subjects;

/// The length of a DNS label, so that a worker can be named after its host.
const NAME_BYTES_MAX: usize = 63;
/// The URI in the node's certificate, which is also its user name at the broker.
pub(super) const NODE_URI: &str = "urn:palisade:pool:node";
const WORKER_URI_PREFIX: &str = "urn:palisade:pool:worker:";

/// The name of a worker. It is safe to use as one token of a subject, as a file name and in the
/// broker's configuration, and differs from the names of node and broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct WorkerName(String);

impl WorkerName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The URI in this worker's certificate, which is also its user name at the broker. A name that
    /// is revoked and added again gets another `enrollment`, so its old certificate stays revoked.
    pub(super) fn uri(&self, enrollment: u32) -> String {
        format!("{WORKER_URI_PREFIX}{self}:{enrollment:08x}")
    }
}

impl TryFrom<String> for WorkerName {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if matches!(text.as_str(), "node" | "broker") {
            return Err(format!("the name {text} is reserved: choose another"));
        }
        let is_valid = (1..=NAME_BYTES_MAX).contains(&text.len())
            && !text.starts_with('-')
            && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        is_valid.then_some(Self(text)).ok_or_else(|| {
            format!(
                "a worker's name has 1 to {NAME_BYTES_MAX} lowercase letters, digits and hyphens, \
                 and does not start with a hyphen"
            )
        })
    }
}

impl FromStr for WorkerName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.to_owned().try_into()
    }
}

impl fmt::Display for WorkerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// A client of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PoolMember {
    Node,
    Worker(WorkerName),
}

impl PoolMember {
    pub(super) fn from_uri(uri: &str) -> Option<Self> {
        if uri == NODE_URI {
            return Some(Self::Node);
        }
        let (name, _enrollment) = uri.strip_prefix(WORKER_URI_PREFIX)?.split_once(':')?;
        name.parse().ok().map(Self::Worker)
    }

    /// The prefix of the subjects on which this member receives replies.
    pub(super) fn inbox(&self) -> String {
        match self {
            Self::Node => subjects::inbox("node"),
            Self::Worker(name) => subjects::inbox(name.as_str()),
        }
    }
}

impl fmt::Display for PoolMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node => f.write_str("the node"),
            Self::Worker(name) => write!(f, "worker {name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_cannot_be_named_like_the_node_a_wildcard_or_a_path() {
        let long = "a".repeat(NAME_BYTES_MAX + 1);
        let names =
            ["node", "Node", "broker", "*", ">", "a.b", "a b", "a:b", "a\"", "a/b", "-a", ""];
        for name in names.into_iter().chain([long.as_str()]) {
            assert!(name.parse::<WorkerName>().is_err(), "{name}");
            assert!(serde_json::from_value::<WorkerName>(name.into()).is_err(), "{name}");
        }
        let name: WorkerName = "node-1".parse().unwrap();
        assert_eq!(PoolMember::from_uri(&name.uri(7)), Some(PoolMember::Worker(name)));
    }
}
