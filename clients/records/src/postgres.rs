//! Connects to PostgreSQL.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use palisade_api::Problem;
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use tokio::time::timeout;
use url::Url;
use zeroize::Zeroizing;

use crate::location::malformed;
use crate::sql::{STATEMENTS_CACHED, failure};
use crate::{Result, unavailable};

/// Time limit for connecting to one address of the server.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const ADDRESSES_MAX: usize = 4;

/// The server ends a session that is silent for ten seconds. That releases its locks, so a replica that
/// hangs cannot stop the others, and cannot commit when it wakes. `transaction_timeout`, which is new in
/// PostgreSQL 17, also covers a replica that hangs in the middle of a message.
///
/// Every query has an index, but a plan that was cached while a table was small would not use it.
const SESSION_SETTINGS: &str = "
    SET idle_session_timeout = '10s';
    SET idle_in_transaction_session_timeout = '10s';
    SELECT set_config(name, '30s', false) FROM pg_settings WHERE name = 'transaction_timeout';
    SET default_transaction_isolation = 'read committed';
    SELECT set_config('synchronous_commit', 'on', false)
        WHERE current_setting('synchronous_commit') = 'off';
    SET client_min_messages = 'error';
    SET enable_seqscan = off;
    SET jit = off";

/// Refuses a URL that the driver cannot read, or that asks for less than verified TLS beyond loopback.
pub(crate) fn check_url(url: &Url) -> Result<()> {
    let options = PgConnectOptions::from_url(url).map_err(malformed)?;
    if parameter(url, "user").is_none() && url.username().is_empty() {
        return Err(malformed("it names no user"));
    }
    let is_weakened = parameter(url, "sslmode").is_some_and(|mode| mode != "verify-full");
    let is_local = is_socket(&options)
        || match given_address(url, &options) {
            Some(address) => address.is_loopback(),
            None => options.get_host() == "localhost",
        };
    if is_weakened && !is_local {
        return Err(malformed("another host needs sslmode=verify-full, which is the default")
            .hint("For a private authority, add ?sslrootcert=FILE to palisade --database URL."));
    }
    Ok(())
}

pub(crate) async fn connect(url: &Url, password_file: Option<&Path>) -> Result<PgConnection> {
    let mut options = PgConnectOptions::from_url(url)
        .map_err(malformed)?
        .application_name("palisade")
        .statement_cache_capacity(STATEMENTS_CACHED)
        .disable_statement_logging();
    if let Some(file) = password_file {
        let password = std::fs::read_to_string(file)
            .map(Zeroizing::new)
            .map_err(|error| unavailable(format!("{}: {error}", file.display())))?;
        options = options.password(password.trim_end_matches(['\r', '\n']));
    }
    if is_socket(&options) {
        return start_session(options.ssl_mode(PgSslMode::Disable)).await;
    }
    let addresses = match given_address(url, &options) {
        Some(address) => vec![address],
        None => palisade_resolver::resolve(options.get_host()).await.map_err(unavailable)?,
    };
    let mut last_problem = unavailable("the database's host has no address");
    for address in addresses.into_iter().take(ADDRESSES_MAX) {
        let mut options = options.clone().hostaddr(address);
        // The resolved address decides, so that not even the name `localhost` leads to another host without
        // verified TLS.
        if !address.is_loopback() {
            options = options.ssl_mode(PgSslMode::VerifyFull);
        }
        match start_session(options).await {
            Ok(connection) => return Ok(connection),
            Err(problem) => last_problem = problem,
        }
    }
    Err(last_problem)
}

async fn start_session(options: PgConnectOptions) -> Result<PgConnection> {
    let start = Box::pin(async {
        let mut connection = options.connect().await?;
        sqlx::raw_sql(SESSION_SETTINGS).execute(&mut connection).await?;
        Ok(connection)
    });
    let started = timeout(STEP_TIMEOUT, start).await.map_err(|_| no_answer(STEP_TIMEOUT))?;
    started.map_err(|error: sqlx::Error| failure(&error))
}

pub(crate) fn no_answer(limit: Duration) -> Problem {
    unavailable(format!("the database has not answered within {} s", limit.as_secs()))
}

fn is_socket(options: &PgConnectOptions) -> bool {
    options.get_socket().is_some() || options.get_host().starts_with('/')
}

fn parameter(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().filter(|(own, _)| own == name).last().map(|(_, value)| value.into_owned())
}

/// The server's address, unless a name must be resolved.
fn given_address(url: &Url, options: &PgConnectOptions) -> Option<IpAddr> {
    let text = parameter(url, "hostaddr").unwrap_or_else(|| options.get_host().to_owned());
    palisade_resolver::parse_address(&text)
}
