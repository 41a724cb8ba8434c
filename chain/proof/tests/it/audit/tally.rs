//! An honest month, and the ways in which a lender could improve on it.

use std::collections::BTreeMap;

use palisade_primitives::digest::Address;
use palisade_proof::Proof;
use palisade_proof::audit::{
    AuditTotals, AuditVerdict, DifferingValue, EntryStatus, LISTED_MAX, LineCounts, ModelName,
};
use serde_json::json;

use super::history::{
    BANK, CREDIT, END, START, UndecidedJob, application, approved, declined, model,
};
use super::month::{AuditedMonth, EMBEDDER, erased, faults, line, listing};
use crate::jobs::SampleJob;

#[test]
fn an_honest_month_is_clean() {
    let mut month = AuditedMonth::new();
    month.hide(UndecidedJob::without_output("refunded", "expired"));
    month.show(UndecidedJob::without_output("failed", "engine_refused"));
    // The first attempt lacks fuel, and a second gateway makes the next.
    let mut failed =
        UndecidedJob::new("too little fuel", &[SampleJob::refused(&approved("40").request)]);
    failed.statement.outcome = "limits_too_low".into();
    month.show(failed);
    month.show(UndecidedJob::new("retry", &[approved("40")]).sent_by(2, Some(BANK)));
    month.show(UndecidedJob::new("same again", &[declined("3")]).for_model(model(CREDIT), None));
    let embedding = |name| UndecidedJob::new(name, &[SampleJob::score()]);
    month.hide(embedding("listed").for_model(model(EMBEDDER), Some(EMBEDDER)));
    month.show(embedding("by root").for_model(model(EMBEDDER), None));
    month.show(UndecidedJob::new("theirs", &[approved("3")]).sent_by(9, Some("other.example")));
    // A later export overlaps, and has meanwhile erased a record.
    month.export.extend([line(&month.batch[0]), line(&erased(&month.batch[1]))]);
    month.now = END;
    month.show(UndecidedJob::new("april", &[approved("3")]));

    let audit = month.audit();
    let findings = audit.findings();
    assert_eq!(faults(findings), [""; 0]);
    assert_eq!(findings.verdict, AuditVerdict::Clean);
    let outcomes = [("engine_refused".into(), 1), ("expired".into(), 1)];
    let totals = AuditTotals {
        jobs: 8,
        ignored_jobs: 2,
        jobs_without_output: outcomes.into(),
        requests: 43,
        shown: 43,
        decisions: 42,
        errors: 1,
        cases: 41,
        repeated_cases: 1,
        ..AuditTotals::default()
    };
    assert_eq!(findings.totals, totals);
    let lines = LineCounts {
        read: 49,
        duplicates: 2,
        without_request: 1,
        outside_scope: 3,
        after_checkpoint: 0,
    };
    assert_eq!(findings.lines, lines);
    let by_model = json!([{
        "root": model(CREDIT).to_string(), "name": CREDIT, "approved": true, "jobs": 6,
        "decisions": {"approved": 31, "declined": 11}, "other_answers": 0, "errors": 1,
    }]);
    assert_eq!(json!(findings)["models"], by_model);

    let entries = Vec::from_iter(audit.entries());
    assert_eq!(entries.len(), 45);
    assert_eq!(entries[3].reference, Some("3"));
    assert_eq!(entries[3].decision, Some("declined"));
    assert_eq!(entries[3].score, Some("0.31"));
    assert_eq!(entries[40].status, EntryStatus::NoOutput);
    assert_eq!(entries[42].error, Some("malformed"));
}

type Tampering = fn(&mut AuditedMonth);

fn assert_found(tricks: &[(&str, Tampering, &[&str])]) {
    for (name, trick, expected) in tricks {
        let mut month = AuditedMonth::new();
        month.scope.listings.insert(EMBEDDER.parse().unwrap(), model(EMBEDDER));
        trick(&mut month);
        let findings = month.findings();
        assert_eq!(faults(&findings), *expected, "{name}");
        assert_eq!(findings.verdict, AuditVerdict::Failed, "{name}");
    }
}

fn single() -> UndecidedJob {
    UndecidedJob::new("single", &[declined("40")])
}

#[test]
fn what_is_withheld_is_found() {
    assert_found(&[
        ("the last ten requests", |month| month.export.truncate(30), &["missing 30..40"]),
        ("a job", |month| drop(month.hide(single())), &["missing job"]),
        ("the period's first job", |month| month.export.clear(), &["missing job"]),
        (
            "the period's last job",
            |month| {
                month.now = END - 2;
                month.hide(single());
            },
            &["missing job"],
        ),
        (
            "a job that named the model by its root",
            |month| drop(month.hide(single().for_model(model(CREDIT), None))),
            &["missing job"],
        ),
        (
            "a job that named the model by an ignored listing",
            |month| drop(month.hide(single().for_model(model(CREDIT), Some(EMBEDDER)))),
            &["missing job"],
        ),
        (
            "a job of a wallet that the export never mentions",
            |month| drop(month.hide(single().sent_by(7, Some(BANK)))),
            &["missing job"],
        ),
        (
            "a request, with another proof twice in its place",
            |month| month.export[3] = month.export[2].clone(),
            &["missing 3..4"],
        ),
        (
            "all requests, with a proof of the job alone",
            |month| {
                let proof = &month.batch[0];
                let job = Proof::new(proof.statement().clone(), proof.path().clone()).unwrap();
                month.export = vec![line(&job)];
            },
            &["unanswered job"],
        ),
        (
            "a half of two proofs",
            |month| {
                month.export[3] = line(&month.batch[3].clone().without_request());
                month.export[7] = line(&month.batch[7].clone().without_response());
            },
            &["redacted 3..4", "redacted 7..8"],
        ),
        (
            "requests, behind one erased record",
            |month| month.export = vec![line(&erased(&month.batch[5]))],
            &["missing 0..5", "missing 6..40", "erased 5..6"],
        ),
        (
            "which case a decision was for",
            |month| {
                let references = [None, Some(" "), Some("\u{200b}")];
                let requests = references.map(|reference| application(reference, 1, 0.5));
                month.show(UndecidedJob::new("nameless", &requests));
            },
            &["unreferenced 0..3"],
        ),
    ]);
}

#[test]
fn another_model_is_a_gap_whether_or_not_it_is_shown() {
    assert_found(&[
        (
            "a renamed copy",
            |month| {
                drop(month.hide(single().for_model(model("copy"), Some("bank.example/credit"))))
            },
            &["unapproved []"],
        ),
        (
            "a copy with another cut-off",
            |month| {
                month.show(UndecidedJob::new("lax", &[approved("3")]).for_model(model("lax"), None))
            },
            &["unapproved [3]", "undecided 3: declined approved"],
        ),
        (
            "a copy whose record is erased",
            |month| {
                let proofs = month.hide(single().for_model(model("copy"), None));
                month.export.push(line(&erased(&proofs[0])));
            },
            &["unapproved []"],
        ),
    ]);
}

#[test]
fn a_false_or_damaged_line_is_found_and_shows_nothing() {
    assert_found(&[
        (
            "a changed decision",
            |month| month.export[3] = month.export[3].replacen("declined", "approved", 1),
            &["missing 3..4", "line 4 is false: altered"],
        ),
        (
            "a changed reference",
            |month| month.export[3] = month.export[3].replacen(r#"\"3\""#, r#"\"x\""#, 1),
            &["missing 3..4", "line 4 is false: altered"],
        ),
        (
            "an invented job",
            |month| month.forge(START + 9, single()),
            &["line 41 is false: not_in_history"],
        ),
        (
            "other answers under the id of a true job",
            |month| {
                month.hide(single());
                month.forge(month.now, UndecidedJob::new("single", &[approved("40")]));
            },
            &["missing job", "line 41 is false: not_in_history"],
        ),
        (
            "a true job that is dated into another month",
            |month| {
                month.hide(single());
                month.forge(END, single());
            },
            &["missing job"],
        ),
        (
            "a line that is cut off",
            |month| month.export[39].truncate(100),
            &["missing 39..40", "line 40 is unreadable: cut_off"],
        ),
        (
            "a response of an unknown form",
            |month| {
                month.show(UndecidedJob::new(
                    "new",
                    &[SampleJob { response: vec![1], ..approved("40") }],
                ))
            },
            &["missing job", "line 41 is unreadable: unknown_version"],
        ),
    ]);
}

#[test]
fn a_case_that_is_asked_until_it_passes_is_found() {
    assert_found(&[
        (
            "in another job",
            |month| month.show(UndecidedJob::new("again", &[approved("3")])),
            &["case 3: declined approved"],
        ),
        (
            "in the same job",
            |month| month.show(UndecidedJob::new("both", &[declined("40"), approved("40")])),
            &["case 40: declined approved"],
        ),
    ]);
}

#[test]
fn what_a_reader_cannot_see_makes_no_other_case_and_is_shown_as_written() {
    let respelt = |spelling: &str| {
        let mut month = AuditedMonth::new();
        month.show(UndecidedJob::new("twice", &[declined("X 1"), approved(spelling)]));
        month.audit()
    };
    let spellings =
        ["X 1 ", "X 1\u{200b}", "\u{feff} X 1", "X\u{ad} 1", "X\u{a0}1", "X \u{2060} 1", "X 1\n"];
    for spelling in spellings {
        let audit = respelt(spelling);
        assert_eq!(faults(audit.findings()), ["case X 1: declined approved"], "{spelling:?}");
        let case = &audit.findings().differing_cases.first[0];
        assert!(case.references_differ);
        assert_eq!(case.attempts[1].reference, spelling);
        assert_eq!(audit.entries().last().unwrap().reference, Some(spelling));
    }
    assert_eq!(respelt("X1").findings().verdict, AuditVerdict::Clean);
}

#[test]
fn tags_make_no_other_case() {
    // As a gateway writes them, as one of 0.3 did, and without tags.
    for reference in ["case: 2041\ntrace: b", "app: x\ncase: 2041\ntrace: b", "2041"] {
        let mut month = AuditedMonth::new();
        month.ask(CREDIT, &[declined("case: 2041\ntrace: a"), approved(reference)]);
        month.assert(AuditVerdict::Failed, &["case 2041: declined approved"]);
        let audit = month.audit();
        assert!(!audit.findings().differing_cases.first[0].references_differ);
        let entry = audit.entries().last().unwrap();
        assert_eq!((entry.reference, entry.case), (Some(reference), Some("2041")));
    }
    let mut month = AuditedMonth::new();
    month.ask(CREDIT, &[declined("case: 2041\ntrace: a"), approved("case: 2042\ntrace: a")]);
    month.assert(AuditVerdict::Clean, &[]);
}

#[test]
fn a_differing_case_says_what_differed() {
    let mut month = AuditedMonth::new();
    let mut requests = vec![declined("3"); 30];
    requests.push(approved("3"));
    month.show(UndecidedJob::new("persistent", &requests));

    let case = month.findings().differing_cases.first.remove(0);
    assert_eq!(case.attempt_count, 32);
    assert!(!case.models_differ);
    assert!(!case.references_differ);
    let scores = Vec::from_iter(case.attempts.iter().map(|attempt| attempt.score.as_str()));
    assert_eq!(scores, [vec!["31 %"; 15], vec!["10 %"]].concat());
    let values = [vec![Some("31000".to_owned()); 15], vec![Some("52000".to_owned())]].concat();
    assert_eq!(case.differences, Some(vec![DifferingValue { name: "income".into(), values }]));

    // An export that is swapped during the audit cannot supply another explanation.
    let audit = month.tally(0..month.export.len()).finish(|_| Some(month.batch[3].to_bytes()));
    assert_eq!(audit.findings().verdict, AuditVerdict::Failed);
    assert_eq!(audit.findings().differing_cases.first[0].differences, None);
}

#[test]
fn long_references_are_shown_in_part_and_compared_in_full() {
    let long = |end: &str| "€".repeat(1_000) + end;
    let mut month = AuditedMonth::new();
    month.show(UndecidedJob::new("long", &[declined(&long("a")), approved(&long("b"))]));
    assert_eq!(month.findings().verdict, AuditVerdict::Clean);
    month.show(UndecidedJob::new("again", &[approved(&long("a"))]));
    assert_eq!(faults(&month.findings()), [format!("case {}…: declined approved", "€".repeat(42))]);
}

#[test]
fn a_record_that_is_passed_off_as_erased_is_never_clean() {
    let mut month = AuditedMonth::new();
    month.show(UndecidedJob::new("again", &[approved("3")]));
    month.export[3] = line(&erased(&month.batch[3]));
    let findings = month.findings();
    assert_eq!(faults(&findings), ["erased 3..4"]);
    assert_eq!(findings.verdict, AuditVerdict::OnlyErased);
    assert_eq!(findings.totals.erased, 1);
}

#[test]
fn on_an_open_chain_the_given_accounts_are_audited() {
    let mut month = AuditedMonth::new();
    month.scope.member = None;
    month.scope.accounts = [Address([5; 20])].into();
    month.hide(single().sent_by(5, None));
    month.hide(UndecidedJob::new("a stranger's", &[approved("1")]).sent_by(6, None));
    let findings = month.findings();
    assert_eq!(faults(&findings), ["missing job"]);
    assert_eq!(findings.totals.jobs, 1);
    assert_eq!(findings.lines.outside_scope, 40);
}

#[test]
fn a_listing_that_no_job_names_needs_its_root_from_the_caller() {
    let other = "audit.example/unused";
    let mut month = AuditedMonth::new();
    month.scope.approved = vec![listing(other)];
    let findings = month.findings();
    assert_eq!(findings.approved[0].root, None);
    assert_eq!(findings.unapproved_jobs.count, 1);
    assert_eq!(findings.verdict, AuditVerdict::Undecided);

    month.scope.listings = BTreeMap::from([(other.parse().unwrap(), model(CREDIT))]);
    assert_eq!(month.findings().verdict, AuditVerdict::Clean);
}

#[test]
fn an_unknown_root_only_postpones_the_verdict_on_another_model() {
    let mut month = AuditedMonth::new();
    month.hide(single().for_model(model("copy"), None));
    assert_eq!(month.findings().verdict, AuditVerdict::Undecided, "it may be the embedder");

    let withheld = month.export.pop().unwrap();
    assert_eq!(month.findings().verdict, AuditVerdict::Failed);
    month.export.push(withheld);

    month.scope.ignored = vec![ModelName::Root(model(EMBEDDER))];
    assert_eq!(month.findings().verdict, AuditVerdict::Failed);
}

#[test]
fn without_an_end_a_record_after_the_checkpoint_leaves_the_audit_undecided() {
    let mut month = AuditedMonth::new();
    month.period.end = None;
    // These claim the block after the checkpoint, and may well be true.
    month.forge(START + 5, single().sent_by(9, Some("other.example")));
    assert_eq!(month.findings().verdict, AuditVerdict::Clean);
    month.forge(START + 5, single());
    let findings = month.findings();
    assert_eq!(findings.verdict, AuditVerdict::Undecided);
    assert_eq!(findings.lines.outside_scope, 1);
    assert_eq!(findings.lines.after_checkpoint, 1);
    assert_eq!(findings.end_ms, START + 1);

    // Such a line excuses no gap.
    month.export.remove(0);
    assert_eq!(month.findings().verdict, AuditVerdict::Failed);

    month.history.add_idle(START + 5);
    assert_eq!(faults(&month.findings()), ["missing 0..1", "line 41 is false: not_in_history"]);
}

#[test]
fn an_export_of_rubbish_gives_a_bounded_list() {
    let mut month = AuditedMonth::new();
    month.export.extend(vec!["rubbish".to_owned(); LISTED_MAX + 5]);
    let rejected = month.findings().rejected_lines;
    assert_eq!(rejected.count, LISTED_MAX as u64 + 5);
    assert_eq!(rejected.first.len(), LISTED_MAX);
    assert_eq!(rejected.first[0].place.line, 41);
}

/// The reader takes a short cut for a line that ends like the one before it.
#[test]
fn a_line_after_its_sibling_is_judged_as_a_file_would_be() {
    let mut month = AuditedMonth::new();
    month.export.truncate(1);
    let original = line(&month.batch[1]);
    for (position, _) in original.char_indices() {
        for replacement in ["", "A", "\","] {
            let mut changed = original.clone();
            changed.replace_range(position..=position, replacement);
            month.export.extend([changed, month.export[0].clone()]);
        }
    }
    for part in month.export[1..].chunks(LISTED_MAX) {
        let export = [&month.export[..1], part].concat();
        let expected = (1..).zip(&export).filter_map(|(number, line)| {
            Some((number, Proof::parse(line.as_bytes()).err()?.code()))
        });
        let expected = Vec::<(u64, &str)>::from_iter(expected);
        let month = AuditedMonth { export, ..AuditedMonth::new() };
        let audit = month.tally(0..month.export.len()).finish(|_| None);
        let rejected = audit.findings().rejected_lines.first.iter();
        assert_eq!(Vec::from_iter(rejected.map(|one| (one.place.line, one.reason))), expected);
    }
}
