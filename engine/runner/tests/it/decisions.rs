//! Models with a policy. That of tables is one tree: an owner has a risk of 50 %, and anybody else one of 83 %,
//! or of 100 % up to the age of 30. The baseline is an owner of 45.

use palisade_protocol::units::Fuel;
use palisade_requests::{Card, Request, RequestBody, RequestError, Response, Row, Task};
use palisade_runner::RefusalReason;
use palisade_runner::conformance::{deciding_model, ranged_model};

use crate::support::{TestJob, error, fuel, refusal, response};

const APPROVED: &str = r#"{"age":18,"home":"own","known":true}"#;
const REFERRED: &str = r#"{"age":41.0000001,"home":"rent","known":true}"#;
const DECLINED: &str = r#"{"age":18,"home":"other","known":false}"#;

fn request(row: &str) -> Request {
    serde_json::from_str::<Row>(row).unwrap().into()
}

fn job_of(rows: &[&str]) -> TestJob {
    let requests: Vec<Request> = rows.iter().map(|row| request(row)).collect();
    TestJob::new(deciding_model(Task::Table).unwrap(), &requests)
}

fn card_of(job: &TestJob) -> Card {
    Card::from_bytes(&job.model.card).unwrap()
}

fn with_card(mut job: TestJob, change: impl FnOnce(&mut Card)) -> TestJob {
    let mut card = card_of(&job);
    change(&mut card);
    job.model.card = card.to_bytes();
    job
}

/// The band and the columns of the reasons.
fn outcome(job: &TestJob) -> (String, Option<Vec<String>>) {
    let Response::Table { decision, reasons, .. } = response(&job.run()) else { panic!() };
    let columns = reasons.map(|reasons| reasons.into_iter().map(|it| it.column).collect());
    (decision.unwrap().band, columns)
}

/// What the chain shows of a job.
fn fuel_and_size(job: &TestJob) -> (u64, usize) {
    let report = job.run();
    (fuel(&report), report.result.blob().len())
}

#[test]
fn a_decision_has_all_that_a_verifier_needs() {
    let expected = concat!(
        r#"{"type":"table","decision":{"band":"declined","label":"declined","score":1.0,"#,
        r#""favourable":"low","bands":[{"name":"approved","from":null},"#,
        r#"{"name":"referred","from":0.6},{"name":"declined","from":0.9}]},"#,
        r#""reasons":[{"column":"home","baseline":"own"},{"column":"age","baseline":45}],"#,
        r#""labels":[{"label":"declined","score":1.0},{"label":"approved","score":0.0}],"value":null}"#,
    );
    let bytes = response(&job_of(&[DECLINED]).run()).to_bytes();
    assert_eq!(String::from_utf8(bytes).unwrap(), expected);
}

#[test]
fn only_a_decision_that_is_not_the_most_favourable_has_reasons() {
    assert_eq!(outcome(&job_of(&[APPROVED])), ("approved".into(), None));
    assert_eq!(outcome(&job_of(&[REFERRED])), ("referred".into(), Some(vec!["home".into()])));
}

#[test]
fn a_decision_stands_without_a_baseline_and_with_an_unfavourable_one() {
    let with_baseline = |row: Option<&str>| {
        let baseline = row.map(|row| serde_json::from_str(row).unwrap());
        with_card(job_of(&[DECLINED]), |card| card.table.as_mut().unwrap().baseline = baseline)
    };
    assert_eq!(outcome(&with_baseline(None)), ("declined".into(), None));
    assert_eq!(outcome(&with_baseline(Some(REFERRED))), ("declined".into(), Some(Vec::new())));
}

/// Method: with many rows in a job, a difference of one byte in each would exceed the usual padding.
#[test]
fn rows_with_opposite_decisions_use_the_same_fuel_and_give_outputs_of_one_length() {
    for count in [1, 300] {
        let [approved, others @ ..] =
            [APPROVED, REFERRED, DECLINED].map(|row| fuel_and_size(&job_of(&vec![row; count])));
        assert_eq!(others, [approved; 2]);
    }
}

#[test]
fn a_reference_with_many_escapes_does_not_use_up_the_padding() {
    let [approved, referred] = [APPROVED, REFERRED].map(|row| {
        let request = Request { reference: Some("\"".repeat(200)), ..request(row) };
        fuel_and_size(&TestJob::new(deciding_model(Task::Table).unwrap(), &[request]))
    });
    assert_eq!(approved, referred);
}

#[test]
fn the_limits_that_follow_from_the_card_suffice() {
    let mut job = job_of(&[DECLINED]);
    let card = card_of(&job);
    job.requests[0].0.fuel = request(DECLINED).fuel(&card, &[]);
    job.requests[0].0.response_bytes = request(DECLINED).response_bytes(&card, &[]);
    assert_eq!(fuel_and_size(&job), fuel_and_size(&job_of(&[APPROVED])));
    assert_eq!(error(&job.run()), None);
}

#[test]
fn no_fuel_limit_gives_the_decision_without_its_reasons() {
    let whole = response(&job_of(&[DECLINED]).run());
    let mut job = job_of(&[DECLINED]);
    let enough = request(DECLINED).fuel(&card_of(&job), &[]).0;
    let mut errors = 0;
    for limit in (0..=enough).step_by(2_000) {
        job.requests[0].0.fuel = Fuel(limit);
        match response(&job.run()) {
            Response::Error(RequestError::FuelExhausted { .. }) => errors += 1,
            answer => assert_eq!(answer, whole),
        }
    }
    assert!(errors > 10, "{errors}");
}

#[test]
fn a_card_with_a_wrong_policy_or_baseline_is_refused() {
    let changes: [fn(&mut Card); 3] = [
        |card| card.policy = None,
        |card| card.policy.as_mut().unwrap().label = Some("bad".into()),
        |card| card.table.as_mut().unwrap().baseline = Some(Row::default()),
    ];
    for change in changes {
        let report = with_card(job_of(&[APPROVED]), change).run();
        assert_eq!(refusal(&report), Ok(RefusalReason::BadModel));
    }
}

/// The job is built by hand, as a sender would who skips the checks of a client.
#[test]
fn a_row_that_breaks_a_rule_gets_no_decision() {
    let job = |age: &str| {
        let row = request(&format!(r#"{{"age":{age},"home":"other","known":false}}"#));
        let mut job = TestJob::new(ranged_model().unwrap(), std::slice::from_ref(&row));
        job.requests[0].0.fuel = row.fuel(&card_of(&job), &[]);
        job
    };
    for age in ["1994", "120.00000000000001", "-3", "-998", "null"] {
        let expected = RequestError::Invalid { member: "/row/age".into() };
        assert_eq!(response(&job(age).run()), Response::Error(expected), "{age}");
    }
    for (age, band) in [("0.1", "declined"), ("-999", "declined"), ("120", "referred")] {
        assert_eq!(outcome(&job(age)).0, band, "{age}");
        assert_eq!(fuel_and_size(&job(age)), fuel_and_size(&job("41")), "{age}");
    }
}

#[test]
fn a_text_is_decided_by_the_score_of_its_label_and_its_job_does_not_show_how() {
    let text = RequestBody::Classification { text: "a text".into(), pair: None, truncate: None };
    let job = TestJob::new(deciding_model(Task::Classification).unwrap(), &vec![text.into(); 100]);
    let Response::Classification { decision, labels, .. } = response(&job.run()) else { panic!() };
    let score = labels.iter().find(|one| one.label == "b").unwrap().score;
    assert_eq!(decision.unwrap().score.to_bits(), score.to_bits());
    let jobs = ["1e-30", "0.99999"].map(|limit| {
        let policy = format!("b:keep=0,remove at once={limit}").parse().unwrap();
        with_card(job.clone(), |card| card.policy = Some(policy))
    });
    let bands = jobs.each_ref().map(|job| response(&job.run()).decision().unwrap().band.clone());
    assert_eq!(bands, ["remove at once", "keep"]);
    assert_eq!(fuel_and_size(&jobs[0]).1, fuel_and_size(&jobs[1]).1);
}
