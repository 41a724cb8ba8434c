//! [`AccessControl`]: who a caller is, and what its token allows.
//!
//! Named tokens are in the database. A call is checked against a copy of them, and its refusal is counted
//! in memory, so that no number of calls, with right or wrong tokens, causes more queries.

use std::net::IpAddr;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use palisade_api::{ErrorCode, Problem};
use palisade_http::Method;
use palisade_metrics::IntCounter;
use palisade_protocol::digest::{Digest, sha256};
use palisade_records::Database;
use palisade_records::access_log::{Principal, Refusals};
use palisade_records::tokens::{OWNER_NAME, TokenRole, ValidTokens};
use parking_lot::Mutex;

use crate::server::route::Route;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::roles::{Caller, ERASERS, READERS, is_allowed};

/// How soon a new or revoked token takes effect.
const RELOAD_INTERVAL: Duration = Duration::from_millis(500);
/// An older copy of the tokens is not used, because one of them may have been revoked.
const COPY_AGE_MAX: Duration = Duration::from_secs(30);
/// How long the start waits for the first copy.
const FIRST_LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct AccessControl {
    /// Hashes are compared, so that the time of a comparison says nothing about a token.
    owner: Digest,
    named: Mutex<NamedTokens>,
    refusals: Refusals,
    refused: IntCounter,
}

/// What is known about the named tokens.
enum NamedTokens {
    /// They are not accepted. A private gateway lets its caller read the user's files.
    Ignored,
    NotLoaded,
    Loaded {
        tokens: ValidTokens,
        at: Instant,
    },
}

impl AccessControl {
    /// Accepts only the owner's token until [`Self::follow_tokens`]. `refused` counts the refusals.
    pub(crate) fn new(owner_token: &str, refused: IntCounter) -> Self {
        Self {
            owner: sha256(owner_token.as_bytes()),
            named: Mutex::new(NamedTokens::Ignored),
            refusals: Refusals::default(),
            refused,
        }
    }

    /// Accepts the named tokens of the database from now on. Fails for a server that can never keep the
    /// records.
    pub(crate) fn follow_tokens(self: &Arc<Self>, database: Database) -> Result<(), Problem> {
        *self.named.lock() = NamedTokens::NotLoaded;
        let access = self.clone();
        let (first_load, first_load_ended) = mpsc::channel();
        blocking::spawn("tokens", move || {
            let mut was_loaded = access.reload(&database, &Ok(()));
            drop(first_load.send(was_loaded.clone()));
            loop {
                std::thread::sleep(RELOAD_INTERVAL);
                was_loaded = access.reload(&database, &was_loaded);
            }
        })?;
        // The gateway also starts while its database does not answer.
        match first_load_ended.recv_timeout(FIRST_LOAD_TIMEOUT) {
            Ok(Err(problem)) if problem.code == ErrorCode::RecordsUnsupported => Err(problem),
            _ => Ok(()),
        }
    }

    /// Logs an error only if the `previous` attempt had none.
    fn reload(&self, database: &Database, previous: &Result<(), Problem>) -> Result<(), Problem> {
        // Read before the query, so that a slow answer does not make the copy look newer than it is.
        let at = palisade_clock::now();
        let tokens = match database.valid_tokens() {
            Ok(tokens) => tokens,
            Err(problem) => {
                if previous.is_ok() {
                    tracing::warn!(next = %problem.hint, "cannot read the tokens: {problem}");
                }
                return Err(problem);
            }
        };
        *self.named.lock() = NamedTokens::Loaded { tokens, at };
        Ok(())
    }

    /// Writes refusals to the access log from now on.
    pub(crate) fn log_refusals(self: &Arc<Self>, database: Database) -> Result<(), Problem> {
        let access = self.clone();
        blocking::spawn("refusals", move || {
            loop {
                std::thread::sleep(FLUSH_INTERVAL);
                access.flush(&database);
            }
        })
    }

    /// Writes the refusals since the last time. They are kept for the next time if that fails.
    pub(crate) fn flush(&self, database: &Database) {
        if let Err(error) = self.refusals.flush(database) {
            tracing::debug!("cannot log refusals: {error}");
        }
    }

    /// Finds the caller by the value of its header `Authorization`.
    pub(crate) fn authenticate(&self, header: &[u8], address: Option<IpAddr>) -> Result<Caller> {
        let (scheme, token) = header.split_at_checked("Bearer ".len()).unwrap_or_default();
        let has_token = scheme.eq_ignore_ascii_case(b"Bearer ");
        let found = if has_token { self.find(token) } else { Ok(None) };
        if let Ok(Some((name, role))) = found {
            return Ok(Caller { actor: Principal { name, address }, role });
        }
        // The log gets no name, because all that the caller has sent is its own choice, and may be a
        // mistyped secret.
        self.note_refusal(Principal { name: String::new(), address });
        // A token that could not be checked gets status 503 and not 401, so that its client tries again.
        found?;
        let text = if has_token {
            "the token is unknown or revoked; palisade gateway token create NAME --role ROLE makes a new one"
        } else {
            "send Authorization: Bearer TOKEN; palisade gateway token prints the token"
        };
        Err(HttpRefusal::new(RefusalCode::InvalidApiKey, text))
    }

    /// The name and the role of a token.
    fn find(&self, token: &[u8]) -> Result<Option<(String, TokenRole)>> {
        // The owner's token comes from a file, so it works while the database does not answer.
        if sha256(token) == self.owner {
            return Ok(Some((OWNER_NAME.to_owned(), TokenRole::Owner)));
        }
        match &*self.named.lock() {
            NamedTokens::Ignored => Ok(None),
            NamedTokens::Loaded { tokens, at } if at.elapsed() <= COPY_AGE_MAX => {
                Ok(tokens.find(token).map(|token| (token.name.clone(), token.role)))
            }
            NamedTokens::Loaded { .. } | NamedTokens::NotLoaded => {
                let text = "the token cannot be checked while the database does not answer";
                Err(HttpRefusal::new(RefusalCode::TokensUnavailable, text))
            }
        }
    }

    pub(crate) fn authorize(&self, caller: &Caller, route: &Route) -> Result<()> {
        let allowed = roles_of(route);
        if is_allowed(caller.role, allowed) {
            return Ok(());
        }
        self.note_refusal(caller.actor.clone());
        let text = format!(
            "this needs another token: palisade gateway token create NAME --role {}",
            allowed[0]
        );
        Err(HttpRefusal::new(RefusalCode::WrongRole, text))
    }

    fn note_refusal(&self, actor: Principal) {
        self.refused.inc();
        self.refusals.note(actor);
    }
}

/// The roles that may use a route, besides the owner.
fn roles_of(route: &Route) -> &'static [TokenRole] {
    match route.pattern {
        "/openapi.json" | "/v1/register/session" => &TokenRole::ALL,
        "/metrics" => &[TokenRole::Monitor],
        "/v1/proofs" | "/v1/proofs/{id}" if route.method == Method::DELETE => ERASERS,
        "/v1/register/erase" => ERASERS,
        "/v1/proofs" => &[TokenRole::Read, TokenRole::Delete, TokenRole::Officer],
        _ if route.is_about_records() => READERS,
        // It fetches the answer of any job of the wallet.
        "/client/results" => &[TokenRole::Owner],
        // It affects the requests of all other callers.
        "/client/fault" => &[TokenRole::Owner],
        _ => &[TokenRole::Spend],
    }
}
