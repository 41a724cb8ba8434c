//! Goal: if the thread that runs models (a *slot*) panics, the validator declines its committee
//! seat for that job, and the slot still runs the next job.

use protocol::events::{Event, FailCode};
use protocol::units::Fuel;

use crate::cluster::Cluster;
use crate::fake::PANIC_BYTE;
use crate::paid_job::{is_job_end, submit_with_terms};

#[test]
fn a_slot_that_panics_declines_its_seat_and_serves_the_next() {
    let cluster = Cluster::start(4);
    cluster.wait_height(2);
    // With four seats, every node runs both jobs.
    let terms = (4, Fuel(2_000_000_000));
    submit_with_terms(&cluster, 1, [PANIC_BYTE, 2, 3, 4], terms);
    let (_, end) = cluster.wait_event(1, "the end of the first job", is_job_end);
    let declined = matches!(end, Event::Failed { code: FailCode::Declined, .. });
    assert!(declined, "{end:?}");
    submit_with_terms(&cluster, 2, [1, 2, 3, 4], terms);
    cluster.wait_settled(1, 1);
}
