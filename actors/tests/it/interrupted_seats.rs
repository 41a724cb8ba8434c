//! Goal: neither a restart nor a drain costs a validator a seat, or a job its result.

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile};
use palisade_ledger::State;
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::tx::{Report, SeatStatement, UnavailableReason};
use palisade_protocol::units::Height;

use crate::cluster::InProcessCluster;
use crate::paid_job::{first_call, submit, submit_with};

/// Byzantine profile that reveals no trace.
#[derive(Debug)]
struct WithheldTrace;

impl ByzantineProfile for WithheldTrace {
    fn name(&self) -> &'static str {
        "withheld-trace"
    }

    fn report(&self, mut report: Report, _: &State, _: &ByzantineContext) -> Option<Report> {
        report.entries.retain(|entry| !matches!(entry.statement, SeatStatement::RevealTrace(_)));
        Some(report)
    }
}

/// Method: one seat attests and restarts while the other's run is blocked, so it has its trace only on
/// disk. The other withholds the trace.
#[test]
fn a_restarted_attester_reveals_its_trace() {
    let mut cluster = InProcessCluster::start_byzantine(0, WithheldTrace);
    cluster.gates.iter().for_each(|gate| gate.close());
    submit(&cluster);
    let [first, second] = first_call(&cluster);
    let own = cluster.validator(first);
    cluster.gates[first].open();
    cluster.wait_event(second, "an attestation", |event| matches!(event, Event::Attested { .. }));
    cluster.stop_node(first);
    cluster.gates[first].close();
    cluster.start_node(first);
    // The time to reveal begins with the result, so the node must have caught up by then.
    cluster.wait_height(cluster.node(second).snapshot().height.0 + 1);
    cluster.node(second).set_byzantine_profile(Some((WithheldTrace.name(), Height(0)))).unwrap();
    cluster.gates[second].open();
    let is_revealed = |event: &Event| matches!(event, Event::TraceRevealed { validator, .. } if *validator == own);
    cluster.wait_event(second, "the trace", is_revealed);
}

#[test]
fn the_second_attester_reveals_in_its_turn() {
    let cluster = InProcessCluster::start_byzantine(0, WithheldTrace);
    cluster.gates.iter().for_each(|gate| gate.close());
    submit(&cluster);
    // The seat that was called second attests first.
    let [second, first] = first_call(&cluster);
    cluster.node(first).set_byzantine_profile(Some((WithheldTrace.name(), Height(0)))).unwrap();
    cluster.gates[first].open();
    cluster.wait_event(second, "an attestation", |event| matches!(event, Event::Attested { .. }));
    cluster.gates[second].open();
    let (decided, _) =
        cluster.wait_event(0, "the result", |event| matches!(event, Event::Final { .. }));
    let (revealed, _) =
        cluster.wait_event(0, "the trace", |event| matches!(event, Event::TraceRevealed { .. }));
    assert!(revealed > decided.plus(3), "{revealed} after {decided}");
}

#[test]
fn a_drained_node_gets_no_seats_and_is_available_after_its_restart() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    let own = cluster.validator(3);
    let wait_for = |cluster: &InProcessCluster, availability| {
        cluster.wait(0, "the availability", |snapshot| {
            snapshot.state.validators.get(&own).is_some_and(|row| row.availability == availability)
        });
    };
    assert!(!cluster.node(3).is_drained());
    cluster.node(3).set_host_problem(UnavailableReason::Drained, true);
    // The shutdown waits until the chain shows the drain.
    let drained = cluster.node(3).clone();
    cluster.stop_node(3);
    assert!(drained.is_drained());
    drop(drained);
    wait_for(&cluster, Availability::Unavailable(UnavailableReason::Drained));
    for client in 1..=6 {
        submit_with(&cluster, client, [1, 2, 3, client]);
    }
    cluster.wait_settled(0, 6);
    let is_called = |event: &Event| matches!(event, Event::Called { validators, .. } if validators.contains(&own));
    assert!(!cluster.events(0).iter().any(|(_, event)| is_called(event)));
    cluster.start_node(3);
    wait_for(&cluster, Availability::Available);
}
