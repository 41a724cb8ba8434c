//! Goal: the caller gets each statement of a period once, or an error, whatever nodes send. Method: fake
//! nodes change the pages of a chain with five jobs.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::archive::{ArchivePage, ArchivedBlock};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::JobId;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::TimeMs;
use palisade_sdk::proof::audit::Period;
use palisade_sdk::{Timeouts, Transport, TransportOptions};
use palisade_sdk_fixtures::example;
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, problem};

use crate::payments::TwoNodes;

const ROUTE: &str = "/v1/history/statements";

/// A chain with a period of three jobs, which two others precede.
struct Month {
    net: TwoNodes,
    period: Period,
    jobs: Vec<JobId>,
}

impl Month {
    fn new() -> Self {
        let mut chain = example::chain();
        chain.idle(5);
        let start = chain.clock;
        let mut jobs = Vec::new();
        for _ in 0..3 {
            jobs.push(example::submit(&mut chain));
            chain.run_jobs(false);
            chain.idle(5);
        }
        let period = Period { start, end: Some(chain.clock) };
        chain.idle(5);
        Self { net: TwoNodes::on(SharedChain::new(chain)), period, jobs }
    }

    /// The jobs that the caller has got, and the error.
    fn fetch(&self, nodes: &[&FakeNode]) -> (Vec<JobId>, Option<Problem>) {
        let trusted = self.net.chain.lock().checkpoint();
        let client = self.net.impatient_client(nodes);
        let mut jobs = Vec::new();
        let outcome = client.transport().fetch_period(self.period, trusted, |it| jobs.push(it.job));
        (jobs, outcome.err())
    }

    /// Asserts that the first node alone causes this error, and that the second one makes up for it.
    #[track_caller]
    fn assert_fails_over(&self, code: ErrorCode, reason: &str) {
        let [faulty, honest] = &self.net.nodes;
        let (jobs, error) = self.fetch(&[faulty]);
        assert!(self.jobs.starts_with(&jobs), "a false statement was passed on");
        let error = error.expect("the node was believed");
        assert_eq!(error.code, code, "{error}");
        assert!(error.detail.contains(reason), "{error}");
        assert_eq!(self.fetch(&[faulty, honest]), (self.jobs.clone(), None));
    }

    fn edit_pages(&self, edit: impl Fn(&mut ArchivePage) + Send + 'static) {
        self.net.nodes[0].lie(ROUTE, move |_, (status, body)| {
            let mut page = decode_canonical(&body).unwrap();
            edit(&mut page);
            (status, encode(&page))
        });
    }
}

fn has_job(block: &ArchivedBlock, job: JobId) -> bool {
    block.statements.iter().any(|statement| statement.job == job)
}

#[test]
fn an_honest_node_yields_the_jobs_of_the_period() {
    let mut month = Month::new();
    assert_eq!(month.fetch(&[&month.net.nodes[0]]), (month.jobs.clone(), None));
    month.period = Period { start: TimeMs::ZERO, end: None };
    let all = [vec![example::agreed().job(), example::contested().job()], month.jobs.clone()];
    assert_eq!(month.fetch(&[&month.net.nodes[0]]), (all.concat(), None));
}

#[test]
fn omitted_invented_and_changed_statements_are_found() {
    let omit = |statements: &mut Vec<Statement>| statements.clear();
    let invent = |statements: &mut Vec<Statement>| {
        statements.push(Statement { job: JobId::ZERO, ..statements[0].clone() });
    };
    let antedate = |statements: &mut Vec<Statement>| statements[0].time_ms = TimeMs::ZERO;
    for lie in [omit, invent, antedate] {
        let month = Month::new();
        let job = month.jobs[1];
        month.edit_pages(move |page| {
            if let Some(block) = page.blocks.iter_mut().find(|block| has_job(block, job)) {
                lie(&mut block.statements);
            }
        });
        month.assert_fails_over(ErrorCode::ProofFalse, "not those of your checkpoint");
    }
}

#[test]
fn a_true_page_in_the_wrong_place_is_refused() {
    for (query, reason) in [("before_ms=", "from before the period"), ("index=", "which is next")] {
        let month = Month::new();
        let size = month.net.chain.lock().checkpoint().size;
        let last_page = month.net.chain.lock().archive_page(size - 2..size, size).unwrap();
        month.net.nodes[0].replace(&format!("{ROUTE}?{query}"), 200, &encode(&last_page));
        month.assert_fails_over(ErrorCode::ProofFalse, reason);
    }
}

#[test]
fn a_node_that_withholds_the_end_of_the_period_decides_nothing() {
    let month = Month::new();
    let start = month.period.start;
    month.edit_pages(move |page| {
        for block in &mut page.blocks {
            block.header.take_if(|header| header.time_ms() >= Some(start));
        }
    });
    month.assert_fails_over(ErrorCode::ProofUndecided, "ends too early");
}

#[test]
fn a_malformed_page_is_refused() {
    let month = Month::new();
    month.net.nodes[0].replace(ROUTE, 200, &[0xff; 64]);
    month.assert_fails_over(ErrorCode::ApiBadRequest, "page of statements");
}

#[test]
fn a_frozen_node_is_named_and_not_asked_for_a_page() {
    let month = Month::new();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let frozen_url = format!("http://{}", frozen.local_addr().unwrap());
    let (sender, messages) = mpsc::channel();
    let options = TransportOptions {
        timeouts: Timeouts { health: Duration::from_millis(100), ..Timeouts::default() },
        progress: Some(Arc::new(move |text| sender.send(text.to_owned()).unwrap())),
        ..TransportOptions::default()
    };
    let transport = Transport::new(&[&frozen_url, &month.net.nodes[0].url], options).unwrap();
    let trusted = month.net.chain.lock().checkpoint();
    transport.fetch_period(month.period, trusted, |_| {}).unwrap();
    assert!(messages.try_recv().unwrap().contains(&frozen_url));

    frozen.set_nonblocking(true).unwrap();
    for connection in frozen.incoming().map_while(Result::ok) {
        assert!(!BufReader::new(connection).lines().any(|line| line.unwrap().contains(ROUTE)));
    }
}

#[test]
fn a_node_that_freezes_over_a_page_is_left_before_the_page_times_out() {
    let month = Month::new();
    let [freezing, honest] = &month.net.nodes;
    let (_running, test_ended) = mpsc::channel::<()>();
    // While it lies, a fake node answers no other request.
    freezing.lie(ROUTE, move |_, response| {
        test_ended.recv_timeout(Timeouts::default().file / 2).unwrap_or_default();
        response
    });
    let options = TransportOptions {
        timeouts: Timeouts { health: Duration::from_millis(250), ..Timeouts::default() },
        ..TransportOptions::default()
    };
    let transport = Transport::new(&[&freezing.url, &honest.url], options).unwrap();
    let trusted = month.net.chain.lock().checkpoint();
    let mut jobs = Vec::new();
    transport.fetch_period(month.period, trusted, |it| jobs.push(it.job)).unwrap();
    assert_eq!(jobs, month.jobs);
    assert!(honest.state().requests.iter().any(|request| request.contains(ROUTE)));
}

#[test]
fn two_nodes_with_different_gaps_supply_a_period_together() {
    let month = Month::new();
    for (node, job) in month.net.nodes.iter().zip(month.jobs.clone()) {
        node.lie(ROUTE, move |_, response| {
            let page: ArchivePage = decode_canonical(&response.1).unwrap();
            let is_lacking = page.blocks.iter().any(|block| has_job(block, job));
            if is_lacking { problem(ErrorCode::HistoryStatementsMissing) } else { response }
        });
    }
    month.assert_fails_over(ErrorCode::HistoryStatementsMissing, &month.net.nodes[0].url);
}
