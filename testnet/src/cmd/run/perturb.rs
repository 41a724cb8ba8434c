//! Fault injection of `testnet run`: applies the `perturb` list of each node in the manifest, one
//! fault after the other. Each fault is undone before the next one begins.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::manifest::{Manifest, Perturbation};
use crate::net::Net;

/// Time after each fault for the node to recover.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// Time after which a fault is undone. A restart needs no undoing.
const FAULT_DURATION: Duration = Duration::from_secs(3);

/// An injected fault.
#[derive(Debug, Serialize)]
pub(super) struct FaultRow {
    at_height: Option<u64>,
    kind: Perturbation,
    node: String,
}

/// Injects all faults of the manifest and returns a report row for each. `fault_active` is set from
/// the start of each fault until [`RECOVERY_TIME`] after its end, so that the manifest's
/// expectations with `always = true` tolerate a node that does not answer.
pub(super) fn inject_all(
    net: &Net,
    manifest: &Manifest,
    fault_active: &AtomicBool,
) -> Result<Vec<FaultRow>> {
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

/// Injects one fault into a node, undoes it, and gives the node time to recover.
fn inject(net: &Net, name: &str, perturbation: &Perturbation) -> Result<FaultRow> {
    let height = super::expectations::height(net);
    let request = perturbation.request(name).map_err(anyhow::Error::msg)?;
    net.request(&request)?;
    if let Some(undo) = request.undo() {
        std::thread::sleep(FAULT_DURATION);
        net.request(&undo)?;
    }
    std::thread::sleep(RECOVERY_TIME);
    Ok(FaultRow { at_height: height, kind: perturbation.clone(), node: name.to_owned() })
}
