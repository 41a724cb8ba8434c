//! Reads keystore passwords from a file, a systemd credential or the terminal. Arguments and
//! environment variables are not supported, because other processes can read them.

use std::io::{IsTerminal as _, Read as _, Stdin, Write as _};
use std::path::{Path, PathBuf};

use nix::sys::signal::{Signal, killpg, raise};
use nix::sys::termios;
use nix::sys::termios::SpecialCharacterIndices::{VEOL, VINTR};
use nix::unistd::tcgetpgrp;
use palisade_api::{ErrorCode, Problem};
use zeroize::Zeroizing;

use super::file;

const PASSWORD_BYTES_MAX: u64 = 4096;
/// The longest line that a terminal of Linux delivers.
const TERMINAL_LINE_BYTES_MAX: usize = 4096;

/// Reads the password of an existing key. The sources are, in order: `password_file`, the systemd
/// credential `keystore-password`, and the terminal.
pub fn read(password_file: Option<&Path>) -> Result<Zeroizing<Vec<u8>>, Problem> {
    read_without_prompt(password_file).unwrap_or_else(|| prompt("Password: "))
}

/// As [`read`], for a new key. On the terminal, the password must be typed twice.
pub fn read_new(password_file: Option<&Path>) -> Result<Zeroizing<Vec<u8>>, Problem> {
    if let Some(password) = read_without_prompt(password_file) {
        return password;
    }
    let first = prompt("Password: ")?;
    if *prompt("Again: ")? != *first {
        return Err(Problem::new(ErrorCode::KeyPassword, "the two entries differ"));
    }
    Ok(first)
}

/// Reads the password from `password_file` or the systemd credential. Returns `None` if there is
/// neither.
fn read_without_prompt(
    password_file: Option<&Path>,
) -> Option<Result<Zeroizing<Vec<u8>>, Problem>> {
    let credential = || {
        let dir = std::env::var_os("CREDENTIALS_DIRECTORY")?;
        Some(PathBuf::from(dir).join("keystore-password")).filter(|path| path.exists())
    };
    let path = password_file.map(Path::to_owned).or_else(credential)?;
    Some(read_password_file(&path))
}

/// Reads a password file. One trailing newline is removed, because most editors add it.
fn read_password_file(path: &Path) -> Result<Zeroizing<Vec<u8>>, Problem> {
    file::check_mode(path).map_err(file::as_file_problem)?;
    let bytes = file::read_user_file(path, PASSWORD_BYTES_MAX, ErrorCode::KeyPassword)?;
    let mut bytes = Zeroizing::new(bytes);
    if bytes.last() == Some(&b'\n') {
        bytes.pop();
        if bytes.last() == Some(&b'\r') {
            bytes.pop();
        }
    }
    Ok(bytes)
}

fn terminal_problem(error: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::KeyPasswordMissing, format!("the terminal does not work: {error}"))
}

/// Prints `text` on stderr and reads one line from the terminal with echo turned off.
fn prompt(text: &str) -> Result<Zeroizing<Vec<u8>>, Problem> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        let text = "stdin is not a terminal";
        return Err(Problem::new(ErrorCode::KeyPasswordMissing, text));
    }
    let original = termios::tcgetattr(&stdin).map_err(terminal_problem)?;
    let interrupt_key = original.control_chars[VINTR as usize];
    let mut hidden = original.clone();
    hidden.local_flags.remove(termios::LocalFlags::ECHO);
    // Ctrl-C ends the line instead of the process, which could not turn the echo on again.
    hidden.control_chars[VINTR as usize] = termios::_POSIX_VDISABLE;
    hidden.control_chars[VEOL as usize] = interrupt_key;
    termios::tcsetattr(&stdin, termios::SetArg::TCSANOW, &hidden).map_err(terminal_problem)?;
    let mut stderr = std::io::stderr();
    drop(write!(stderr, "{text}").and_then(|()| stderr.flush()));
    let line = read_line(&stdin, interrupt_key);
    drop(writeln!(stderr));
    termios::tcsetattr(&stdin, termios::SetArg::TCSANOW, &original).map_err(terminal_problem)?;
    // Checked only now, so that a failed read does not leave the terminal without echo.
    line.map_err(terminal_problem)?.ok_or_else(|| interrupt(&stdin))
}

/// Returns a line without its end, or `None` if `interrupt_key` was pressed.
fn read_line(stdin: &Stdin, interrupt_key: u8) -> std::io::Result<Option<Zeroizing<Vec<u8>>>> {
    // A vector that grows would leave copies of its content behind.
    let mut line = Zeroizing::new(Vec::with_capacity(TERMINAL_LINE_BYTES_MAX));
    for byte in stdin.lock().bytes() {
        match byte? {
            b'\n' => break,
            byte if byte == interrupt_key => return Ok(None),
            byte => line.push(byte),
        }
    }
    line.pop_if(|last| *last == b'\r');
    Ok(Some(line))
}

/// Sends the SIGINT that the terminal has held back. It goes to the whole foreground job, so that a
/// script ends too. The result is for a process that survives the signal.
fn interrupt(terminal: &Stdin) -> Problem {
    let to_job = tcgetpgrp(terminal).and_then(|job| killpg(job, Signal::SIGINT));
    // Only the controlling terminal of this process names its job.
    match to_job.or_else(|_| raise(Signal::SIGINT)) {
        Ok(()) => Problem::new(ErrorCode::KeyPasswordMissing, "the prompt was interrupted"),
        Err(error) => terminal_problem(error),
    }
}
