//! Goal: a seat (a validator's place in a job's committee) reveals its result in time, even if its
//! reveal window opens while it waits for the node's only run slot.
//!
//! Method: a node commits to the results of two jobs and restarts, so that it must run both again.
//! The first run blocks the slot until the reveal windows of both jobs are open.

use protocol::events::Event;
use protocol::units::Fuel;

use crate::cluster::Cluster;
use crate::paid_job::{is_job_end, submit_with_terms};

/// Index of the node that restarts. The runs of the other nodes are blocked until it is up again,
/// which keeps the reveal windows from opening earlier.
const RESTARTED: usize = 3;

#[test]
fn a_seat_that_waits_while_its_window_opens_is_revealed() {
    let mut cluster = Cluster::start(4);
    for gate in &cluster.gates[..RESTARTED] {
        gate.close();
    }
    cluster.wait_height(2);
    for client in [1, 2] {
        submit_with_terms(&cluster, client, [1, 2, 3, client], (4, Fuel(2_000_000_000)));
    }
    let own = cluster.validator(RESTARTED);
    let committed =
        |event: &Event| matches!(event, Event::Committed { validator, .. } if *validator == own);
    cluster.wait_events(0, "both commits", 2, committed);
    cluster.stop_node(RESTARTED);
    cluster.gates[RESTARTED].close();
    cluster.start_node(RESTARTED);
    let tip = cluster.node(0).snapshot().height;
    cluster.wait(RESTARTED, "the tip", |s| s.height >= tip);
    for gate in &cluster.gates[..RESTARTED] {
        gate.open();
    }
    let window = |event: &Event| matches!(event, Event::RevealWindow { .. });
    cluster.wait_events(RESTARTED, "both windows", 2, window);
    cluster.gates[RESTARTED].open();
    cluster.wait_events(0, "the ends of both jobs", 2, is_job_end);
    let revealed =
        |event: &Event| matches!(event, Event::Revealed { validator, .. } if *validator == own);
    let events = cluster.events(0);
    let reveals = events.iter().filter(|(_, event)| revealed(event));
    assert_eq!(reveals.count(), 2);
}
