//! An honest client that runs jobs during an attack. It shows that the attack does not take the
//! job service away.

use std::time::Duration;

use palisade_clock::Stopwatch;
use palisade_fixtures::benchmark::report;
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES};

/// Blocks by which an attack may delay a job.
const DELAY_BLOCKS_MAX: u64 = 10;

/// What one job took, from before its submission to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct JobTime {
    blocks: u64,
    time: Duration,
}

/// The times of a job before an attack, and of the slowest one during it.
#[derive(Debug)]
pub(crate) struct JobDelay {
    usual: JobTime,
    slowest: JobTime,
}

impl JobDelay {
    /// For speed tests only: on a busy machine, jobs are also delayed without an attack.
    pub(crate) fn report(&self) {
        report(
            "blocks for the slowest job",
            self.slowest.blocks,
            self.usual.blocks + DELAY_BLOCKS_MAX,
        );
    }
}

/// As [`settle_during_with`], for digits jobs that `client-0` sends to alice.
pub(crate) fn settle_during<T>(net: &Cluster, attack: impl FnOnce() -> T) -> (T, JobDelay) {
    let client = Client::new(net, "client-0");
    let digits = JobFiles::digits(net);
    settle_during_with(net, || client.submit_small(&digits, DIGITS_FUEL), attack)
}

/// Runs `attack` on this thread, and meanwhile one job after another, of which `submit` returns the
/// id. Asserts that all settle and that no validator drops or penalizes another, and returns the result
/// of `attack` together with the times of the jobs. The last job starts after `attack` has returned,
/// while its result, such as its open connections, is still alive.
pub(crate) fn settle_during_with<T>(
    net: &Cluster,
    submit: impl Fn() -> String + Sync,
    attack: impl FnOnce() -> T,
) -> (T, JobDelay) {
    let observer = Client::at(net, "client-0", "bob");
    let run = || {
        let height = observer.height();
        let clock = Stopwatch::start();
        let jobs = net.wait_until_settled(&[submit()]);
        let blocks = jobs[0].end_height.unwrap().0.saturating_sub(height);
        JobTime { blocks, time: clock.elapsed() }
    };
    // With the first job, the validators fetch the model.
    run();
    let usual = run();
    // The sender is dropped when the attack returns or panics.
    let (is_running, ended) = std::sync::mpsc::channel::<()>();
    let (result, mut times) = std::thread::scope(|scope| {
        let jobs = scope.spawn(move || {
            let mut times = Vec::new();
            while ended.try_recv() != Err(std::sync::mpsc::TryRecvError::Disconnected) {
                times.push(run());
            }
            times.push(run());
            times
        });
        let result = attack();
        drop(is_running);
        (result, jobs.join().unwrap())
    });
    net.assert_no_peer_incidents(&NAMES);
    times.sort();
    let count = times.len();
    let slowest = times[times.len() - 1];
    println!("usual {usual:?}; {count} jobs during the attack, the slowest {slowest:?}");
    (result, JobDelay { usual, slowest })
}
