use futures::{FutureExt as _, StreamExt as _};
use palisade_clock::file_time as now;
use palisade_http::Body;
use palisade_http::header::HeaderMap;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::Amount;

use super::*;

type Header = (&'static str, &'static str);

const WINDOW: Duration = Duration::from_secs(3_600);
const JOB_KEY: JobKey = JobKey([1; 32]);
const PLAIN: Header = ("x-stainless-retry-count", "0");
const MARKED: Header = ("x-stainless-retry-count", "1");
const KEYED: Header = ("idempotency-key", "a");

/// Makes attempts at one request, and counts its jobs.
struct Caller {
    dir: tempfile::TempDir,
    requests: Arc<Requests>,
    retention: Retention,
    paid: u64,
}

fn callers() -> [Caller; 2] {
    [Retention::Disk, Retention::Memory].map(|retention| {
        let dir = tempfile::tempdir().unwrap();
        Caller {
            requests: Requests::new(dir.path().to_owned(), Mode::Shared, WINDOW),
            dir,
            retention,
            paid: 0,
        }
    })
}

impl Caller {
    /// Returns the number of the job that the attempt has paid for or joined.
    fn ask(&mut self, header: Header, arrived: SystemTime) -> (u64, Attempt) {
        let mut headers = HeaderMap::new();
        headers.insert(header.0, header.1.parse().unwrap());
        let identity = Identity::of("/", &headers, b"");
        let attempt = self.requests.attempt(identity, arrived).now_or_never().unwrap();
        let origin = attempt.begin(self.retention).unwrap();
        if attempt.recorded_job(JOB_KEY).is_none() {
            self.paid += 1;
            let job = numbered(self.paid, 0);
            attempt.commit(Line::Signed { origin, job_key: JOB_KEY, job }).unwrap();
        }
        (attempt.recorded_job(JOB_KEY).unwrap().fee, attempt)
    }

    fn receive(&mut self, header: Header, arrived: SystemTime) -> u64 {
        let (job, attempt) = self.ask(header, arrived);
        send_first_piece(attempt.finish(None), 100);
        job
    }

    fn fail(&mut self, header: Header, arrived: SystemTime) -> u64 {
        let (job, attempt) = self.ask(header, arrived);
        attempt.finish(Some(&Refusal::of_outcome(JobId::ZERO, "failed", Amount(1))));
        job
    }
}

fn numbered(number: u64, jobs_before: usize) -> RecordedJob {
    RecordedJob { job: [0; 32], fee: number, costs_before: vec![0; jobs_before], order: Vec::new() }
}

fn send_first_piece(delivery: Delivery, answer_bytes: usize) {
    let mut body = Body::notifying(vec![0; answer_bytes], Box::new(|| delivery.confirm()));
    assert!(body.next().now_or_never().flatten().is_some());
}

#[test]
fn a_retry_joins_until_the_last_piece_of_the_answer_is_sent() {
    for mut caller in callers() {
        let before = now() - WINDOW;
        drop(caller.ask(PLAIN, now()).1.finish(None));
        send_first_piece(caller.ask(PLAIN, now()).1.finish(None), 1 << 20);
        caller.requests = Requests::new(caller.dir.path().to_owned(), Mode::Shared, WINDOW);
        assert_eq!(caller.receive(PLAIN, now() + 2 * WINDOW), 1);
        assert_eq!(caller.receive(PLAIN, before), 1);
        assert_eq!(caller.receive(PLAIN, now()), 2);
    }
}

#[test]
fn retries_do_not_renew_their_window() {
    for mut caller in callers() {
        for (header, end) in [
            (MARKED, Caller::receive as fn(&mut Caller, Header, SystemTime) -> u64),
            (PLAIN, Caller::fail),
            (KEYED, Caller::fail),
        ] {
            let (job, ended) = (end(&mut caller, header, now()), now());
            assert_eq!(end(&mut caller, header, ended + WINDOW / 2), job);
            assert_eq!(end(&mut caller, header, ended + WINDOW), job + 1);
        }
    }
}

#[test]
fn a_slow_reader_does_not_end_the_next_request() {
    for mut caller in callers() {
        let slow = caller.ask(PLAIN, now()).1.finish(None);
        assert_eq!(caller.receive(PLAIN, now()), 1);
        assert_eq!(caller.ask(PLAIN, now()).0, 2);
        send_first_piece(slow, 100);
        assert_eq!(caller.receive(PLAIN, now()), 2);
    }
}

#[test]
fn keys_and_open_requests_last_a_day_and_running_ones_longer() {
    let [mut caller, _] = callers();
    let files_after = |caller: &Caller, time| {
        caller.requests.sweep(now() + time);
        files_in(caller.dir.path()).count()
    };
    caller.receive(KEYED, now());
    caller.receive(PLAIN, now());
    assert_eq!([WINDOW / 2, 2 * WINDOW].map(|time| files_after(&caller, time)), [2, 1]);
    let running = caller.ask(PLAIN, now());
    assert_eq!(files_after(&caller, 2 * AGE_MAX), 1);
    drop(running);
    assert_eq!([2 * WINDOW, 2 * AGE_MAX].map(|time| files_after(&caller, time)), [1, 0]);
}

#[test]
fn a_refunded_resubmission_keeps_the_job_before_it() {
    let [mut caller, _] = callers();
    let (first, attempt) = caller.ask(PLAIN, now());
    let origin = attempt.begin(caller.retention).unwrap();
    for job in [numbered(7, 1), numbered(8, 1)] {
        attempt.commit(Line::Signed { origin, job_key: JOB_KEY, job }).unwrap();
    }
    attempt.commit(Line::Refunded(JOB_KEY)).unwrap();
    drop(attempt);
    assert_eq!(caller.receive(PLAIN, now()), first);
}
