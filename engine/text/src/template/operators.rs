//! Python's operators, comparisons and subscripts.

use std::cmp::Ordering;

use minijinja::machinery::ast::BinOpKind;

use super::render::Renderer;
use super::value::{Items, Value, Values};
use crate::meter::{Buffer, Result, TextError};
use crate::origin::{Char, Chars, DERIVED, OWN, Origin, plain};
use crate::prices;

impl<'a> Renderer<'a> {
    pub(super) fn operate(
        &mut self,
        operator: BinOpKind,
        left: &Value<'a>,
        right: &Value<'a>,
    ) -> Result<Value<'a>> {
        use BinOpKind::{Add, Concat, Eq, Gt, Gte, In, Lt, Lte, Mul, Ne, Rem};
        Ok(match (operator, left, right) {
            (Eq, ..) => Value::Bool(self.equals(left, right)?),
            (Ne, ..) => Value::Bool(!self.equals(left, right)?),
            (Lt, ..) => Value::Bool(self.compare(left, right)?.is_lt()),
            (Lte, ..) => Value::Bool(self.compare(left, right)?.is_le()),
            (Gt, ..) => Value::Bool(self.compare(left, right)?.is_gt()),
            (Gte, ..) => Value::Bool(self.compare(left, right)?.is_ge()),
            (In, _, Value::Text(text)) => Value::Bool(self.search(text, left.chars()?)?.is_some()),
            (In, _, Value::Map(map)) => Value::Bool(self.position(&map.values, 2, left)?.is_some()),
            (In, ..) => {
                Value::Bool(self.position(&right.items(self.meter)?.values, 1, left)?.is_some())
            }
            (Concat, ..) | (Add, Value::Text(_), Value::Text(_)) => {
                let left = left.to_text(self.meter)?;
                let right = right.to_text(self.meter)?;
                Value::text(repeated(&left, &right, 1)?)?
            }
            (Add, Value::List(left), Value::List(right)) => {
                Value::list(repeated(&left.values, &right.values, 1)?)?
            }
            (Mul, Value::Text(text), count) | (Mul, count, Value::Text(text)) => {
                Value::text(repeated(&Chars::new(self.meter), text, count.integer()?)?)?
            }
            (Rem, Value::Text(text), Value::Tuple(items)) => {
                self.interpolate(text, ['%', 's'], &items.values)?
            }
            (Rem, Value::Text(text), _) => {
                self.interpolate(text, ['%', 's'], std::slice::from_ref(right))?
            }
            _ => {
                let result = arithmetic(operator, left.integer()?, right.integer()?);
                // `DERIVED` is below `OWN`, so the result is the template's own only if both
                // operands are.
                let origin = self.use_number(left).min(self.use_number(right));
                Value::Integer(result.ok_or(TextError::Failed)?, origin)
            }
        })
    }

    pub(super) fn recognise(&mut self, origin: Origin) {
        if let Some(is_recognised) = self.sources.recognised.get_mut(origin as usize) {
            *is_recognised = true;
        }
    }

    /// Records that the template acts on a number, and returns the origin of what it computes from it.
    fn use_number(&mut self, value: &Value<'a>) -> Origin {
        let (Value::Integer(_, origin) | Value::Float(_, origin)) = *value else { return OWN };
        self.recognise(origin);
        origin.max(DERIVED)
    }

    pub(super) fn equals(&mut self, left: &Value<'a>, right: &Value<'a>) -> Result<bool> {
        self.meter.charge(prices::EQUALITY_FUEL)?;
        Ok(match (left, right) {
            (Value::Undefined, Value::Undefined) | (Value::None, Value::None) => true,
            (Value::Namespace(left), Value::Namespace(right)) => left == right,
            _ if left.length() != right.length() => false,
            (Value::Text(left), Value::Text(right)) => {
                let is_equal = self.starts_with(left, right)?;
                if is_equal {
                    self.meter.charge(prices::RECOGNISED_CHARACTER_FUEL * left.len())?;
                    for (one, other) in left.iter().zip(right.iter()) {
                        // Comparing a text with itself tells the template nothing about it.
                        if one.origin != other.origin {
                            self.recognise(one.origin);
                            self.recognise(other.origin);
                        }
                    }
                }
                is_equal
            }
            (Value::List(left), Value::List(right)) | (Value::Tuple(left), Value::Tuple(right)) => {
                for (left, right) in left.values.iter().zip(right.values.iter()) {
                    if !self.equals(left, right)? {
                        return Ok(false);
                    }
                }
                true
            }
            (Value::Map(left), Value::Map(right)) => {
                for [key, value] in left.pairs() {
                    match self.position(&right.values, 2, key)? {
                        Some(at) if self.equals(value, &right.values[at + 1])? => {}
                        _ => return Ok(false),
                    }
                }
                true
            }
            _ => self.compare_numbers(left, right) == Some(Ordering::Equal),
        })
    }

    pub(super) fn compare(&mut self, left: &Value<'a>, right: &Value<'a>) -> Result<Ordering> {
        let (Value::Text(left), Value::Text(right)) = (left, right) else {
            return self.compare_numbers(left, right).ok_or(TextError::Failed);
        };
        self.meter.charge(prices::ORDERED_CHARACTER_FUEL * left.len().min(right.len()))?;
        Ok(left.iter().map(|one| one.value).cmp(right.iter().map(|one| one.value)))
    }

    fn compare_numbers(&mut self, left: &Value<'a>, right: &Value<'a>) -> Option<Ordering> {
        let float = |value: &Value<'_>| match value {
            Value::Float(number, _) => Some(*number),
            _ => value.integer().ok().map(|number| number as f64),
        };
        let order = match (left.integer(), right.integer()) {
            (Ok(left), Ok(right)) => left.cmp(&right),
            _ => float(left)?.partial_cmp(&float(right)?)?,
        };
        self.use_number(left);
        self.use_number(right);
        Some(order)
    }

    /// Where `wanted` is among every `stride`-th value.
    pub(super) fn position(
        &mut self,
        values: &[Value<'a>],
        stride: usize,
        wanted: &Value<'a>,
    ) -> Result<Option<usize>> {
        for at in (0..values.len()).step_by(stride) {
            if self.equals(&values[at], wanted)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    pub(super) fn insert(
        &mut self,
        map: &mut Values<'a>,
        [key, value]: [Value<'a>; 2],
    ) -> Result<()> {
        match self.position(map, 2, &key)? {
            Some(at) => map[at + 1] = value,
            None => map.append(&[key, value])?,
        }
        Ok(())
    }

    /// All searches in a text come here.
    pub(super) fn starts_with(&self, text: &[Char], start: &[Char]) -> Result<bool> {
        let mut at = 0;
        while at < start.len() && start.len() <= text.len() {
            self.meter.charge(prices::MATCHED_CHARACTER_FUEL)?;
            if text[at].value != start[at].value {
                break;
            }
            at += 1;
        }
        Ok(at == start.len() && !self.imitates_control(&text[..at], start)?)
    }

    /// Whether the template looks for a control token, and has found only a caller's spelling of it. A
    /// template that splits an answer at `</think>` would otherwise write real tokens in its place.
    fn imitates_control(&self, found: &[Char], wanted: &[Char]) -> Result<bool> {
        let is_own = |text: &[Char]| text.iter().all(|one| one.origin == OWN);
        // Templates search for single characters all the time, such as line breaks.
        if wanted.len() < 2 || is_own(found) == is_own(wanted) {
            return Ok(false);
        }
        let pass_fuel =
            prices::CONTROL_NAME_FUEL + prices::CONTROL_NAME_CHARACTER_FUEL * wanted.len();
        self.meter.charge(prices::CONTROL_CHECK_FUEL + pass_fuel * (1 + self.controls.len()))?;
        let wanted = plain(wanted);
        Ok(self.controls.iter().any(|name| wanted.contains(name)))
    }

    pub(super) fn search(&self, text: &[Char], part: &[Char]) -> Result<Option<usize>> {
        let mut at = 0;
        while at + part.len() <= text.len() {
            if self.starts_with(&text[at..], part)? {
                return Ok(Some(at));
            }
            at += 1;
        }
        Ok(None)
    }

    pub(super) fn attribute(&mut self, value: &Value<'a>, name: &str) -> Result<Value<'a>> {
        let found = match value {
            Value::Namespace(at) => self.namespaces[*at].find(0, name)?.cloned(),
            Value::Loop(items, at) => match (name, items.values.len()) {
                ("index", _) => Some(Value::count(at + 1)),
                ("index0", _) => Some(Value::count(*at)),
                ("revindex", length) => Some(Value::count(length - at)),
                ("revindex0", length) => Some(Value::count(length - at - 1)),
                ("length", length) => Some(Value::count(length)),
                ("first", _) => Some(Value::Bool(*at == 0)),
                ("last", length) => Some(Value::Bool(at + 1 == length)),
                ("previtem", _) => items.values.get(at.wrapping_sub(1)).cloned(),
                ("nextitem", _) => items.values.get(at + 1).cloned(),
                _ => return Err(TextError::Failed),
            },
            _ => return self.item(value, &Value::own(self.meter, name)?),
        };
        Ok(found.unwrap_or(Value::Undefined))
    }

    pub(super) fn item(&mut self, value: &Value<'a>, key: &Value<'a>) -> Result<Value<'a>> {
        let index = |length: usize| {
            let index = key.integer().ok()?;
            let index = if index < 0 { index + length as i128 } else { index };
            usize::try_from(index).ok().filter(|index| *index < length)
        };
        let found = match value {
            Value::Undefined => return Err(TextError::Failed),
            Value::Namespace(_) | Value::Loop(..) => {
                return self.attribute(value, &self.name(key)?);
            }
            Value::Map(map) => {
                self.position(&map.values, 2, key)?.map(|at| map.values[at + 1].clone())
            }
            Value::List(items) | Value::Tuple(items) => {
                index(items.values.len()).map(|at| items.values[at].clone())
            }
            Value::Text(text) => index(text.len())
                .map(|at| Value::copy_of(self.meter, &text[at..=at]))
                .transpose()?,
            _ => None,
        };
        Ok(found.unwrap_or(Value::Undefined))
    }

    pub(super) fn slice(
        &self,
        value: &Value<'a>,
        bounds: [&Value<'a>; 2],
        step: i128,
    ) -> Result<Value<'a>> {
        match value {
            Value::Text(text) => Value::text(slice(text, bounds, step)?),
            Value::List(items) => Value::list(slice(&items.values, bounds, step)?),
            Value::Tuple(items) => {
                Items::new(slice(&items.values, bounds, step)?).map(Value::Tuple)
            }
            _ => Err(TextError::Failed),
        }
    }
}

/// Python rounds a quotient down.
fn arithmetic(operator: BinOpKind, left: i128, right: i128) -> Option<i128> {
    let quotient = || {
        let is_rounded_up = left.checked_rem(right)? != 0 && (left < 0) != (right < 0);
        Some(left / right - i128::from(is_rounded_up))
    };
    match operator {
        BinOpKind::Add => left.checked_add(right),
        BinOpKind::Sub => left.checked_sub(right),
        BinOpKind::Mul => left.checked_mul(right),
        BinOpKind::FloorDiv => quotient(),
        BinOpKind::Rem => left.checked_sub(quotient()?.checked_mul(right)?),
        _ => None,
    }
}

/// `start`, followed by `count` copies of `part`.
fn repeated<'a, T: Clone, const BYTES: usize>(
    start: &Buffer<'a, T, BYTES>,
    part: &[T],
    count: i128,
) -> Result<Buffer<'a, T, BYTES>> {
    let mut out = Buffer::with_capacity(start.meter, start.len() + part.len())?;
    out.append(start)?;
    // The count is not limited, but each copy costs fuel, even of an empty part.
    (0..count).try_for_each(|_| out.append(part))?;
    Ok(out)
}

fn slice<'a, T: Clone, const BYTES: usize>(
    items: &Buffer<'a, T, BYTES>,
    [start, stop]: [&Value<'_>; 2],
    step: i128,
) -> Result<Buffer<'a, T, BYTES>> {
    let length = items.len() as i128;
    let (first, end) = match step {
        0 => return Err(TextError::Failed),
        1.. => (0, length),
        _ => (length - 1, -1),
    };
    let resolve = |bound: &Value<'_>, default| -> Result<i128> {
        let at = bound.integer_or(default)?;
        let at = if at < 0 && bound.is_given() { at + length } else { at };
        Ok(at.clamp(first.min(end), first.max(end)))
    };
    let mut at = resolve(start, first)?;
    let stop = resolve(stop, end)?;
    let mut out = Buffer::new(items.meter);
    while if step > 0 { at < stop } else { at > stop } {
        out.push(items[usize::try_from(at).map_err(|_| TextError::Failed)?].clone())?;
        at += step;
    }
    Ok(out)
}
