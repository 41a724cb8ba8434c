//! The one way in which a test may leave something out.

/// Reports that a test leaves something out, because this host lacks a tool or a privilege. With
/// `CI=true` that is a failure.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none_or(|value| value != "true"), "cannot run: {reason}");
    eprintln!("skipped: {reason}");
}
