//! Notices a pooler that gives a connection another session for each transaction.
//!
//! The lock of a wallet, the time limits and the prepared statements all belong to a session. The queries
//! here leave nothing in one, so they do not disturb the pooler's other clients.

use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{ConnectOptions as _, Connection as _, Row as _};
use tokio::time::timeout;

use super::{refusals, step};
use crate::Result;

/// A pooler in session mode lets the second connection wait if it has no session to spare.
const SECOND_SESSION_WAIT: Duration = Duration::from_secs(2);
/// The pooler's other clients can, by chance, make a few turns look like two sessions.
const TURNS: usize = 5;

/// Lets two connections take turns. Each must keep meeting a server process of its own.
pub(super) async fn require_own_session(
    first: &mut PgConnection,
    route: &PgConnectOptions,
) -> Result<()> {
    let own = step(process(first)).await?;
    let second = Box::pin(async {
        let mut second = route.connect().await?;
        let process = process(&mut second).await?;
        Ok::<_, sqlx::Error>((second, process))
    });
    let mut is_kept = true;
    if let Ok(Ok((mut second, other))) = timeout(SECOND_SESSION_WAIT, second).await {
        // Twice in a row, because a pooler may hand out two processes alternately.
        is_kept = other != own && step(process(&mut second)).await? == other;
        for _ in 0..TURNS {
            is_kept = is_kept
                && step(process(first)).await? == own
                && step(process(&mut second)).await? == other;
        }
        drop(step(second.close()).await);
    }
    for _ in 0..2 {
        is_kept &= step(process(first)).await? == own;
    }
    if is_kept { Ok(()) } else { Err(refusals::shared_sessions()) }
}

async fn process(connection: &mut PgConnection) -> sqlx::Result<i32> {
    sqlx::raw_sql("SELECT pg_backend_pid()").fetch_one(connection).await?.try_get(0)
}
