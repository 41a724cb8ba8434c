//! Faults that a `testnet run` injects into the nodes of a manifest.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Manifest, ManifestError, invalid_value};
use crate::plan::Isolation;
use crate::supervisor::{Fault, LinkFault, Request};

/// A fault that a `testnet run` injects into a node. All but `Restart` are undone after three seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Perturbation {
    /// Kill the process with SIGKILL.
    Kill,
    /// Pause the process with SIGSTOP.
    Pause,
    /// Stop the process with SIGTERM and start it again at once.
    Restart,
    /// Cut all links of the node.
    Disconnect,
    /// Partition the network: the node and the listed nodes on one side, all others on the other.
    Partition(Vec<String>),
    /// Delay the links of the node by a time such as `"80ms"`.
    Delay(String),
    /// Lose a share of the datagrams on the links of the node, such as `"5%"`.
    Loss(String),
}

impl Perturbation {
    /// The request to the supervisor that injects this fault into a node.
    ///
    /// # Errors
    /// A message for the user if the delay or the loss rate is invalid.
    pub(crate) fn request(&self, node: &str) -> Result<Request, String> {
        let mut nodes = vec![node.to_owned()];
        let process_fault = |kind, nodes| Ok(Request::Fault { kind, nodes });
        let fault = match self {
            Self::Kill => return process_fault(Fault::Kill, nodes),
            Self::Pause => return process_fault(Fault::Pause, nodes),
            Self::Restart => return process_fault(Fault::Restart, nodes),
            Self::Disconnect => LinkFault::Disconnect,
            Self::Partition(others) => {
                nodes.extend(others.iter().cloned());
                LinkFault::Partition
            }
            Self::Delay(text) => LinkFault::delay(text)?,
            Self::Loss(text) => LinkFault::loss(text)?,
        };
        Ok(Request::Links { fault, nodes })
    }
}

impl Manifest {
    pub(super) fn check_perturbations(&self, name: &str) -> Result<(), ManifestError> {
        let invalid = |reason: String| invalid_value(format!("node.{name}.perturb"), reason);
        for perturbation in &self.node[name].perturb {
            let request = perturbation.request(name).map_err(invalid)?;
            let Request::Links { nodes, .. } = request else {
                continue;
            };
            if self.mode != Isolation::Netns {
                return Err(invalid("link faults need `mode = \"netns\"`".into()));
            }
            if let Some(unknown) = nodes.iter().find(|node| !self.node.contains_key(*node)) {
                return Err(invalid(format!("no node `{unknown}`")));
            }
        }
        Ok(())
    }

    /// The nodes that have perturbations or are listed in the partition of another node.
    pub(super) fn perturbed_nodes(&self) -> BTreeSet<&String> {
        let mut nodes = BTreeSet::new();
        for (name, node) in &self.node {
            for perturbation in &node.perturb {
                nodes.insert(name);
                if let Perturbation::Partition(others) = perturbation {
                    nodes.extend(others);
                }
            }
        }
        nodes
    }
}
