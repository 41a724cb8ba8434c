//! [`Value`]: what a template computes with.

use std::rc::Rc;

use minijinja::machinery::ast::Macro;

use crate::meter::{Buffer, Meter, Result, TextError};
use crate::origin::{Char, Chars, OWN, Origin};
use crate::prices;

/// Comparing, printing and dropping a value are recursive. A request's JSON has at most 128 levels.
pub(super) const NESTING_MAX: u8 = 140;

pub(super) type Values<'a> = Buffer<'a, Value<'a>, 32>;
/// Names with their values. The last of equal names counts.
pub(super) type Bindings<'a> = Buffer<'a, (&'a str, Value<'a>), 48>;

#[derive(Clone)]
pub(super) enum Value<'a> {
    Undefined,
    None,
    Bool(bool),
    Integer(i128, Origin),
    /// It can be compared and printed, and is never NaN.
    Float(f64, Origin),
    Text(Rc<Chars<'a>>),
    List(Rc<Items<'a>>),
    Tuple(Rc<Items<'a>>),
    /// Keys and values take turns.
    Map(Rc<Items<'a>>),
    /// The only thing that a template can change. The renderer owns it, so there are no cycles.
    Namespace(usize),
    /// The variable `loop`, with the current position.
    Loop(Rc<Items<'a>>, usize),
    Macro(&'a Macro<'a>),
    Function(&'a str),
}

pub(super) struct Items<'a> {
    pub(super) values: Values<'a>,
    nesting: u8,
}

impl<'a> Items<'a> {
    pub(super) fn new(mut values: Values<'a>) -> Result<Rc<Self>> {
        // Even an empty list takes memory.
        values.reserve(values.is_empty().into())?;
        values.meter.charge(prices::LIST_VALUE_FUEL + prices::LIST_ITEM_FUEL * values.len())?;
        let nesting = values.iter().map(|value| match value {
            Value::List(items)
            | Value::Tuple(items)
            | Value::Map(items)
            | Value::Loop(items, _) => items.nesting + 1,
            _ => 0,
        });
        let nesting = nesting.max().unwrap_or(0);
        if nesting > NESTING_MAX {
            Err(TextError::Failed)
        } else {
            Ok(Rc::new(Self { values, nesting }))
        }
    }

    pub(super) fn pairs(&self) -> &[[Value<'a>; 2]] {
        self.values.as_chunks().0
    }
}

impl<'a> Value<'a> {
    pub(super) fn text(mut chars: Chars<'a>) -> Result<Self> {
        // Even an empty text takes memory: its `Rc`.
        chars.reserve(chars.is_empty().into())?;
        chars.meter.charge(prices::TEXT_VALUE_FUEL)?;
        Ok(Self::Text(Rc::new(chars)))
    }

    pub(super) fn own(meter: &'a Meter, text: &str) -> Result<Self> {
        Self::text(Chars::own(meter, text)?)
    }

    pub(super) fn copy_of(meter: &'a Meter, text: &[Char]) -> Result<Self> {
        Self::text(Chars::copy_of(meter, text)?)
    }

    pub(super) fn list(values: Values<'a>) -> Result<Self> {
        Items::new(values).map(Self::List)
    }

    /// A map of those members that are defined.
    pub(super) fn object(meter: &'a Meter, members: &[(&str, Self)]) -> Result<Self> {
        let mut values = Values::new(meter);
        for (name, value) in members.iter().filter(|(_, value)| value.is_defined()) {
            values.append(&[Self::own(meter, name)?, value.clone()])?;
        }
        Items::new(values).map(Self::Map)
    }

    pub(super) fn count(count: usize) -> Self {
        Self::Integer(count as i128, OWN)
    }

    pub(super) fn is_defined(&self) -> bool {
        !matches!(self, Self::Undefined)
    }

    /// Whether an optional argument has a value.
    pub(super) fn is_given(&self) -> bool {
        !matches!(self, Self::Undefined | Self::None)
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Undefined | Self::None => false,
            Self::Bool(value) => *value,
            Self::Integer(value, _) => *value != 0,
            Self::Float(value, _) => *value != 0.0,
            _ => self.length() != Ok(0),
        }
    }

    pub(super) fn length(&self) -> Result<usize> {
        match self {
            Self::Undefined => Ok(0),
            Self::Text(text) => Ok(text.len()),
            Self::List(items) | Self::Tuple(items) => Ok(items.values.len()),
            Self::Map(items) => Ok(items.pairs().len()),
            _ => Err(TextError::Failed),
        }
    }

    pub(super) fn chars(&self) -> Result<&[Char]> {
        if let Self::Text(text) = self { Ok(text) } else { Err(TextError::Failed) }
    }

    pub(super) fn integer(&self) -> Result<i128> {
        match self {
            Self::Integer(value, _) => Ok(*value),
            Self::Bool(value) => Ok((*value).into()),
            _ => Err(TextError::Failed),
        }
    }

    /// An optional argument, which is small enough that sums of such numbers cannot overflow.
    pub(super) fn integer_or(&self, default: i128) -> Result<i128> {
        if !self.is_given() {
            return Ok(default);
        }
        i64::try_from(self.integer()?).map(i128::from).map_err(|_| TextError::Failed)
    }

    /// What a loop over this value gets.
    pub(super) fn items(&self, meter: &'a Meter) -> Result<Rc<Items<'a>>> {
        let mut values = Values::new(meter);
        match self {
            Self::List(items) | Self::Tuple(items) => return Ok(items.clone()),
            Self::Undefined => {}
            Self::Text(text) => {
                text.chunks(1).try_for_each(|one| values.push(Self::copy_of(meter, one)?))?
            }
            Self::Map(items) => {
                items.pairs().iter().try_for_each(|[key, _]| values.push(key.clone()))?
            }
            _ => return Err(TextError::Failed),
        }
        Items::new(values)
    }
}

/// The arguments of a call.
pub(super) struct Arguments<'a> {
    pub(super) positional: Values<'a>,
    pub(super) named: Bindings<'a>,
}

impl<'a> Arguments<'a> {
    pub(super) fn new(meter: &'a Meter, positional: &[Value<'a>]) -> Result<Self> {
        Ok(Self { positional: Values::copy_of(meter, positional)?, named: Bindings::new(meter) })
    }

    /// The value of each parameter, which is undefined if it has none. Any other argument is an error.
    pub(super) fn bind<const N: usize>(&self, names: [&str; N]) -> Result<[Value<'a>; N]> {
        let mut values = [const { Value::Undefined }; N];
        self.bind_into(&names, &mut values)?;
        Ok(values)
    }

    pub(super) fn bind_into(&self, names: &[&str], values: &mut [Value<'a>]) -> Result<()> {
        values
            .get_mut(..self.positional.len())
            .ok_or(TextError::Failed)?
            .clone_from_slice(&self.positional);
        for (name, value) in self.named.iter() {
            self.named.meter.charge(names.len() * name_fuel(name))?;
            values[names.iter().position(|known| known == name).ok_or(TextError::Failed)?] =
                value.clone();
        }
        Ok(())
    }
}

/// The fuel for comparing a name with another.
pub(super) fn name_fuel(name: &str) -> usize {
    prices::NAME_COMPARISON_FUEL + name.len() / prices::NAME_BYTES_PER_FUEL
}
