//! Connects to PostgreSQL.

mod parameters;
mod pooler;
mod refusals;

use std::path::Path;
use std::time::Duration;

use palisade_api::Problem;
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use tokio::time::timeout;
use url::Url;
use zeroize::Zeroizing;

use self::parameters::{Setting, given_address, is_socket, require_readable_files, split_settings};
pub(crate) use self::parameters::{check_one_host, check_url};
pub(crate) use self::refusals::failure;
use crate::location::malformed;
use crate::sql::STATEMENTS_CACHED;
use crate::{Result, unavailable};

/// Time limit for connecting to one address of the server, and for preparing a session.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESSES_MAX: usize = 4;
/// The first release with `idle_session_timeout`.
const MAJOR_VERSION_MIN: u32 = 14;

/// The server ends a session that is silent for ten seconds. That releases its locks, so a replica that
/// hangs cannot stop the others, and cannot commit when it wakes. `transaction_timeout`, which is new in
/// PostgreSQL 17, also covers a replica that hangs in the middle of a message.
///
/// Every query has an index, but a plan that was cached while a table was small would not use it. Every
/// join follows a key, but without the statistics of hashes the planner expects a list of them to match most
/// rows, and would read whole tables to join them.
const SESSION_SETTINGS: &str = "
    SET idle_session_timeout = '10s';
    SET idle_in_transaction_session_timeout = '10s';
    SELECT set_config(name, '30s', false) FROM pg_settings WHERE name = 'transaction_timeout';
    SET default_transaction_isolation = 'read committed';
    SELECT set_config('synchronous_commit', 'on', false)
        WHERE current_setting('synchronous_commit') = 'off';
    SET client_min_messages = 'error';
    SET enable_seqscan = off;
    SET enable_hashjoin = off;
    SET enable_mergejoin = off;
    SET jit = off";

/// For a command that an operator watches, and whose statements take as long as the tables are large.
pub(crate) const NO_TIME_LIMITS: &str = "
    SELECT set_config(name, '0', false) FROM pg_settings WHERE name IN ('idle_session_timeout',
        'idle_in_transaction_session_timeout', 'transaction_timeout', 'statement_timeout')";

/// Whether it is known that a connection keeps its session. Finding that out takes a second connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pooling {
    Unknown,
    Checked,
}

pub(crate) async fn connect(
    url: &Url,
    password_file: Option<&Path>,
    pooling: Pooling,
) -> Result<PgConnection> {
    let (url, settings) = split_settings(url);
    let mut options = PgConnectOptions::from_url(&url)
        .map_err(malformed)?
        .application_name("palisade")
        // PgBouncer refuses a client that sends it.
        .extra_float_digits(None)
        .statement_cache_capacity(STATEMENTS_CACHED)
        .disable_statement_logging();
    if let Some(file) = password_file {
        let password = std::fs::read_to_string(file)
            .map(Zeroizing::new)
            .map_err(|error| unavailable(format!("{}: {error}", file.display())))?;
        options = options.password(password.trim_end_matches(['\r', '\n']));
    }
    let opened = open_any(routes(&url, options).await?).await;
    let (mut connection, route) =
        opened.map_err(|problem| require_readable_files(&url).err().unwrap_or(problem))?;
    check_version(&connection)?;
    // This comes first, because settings would otherwise stay in a session that other programs get.
    if pooling == Pooling::Unknown {
        Box::pin(pooler::require_own_session(&mut connection, &route)).await?;
    }
    step(Box::pin(configure(&mut connection, &settings))).await?;
    Ok(connection)
}

/// The ways to reach the server, in the order in which they are tried.
async fn routes(url: &Url, options: PgConnectOptions) -> Result<Vec<PgConnectOptions>> {
    if is_socket(&options) {
        return Ok(vec![options.ssl_mode(PgSslMode::Disable)]);
    }
    let addresses = match given_address(url, &options) {
        Some(address) => vec![address],
        None => palisade_resolver::resolve(options.get_host()).await.map_err(unavailable)?,
    };
    let route = |address: std::net::IpAddr| {
        let options = options.clone().hostaddr(address);
        // The resolved address decides, so that not even the name `localhost` leads to another host without
        // verified TLS.
        if address.is_loopback() { options } else { options.ssl_mode(PgSslMode::VerifyFull) }
    };
    Ok(addresses.into_iter().take(ADDRESSES_MAX).map(route).collect())
}

/// Returns the first connection that opens, and how it was opened.
async fn open_any(routes: Vec<PgConnectOptions>) -> Result<(PgConnection, PgConnectOptions)> {
    let mut last_problem = unavailable("the database's host has no address");
    for route in routes {
        let error = match timeout(STEP_TIMEOUT, Box::pin(route.connect())).await {
            Ok(Ok(connection)) => return Ok((connection, route)),
            Ok(Err(error)) => error,
            Err(_) => {
                last_problem = no_answer(STEP_TIMEOUT);
                continue;
            }
        };
        // Where TLS is optional, which is only on loopback, an unusable certificate is as good as none.
        if matches!(route.get_ssl_mode(), PgSslMode::Prefer) && refusals::is_certificate(&error) {
            let plain = route.ssl_mode(PgSslMode::Disable);
            if let Ok(connection) = step(Box::pin(plain.connect())).await {
                return Ok((connection, plain));
            }
        }
        last_problem = failure(&error);
    }
    Err(last_problem)
}

fn check_version(connection: &PgConnection) -> Result<()> {
    match connection.server_version_num().map(|number| number / 10_000) {
        Some(major) if major < MAJOR_VERSION_MIN => {
            Err(refusals::too_old(major, MAJOR_VERSION_MIN))
        }
        _ => Ok(()),
    }
}

async fn configure(connection: &mut PgConnection, settings: &[Setting]) -> sqlx::Result<()> {
    for Setting { name, value } in settings {
        let set = sqlx::query("SELECT set_config($1, $2, false)").bind(name).bind(value);
        set.execute(&mut *connection).await?;
    }
    sqlx::raw_sql(SESSION_SETTINGS).execute(connection).await.map(drop)
}

async fn step<T>(work: impl Future<Output = sqlx::Result<T>>) -> Result<T> {
    let result = timeout(STEP_TIMEOUT, work).await.map_err(|_| no_answer(STEP_TIMEOUT))?;
    result.map_err(|error| failure(&error))
}

pub(crate) fn no_answer(limit: Duration) -> Problem {
    unavailable(format!("the database has not answered within {} s", limit.as_secs()))
}
