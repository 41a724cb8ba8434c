//! Goal: after a restore, an export brings back what was decided and erased since the backup, and no file can
//! refill an erased record, extend a retention or erase anything unasked.
//! Method: a copy of the database is the backup. Proofs are verified against the history of a fake node.

use std::sync::Arc;

use palisade_api::ErrorCode;
use palisade_proof::Proof;
use palisade_protocol::digest::{Address, ChainId, Digest, JobId, TxId};
use palisade_protocol::history::HistoryPath;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_records::access_log::AccessAction;
use palisade_records::{
    Database, FileErasures, Filter, ImportCounts, NewCases, Persistence, RecordId, RecordState,
    Result, Retention,
};
use palisade_sdk::{
    AccountLock, JobEnding, JobOrder, Journal, OrderResult, Request, TrustedHistory, Verifier,
};
use palisade_sdk_fixtures::example::genesis;

use crate::harness::{Backend, case, code, found, logged, officer, records};
use crate::lender::{DAY_MS, Lender, application};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Erasures {
    Confirmed,
    Declined,
}

/// The journal of a process that dies before it records an answer.
#[derive(Debug)]
struct NeverClosing(Arc<dyn Journal>);

impl Journal for NeverClosing {
    fn lock(&self, chain: &ChainId, account: &Address) -> Result<Box<dyn AccountLock + '_>> {
        self.0.lock(chain, account)
    }

    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>> {
        self.0.find_tx(chain, id)
    }

    fn close_job(&self, _: &JobId, _: JobEnding<'_>) -> Result<()> {
        Ok(())
    }
}

fn batch(numbers: impl IntoIterator<Item = usize>) -> Vec<Request> {
    let one = |it| application(&format!("case-{it}"), &format!("a loan for applicant {it}."));
    numbers.into_iter().map(one).collect()
}

fn history(lender: &Lender) -> TrustedHistory {
    let client = lender.plain_client();
    let checkpoints = vec![client.checkpoint(None).unwrap().into()];
    let verifier = Verifier { checkpoints, ..Verifier::default() };
    TrustedHistory::fetch(verifier, Some(client.transport().clone())).unwrap()
}

fn export(database: &Database) -> Vec<Proof> {
    database.export(&Filter::default()).flat_map(Result::unwrap).map(|(_, proof)| proof).collect()
}

fn import_with(
    lender: &Lender,
    database: &Database,
    proofs: &[Proof],
    erasures: Erasures,
) -> (ImportCounts, FileErasures) {
    let mut history = history(lender);
    let by = officer();
    let mut import = database.import(&by);
    for proof in proofs {
        import.add(history.verify(proof.clone()).unwrap().unwrap()).unwrap();
    }
    let announced = import.erasures().unwrap();
    if erasures == Erasures::Confirmed {
        import.repeat_erasures().unwrap();
    }
    (import.finish().unwrap(), announced)
}

fn import(lender: &Lender, database: &Database, proofs: &[Proof]) -> ImportCounts {
    import_with(lender, database, proofs, Erasures::Declined).0
}

fn proofs_of(result: &OrderResult) -> Vec<Proof> {
    result.answers().map(|answer| answer.known_proof().unwrap()).collect()
}

fn stripped(proof: &Proof) -> Proof {
    proof.clone().without_request().without_response()
}

fn states(database: &Database) -> Vec<RecordState> {
    records(database, &Filter::default()).iter().map(|record| record.state).collect()
}

fn foreign_nonces(lender: &Lender, database: &Database) -> u64 {
    let wallet = lender.wallet.address();
    let proven = lender.plain_client().proven_nonce(&wallet).unwrap();
    database.foreign_nonces(&genesis().chain_id, &wallet, proven).unwrap()
}

/// Returns the proofs of a job that stays open in the database.
fn leave_open(lender: &Lender, database: &Database, requests: &[Request]) -> Vec<Proof> {
    let client = lender.client(Arc::new(NeverClosing(database.journal(&genesis()))));
    proofs_of(&client.run(&lender.wallet, &JobOrder::new(&lender.models[0], requests)).unwrap())
}

fn an_export_brings_a_restored_database_up_to_date(backend: &mut Backend) {
    let lender = Lender::start();
    let lost = backend.open();
    lender.decide(&lost, &batch(0..3));
    let restored = backend.copy();
    lender.decide(&lost, &batch(3..6));
    lender.decide(&lost, &batch([6]));
    let before_erasures = export(&lost);
    for reference in ["case-1", "case-4"] {
        lost.erase(&case(reference), &officer()).unwrap();
    }
    let exported = export(&lost);
    assert_eq!(foreign_nonces(&lender, &restored), 2);

    let (counts, announced) = import_with(&lender, &restored, &exported, Erasures::Declined);
    assert_eq!(counts, ImportCounts { imported: 3, present: 2, ..ImportCounts::default() });
    assert_eq!((announced.stored, announced.unknown), (1, 1));
    assert_eq!(announced.examples[0].reference.as_deref(), Some("case-1"));
    assert_eq!(states(&restored), [RecordState::Kept; 6]);
    assert_eq!(logged(&restored, AccessAction::Import)[0].count, 3);

    let (counts, _) = import_with(&lender, &restored, &exported, Erasures::Confirmed);
    let expected = ImportCounts { present: 5, erased: 1, added_as_erased: 1, ..Default::default() };
    assert_eq!(counts, expected);
    assert_eq!(export(&restored), exported);
    assert_eq!(states(&restored), states(&lost));
    assert_eq!(logged(&restored, AccessAction::Erase).len(), 1);

    let (counts, announced) = import_with(&lender, &restored, &exported, Erasures::Declined);
    assert_eq!((counts.present, counts.imported, announced.count()), (7, 0, 0));
    let counts = import(&lender, &restored, &before_erasures);
    assert_eq!(counts, ImportCounts { present: 5, withheld: 2, ..ImportCounts::default() });
    assert_eq!(export(&restored), exported);
    assert_eq!(found(&restored, &case("case-4")), []);

    assert_eq!(foreign_nonces(&lender, &restored), 0);
    let again = batch([3, 6]);
    let order = JobOrder::new(&lender.models[0], &again);
    let decided = restored.run_once(&lender.plain_client(), &lender.wallet, &order).unwrap();
    assert!(decided.paid.is_none());
    lender.decide(&restored, &batch([7]));
    assert_eq!(foreign_nonces(&lender, &restored), 0);
}

fn only_the_nonces_since_the_first_payment_are_accounted_for(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let other = Backend::sqlite();
    let elsewhere = other.open();
    lender.decide(&elsewhere, &batch([0]));
    lender.decide(&database, &batch([1]));
    lender.decide(&elsewhere, &batch([2]));
    let exported = export(&elsewhere);
    lender.decide(&elsewhere, &batch([3]));
    lender.decide(&database, &batch([4]));
    assert_eq!(foreign_nonces(&lender, &database), 2);
    assert_eq!(import(&lender, &database, &exported).imported, 2);
    assert_eq!(foreign_nonces(&lender, &database), 1);
}

fn parts_of_jobs_and_of_proofs_add_up_in_any_order(backend: &mut Backend) {
    let lender = Lender::start();
    let other = Backend::sqlite();
    let source = other.open();
    lender.decide(&source, &batch(0..5));
    lender.decide(&source, &batch(5..7));
    let all = export(&source);
    let database = backend.open();
    let some = [all[3].clone(), all[5].clone().without_request(), all[3].clone()];
    let counts = import(&lender, &database, &some);
    assert_eq!(counts, ImportCounts { imported: 2, present: 1, ..ImportCounts::default() });
    assert_eq!(export(&database), some[..2]);
    // A stripped proof that nobody has confirmed does not keep the true one out.
    import(&lender, &database, &[stripped(&all[0]), all[0].clone().without_leaf()]);
    let mixed = [6, 0, 5, 4, 3, 2, 1].map(|at| all[at].clone());
    assert_eq!(import(&lender, &database, &mixed).imported, 6);
    assert_eq!(export(&database), all);
    // A proof that was redacted for its recipient is no erasure.
    let redacted = [all[2].clone().without_request()];
    let (counts, announced) = import_with(&lender, &database, &redacted, Erasures::Confirmed);
    assert_eq!((counts.present, announced.count()), (1, 0));
    assert_eq!(export(&database), all);
}

fn an_erasure_wins_over_an_older_export_in_the_same_import(backend: &mut Backend) {
    let lender = Lender::start();
    let other = Backend::sqlite();
    lender.decide(&other.open(), &batch(0..2));
    let whole = export(&other.open());
    let database = backend.open();
    let files = [stripped(&whole[0]), whole[0].clone(), whole[1].clone()];
    assert_eq!(import_with(&lender, &database, &files, Erasures::Confirmed).0.erased, 1);
    assert_eq!(states(&database), [RecordState::Erased, RecordState::Kept]);
    assert!(!backend.holds("case-0") && backend.holds("case-1"));
}

fn an_unstored_record_is_not_filled_because_its_case_may_be_erased(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let cases = NewCases::default();
    let journal =
        database.journal_for(&genesis(), Vec::new(), cases, Persistence::Unstored, Amount::MAX);
    let requests = batch([0]);
    let order = JobOrder::new(&lender.models[0], &requests);
    let proofs = proofs_of(&lender.client(journal).run(&lender.wallet, &order).unwrap());
    database.erase(&case("case-0"), &officer()).unwrap();
    let counts = import(&lender, &database, &proofs);
    assert_eq!(counts, ImportCounts { withheld: 1, ..ImportCounts::default() });
    assert!(!backend.holds("case-0"));
}

fn an_open_job_is_closed_once_and_loses_no_request(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let proofs = leave_open(&lender, &database, &batch(0..3));
    let files = [proofs[0].clone(), stripped(&proofs[1]), proofs[2].clone()];
    let (counts, announced) = import_with(&lender, &database, &files, Erasures::Declined);
    assert_eq!(counts, ImportCounts { in_open_jobs: 2, ..ImportCounts::default() });
    assert_eq!((announced.stored, database.status().unwrap().open_jobs), (1, 1));

    let (counts, _) = import_with(&lender, &database, &files, Erasures::Confirmed);
    let expected = ImportCounts { imported: 2, erased: 1, closed_jobs: 1, ..Default::default() };
    assert_eq!(counts, expected);
    assert_eq!(export(&database), files);
    assert_eq!(database.status().unwrap().open_jobs, 0);
    assert!(!backend.holds("case-1"));
    assert_eq!(foreign_nonces(&lender, &database), 0);
}

fn an_abandoned_job_gets_the_answers_that_the_files_have(backend: &mut Backend) {
    let lender = Lender::start();
    let database = backend.open();
    let proofs = leave_open(&lender, &database, &batch(0..2));
    let later = lender.time().saturating_add(TimeMs(2 * DAY_MS));
    database.advance_chain_time(&genesis().chain_id, later).unwrap();
    assert_eq!(import(&lender, &database, &proofs[..1]).closed_jobs, 1);
    assert_eq!(states(&database), [RecordState::Kept, RecordState::Unanswered]);
    assert_eq!(import(&lender, &database, &proofs).imported, 1);
    assert_eq!(export(&database), proofs);
}

fn no_import_extends_a_retention(backend: &mut Backend) {
    let lender = Lender::start();
    let other = Backend::sqlite();
    let source = other.open();
    lender.decide(&source, &batch(0..2));
    lender.decide(&source, &batch([2]));
    lender.decide(&source, &batch([3]));
    let all = export(&source);
    let end = |proof: &Proof| proof.statement().time_ms.saturating_add(TimeMs(DAY_MS));

    let database = backend.open();
    database.set_retention(Retention::Days(1), &officer()).unwrap();
    // The period was set before these decisions, and replaced after them.
    backend.sql("UPDATE access_log SET time_ms = 0");
    import(&lender, &database, &all[..1]);
    database.set_retention(Retention::Forever, &officer()).unwrap();
    import(&lender, &database, &all[..3]);
    let ends = records(&database, &Filter::default()).into_iter().map(|record| record.expires);
    assert_eq!(Vec::from_iter(ends), Vec::from_iter(all[..3].iter().map(|it| Some(end(it)))));

    database.advance_chain_time(&genesis().chain_id, end(&all[3])).unwrap();
    assert_eq!(database.expire(palisade_clock::wall()).unwrap().records, 3);
    let counts = import(&lender, &database, &all);
    assert_eq!(counts, ImportCounts { withheld: 3, expired: 1, ..ImportCounts::default() });
    assert_eq!(states(&database), [RecordState::Expired; 4]);
    assert!(!backend.holds("case-"));
}

#[test]
fn a_proof_needs_a_true_block_and_keeps_no_invented_checkpoint() {
    let lender = Lender::start();
    let backend = Backend::sqlite();
    lender.decide(&backend.open(), &batch([0]));
    let [proof] = export(&backend.open()).try_into().unwrap();
    let index = proof.path().index;
    let siblings = vec![Digest::ZERO; index.count_ones() as usize];
    let invented = HistoryPath { index, size: index + 1, leaf: proof.leaf(), siblings };
    let invented = proof.clone().updated(invented).unwrap();
    let mut trusted = history(&lender);
    let mended = trusted.verify(invented).unwrap().unwrap().into_proof();
    assert_eq!(RecordId::of(&mended), RecordId::of(&proof));
    assert_eq!(mended.checkpoint(), lender.plain_client().checkpoint(None).unwrap());

    let mut statement = proof.statement().clone();
    statement.time_ms = statement.time_ms.saturating_add(TimeMs(DAY_MS));
    let postdated = Proof::new(statement, proof.path().clone()).unwrap();
    assert_eq!(code(trusted.verify(postdated).unwrap()), Some(ErrorCode::ProofFalse));
}

on_both!(
    an_export_brings_a_restored_database_up_to_date,
    only_the_nonces_since_the_first_payment_are_accounted_for,
    parts_of_jobs_and_of_proofs_add_up_in_any_order,
    an_erasure_wins_over_an_older_export_in_the_same_import,
    an_unstored_record_is_not_filled_because_its_case_may_be_erased,
    an_open_job_is_closed_once_and_loses_no_request,
    an_abandoned_job_gets_the_answers_that_the_files_have,
    no_import_extends_a_retention,
);
