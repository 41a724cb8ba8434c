//! Goal: validators that delay their responses to file requests cannot make a seat give
//! up. Method: three of four validators delay them, and each job's input is uploaded only
//! to the honest one.

use std::time::Duration;

use palisade_actors::byzantine::ByzantineProfile;
use palisade_ledger::jobs::SeatState;

use crate::cluster::InProcessCluster;
use crate::paid_job;

/// Byzantine profile that delays each response to a file request by 11 seconds.
#[derive(Debug)]
struct StallingServer;

impl ByzantineProfile for StallingServer {
    fn name(&self) -> &'static str {
        "stalls"
    }

    fn file_delay(&self) -> Duration {
        Duration::from_secs(11)
    }
}

const JOBS: u8 = 10;

#[test]
fn a_stalled_file_request_does_not_make_a_seat_give_up() {
    let cluster = InProcessCluster::start_byzantine(3, StallingServer);
    for client in 1..=JOBS {
        paid_job::submit_with(&cluster, client, [1, 2, 3, client]);
    }
    cluster.wait_settled(1, JOBS);
    let snapshot = cluster.node(1).snapshot();
    for (job, head) in snapshot.state.jobs.iter() {
        let has_attested = |state| matches!(state, SeatState::Attested(_));
        assert!(head.seats.iter().all(|seat| has_attested(seat.state)), "{job}: {:?}", head.seats);
    }
}
