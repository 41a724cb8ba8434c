//! Goal: a wrong attestation does not become the result. Its validator, and no other, has a slash
//! held and then executed, and its node raises an alert.

use palisade_actors::byzantine::ByzantineProfile;
use palisade_executor::SeatResult;
use palisade_protocol::digest::JobId;
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::job_files::root_of_output;
use palisade_protocol::units::{Amount, Height};

use crate::cluster::InProcessCluster;
use crate::paid_job::{first_call, submit};

/// Byzantine profile that changes the last byte of each output.
#[derive(Debug)]
pub(crate) struct FaultySeat;

impl ByzantineProfile for FaultySeat {
    fn name(&self) -> &'static str {
        "faulty"
    }

    fn result(&self, _: &JobId, mut result: SeatResult) -> SeatResult {
        // The first byte after the count, so that the output stays well-formed.
        result.output[4] ^= 1;
        result.answer.result_root = root_of_output(&result.output).unwrap();
        result
    }
}

#[test]
fn a_wrong_result_is_outvoted_and_slashed() {
    let cluster = InProcessCluster::start_byzantine(0, FaultySeat);
    cluster.gates.iter().for_each(|gate| gate.close());
    submit(&cluster);
    let [index, honest] = first_call(&cluster);
    let faulty = cluster.validator(index);
    cluster.node(index).set_byzantine_profile(Some(("faulty", Height(0)))).unwrap();
    cluster.gates.iter().for_each(|gate| gate.open());

    cluster.wait_settled(honest, 1);
    let is_slash = |event: &Event| matches!(event, Event::Slashed { .. });
    let (_, slash) = cluster.wait_event(honest, "the slash", is_slash);
    let Event::Slashed { validator, offence, amount, job: Some(job), .. } = slash else {
        panic!("{slash:?}")
    };
    assert_eq!((validator, offence, amount), (faulty, Offence::WrongResult, Amount::pal(50)));
    let state = &cluster.node(honest).snapshot().state;
    let head = state.jobs.get(&job).unwrap();
    assert!(head.is_contested);
    assert!(head.attesters().count() == 3 && head.attesters().all(|seat| seat.validator != faulty));
    let held = cluster
        .events(honest)
        .into_iter()
        .filter(|(_, event)| matches!(event, Event::SlashHeld { .. }));
    assert_eq!(held.count(), 1);
    let has_alert = |index: usize| {
        let metrics = cluster.nodes[index].as_ref().unwrap().registry.gather();
        let alert = metrics.iter().find(|it| it.name() == "palisade_seats_contradicted_total");
        alert.unwrap().get_metric()[0].get_counter().get_value() > 0.0
    };
    cluster.wait(index, "the alert", |_| has_alert(index));
    assert!(!has_alert(honest));
    // Only the contradicted node has kept copies of manifest and bundle until the end of the hold.
    let deletions = |index: usize| {
        let metrics = cluster.nodes[index].as_ref().unwrap().registry.gather();
        let deleted = metrics.iter().find(|it| it.name() == "palisade_audit_deleted_inputs_total");
        deleted.unwrap().get_metric()[0].get_counter().get_value()
    };
    cluster.wait(index, "the deletion of the copies", |_| deletions(index) == 3.0);
    cluster.wait(honest, "the deletion of the input", |_| deletions(honest) == 1.0);
    // The run and the payment are on the chain, so the job leaves only the record of its deletion.
    let audited = || -> Vec<String> {
        let metrics = cluster.nodes[honest].as_ref().unwrap().registry.gather();
        let records = metrics.iter().filter(|it| it.name() == "palisade_audit_records_total");
        let series = records.flat_map(|it| it.get_metric());
        let kinds = series.map(|it| it.get_label()[0].value().to_owned());
        kinds.filter(|kind| !kind.starts_with("validator_")).collect()
    };
    cluster.wait(honest, "its record", |_| audited().iter().any(|kind| kind == "inputs_deleted"));
    assert_eq!(audited(), ["inputs_deleted", "start"]);
    cluster.assert_agreement();
}
