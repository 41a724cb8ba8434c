//! The tokens of a gateway. Each has a name, which the access log shows, and can be revoked alone.
//!
//! The database has only the SHA-256 of a token. A token is 256 random bits, so a slow hash would add nothing.

use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_protocol::digest::sha256;
use palisade_protocol::units::TimeMs;
use serde::Serialize;
use zeroize::Zeroizing;

use crate::access_log::{self, AccessAction, Principal};
use crate::sql::SqlRow;
use crate::{Database, Result, damaged, random};

/// The name of the token in a gateway's `--token-file`, which is not in the database.
pub const OWNER_NAME: &str = "owner";
/// Lets a person or a scanner for leaked secrets recognise a token.
const PREFIX: &str = "palisade_";
const SECRET_BYTES: usize = 32;
const NAME_BYTES_MAX: usize = 64;

/// What a token allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenRole {
    /// Everything.
    Owner,
    /// Send requests, which the wallet pays for.
    Spend,
    /// List and read records, with their requests.
    Read,
    /// List and erase records.
    Delete,
    /// What `Read` and `Delete` allow together.
    Officer,
    /// Read the metrics.
    Monitor,
}

impl TokenRole {
    pub const ALL: [Self; 6] =
        [Self::Owner, Self::Spend, Self::Read, Self::Delete, Self::Officer, Self::Monitor];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Spend => "spend",
            Self::Read => "read",
            Self::Delete => "delete",
            Self::Officer => "officer",
            Self::Monitor => "monitor",
        }
    }
}

impl fmt::Display for TokenRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for TokenRole {
    type Err = Problem;

    fn from_str(name: &str) -> Result<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name).ok_or_else(|| {
            let roles = Self::ALL.map(Self::name).join(", ");
            Problem::new(ErrorCode::Usage, format!("a role is one of {roles}"))
        })
    }
}

/// What is known about a token, without the token itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedToken {
    pub name: String,
    pub role: TokenRole,
    pub created: TimeMs,
    pub revoked: Option<TimeMs>,
}

impl NamedToken {
    const COLUMNS: &str = "name, role, created_ms, revoked_ms";

    fn from_row(row: &SqlRow) -> Result<Self> {
        let role = row.get::<String>("role")?.parse();
        Ok(Self {
            name: row.get("name")?,
            role: role.map_err(|_| damaged("a token has an unknown role"))?,
            created: row.get("created_ms")?,
            revoked: row.get("revoked_ms")?,
        })
    }
}

/// The tokens that were valid at one moment, so that a call needs no query.
#[derive(Clone, Debug, Default)]
pub struct ValidTokens {
    by_hash: HashMap<[u8; 32], NamedToken>,
}

impl ValidTokens {
    /// Hashes are compared, so the time of a comparison says nothing about a token.
    #[must_use]
    pub fn find(&self, secret: &[u8]) -> Option<&NamedToken> {
        self.by_hash.get(sha256(secret).as_bytes())
    }
}

impl Database {
    /// Creates a token and returns it. It cannot be shown again.
    ///
    /// # Errors
    /// `usage` if the name is malformed or taken. The name of a revoked token stays taken, so that a
    /// name in the access log means one token.
    pub fn create_token(
        &self,
        name: &str,
        role: TokenRole,
        by: &Principal,
    ) -> Result<Zeroizing<String>> {
        check_name(name)?;
        let bytes = Zeroizing::new(random::<SECRET_BYTES>()?);
        let digits = Zeroizing::new(hex::encode(bytes.as_slice()));
        let secret = Zeroizing::new([PREFIX, &digits].concat());
        let hash = sha256(secret.as_bytes());
        self.write(|sql| {
            let known = sql.query_one("SELECT name FROM tokens WHERE name = ?", &[name.into()])?;
            if known.is_some() || name == OWNER_NAME {
                let problem = Problem::new(ErrorCode::Usage, format!("the name {name} is taken"));
                return Err(problem.hint("Choose one that palisade gateway token list lacks."));
            }
            let row = [
                name.into(),
                role.name().into(),
                hash.as_bytes().as_slice().into(),
                palisade_clock::wall().into(),
            ];
            sql.insert("tokens (name, role, hash, created_ms)", &[row])?;
            access_log::append_token(sql, by, AccessAction::CreateToken, name)
        })?;
        Ok(secret)
    }

    /// Revokes a token, also on a full disk. This does nothing if it is revoked already.
    ///
    /// # Errors
    /// `usage` if no token has this name.
    pub fn revoke_token(&self, name: &str, by: &Principal) -> Result<()> {
        check_name(name)?;
        self.write_with_reserve(|sql| {
            let known =
                sql.query_one("SELECT revoked_ms FROM tokens WHERE name = ?", &[name.into()])?;
            let revoked: Option<TimeMs> = known.ok_or_else(|| unknown(name))?.get("revoked_ms")?;
            if revoked.is_some() {
                return Ok(());
            }
            let values = [palisade_clock::wall().into(), name.into()];
            sql.execute("UPDATE tokens SET revoked_ms = ? WHERE name = ?", &values)?;
            access_log::append_token(sql, by, AccessAction::RevokeToken, name)
        })
    }

    /// All tokens, revoked ones too, the oldest first.
    pub fn tokens(&self) -> Result<Vec<NamedToken>> {
        let query = format!("SELECT {} FROM tokens ORDER BY created_ms, name", NamedToken::COLUMNS);
        self.read(|sql| sql.query(&query, &[])?.iter().map(NamedToken::from_row).collect())
    }

    /// The tokens that are not revoked. A revocation takes effect when a gateway calls this again.
    pub fn valid_tokens(&self) -> Result<ValidTokens> {
        let query =
            format!("SELECT {}, hash FROM tokens WHERE revoked_ms IS NULL", NamedToken::COLUMNS);
        let rows = self.read(|sql| sql.query(&query, &[]))?;
        let by_hash = rows.iter().map(|row| Ok((row.get("hash")?, NamedToken::from_row(row)?)));
        Ok(ValidTokens { by_hash: by_hash.collect::<Result<_>>()? })
    }
}

/// A name has no colon, so it cannot pose as the user of a command, `user:alice`.
fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte);
    let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if starts_well && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let text = format!(
        "\"{:.NAME_BYTES_MAX$}\" is no name for a token: use up to {NAME_BYTES_MAX} letters, digits \
         and . _ @ -, with a letter or digit first",
        printable(name)
    );
    Err(Problem::new(ErrorCode::Usage, text).hint("palisade gateway token create --help"))
}

fn unknown(name: &str) -> Problem {
    if name == OWNER_NAME {
        return Problem::new(
            ErrorCode::Usage,
            "the owner's token is in a file, not in the database",
        )
        .hint("Replace the file of palisade gateway --token-file, and restart the gateway.");
    }
    Problem::new(ErrorCode::Usage, format!("no token has the name {name}"))
        .hint("palisade gateway token list")
}
