//! Migrates a database of records, and shows the progress of that or of a copy.

use palisade_api::{Problem, printable};
use palisade_records::{DamagedRecords, Database, Migration, Progress};
use palisade_terminal::{Task, note, notice};

/// Shows each activity as a task, until the result is dropped.
pub(crate) fn show_progress() -> impl FnMut(Progress<'_>) {
    let mut current: Option<(String, Task)> = None;
    move |Progress { activity, done, total }| {
        current.take_if(|(shown, _)| shown != activity);
        let (_, task) = current.get_or_insert_with(|| {
            let task = if total > 0 { Task::items(activity, total) } else { Task::new(activity) };
            (activity.to_owned(), task)
        });
        task.set(done);
    }
}

/// Warns of damaged records, even with `--quiet`.
pub(crate) fn migrate(database: &Database) -> Result<Migration, Problem> {
    let migration = database.migrate(show_progress())?;
    let DamagedRecords { count, first } = &migration.damaged;
    if *count > 0 {
        let more = if *count > first.len() as u64 { "\n  and more" } else { "" };
        notice(&format!(
            "warning: records whose proof was damaged before the migration: {count}\n  {}{more}\n\
             They are kept as they were, and can be found and erased.",
            first.join("\n  ")
        ));
    }
    Ok(migration)
}

/// For a database that no operator looks after, so that a user's programs go on working after an upgrade.
pub(crate) fn migrate_if_needed(database: &Database) -> Result<(), Problem> {
    if database.needs_migration() {
        let location = database.location().to_string();
        note(&format!("note: giving {} the schema of this release", printable(&location)));
        migrate(database)?;
    }
    Ok(())
}
