//! Goal: default fuel limits are tight, and one that is too low is corrected within the price limit.
//! Method: fake nodes whose validators report the fuel that the test chooses.

use std::sync::atomic::{AtomicU64, Ordering};

use palisade_api::ErrorCode;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::{Client, JobOrder, ModelHandle, Request, Result, TrialRun};
use palisade_sdk_fixtures::example::genesis;

use crate::jobs::with_order;
use crate::paying_once::{commit_rejected, reject_next};
use crate::payments::{TwoNodes, wallet};

/// Runs a test with a default order, on a chain where every job needs this fuel.
fn needing(fuel: u64, test: impl FnOnce(&TwoNodes, &Client, JobOrder<'_>)) {
    let net = TwoNodes::start();
    net.chain.lock().fuel = Fuel(fuel);
    let client = net.client(&[&net.nodes[0]]);
    with_order(|order| test(&net, &client, JobOrder::new(order.model, order.requests)));
}

pub(crate) fn short() -> u64 {
    genesis().params.short_fuel_max(256).unwrap().0
}

/// The fuel limits of the jobs that were paid for.
pub(crate) fn limits(net: &TwoNodes) -> Vec<u64> {
    let limit = |tx: &Vec<u8>| match Signed::<Tx>::from_bytes(tx).unwrap().message.body {
        TxBody::SubmitJob(job) => Some(job.spec.fuel_limit.0),
        _ => None,
    };
    net.included().iter().filter_map(limit).collect()
}

#[test]
fn later_orders_learn_their_limit_from_the_first() {
    for (fuel, first, rest) in [
        (20_000_000, vec![short()], 25_000_000),
        (400_000_000, vec![short(), 4 * short()], 500_000_000),
    ] {
        needing(fuel, |net, client, order| {
            assert!(client.quote(&order).unwrap().is_fuel_guessed);
            for _ in 0..6 {
                client.run(&wallet(), &order).unwrap().require_answers().unwrap();
            }
            assert!(!client.quote(&order).unwrap().is_fuel_guessed);
            assert_eq!(limits(net), [first, vec![rest; 5]].concat());
        });
    }
}

#[test]
fn all_attempts_count_against_the_price_limit_and_in_the_cost() {
    needing(400_000_000, |net, client, order| {
        let result = client.run(&wallet(), &order).unwrap();
        let first = result.total_cost().0 - result.last_job().cost().0;
        assert!(first > 0 && limits(net) == [short(), 4 * short()]);
        let both = first + net.chain.lock().jobs[&result.last_job().job()].spec.max_price.0;
        for (limit, jobs, error) in [(both, 2, None), (both - 1, 1, Some(ErrorCode::JobFailed))] {
            needing(400_000_000, |net, client, order| {
                let ran =
                    client.run(&wallet(), &JobOrder { max_price: Some(Amount(limit)), ..order });
                assert_eq!((limits(net).len(), ran.err().map(|it| it.code)), (jobs, error));
            });
        }
    });
}

#[test]
fn a_given_limit_is_never_raised_and_a_chosen_one_stops_at_the_maximum() {
    needing(u64::MAX, |net, client, order| {
        for order in [order.with_fuel_limit(Fuel(1)), order] {
            let problem = client.run(&wallet(), &order).unwrap_err();
            assert!(problem.detail.contains("(fuel_exhausted); 0."), "{problem}");
        }
        let max = genesis().params.job_fuel_max.0;
        assert_eq!(limits(net), [100_000, short(), 4 * short(), 16 * short(), max]);
    });
}

#[test]
fn a_retry_is_recognised_although_its_client_would_choose_another_limit() {
    needing(20_000_000, |net, client, order| {
        client.run(&wallet(), &order).unwrap();
        reject_next(&net.nodes[0]);
        client.run(&wallet(), &order).unwrap_err();
        commit_rejected(net);
        net.client(&[&net.nodes[0]]).run(&wallet(), &order).unwrap();
        assert_eq!(limits(net), [short(), 25_000_000]);
    });
}

struct CountedTrial(AtomicU64);

impl TrialRun for CountedTrial {
    fn fuel(&self, _: &ModelHandle, _: &[Request], _: &Params) -> Result<Fuel> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(Fuel(19_999_999))
    }
}

#[test]
fn one_trial_run_serves_all_jobs_with_the_same_shapes() {
    needing(20_000_000, |net, client, order| {
        let trial = CountedTrial(AtomicU64::new(0));
        for _ in 0..2 {
            client.run(&wallet(), &JobOrder { trial: Some(&trial), ..order }).unwrap();
        }
        assert_eq!((limits(net), trial.0.into_inner()), (vec![25_000_000; 2], 1));
    });
}
