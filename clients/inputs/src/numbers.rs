//! Numbers as people and spreadsheets write them.

use serde_json::Number;

use crate::DecimalMark;

/// Up to here, an `f64` has every whole number.
const WHOLE_MAX: f64 = 9_007_199_254_740_992.0;
/// They stand between thousands with either decimal mark.
const GROUP_MARKS: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '\u{2019}'];

/// What a text means with each decimal mark. `12` has one meaning with both, `1,5` has one only with
/// the comma, and `1,500` has two.
#[derive(PartialEq, Debug)]
pub(crate) struct Readings {
    pub(crate) point: Option<Number>,
    pub(crate) comma: Option<Number>,
}

impl Readings {
    pub(crate) fn of(text: &str) -> Self {
        if let Ok(whole) = text.parse::<i64>() {
            return Self { point: Some(whole.into()), comma: Some(whole.into()) };
        }
        // A point between thousands has three digits after it.
        let ends_in_fraction =
            text.rsplit_once('.').is_some_and(|(_, end)| end.len() != 3 && is_digits(end));
        let comma = if ends_in_fraction { None } else { read(text, DecimalMark::Comma) };
        Self { point: read(text, DecimalMark::Point), comma }
    }

    /// The mark that the writer of this number must have used.
    pub(crate) fn evidence(&self) -> Option<DecimalMark> {
        match (&self.point, &self.comma) {
            (Some(_), None) => Some(DecimalMark::Point),
            (None, Some(_)) => Some(DecimalMark::Comma),
            _ => None,
        }
    }
}

/// Reads digits with a decimal point and an exponent. `52000.0` becomes `52000`, so that a case is
/// the same request in every format.
pub(crate) fn plain(text: &str) -> Option<Number> {
    if let Ok(whole) = text.parse::<i64>() {
        return Some(whole.into());
    }
    let number: f64 = text.parse().ok()?;
    if number >= WHOLE_MAX
        && let Ok(whole) = text.parse::<u64>()
    {
        return Some(whole.into());
    }
    of_float(number)
}

/// A whole number loses its point. `None` unless it is finite.
pub(crate) fn of_float(number: f64) -> Option<Number> {
    #[expect(clippy::cast_possible_truncation, reason = "it is compared with the float")]
    let whole = number as i64;
    if whole as f64 == number && number.abs() < WHOLE_MAX {
        return Some(whole.into());
    }
    Number::from_f64(number)
}

pub(crate) fn read(text: &str, mark: DecimalMark) -> Option<Number> {
    let is_plain = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'.' | b'-');
    if mark == DecimalMark::Point && text.bytes().all(is_plain) {
        return plain(text);
    }
    let (decimal, thousands) = match mark {
        DecimalMark::Point => ('.', ','),
        DecimalMark::Comma => (',', '.'),
    };
    let (sign, unsigned) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(unsigned) => ("-", unsigned),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (mantissa, exponent) =
        unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
    let (whole, fraction) = match mantissa.split_once(decimal) {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (mantissa, None),
    };
    let is_whole = is_digits(whole) || (exponent.is_empty() && is_grouped(whole, thousands));
    if !is_whole || !fraction.is_none_or(is_digits) {
        return None;
    }
    let mut digits = String::with_capacity(text.len());
    digits.push_str(sign);
    digits.extend(whole.chars().filter(char::is_ascii_digit));
    digits.extend(fraction.into_iter().flat_map(|fraction| [".", fraction]));
    digits.push_str(exponent);
    plain(&digits)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether these are groups of three digits, or those of India, as in `12,34,567`.
fn is_grouped(whole: &str, thousands: char) -> bool {
    let mark = whole.chars().find(|c| !c.is_ascii_digit());
    let Some(mark) = mark.filter(|mark| *mark == thousands || GROUP_MARKS.contains(mark)) else {
        return false;
    };
    let has_groups_of = |size: usize| {
        let mut groups = whole.split(mark);
        let first = groups.next().unwrap_or_default();
        (1..=size).contains(&first.len())
            && !first.starts_with('0')
            && groups.next_back().is_some_and(|last| last.len() == 3 && is_digits(last))
            && groups.all(|group| group.len() == size && is_digits(group))
    };
    has_groups_of(3) || (mark == ',' && has_groups_of(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_a_reading_for_each_mark_that_fits() {
        for (text, point, comma) in [
            ("03", "3", "3"),
            ("+3", "3", "3"),
            ("\u{2212}3", "-3", "-3"),
            ("3.0", "3", ""),
            ("-0.0", "0", ""),
            (".5", "0.5", ""),
            ("0.125", "0.125", ""),
            ("0,125", "", "0.125"),
            ("52.000", "52", "52000"),
            ("1,234", "1234", "1.234"),
            ("1234,567", "", "1234.567"),
            ("1.234,5", "", "1234.5"),
            ("1,234.5", "1234.5", ""),
            ("1.234.567", "", "1234567"),
            ("12,34,567", "1234567", ""),
            ("1\u{a0}234,5", "", "1234.5"),
            ("1'234", "1234", "1234"),
            ("5.200E+04", "52000", ""),
            ("5,2e-1", "", "0.52"),
            ("18446744073709551615", "18446744073709551615", "18446744073709551615"),
        ] {
            let readings = Readings::of(text);
            let shown = [readings.point, readings.comma]
                .map(|number| number.map(|number| number.to_string()).unwrap_or_default());
            assert_eq!(shown, [point, comma], "{text}");
        }
    }

    #[test]
    fn other_texts_are_no_numbers() {
        for text in [
            "",
            "-",
            ".",
            ",",
            "--3",
            "+-3",
            "3-",
            "(3)",
            "1e",
            "e5",
            "1e999",
            "inf",
            "NaN",
            "0x10",
            "1_000",
            "12 34",
            "1,23,4",
            "1.2.3",
            "01.02.2027",
            "1 234.567,8",
            "25%",
            "$5",
            "10²",
        ] {
            assert_eq!(Readings::of(text), Readings { point: None, comma: None }, "{text}");
        }
    }
}
