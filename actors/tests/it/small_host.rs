//! Goal: a validator gets no seat for a model that exceeds its memory, and the chain follows a change of it.

use std::collections::BTreeSet;

use palisade_protocol::events::Event;

use crate::cluster::InProcessCluster;
use crate::fake::PANIC_BYTE;
use crate::paid_job::{is_job_end, model_file, push_model, submit_with};

/// Restarts the last node with this memory, and waits until the chain knows whether the model fits.
fn resize(cluster: &mut InProcessCluster, memory_bytes: u64) {
    let id = cluster.validator(3);
    let bytes = model_file().len() as u64;
    let before = cluster.node(0).snapshot().state.has_memory_for(&id, bytes);
    cluster.stop_node(3);
    cluster.memory_bytes = memory_bytes;
    cluster.start_node(3);
    cluster.wait(0, "the report of the memory", |s| s.state.has_memory_for(&id, bytes) != before);
}

#[test]
fn a_host_gets_no_seat_for_a_model_that_exceeds_its_memory() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    push_model(&cluster, 0);
    resize(&mut cluster, 1 << 20);
    // Every validator declines this job, so the chain calls all that it can.
    submit_with(&cluster, 1, [PANIC_BYTE, 2, 3, 4]);
    cluster.wait_event(0, "the end of the job", is_job_end);
    let called = cluster.events(0).into_iter().flat_map(|(_, event)| match event {
        Event::Called { validators, .. } => validators,
        _ => Vec::new(),
    });
    assert_eq!(BTreeSet::from_iter(called), (0..3).map(|index| cluster.validator(index)).collect());
    submit_with(&cluster, 2, [1, 2, 3, 4]);
    cluster.wait_settled(0, 1);
    resize(&mut cluster, 1 << 30);
    cluster.assert_no_faults();
}
