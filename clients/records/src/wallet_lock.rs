//! [`WalletLock`]: the sole right of one thread, among all replicas, to use the nonces of an account.
//!
//! Its holder calls nodes, uploads inputs and waits for signers, all of which can be slow. PostgreSQL
//! ends a silent session, so a thread keeps this one talking. Only a process that hangs as a whole, or
//! is cut off, therefore loses the lock.

use std::fs::File;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, ChainId};
use parking_lot::{Mutex, MutexGuard};

use crate::database::Connection;
use crate::fair_lock::{FairLockGuard, WAIT_MAX};
use crate::sql::Sql;
use crate::{Database, Result, sqlite, unavailable};

/// Well below the ten seconds after which the server ends a session.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// In PostgreSQL, the session that holds the lock also commits. So a client that has lost the lock,
/// because the server has ended its session, cannot commit.
pub(crate) struct WalletLock<'a> {
    sql: Arc<Mutex<Connection>>,
    /// For PostgreSQL. The thread ends when the sender is dropped.
    heartbeat: Option<(Sender<()>, JoinHandle<()>)>,
    /// The lock itself, for SQLite.
    _file: Option<File>,
    _thread_lock: FairLockGuard<'a>,
}

impl<'a> WalletLock<'a> {
    pub(crate) fn acquire(
        database: &'a Database,
        chain: &ChainId,
        account: &Address,
    ) -> Result<Self> {
        // Two accounts with the same number would only wait for each other.
        let number =
            i64::from_be_bytes(std::array::from_fn(|at| account.0[at] ^ chain.as_bytes()[at]));
        // Threads wait here first, so that only one of them holds a connection while it waits for other
        // processes.
        let Ok(thread_lock) = database.locks().acquire(number) else {
            // The holder waits either for the database or for a node.
            database.read(|sql| sql.script("SELECT 1"))?;
            return Err(still_held(account));
        };
        let mut sql = database.connection()?;
        let file = match database.location().path() {
            Some(path) => Some(sqlite::lock_file(path, &account.to_string())?),
            None if lock_session(&mut sql, number)? => None,
            None => return Err(still_held(account)),
        };
        let is_session_lock = file.is_none();
        let sql = Arc::new(Mutex::new(sql));
        let mut held = Self { sql, heartbeat: None, _file: file, _thread_lock: thread_lock };
        if is_session_lock {
            held.heartbeat = Some(start_heartbeat(Arc::clone(&held.sql))?);
        }
        Ok(held)
    }

    /// The connection on which the holder must commit.
    pub(crate) fn sql(&self) -> MutexGuard<'_, Connection> {
        self.sql.lock()
    }
}

impl Drop for WalletLock<'_> {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.heartbeat.take() {
            drop(stop);
            drop(thread.join());
        }
        let mut sql = self.sql();
        // If this fails, the session ends, which releases the lock too.
        if !sql.is_sqlite() {
            drop(sql.script("SELECT pg_advisory_unlock_all()"));
        }
    }
}

/// Returns whether the lock was free in time. Each wait is shorter than the time limit of a statement,
/// so that a busy wallet does not look like a server that hangs.
fn lock_session(sql: &mut Sql, number: i64) -> Result<bool> {
    let deadline = Deadline::after(WAIT_MAX);
    // This also succeeds if the wait below has got the lock.
    while sql.number("SELECT pg_try_advisory_lock(?)::int", &[number.into()])? == 0 {
        if deadline.passed() {
            return Ok(false);
        }
        sql.script(&format!(
            "DO $$ BEGIN SET LOCAL lock_timeout = '15s'; PERFORM pg_advisory_lock('{number}'::bigint);
             EXCEPTION WHEN lock_not_available THEN NULL; END $$"
        ))?;
    }
    Ok(true)
}

fn start_heartbeat(sql: Arc<Mutex<Connection>>) -> Result<(Sender<()>, JoinHandle<()>)> {
    let (stop, stopped) = channel();
    let beat = move || {
        // After an error the session is gone, which the holder's next statement reports.
        while stopped.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout)
            && sql.lock().script("SELECT 1").is_ok()
        {}
    };
    let thread = thread::Builder::new().name("wallet-lock".to_owned()).spawn(beat);
    Ok((stop, thread.map_err(unavailable)?))
}

fn still_held(account: &Address) -> Problem {
    let seconds = WAIT_MAX.as_secs();
    let detail =
        format!("earlier payments from {account} have been waiting for a node for {seconds} s");
    Problem::new(ErrorCode::ApiTimeout, detail)
}
