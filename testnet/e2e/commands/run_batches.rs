//! Goal: a file of several jobs is decided in its order, within its limit, and each case is paid for once.
//! Method: `examples/demo/loans.onnx` on a chain with one validator, whose jobs are compared with the answers.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::{Child, Stdio};
use std::time::Duration;

use palisade_fixtures::cli::{list, text};
use palisade_fixtures::cluster::WAIT_TIMEOUT;
use palisade_fixtures::command::{assert_contains, problem, stdout};
use palisade_fixtures::paths::example;
use palisade_protocol::digest::sha256;
use serde_json::Value;

use crate::recorded_runs::User;
use crate::run_files::csv_rows;

const RUN: &str = "run ../loans.onnx ../may.csv";

/// A user whose file has this many cases, of which every second is to be declined.
fn lender(cases: usize) -> User {
    let user = User::new();
    fs::copy(example("demo/loans.onnx"), user.path("loans.onnx")).unwrap();
    write_cases(&user, cases);
    user
}

fn write_cases(user: &User, cases: usize) {
    let rows: String =
        (0..cases).map(|row| format!("A-{row},52000,{},clerk\n", row % 2 * 4)).collect();
    fs::write(user.path("may.csv"), format!("reference,income,late_payments,job\n{rows}")).unwrap();
}

/// All jobs that were paid for, as the chain has them.
fn jobs(user: &User) -> BTreeSet<String> {
    let found = user.node.json("/v1/jobs?limit=100");
    list(&found["jobs"]).iter().map(|job| text(&job["id"]).to_owned()).collect()
}

fn start(user: &User, output: &str) -> Child {
    let mut command = user.command(&format!("{RUN} --csv"));
    command.stdout(File::create(user.path(output)).unwrap()).stderr(Stdio::null()).spawn().unwrap()
}

/// Every job on the chain has answers of this CSV output, and the database has no other record.
#[track_caller]
fn assert_decided_once(user: &User, output: &[u8], cases: usize) {
    let rows = csv_rows(output);
    assert_eq!(rows.len(), cases);
    for (index, row) in rows.iter().enumerate() {
        assert_eq!(
            [&row[0], &row[1]],
            [&format!("A-{index}"), ["approved", "declined"][index % 2]]
        );
    }
    assert_eq!(BTreeSet::from_iter(rows.iter().map(|row| row[5][..64].to_owned())), jobs(user));
    let status = user.json("database status");
    assert_eq!([&status["records"], &status["open_jobs"]], [cases, 0]);
}

fn upal(value: &Value) -> u64 {
    text(value).parse().unwrap()
}

#[test]
fn a_repeated_case_gets_its_earlier_answer_unless_it_is_asked_again() {
    let user = lender(2);
    let first = user.json(RUN);
    let repeated = user.json(&format!("{RUN} --proof proofs"));
    assert_eq!(upal(&repeated["total_cost"]), 0);
    assert_eq!([&repeated["job"], &repeated["status"]], [&first["job"], &first["status"]]);
    for (first, repeated) in list(&first["results"]).iter().zip(list(&repeated["results"])) {
        assert_eq!([&first["earlier"], &repeated["earlier"]], [false, true]);
        assert_eq!([&repeated["id"], &repeated["response"]], [&first["id"], &first["response"]]);
        let proof = palisade_sdk::read_proof(&user.path("work").join(text(&repeated["proof"])));
        assert_eq!(proof.unwrap().id(), text(&first["id"]));
    }
    let printed = stdout(&user.run(RUN));
    assert_contains(&printed, "A-1  (decided earlier, at 2");
    assert_contains(&printed, " · 0 PAL · 2 decided earlier (--again decides anew) · ");

    write_cases(&user, 3);
    let output = user.run(&format!("{RUN} --csv")).stdout;
    assert_eq!(
        Vec::from_iter(csv_rows(&output).iter().map(|row| row[6].is_empty())),
        [false, false, true]
    );
    assert_decided_once(&user, &output, 3);

    assert_eq!(user.json(&format!("{RUN} --again"))["earlier_requests"], 0);
    assert_eq!(user.json("database status")["records"], 6);
}

#[test]
fn nothing_is_paid_for_a_file_without_references_or_with_a_bad_last_row() {
    let user = lender(1_100);
    let file = fs::read_to_string(user.path("may.csv")).unwrap();
    let refusal = |contents: &str| {
        fs::write(user.path("may.csv"), contents).unwrap();
        problem(&user.command(RUN).output().unwrap())
    };
    assert_contains(
        &refusal(&format!("{file}B-1,52000,,clerk\n")).detail,
        r#"line 1102, case "B-1""#,
    );
    let hint = refusal(&file.replace("reference", "application_id")).hint;
    assert!(hint.contains("--reference-column") && hint.contains("--no-references"), "{hint}");
    assert!(jobs(&user).is_empty());

    let named = user.run(&format!("{RUN} --reference-column application_id --csv"));
    assert_decided_once(&user, &named.stdout, 1_100);
    let unnamed = user.json(&format!("{RUN} --no-references"));
    assert_eq!(unnamed["earlier_requests"], 0);
    assert!(list(&unnamed["results"]).iter().all(|result| result["reference"].is_null()));
}

#[test]
fn the_limit_on_the_price_holds_for_all_jobs_of_a_file() {
    let user = lender(3_000);
    user.run("model push ../loans.onnx");
    let estimate = user.json(&format!("{RUN} --estimate"));
    assert_eq!(estimate["jobs"], 3);
    let price = upal(&estimate["max_price"]);
    let refused = user.command(&format!("{RUN} --max-price {}upal", price - 1)).output().unwrap();
    assert_eq!(problem(&refused).code.as_str(), "job.price_limit");
    assert!(jobs(&user).is_empty());

    let run = user.json(&format!("{RUN} --max-price {price}upal"));
    assert_eq!(list(&run["results"]).len(), 3_000);
    let cost =
        |job: &String| upal(&user.json(&format!("job watch {job} --no-answers"))["total_cost"]);
    assert_eq!(upal(&run["total_cost"]), jobs(&user).iter().map(cost).sum::<u64>());
    assert!(upal(&run["total_cost"]) <= price);
    // Only what is left counts.
    assert_eq!(user.json(&format!("{RUN} --max-price 1upal"))["earlier_requests"], 3_000);
}

#[test]
fn no_further_job_is_paid_for_once_the_reader_is_gone() {
    let user = lender(3_000);
    let run_unread = || {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        user.command(&format!("{RUN} --csv")).stdout(writer).output().unwrap()
    };
    assert_contains(&problem(&run_unread()).detail, "1024 of 3000 rows have their answers");
    assert_eq!(jobs(&user).len(), 1);
    assert_decided_once(&user, &user.run(&format!("{RUN} --csv")).stdout, 3_000);

    write_cases(&user, 2);
    assert!(run_unread().status.success(), "no row is left without an answer");
}

#[test]
fn racing_commands_pay_for_each_case_once() {
    let user = lender(3_000);
    user.run("model push ../loans.onnx");
    let outputs = ["one.csv", "two.csv", "three.csv"];
    for mut child in outputs.map(|output| start(&user, output)) {
        assert!(child.wait().unwrap().success());
    }
    for output in outputs {
        assert_decided_once(&user, &fs::read(user.path(output)).unwrap(), 3_000);
    }
}

#[test]
fn a_file_that_is_killed_again_and_again_is_paid_for_once() {
    let user = lender(0);
    let mut interrupted = 0;
    for round in 1..=8_u8 {
        // The file grows, so that each round has jobs to lose.
        write_cases(&user, 1_100 * usize::from(round));
        let before = jobs(&user).len();
        let mut child = start(&user, "killed.csv");
        if round % 4 != 0 {
            palisade_clock::poll(WAIT_TIMEOUT, || (jobs(&user).len() > before).then_some(()))
                .unwrap();
        }
        std::thread::sleep(Duration::from_millis(2 * u64::from(sha256(&[round]).0[0])));
        child.kill().unwrap();
        interrupted += usize::from(child.wait().unwrap().code().is_none());
    }
    assert!(interrupted > 0);
    assert_decided_once(&user, &user.run(&format!("{RUN} --csv")).stdout, 8_800);
}
