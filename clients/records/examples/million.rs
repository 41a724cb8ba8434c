//! Records a million decisions, and measures searches and an export. It fails if finding a case or listing
//! a day takes 50 ms, or if the memory of the export grows with it.
//!
//! ```sh
//! cargo run --example million -p palisade-records -- sqlite|postgres
//! ```
//! It needs Linux, 6 GB in the temporary folder, and for PostgreSQL what `.ci/run setup` installs.
#![expect(dead_code, reason = "the benchmark needs only a part of the tests' helpers")]

#[path = "../tests/it/lender.rs"]
mod lender;
#[path = "../tests/it/server.rs"]
mod server;

use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;

use palisade_clock::Stopwatch;
use palisade_protocol::units::TimeMs;
use palisade_records::access_log::{AccessAction, Principal};
use palisade_records::{Database, Filter, Location, Retention, json_line};
use palisade_sdk_fixtures::example::genesis;

use crate::lender::{DAY_MS, Lender, RISKY, application};
use crate::server::Postgres;

const JOBS: usize = 365;
/// What a lender with a million decisions a year has in a day.
const JOB_REQUESTS: usize = 2_740;
const DECISIONS: usize = JOBS * JOB_REQUESTS;
/// A day of the chain needs 1,440 blocks, so most days here have several jobs.
const BUSY_DAY_JOBS: usize = 14;
/// The day in the middle, which has one job.
const ORDINARY_DAY: u64 = 14;
/// The largest page of the gateway.
const PAGE: usize = 1_000;
const ROUNDS: usize = 21;
const SEARCH_TIME_MAX: Duration = Duration::from_millis(50);
/// How much the peak may grow after the first tenth of the export. Keeping 20 bytes of each record is more.
const EXPORT_GROWTH_KIB_MAX: u64 = 16 << 10;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["sqlite"] => {
            let dir = tempfile::tempdir().unwrap();
            fill_and_measure(dir.path().join("records.db").to_str().unwrap(), None)
        }
        ["postgres"] => {
            let server = Postgres::start();
            fill_and_measure(&server.url("postgres"), Some(&server.password_file()))
        }
        ["measure", location, ref password_file @ ..] => {
            measure(&open(location, password_file.first().map(Path::new)))
        }
        _ => {
            eprintln!("usage: million sqlite|postgres");
            ExitCode::FAILURE
        }
    }
}

fn open(location: &str, password_file: Option<&Path>) -> Database {
    Database::open(Location::parse(location, password_file).unwrap())
}

fn fill_and_measure(location: &str, password_file: Option<&Path>) -> ExitCode {
    fill(&open(location, password_file));
    // A new process has neither the fake chain nor freed memory in which an export could hide.
    let mut command = Command::new(std::env::current_exe().unwrap());
    let status = command.args(["measure", location]).args(password_file).status().unwrap();
    if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn fill(database: &Database) {
    let stopwatch = Stopwatch::start();
    let lender = Lender::start();
    database.set_retention(Retention::Days(3_650), &actor()).unwrap();
    let mut job = 0;
    for day in 1.. {
        lender.advance_to(start_of(day));
        let jobs = if day == ORDINARY_DAY { 1 } else { BUSY_DAY_JOBS };
        for _ in 0..jobs {
            let request = |number: usize| {
                let account = if number.is_multiple_of(5) { RISKY } else { "in credit" };
                application(
                    &reference(number),
                    &format!("{number} DM for a car, account {account}"),
                )
            };
            let numbers = job * JOB_REQUESTS..(job + 1) * JOB_REQUESTS;
            lender.decide(database, &numbers.map(request).collect::<Vec<_>>());
            job += 1;
        }
        if job >= JOBS {
            break;
        }
    }
    let status = database.status().unwrap();
    assert_eq!(status.records, DECISIONS as u64);
    let seconds = stopwatch.seconds();
    println!("figure: {DECISIONS} decisions made in {seconds:.0} s, {} MiB", status.bytes >> 20);
}

fn measure(database: &Database) -> ExitCode {
    let is_export_flat = export(database);
    let spread = |round: usize| round * (DECISIONS - 1) / (ROUNDS - 1);
    let declined = |day_number| Filter { decision: Some("declined".to_owned()), ..day(day_number) };
    let are_quick = [
        search(database, "a case", 1, |round| case(spread(round))),
        search(database, "an ordinary day", JOB_REQUESTS, |_| day(ORDINARY_DAY)),
        time("the register's overview", |_| drop(database.overview().unwrap())),
        page(database, "a page of a busy day", |round| day(round as u64 + 1)),
        page(database, "a page of a day's declined cases", |round| declined(round as u64 % 13 + 1)),
    ];
    count(database, "an ordinary day", &day(ORDINARY_DAY));
    count(database, "three busy days", &Filter { until: day(3).until, ..day(1) });
    count(database, "all days", &Filter::default());
    let stopwatch = Stopwatch::start();
    assert_eq!(database.erase(&case(DECISIONS / 2), &actor()).unwrap(), 1);
    println!("figure: erasing a case takes {:.1?}", stopwatch.elapsed());
    if is_export_flat && !are_quick.contains(&false) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Lists all that a filter selects, which must be `count` records.
fn search(database: &Database, what: &str, count: usize, filter: impl Fn(usize) -> Filter) -> bool {
    time(what, |round| {
        assert_eq!(database.find(&filter(round), None, count + 1).unwrap().len(), count)
    })
}

fn page(database: &Database, what: &str, filter: impl Fn(usize) -> Filter) -> bool {
    time(what, |round| assert_eq!(database.find(&filter(round), None, PAGE).unwrap().len(), PAGE))
}

fn count(database: &Database, what: &str, filter: &Filter) {
    let stopwatch = Stopwatch::start();
    let total = database.totals(filter).unwrap().all.total();
    println!("figure: counting {what}, with {total} decisions, takes {:.1?}", stopwatch.elapsed());
}

/// Returns whether the median of the rounds is within the limit.
fn time(what: &str, work: impl Fn(usize)) -> bool {
    let round = |round| {
        let stopwatch = Stopwatch::start();
        work(round);
        stopwatch.elapsed()
    };
    let mut times: Vec<Duration> = (0..ROUNDS).map(round).collect();
    times.sort();
    let median = times[ROUNDS / 2];
    let is_quick = median < SEARCH_TIME_MAX;
    let verdict = if is_quick { "" } else { ": TOO SLOW" };
    println!(
        "figure: finding {what} takes {median:.1?}, at most {:.1?}{verdict}",
        times[ROUNDS - 1]
    );
    is_quick
}

/// Does what `palisade decisions export` does. Returns whether its memory has stayed the same.
fn export(database: &Database) -> bool {
    let stopwatch = Stopwatch::start();
    let mut exported = 0;
    let mut bytes = 0;
    let mut early_peak_kib = None;
    for page in database.export(&Filter::default()) {
        let page = page.unwrap();
        let ids: Vec<_> = page.iter().map(|(record, _)| record.id).collect();
        database.log_access(&actor(), AccessAction::Export, &ids).unwrap();
        bytes += page.iter().map(|(_, proof)| json_line(proof).len()).sum::<usize>();
        exported += page.len();
        if exported >= DECISIONS / 10 {
            early_peak_kib.get_or_insert_with(peak_kib);
        }
    }
    assert_eq!(exported, DECISIONS);
    let early_peak_kib = early_peak_kib.unwrap();
    let is_flat = peak_kib().saturating_sub(early_peak_kib) <= EXPORT_GROWTH_KIB_MAX;
    println!(
        "figure: exporting {} MiB takes {:.0} s, in {} MiB of memory after a tenth and {} MiB at the end{}",
        bytes >> 20,
        stopwatch.seconds(),
        early_peak_kib >> 10,
        peak_kib() >> 10,
        if is_flat { "" } else { ": IT GROWS" }
    );
    is_flat
}

/// The most resident memory that this process has had.
fn peak_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

fn actor() -> Principal {
    Principal { name: "benchmark".to_owned(), address: None }
}

fn reference(number: usize) -> String {
    format!("case-{number}")
}

fn case(number: usize) -> Filter {
    Filter { reference: Some(reference(number)), ..Filter::default() }
}

/// Days count from that of the genesis.
fn start_of(day: u64) -> TimeMs {
    TimeMs((genesis().time_ms.0 / DAY_MS + day) * DAY_MS)
}

fn day(day: u64) -> Filter {
    Filter { from: Some(start_of(day)), until: Some(start_of(day + 1)), ..Filter::default() }
}
