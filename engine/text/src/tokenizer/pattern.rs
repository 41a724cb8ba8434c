//! [`Pattern`]: a regular expression that the loader compiles, and whose every step costs fuel.
//!
//! It is matched by backtracking. That is linear for the published patterns, and runs out of fuel for a
//! hostile one. The only lookaround is a negative lookahead of one class, as in GPT-2's `\s+(?!\S)`.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look, Repetition};
use serde::{Deserialize, Serialize};
use unicode_categories::UnicodeCategories as _;

use super::{Encoding, Unit};
use crate::image::ImageTable;
use crate::meter::{Buffer, Result};
use crate::{narrow, prices};

/// What `\p{..}` may name. The conformance digest covers exactly these.
pub const PROPERTIES: &[&str] = &[
    "L", "Lu", "Ll", "Lt", "Lm", "Lo", "M", "Mn", "Mc", "Me", "N", "Nd", "Nl", "No", "P", "S", "Z",
    "Zs", "C", "Cc", "Cf", "Han", "Hangul", "Hiragana", "Katakana", "Latin", "Thai",
];
const PATTERN_BYTES_MAX: usize = 2048;
const INSTRUCTIONS_MAX: usize = 512;
/// Bounds the recursion with which a pattern is checked and compiled.
const NESTING_MAX: u32 = 32;
/// The parser has no lookahead, so it gets groups whose names begin with this.
const LOOKAHEAD: &str = "lookahead";

/// Starts and ends within a text.
pub(super) type Ranges<'a> = Buffer<'a, [u32; 2], 8>;

/// A text matches when the program runs past its last instruction. No match is empty.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Pattern(pub(super) Vec<Instruction>);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Instruction {
    Char(char),
    /// The sorted code points at which membership changes.
    Class(ImageTable),
    Whitespace,
    Punctuation,
    Numeric,
    NotBefore(ImageTable),
    Start,
    End,
    /// Continues with the next instruction, and with this one if that fails.
    Fork(u32),
    Jump(u32),
}

impl Pattern {
    pub(super) fn compile(source: &str, image: &mut Vec<u8>) -> Result<Self, String> {
        let compiled = parse(source).and_then(|tree| {
            let mut pattern = Self(Vec::new());
            pattern.add(&tree, image).map(|()| pattern)
        });
        compiled.map_err(|part| format!("{part} is not supported in the pattern {source}"))
    }

    fn add(&mut self, tree: &Hir, image: &mut Vec<u8>) -> Result<(), &'static str> {
        match tree.kind() {
            HirKind::Empty => {}
            HirKind::Literal(text) => {
                self.0.extend(String::from_utf8_lossy(&text.0).chars().map(Instruction::Char));
            }
            HirKind::Class(Class::Unicode(class)) => {
                self.0.push(Instruction::Class(write_class(class, image)));
            }
            HirKind::Look(Look::Start) => self.0.push(Instruction::Start),
            HirKind::Look(Look::End) => self.0.push(Instruction::End),
            HirKind::Class(_) | HirKind::Look(_) => return Err("a class or boundary"),
            HirKind::Capture(group) => match (is_lookahead(tree), group.sub.kind()) {
                (false, _) => self.add(&group.sub, image)?,
                (true, HirKind::Class(Class::Unicode(class))) => {
                    self.0.push(Instruction::NotBefore(write_class(class, image)));
                }
                (true, _) => return Err("a lookahead of anything but one class"),
            },
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.add(part, image))?,
            HirKind::Alternation(branches) => {
                let mut jumps = Vec::new();
                for branch in &branches[..branches.len() - 1] {
                    let fork = self.placeholder();
                    self.add(branch, image)?;
                    jumps.push(self.placeholder());
                    self.0[fork] = Instruction::Fork(narrow(self.0.len()));
                }
                self.add(&branches[branches.len() - 1], image)?;
                for jump in jumps {
                    self.0[jump] = Instruction::Jump(narrow(self.0.len()));
                }
            }
            HirKind::Repetition(repetition) => self.add_repetition(repetition, image)?,
        }
        // Checked after every part, so that `a{1000000}` is refused before it is written out.
        if self.0.len() > INSTRUCTIONS_MAX { Err("this length") } else { Ok(()) }
    }

    fn add_repetition(
        &mut self,
        repetition: &Repetition,
        image: &mut Vec<u8>,
    ) -> Result<(), &'static str> {
        let Repetition { min, max, greedy, sub } = repetition;
        // The parser reads the possessive `a++` as a repetition of a repetition.
        if !greedy || matches!(sub.kind(), HirKind::Repetition(_)) || can_be_empty(sub) {
            return Err("a lazy, possessive or empty repetition");
        }
        (0..*min).try_for_each(|_| self.add(sub, image))?;
        let mut forks = Vec::new();
        for _ in *min..max.unwrap_or(min + 1) {
            forks.push(self.placeholder());
            self.add(sub, image)?;
        }
        if max.is_none() {
            self.0.push(Instruction::Jump(narrow(forks[0])));
        }
        for fork in forks {
            self.0[fork] = Instruction::Fork(narrow(self.0.len()));
        }
        Ok(())
    }

    fn placeholder(&mut self) -> usize {
        self.0.push(Instruction::End);
        self.0.len() - 1
    }
}

fn parse(source: &str) -> Result<Hir, &'static str> {
    if source.len() > PATTERN_BYTES_MAX || source.contains(LOOKAHEAD) {
        return Err("this length or name");
    }
    for rest in source.replace(r"\\", "").replace(r"\P", r"\p").split(r"\p").skip(1) {
        let name = rest.strip_prefix('{').and_then(|rest| rest.split('}').next());
        if !name.is_some_and(|name| PROPERTIES.contains(&name)) {
            return Err("a Unicode property");
        }
    }
    let count = source.matches("(?!").count();
    let named = (0..count).fold(source.to_owned(), |source, at| {
        source.replacen("(?!", &format!("(?P<{LOOKAHEAD}{at}>"), 1)
    });
    let tree = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&named).ok();
    // The count differs if those characters were escaped or in a class.
    let tree = tree.filter(|tree| lookaheads(tree) == count).ok_or("some syntax")?;
    // `find` continues at the end of a match, and would not get past an empty one.
    if can_be_empty(&tree) { Err("an empty match") } else { Ok(tree) }
}

fn is_lookahead(tree: &Hir) -> bool {
    let HirKind::Capture(group) = tree.kind() else { return false };
    group.name.as_ref().is_some_and(|name| name.starts_with(LOOKAHEAD))
}

fn lookaheads(tree: &Hir) -> usize {
    usize::from(is_lookahead(tree)) + tree.kind().subs().iter().map(lookaheads).sum::<usize>()
}

fn can_be_empty(tree: &Hir) -> bool {
    match tree.kind() {
        HirKind::Literal(_) | HirKind::Class(_) => false,
        HirKind::Repetition(Repetition { min: 0, .. }) => true,
        HirKind::Alternation(branches) => branches.iter().any(can_be_empty),
        kind => is_lookahead(tree) || kind.subs().iter().all(can_be_empty),
    }
}

fn write_class(class: &ClassUnicode, image: &mut Vec<u8>) -> ImageTable {
    let bounds = class.iter().map(|range| [range.start().into(), u32::from(range.end()) + 1]);
    ImageTable::write_numbers(image, Vec::from_iter(bounds).as_flattened())
}

impl<'a> Encoding<'a> {
    /// The leftmost matches that do not overlap.
    pub(super) fn find(&self, pattern: &Pattern, text: &[Unit]) -> Result<Ranges<'a>> {
        let mut found = Ranges::new(self.meter);
        let mut forks = Ranges::new(self.meter);
        let program = &pattern.0[..];
        let mut start = 0;
        let mut at = 0;
        let mut next = 0;
        while start < text.len() {
            self.meter.charge(prices::INSTRUCTION_FUEL)?;
            if next == program.len() {
                found.push([narrow(start), narrow(at)])?;
                forks.truncate(0);
                start = at;
                next = 0;
                continue;
            }
            next += 1;
            let succeeds = match program[next - 1] {
                Instruction::Fork(other) => {
                    forks.push([other, narrow(at)])?;
                    continue;
                }
                Instruction::Jump(target) => {
                    next = target as usize;
                    continue;
                }
                Instruction::Start => at == 0,
                Instruction::End => at == text.len(),
                test @ Instruction::NotBefore(_) => {
                    at == text.len() || !self.accepts(test, text[at].value)?
                }
                test => {
                    at += 1;
                    at <= text.len() && self.accepts(test, text[at - 1].value)?
                }
            };
            if succeeds {
                continue;
            }
            if let Some([other, position]) = forks.pop() {
                next = other as usize;
                at = position as usize;
            } else {
                start += 1;
                next = 0;
                at = start;
            }
        }
        Ok(found)
    }

    fn accepts(&self, test: Instruction, value: char) -> Result<bool> {
        Ok(match test {
            Instruction::Char(expected) => value == expected,
            Instruction::Whitespace => value.is_whitespace(),
            Instruction::Punctuation if value.is_ascii() => value.is_ascii_punctuation(),
            Instruction::Punctuation => {
                self.meter.charge(prices::PUNCTUATION_TEST_FUEL)?;
                value.is_punctuation()
            }
            Instruction::Numeric => {
                self.meter.charge(prices::NUMERIC_TEST_FUEL)?;
                value.is_numeric()
            }
            Instruction::Class(table) | Instruction::NotBefore(table) => {
                self.meter.charge(prices::CLASS_TEST_FUEL)?;
                let bounds = table.numbers(self.image);
                // After an odd number of bounds, a character is inside the class.
                bounds.first_above(0, bounds.len(), value.into()) % 2 == 1
            }
            _ => false,
        })
    }
}
