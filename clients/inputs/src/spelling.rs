//! Which spellings of a name, a category, a boolean or a gap mean the same.

use unicode_normalization::UnicodeNormalization as _;

use crate::record::{Cell, Record, trim};

/// What pandas, R, SQL and Python write for a missing value. A dash is not among them, because
/// accountants write it for zero, and neither is `#N/A`, which is a lookup that has failed.
const GAPS: [&str; 11] =
    ["", "NA", "N/A", "n/a", "NaN", "nan", "NULL", "null", "None", "<NA>", "\\N"];
/// With the words of Excel in German, French, Spanish, Italian, Dutch and Portuguese.
const TRUE: [&str; 11] =
    ["true", "t", "yes", "y", "ja", "wahr", "vrai", "verdadero", "vero", "waar", "verdadeiro"];
const FALSE: [&str; 9] = ["false", "f", "no", "n", "nein", "falsch", "faux", "falso", "onwaar"];
/// As [`fold`] writes them. `Suma` and `Soma` are left out, because they are also names.
const TOTALS: &[&str] = &[
    "total",
    "totals",
    "subtotal",
    "sub total",
    "sub-total",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "zwischensumme",
    "insgesamt",
    "ergebnis",
    "gesamtergebnis",
    "total général",
    "sous-total",
    "somme",
    "total general",
    "total geral",
    "totale",
    "totale complessivo",
    "totaal",
    "eindtotaal",
    "totalt",
    "summa",
    "razem",
    "celkem",
    "toplam",
    "итого",
    "итог",
    "общий итог",
    "合计",
    "总计",
    "合計",
    "総計",
    "합계",
];

/// The same for texts that differ only in letter case, in spaces, or in how Unicode encodes them.
pub(crate) fn fold(text: &str) -> String {
    // Upper case comes first, so that `ß` meets `SS`.
    let lower = trim(text).nfkc().flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    let folded: String = lower.nfc().map(|c| if c == '\u{2019}' { '\'' } else { c }).collect();
    Vec::from_iter(folded.split_whitespace()).join(" ")
}

/// As [`fold`], and `Late Payments` is `late_payments`.
pub(crate) fn fold_name(name: &str) -> String {
    fold(name).replace(' ', "_")
}

/// Whether two texts differ at most in whether their accents are characters of their own.
pub(crate) fn is_equivalent(one: &str, other: &str) -> bool {
    one.nfc().eq(other.nfc())
}

pub(crate) fn is_gap(text: &str) -> bool {
    !text.starts_with(|c: char| c.is_ascii_digit()) && GAPS.contains(&text)
}

pub(crate) fn truth(text: &str) -> Option<bool> {
    if is_among(text, &TRUE) { Some(true) } else { is_among(text, &FALSE).then_some(false) }
}

/// Whether this is what a spreadsheet has at the start of the row with its sums.
pub(crate) fn is_total(text: &str) -> bool {
    // A case number is not worth folding.
    !has_digit(text) && TOTALS.contains(&fold(text).trim_matches([':', '*', ' ']))
}

/// Whether this names some sums, as `Total (31 rows)` and `North Total` do. So might a company, which is
/// why the row must show another sign.
pub(crate) fn mentions_total(text: &str) -> bool {
    let words = [text.split_once(' ').map(|it| it.0), text.rsplit_once(' ').map(|it| it.1)];
    // `Sum` is also a surname.
    words.into_iter().flatten().any(|word| !word.eq_ignore_ascii_case("sum") && is_total(word))
}

pub(crate) fn has_digit(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_digit())
}

/// Whether this is the reference of a row of sums, which leaves empty what cannot be added up.
pub(crate) fn is_reference_of_total(reference: &str, row: &Record) -> bool {
    is_total(reference) || (mentions_total(reference) && row.cells().any(Cell::is_blank))
}

fn is_among(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}
