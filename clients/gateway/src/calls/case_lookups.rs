//! [`CaseLookups`]: looks the cases of concurrent calls up together, because most calls have only one.

use std::collections::BTreeMap;

use palisade_api::ErrorCode;
use palisade_records::{Case, Database, Lookup, Scope};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::stored_calls::LOOKUP_PAUSE;
use super::task_ended;
use crate::shared::blocking;
use crate::shared::error::Result;

/// A longer list gains nothing from others, and would keep them waiting.
const SHARED_CASES_MAX: usize = 64;

type Cases = Vec<Option<Case>>;
type WaitingCall = (Cases, oneshot::Sender<Result<Lookup>>);

pub(super) struct CaseLookups {
    database: Database,
    waiting: Mutex<BTreeMap<Scope, Vec<WaitingCall>>>,
    has_waiting: Notify,
}

impl CaseLookups {
    pub(super) fn new(database: Database) -> Self {
        Self { database, waiting: Mutex::default(), has_waiting: Notify::new() }
    }

    /// As [`Database::look_up`].
    pub(super) async fn look_up(&self, scope: Scope, cases: Cases) -> Result<Lookup> {
        if cases.len() > SHARED_CASES_MAX {
            let database = self.database.clone();
            return Ok(blocking::on_database(move || database.look_up(&scope, &cases)).await??);
        }
        let (reply, found) = oneshot::channel();
        self.waiting.lock().entry(scope).or_default().push((cases, reply));
        self.has_waiting.notify_one();
        found.await.map_err(task_ended)?
    }

    pub(super) async fn look_up_for_ever(&self) {
        loop {
            self.has_waiting.notified().await;
            let waiting = std::mem::take(&mut *self.waiting.lock());
            for (scope, calls) in waiting {
                let database = self.database.clone();
                // After a panic the replies are dropped, which tells the calls.
                drop(blocking::on_database(move || answer(&database, &scope, calls)).await);
            }
            tokio::time::sleep(LOOKUP_PAUSE).await;
        }
    }
}

fn answer(database: &Database, scope: &Scope, calls: Vec<WaitingCall>) {
    let all: Cases = calls.iter().flat_map(|(cases, _)| cases.clone()).collect();
    let mut shared = database.look_up(scope, &all);
    for (cases, reply) in calls {
        let own = match &mut shared {
            Ok(Lookup { standings, watermark }) => Ok(Lookup {
                standings: standings.drain(..cases.len()).collect(),
                watermark: *watermark,
            }),
            // One damaged record must not fail the calls that were looked up with it.
            Err(problem) if problem.code == ErrorCode::RecordsDamaged => {
                database.look_up(scope, &cases)
            }
            Err(problem) => Err(problem.clone()),
        };
        drop(reply.send(own.map_err(Into::into)));
    }
}
