//! [`Scalars`]: finds the values that contain no others in JSON that a constraint has produced.

use std::ops::Range;

use palisade_constraint::is_name_byte;

enum Level<'a> {
    /// The index of the current item.
    Array(usize),
    /// The current key in its quotes, once it has been read.
    Object(Option<&'a str>),
}

/// Yields the position of each value. The text may be cut off, and a value that has lost its closing quote
/// is left out. It also yields the `[` of each list with items, which may not have been allowed to be empty.
pub(super) struct Scalars<'a> {
    text: &'a str,
    position: usize,
    levels: Vec<Level<'a>>,
}

impl<'a> Scalars<'a> {
    /// Reads this range of a text.
    pub(super) fn new(text: &'a str, range: Range<usize>) -> Self {
        Self { text: &text[..range.end], position: range.start, levels: Vec::new() }
    }

    /// The JSON pointer of the last value.
    pub(super) fn pointer(&self) -> String {
        let segment = |level: &Level| match level {
            Level::Array(index) => format!("/{index}"),
            Level::Object(key) => {
                let key: Option<String> = key.and_then(|key| serde_json::from_str(key).ok());
                format!("/{}", key.unwrap_or_default().replace('~', "~0").replace('/', "~1"))
            }
        };
        // A list that has just been opened is not inside itself.
        let opened = usize::from(self.text[..self.position].ends_with('['));
        self.levels[..self.levels.len() - opened].iter().map(segment).collect()
    }

    fn byte(&mut self) -> Option<u8> {
        self.position += 1;
        self.text.as_bytes().get(self.position - 1).copied()
    }

    fn skip_string(&mut self) -> Option<()> {
        loop {
            match self.byte()? {
                b'"' => return Some(()),
                b'\\' => self.position += 1,
                _ => {}
            }
        }
    }
}

impl Iterator for Scalars<'_> {
    type Item = Range<usize>;

    fn next(&mut self) -> Option<Range<usize>> {
        loop {
            let start = self.position;
            if let Some(empty @ ("[]" | "{}")) = self.text.get(start..start + 2) {
                self.position += empty.len();
                return Some(start..self.position);
            }
            match (self.byte()?, self.levels.last_mut()) {
                (b'[', _) => {
                    self.levels.push(Level::Array(0));
                    return Some(start..self.position);
                }
                (b'{', _) => self.levels.push(Level::Object(None)),
                (b']' | b'}', _) => drop(self.levels.pop()),
                (b',', Some(Level::Array(index))) => *index += 1,
                (b',', Some(Level::Object(key))) => *key = None,
                (b'"', _) => {
                    self.skip_string()?;
                    let Some(Level::Object(key @ None)) = self.levels.last_mut() else {
                        return Some(start..self.position);
                    };
                    *key = Some(&self.text[start..self.position]);
                }
                (byte, _) if is_name_byte(byte) => {
                    let rest = self.text[self.position..].bytes();
                    self.position += rest.take_while(|byte| is_name_byte(*byte)).count();
                    return Some(start..self.position);
                }
                _ => {}
            }
        }
    }
}
