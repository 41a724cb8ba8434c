//! The witness: an honest API client that sends small requests during an attack and measures the
//! response times. Every test requires that it is served, and the benchmarks judge how fast.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use palisade_clock::Stopwatch;
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::http::{connect_from, http_exchange};

use super::honest::HonestNet;

/// Minimum number of measured responses from each node.
const MIN_RESPONSES: usize = 100;
/// Limit for the 95th percentile of the response time during an attack.
const RESPONSE_TIME_MAX: Duration = Duration::from_millis(300);

/// The 95th percentiles of the response times of the attacked node and of another one.
#[derive(Debug)]
pub(super) struct ResponseTimes {
    attacked: Duration,
    unattacked: Duration,
}

impl ResponseTimes {
    pub(super) fn of([attacked, unattacked]: [Vec<Duration>; 2]) -> Self {
        Self { attacked: p95(attacked), unattacked: p95(unattacked) }
    }

    /// For benchmarks only. The attackers share the processor with all nodes, so the target grows
    /// with the time of the other node.
    pub(super) fn assert_meet_target(&self) {
        assert_meets_target(
            "p95 of the response time",
            self.attacked,
            RESPONSE_TIME_MAX.max(3 * self.unattacked),
        );
    }
}

/// Runs `attack` against the first validator. Meanwhile the witness, at the IP address
/// `witness_ip`, polls the status of that node and of one that is not attacked. Checks that all
/// its requests succeed and that the testnet is unharmed.
///
/// The return value of `attack`, such as its open connections, is kept alive during these checks.
pub(super) fn run_attack<T>(
    net: &HonestNet,
    witness_ip: &str,
    attack: impl FnOnce() -> T,
) -> ResponseTimes {
    let is_finished = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let witness_thread = scope.spawn(|| {
            let mut times = [Vec::new(), Vec::new()];
            while !is_finished.load(Ordering::SeqCst) || times[0].len() < MIN_RESPONSES {
                for (name, times) in ["alice", "bob"].into_iter().zip(&mut times) {
                    times.push(response_time(&net.api(name), witness_ip));
                }
                std::thread::sleep(Duration::from_millis(30));
            }
            ResponseTimes::of(times)
        });
        // Stop the witness even if an assertion of the attack fails.
        struct SetOnDrop<'a>(&'a AtomicBool);
        impl Drop for SetOnDrop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::SeqCst);
            }
        }
        let set_on_drop = SetOnDrop(&is_finished);
        let resources = attack();
        net.check_unharmed();
        drop(set_on_drop);
        let times = witness_thread.join().unwrap();
        drop(resources);
        println!("{witness_ip}: {times:?}");
        times
    })
}

pub(super) fn response_time(api: &str, witness_ip: &str) -> Duration {
    let clock = Stopwatch::start();
    let (status, text) = http_exchange(connect_from(witness_ip, api), &get(api, "/v1/status"));
    assert_eq!(status, 200, "{text}");
    clock.elapsed()
}

fn p95(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[(times.len() - 1) * 95 / 100]
}

/// A `GET` request that closes the connection after the response.
pub(crate) fn get(api: &str, path: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nHost: {api}\r\nConnection: close\r\n\r\n").into_bytes()
}

/// The head of a request with this content length.
pub(crate) fn head(api: &str, method: &str, path: &str, length: usize) -> String {
    format!(
        "{method} {path} HTTP/1.1\r\nHost: {api}\r\nConnection: close\r\n\
         Content-Type: application/octet-stream\r\nContent-Length: {length}\r\n\r\n"
    )
}
