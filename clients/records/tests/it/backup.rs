//! Goal: a backup is the whole database, and however it ends, it leaves no other file with records.

use std::fs;
use std::thread;

use palisade_records::{Database, Location};

use crate::erasure::{GONE, decide_mixed};
use crate::harness::Backend;
use crate::lender::Lender;

/// What has a name at any instant is what `kill -9` would leave.
#[test]
fn no_file_but_the_complete_backup_ever_has_a_byte() {
    let backend = Backend::sqlite();
    let database = backend.open();
    decide_mixed(&Lender::start(), &database, 0..3);
    // An operator's own objects, which also make the copy take some time.
    backend.sql(
        r#"CREATE TABLE "a ""note""" (id INTEGER PRIMARY KEY AUTOINCREMENT, text BLOB);
           INSERT INTO "a ""note""" VALUES (1, zeroblob(40000000)), (7, NULL);
           DELETE FROM "a ""note""" WHERE id = 7;
           CREATE VIEW notes AS SELECT id FROM "a ""note""";
           CREATE TRIGGER closed BEFORE INSERT ON "a ""note""" BEGIN SELECT RAISE(FAIL, 'closed'); END"#,
    );
    let copy = Backend::sqlite();
    let file = copy.file();
    thread::scope(|scope| {
        let backup = scope.spawn(|| database.backup(&file).unwrap());
        while !backup.is_finished() {
            for entry in fs::read_dir(file.parent().unwrap()).unwrap().map(Result::unwrap) {
                let bytes = entry.metadata().map_or(0, |file| file.len());
                assert!(bytes == 0 || (entry.path() == file && bytes > 40_000_000), "{entry:?}");
            }
        }
    });
    assert!(copy.holds(GONE));
    assert_eq!(Database::open(Location::sqlite(&file)).status().unwrap().records, 3);
    // `abs` fails for the smallest integer, which a wrong result selects.
    copy.sql(
        "SELECT abs(CASE WHEN (SELECT MAX(seq) FROM sqlite_sequence WHERE name LIKE '%note%') = 7
             AND (SELECT COUNT(*) FROM notes) = 1
             AND (SELECT journal_mode FROM pragma_journal_mode) = 'wal'
             AND (SELECT * FROM pragma_integrity_check) = 'ok'
         THEN 0 ELSE -9223372036854775807 - 1 END);
         DROP TRIGGER closed",
    );
}
