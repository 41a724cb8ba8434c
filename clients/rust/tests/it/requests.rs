//! Goal: each request of an order gets its own response and proof, only those that did not fit are
//! resubmitted, and no job is paid twice. Method: validators whose classifier repeats the text as its label.

use std::sync::Mutex;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::job_files::{RequestLimits, decode_input};
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;
use palisade_sdk::requests::{
    Activation, Card, Generation, InputUsage, Label, Prompt, RequestBody, RequestError, Task,
};
use palisade_sdk::{Client, JobOrder, ModelHandle, OrderResult, PushOrder, Request, Response};
use palisade_sdk_fixtures::example::{self, genesis};
use palisade_sdk_fixtures::fake_node::{example_model, problem};
use serde_json::json;

use crate::fuel::{limits, short};
use crate::jobs::with_order;
use crate::journal::StoredEnding;
use crate::paying_once::{commit_rejected, reject_next};
use crate::payments::{TwoNodes, wallet};

/// Has twice the tokens that a client estimates.
const DENSE: &str = "dense";
/// Its response needs more than half of a job's output.
const WORDY: &str = "wordy";
/// Runs out of any fuel, whatever the card says.
const ENDLESS: &str = "endless";
const TRAP: &str = "trap";
const MIXED: [&str; 4] = ["first", DENSE, "third", DENSE];

fn card() -> Card {
    let terms = [json!({"coefficient": 1_000_000, "factors": ["input"]})];
    let card = json!({
        "task": "classification", "tokens_max": 512, "vocabulary_size": 9, "end_tokens": [],
        "fuel": {"setup": 3_000_000, "terms": terms}, "sources": {},
    });
    serde_json::from_value(card).unwrap()
}

fn request(text: &str) -> Request {
    RequestBody::Classification { text: text.to_owned(), pair: None, truncate: None }.into()
}

fn text_of(request: &Request) -> &str {
    let RequestBody::Classification { text, .. } = &request.body else { panic!("{request:?}") };
    text
}

fn classify(request: &Request, limits: RequestLimits) -> Response {
    let text = text_of(request);
    let tokens = request.estimate_tokens(&card())[0] * if text == DENSE { 2 } else { 1 };
    let needed = request.fuel(&card(), &[tokens]);
    let bytes = 9 << 20;
    Response::Error(match text {
        _ if needed > limits.fuel => RequestError::FuelExhausted { needed: Some(needed.0) },
        WORDY if bytes > limits.response_bytes => RequestError::ResponseTooLarge { bytes },
        ENDLESS => RequestError::FuelExhausted { needed: None },
        TRAP => RequestError::ModelTrap,
        _ => {
            return Response::Classification {
                decision: None,
                labels: vec![Label { label: text.to_owned(), score: 1.0, logit: 0.0 }],
                activation: Activation::Softmax,
                input: InputUsage { tokens, ..InputUsage::default() },
            };
        }
    })
}

/// Runs a test with an order for these texts. Its model is registered, and has no file.
fn asking(texts: &[&str], test: impl FnOnce(&TwoNodes, &Client, JobOrder<'_>)) {
    let net = TwoNodes::start();
    net.chain.lock().respond = classify;
    let client = net.client(&[&net.nodes[0]]);
    let model = example_model("demo/echo").with_card(card().to_bytes()).unwrap();
    client.push_model(&wallet(), &model, PushOrder::default()).unwrap();
    let model = ModelHandle { file: Vec::new().into(), ..model };
    let requests: Vec<_> = texts.iter().copied().map(request).collect();
    test(&net, &client, JobOrder::new(&model, &requests));
}

/// The texts of each job that the wallet has paid for.
fn paid(net: &TwoNodes) -> Vec<Vec<String>> {
    let chain = net.chain.lock();
    let mut jobs: Vec<_> = chain
        .jobs
        .values()
        .map(|job| job.proof.statement())
        .filter(|it| it.client == wallet().address())
        .collect();
    jobs.sort_by_key(|job| job.height);
    let texts = |input| {
        decode_input(input)
            .unwrap()
            .iter()
            .map(|one| text_of(&Request::from_bytes(one.bytes).unwrap()).to_owned())
            .collect()
    };
    jobs.iter().map(|job| texts(&chain.inputs[&job.input_root])).collect()
}

fn labels(result: &OrderResult) -> Vec<&str> {
    result
        .answers()
        .map(|answer| match answer.response() {
            Response::Classification { labels, .. } => labels[0].label.as_str(),
            _ => "error",
        })
        .collect()
}

fn in_steps(client: &Client, order: JobOrder<'_>) -> OrderResult {
    let wallet = wallet();
    let mut open = client.submit(&wallet, &order).unwrap();
    loop {
        open.wait_for_block().unwrap();
        let end = open.wait_for_end(|_| {}).unwrap();
        assert_eq!(client.ended_job(&end).unwrap().report().id, open.job().id);
        match open.finish(&end) {
            Ok(Some(result)) => return result,
            Ok(None) => assert_eq!(open.finish(&end).unwrap_err().code, ErrorCode::Usage),
            Err(problem) => return open.abandon(problem).unwrap(),
        }
    }
}

fn at_once(client: &Client, order: JobOrder<'_>) -> OrderResult {
    client.run(&wallet(), &order).unwrap()
}

#[test]
fn only_the_requests_that_did_not_fit_are_resubmitted() {
    for run in [at_once, in_steps] {
        asking(&[WORDY, "plain", DENSE, TRAP, DENSE, WORDY], |net, client, order| {
            let result = run(client, order);
            assert_eq!(labels(&result), [WORDY, "plain", DENSE, "error", DENSE, WORDY]);
            assert_eq!(paid(net)[1..], [&[WORDY][..], &[DENSE, DENSE], &[WORDY]]);
            let costs = result.results().iter().map(|job| job.proven().cost().0);
            assert_eq!(result.total_cost().0, costs.sum::<u64>());
            let failed = result.require_answers().unwrap_err();
            assert_eq!(failed.code, ErrorCode::RequestFailed);
            assert!(failed.detail.contains("-3 has no answer"), "{failed}");
        });
    }
}

#[test]
fn a_proof_shows_its_own_request_and_no_other() {
    asking(&MIXED, |_, client, order| {
        for (answer, own) in at_once(client, order).answers().zip(MIXED) {
            let proof = answer.proof().unwrap();
            assert_eq!(proof.id(), answer.id());
            assert_eq!(proof.request().unwrap().bytes, request(own).to_bytes());
            let file = String::from_utf8(proof.to_bytes()).unwrap();
            assert!(MIXED.iter().all(|text| file.contains(text) == (*text == own)), "{file}");
        }
    });
}

#[test]
fn a_client_learns_that_texts_have_more_tokens_and_forgets_it_again() {
    asking(&[DENSE], |net, client, order| {
        let plain = [request("plain")];
        let fuel = |order| client.quote(&order).unwrap().fuel_limit;
        let plain = JobOrder { requests: &plain, ..order };
        let before = fuel(plain);
        for jobs in [2, 3] {
            assert_eq!((labels(&at_once(client, order)), paid(net).len()), (vec![DENSE], jobs));
        }
        (0..16).for_each(|_| drop(at_once(client, plain)));
        assert_eq!(fuel(plain), before);
    });
}

#[test]
fn a_generous_estimate_does_not_make_a_job_long() {
    // Each digit is estimated as a token.
    let digits = usize::try_from(short() / 1_000_000).unwrap();
    for (digits, is_short) in [(digits, true), (digits * 3 / 2, false)] {
        asking(&[&"7".repeat(digits)], |_, client, order| {
            assert_eq!(client.quote(&order).unwrap().fuel_limit.0 <= short(), is_short);
        });
    }
}

#[test]
fn a_given_limit_of_fuel_or_price_ends_an_order_with_the_answers_that_it_has() {
    for limits_fuel in [true, false] {
        asking(&MIXED, |net, client, order| {
            let quote = client.quote(&order).unwrap();
            let order = if limits_fuel {
                order.with_fuel_limit(quote.fuel_limit)
            } else {
                JobOrder { max_price: Some(quote.price), ..order }
            };
            let result = at_once(client, order);
            assert_eq!(
                (labels(&result), paid(net).len()),
                (vec!["first", "error", "third", "error"], 1)
            );
            let failed = result.require_answers().unwrap_err();
            assert_eq!(failed.code, ErrorCode::RequestFailed);
            assert_eq!(failed.detail.contains("the limit leaves"), !limits_fuel, "{failed}");
        });
    }
}

#[test]
fn a_card_that_is_too_low_is_corrected_up_to_the_chains_limit() {
    asking(&["plain", ENDLESS], |net, client, order| {
        assert_eq!(labels(&at_once(client, order)), ["plain", "error"]);
        assert_eq!(
            limits(net)[1..],
            [short(), 4 * short(), 16 * short(), genesis().params.job_fuel_max.0]
        );
    });
    // Opening the model takes more than the whole first job.
    asking(&["one", "two"], |net, client, order| {
        net.chain.lock().fuel = Fuel(100_000_000);
        assert_eq!(labels(&at_once(client, order)), ["one", "two"]);
        assert_eq!(paid(net), [["one", "two"]; 2]);
    });
}

#[test]
fn a_resubmission_that_fails_does_not_lose_the_paid_answers() {
    for run in [at_once, in_steps] {
        asking(&MIXED, |net, client, order| {
            let first = Mutex::new(None);
            net.nodes[0].lie("/output", move |path, response| {
                let is_first = first.lock().unwrap().get_or_insert(path.to_owned()) == path;
                if is_first { response } else { problem(ErrorCode::BlobMissing) }
            });
            let result = run(client, order);
            assert_eq!(labels(&result), ["first", "error", "third", "error"]);
            assert_eq!(result.require_answers().unwrap_err().code, ErrorCode::JobInDoubt);
        });
    }
}

#[test]
fn each_job_of_an_order_is_stored_with_the_positions_of_its_requests() {
    asking(&MIXED, |net, client, order| {
        let first = at_once(client, order).results()[0].job();
        let jobs = &net.journal.state().jobs;
        let positions: Vec<_> = jobs.iter().map(|job| &job.positions[..]).collect();
        assert_eq!(positions, [&[0, 1, 2, 3][..], &[1, 3]]);
        for job in jobs {
            let Some(StoredEnding::Answered(proofs)) = &job.ending else {
                panic!("{:?}", job.ending)
            };
            let stored = proofs.iter().map(|proof| proof.request().unwrap().bytes.to_vec());
            assert!(stored.eq(job.positions.iter().map(|at| order.requests[*at].to_bytes())));
            assert_eq!(job.first_job, first);
        }
    });
}

#[test]
fn a_resubmission_that_the_journal_refuses_is_an_error_that_keeps_the_paid_answers() {
    asking(&MIXED, |net, client, order| {
        let wallet = wallet();
        let mut open = client.submit(&wallet, &order).unwrap();
        net.journal.state().before_commit =
            Some(Box::new(|_| Err(Problem::new(ErrorCode::RecordsDailyLimit, "spent"))));
        let end = open.wait_for_end(|_| {}).unwrap();
        let refused = open.finish(&end).unwrap_err();
        assert_eq!(refused.code, ErrorCode::RecordsDailyLimit);
        assert!(matches!(net.journal.endings()[..], [Some(StoredEnding::Answered(_))]));
        assert_eq!(labels(&open.abandon(refused).unwrap()), ["first", "error", "third", "error"]);
    });
}

#[test]
fn a_rejected_job_is_recognised_although_its_limits_were_learnt() {
    asking(&MIXED, |net, client, order| {
        at_once(client, order);
        reject_next(&net.nodes[0]);
        client.run(&wallet(), &order).unwrap_err();
        commit_rejected(net);
        assert_eq!(labels(&at_once(&net.client(&[&net.nodes[0]]), order)), MIXED);
        assert_eq!(paid(net).len(), 3);
    });
}

#[test]
fn an_attested_output_for_other_requests_is_refused() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    with_order(|order| {
        let order = order.with_fuel_limit(Fuel(1_000_000));
        reject_next(&net.nodes[0]);
        client.run(&wallet(), &order).unwrap_err();
        let chain = net.chain.clone();
        let other = example::input().bundle;
        let swap =
            move || chain.lock().inputs.values_mut().for_each(|input| input.clone_from(&other));
        swap();
        commit_rejected(&net);
        // The client sends its input again, from which the node would make an output that nobody attested.
        net.nodes[0].lie("/", move |_, response| {
            swap();
            response
        });
        let refused = client.run(&wallet(), &order).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ProofFalse);
        assert!(refused.detail.contains("has not answered these requests"), "{refused}");
    });
}

#[test]
fn requests_that_validators_would_refuse_cost_nothing() {
    asking(&[], |net, client, order| {
        let embedding = RequestBody::Embedding { text: "a".into(), truncate: None }.into();
        let mut tensors = with_order(|order| order.requests[0].tensors().to_vec());
        tensors[0].elements.pop();
        for (requests, reason) in [
            (vec![], "at least one request"),
            (vec![request("a"), embedding], "request 1: the model's task is classification"),
            (vec![request(&"a".repeat(2 << 20))], "bytes of JSON"),
            (vec![tensors.into()], "not the elements"),
            (vec![request("a"); 16_385], "too many for one job"),
        ] {
            let refused =
                client.run(&wallet(), &JobOrder { requests: &requests, ..order }).unwrap_err();
            assert_eq!(refused.code, ErrorCode::InputRefused);
            assert!(refused.detail.contains(reason), "{refused}");
        }
        assert!(paid(net).is_empty());
    });
}

#[test]
fn a_long_list_is_split_into_jobs_that_need_no_resubmission() {
    let texts: Vec<_> = (0..50).map(|number| format!("{number:0400}")).collect();
    asking(&texts.iter().map(String::as_str).collect::<Vec<_>>(), |net, client, order| {
        let parts = client.split(order.model, order.requests).unwrap();
        let results: Vec<_> =
            parts.iter().map(|requests| at_once(client, JobOrder { requests, ..order })).collect();
        assert_eq!(results.iter().flat_map(labels).collect::<Vec<_>>(), texts);
        assert!(parts.len() > 1 && paid(net).len() == parts.len());

        let tensors = with_order(|order| vec![order.requests[0].clone(); 16_385]);
        let parts = client.split(order.model, &tensors).unwrap();
        assert_eq!(parts.iter().map(|part| part.len()).collect::<Vec<_>>(), [16_384, 1]);
    });
}

#[test]
fn eight_prompts_share_a_job_unless_they_exceed_its_fuel() {
    let card = Card { task: Task::Generation, ..card() };
    let model = example_model("demo/echo").with_card(card.to_bytes()).unwrap();
    let prompt = Request::from(Generation::new(Prompt::Tokens(vec![1; 500]), 1));
    let each = prompt.fuel(&card, &[500]).0;
    // With twenty times the price, one prompt exceeds the fuel at which other requests are split.
    let mut dear = card.clone();
    dear.fuel.terms[0].coefficient *= 20;
    let dear = example_model("demo/echo").with_card(dear.to_bytes()).unwrap();
    let prompts = vec![prompt; 10];
    let lengths = |model: &ModelHandle, job_fuel_max| {
        let params = Params { job_fuel_max: Fuel(job_fuel_max), ..Params::network() };
        Vec::from_iter(model.split(&prompts, &params).iter().map(|part| part.len()))
    };
    assert_eq!(lengths(&model, 1_000 * each), [10]);
    assert_eq!(lengths(&dear, 1_000 * each), [8, 2]);
    assert_eq!(lengths(&dear, 70 * each), [3, 3, 3, 1]);
}

#[test]
fn outputs_that_no_job_can_return_are_listed_and_not_resubmitted() {
    let net = TwoNodes::start();
    net.chain.lock().respond =
        |_, _| Response::Error(RequestError::ResponseTooLarge { bytes: 16 << 20 });
    let result = with_order(|order| {
        at_once(&net.client(&[&net.nodes[0]]), JobOrder { fuel_limit: None, ..order })
    });
    let failed = result.answer().unwrap_err();
    assert!(
        failed.detail.ends_with(r#"the model declares at least these bytes: "y" 4"#),
        "{failed}"
    );
    assert_eq!(net.included().len(), 1);
}
