//! Keeps the API's certificate valid where the node can, and reports the certificates that a person must renew.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::certificates::{self, Expiry, WARNING_DAYS};
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::tls::ApiCertificate;

/// Short, because a host that resumes or gets its time late can skip weeks.
const INTERVAL: Duration = Duration::from_secs(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

impl ApiState {
    /// Returns only if the API has no certificate.
    pub(crate) async fn watch_certificates(self: Arc<Self>) {
        let mut warned: Option<Instant> = None;
        while self.certificate.is_some() {
            let shared = self.clone();
            let warnings = run_blocking(move || shared.refresh_certificates()).await;
            if !warnings.is_empty() && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                warned = Some(palisade_clock::now());
                for detail in warnings {
                    tracing::warn!(detail, "certificate_expiring");
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Renews and reloads the API's certificate as needed, and updates the metrics. Returns what a person
    /// has to do.
    pub(crate) fn refresh_certificates(&self) -> Vec<String> {
        let Some(served) = &self.certificate else {
            return Vec::new();
        };
        let mut warnings = Vec::new();
        if let Err(error) = certificates::renew(&self.home, &self.config.api) {
            warnings.push(format!("the certificate api cannot be renewed: {error:#}"));
        }
        let mut expiries = certificates::expiries(&self.home, &self.config.api);
        if let Some(in_use) = served.expiry() {
            let file = expiries.iter().position(|it| it.name == in_use.name);
            if file.map(|index| expiries.remove(index)).is_some_and(|file| file != in_use) {
                warnings.extend(reload(served));
            }
            expiries.extend(served.expiry());
        }
        self.metrics.set_expiries(&expiries);
        let is_close = |it: &&Expiry| it.days_left().is_none_or(|days| days < WARNING_DAYS);
        let rows = expiries.iter().filter(is_close).map(crate::doctor::certificates::row);
        warnings.extend(rows.map(|row| format!("{}: {}", row.found, row.remedy)));
        warnings
    }
}

fn reload(served: &ApiCertificate) -> Option<String> {
    if let Err(problem) = served.reload() {
        return Some(format!("the new certificate api is unusable: {}", problem.detail));
    }
    tracing::info!("certificate_reloaded");
    None
}
