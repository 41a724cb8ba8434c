//! [`TokenizerStep`]: the parts of which all supported normalisers and pre-tokenizers consist.
//!
//! The Unicode tables are those that the crate `tokenizers` uses, because newer ones give other ids.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use palisade_requests::UnreadReason::Removed;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use unicode_categories::UnicodeCategories as _;
use unicode_normalization_alignments::char as unicode;
use unicode_segmentation::UnicodeSegmentation as _;

use super::pattern::{Instruction, Pattern, Ranges};
use super::{Encoding, Unit, Units, type_of};
use crate::image::ImageTable;
use crate::meter::{Buffer, Result, TextError};
use crate::vocabulary::character_of_byte;
use crate::{narrow, prices};

const GPT2_WORDS: &str =
    r"'s|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+";
const NMT_DELETED: &str = r"[\x01-\x08\x0b\x0e-\x1f\x7f\x8f\x9f]";
const NMT_SPACES: &str = r"[\t\n\x0c\r\u1680\u200b-\u200f\u2028\u2029\u2581\ufeff\ufffd]";
/// The combining class of marks that strike a character through.
const OVERLAY: u8 = 1;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TokenizerStep {
    /// Deletes control characters, and turns white space into spaces.
    Clean,
    SpaceChinese,
    DecomposeCanonical,
    DecomposeCompatible,
    Compose,
    StripNonspacingMarks,
    StripMarks,
    Lowercase,
    TrimStart,
    TrimEnd,
    Prepend(String),
    /// Prepends a character to a text that does not begin with it.
    Prefix(char),
    /// The same, but only at the start of the prompt.
    FirstPrefix(char),
    Replace(Pattern, String),
    /// SentencePiece's table: a double-array trie, and replacements that end with a zero.
    CharsMap(ImageTable, ImageTable),
    /// Writes a character for each byte.
    Bytes,
    Split(Split),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Split {
    pattern: Pattern,
    behavior: Behavior,
    /// Whether the delimiters are what the pattern does not match.
    invert: bool,
}

/// What happens to a delimiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Behavior {
    Removed,
    Isolated,
    MergedWithPrevious,
    MergedWithNext,
    Contiguous,
}

impl TokenizerStep {
    pub(super) fn of_normalizer(json: &Value, image: &mut Vec<u8>) -> Result<Vec<Self>, String> {
        let is_set = |name: &str| json[name] == true;
        let strips = json["strip_accents"].as_bool().unwrap_or(is_set("lowercase"));
        Ok(match type_of(json) {
            "BertNormalizer" => enabled_steps(vec![
                (is_set("clean_text"), Self::Clean),
                (is_set("handle_chinese_chars"), Self::SpaceChinese),
                (strips, Self::DecomposeCanonical),
                (strips, Self::StripNonspacingMarks),
                (is_set("lowercase"), Self::Lowercase),
            ]),
            "NFD" => vec![Self::DecomposeCanonical],
            "NFKD" => vec![Self::DecomposeCompatible],
            "NFC" => vec![Self::DecomposeCanonical, Self::Compose],
            "NFKC" => vec![Self::DecomposeCompatible, Self::Compose],
            "StripAccents" => vec![Self::StripMarks],
            "Lowercase" => vec![Self::Lowercase],
            "Strip" => enabled_steps(vec![
                (is_set("strip_left"), Self::TrimStart),
                (is_set("strip_right"), Self::TrimEnd),
            ]),
            "Prepend" => vec![Self::Prepend(member(json, "prepend")?)],
            "Replace" => vec![Self::Replace(pattern_of(json, image)?, member(json, "content")?)],
            "Nmt" => vec![
                Self::Replace(Pattern::compile(NMT_DELETED, image)?, String::new()),
                Self::Replace(Pattern::compile(NMT_SPACES, image)?, " ".to_owned()),
            ],
            "Precompiled" => {
                let bytes = STANDARD.decode(member::<&str>(json, "precompiled_charsmap")?);
                let bytes = bytes.unwrap_or_default();
                let parts = bytes.split_first_chunk().and_then(|(length, rest)| {
                    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
                });
                let (trie, texts) = parts.ok_or("the table of Precompiled is malformed")?;
                vec![Self::CharsMap(
                    ImageTable::write_bytes(image, trie),
                    ImageTable::write_bytes(image, texts),
                )]
            }
            other => return Err(format!("the normalizer `{other}` is not supported")),
        })
    }

    pub(super) fn of_pre_tokenizer(json: &Value, image: &mut Vec<u8>) -> Result<Vec<Self>, String> {
        use Instruction::{Char, Numeric, Punctuation, Whitespace};
        let split = |pattern, behavior| Self::Split(Split { pattern, behavior, invert: false });
        let at = |test, behavior| split(Pattern(vec![test]), behavior);
        Ok(match type_of(json) {
            "BertPreTokenizer" => {
                vec![at(Whitespace, Behavior::Removed), at(Punctuation, Behavior::Isolated)]
            }
            "WhitespaceSplit" => vec![at(Whitespace, Behavior::Removed)],
            "Whitespace" => {
                let pattern = Pattern::compile(r"\w+|[^\w\s]+", image)?;
                vec![Self::Split(Split { pattern, behavior: Behavior::Removed, invert: true })]
            }
            "Punctuation" if json["behavior"].is_null() => {
                vec![at(Punctuation, Behavior::Isolated)]
            }
            "Punctuation" => vec![at(Punctuation, member(json, "behavior")?)],
            "Digits" if json["individual_digits"] == true => vec![at(Numeric, Behavior::Isolated)],
            "Digits" => vec![at(Numeric, Behavior::Contiguous)],
            "Split" => vec![Self::Split(Split {
                pattern: pattern_of(json, image)?,
                behavior: member(json, "behavior")?,
                invert: json["invert"] == true,
            })],
            "ByteLevel" => {
                let mut steps =
                    enabled_steps(vec![(json["add_prefix_space"] == true, Self::Prefix(' '))]);
                if json["use_regex"] != false {
                    steps.push(split(Pattern::compile(GPT2_WORDS, image)?, Behavior::Isolated));
                }
                steps.push(Self::Bytes);
                steps
            }
            "Metaspace" => {
                let mark: char = member(json, "replacement")?;
                let default = if json["add_prefix_space"] == false { "never" } else { "always" };
                let scheme = json["prepend_scheme"].as_str().unwrap_or(default);
                enabled_steps(vec![
                    (true, Self::Replace(Pattern(vec![Char(' ')]), mark.into())),
                    (scheme == "always", Self::Prefix(mark)),
                    (scheme == "first", Self::FirstPrefix(mark)),
                    (json["split"] != false, at(Char(mark), Behavior::MergedWithNext)),
                ])
            }
            other => return Err(format!("the pre-tokenizer `{other}` is not supported")),
        })
    }
}

fn enabled_steps(steps: Vec<(bool, TokenizerStep)>) -> Vec<TokenizerStep> {
    steps.into_iter().filter_map(|(is_enabled, step)| is_enabled.then_some(step)).collect()
}

fn member<'a, T: Deserialize<'a>>(json: &'a Value, name: &str) -> Result<T, String> {
    T::deserialize(&json[name]).map_err(|_| format!("{} has no valid {name}", type_of(json)))
}

fn pattern_of(json: &Value, image: &mut Vec<u8>) -> Result<Pattern, String> {
    let literal = json["pattern"]["String"].as_str().map(regex_syntax::escape);
    let source = literal.as_deref().or(json["pattern"]["Regex"].as_str());
    Pattern::compile(source.unwrap_or_default(), image)
}

/// The blocks of ideographs that BERT treats as words.
fn is_chinese(value: char) -> bool {
    matches!(u32::from(value), 0x3400..=0x4dbf | 0x4e00..=0x9fff | 0xf900..=0xfaff
        | 0x20000..=0x2a6df | 0x2a700..=0x2b81f | 0x2b920..=0x2ceaf | 0x2f800..=0x2fa1f)
}

fn is_unprintable(value: char) -> bool {
    match value {
        '\t' | '\n' | '\r' | ' '..='~' => false,
        _ => value == char::REPLACEMENT_CHARACTER || value.is_other(),
    }
}

fn character_fuel(value: char) -> usize {
    if value.is_ascii() { prices::ASCII_CHARACTER_FUEL } else { prices::UNICODE_CHARACTER_FUEL }
}

fn combining_class(value: char) -> u8 {
    if value.is_ascii() { 0 } else { unicode::canonical_combining_class(value) }
}

impl Units<'_> {
    /// Appends a text that stands for `source`.
    fn write_for(&mut self, text: &str, source: Unit) -> Result<()> {
        text.chars().try_for_each(|value| self.push(Unit { value, ..source }))
    }
}

impl<'a> Encoding<'a> {
    /// Applies any step but [`TokenizerStep::Split`].
    pub(super) fn rewrite(&mut self, step: &TokenizerStep, text: &[Unit]) -> Result<Units<'a>> {
        let mut out = Units::with_capacity(self.meter, text.len() + 1)?;
        let Some(&first) = text.first() else { return Ok(out) };
        let is_space = |unit: &&Unit| unit.value.is_whitespace();
        match step {
            TokenizerStep::TrimStart => {
                out.append(&text[text.iter().take_while(is_space).count()..])?
            }
            TokenizerStep::TrimEnd => {
                out.append(&text[..text.len() - text.iter().rev().take_while(is_space).count()])?;
            }
            TokenizerStep::Prepend(prefix) => {
                out.write_for(prefix, first)?;
                out.append(text)?;
            }
            TokenizerStep::FirstPrefix(_) if first.start > 0 => out.append(text)?,
            &(TokenizerStep::Prefix(value) | TokenizerStep::FirstPrefix(value)) => {
                if first.value != value {
                    out.push(Unit { value, ..first })?;
                }
                out.append(text)?;
            }
            TokenizerStep::Replace(pattern, content) => {
                let mut done = 0;
                for &[start, end] in self.find(pattern, text)?.iter() {
                    out.append(&text[done..start as usize])?;
                    done = end as usize;
                    self.remove_visible(&text[start as usize..done])?;
                    out.write_for(content, text[done - 1])?;
                }
                out.append(&text[done..])?;
            }
            TokenizerStep::Compose => self.compose(text, &mut out)?,
            TokenizerStep::CharsMap(trie, texts) => {
                self.map_graphemes([*trie, *texts], text, &mut out)?;
                // In `tokenizers`, what follows a deleted start of the prompt still gets a first prefix.
                if first.start == 0
                    && let Some(unit) = out.first_mut()
                {
                    unit.start = 0;
                }
            }
            _ => {
                for &unit in text {
                    self.rewrite_character(step, unit, &mut out)?;
                }
            }
        }
        if matches!(step, TokenizerStep::DecomposeCanonical | TokenizerStep::DecomposeCompatible) {
            self.order_marks(&mut out)?;
        }
        Ok(out)
    }

    fn rewrite_character(
        &mut self,
        step: &TokenizerStep,
        unit: Unit,
        out: &mut Units<'_>,
    ) -> Result<()> {
        let value = unit.value;
        let with = |value| Unit { value, ..unit };
        self.meter.charge(character_fuel(value))?;
        match step {
            TokenizerStep::Clean if is_unprintable(value) => self.lose(&[unit], Removed),
            TokenizerStep::Clean if value.is_whitespace() => out.push(with(' ')),
            TokenizerStep::Bytes => value
                .encode_utf8(&mut [0; 4])
                .bytes()
                .try_for_each(|byte| out.push(with(character_of_byte(byte)))),
            TokenizerStep::Lowercase if value.is_ascii() => {
                out.push(with(value.to_ascii_lowercase()))
            }
            _ if value.is_ascii() => out.push(unit),
            TokenizerStep::Lowercase => {
                value.to_lowercase().try_for_each(|lower| out.push(with(lower)))
            }
            TokenizerStep::SpaceChinese if is_chinese(value) => {
                out.append(&[with(' '), unit, with(' ')])
            }
            TokenizerStep::StripNonspacingMarks if value.is_mark_nonspacing() => {
                self.strip_mark(unit, out)
            }
            TokenizerStep::StripMarks if unicode::is_combining_mark(value) => {
                self.strip_mark(unit, out)
            }
            TokenizerStep::DecomposeCanonical | TokenizerStep::DecomposeCompatible => {
                let mut result = Ok(());
                let emit = |part| result = result.and_then(|()| out.push(with(part)));
                match step {
                    TokenizerStep::DecomposeCanonical => unicode::decompose_canonical(value, emit),
                    _ => unicode::decompose_compatible(value, emit),
                }
                result
            }
            _ => out.push(unit),
        }
    }

    /// A letter without its accent counts as read. `≠` without its stroke does not.
    fn strip_mark(&mut self, mark: Unit, before: &[Unit]) -> Result<()> {
        self.meter.charge(prices::STRIPPED_MARK_FUEL)?;
        let is_on_letter = before.last().is_some_and(|base| base.value.is_alphabetic());
        if is_on_letter && combining_class(mark.value) != OVERLAY {
            return Ok(());
        }
        self.lose(&[mark], Removed)
    }

    /// An inserted space has the place of its neighbour, which is not lost with it.
    fn remove_visible(&mut self, units: &[Unit]) -> Result<()> {
        let mut visible = units.iter().filter(|unit| !unit.value.is_whitespace());
        visible.try_for_each(|unit| self.lose(&[*unit], Removed))
    }

    /// The canonical ordering of Unicode's annex 15. The places stay in the order of the prompt.
    fn order_marks(&self, text: &mut [Unit]) -> Result<()> {
        self.meter.charge(prices::COMBINING_CLASS_FUEL * text.len())?;
        for marks in text.split_mut(|unit| combining_class(unit.value) == 0) {
            if marks.len() > 1 {
                // Each mark is copied out and back, and compared about log n times. The real number of
                // comparisons could change with the compiler.
                let steps = marks.len() * (2 + marks.len().ilog2() as usize);
                self.meter.charge(prices::MARK_SORT_STEP_FUEL * steps)?;
                let mut order = Buffer::<_, 12>::with_capacity(self.meter, marks.len())?;
                for (mark, at) in marks.iter().zip(0_u32..) {
                    order.push((combining_class(mark.value), at, mark.value))?;
                }
                // The position is part of the key, so marks of one class keep their order.
                order.sort_unstable();
                marks.iter_mut().zip(order.iter()).for_each(|(mark, sorted)| mark.value = sorted.2);
            }
        }
        Ok(())
    }

    /// The canonical composition of annex 15, except that a caller's mark cannot change the template's
    /// text: U+0338 would turn the `>` of a control token into `≯`.
    fn compose(&self, text: &[Unit], out: &mut Units<'_>) -> Result<()> {
        let mut starter = None::<usize>;
        let mut last_class = 0;
        for &unit in text {
            self.meter.charge(character_fuel(unit.value))?;
            let class = combining_class(unit.value);
            if let Some(at) = starter
                && !unit.value.is_ascii()
                && (at + 1 == out.len() || last_class < class)
                && let Some(value) = unicode::compose(out[at].value, unit.value)
                && (self.is_own(unit) || !self.is_own(out[at]))
            {
                out[at] = Unit { value, start: out[at].start, end: unit.end };
                continue;
            }
            if class == 0 {
                starter = Some(out.len());
            }
            last_class = class;
            out.push(unit)?;
        }
        Ok(())
    }

    /// As in `tokenizers`, a grapheme of up to five bytes is replaced as a whole if the table has a prefix
    /// of it. Otherwise each character is looked up by itself.
    fn map_graphemes(
        &mut self,
        map: [ImageTable; 2],
        mut text: &[Unit],
        out: &mut Units<'_>,
    ) -> Result<()> {
        self.meter
            .charge(prices::GRAPHEME_TEXT_FUEL + prices::GRAPHEME_CHARACTER_FUEL * text.len())?;
        let plain: String = text.iter().map(|unit| unit.value).collect();
        for grapheme in plain.graphemes(true) {
            let units;
            (units, text) = text.split_at(grapheme.chars().count());
            if units.len() > 1 && grapheme.len() < 6 && self.replace_mapped(map, units, out)? {
                continue;
            }
            for &unit in units {
                if !self.replace_mapped(map, &[unit], out)? {
                    out.push(unit)?;
                }
            }
        }
        Ok(())
    }

    /// Appends the replacement for the shortest prefix that has one, and says whether there was any. The
    /// trie has the format of the library Darts-clone.
    fn replace_mapped(
        &mut self,
        [trie, texts]: [ImageTable; 2],
        key: &[Unit],
        out: &mut Units<'_>,
    ) -> Result<bool> {
        let trie = trie.numbers(self.image);
        // The table was copied from the file without a check, so any index in it can be wrong.
        let read = |at: usize| {
            if at < trie.len() { Ok(trie.at(at) as usize) } else { Err(TextError::Failed) }
        };
        let offset = |entry: usize| (entry >> 10) << if entry & 0x200 == 0 { 0 } else { 8 };
        let mut node = offset(read(0)?);
        let mut entry = 0;
        for (at, unit) in key.iter().enumerate() {
            for &byte in unit.value.encode_utf8(&mut [0; 4]).as_bytes() {
                entry = read(node ^ usize::from(byte))?;
                if byte == 0 || entry & 0x8000_00ff != usize::from(byte) {
                    return Ok(false);
                }
                node ^= usize::from(byte) ^ offset(entry);
            }
            if entry & 0x100 != 0 {
                let rest = texts.bytes(self.image).get(read(node)? & 0x7fff_ffff..);
                let bytes = rest.and_then(|rest| rest.split(|byte| *byte == 0).next());
                self.meter.charge(
                    prices::REPLACEMENT_FUEL
                        + prices::REPLACEMENT_BYTE_FUEL * bytes.map_or(0, <[u8]>::len),
                )?;
                let new =
                    bytes.and_then(|bytes| str::from_utf8(bytes).ok()).ok_or(TextError::Failed)?;
                match new {
                    "" => self.lose(key, Removed)?,
                    " " => self.remove_visible(key)?,
                    _ => self.remove_visible(&key[at + 1..])?,
                }
                out.write_for(new, Unit { end: unit.end, ..key[0] })?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn split(&mut self, split: &Split, text: &[Unit]) -> Result<Ranges<'a>> {
        let matches = self.find(&split.pattern, text)?;
        let mut words = Ranges::new(self.meter);
        let mut start = 0;
        let mut follows_delimiter = false;
        // The parts of the text take turns: one between matches, which may be empty, and then a match.
        let ends = matches.as_flattened();
        let mut part = 0;
        while part <= ends.len() {
            self.meter.charge(prices::SPLIT_PART_FUEL)?;
            let end = if part < ends.len() { ends[part] } else { narrow(text.len()) };
            let is_delimiter = (part % 2 == 1) != split.invert;
            part += 1;
            if start == end {
                continue;
            }
            let continues = match split.behavior {
                Behavior::Removed | Behavior::Isolated => false,
                Behavior::MergedWithPrevious => is_delimiter && !follows_delimiter,
                Behavior::MergedWithNext => !is_delimiter && follows_delimiter,
                Behavior::Contiguous => is_delimiter == follows_delimiter,
            };
            match words.last_mut() {
                Some(word) if continues => word[1] = end,
                _ if is_delimiter && split.behavior == Behavior::Removed => {
                    self.remove_visible(&text[start as usize..end as usize])?;
                }
                _ => words.push([start, end])?,
            }
            start = end;
            follows_delimiter = is_delimiter;
        }
        Ok(words)
    }
}
