//! The causes and remedies of the ways in which a PostgreSQL installation can be unusable.

use palisade_api::{ErrorCode, Problem};

use crate::{damaged, unavailable};

/// See <https://www.postgresql.org/docs/current/errcodes-appendix.html>.
const READ_ONLY_TRANSACTION: &str = "25006";
const UNKNOWN_PREPARED_STATEMENT: &str = "26000";
const UNDEFINED_TABLE: &str = "42P01";
const DUPLICATE_PREPARED_STATEMENT: &str = "42P05";
const DISK_FULL: &str = "53100";
const DATA_CORRUPTED: &str = "XX001";
const INDEX_CORRUPTED: &str = "XX002";

const NEW_CERTIFICATE: &str = "Give the server a certificate with its name as subjectAltName and with \
    CA:FALSE, as docs/operations/gateway.md#postgresql shows, then try palisade database status.";

/// What the error of rustls contains, the cause, and the remedy. The driver passes it on only as text.
/// The recipes in PostgreSQL's manual make the first two kinds of certificate, or the third.
const CERTIFICATE_FAULTS: [(&str, &str, &str); 5] = [
    (
        "CaUsedAsEndEntity",
        "is that of a certificate authority (CA:TRUE), not of a server",
        NEW_CERTIFICATE,
    ),
    ("UnsupportedCertVersion", "has X.509 version 1, and so no subjectAltName", NEW_CERTIFICATE),
    (
        "not valid for name",
        "lacks the URL's host in its subjectAltName; a common name does not count",
        NEW_CERTIFICATE,
    ),
    (
        "UnknownIssuer",
        "comes from an authority that is not trusted here",
        "Add ?sslrootcert=FILE, with the authority's certificate, to palisade --database URL.",
    ),
    (
        "expired",
        "has expired",
        "Renew it, or correct this host's clock, then try palisade database status.",
    ),
];

pub(super) fn too_old(major: u32, major_min: u32) -> Problem {
    let detail =
        format!("the server is PostgreSQL {major}, and Palisade needs {major_min} or newer");
    Problem::new(ErrorCode::RecordsUnsupported, detail)
        .hint("Upgrade the server, or select another with palisade --database URL.")
}

pub(super) fn shared_sessions() -> Problem {
    let detail = "a pooler in transaction mode shares sessions between its clients, and the lock of a \
                  wallet needs a session of its own";
    Problem::new(ErrorCode::RecordsUnsupported, detail).hint(
        "Set pool_mode = session for this database or user, or give palisade --database the server's own address.",
    )
}

pub(super) fn is_certificate(error: &sqlx::Error) -> bool {
    let cause = match error {
        sqlx::Error::Io(error) => error.get_ref().and_then(|cause| cause.downcast_ref()),
        sqlx::Error::Tls(cause) => cause.downcast_ref(),
        _ => None,
    };
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}

/// Says whether an error means damage, a full disk, or that the database may work again later.
pub(crate) fn failure(error: &sqlx::Error) -> Problem {
    explain(error).unwrap_or_else(|| match error {
        sqlx::Error::Database(error) => {
            let cause = match error.code().as_deref() {
                Some(DISK_FULL) => ErrorCode::RecordsFull,
                Some(DATA_CORRUPTED | INDEX_CORRUPTED | UNDEFINED_TABLE) => {
                    ErrorCode::RecordsDamaged
                }
                _ => ErrorCode::RecordsUnavailable,
            };
            Problem::new(cause, error.message())
        }
        sqlx::Error::ColumnDecode { .. } => damaged(error),
        _ => unavailable(error),
    })
}

/// `None` if the error says all that is known.
fn explain(error: &sqlx::Error) -> Option<Problem> {
    if is_certificate(error) {
        let text = error.to_string();
        let (_, cause, remedy) =
            CERTIFICATE_FAULTS.iter().find(|(mark, ..)| text.contains(mark))?;
        return Some(unavailable(format!("the server's certificate {cause}")).hint(*remedy));
    }
    let error = error.as_database_error()?;
    match &*error.code()? {
        UNKNOWN_PREPARED_STATEMENT | DUPLICATE_PREPARED_STATEMENT => Some(shared_sessions()),
        READ_ONLY_TRANSACTION => Some(
            unavailable(format!("the server is a standby or read-only: {}", error.message()))
                .hint("Even reading records is logged, so give palisade --database the primary."),
        ),
        _ => None,
    }
}
