//! Splits Rust source into tokens, for rules that must look across lines and must not mistake a
//! comment or a string for code.

/// A word, a whole string or character literal, or punctuation.
pub(crate) struct SourceToken<'a> {
    pub(crate) text: &'a str,
    /// The line on which it begins, starting at 1.
    pub(crate) line: usize,
}

/// Punctuation that a rule must tell from its first or last character.
const OPERATORS: [&str; 6] = ["::", "..", "==", "=>", "->", "&&"];

/// The tokens of `source`, without comments.
pub(crate) fn tokenize(source: &str) -> Vec<SourceToken<'_>> {
    let mut tokens = Vec::new();
    let mut line = 1;
    let mut rest = source;
    while let Some(first) = rest.chars().next() {
        let (text, after) = rest.split_at(token_len(rest, first));
        let is_comment = text.starts_with("//") || text.starts_with("/*");
        if !first.is_whitespace() && !is_comment {
            tokens.push(SourceToken { text, line });
        }
        line += text.matches('\n').count();
        rest = after;
    }
    tokens
}

/// The length in bytes of the token, comment or white space at the start of `text`.
fn token_len(text: &str, first: char) -> usize {
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_';
    let len = if first.is_whitespace() {
        text.find(|c: char| !c.is_whitespace())
    } else if is_in_word(first) {
        raw_string_len(text).or_else(|| text.find(|c| !is_in_word(c)))
    } else if text.starts_with("//") {
        text.find('\n')
    } else if text.starts_with("/*") {
        text.find("*/").map(|end| end + 2)
    } else if first == '"' || is_character_literal(text) {
        quoted_len(text, first)
    } else if OPERATORS.iter().any(|operator| text.starts_with(operator)) {
        Some(2)
    } else {
        Some(first.len_utf8())
    };
    len.unwrap_or(text.len())
}

/// Tells `'a'` and `'\n'` from the lifetime `'a`.
fn is_character_literal(text: &str) -> bool {
    text.starts_with("'\\") || (text.starts_with('\'') && text.chars().nth(2) == Some('\''))
}

fn quoted_len(text: &str, quote: char) -> Option<usize> {
    let mut characters = text.char_indices().skip(1);
    while let Some((index, character)) = characters.next() {
        if character == quote {
            return Some(index + 1);
        }
        if character == '\\' {
            characters.next();
        }
    }
    None
}

/// `None` unless `text` begins with a literal such as `r#"…"#`.
fn raw_string_len(text: &str) -> Option<usize> {
    let after_prefix = text.strip_prefix(['b', 'c']).unwrap_or(text).strip_prefix('r')?;
    let after_hashes = after_prefix.trim_start_matches('#');
    let contents = after_hashes.strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(after_prefix.len() - after_hashes.len()));
    Some(text.len() - contents.len() + contents.find(&end)? + end.len())
}
