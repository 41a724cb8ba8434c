//! Goal: a burst of audit records that exceeds the queue of the storage writer does not stop the
//! node. Such a burst happens when a node that lost its state processes all stored events again.

use palisade_protocol::digest::Digest;

use crate::cluster::InProcessCluster;

const RECORDS: u32 = 5_000;

#[test]
fn thousands_of_records_at_once_are_all_written() {
    let cluster = InProcessCluster::start(1);
    cluster.wait_height(1);
    let node = cluster.nodes[0].as_ref().unwrap();
    let audit = node.handle.audit();
    for number in 0..RECORDS {
        audit.record("test", "burst", number.to_string(), Digest::ZERO);
    }
    let written = || {
        let families = node.registry.gather();
        let counter = families
            .iter()
            .filter(|family| family.name() == "palisade_audit_records_total")
            .flat_map(|family| family.get_metric())
            .find(|metric| metric.get_label()[0].value() == "burst");
        counter.map_or(0.0, |metric| metric.get_counter().get_value())
    };
    let before = node.handle.snapshot().height;
    cluster.wait(0, "new blocks, and all records written", |snapshot| {
        snapshot.height > before.plus(1) && written() >= f64::from(RECORDS)
    });
}
