//! Goal: a validator that reveals a wrong job result is slashed by the exact amount and jailed, and
//! no other validator is slashed. The differing results *escalate* the job: all validators run it
//! and vote on the result.

use actors::byzantine::{ByzantineProfile, SeatResult};
use protocol::digest::{JobId, sha256};
use protocol::events::{Event, Offence};
use protocol::job::SeatRef;
use protocol::result::{Dtype, OutputTensor, encode_blob, result_root};
use protocol::units::Amount;

use crate::cluster::Cluster;
use crate::paid_job;

/// Byzantine profile that replaces the result of each run with a wrong one.
#[derive(Debug)]
struct FaultySeat;

impl ByzantineProfile for FaultySeat {
    fn name(&self) -> &'static str {
        "faulty"
    }

    fn result(&self, _: &SeatRef, _: u16, result: SeatResult) -> SeatResult {
        let outputs = [OutputTensor {
            name: "sum".to_owned(),
            dtype: Dtype::U8,
            dims: vec![1],
            elements: vec![sha256(&result.output).as_bytes()[0] ^ 1],
        }];
        SeatResult {
            result_root: result_root(&outputs).unwrap(),
            output: encode_blob(&outputs).unwrap(),
            ..result
        }
    }
}

/// Asserts that a restarted node still lets every peer download the input of an escalated job.
fn assert_input_is_public_after_restart(cluster: &mut Cluster, index: usize, job: JobId) {
    let snapshot = cluster.node(index).snapshot();
    let input = snapshot.state.requests.get(&job).unwrap().spec.input_root();
    cluster.stop_node(index);
    cluster.start_node(index);
    let is_public = || cluster.node(index).public_blobs().contains(&input);
    cluster.wait(index, "a public input", |_| is_public());
}

#[test]
fn a_wrong_result_is_slashed_after_escalation() {
    let mut cluster = Cluster::start_byzantine(1, FaultySeat);
    let faulty = cluster.validator(3);
    // Each committee has three of the four validators. Submit jobs until one has the faulty
    // validator.
    let mut faulty_job = None;
    for submitted in 0..8 {
        paid_job::submit(&cluster);
        let drawn = |event: &Event| match event {
            Event::Assigned { job, seats, .. } => Some((*job, seats.contains(&faulty))),
            _ => None,
        };
        let is_draw = |event: &Event| drawn(event).is_some();
        cluster.wait_events(1, "another draw", submitted + 1, is_draw);
        let events = cluster.events(1);
        let mut draws = events.iter().filter_map(|(_, event)| drawn(event));
        faulty_job = draws.find_map(|(job, has_faulty)| has_faulty.then_some(job));
        if faulty_job.is_some() {
            break;
        }
    }
    let job = faulty_job.expect("one of eight committees has the faulty validator");
    let (_, end) = cluster.wait_event(1, "the end of the job", |event| {
        event.job() == Some(job)
            && matches!(
                event,
                Event::Resolved { .. } | Event::Ambiguous { .. } | Event::Failed { .. }
            )
    });
    let events = cluster.events(1);
    let job_events: Vec<_> = events.iter().filter(|(_, event)| event.job() == Some(job)).collect();
    assert!(matches!(end, Event::Resolved { .. }), "{job_events:#?}");
    let slashes: Vec<_> = events
        .iter()
        .filter_map(|(_, event)| match event {
            Event::Slashed { validator, offence, amount, .. } => {
                Some((*validator, *offence, *amount))
            }
            _ => None,
        })
        .collect();
    assert_eq!(slashes, [(faulty, Offence::WrongResult, Amount::pal(50))]);
    let state = &cluster.node(1).snapshot().state;
    assert!(state.validators.get(&faulty).unwrap().jail.is_some());
    let (_, paid) = cluster.wait_event(
        1,
        "a payment",
        |event| matches!(event, Event::Released { job: paid_for, .. } if *paid_for == job),
    );
    assert!(matches!(paid, Event::Released { .. }));
    assert_input_is_public_after_restart(&mut cluster, 3, job);
    cluster.assert_agreement();
}
