//! Which spellings of a name, a category, a boolean or a gap mean the same.

use unicode_normalization::UnicodeNormalization as _;

use crate::record::trim;

/// What pandas, R, SQL and Python write for a missing value. A dash is not among them, because
/// accountants write it for zero, and neither is `#N/A`, which is a lookup that has failed.
const GAPS: [&str; 11] =
    ["", "NA", "N/A", "n/a", "NaN", "nan", "NULL", "null", "None", "<NA>", "\\N"];
/// With the words of Excel in German, French, Spanish, Italian, Dutch and Portuguese.
const TRUE: [&str; 11] =
    ["true", "t", "yes", "y", "ja", "wahr", "vrai", "verdadero", "vero", "waar", "verdadeiro"];
const FALSE: [&str; 9] = ["false", "f", "no", "n", "nein", "falsch", "faux", "falso", "onwaar"];
const TOTALS: [&str; 9] = [
    "total",
    "totals",
    "subtotal",
    "grand total",
    "sum",
    "summe",
    "gesamt",
    "gesamtergebnis",
    "totale",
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
    is_among(trim(text).trim_end_matches(':'), &TOTALS)
}

fn is_among(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}
