//! [`Location`]: where a database is.

use std::fmt;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, refuse};
use url::Url;

use crate::Result;

/// The parameters that a URL may have. The driver would log any other with its value.
const URL_PARAMETERS: [&str; 10] = [
    "host",
    "hostaddr",
    "port",
    "dbname",
    "user",
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "options",
];

/// A SQLite file or a PostgreSQL database. It has no secret, so it can be printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location(pub(crate) LocationKind);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocationKind {
    Sqlite(PathBuf),
    Postgres { url: Url, password_file: Option<PathBuf> },
}

impl Location {
    /// A SQLite file, which need not exist yet.
    #[must_use]
    pub fn sqlite(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        // SQLite gives a meaning of their own to some relative names, such as `:memory:`.
        Self(LocationKind::Sqlite(std::path::absolute(&path).unwrap_or(path)))
    }

    /// Reads a path, or a URL such as `postgres://user@host/name`. The password file is only for a URL,
    /// and is read for each connection.
    ///
    /// # Errors
    /// `usage` if the URL is malformed or has a password. The error never repeats the URL.
    pub fn parse(text: &str, password_file: Option<&Path>) -> Result<Self> {
        match text.split_once("://") {
            None if text.is_empty() => refuse!(ErrorCode::Usage, "the database's path is empty"),
            None => return Ok(Self::sqlite(text)),
            Some(("postgres" | "postgresql", rest)) => crate::postgres::check_one_host(rest)?,
            Some(_) => return Err(malformed("its scheme is not postgres")),
        }
        let url = Url::parse(text).map_err(malformed)?;
        if url.password().is_some() || url.query_pairs().any(|(name, _)| name == "password") {
            let text = "the database's URL has a password, which other users of this host can see";
            return Err(Problem::new(ErrorCode::Usage, text)
                .hint("Put it into a file, and add palisade --database-password-file FILE."));
        }
        if url.query_pairs().any(|(name, _)| !URL_PARAMETERS.contains(&&*name)) {
            return Err(malformed(format!("its parameters can be {}", URL_PARAMETERS.join(", "))));
        }
        crate::postgres::check_url(&url)?;
        Ok(Self(LocationKind::Postgres { url, password_file: password_file.map(Path::to_owned) }))
    }

    /// The file of a SQLite database.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        match &self.0 {
            LocationKind::Sqlite(path) => Some(path),
            LocationKind::Postgres { .. } => None,
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            LocationKind::Sqlite(path) => path.display().fmt(f),
            LocationKind::Postgres { url, .. } => url.fmt(f),
        }
    }
}

pub(crate) fn malformed(why: impl fmt::Display) -> Problem {
    Problem::new(ErrorCode::Usage, format!("the database's URL is invalid: {why}"))
        .hint("Write it as palisade --database postgres://USER@HOST/NAME.")
}
