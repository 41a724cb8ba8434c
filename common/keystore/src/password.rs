//! Reads keystore passwords from a file, a systemd credential or the terminal. Arguments and
//! environment variables are not supported, because other processes can read them.

use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use nix::sys::termios;
use palisade_api::{ErrorCode, Problem};
use zeroize::Zeroizing;

use super::file;

const PASSWORD_BYTES_MAX: u64 = 4096;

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
    let mut no_echo = original.clone();
    no_echo.local_flags.remove(termios::LocalFlags::ECHO);
    termios::tcsetattr(&stdin, termios::SetArg::TCSANOW, &no_echo).map_err(terminal_problem)?;
    let mut stderr = std::io::stderr();
    drop(write!(stderr, "{text}").and_then(|()| stderr.flush()));
    let mut line = Zeroizing::new(String::new());
    let read = stdin.lock().read_line(&mut line);
    drop(writeln!(stderr));
    termios::tcsetattr(&stdin, termios::SetArg::TCSANOW, &original).map_err(terminal_problem)?;
    // Checked only now, so that a failed read does not leave the terminal without echo.
    read.map_err(terminal_problem)?;
    Ok(Zeroizing::new(line.trim_end_matches(['\r', '\n']).as_bytes().to_vec()))
}
