//! Makes visible what a reader could miss in a text, and a model would not.
//!
//! The ranges of code points are fixed, so that verifiers with different Unicode tables agree.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use crate::report::notices;

/// Without a limit, a text of alternating marks would take a hundred times its length.
const MARKED_PIECES_MAX: usize = 65_536;
/// Vietnamese has up to two accents on a letter.
const ACCENTS_MAX: usize = 2;
/// An address book puts up to two marks before a number. A longer run could spell something to a model.
const FORMATTING_RUN_MAX: usize = 2;

notices! {
    /// What is unusual about a part of a text.
    Mark {
        Invisible = "invisible", "An invisible character, shown by its code.";
        Lookalike = "lookalike",
            "A letter of another script or style. A model may read the word differently than you \
             do.";
        Space = "space",
            "White space that is easy to miss, drawn as a sign. It can make an allowed answer lose.";
        Formatting = "formatting",
            "An invisible character that changes neither a word nor the order, shown by its code.";
        Truncated = "truncated", "Not read by the model: cut off.";
        Unknown = "unknown", "Not read by the model: not in its vocabulary.";
        Removed = "removed", "Not read by the model: removed by its tokenizer.";
        Omitted = "omitted", "Not read by the model: left out by its chat template.";
        Annotation = "annotation", "Not read by the model: a note in the schema.";
        Excess = "excess", "This part has too many marks to show.";
    }
}

impl Mark {
    pub(crate) const UNREAD: [Self; 4] =
        [Self::Truncated, Self::Unknown, Self::Removed, Self::Omitted];
}

/// A part of a text whose characters all have the same marks. Its only control character is the line
/// feed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct TextPiece {
    pub text: String,
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "codes")]
    pub marks: Vec<Mark>,
}

fn codes<S: Serializer>(marks: &[Mark], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(marks.iter().map(|mark| mark.code()))
}

/// A range of code points that the model did not read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UnreadSpan {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) mark: Mark,
}

/// Cuts the texts of one report into pieces.
#[derive(Default)]
pub(crate) struct Marker {
    marked_pieces: usize,
}

#[derive(Clone, Copy)]
struct Character {
    value: char,
    /// `None` unless it is a letter.
    script: Option<Script>,
    mark: Option<Mark>,
}

impl Marker {
    pub(crate) fn pieces(&mut self, text: &str, unread: &[UnreadSpan]) -> Vec<TextPiece> {
        let mut spans = BTreeSet::from_iter(unread).into_iter().peekable();
        let mut ends = BTreeMap::<Mark, u64>::new();
        let mut pieces = Vec::<TextPiece>::new();
        let mut marks = Vec::new();
        let has_right_to_left = text.chars().any(is_right_to_left);
        let is_formatting =
            |value| is_formatting(value) || (is_left_to_right_mark(value) && !has_right_to_left);
        let mut characters = examine(text);
        mark_formatting(&mut characters, is_formatting);
        for (position, mut character) in (0..).zip(characters) {
            while let Some(span) = spans.next_if(|span| span.start <= position) {
                let end = ends.entry(span.mark).or_default();
                *end = span.end.max(*end);
            }
            // Even inside a word it is harmless if the model has read the word without it.
            let is_removed = ends.get(&Mark::Removed).is_some_and(|end| position < *end);
            if is_removed && character.mark.is_some() && is_formatting(character.value) {
                character.mark = Some(Mark::Formatting);
            }
            marks.clear();
            marks.extend(character.mark);
            marks.extend(ends.iter().filter(|(_, end)| position < **end).map(|(mark, _)| mark));
            if pieces.last().is_none_or(|last| last.marks != marks && last.marks != [Mark::Excess])
            {
                pieces.push(TextPiece {
                    text: String::new(),
                    marks: self.count_marked_piece(&marks),
                });
            }
            let Some(TextPiece { text, .. }) = pieces.last_mut() else { continue };
            match character.mark {
                Some(Mark::Invisible | Mark::Formatting) => push_code(text, character.value),
                Some(Mark::Space) => text.push(sign(character.value)),
                _ => text.push(character.value),
            }
        }
        pieces
    }

    fn count_marked_piece(&mut self, marks: &[Mark]) -> Vec<Mark> {
        if marks.is_empty() {
            return Vec::new();
        }
        self.marked_pieces = self.marked_pieces.saturating_add(1);
        if self.marked_pieces > MARKED_PIECES_MAX { vec![Mark::Excess] } else { marks.to_vec() }
    }
}

/// Finds invisible characters, and letters that a reader may take for others.
fn examine(text: &str) -> Vec<Character> {
    let has_cjk = text.chars().any(is_cjk);
    let neighbours = [' '].into_iter().chain(text.chars()).zip(text.chars().skip(1).chain([' ']));
    let mut characters =
        Vec::from_iter(text.chars().zip(neighbours).map(|(value, (before, after))| {
            let is_needed = match value {
                '\n' => true,
                '\u{3000}' => has_cjk,
                '\u{fe0e}' | '\u{fe0f}' => is_emoji(before) || after == '\u{20e3}',
                '\u{200d}' if is_emoji(after) => is_emoji(before) || before == '\u{fe0f}',
                '\u{200c}' | '\u{200d}' => changes_shape(before, value, after),
                _ => false,
            };
            let mark = match value {
                _ if is_needed => None,
                '\r' if after == '\n' => Some(Mark::Space),
                _ if is_typed_space(value) => Some(Mark::Space),
                _ => is_hidden(value).then_some(Mark::Invisible),
            };
            let is_symbol = is_in_unit(before, value, after);
            let is_json_escape = before == '\\' && matches!(value, 'n' | 'r' | 't');
            Character {
                value,
                script: script(value).filter(|_| mark.is_none() && !is_json_escape && !is_symbol),
                mark,
            }
        }));
    // A final space changes the tokens, and makes an allowed answer lose.
    if let Some(last) = characters.last_mut().filter(|last| last.value == ' ') {
        last.mark = Some(Mark::Space);
    }
    if text.is_ascii() {
        return characters;
    }
    join_accents(&mut characters);
    // The scripts of the text, with their number of letters.
    let letters = |script| characters.iter().filter(move |one| one.script == Some(script));
    let counts = [Script::Latin, Script::Cyrillic, Script::Greek, Script::Wide, Script::Other]
        .map(|script| (script, letters(script).count()));
    let [(_, latin), ..] = counts;
    for word in characters.split_mut(ends_word) {
        let own =
            counts.iter().filter(|(script, _)| word.iter().any(|one| one.script == Some(*script)));
        let (main, count) = own.rev().max_by_key(|(_, count)| count).copied().unzip();
        // A whole word can be an imitation too, such as a Cyrillic "І" in an English sentence.
        let all_look_latin = word
            .iter()
            .all(|one| one.script.is_none() || looks_latin(one.value) || is_accent(one.value));
        let is_imitation =
            (all_look_latin && count < Some(latin)) || (main == Some(Script::Wide) && !has_cjk);
        for letter in word.iter_mut().filter(|one| one.script.is_some()) {
            if letter.script != main || is_imitation {
                letter.mark = Some(Mark::Lookalike);
            }
        }
    }
    characters
}

/// Marks the formatting that comes along with pasted text, unless it splits a word or a number.
fn mark_formatting(characters: &mut [Character], is_formatting: impl Fn(char) -> bool) {
    let is_candidate = |one: &Character| one.mark.is_some() && is_formatting(one.value);
    let is_alphanumeric = |value: char| value.is_ascii_digit() || script(value).is_some();
    let mut before = ' ';
    let mut runs =
        characters.chunk_by_mut(|one, next| is_candidate(one) && is_candidate(next)).peekable();
    while let Some(run) = runs.next() {
        let after = runs.peek().and_then(|next| next.first()).map_or(' ', |one| one.value);
        if run.iter().all(is_candidate) && run.len() <= FORMATTING_RUN_MAX {
            let is_in_word = (is_alphanumeric(before) && is_alphanumeric(after))
                || (is_cjk(before) && is_cjk(after));
            if !is_in_word {
                run.iter_mut().for_each(|one| one.mark = Some(Mark::Formatting));
            }
        }
        before = run.last().map_or(before, |one| one.value);
    }
}

/// The soft hyphen, the non-joiner and the byte order mark.
const fn is_formatting(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{200c}' | '\u{feff}')
}

/// These can change the order only of a text in which something runs from the right.
fn is_left_to_right_mark(character: char) -> bool {
    matches!(u32::from(character), 0x200e | 0x202a | 0x202c..=0x202d | 0x2066 | 0x2068..=0x2069)
}

fn is_right_to_left(character: char) -> bool {
    matches! { u32::from(character),
        0x590..=0x8ff | 0x200f | 0x202b | 0x202e | 0x2067 | 0xfb1d..=0xfdff | 0xfe70..=0xfefc
        | 0x10800..=0x10fff | 0x1e800..=0x1efff
    }
}

/// White space that keyboards, forms and word processors put into ordinary texts.
pub(crate) const fn is_typed_space(character: char) -> bool {
    matches! { character,
        '\t' | '\u{a0}' | '\u{2002}' | '\u{2003}' | '\u{2007}' | '\u{2009}' | '\u{202f}' | '\u{3000}'
    }
}

const fn sign(space: char) -> char {
    match space {
        '\t' => '→',
        '\r' => '↵',
        _ => '␣',
    }
}

/// Whether a Greek letter is a symbol beside Latin ones, as in `μg`, `ΔT` and `kΩ`.
fn is_in_unit(before: char, value: char, after: char) -> bool {
    match value {
        '\u{394}' | '\u{3bc}' => script(before).is_none() && after.is_ascii_alphabetic(),
        '\u{3a9}' => matches!(before, 'k' | 'M' | 'm') && script(after).is_none(),
        _ => false,
    }
}

/// Gives ordinary accents the script of their letter. Some systems write every "é" as "e" and an accent.
fn join_accents(characters: &mut [Character]) {
    for letter in characters.chunk_by_mut(|_, next| is_accent(next.value)) {
        let Some((base, accents)) = letter.split_first_mut() else { continue };
        // A dot above a letter that already has one cannot be seen.
        let is_unseen = |accent: char| accent == '\u{307}' && matches!(base.value, 'i' | 'j');
        for accent in accents.iter_mut().take(ACCENTS_MAX) {
            if base.script.is_some() && !is_unseen(accent.value) {
                accent.script = base.script;
            }
        }
    }
}

/// The combining accents of the Latin, Greek and Cyrillic alphabets.
fn is_accent(character: char) -> bool {
    matches!(u32::from(character), 0x300..=0x304 | 0x306..=0x30c | 0x31b | 0x323 | 0x326..=0x328)
}

/// Whether a joiner is part of the spelling: in Persian between letters that would connect, and in the
/// scripts of India after a virama. Anywhere else it splits a word unseen.
fn changes_shape(before: char, joiner: char, after: char) -> bool {
    match (u32::from(before), u32::from(after)) {
        (
            0x626
            | 0x628
            | 0x62a..=0x62e
            | 0x633..=0x647
            | 0x649..=0x64a
            | 0x67e
            | 0x686
            | 0x6a9
            | 0x6af
            | 0x6cc,
            0x622..=0x64a | 0x67e..=0x6d3,
        ) => joiner == '\u{200c}',
        (
            0x94d | 0x9cd | 0xa4d | 0xacd | 0xb4d | 0xbcd | 0xc4d | 0xccd | 0xd4d | 0xdca,
            0x900..=0xdff,
        ) => true,
        _ => false,
    }
}

fn ends_word(character: &Character) -> bool {
    match character.value {
        _ if character.script.is_some() => false,
        ..='~' => true,
        _ => character.mark != Some(Mark::Invisible),
    }
}

/// Escapes text for one line of a terminal or a page. A backslash becomes `\\`, a byte that is not
/// UTF-8 `\xff`, and an invisible character `\u{200b}`, so different bytes never give the same text.
#[must_use]
pub fn escape(bytes: impl AsRef<[u8]>) -> String {
    let mut text = String::new();
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                _ if is_hidden(character) => push_code(&mut text, character),
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

fn push_code(text: &mut String, character: char) {
    if character == '\t' { text.push_str("\\t") } else { text.extend(character.escape_unicode()) }
}

/// Scripts that are written without spaces, such as Japanese and Thai, are not among these: honest texts
/// put Latin words directly beside them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Script {
    /// Mathematical, circled and phonetic forms of Latin letters, and combining marks other than
    /// ordinary accents.
    Styled,
    Latin,
    Cyrillic,
    Greek,
    /// Fullwidth letters and Roman numerals, which are usual only in East Asian texts.
    Wide,
    Other,
}

#[rustfmt::skip]
fn script(character: char) -> Option<Script> {
    Some(match u32::from(character) {
        0x17f | 0x1c0 | 0x251 | 0x261..=0x262 | 0x269..=0x26a | 0x274 | 0x280 | 0x28f
        | 0x299 | 0x29c | 0x29f | 0x300..=0x36f | 0x1d00..=0x1dbf | 0x2102 | 0x210a..=0x2112 | 0x2115
        | 0x2119..=0x211d | 0x2124 | 0x2128 | 0x212a | 0x212c..=0x2134 | 0x2145..=0x2149
        | 0x249c..=0x24e9 | 0xa730..=0xa731 | 0xab30..=0xab6f | 0xfb00..=0xfb06
        | 0x1ccd6..=0x1ccf9 | 0x1d400..=0x1d7ff | 0x1f110..=0x1f169 | 0x1fbf0..=0x1fbf9 => Script::Styled,
        0x41..=0x5a | 0x61..=0x7a | 0xc0..=0xd6 | 0xd8..=0xf6 | 0xf8..=0x2af
        | 0x1e00..=0x1eff => Script::Latin,
        0x400..=0x52f | 0x1c80..=0x1c8f | 0xa640..=0xa69f => Script::Cyrillic,
        0x370..=0x3ff | 0x1f00..=0x1fff => Script::Greek,
        0x2160..=0x217f | 0xff21..=0xff3a | 0xff41..=0xff5a => Script::Wide,
        0x531..=0x588 | 0x5d0..=0x5ea | 0x620..=0x6d3 | 0x6d5..=0x963 | 0x966..=0xdff
        | 0xe50..=0xe59 | 0xed0..=0xed9 | 0x101d | 0x1040 | 0x10a0..=0x10ff
        | 0x1200..=0x135a | 0x13a0..=0x16ff | 0x2c00..=0x2dff | 0xa4d0..=0xa63f
        | 0xa6a0..=0xa7ff | 0xab70..=0xabbf | 0xfb1d..=0xfdff | 0xfe70..=0xfefc
        | 0x10280..=0x11fff => Script::Other,
        _ => return None,
    })
}

/// Whether a reader may take a character for a part of a word, unlike an emoji, an accent or a space.
pub(crate) fn is_wording(character: char) -> bool {
    !(character == ' ' || is_emoji(character) || is_hidden_or_accent(character))
}

pub(crate) fn is_hidden_or_accent(character: char) -> bool {
    is_hidden(character) || is_accent(character)
}

/// Controls, format characters, unusual spaces, fillers, variation selectors, private use and the
/// upper planes.
pub(crate) fn is_hidden(character: char) -> bool {
    matches! { u32::from(character),
        0x0..=0x1f | 0x7f..=0xa0 | 0xad | 0x34f | 0x600..=0x605 | 0x61c | 0x6dd | 0x70f
        | 0x890..=0x891 | 0x8e2 | 0x115f..=0x1160 | 0x1680 | 0x17b4..=0x17b5
        | 0x180b..=0x180f | 0x2000..=0x200f | 0x2028..=0x202f | 0x205f..=0x206f | 0x2800
        | 0x3000 | 0x3164 | 0xe000..=0xf8ff | 0xfdd0..=0xfdef | 0xfe00..=0xfe0f | 0xfeff
        | 0xffa0 | 0xfff0..=0xffff | 0x110bd | 0x110cd | 0x13430..=0x13446 | 0x16fe4
        | 0x1bca0..=0x1bca3 | 0x1d159 | 0x1d173..=0x1d17a | 0x40000..=0x10ffff
    }
}

/// Greek and Cyrillic letters that look like Latin ones.
fn looks_latin(character: char) -> bool {
    matches! { u32::from(character),
        0x391..=0x392 | 0x395..=0x397 | 0x399..=0x39a | 0x39c..=0x39d | 0x39f | 0x3a1
        | 0x3a4..=0x3a5 | 0x3a7 | 0x3bf | 0x3f2..=0x3f3 | 0x405..=0x406 | 0x408 | 0x410
        | 0x412 | 0x415 | 0x41a | 0x41c..=0x41e | 0x420..=0x423 | 0x425 | 0x430 | 0x435
        | 0x43e | 0x440..=0x441 | 0x443 | 0x445 | 0x455..=0x456 | 0x458 | 0x4ae..=0x4af
        | 0x4bb | 0x4c0 | 0x4cf | 0x501 | 0x51a..=0x51d
        | 0x13a0..=0x13f5 | 0x2c80..=0x2cb1 | 0x2d4f | 0xa4d0..=0xa4ff
    }
}

fn is_emoji(character: char) -> bool {
    matches! { u32::from(character),
        0xa9 | 0xae | 0x203c | 0x2049 | 0x2122 | 0x2139 | 0x2190..=0x27ff | 0x2900..=0x2bff
        | 0x3030 | 0x303d | 0x3297 | 0x3299 | 0x1f000..=0x1faff
    }
}

fn is_cjk(character: char) -> bool {
    matches! { u32::from(character),
        0x3041..=0x30ff | 0x3400..=0x9fff | 0xac00..=0xd7a3
    }
}
