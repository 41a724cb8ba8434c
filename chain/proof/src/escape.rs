//! Makes every byte of untrusted text visible.

/// Escapes text for one line of a terminal or a page. A backslash becomes `\\`, a byte that is not
/// UTF-8 `\xff`, and an invisible character `\u{200b}`, so different bytes never give the same text.
#[must_use]
pub fn escape(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::new();
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                '\t' => text.push_str("\\t"),
                _ if is_invisible(character) => text.extend(character.escape_unicode()),
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// As [`escape`], but line feeds stay.
pub(crate) fn escape_lines(bytes: &[u8]) -> String {
    let mut text = String::new();
    for line in bytes.split(|byte| *byte == b'\n') {
        text.push_str(&escape(line));
        text.push('\n');
    }
    text.pop();
    text
}

/// Controls, format characters, unusual spaces, fillers, variation selectors, private use and the
/// upper planes. The ranges are fixed, so that verifiers with different Unicode tables agree.
fn is_invisible(character: char) -> bool {
    matches!(
        u32::from(character),
        0x00..=0x1f
            | 0x7f..=0xa0
            | 0xad
            | 0x34f
            | 0x600..=0x605
            | 0x61c
            | 0x6dd
            | 0x70f
            | 0x890..=0x891
            | 0x8e2
            | 0x115f..=0x1160
            | 0x1680
            | 0x17b4..=0x17b5
            | 0x180b..=0x180f
            | 0x2000..=0x200f
            | 0x2028..=0x202f
            | 0x205f..=0x206f
            | 0x2800
            | 0x3000
            | 0x3164
            | 0xe000..=0xf8ff
            | 0xfdd0..=0xfdef
            | 0xfe00..=0xfe0f
            | 0xfeff
            | 0xffa0
            | 0xfff0..=0xffff
            | 0x110bd
            | 0x110cd
            | 0x13430..=0x13446
            | 0x16fe4
            | 0x1bca0..=0x1bca3
            | 0x1d159
            | 0x1d173..=0x1d17a
            | 0x40000..
    )
}
