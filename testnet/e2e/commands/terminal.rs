//! Goal: a terminal gets colour, progress and errors without JSON, and a pipe gets plain lines.
//! Method: run the binary on a pseudo-terminal of 80 by 24 characters.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::Signal;
use nix::sys::termios::{LocalFlags, tcgetattr};
use palisade_fixtures::command::{assert_contains, last_problem, palisade};

pub(crate) const RED: &str = "\x1b[31m";
pub(crate) const GREEN: &str = "\x1b[32m";

pub(crate) struct Terminal {
    screen: File,
    child: Child,
    shown: Vec<u8>,
}

impl Terminal {
    pub(crate) fn start(mut command: Command, variables: &[(&str, &str)]) -> Self {
        let size = nix::pty::Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
        let nix::pty::OpenptyResult { master, slave } = nix::pty::openpty(&size, None).unwrap();
        // Unlike the original, a copy is not inherited by the processes of other tests.
        command.stdout(slave.try_clone().unwrap()).stderr(slave.try_clone().unwrap());
        drop(slave);
        for name in ["NO_COLOR", "CLICOLOR", "CLICOLOR_FORCE"] {
            command.env_remove(name);
        }
        let child = command.env("TERM", "xterm").envs(variables.iter().copied()).spawn().unwrap();
        Self { screen: master.into(), child, shown: Vec::new() }
    }

    fn wait_for(&mut self, text: &str) {
        while !self.shown.ends_with(text.as_bytes()) {
            let mut byte = [0];
            self.screen.read_exact(&mut byte).expect(text);
            self.shown.extend(byte);
        }
    }

    pub(crate) fn finish(mut self) -> String {
        // Reading fails once the command has closed the terminal.
        drop(self.screen.read_to_end(&mut self.shown));
        self.child.wait().unwrap();
        String::from_utf8(self.shown).unwrap()
    }
}

fn command(dir: &Path, line: &str) -> Command {
    let mut command = palisade(dir);
    command.args(line.split_whitespace());
    command
}

fn shown(line: &str, variables: &[(&str, &str)]) -> String {
    let dir = tempfile::tempdir().unwrap();
    Terminal::start(command(dir.path(), line), variables).finish()
}

#[test]
fn the_first_screen_has_what_a_newcomer_needs() {
    for line in ["", "--help", "help"] {
        let help = shown(line, &[("NO_COLOR", "1")]);
        assert_eq!(help.lines().find(|row| row.chars().count() > 80), None);
        let screen = help.lines().take(24).collect::<Vec<_>>().join("\n");
        for start in ["palisade testnet up", "palisade run", "verify", "model", "gateway"] {
            assert_contains(&screen, &format!("\n  {start}"));
        }
    }
    assert!(shown("", &[]).lines().count() < 24);
}

#[test]
fn colour_can_be_turned_off_and_on() {
    for line in ["--help", "help job", "fly", "explain nothing"] {
        let has_colour = |option, variables: &[(&str, &str)]| {
            shown(&format!("{option} {line}"), variables).contains('\x1b')
        };
        assert!(has_colour("", &[]), "{line}");
        assert!(!has_colour("", &[("NO_COLOR", "1")]), "{line}");
        assert!(!has_colour("--color never", &[]), "{line}");
        assert!(has_colour("--color=always", &[("NO_COLOR", "1")]), "{line}");
    }
}

#[test]
fn an_error_ends_with_its_code_and_repeats_no_escape_sequence() {
    for (line, code) in [
        ("explain \x1b[2J", "code.unknown"),
        ("--output json explain nothing", "code.unknown"),
        ("fly\x1b[2J\u{9b}", "usage"),
    ] {
        let text = shown(line, &[]);
        assert_contains(&text, &format!("{RED}error:"));
        assert!(text.trim_end().ends_with(code), "{text:?}");
        assert!(!["{\"", "\x1b[2J", "\u{9b}"].iter().any(|it| text.contains(it)), "{text:?}");
    }
}

/// The server does not answer, and closes its port once the progress has been seen.
#[test]
fn slow_work_has_a_spinner_on_a_terminal_and_lines_in_a_pipe() {
    let dir = tempfile::tempdir().unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let hash = "0".repeat(64);
    let line = format!("init --role client --chain http://{address} --genesis-hash {hash}");
    let quiet = Terminal::start(command(dir.path(), &format!("--quiet {line}")), &[]);
    let mut terminal = Terminal::start(command(dir.path(), &line), &[]);
    let mut piped = command(dir.path(), &line).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(piped.stderr.take().unwrap()).lines().map(Result::unwrap);

    terminal.wait_for(" downloading the genesis (");
    let first = lines.next().unwrap();
    assert!(first.starts_with("downloading the genesis ("), "{first:?}");
    drop(server);

    let text = terminal.finish();
    let (_, after_erasing) = text.rsplit_once("\x1b[2K").unwrap();
    assert!(after_erasing.contains("error:") && !after_erasing.contains("downloading"), "{text:?}");
    assert!(!quiet.finish().contains("downloading"));
    assert!(last_problem(&lines.last().unwrap()).is_some());
    piped.wait().unwrap();
}

#[test]
fn ctrl_c_at_a_password_prompt_leaves_the_terminal_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let nix::pty::OpenptyResult { master, slave } = nix::pty::openpty(None, None).unwrap();
    let before = tcgetattr(&slave).unwrap();
    let mut command = command(dir.path(), "keys new --role wallet");
    command.stdin(slave.try_clone().unwrap()).stderr(slave.try_clone().unwrap());
    let child = command.spawn().unwrap();
    let mut terminal = Terminal { screen: master.into(), child, shown: Vec::new() };

    terminal.wait_for("Password: ");
    terminal.screen.write_all(b"a long enough password\n").unwrap();
    terminal.wait_for("Again: ");
    assert!(!tcgetattr(&slave).unwrap().local_flags.contains(LocalFlags::ECHO));
    // The newline keeps a command that misses the Ctrl-C from waiting for ever.
    terminal.screen.write_all(b"a long\x03\n").unwrap();

    let status = terminal.child.wait().unwrap();
    let after = tcgetattr(&slave).unwrap();
    // A shell starts its background jobs, and so perhaps this test, with SIGINT ignored.
    if status.signal() != Some(Signal::SIGINT as i32) {
        drop(command);
        drop(slave);
        assert_contains(&terminal.finish(), "the prompt was interrupted");
    }
    assert_eq!(after.local_flags, before.local_flags);
    assert_eq!(after.control_chars, before.control_chars);
}
