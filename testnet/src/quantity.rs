//! Parses the amounts in manifests and command line arguments.

use palisade_protocol::units::{Amount, UPAL_PER_PAL};

/// Parses an amount such as `"5 PAL"`, `"5PAL"` or `"12 upal"`.
#[must_use]
pub(crate) fn amount(text: &str) -> Option<Amount> {
    let (number, unit) = split_unit(text)?;
    match unit {
        "PAL" => number.checked_mul(UPAL_PER_PAL).map(Amount),
        "upal" => Some(Amount(number)),
        _ => None,
    }
}

fn split_unit(text: &str) -> Option<(u64, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit())?;
    Some((text[..end].parse().ok()?, text[end..].trim()))
}
