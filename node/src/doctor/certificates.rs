//! Checks of `palisade node check` for the TLS certificates of the API.

use palisade_pool::access::x509;

use super::{CheckRow, DoctorVerdict};
use crate::certificates::{Expiry, WARNING_DAYS};

/// A certificate fails the check in its last days, while there is still time to act.
const FAILURE_DAYS: u64 = 3;

/// Checks the time that is left until a certificate expires.
pub fn row(expiry: &Expiry) -> CheckRow {
    let name = expiry.name;
    let date = x509::date(expiry.seconds);
    let days = expiry.days_left();
    let verdict = match days {
        Some(WARNING_DAYS..) => DoctorVerdict::Pass,
        Some(FAILURE_DAYS..) => DoctorVerdict::Degraded,
        _ => DoctorVerdict::Fail,
    };
    let verb = if days.is_some() { "expires" } else { "expired" };
    let found = format!("the certificate {name} {verb} on {date}");
    let needed = format!("another {WARNING_DAYS} days");
    CheckRow::new(&format!("tls {name}"), verdict, found, (&needed, &expiry.remedy()))
}
