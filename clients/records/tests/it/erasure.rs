//! Goal: after an erasure or its expiry, nothing is left of a request but a proof that it existed.
//! Method: marked texts, which are searched in every byte of SQLite's files while the database is still
//! open, and in every row of PostgreSQL.

use palisade_api::ErrorCode;
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::TimeMs;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, Filter, RecordId, RecordState, Retention};
use palisade_sdk::Request;

use crate::expiry::expire_at;
use crate::harness::{Backend, case, code, found, logged, officer, with_decision};
use crate::lender::{DAY_MS, Lender, RISKY, application};

/// Marks all references and texts that must go. It is short, so that a fragment of a record has it.
pub(crate) const GONE: &str = "~g0ne~";
pub(crate) const STAYS: &str = "~st4ys~";

/// A request with a mark in its reference and all over its text. Sizes differ, and some exceed a page, so
/// that SQLite moves rows between pages. The model declines those marked [`GONE`].
pub(crate) fn marked(mark: &str, number: usize) -> Request {
    let repeats = if number.is_multiple_of(97) { 900 } else { 1 + number * 7 % 40 };
    let risk = if mark == GONE { RISKY } else { "" };
    application(&format!("{mark}{number}"), &format!("{risk}{}", mark.repeat(repeats)))
}

/// Records these numbers in one job. Every third is marked [`GONE`].
pub(crate) fn decide_mixed(
    lender: &Lender,
    database: &Database,
    numbers: std::ops::Range<usize>,
) -> Vec<RecordId> {
    let request =
        |number: usize| marked(if number.is_multiple_of(3) { GONE } else { STAYS }, number);
    lender.decide(database, &numbers.map(request).collect::<Vec<_>>())
}

fn an_erasure_leaves_a_proof_with_neither_half(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let requests = [marked(STAYS, 1), marked(GONE, 2)];
    let result = lender.run(&database, &lender.models[0], &requests).unwrap();
    let proofs: Vec<_> = result.answers().map(|answer| answer.proof().unwrap()).collect();
    let ids = crate::lender::ids(&result);
    let input = result.answer().unwrap().result().input().unwrap();
    let secret = JobSecret::of_bundle(&input.bundle).unwrap();
    // With the salts, a guess at the request or its response could be confirmed.
    let salts = [secret.request_salt(&ids[1].job, 1), secret.response_salt(&ids[1].job, 1)];
    assert!(backend.holds(GONE) && salts.iter().all(|salt| backend.holds(salt.0)));

    let reference = format!("{GONE}2");
    assert_eq!(database.erase(&case(&reference), &officer()).unwrap(), 1);
    assert!(!backend.holds(GONE));
    assert!(!backend.holds(secret.0) && !salts.iter().any(|salt| backend.holds(salt.0)));
    let (record, rest) = database.proof(ids[1]).unwrap().unwrap();
    assert_eq!(rest, proofs[1].clone().without_request().without_response());
    assert_eq!(record.state, RecordState::Erased);
    assert!(record.reference.is_none() && record.decision.is_none() && record.bytes == 0);
    assert_eq!(found(&database, &with_decision("declined")), []);
    assert_eq!(database.proof(ids[0]).unwrap().unwrap().1, proofs[0]);

    let entries = logged(&database, AccessAction::Erase);
    assert_eq!(entries.len(), 1);
    assert_eq!(entries[0].actor, officer());
    assert_eq!(entries[0].records, [ids[1]]);
    assert_eq!(database.erase(&case(&reference), &officer()).unwrap(), 0);
}

fn an_erasure_among_thousands_leaves_no_byte(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let mut erased = 0;
    for job in 0..20 {
        decide_mixed(&lender, &database, job * 201..(job + 1) * 201);
        // Later jobs then reuse the space of this record.
        erased += database
            .erase(&case(&format!("{GONE}{}", job / 2 * 201 + job * 3)), &officer())
            .unwrap();
    }
    assert_eq!(erased, 20);
    assert!(backend.holds(GONE));
    erased += backend.open().erase(&with_decision("declined"), &officer()).unwrap();
    assert_eq!(erased, 1_340);
    assert!(!backend.holds(GONE));
    assert_eq!(database.count(&Filter::default()).unwrap(), 2_680);
    assert_eq!(
        logged(&database, AccessAction::Erase).iter().map(|entry| entry.count).sum::<u64>(),
        erased
    );
    let exported = database.export(&Filter::default()).flat_map(Result::unwrap);
    assert_eq!(exported.filter(|(_, proof)| proof.request().is_some()).count(), 2_680);
}

fn expiry_among_thousands_leaves_no_byte(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    for job in 0..20_usize {
        let (mark, period) = if job.is_multiple_of(2) {
            (GONE, Retention::Days(30))
        } else {
            (STAYS, Retention::Forever)
        };
        database.set_retention(period, &officer()).unwrap();
        let requests: Vec<_> = (job * 150..(job + 1) * 150).map(|at| marked(mark, at)).collect();
        lender.decide(&database, &requests);
    }
    assert!(backend.holds(GONE));
    assert_eq!(expire_at(&database, TimeMs(palisade_clock::wall().0 + 31 * DAY_MS)), 1_500);
    assert!(!backend.holds(GONE));
    assert_eq!(found(&database, &with_decision("approved")).len(), 1_500);
    assert_eq!(found(&database, &Filter::default()).len(), 3_000);
}

fn an_erasure_without_a_filter_is_refused(backend: &mut Backend) {
    let database = backend.open();
    let ids = Lender::start().decide(&database, &[application("1", "a loan")]);
    assert_eq!(code(database.erase(&Filter::default(), &officer())), Some(ErrorCode::Usage));
    // An unset variable in a script must not mean every case.
    assert_eq!(database.erase(&case(""), &officer()).unwrap(), 0);
    assert_eq!(found(&database, &case("1")), ids);
}

fn an_erasure_that_cannot_be_logged_does_not_happen(backend: &mut Backend) {
    let database = backend.open();
    let ids = Lender::start().decide(&database, &[application("1", "a loan")]);
    backend.sql("DROP TABLE access_log");
    assert!(database.erase(&case("1"), &officer()).is_err());
    assert_eq!(found(&database, &case("1")), ids);
}

on_both!(
    an_erasure_leaves_a_proof_with_neither_half,
    an_erasure_among_thousands_leaves_no_byte,
    expiry_among_thousands_leaves_no_byte,
    an_erasure_without_a_filter_is_refused,
    an_erasure_that_cannot_be_logged_does_not_happen,
);
