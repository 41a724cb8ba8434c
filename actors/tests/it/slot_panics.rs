//! Goal: if the thread that runs models (a *slot*) panics, the validator declines its
//! seat for that job, and the slot still runs the next job.

use palisade_protocol::events::{Event, FailCode};

use crate::cluster::InProcessCluster;
use crate::fake::PANIC_BYTE;
use crate::paid_job::{is_job_end, submit_with};

#[test]
fn a_slot_that_panics_declines_its_seat_and_serves_the_next() {
    let cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    // Every validator is called for this job, because each declines it.
    submit_with(&cluster, 1, [PANIC_BYTE, 2, 3, 4]);
    let (_, end) = cluster.wait_event(1, "the end of the first job", is_job_end);
    let declined = matches!(end, Event::Failed { code: FailCode::NotAttested, .. });
    assert!(declined, "{end:?}");
    submit_with(&cluster, 2, [1, 2, 3, 4]);
    cluster.wait_settled(1, 1);
}
