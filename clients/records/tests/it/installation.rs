//! The two databases in `compatibility/0.3/installation.tar.gz`, which `keep-installation.sh` has filled.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use palisade_proof::{Expected, Proof, Report, verify};
use palisade_protocol::history::Checkpoint;
use palisade_records::access_log::AccessAction;
use palisade_records::{Database, Filter, RecordId, RecordState};
use tempfile::TempDir;

use crate::harness::{Backend, case, found, logged, officer, records};
use crate::lender::{Lender, application};

/// The address from which its gateway was called.
pub(crate) const CALLER: &str = "127.0.0.77";

pub(crate) struct Installation {
    dir: TempDir,
    /// Each reference begins with it.
    kind: &'static str,
}

impl Installation {
    /// Gives the backend its database, with schema 1.
    pub(crate) fn restore(backend: &mut Backend) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../compatibility/0.3/installation.tar.gz");
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--gzip", "--no-same-owner", "--exclude=backup", "--file"]);
        assert!(tar.arg(archive).current_dir(&dir).status().unwrap().success());
        if let Some(server) = backend.postgres() {
            server.restore(&dir.path().join("postgres.sql"));
            server.sql("ANALYZE");
            return Self { dir, kind: "postgres" };
        }
        fs::copy(dir.path().join("user/.local/state/palisade/records.db"), backend.file()).unwrap();
        Self { dir, kind: "sqlite" }
    }

    pub(crate) fn reference(&self, name: &str) -> String {
        format!("{}-{name}", self.kind)
    }

    /// The proofs that release 0.3 has exported, in the order of the rows of `records`.
    pub(crate) fn proofs(&self) -> Vec<Proof> {
        self.read("jsonl").lines().map(|line| Proof::parse(line.as_bytes()).unwrap()).collect()
    }

    fn read(&self, extension: &str) -> String {
        fs::read_to_string(self.dir.path().join(self.kind).with_extension(extension)).unwrap()
    }

    /// Asserts that the database has all that release 0.3 has put into it, and takes more.
    pub(crate) fn assert_is_whole(&self, database: &Database) {
        let proofs = self.proofs();
        let exported = database.export(&Filter::default()).flat_map(Result::unwrap);
        assert_eq!(Vec::from_iter(exported.map(|(_, proof)| proof)), proofs);
        for proof in &proofs {
            let trusted = [proof.checkpoint().into()];
            let report = verify(proof, &trusted, &Expected::default(), |_, _: &Checkpoint| None);
            assert!(matches!(report, Report::Proven(_)), "{report:?}");
        }
        let all = records(database, &Filter::default());
        let states =
            [RecordState::Kept, RecordState::Erased, RecordState::Expired, RecordState::Unstored];
        let count = |state| all.iter().filter(|record| record.state == state).count();
        assert_eq!(states.map(count), [38, 4, 1, 1]);
        assert!(all.iter().all(|record| (record.bytes > 0) == (record.state == RecordState::Kept)));

        let id = |row: usize| [RecordId::of(&proofs[row])];
        assert_eq!(found(database, &case(&self.reference("17"))), id(18));
        assert_eq!(found(database, &case(&format!("{} spaced", self.kind))), id(41));
        assert_eq!(found(database, &case(&self.reference("2041"))), id(42));
        assert_eq!(found(database, &case(&format!("case: {}", self.reference("2041")))), id(42));

        let open = database.open_cases(&BTreeSet::from([self.reference("open").as_str()])).unwrap();
        assert!(database.open_job(&open[0].job).unwrap().unwrap().input.is_some());
        assert_eq!(database.status().unwrap().open_jobs, 1);
        assert_eq!(database.retention().unwrap().unwrap().to_string(), "100y");
        assert!(database.honours_store_false().unwrap());

        let valid = database.valid_tokens().unwrap();
        assert_eq!(valid.find(self.read("token").trim().as_bytes()).unwrap().name, "loans");
        let tokens = database.tokens().unwrap();
        assert!(tokens.iter().any(|token| token.name == "former" && token.revoked.is_some()));
        assert_eq!(logged(database, AccessAction::Erase).len(), 4);
        let log = database.access_log(None, 1_000).unwrap();
        assert!(log.iter().any(|entry| entry.actor.address == CALLER.parse().ok()));

        // New rows get ids that no old one has.
        database.log_access(&officer(), AccessAction::Read, &[]).unwrap();
        assert_eq!(database.access_log(log.last().map(|it| it.number), 9).unwrap().len(), 1);
        let added = Lender::start().decide(database, &[application("new", "a loan")]);
        assert_eq!(found(database, &case("new")), added);
    }
}
