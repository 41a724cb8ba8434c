//! The key `workers`, which gives nodes a pool of workers.

use super::{Manifest, ManifestError, invalid_value};
use crate::plan::PlannedPool;

/// Maximum number of workers of one node.
const WORKERS_MAX: usize = 32;

impl Manifest {
    /// The pool of a node; `None` if the node runs models itself.
    pub(crate) fn pool(&self, node: &str) -> Option<PlannedPool> {
        let workers = self.node.get(node)?.workers.or(self.workers)?;
        Some(PlannedPool::of(node, workers))
    }

    /// Checks the size of each pool, and the names of its processes.
    pub(crate) fn check_workers(&self) -> Result<(), ManifestError> {
        let refuse = |reason: String| Err(invalid_value("workers", reason));
        for node in self.node.keys() {
            let Some(pool) = self.pool(node) else { continue };
            let count = pool.workers.len();
            if count > WORKERS_MAX {
                return refuse(format!("{count} for {node}, but 0 to {WORKERS_MAX} are allowed"));
            }
            if let Some(name) = pool.names().find(|name| self.node.contains_key(*name)) {
                return refuse(format!("rename the node `{name}`: {node}'s pool needs that name"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Manifest, ManifestError> {
        Manifest::parse(&format!("chain_name = \"palisade-local-1\"\n{text}"))
    }

    #[test]
    fn a_node_overrides_the_number_of_workers() {
        for (text, expected) in [
            ("[node.a]\n[node.b]", [None, None]),
            ("[node.a]\n[node.b]\nworkers = 2", [None, Some(2)]),
            ("workers = 3\n[node.a]\n[node.b]\nworkers = 0", [Some(3), Some(0)]),
        ] {
            let manifest = parse(text).unwrap();
            assert_eq!(["a", "b"].map(|node| Some(manifest.pool(node)?.workers.len())), expected);
            assert_eq!(Manifest::parse(&toml::to_string(&manifest).unwrap()), Ok(manifest));
        }
    }

    #[test]
    fn errors_name_the_remedy() {
        for (text, remedy) in [
            ("workers = 33\n[node.a]", "0 to 32"),
            ("workers = 0\n[node.a]\n[node.a-broker]", "rename the node `a-broker`"),
            ("workers = 1\n[node.a]\n[node.a-worker-1]", "rename the node `a-worker-1`"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }
}
