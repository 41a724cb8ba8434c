//! Logging to stderr: one event per line, with stable event names.

use std::io::IsTerminal as _;

use clap::ColorChoice;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, fmt, reload};

use crate::config::{LogFormat, default_filter};

/// Handle for changing the log filter of a running node.
#[derive(Clone, Debug)]
pub(crate) struct LogFilter(reload::Handle<EnvFilter, Registry>);

impl LogFilter {
    /// Replaces the filter until the node restarts, and returns the new filter. A bare level such
    /// as `debug` is expanded by `default_filter`, which keeps noisy libraries at `warn`.
    ///
    /// # Errors
    /// If the text is not a filter.
    pub(crate) fn set(&self, text: &str) -> Result<String, ParseError> {
        let requested = match text.parse::<LevelFilter>() {
            Ok(_) => default_filter(text),
            Err(_) => text.to_owned(),
        };
        EnvFilter::try_new(&requested)?;
        // This fails only if another subscriber is installed, as in tests.
        let _reload_failed = self.0.reload(build_filter(&requested)).is_err();
        Ok(requested)
    }
}

/// Modules that would flood the log.
const SILENCED: [&str; 3] = [
    // They warn of each excess message or stream of a peer, some with the whole payload.
    "libp2p_gossipsub",
    "libp2p_request_response",
    // It calls each own vote invalid that still waits for its signature
    // (docs/design/consensus.md).
    "arc_malachitebft_core_consensus::handle::vote",
];

/// Builds the requested filter and turns off each [`SILENCED`] module that it does not
/// name. An invalid filter is replaced by `info`.
fn build_filter(requested: &str) -> EnvFilter {
    let off = SILENCED
        .iter()
        .filter(|target| !requested.contains(*target))
        .filter_map(|target| format!("{target}=off").parse().ok());
    let filter = EnvFilter::try_new(requested).unwrap_or_else(|_| EnvFilter::new("info"));
    off.fold(filter, EnvFilter::add_directive)
}

/// Whether the text log is coloured. By the convention of `NO_COLOR`, an empty value counts as unset.
fn is_coloured(color: ColorChoice) -> bool {
    let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    match color {
        ColorChoice::Always => true,
        ColorChoice::Never => false,
        ColorChoice::Auto => std::io::stderr().is_terminal() && !no_color,
    }
}

/// Starts logging. `verbose` is the number of `-v` flags; if it is not 0, it overrides `filter`.
/// The environment variable `PALISADE_LOG` overrides both. Unlike in [`LogFilter::set`], a bare
/// level in `filter` or `PALISADE_LOG` also applies to the noisy libraries.
pub(crate) fn install(
    format: LogFormat,
    color: ColorChoice,
    filter: &str,
    verbose: u8,
) -> LogFilter {
    let requested = std::env::var("PALISADE_LOG").unwrap_or_else(|_| match verbose {
        0 => filter.to_owned(),
        1 => default_filter("debug"),
        _ => "trace".to_owned(),
    });
    let filter = build_filter(&requested);
    let json = match format {
        LogFormat::Json => true,
        LogFormat::Text => false,
        LogFormat::Auto => !std::io::stderr().is_terminal(),
    };
    let (filter, handle) = reload::Layer::new(filter);
    let lines = fmt::layer()
        .with_writer(std::io::stderr)
        // A line that cannot be written is lost. Reporting the failure on stderr would panic.
        .log_internal_errors(false);
    let lines = if json {
        lines.json().flatten_event(true).boxed()
    } else {
        lines.with_ansi(is_coloured(color)).boxed()
    };
    let subscriber = tracing_subscriber::registry().with(filter).with(lines);
    // Installing a second subscriber, as tests do, fails and changes nothing.
    drop(subscriber.try_init());
    LogFilter(handle)
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// `tracing` caches what is enabled for the whole process. Replacing a filter can rebuild that cache
    /// without the subscriber of another thread, so these tests take turns.
    static TRACING: Mutex<()> = Mutex::new(());

    /// Goal: libraries log only warnings. Method: query the filter about spans and events of each
    /// module, as the subscriber does.
    #[test]
    fn libraries_log_only_warnings() {
        use tracing_subscriber::layer::SubscriberExt as _;
        use tracing_subscriber::registry;
        let _turn = TRACING.lock();
        for level in ["info", "debug"] {
            let filter = EnvFilter::try_new(default_filter(level)).unwrap();
            tracing::subscriber::with_default(registry().with(filter), || {
                assert!(tracing::event_enabled!(target: "palisade::run", tracing::Level::INFO));
                assert!(
                    tracing::event_enabled!(target: "palisade_net::event_loop", tracing::Level::INFO)
                );
                assert!(!tracing::event_enabled!(
                    target: "arc_malachitebft_core_consensus::handle", tracing::Level::INFO
                ));
                assert!(!tracing::event_enabled!(target: "libp2p_swarm", tracing::Level::INFO));
                assert!(tracing::event_enabled!(target: "libp2p_swarm", tracing::Level::WARN));
                let own =
                    tracing::event_enabled!(target: "palisade_actors::jobs", tracing::Level::DEBUG);
                assert_eq!(own, level == "debug");
            });
        }
    }

    /// Goal: silenced modules add nothing to the log at any level. Method: as above.
    #[test]
    fn silenced_modules_log_only_if_named() {
        use tracing_subscriber::layer::SubscriberExt as _;
        use tracing_subscriber::registry;
        let _turn = TRACING.lock();
        for (requested, shown) in [
            (default_filter("info").as_str(), false),
            ("trace", false),
            ("info,arc_malachitebft=warn", false),
            ("info,arc_malachitebft_core_consensus::handle::vote=error", true),
        ] {
            tracing::subscriber::with_default(registry().with(build_filter(requested)), || {
                let found = tracing::event_enabled!(
                    target: "arc_malachitebft_core_consensus::handle::vote", tracing::Level::ERROR
                );
                assert_eq!(found, shown, "{requested}");
                assert!(tracing::event_enabled!(target: "libp2p_swarm", tracing::Level::WARN));
                assert!(tracing::event_enabled!(target: "palisade::run", tracing::Level::INFO));
            });
        }
    }

    /// Goal: the filter can be replaced at runtime, and an invalid filter is rejected.
    #[test]
    fn filter_can_be_replaced() {
        let _turn = TRACING.lock();
        let (layer, handle) = reload::Layer::new(build_filter("warn"));
        let _log = Registry::default().with(layer);
        let filter = LogFilter(handle);
        let current = || filter.0.with_current(ToString::to_string).unwrap();
        assert!(filter.set("net=zzz").is_err());
        assert!(!current().contains("net="), "{}", current());
        assert_eq!(filter.set("info,palisade_net=debug").unwrap(), "info,palisade_net=debug");
        assert!(current().contains("palisade_net=debug"), "{}", current());
        assert_eq!(filter.set("debug").unwrap(), default_filter("debug"));
    }
}
