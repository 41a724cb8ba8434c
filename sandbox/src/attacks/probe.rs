//! The probe: the program that performs attacks inside a job. It is the hidden mode
//! `__sandbox-probe` of the node's binary, which `run.rs` starts with these arguments:
//!
//! ```text
//! one NAME TARGET      one attack, without calling `seal`
//! sealed NAME TARGET   one attack after `seal` (the second seccomp filter), as in a runner
//! suite                all single forbidden operations, each in its own child process
//! ```

use std::ffi::OsString;
use std::io::Write;

use super::{Attack, AttackKind, AttackOutcome};
use crate::seccomp;
use crate::sys;

/// Hidden mode that runs attacks. `main` must check for this argument before anything else.
pub const PROBE_MODE: &str = "__sandbox-probe";

/// Exit code of the probe if the attack was blocked.
pub(super) const EXIT_REFUSED: u8 = 10;
/// Exit code of the probe if the attack succeeded.
pub(super) const EXIT_ALLOWED: u8 = 11;
/// Exit code of the probe if its arguments are invalid or `seal` fails.
const EXIT_USAGE: u8 = 12;

/// Main function of the hidden mode [`PROBE_MODE`], a [`JobMain`](crate::JobMain).
#[must_use]
pub fn probe_main(arguments: &[OsString]) -> u8 {
    let words: Vec<&str> = arguments.iter().skip(2).filter_map(|word| word.to_str()).collect();
    match words.as_slice() {
        ["one", name, target] => run_one(name, target),
        ["sealed", name, target] if confine_like_a_runner(name) => run_one(name, target),
        ["suite"] => run_suite(),
        _ => EXIT_USAGE,
    }
}

/// Maps the shared file, if the attack has one, and installs the second filter.
fn confine_like_a_runner(name: &str) -> bool {
    let has_file = Attack::find(name).is_some_and(|attack| attack.kind == AttackKind::OnSharedFile);
    let files = if has_file { crate::inherited() } else { Vec::new() };
    files.into_iter().all(|file| crate::map_shared(file).is_ok()) && seccomp::seal().is_ok()
}

fn exit_code(attempt: &AttackOutcome) -> u8 {
    match attempt {
        AttackOutcome::Refused(_) => EXIT_REFUSED,
        AttackOutcome::Allowed(_) => EXIT_ALLOWED,
    }
}

fn print_line(line: &str) {
    // If standard output is closed or full, the exit code still shows the result.
    writeln!(std::io::stdout(), "{line}").ok();
}

fn run_one(name: &str, target: &str) -> u8 {
    let Some(attempt) = super::perform(name, target) else {
        return EXIT_USAGE;
    };
    print_line(&attempt.to_string());
    exit_code(&attempt)
}

/// Runs each operation in its own child process, because the seccomp filter can kill the process.
/// Prints a line `NAME RESULT` for each. Only a refusal or a kill by SIGSYS counts as blocked.
fn run_suite() -> u8 {
    let mut suite_exit_code = EXIT_REFUSED;
    for attack in Attack::all().filter(|attack| attack.kind == AttackKind::Operation) {
        let status = sys::run_in_fork_and_wait(|| exit_code(&(attack.act)("")));
        let (result, not_blocked) = match status {
            Ok(status) if libc::WIFSIGNALED(status) => {
                let signal = libc::WTERMSIG(status);
                (format!("killed {signal}"), signal != libc::SIGSYS)
            }
            Ok(status) if libc::WEXITSTATUS(status) == i32::from(EXIT_REFUSED) => {
                ("refused".to_owned(), false)
            }
            Ok(status) => (format!("allowed {}", libc::WEXITSTATUS(status)), true),
            Err(errno) => (format!("unknown {errno}"), true),
        };
        if not_blocked {
            suite_exit_code = EXIT_ALLOWED;
        }
        print_line(&format!("{} {result}", attack.name));
    }
    suite_exit_code
}
