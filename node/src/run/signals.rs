//! Signals to a running node: SIGTERM and SIGINT stop it, SIGHUP reloads its certificate.

use anyhow::Result;
use palisade_actors::node::NodeHandle;
use palisade_actors::supervisor::Fatal;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::{halt, notify};
use crate::tls::ApiCertificate;

/// Streams of the signals that the node handles. They are registered once, so a signal that
/// arrives between two waits is not lost. The node registers them just before its API starts; until
/// then, SIGTERM and SIGINT end the process without an orderly shutdown.
pub(super) struct Signals {
    runtime: Runtime,
    term: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    pub(super) fn register() -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let runtime_context = runtime.enter();
        let term = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        let hangup = signal(SignalKind::hangup())?;
        drop(runtime_context);
        Ok(Self { runtime, term, interrupt, hangup })
    }

    /// Blocks until the node must stop. Returns the fatal error if there is one, and `None` after
    /// SIGTERM or SIGINT. Meanwhile it handles SIGHUP and notifies systemd's watchdog.
    pub(super) fn wait(
        &mut self,
        node: &NodeHandle,
        certificate: Option<&ApiCertificate>,
    ) -> Option<Fatal> {
        let term = &mut self.term;
        let interrupt = &mut self.interrupt;
        let hangup = &mut self.hangup;
        self.runtime.block_on(async {
            let mut fatal_watch = node.fatal();
            let interval = notify::watchdog_interval();
            loop {
                tokio::select! {
                    () = stop_requested(term, interrupt) => return None,
                    _ = hangup.recv() => reload_certificate(certificate),
                    () = tokio::time::sleep(interval.unwrap_or_default()), if interval.is_some() => {
                        notify::report_alive(node).await;
                    }
                    changed = fatal_watch.changed() => {
                        let fatal = fatal_watch.borrow().clone();
                        if fatal.is_some() || changed.is_err() {
                            return fatal;
                        }
                    }
                }
            }
        })
    }

    /// Waits for [`halt::METRICS_TIME`], so that Prometheus can scrape a node that has halted on a
    /// fatal error. Returns whether a signal ended the wait early.
    pub(super) fn wait_for_scrapes(&mut self) -> bool {
        let stop = stop_requested(&mut self.term, &mut self.interrupt);
        let stop_or_timeout = async { tokio::time::timeout(halt::METRICS_TIME, stop).await };
        self.runtime.block_on(stop_or_timeout).is_ok()
    }
}

/// Handles SIGHUP by reloading the TLS certificate of the API. SIGHUP never stops the node, because
/// a terminal that closes also sends it.
fn reload_certificate(certificate: Option<&ApiCertificate>) {
    match certificate.map(ApiCertificate::reload) {
        Some(Ok(())) => tracing::info!("certificate_reloaded"),
        Some(Err(problem)) => tracing::error!(detail = %problem.detail, "certificate_kept"),
        None => tracing::warn!(next = "restart the node to apply node.toml", "nothing_to_reload"),
    }
}

/// Waits for SIGTERM, or for SIGINT, which Ctrl-C sends.
pub(super) async fn stop_requested(term: &mut Signal, interrupt: &mut Signal) {
    tokio::select! {
        _ = term.recv() => {}
        _ = interrupt.recv() => {}
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal::{SIGINT, SIGTERM};
    use nix::sys::signal::raise;

    use super::*;

    #[test]
    fn a_halted_node_can_be_stopped_at_once() {
        let mut signals = Signals::register().unwrap();
        for stop in [SIGTERM, SIGINT] {
            raise(stop).unwrap();
            assert!(signals.wait_for_scrapes(), "{stop:?} was ignored");
        }
    }
}
