//! Parsing and formatting of amounts of money for the CLI and the explorer.
//!
//! PAL is the chain's currency, and upal (micro-PAL) its smallest unit: 1 PAL = 1,000,000 upal.

use palisade_protocol::units::UPAL_PER_PAL;

/// Decimal places of an amount in PAL.
const DECIMALS: usize = 6;

/// Formats an amount in PAL without trailing zeros, such as `1.5 PAL`.
pub fn format_pal(upal: u64) -> String {
    let whole = upal / UPAL_PER_PAL;
    let rest = upal % UPAL_PER_PAL;
    if rest == 0 {
        return format!("{whole} PAL");
    }
    let digits = format!("{rest:0DECIMALS$}");
    format!("{whole}.{} PAL", digits.trim_end_matches('0'))
}

/// Formats a rate in basis points, such as `2.5 %`.
pub fn format_rate(bps: u16) -> String {
    format!("{} %", f64::from(bps) / 100.0)
}

/// Parses an amount such as `12`, `12 PAL`, `1.5PAL` or `100upal`. A number without a unit is in
/// PAL. The result is in upal.
pub fn parse_amount(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let lower = text.to_ascii_lowercase();
    let invalid = |advice| format!("{text:?} is not an amount: {advice}");
    if let Some(upal) = lower.strip_suffix("upal") {
        return upal.trim().parse().map_err(|_| invalid("upal are whole numbers, as in 1500upal"));
    }
    let number = lower.strip_suffix("pal").unwrap_or(&lower).trim();
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || (number.contains('.') && !is_digits(fraction)) {
        return Err(invalid("write 1.5PAL or 1500000upal"));
    }
    if fraction.len() > DECIMALS {
        return Err(invalid("PAL has at most six decimal places"));
    }
    let padded = format!("{fraction:0<DECIMALS$}");
    let amount = (|| {
        let whole: u64 = whole.parse().ok()?;
        whole.checked_mul(UPAL_PER_PAL)?.checked_add(padded.parse().ok()?)
    })();
    amount.ok_or_else(|| format!("{text:?} is too large"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_parsed_and_formatted() {
        assert_eq!(parse_amount("1.5PAL"), Ok(1_500_000));
        assert_eq!(parse_amount("10 pal"), Ok(10_000_000));
        assert_eq!(parse_amount("7upal"), Ok(7));
        assert_eq!(parse_amount("3"), Ok(3_000_000));
        for bad in ["", "x", "1.", ".5", "1.0000001", "-1", "1e3", "99999999999999999999"] {
            assert!(parse_amount(bad).is_err(), "{bad}");
        }
        assert_eq!(format_pal(1_500_000), "1.5 PAL");
        assert_eq!(format_pal(7_000_000), "7 PAL");
        assert_eq!(format_pal(1), "0.000001 PAL");
    }
}
