//! [`Class`]: the characters that one part of a regular expression matches.

use regex_syntax::ast::{Ast, ClassPerl, ClassPerlKind, ClassSet, ClassSetItem};
use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use super::text_at;

type Ranges<'a> = &'a [(char, char)];

const NOT_ASCII: Ranges = &[('\u{80}', char::MAX)];
const OTHER_LINE_ENDS: Ranges = &[('\r', '\r'), ('\u{2028}', '\u{2029}')];
const OTHER_SPACES: Ranges = &[
    ('\u{1c}', '\u{1f}'),
    ('\u{85}', '\u{85}'),
    ('\u{a0}', '\u{a0}'),
    ('\u{1680}', '\u{1680}'),
    ('\u{2000}', '\u{200a}'),
    ('\u{2028}', '\u{2029}'),
    ('\u{202f}', '\u{202f}'),
    ('\u{205f}', '\u{205f}'),
    ('\u{3000}', '\u{3000}'),
    ('\u{feff}', '\u{feff}'),
];

/// Dialects disagree: `é` matches `\w` in Python and `\W` in JavaScript, so neither may generate it.
/// No Unicode table is used, because a new version of Unicode would change the automaton.
pub(super) struct Class {
    /// What matches in every dialect.
    pub(super) certain: ClassUnicode,
    /// At least all that matches in some dialect.
    possible: ClassUnicode,
}

pub(super) fn characters(ranges: Ranges) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|(first, last)| ClassUnicodeRange::new(*first, *last)))
}

impl Class {
    /// `None` if it is not a class that is supported.
    pub(super) fn of(source: &str, ast: &Ast) -> Option<Self> {
        match ast {
            Ast::Literal(one) => Some(Self::new(&[(one.c, one.c)], &[])),
            Ast::Dot(_) => Some(Self::new(&[('\n', '\n')], OTHER_LINE_ENDS).negated()),
            Ast::ClassPerl(class) => Some(Self::perl(class)),
            Ast::ClassBracketed(brackets) => {
                let ClassSet::Item(item) = &brackets.kind else { return None };
                let text = text_at(source, &brackets.span);
                // Each dialect reads these in its own way.
                if ["[]", "[^]", "[--", "[^--"].iter().any(|start| text.starts_with(start)) {
                    return None;
                }
                Self::item(item).map(|class| if brackets.negated { class.negated() } else { class })
            }
            _ => None,
        }
    }

    fn item(item: &ClassSetItem) -> Option<Self> {
        match item {
            ClassSetItem::Literal(one) => Some(Self::new(&[(one.c, one.c)], &[])),
            ClassSetItem::Range(range) => Some(Self::new(&[(range.start.c, range.end.c)], &[])),
            ClassSetItem::Perl(class) => Some(Self::perl(class)),
            ClassSetItem::Union(union) => {
                union.items.iter().try_fold(Self::new(&[], &[]), |mut all, item| {
                    let one = Self::item(item)?;
                    all.certain.union(&one.certain);
                    all.possible.union(&one.possible);
                    Some(all)
                })
            }
            _ => None,
        }
    }

    fn perl(class: &ClassPerl) -> Self {
        let positive = match class.kind {
            ClassPerlKind::Digit => Self::new(&[('0', '9')], NOT_ASCII),
            ClassPerlKind::Space => Self::new(&[('\t', '\r'), (' ', ' ')], OTHER_SPACES),
            ClassPerlKind::Word => {
                Self::new(&[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')], NOT_ASCII)
            }
        };
        if class.negated { positive.negated() } else { positive }
    }

    fn new(certain: Ranges, disputed: Ranges) -> Self {
        Self { certain: characters(certain), possible: characters(&[certain, disputed].concat()) }
    }

    fn negated(self) -> Self {
        let [certain, possible] = [self.possible, self.certain].map(|class| {
            let mut rest = characters(&[('\0', char::MAX)]);
            rest.difference(&class);
            rest
        });
        Self { certain, possible }
    }
}
