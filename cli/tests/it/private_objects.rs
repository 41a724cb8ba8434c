//! Fixture for the tests in `roles`: blobs of different accounts on one node, which only their owners,
//! auditors and operators may read.

use protocol::digest::sha256;

use crate::secure_node::{Caller, SecureNode};

/// Ids of private objects, each with the name of the caller that it belongs to.
pub(crate) struct Objects {
    blobs: Vec<(&'static str, String)>,
}

impl Objects {
    /// The ids to request from a route, each with whether the object belongs to `caller`. For a
    /// route without private objects, returns one id that does not exist.
    pub(crate) fn for_route(&self, method: &str, path: &str, caller: &str) -> Vec<(String, bool)> {
        if (method, path) != ("GET", "/v1/blobs/{}") {
            return vec![("0".repeat(64), false)];
        }
        self.blobs.iter().map(|(owner, id)| (id.clone(), *owner == caller)).collect()
    }
}

/// Uploads one blob each as `client` and `validator`.
pub(crate) fn create_objects(
    node: &SecureNode,
    client: &Caller<'_>,
    validator: &Caller<'_>,
) -> Objects {
    let blobs = [client, validator].map(|owner| {
        let bytes = format!("an input of {}", owner.name);
        let id = sha256(bytes.as_bytes()).to_string();
        let put = node.request(owner, "PUT", &format!("/v1/blobs/{id}"), bytes.as_bytes());
        assert_eq!(put.0, 201, "{}", put.1);
        (owner.name, id)
    });
    Objects { blobs: blobs.to_vec() }
}
