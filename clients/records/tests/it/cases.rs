//! Goal: search, erasure and deciding once agree on what the same case is, in the database and in a replica's
//! memory.

use std::collections::BTreeSet;

use palisade_protocol::units::{Amount, TimeMs};
use palisade_records::{AnswerSource, Filter, NewCases, Persistence, RecordId, RecordState};
use palisade_sdk::{JobOrder, Request};
use palisade_sdk_fixtures::example::genesis;

use crate::expiry::expire_at;
use crate::harness::{Backend, case, found, officer, with_decision};
use crate::lender::{Lender, RISKY, application};

on_both!(every_spelling_is_one_case, an_erasure_reaches_the_memory_of_every_replica);

/// The last two are what 0.3 made of `metadata`.
const SPELLINGS: [&str; 6] = [
    "M\u{fc}ller 7",
    " Mu\u{308}ller\u{a0} 7\r\n",
    "M\u{fc}l\u{200b}ler 7",
    "case: M\u{fc}ller 7\ntrace: 7f",
    "case: M\u{fc}ller 7",
    "app: loans\ncase: M\u{fc}ller 7\ntrace: 80",
];

fn every_spelling_is_one_case(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let same = lender.decide(&database, &SPELLINGS.map(|it| application(it, "a small loan")));
    let other = lender.decide(&database, &[application("m\u{fc}ller 7", "another loan")]);
    for spelling in SPELLINGS {
        assert_eq!(found(&database, &case(spelling)), same, "{spelling:?}");
    }

    let retry = [application("case: M\u{fc}ller 7\ntrace: 81", "a small loan")];
    let order = JobOrder::new(&lender.models[0], &retry);
    let decided = database.run_once(&lender.plain_client(), &lender.wallet, &order).unwrap();
    assert!(decided.paid.is_none() && matches!(decided.answers[..], [AnswerSource::Earlier(_)]));

    assert_eq!(database.erase(&case(SPELLINGS[0]), &officer()).unwrap(), 6);
    assert_eq!(found(&database, &case("m\u{fc}ller 7")), other);
}

fn an_erasure_reaches_the_memory_of_every_replica(backend: &mut Backend) {
    let lender = Lender::start();
    let replica = backend.open();
    let eraser = backend.open();
    let unstored = |requests: &[Request]| {
        let new = NewCases::default();
        let unstored = Persistence::Unstored;
        let journal = replica.journal_for(&genesis(), Vec::new(), new, unstored, Amount::MAX);
        let order = JobOrder::new(&lender.models[0], requests);
        let result = lender.client(journal).run(&lender.wallet, &order).unwrap();
        Vec::from_iter(result.answers().map(|answer| answer.proof().unwrap()))
    };
    let mut held = unstored(&[
        application("case: 2041-Zoe\ntrace: 7f", "a loan"),
        application("2042", RISKY),
        application("2043", "a loan"),
        application("2044", "a loan"),
    ]);
    let ids = Vec::from_iter(held.iter().map(RecordId::of));
    let by_id = Filter { id: Some(ids[2]), ..Filter::default() };
    for (count, filter) in (1..).zip([case("2041-Zoe"), with_decision("declined"), by_id]) {
        eraser.erase(&filter, &officer()).unwrap();
        assert_eq!(
            replica.erased_among(&held).unwrap(),
            BTreeSet::from_iter(ids[..count].to_vec())
        );
    }
    assert!(!backend.holds("2041-Zoe"));
    replica.erase_unstored(&replica.erased_among(&held).unwrap()).unwrap();
    let is_erased = |id| eraser.record(id).unwrap().unwrap().state == RecordState::Erased;
    assert_eq!(Vec::from_iter(ids.iter().copied().map(is_erased)), [true, true, true, false]);

    // A case may come back after its erasure.
    held.extend(unstored(&[application("2041-Zoe", "a loan")]));
    assert_eq!(replica.erased_among(&held).unwrap().len(), 3);

    let in_an_hour = TimeMs(lender.time().0 + 3_600_000);
    eraser.expire(in_an_hour).unwrap();
    assert_eq!(replica.erased_among(&held).unwrap().len(), 3, "a host's clock alone ends nothing");
    expire_at(&eraser, in_an_hour);
    assert!(replica.erased_among(&held).unwrap().is_empty());
}
