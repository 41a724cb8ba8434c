//! What a command prints: data on stdout, and messages and progress on stderr.
//!
//! A process has one terminal, so this crate is global, like a logger. A library can start a [`Task`]
//! anywhere. It is shown only if the program has called [`show_progress`].
//!
//! Commands print text from nodes, models and proofs, which must not control the terminal. Everything
//! therefore passes through [`Text`], which escapes control characters and is the only way to add colour.
//!
//! ```
//! use palisade_terminal::{GOOD, Task, Text};
//!
//! let task = Task::items("checking proofs", 3);
//! task.set(3);
//! drop(task);
//! palisade_terminal::print(&Text::default().styled(GOOD, "Proven").plain(": 3 proofs"))?;
//! # Ok::<(), std::io::Error>(())
//! ```
#![forbid(unsafe_code)]

mod task;

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

pub use anstream::ColorChoice;
use anstyle::AnsiColor;
pub use anstyle::Style;

pub use self::task::{Task, show_progress, while_busy};

pub const GOOD: Style = AnsiColor::Green.on_default().bold();
pub const BAD: Style = AnsiColor::Red.on_default().bold();
pub const WARNING: Style = AnsiColor::Yellow.on_default().bold();
pub const STRONG: Style = Style::new().bold();
pub const DIM: Style = Style::new().dimmed();
/// For something that the user can type.
pub const COMMAND: Style = AnsiColor::Cyan.on_default().bold();

/// The words that are coloured at the start of a message.
const LABELS: [(&str, Style); 5] =
    [("error:", BAD), ("warning:", WARNING), ("note:", STRONG), ("next:", COMMAND), ("code:", DIM)];

static ARE_NOTES_HIDDEN: AtomicBool = AtomicBool::new(false);

/// Text with styles. Its contents have no control characters except line feeds and tabs.
///
/// Others are escaped as in JSON, such as `\u001b`, so a JSON document keeps its meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text(String);

impl Text {
    /// Appends text without a style.
    #[must_use]
    pub fn plain(mut self, text: impl AsRef<str>) -> Self {
        for character in text.as_ref().chars() {
            if needs_escape(character) {
                self.0 += &format!("\\u{:04x}", u32::from(character));
            } else {
                self.0.push(character);
            }
        }
        self
    }

    /// Appends text in a style, which is left out when it is printed without colour.
    #[must_use]
    pub fn styled(self, style: Style, text: impl AsRef<str>) -> Self {
        let Self(escaped) = Self::from(text.as_ref());
        Self(self.0 + &format!("{style}{escaped}{style:#}"))
    }

    /// A text whose first line has a style.
    pub fn with_headline(style: Style, text: &str) -> Self {
        let (headline, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
        Self::default().styled(style, headline).plain(rest)
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self::default().plain(text)
    }
}

impl From<String> for Text {
    /// Avoids a copy, because a report on a proof can have many megabytes.
    fn from(text: String) -> Self {
        if text.contains(needs_escape) { Self::from(text.as_str()) } else { Self(text) }
    }
}

fn needs_escape(character: char) -> bool {
    character.is_control() && !matches!(character, '\n' | '\t')
}

/// Prints data on stdout, and ends it with exactly one line feed.
///
/// # Errors
/// If stdout cannot be written.
pub fn print(text: &Text) -> io::Result<()> {
    task::above_bars(|| writeln!(anstream::stdout().lock(), "{}", text.0.trim_end_matches('\n')))
}

/// Prints the beginning of a line on stdout, which [`print()`] ends later.
///
/// # Errors
/// If stdout cannot be written.
pub fn print_part(text: &Text) -> io::Result<()> {
    task::above_bars(|| anstream::stdout().lock().write_all(text.0.as_bytes()))
}

/// Prints a message on stderr if progress is shown.
pub fn note(message: &str) {
    let is_wanted = !ARE_NOTES_HIDDEN.load(Ordering::Relaxed) || message.starts_with("warning:");
    if task::is_shown() && is_wanted {
        notice(message);
    }
}

/// Makes [`note`] print only warnings from now on. Tasks are still shown.
pub fn hide_notes() {
    ARE_NOTES_HIDDEN.store(true, Ordering::Relaxed);
}

/// Prints a message on stderr, and colours a label such as `warning:` at its start.
pub fn notice(message: &str) {
    let labelled = LABELS.iter().find_map(|(label, style)| {
        message.strip_prefix(label).map(|rest| Text::default().styled(*style, label).plain(rest))
    });
    let line = labelled.unwrap_or_else(|| message.into()).0 + "\n";
    // There is nowhere to report that stderr has failed.
    drop(task::above_bars(|| anstream::stderr().write_all(line.as_bytes())));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_styles_become_escape_sequences() {
        let hostile = "\x1b[2J\r\u{9b}é\n";
        let escaped = "\\u001b[2J\\u000d\\u009bé\n";
        assert_eq!(Text::from(hostile).0, escaped);
        assert_eq!(Text::from(hostile.to_owned()).0, escaped);
        assert_eq!(Text::default().styled(STRONG, hostile).0, format!("\x1b[1m{escaped}\x1b[0m"));
    }
}
