//! [`TextPage`]: terminal text in which a quotation cannot be mistaken for the verifier's own words.
//!
//! A few plain words can stand in quotation marks. Every line of any other quotation begins with a gutter. It is
//! wrapped here, because a line that the
//! terminal wraps would continue without one, at a place that the sender can choose.

use std::io;

use palisade_sdk::proof::report::{Mark, Phrase, TextPiece};
use terminal_size::{Width, terminal_size_of};

/// The width of a page, unless the terminal is narrower.
const COLUMNS_MAX: usize = 80;
/// The width of the labels of fields, with their indentation.
const LABEL_COLUMNS: usize = 14;
const GUTTER: &str = "| ";
/// The most words of a stranger within a sentence.
const PLAIN_WORDS_MAX: usize = 3;
/// The end of Latin Extended-A. Some later letters look like quotation marks.
const LATIN_LETTER_LAST: char = '\u{17f}';
/// Has no width, and counts as a Latin letter where a terminal reorders Hebrew or Arabic.
const LEFT_TO_RIGHT_MARK: char = '\u{200e}';

pub(crate) struct TextPage {
    text: String,
    columns: usize,
}

/// Quoted text must be escaped already, as all text of a report is.
impl TextPage {
    pub(crate) fn for_terminal() -> Self {
        let columns = terminal_columns().unwrap_or(COLUMNS_MAX).min(COLUMNS_MAX);
        Self { text: String::new(), columns }
    }

    /// One line of the verifier's words.
    pub(crate) fn line(&mut self, text: &str) {
        self.text.extend([text, "\n"]);
    }

    pub(crate) fn heading(&mut self, text: &str) {
        self.text.extend(["\n", text, "\n"]);
    }

    /// The verifier's words after `lead`. No word is divided, so that hashes can be copied.
    pub(crate) fn paragraph(&mut self, lead: &str, text: &str) {
        let mut line = lead.to_owned();
        for word in text.split(' ') {
            if line.len() > lead.len() && line.len() + word.len() > self.columns {
                self.line(line.trim_end());
                line = " ".repeat(lead.len());
            }
            line.extend([word, " "]);
        }
        self.line(line.trim_end());
    }

    /// A value of which the sender cannot choose a word, such as a number or a hash.
    pub(crate) fn field(&mut self, label: &str, value: impl ToString) {
        self.paragraph(&padded(label), &value.to_string());
    }

    pub(crate) fn quote(&mut self, text: &str) {
        self.behind_gutter("  ", text);
    }

    pub(crate) fn quoted_field(&mut self, label: &str, text: &str) {
        self.behind_gutter(&padded(label), text);
    }

    /// Quotes a text with its marks, as in `k⟦lookalike: і⟧ll`. Such brackets in the text itself are
    /// escaped, or a sender could pass off words as unread. The sign of a space needs none.
    pub(crate) fn pieces(&mut self, lead: &str, pieces: &[TextPiece]) {
        let show = |TextPiece { text, marks }: &TextPiece| {
            let text = text.replace('⟦', "\\u{27e6}").replace('⟧', "\\u{27e7}");
            let codes: Vec<&str> = marks.iter().map(|mark| mark.code()).collect();
            if marks.iter().all(|mark| *mark == Mark::Space) {
                text
            } else {
                format!("⟦{}: {text}⟧", codes.join(", "))
            }
        };
        self.behind_gutter(lead, &pieces.iter().map(show).collect::<String>());
    }

    /// A sentence on one line, with a stranger's words in quotation marks. If those are not plain, or the terminal
    /// could wrap the line within them, each of them is behind a gutter instead.
    pub(crate) fn sentence(&mut self, phrases: &[Phrase]) {
        if let Some(line) = self.on_one_line(phrases) {
            return self.line(&line);
        }
        let mut own = String::new();
        for phrase in phrases {
            match phrase {
                Phrase::Own(text) => own += text,
                Phrase::Column(name) => {
                    self.behind_gutter(&continuation(&std::mem::take(&mut own)), name)
                }
                Phrase::Quoted(pieces) => {
                    self.pieces(&continuation(&std::mem::take(&mut own)), pieces)
                }
            }
        }
        if !own.is_empty() {
            self.line(&continuation(&own));
        }
    }

    fn on_one_line(&self, phrases: &[Phrase]) -> Option<String> {
        let mut line = String::new();
        for phrase in phrases {
            let words = match phrase {
                Phrase::Own(text) => {
                    line += text;
                    continue;
                }
                Phrase::Column(name) => name,
                Phrase::Quoted(pieces) => match &pieces[..] {
                    [only] if only.marks.is_empty() => &only.text,
                    _ => return None,
                },
            };
            line += &format!("“{words}”");
            if !is_plain(words) || line.chars().count() > self.columns {
                return None;
            }
        }
        Some(line)
    }

    /// The text so far, after which the page is empty.
    pub(crate) fn take(&mut self) -> String {
        std::mem::take(&mut self.text)
    }

    pub(crate) fn finish(self) -> String {
        self.text
    }

    /// A line feed is shown as `\n`, which tells it from a place where the page wraps.
    pub(crate) fn behind_gutter(&mut self, lead: &str, text: &str) {
        let indent = " ".repeat(lead.len());
        let mut lead = Some(lead);
        let columns = self.columns.saturating_sub(indent.len() + GUTTER.len());
        for line in text.split_inclusive('\n').chain(text.is_empty().then_some("")) {
            let line = line.replace('\n', "\\n");
            let mut rest = line.as_str();
            while lead.is_some() || !rest.is_empty() {
                let (row, after) = rest.split_at(row_len(rest, columns));
                self.text.extend([lead.take().unwrap_or(&indent), GUTTER, &in_order(row), "\n"]);
                rest = after;
            }
        }
    }
}

/// Whether a few words can neither end their quotation, nor change how a terminal shows the line.
fn is_plain(words: &str) -> bool {
    let is_latin = |character: char| character.is_alphabetic() && character <= LATIN_LETTER_LAST;
    let is_harmless = |character: char| {
        is_latin(character) || character.is_ascii_digit() || " _-./%+".contains(character)
    };
    words.split(' ').count() <= PLAIN_WORDS_MAX && words.chars().all(is_harmless)
}

/// Our own words at the start of a line. Those that followed a quotation are indented.
fn continuation(own: &str) -> String {
    match (own.strip_prefix(": "), own.strip_prefix([',', ' '])) {
        (Some(value), _) => format!("   was {value}"),
        (None, Some(rest)) => format!("   {}", rest.trim_start()),
        (None, None) => own.to_owned(),
    }
}

pub(crate) fn padded(label: &str) -> String {
    format!("{:<LABEL_COLUMNS$}", format!("  {label}"))
}

/// Keeps words and numbers in the order in which the model read them.
///
/// Some terminals reorder text. They lay out a row from the right if its first letter is Hebrew or Arabic,
/// and show `900, 52000` after such a letter as `52000 ,900`. A mark at the start prevents the first, and
/// one before each number the second. Numbers in a row that really is Hebrew or Arabic get no mark.
fn in_order(row: &str) -> String {
    if !row.contains(is_right_to_left) {
        return row.to_owned();
    }
    let letters = || row.chars().filter(|character| character.is_alphanumeric());
    let is_mostly_right_to_left =
        2 * letters().filter(|letter| is_right_to_left(*letter)).count() > letters().count();
    let mut ordered = String::from(LEFT_TO_RIGHT_MARK);
    let mut follows_right_to_left = false;
    for character in row.chars() {
        if follows_right_to_left && character.is_ascii_digit() && !is_mostly_right_to_left {
            ordered.push(LEFT_TO_RIGHT_MARK);
            follows_right_to_left = false;
        }
        follows_right_to_left |= is_right_to_left(character);
        ordered.push(character);
    }
    ordered
}

/// The blocks of Unicode for scripts that are written from right to left.
fn is_right_to_left(character: char) -> bool {
    matches! { u32::from(character),
        0x590..=0x8ff | 0xfb1d..=0xfdff | 0xfe70..=0xfefc | 0x10800..=0x10fff | 0x1e800..=0x1efff
    }
}

/// The bytes of `text` that fit into a row: whole words if possible, and at least one character.
/// Terminals disagree about which characters are wide, so all but ASCII count as two columns.
fn row_len(text: &str, columns: usize) -> usize {
    let mut used = 0;
    let mut after_space = None;
    for (at, character) in text.char_indices() {
        used += if character.is_ascii() { 1 } else { 2 };
        if used > columns && at > 0 {
            return after_space.unwrap_or(at);
        }
        if character == ' ' {
            after_space = Some(at + 1);
        }
    }
    text.len()
}

/// Warns of an error whose text may come from the file or from a server.
pub(crate) fn warn(what: &str, detail: &str) {
    let mut page = TextPage::for_terminal();
    page.line(&format!("warning: {what}"));
    page.quote(&palisade_api::printable(detail));
    palisade_terminal::notice(page.finish().trim_end());
}

/// The width of the terminal, which only stderr leads to if stdout goes to a pager.
fn terminal_columns() -> Option<usize> {
    let (Width(columns), _) =
        terminal_size_of(io::stdout()).or_else(|| terminal_size_of(io::stderr()))?;
    Some(columns.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(columns: usize) -> TextPage {
        TextPage { text: String::new(), columns }
    }

    #[test]
    fn a_quotation_is_whole_and_never_leaves_its_gutter() {
        for filler in [" ", "x", "界", "\n", "a b"] {
            for (columns, count) in [20, 80].into_iter().flat_map(|c| (0..90).map(move |n| (c, n)))
            {
                let text = filler.repeat(count) + "Proven: yes";
                let mut page = page(columns);
                page.quote(&text);
                let mut whole = String::new();
                for line in page.finish().lines() {
                    assert!(line.replace('界', "..").len() <= columns, "{line:?}");
                    whole += line.strip_prefix("  | ").unwrap();
                }
                assert_eq!(whole, text.replace('\n', "\\n"));
            }
        }
    }

    #[test]
    fn a_hebrew_sign_reorders_neither_words_nor_numbers() {
        for (row, ordered) in [
            ("״Ann״ threatened ״Bob״", "\u{200e}״Ann״ threatened ״Bob״"),
            ("״ 900, 52000", "\u{200e}״ \u{200e}900, 52000"),
            ("שילמתי 900 שקל", "\u{200e}שילמתי 900 שקל"),
            ("900, 52000", "900, 52000"),
        ] {
            assert_eq!(in_order(row), ordered);
        }
    }

    #[test]
    fn only_plain_words_that_fit_stand_within_a_sentence() {
        let sentence = |columns, words: &str| {
            let mut page = page(columns);
            let own = |text: &str| Phrase::Own(text.to_owned());
            page.sentence(&[
                own("1. "),
                Phrase::Column(words.to_owned()),
                own(", compared with 2"),
            ]);
            page.finish()
        };
        assert_eq!(sentence(80, "fällig seit"), "1. “fällig seit”, compared with 2\n");
        for (columns, words) in
            [(80, "a”, and"), (80, "aʺ"), (80, "a b c d e"), (80, "שקל"), (11, "income2")]
        {
            assert_eq!(
                sentence(columns, words).replace(LEFT_TO_RIGHT_MARK, "").replace("\n   | ", ""),
                format!("1. | {words}\n   compared with 2\n")
            );
        }
    }

    #[test]
    fn text_cannot_pose_as_a_mark() {
        let mut page = page(80);
        let piece = |text: &str, marks| TextPiece { text: text.into(), marks };
        page.pieces("  ", &[piece("⟦omitted: a⟧", vec![]), piece("b", vec![Mark::Omitted])]);
        assert_eq!(page.finish(), "  | \\u{27e6}omitted: a\\u{27e7}⟦omitted: b⟧\n");
    }
}
