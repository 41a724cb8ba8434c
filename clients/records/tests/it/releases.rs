//! The databases of earlier releases must stay usable. The repository's folder `compatibility` has one of
//! each kind for each release, with the export that the release made of it.

use std::fs;
use std::path::{Path, PathBuf};

use palisade_proof::{Expected, Proof, Report, verify};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::TimeMs;
use palisade_records::access_log::AccessAction;
use palisade_records::{Case, Database, Filter, RecordId, RecordState, Scope, Standing};
use palisade_sdk::Request;

use crate::harness::{Backend, case, found, logged, officer, records, with_decision};
use crate::lender::{DAY_MS, Lender, application};

const TWENTY_YEARS: TimeMs = TimeMs(20 * 366 * DAY_MS);

#[test]
fn sqlite() {
    for release in releases() {
        let backend = Backend::sqlite();
        fs::copy(release.join("sqlite.db"), backend.file()).unwrap();
        assert_is_usable(&backend, &release.join("sqlite.jsonl"), "sqlite");
    }
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn postgres() {
    for release in releases() {
        let mut backend = Backend::start_postgres();
        backend.postgres().unwrap().restore(&release.join("postgres.sql"));
        assert_is_usable(&backend, &release.join("postgres.jsonl"), "postgres");
    }
}

/// The folders of all releases but 0.2, which has only proofs.
fn releases() -> Vec<PathBuf> {
    let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compatibility");
    let paths = fs::read_dir(kept).unwrap().map(|entry| entry.unwrap().path());
    let releases = Vec::from_iter(paths.filter(|path| path.is_dir() && !path.ends_with("0.2")));
    assert!(!releases.is_empty());
    releases
}

/// `compatibility/keep.sh` has decided the cases `KIND-approved`, `KIND-declined` and `KIND-erased`.
fn assert_is_usable(backend: &Backend, export: &Path, kind: &str) {
    let database = backend.open();
    assert_eq!(database.migrate(|_| ()).unwrap().damaged.count, 0);
    let later = palisade_clock::wall().saturating_add(TWENTY_YEARS);
    assert_eq!(database.expire_overdue(later, &officer()).unwrap().records, 0);
    assert_eq!(states(&database), [RecordState::Kept, RecordState::Kept, RecordState::Erased]);
    assert_eq!(logged(&database, AccessAction::Erase).len(), 1);
    assert_eq!(database.tokens().unwrap()[0].name, "olivia");

    let lines = fs::read_to_string(export).unwrap();
    let exported = Vec::from_iter(lines.lines().map(|line| Proof::parse(line.as_bytes()).unwrap()));
    let pages = database.export(&Filter::default()).flat_map(Result::unwrap);
    assert_eq!(Vec::from_iter(pages.map(|(_, proof)| proof)), exported);
    for proof in &exported {
        let trusted = [proof.checkpoint().into()];
        let report = verify(proof, &trusted, &Expected::default(), |_, _: &Checkpoint| None);
        assert!(matches!(report, Report::Proven(_)), "{report:?}");
    }

    let reference = format!("{kind}-declined");
    let declined = [RecordId::of(&exported[1])];
    assert_eq!(found(&database, &case(&reference)), declined);
    assert_eq!(found(&database, &with_decision("declined")), declined);
    let record = database.record(declined[0]).unwrap().unwrap();
    let scope = Scope { chain: record.chain, wallet: record.wallet, model: record.model };
    let request = Request::from_bytes(exported[1].request().unwrap().bytes).unwrap();
    let lookup = database.look_up(&scope, &[Case::of(&request)]).unwrap();
    assert_eq!(lookup.standings, [Standing::Answered(record.id)]);
    assert!(backend.holds(&reference));
    assert_eq!(database.erase(&case(&reference), &officer()).unwrap(), 1);
    assert!(!backend.holds(&reference));
    assert_eq!(states(&database), [RecordState::Kept, RecordState::Erased, RecordState::Erased]);

    let added = Lender::start().decide(&database, &[application("new", "a loan")]);
    assert_eq!(found(&database, &case("new")), added);
}

fn states(database: &Database) -> Vec<RecordState> {
    records(database, &Filter::default()).iter().map(|record| record.state).collect()
}
