//! An honest client that runs jobs during an attack. It shows that the attack does not take the
//! job service away.

use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES};

/// Blocks by which an attack may delay a job.
const DELAY_BLOCKS_MAX: u64 = 10;

/// The blocks that a job took before an attack, and that the slowest one took during it. They are counted
/// from when a node has accepted the job, so that a slow client adds none.
#[derive(Debug)]
pub(crate) struct JobDelay {
    pub(crate) slowest_blocks: u64,
    usual_blocks: u64,
}

impl JobDelay {
    pub(crate) const fn blocks_max(&self) -> u64 {
        self.usual_blocks + DELAY_BLOCKS_MAX
    }
}

/// As [`settle_during_with`], for digits jobs that `client-0` sends to alice, and also asserts that the
/// attack delays none. They need less of the processor than a block does, so a busy machine slows both.
pub(crate) fn settle_during<T>(net: &Cluster, attack: impl FnOnce() -> T) -> T {
    let client = Client::new(net, "client-0");
    let digits = JobFiles::digits(net);
    let submit = || client.submit_small(&digits, DIGITS_FUEL);
    let (result, delay) = settle_during_with(net, submit, attack);
    assert!(delay.slowest_blocks <= delay.blocks_max(), "a job was delayed: {delay:?}");
    result
}

/// Runs `attack` on this thread, and meanwhile one job after another, of which `submit` returns the
/// id. Asserts that all settle and that no validator drops or penalizes another, and returns the result
/// of `attack` together with the delay of the jobs. The last job starts after `attack` has returned,
/// while its result, such as its open connections, is still alive.
pub(crate) fn settle_during_with<T>(
    net: &Cluster,
    submit: impl Fn() -> String + Sync,
    attack: impl FnOnce() -> T,
) -> (T, JobDelay) {
    let observer = Client::at(net, "client-0", "bob");
    let run = || {
        let id = submit();
        let height = observer.height();
        net.wait_until_settled(&[id])[0].end_height.unwrap().0.saturating_sub(height)
    };
    // With the first job, the validators fetch the model.
    run();
    let usual_blocks = run();
    // The sender is dropped when the attack returns or panics.
    let (is_running, ended) = std::sync::mpsc::channel::<()>();
    let (result, blocks) = std::thread::scope(|scope| {
        let jobs = scope.spawn(move || {
            let mut blocks = Vec::new();
            while ended.try_recv() != Err(std::sync::mpsc::TryRecvError::Disconnected) {
                blocks.push(run());
            }
            blocks.push(run());
            blocks
        });
        let result = attack();
        drop(is_running);
        (result, jobs.join().unwrap())
    });
    net.assert_no_peer_incidents(&NAMES);
    println!("a job took {usual_blocks} blocks before the attack, and during it {blocks:?}");
    let slowest_blocks = blocks.into_iter().max().unwrap();
    (result, JobDelay { slowest_blocks, usual_blocks })
}
