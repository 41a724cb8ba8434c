//! Numbers within a [`Range`], written digit by digit.

use crate::error::Result;
use crate::nfa::{Count, Nfa, NodeId};

const WHOLE_DIGITS: u32 = 19;
const DECIMALS: u32 = 15;
const ONE: i128 = 10_i128.pow(DECIMALS);
const LARGEST: i128 = 10_i128.pow(WHOLE_DIGITS + DECIMALS) - 1;

/// Inclusive bounds. An exclusive one is replaced by the next float, so a number stays inside when its
/// reader rounds it.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Range {
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Default for Range {
    fn default() -> Self {
        Self { min: f64::MIN, max: f64::MAX }
    }
}

/// From 2^53 on, a float may stand for an integer that was rounded.
pub(super) fn is_exact(number: f64) -> bool {
    number.abs() < 9_007_199_254_740_992.0
}

/// A lower bound that is not below the one that was written, however that was rounded.
pub(super) fn safe_minimum(bound: f64) -> f64 {
    if is_exact(bound) { bound } else { bound.next_up() }
}

impl Range {
    pub(super) fn and(self, other: Self) -> Self {
        Self { min: self.min.max(other.min), max: self.max.min(other.max) }
    }

    /// Whether it has a number with few enough digits.
    pub(super) fn is_writable(self) -> bool {
        let (min, max) = self.in_units();
        min <= max
    }

    pub(super) fn write_integer(self, nfa: &mut Nfa, next: NodeId) -> Result<NodeId> {
        let (min, max) = self.in_units();
        signed(nfa, -(-min).div_euclid(ONE), max.div_euclid(ONE), 0, next)
    }

    pub(super) fn write_number(self, nfa: &mut Nfa, mut next: NodeId) -> Result<NodeId> {
        if self == Self::default() {
            // An exponent of two digits cannot overflow.
            let digits =
                nfa.repeat(Count::between(1, 2), next, |nfa, next| nfa.range(b'0', b'9', next))?;
            let exponent = nfa.any_of(["e", "e+", "e-"], |nfa, sign| nfa.literal(sign, digits))?;
            next = nfa.fork(vec![exponent, next])?;
        }
        let (min, max) = self.in_units();
        signed(nfa, min, max, DECIMALS as usize, next)
    }

    /// In units of the last decimal, rounded inwards.
    fn in_units(self) -> (i128, i128) {
        (round_up(self.min).max(-LARGEST), (-round_up(-self.max)).min(LARGEST))
    }
}

/// Starts from the shortest decimal form, because the float 0.1 is more than a tenth.
fn round_up(number: f64) -> i128 {
    let text = number.clamp(-1e20, 1e20).to_string();
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let width = DECIMALS as usize;
    let units: i128 =
        format!("{whole}{fraction:0<width$.width$}").parse().expect("at most 36 digits");
    units + i128::from(number > 0.0 && fraction.len() > width)
}

fn signed(nfa: &mut Nfa, min: i128, max: i128, decimals: usize, next: NodeId) -> Result<NodeId> {
    // For each number of digits that are left, the node from which they may be any.
    let mut free = vec![next];
    for left in 1..=decimals + WHOLE_DIGITS as usize {
        let digit = nfa.range(b'0', b'9', free[left - 1])?;
        free.push(punctuate(nfa, left, decimals, digit, next)?);
    }
    let digits = Digits { decimals, free };
    nfa.any_of([("", min.max(0), max), ("-", (-max).max(1), -min)], |nfa, (sign, min, max)| {
        let magnitude = nfa.any_of(decimals + 1..digits.free.len(), |nfa, length| {
            let smallest = if length == decimals + 1 { 0 } else { power_of_ten(length - 1) };
            digits.write(nfa, length, min.max(smallest), max)
        })?;
        nfa.literal(sign, magnitude)
    })
}

struct Digits {
    decimals: usize,
    free: Vec<NodeId>,
}

impl Digits {
    /// The last `left` digits of a number, whose value must be from `min` to `max`.
    fn write(&self, nfa: &mut Nfa, left: usize, min: i128, max: i128) -> Result<NodeId> {
        let largest = power_of_ten(left) - 1;
        if min.max(0) > max.min(largest) {
            return Ok(Nfa::DEAD);
        }
        if min <= 0 && largest <= max {
            return Ok(self.free[left]);
        }
        let digit = nfa.any_of(0..=9, |nfa, digit: u8| {
            let value = i128::from(digit) * power_of_ten(left - 1);
            match self.write(nfa, left - 1, min - value, max - value)? {
                Nfa::DEAD => Ok(Nfa::DEAD),
                rest => nfa.literal([b'0' + digit], rest),
            }
        })?;
        // Decimals that are left out are zeros.
        punctuate(nfa, left, self.decimals, digit, if min <= 0 { self.free[0] } else { Nfa::DEAD })
    }
}

/// Puts the point before the first decimal, and lets the number `end` before any decimal.
fn punctuate(
    nfa: &mut Nfa,
    left: usize,
    decimals: usize,
    digit: NodeId,
    end: NodeId,
) -> Result<NodeId> {
    if left > decimals {
        return Ok(digit);
    }
    let more = if left == decimals { nfa.literal(".", digit)? } else { digit };
    nfa.fork(vec![more, end])
}

fn power_of_ten(exponent: usize) -> i128 {
    std::iter::repeat_n(10, exponent).product()
}
