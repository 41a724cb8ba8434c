//! Hashes every code point of each Unicode table that the library takes from another crate.

use std::collections::BTreeSet;

use palisade_text::fuzz::PROPERTIES;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};
use sha2::{Digest as _, Sha256};
use unicode_categories::UnicodeCategories as _;
use unicode_normalization_alignments::char as unicode;
use unicode_segmentation::UnicodeSegmentation as _;

/// With a character between each two of these, the graphemes tell its class in Unicode's annex 29.
const NEIGHBOURS: [&str; 8] =
    ["\u{1100}", "", "\u{1161}", "\u{11a8}🙂\u{200d}", "\u{200d}🙂क", "क\u{94d}", "क", "\u{301}"];

pub(crate) fn digest() -> String {
    let mut hasher = Sha256::new();
    let mut facts = String::new();
    let mut text = String::new();
    let mut firsts = BTreeSet::new();
    let mut seconds = BTreeSet::new();
    for one in '\0'..=char::MAX {
        facts.clear();
        unicode::decompose_canonical(one, |part| facts.push(part));
        if facts.len() != one.len_utf8() {
            firsts.extend(facts.chars().chain([one]));
            seconds.extend(facts.chars().skip(1));
        }
        unicode::decompose_compatible(one, |part| facts.push(part));
        let mut cases = ClassUnicode::new([ClassUnicodeRange::new(one, one)]);
        cases.case_fold_simple();
        write_class(&cases, &mut facts);
        text.clear();
        for neighbour in &NEIGHBOURS {
            text.push_str(neighbour);
            text.push(one);
        }
        facts.extend(text.graphemes(true).map(|part| char::from(part.len().to_le_bytes()[0])));
        hasher.update(&facts);
        hasher.update([
            unicode::canonical_combining_class(one),
            unicode::is_combining_mark(one).into(),
            one.is_other().into(),
            one.is_punctuation().into(),
            one.is_mark_nonspacing().into(),
            regex_syntax::is_word_character(one).into(),
        ]);
    }
    for first in firsts {
        facts.extend(seconds.iter().map(|second| unicode::compose(first, *second).unwrap_or('\0')));
    }
    let properties = PROPERTIES.iter().map(|name| format!(r"\p{{{name}}}"));
    for pattern in properties.chain([r"\d", r"\s", r"\w"].map(str::to_owned)) {
        match regex_syntax::parse(&pattern).expect("a known property").kind() {
            HirKind::Class(Class::Unicode(class)) => write_class(class, &mut facts),
            _ => unreachable!("{pattern} is a class"),
        }
    }
    hex::encode(hasher.chain_update(facts).finalize())
}

fn write_class(class: &ClassUnicode, out: &mut String) {
    class.iter().for_each(|range| out.extend([range.start(), range.end()]));
}
