//! The days for which a model is approved, and the question that it answers.

use palisade_proof::audit::ApprovedPeriod;
use palisade_proof::audit::AuditVerdict::{Clean, Failed, Undecided};

use super::answers::{classified, row, written};
use super::history::{CREDIT, START, UndecidedJob, approved, declined, model};
use super::month::{AuditedMonth, listing};
use crate::jobs::SampleJob;

const fn period(start_ms: Option<u64>, end_ms: Option<u64>) -> ApprovedPeriod {
    ApprovedPeriod { start_ms, end_ms }
}

fn declare(month: &mut AuditedMonth, name: &str, question: &str) {
    month.approve(name).questions = [question.to_owned()].into();
}

#[test]
fn a_model_answers_only_within_its_periods() {
    let mut month = AuditedMonth::new();
    // Case `a` is decided at START + 1, and so on.
    for case in ["a", "b", "c", "d", "e"] {
        month.ask("old", &[approved(case)]);
    }
    month.hide(UndecidedJob::without_output("late", "expired").for_model(model("old"), None));
    month.approve("old").periods = vec![period(Some(START + 2), Some(START + 4))];
    month.assert(Failed, &["outside approval [a]", "outside approval [d]", "outside approval [e]"]);
    month.approve("old").periods.push(period(None, Some(START + 2)));
    month.assert(Failed, &["outside approval [d]", "outside approval [e]"]);
    month.approve("old").periods.push(period(Some(START + 4), Some(START + 6)));
    month.assert(Clean, &[]);
}

#[test]
fn a_retired_model_fails_an_audit_even_if_a_root_is_unknown() {
    let mut month = AuditedMonth::new();
    month.approve("old").periods = vec![period(None, Some(START))];
    month.hide(UndecidedJob::new("hidden", &[approved("a")]).for_model(model("old"), None));
    month.assert(Failed, &["outside approval []"]);
}

#[test]
fn the_periods_of_a_listing_hold_for_jobs_that_name_its_root() {
    let mut month = AuditedMonth::new();
    let terms = month.scope.terms.entry(listing(CREDIT)).or_default();
    terms.periods = vec![period(None, Some(START + 1))];
    month.show(UndecidedJob::new("by root", &[approved("a")]).for_model(model(CREDIT), None));
    month.assert(Failed, &["outside approval [a]"]);
    // The auditor adds its own copy of the model.
    month.approve(CREDIT);
    month.assert(Failed, &["outside approval [a]"]);
}

fn judged(label: &str) -> SampleJob {
    classified("softmax", &[(label, 0.9), ("other", 0.1)]).ask("/reference", "post")
}

#[test]
fn two_filters_are_clean_once_their_questions_are_known() {
    let mut month = AuditedMonth::new();
    month.ask("spam", &[judged("spam")]);
    month.ask("abuse", &[judged("harmless")]);
    month.assert(Undecided, &["undecided post: spam harmless"]);
    declare(&mut month, "spam", "spam");
    month.assert(Undecided, &["undecided post: spam harmless"]);
    declare(&mut month, "abuse", "abuse");
    month.assert(Clean, &[]);
    assert_eq!(month.findings().totals.repeated_cases, 0);

    // The other filter's answer has no part in this finding.
    month.ask("spam", &[judged("ham")]);
    month.assert(Failed, &["case post: spam ham"]);
}

#[test]
fn shopping_between_two_versions_is_never_clean() {
    let mut month = AuditedMonth::new();
    month.ask("second", &[approved("3"), declined("7")]);
    month.assert(Undecided, &["undecided 3: declined approved"]);
    declare(&mut month, CREDIT, "loan");
    declare(&mut month, "unused", "fraud");
    month.assert(Undecided, &["undecided 3: declined approved"]);
    declare(&mut month, "second", "loan");
    month.assert(Failed, &["case 3: declined approved"]);
}

#[test]
fn shopping_between_two_regressors_is_never_clean() {
    let mut month = AuditedMonth::new();
    month.ask("first", &[row(&[], Some(0.25)).ask("/reference", "x")]);
    month.ask("second", &[row(&[], Some(0.75)).ask("/reference", "x")]);
    month.assert(Undecided, &["undecided x: 0.25 0.75"]);
    declare(&mut month, "first", "price");
    declare(&mut month, "second", "price");
    month.assert(Failed, &["case x: 0.25 0.75"]);
    declare(&mut month, "second", "risk");
    month.assert(Clean, &[]);

    month.ask("third", &[row(&[], Some(0.5)).ask("/reference", "3")]);
    month.assert(Undecided, &["undecided 3: declined 0.5"]);
}

#[test]
fn models_of_different_kinds_are_compared_by_their_choices() {
    let mut month = AuditedMonth::new();
    let granted = SampleJob::schema(&["approved", "declined"]);
    month.ask("chat", &[granted.clone().ask("/reference", "0"), granted.ask("/reference", "3")]);
    declare(&mut month, CREDIT, "loan");
    declare(&mut month, "chat", "loan");
    month.assert(Failed, &["case 3: declined decision: approved"]);
}

#[test]
fn free_texts_of_two_models_need_their_questions_and_a_letter_does_not() {
    let mut month = AuditedMonth::new();
    month.ask("small", &[written("No.").ask("/reference", "3")]);
    month.assert(Clean, &[]);
    month.ask("large", &[written("Yes.").ask("/reference", "3")]);
    month.assert(Undecided, &["undecided 3: No. Yes."]);
    declare(&mut month, "small", "letter");
    declare(&mut month, "large", "letter");
    month.assert(Clean, &["texts 3: No. Yes."]);
}
