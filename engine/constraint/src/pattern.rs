//! [`Pattern`]: a regular expression, in the syntax on which JavaScript, Python and Rust agree.

mod class;
#[cfg(test)]
mod tests;

use regex_syntax::ast::parse::ParserBuilder;
use regex_syntax::ast::{AssertionKind, Ast, GroupKind, RepetitionKind, RepetitionRange, Span};
use regex_syntax::hir::ClassUnicode;
use regex_syntax::utf8::Utf8Sequences;

use self::class::{Class, characters};
use crate::budget::ConstraintBudget;
use crate::error::{ConstraintError, Result};
use crate::nfa::{Count, Nfa, NodeId};
use crate::prices;

const NESTING_MAX: u32 = 48;

const JSON_ESCAPES: [(char, &str); 7] = [
    ('"', r#"\""#),
    ('\\', r"\\"),
    ('\u{8}', r"\b"),
    ('\u{c}', r"\f"),
    ('\n', r"\n"),
    ('\r', r"\r"),
    ('\t', r"\t"),
];

pub(crate) enum Pattern {
    Character(ClassUnicode),
    Sequence(Vec<Pattern>),
    AnyOf(Vec<Pattern>),
    Repeat(Box<Pattern>, Count),
}

/// How characters become bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain,
    /// Without `\u` escapes, and so without lone surrogates.
    JsonString,
}

/// What is before or after a part of an expression.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    OtherPart,
    Nothing,
    AnyText,
}

pub(crate) fn any_character(count: Count) -> Pattern {
    Pattern::Repeat(Box::new(Pattern::Character(characters(&[('\0', char::MAX)]))), count)
}

impl Pattern {
    /// Texts that the expression matches from start to end.
    pub(crate) fn whole(source: &str, budget: &ConstraintBudget) -> Result<Self> {
        Self::parse(source, Side::Nothing, budget)
    }

    /// Texts that contain a match, which is what `pattern` means in a schema.
    pub(crate) fn anywhere(source: &str, budget: &ConstraintBudget) -> Result<Self> {
        Self::parse(source, Side::AnyText, budget)
    }

    pub(crate) fn write(&self, nfa: &mut Nfa, encoding: Encoding, next: NodeId) -> Result<NodeId> {
        nfa.budget.work(prices::PATTERN_PART_STEPS)?;
        match self {
            Self::Character(class) => write_character(nfa, class.clone(), encoding, next),
            Self::Sequence(parts) => {
                parts.iter().try_rfold(next, |next, part| part.write(nfa, encoding, next))
            }
            Self::AnyOf(parts) => nfa.any_of(parts, |nfa, part| part.write(nfa, encoding, next)),
            Self::Repeat(part, count) => {
                nfa.repeat(*count, next, |nfa, next| part.write(nfa, encoding, next))
            }
        }
    }

    fn parse(source: &str, side: Side, budget: &ConstraintBudget) -> Result<Self> {
        budget.allocate(prices::PATTERN_BYTE_MEMORY * source.len())?;
        // Each member of a class is merged with all earlier ones.
        budget.work(source.len().saturating_pow(2))?;
        let parsed = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(source);
        let ast = parsed.map_err(|error| ConstraintError::Regex(error.kind().to_string()))?;
        Self::translate(source, &ast, [side; 2]).map_err(|span| {
            ConstraintError::Regex(format!("write it without `{:.100}`", text_at(source, &span)))
        })
    }

    /// The error is the part that is not supported.
    fn translate(source: &str, ast: &Ast, mut sides: [Side; 2]) -> Result<Self, Span> {
        let core = match ast {
            // Which other letters a name may have depends on the compiler's version of Unicode.
            Ast::Group(group) if matches!(&group.kind, GroupKind::CaptureName { name, .. } if !name.name.is_ascii()) =>
            {
                return Err(group.span);
            }
            Ast::Group(group) if group.flags().is_none_or(|flags| flags.items.is_empty()) => {
                return Self::translate(source, &group.ast, sides);
            }
            Ast::Alternation(all) => {
                let parts = all.asts.iter().map(|part| Self::translate(source, part, sides));
                return parts.collect::<Result<_, _>>().map(Self::AnyOf);
            }
            Ast::Concat(all) => {
                let parts = all.asts.iter().enumerate().map(|(at, part)| {
                    let before = if at == 0 { sides[0] } else { Side::OtherPart };
                    let after = if at + 1 == all.asts.len() { sides[1] } else { Side::OtherPart };
                    Self::translate(source, part, [before, after])
                });
                return parts.collect::<Result<_, _>>().map(Self::Sequence);
            }
            Ast::Empty(_) => None,
            Ast::Assertion(anchor) => {
                match anchor.kind {
                    AssertionKind::StartLine if sides[0] != Side::OtherPart => {
                        sides[0] = Side::Nothing
                    }
                    AssertionKind::EndLine if sides[1] != Side::OtherPart => {
                        sides[1] = Side::Nothing
                    }
                    _ => return Err(anchor.span),
                }
                None
            }
            // In Python, `a*+` is possessive and `a{1, 2}` is literal text.
            Ast::Repetition(repeated)
                if !matches!(*repeated.ast, Ast::Repetition(_))
                    && !text_at(source, &repeated.op.span).contains(char::is_whitespace) =>
            {
                let part = Self::translate(source, &repeated.ast, [Side::OtherPart; 2])?;
                Some(Self::Repeat(Box::new(part), count_of(&repeated.op.kind)))
            }
            _ => Some(Self::Character(Class::of(source, ast).ok_or(*ast.span())?.certain)),
        };
        let [before, after] =
            sides.map(|side| (side == Side::AnyText).then(|| any_character(Count::ANY)));
        Ok(Self::Sequence([before, core, after].into_iter().flatten().collect()))
    }
}

fn text_at<'a>(source: &'a str, span: &Span) -> &'a str {
    &source[span.start.offset..span.end.offset]
}

fn count_of(kind: &RepetitionKind) -> Count {
    let (min, max) = match *kind {
        RepetitionKind::ZeroOrOne => (0, Some(1)),
        RepetitionKind::ZeroOrMore => (0, None),
        RepetitionKind::OneOrMore => (1, None),
        RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, Some(count)),
        RepetitionKind::Range(RepetitionRange::AtLeast(min)) => (min, None),
        RepetitionKind::Range(RepetitionRange::Bounded(min, max)) => (min, Some(max)),
    };
    Count { min: min as usize, max: max.map(|max| max as usize) }
}

fn write_character(
    nfa: &mut Nfa,
    mut class: ClassUnicode,
    encoding: Encoding,
    next: NodeId,
) -> Result<NodeId> {
    let mut starts = Vec::new();
    if encoding == Encoding::JsonString {
        for (character, escape) in JSON_ESCAPES {
            if class.iter().any(|range| (range.start()..=range.end()).contains(&character)) {
                starts.push(nfa.literal(escape, next)?);
            }
        }
        class.difference(&characters(&[('\0', '\u{1f}'), ('"', '"'), ('\\', '\\')]));
    }
    for sequence in class.iter().flat_map(|range| Utf8Sequences::new(range.start(), range.end())) {
        let mut bytes = sequence.as_slice().iter();
        starts.push(bytes.try_rfold(next, |next, byte| nfa.range(byte.start, byte.end, next))?);
    }
    nfa.fork(starts)
}
