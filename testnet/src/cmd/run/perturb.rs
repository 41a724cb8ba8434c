//! Injects the faults of a manifest into nodes and their links, one after the other.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::manifest::{Manifest, Perturbation};
use crate::net::Net;

/// Time after each fault for the node to recover.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// Time after which a fault is undone. A restart needs no undoing.
const FAULT_DURATION: Duration = Duration::from_secs(3);

/// Injects all faults of the manifest. `fault_active` is set from the start of each fault until
/// [`RECOVERY_TIME`] after its end.
pub(super) fn inject_all(
    net: &Net,
    manifest: &Manifest,
    fault_active: &AtomicBool,
) -> Result<Vec<Value>> {
    let mut faults = Vec::new();
    for name in manifest.names() {
        for perturbation in &manifest.node[&name].perturb {
            fault_active.store(true, Ordering::SeqCst);
            let fault = inject(net, &name, perturbation);
            fault_active.store(false, Ordering::SeqCst);
            faults.push(fault?);
        }
    }
    Ok(faults)
}

/// Injects one fault into a node and undoes it.
fn inject(net: &Net, name: &str, perturbation: &Perturbation) -> Result<Value> {
    let height = super::expectations::height(net);
    let request = perturbation.request(name).map_err(anyhow::Error::msg)?;
    net.request(&request)?;
    if let Some(undo) = request.undo() {
        // The fault lasts for a fixed time. This waits for no condition.
        std::thread::sleep(FAULT_DURATION);
        net.request(&undo)?;
    }
    std::thread::sleep(RECOVERY_TIME);
    Ok(json!({ "at_height": height, "kind": perturbation, "node": name }))
}
