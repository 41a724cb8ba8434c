//! Sets of characters in the syntax of regular expressions: `.`, `[a-z_]`, `\w` or a single character.

use std::ops::RangeInclusive;
use std::str::Chars;

use crate::error::{Result, unsupported};

/// What `\w` stands for.
const WORDS: [RangeInclusive<char>; 4] = ['0'..='9', 'A'..='Z', 'a'..='z', '_'..='_'];

/// A set of characters.
pub(super) struct CharSet {
    /// The first and last code points of ranges, in ascending order and with gaps between them.
    ranges: Vec<(u32, u32)>,
}

impl CharSet {
    /// Parses the union of several expressions. Fails if one of them can match more than one character.
    pub(super) fn parse<'e>(expressions: impl IntoIterator<Item = &'e str>) -> Result<Self> {
        let set = |expression: &str| {
            let set = set_of(expression);
            set.ok_or_else(|| unsupported(format!("the expression {expression:?}")))
        };
        let sets = expressions.into_iter().map(set);
        let sets = sets.collect::<Result<Vec<_>>>()?;
        Ok(Self::union(sets.into_iter().flat_map(|set| set.ranges)))
    }

    /// The set of all characters in these ranges, which may overlap.
    fn union(ranges: impl IntoIterator<Item = (u32, u32)>) -> Self {
        let mut sorted: Vec<_> = ranges.into_iter().collect();
        sorted.sort_unstable();
        let mut ranges: Vec<(u32, u32)> = Vec::new();
        for (first, last) in sorted {
            match ranges.last_mut() {
                Some((_, end)) if first <= *end + 1 => *end = last.max(*end),
                _ => ranges.push((first, last)),
            }
        }
        Self { ranges }
    }

    fn of(letters: &[RangeInclusive<char>]) -> Self {
        let point = |letter: &char| u32::from(*letter);
        let ends = |range: &RangeInclusive<char>| (point(range.start()), point(range.end()));
        Self::union(letters.iter().map(ends))
    }

    /// The set of all characters.
    pub(super) fn all() -> Self {
        Self::of(&['\0'..=char::MAX])
    }

    /// The complement of this set.
    pub(super) fn negated(self) -> Self {
        let mut next = 0;
        let mut ranges = Vec::new();
        for (first, last) in self.ranges {
            if next < first {
                ranges.push((next, first - 1));
            }
            next = last + 1;
        }
        let most = u32::from(char::MAX);
        if next <= most {
            ranges.push((next, most));
        }
        Self { ranges }
    }

    /// Whether the set is a subset of `\w`.
    pub(super) fn is_of_words(&self) -> bool {
        let words = Self::of(&WORDS).ranges;
        let inside = |(first, last): &(u32, u32)| {
            let mut words = words.iter();
            words.any(|(start, end)| start <= first && last <= end)
        };
        self.ranges.iter().all(inside)
    }

    pub(super) fn contains(&self, letter: char) -> bool {
        let letter = u32::from(letter);
        let after = self.ranges.partition_point(|(first, _)| *first <= letter);
        let range = self.ranges[..after].last();
        range.is_some_and(|(_, last)| letter <= *last)
    }
}

fn set_of(expression: &str) -> Option<CharSet> {
    let mut letters = expression.chars();
    let first = letters.next()?;
    let rest = letters.as_str();
    match first {
        // Every character but a line break, as in RE2, which onnxruntime uses.
        '.' if rest.is_empty() => Some(CharSet::of(&['\n'..='\n']).negated()),
        '[' => {
            let inside = rest.strip_suffix(']')?;
            let others = inside.strip_prefix('^');
            let set = CharSet::of(&ranges_of(others.unwrap_or(inside))?);
            Some(match others {
                Some(_) => set.negated(),
                None => set,
            })
        }
        '\\' => {
            let ranges = escaped(&mut letters)?;
            letters.as_str().is_empty().then(|| CharSet::of(&ranges))
        }
        '*' | '+' | '?' | '(' | ')' | '|' | '{' | '}' | ']' | '^' | '$' | '.' => None,
        letter => rest.is_empty().then(|| CharSet::of(&[letter..=letter])),
    }
}

/// Parses the ranges between brackets.
fn ranges_of(inside: &str) -> Option<Vec<RangeInclusive<char>>> {
    let mut ranges = Vec::new();
    let mut letters = inside.chars();
    while let Some(letter) = letters.next() {
        let mut found = match letter {
            '\\' => escaped(&mut letters)?,
            '[' | ']' => return None,
            _ => vec![letter..=letter],
        };
        let mut after = letters.clone();
        if let (Some('-'), Some(last)) = (after.next(), after.next()) {
            let [single] = found.as_slice() else {
                return None;
            };
            if matches!(last, '\\' | '[') || *single.start() > last {
                return None;
            }
            found = vec![*single.start()..=last];
            letters = after;
        }
        ranges.append(&mut found);
    }
    (!ranges.is_empty()).then_some(ranges)
}

/// Parses an escape sequence after its backslash.
fn escaped(letters: &mut Chars<'_>) -> Option<Vec<RangeInclusive<char>>> {
    Some(match letters.next()? {
        'w' => WORDS.to_vec(),
        'd' => vec!['0'..='9'],
        's' => vec!['\t'..='\n', '\u{c}'..='\r', ' '..=' '],
        'n' => vec!['\n'..='\n'],
        'r' => vec!['\r'..='\r'],
        't' => vec!['\t'..='\t'],
        letter if letter.is_ascii_punctuation() => vec![letter..=letter],
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::CharSet;

    fn matching(expression: &str, letters: &str) -> Option<String> {
        let set = CharSet::parse([expression]).ok()?;
        Some(
            letters
                .chars()
                .filter(|letter| set.contains(*letter))
                .collect(),
        )
    }

    #[test]
    fn sets_of_letters_are_understood() {
        let cases = [
            ("[a-zA-Z0-9_]", "aZ5_"),
            ("[^a-z ]", "Z5_-é"),
            (".", "aZ5_-é "),
            ("\\w", "aZ5_"),
            ("[\\w-]", "aZ5_-"),
            ("\\-", "-"),
            ("é", "é"),
        ];
        for (expression, found) in cases {
            assert_eq!(
                matching(expression, "aZ5_-é ").as_deref(),
                Some(found),
                "{expression}"
            );
        }
    }

    #[test]
    fn a_letter_is_compared_with_few_ranges() {
        let expression = format!("[{}]", "c-ea-b".repeat(10_000));
        let set = CharSet::parse([expression.as_str(), "[^b-y]", "q"]).unwrap();
        let ranges = [('\0', 'e'), ('q', 'q'), ('z', char::MAX)];
        let points = |(first, last): (char, char)| (u32::from(first), u32::from(last));
        assert_eq!(set.ranges, ranges.map(points));
        let others = ('\0'..='~').filter(|letter| !set.contains(*letter));
        assert_eq!(others.collect::<String>(), "fghijklmnoprstuvwxy");
    }

    #[test]
    fn a_dot_matches_no_line_break() {
        assert_eq!(matching(".", "a\n\r").as_deref(), Some("a\r"));
        assert!(CharSet::all().contains('\n'));
    }

    #[test]
    fn other_expressions_are_refused() {
        for expression in [
            "",
            "ab",
            "a|b",
            "[a",
            "[]",
            "[z-a]",
            "\\b",
            "[[:alpha:]]",
            "(a)",
            "$",
        ] {
            assert_eq!(matching(expression, "a"), None, "{expression}");
        }
    }
}
