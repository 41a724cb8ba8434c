//! The supported methods of Python's strings, dictionaries and lists.

use super::render::Renderer;
use super::value::{Arguments, Items, Value, Values};
use crate::meter::{Result, TextError};
use crate::origin::{Char, Chars, DERIVED, OWN, plain};
use crate::prices;

/// In Python, the four separators of ASCII are white space too.
fn is_space(one: &Char) -> bool {
    one.value.is_whitespace() || matches!(one.value, '\x1c'..='\x1f')
}

impl<'a> Renderer<'a> {
    pub(super) fn method(
        &mut self,
        name: &str,
        value: &Value<'a>,
        arguments: &Arguments<'a>,
    ) -> Result<Value<'a>> {
        self.meter.charge(prices::METHOD_FUEL)?;
        let mut values = Values::new(self.meter);
        match (value, name, &arguments.positional[..]) {
            (Value::Text(text), ..) => return self.text_method(name, text, arguments),
            (Value::Map(map), "get", [key, default @ ..]) => {
                let found = self.position(&map.values, 2, key)?.map(|at| &map.values[at + 1]);
                return Ok(found.or(default.first()).cloned().unwrap_or(Value::None));
            }
            (Value::Map(_), "keys", []) => return value.items(self.meter).map(Value::List),
            (Value::Map(map), "values", []) => {
                map.pairs().iter().try_for_each(|[_, value]| values.push(value.clone()))?;
            }
            (Value::Map(map), "items", []) => {
                for pair in map.pairs() {
                    values.push(Value::Tuple(Items::new(Values::copy_of(self.meter, pair)?)?))?;
                }
            }
            (Value::List(items) | Value::Tuple(items), "index", [wanted]) => {
                return self
                    .position(&items.values, 1, wanted)?
                    .map(Value::count)
                    .ok_or(TextError::Failed);
            }
            // Templates cannot change lists or dictionaries.
            (Value::List(_) | Value::Map(_), "copy", []) => return Ok(value.clone()),
            _ => return Err(TextError::Failed),
        }
        Value::list(values)
    }

    pub(super) fn text_method(
        &mut self,
        name: &str,
        text: &[Char],
        arguments: &Arguments<'a>,
    ) -> Result<Value<'a>> {
        let meter = self.meter;
        let mut out = Chars::new(self.meter);
        let end_for = |part: &[Char]| &text[text.len().saturating_sub(part.len())..];
        match (name, &arguments.positional[..]) {
            ("split" | "rsplit", _) => {
                let [mark, cuts] = arguments.bind(["sep", "maxsplit"])?;
                return self.split(name, text, &mark, cuts.integer_or(-1)?);
            }
            _ if !arguments.named.is_empty() => return Err(TextError::Failed),
            ("strip" | "lstrip" | "rstrip", _) => {
                out.append(self.strip(name, text, &arguments.bind([""])?[0])?)?
            }
            ("startswith" | "endswith", single @ [parts]) => {
                let parts = if let Value::Tuple(parts) = parts { &parts.values } else { single };
                let mut is_found = false;
                for part in parts {
                    meter.charge(prices::AFFIX_FUEL)?;
                    let text = if name == "endswith" { end_for(part.chars()?) } else { text };
                    is_found |= self.starts_with(text, part.chars()?)?;
                }
                return Ok(Value::Bool(is_found));
            }
            ("removeprefix", [Value::Text(part)]) => {
                out.append(&text[usize::from(self.starts_with(text, part)?) * part.len()..])?;
            }
            ("removesuffix", [Value::Text(part)]) => {
                let removed = usize::from(self.starts_with(end_for(part), part)?) * part.len();
                out.append(&text[..text.len() - removed])?;
            }
            ("find" | "index", [Value::Text(part)]) => {
                let missing = (name == "find").then_some(Value::Integer(-1, OWN));
                return self
                    .search(text, part)?
                    .map(Value::count)
                    .or(missing)
                    .ok_or(TextError::Failed);
            }
            ("count", [part @ Value::Text(_)]) => {
                return Ok(Value::count(self.split("split", text, part, -1)?.length()? - 1));
            }
            ("replace", _) => {
                let [old, new, count] = arguments.bind([""; 3])?;
                self.replace(text, [old.chars()?, new.chars()?], count.integer_or(-1)?, &mut out)?;
            }
            ("join", [items]) => {
                for (at, item) in items.items(meter)?.values.iter().enumerate() {
                    out.append(if at == 0 { &[] } else { text })?;
                    item.print(&mut out)?;
                }
            }
            ("format", values) => return self.interpolate(text, ['{', '}'], values),
            ("lower", []) => out.write_lowercase(text)?,
            ("upper", []) => write_uppercase(text, &mut out)?,
            ("capitalize", []) => return self.capitalize_words(text, |_| false),
            ("title", []) => {
                return self
                    .capitalize_words(text, |one| !one.is_lowercase() && !one.is_uppercase());
            }
            _ => return Err(TextError::Failed),
        }
        Value::text(out)
    }

    /// A text that names something, such as a filter.
    pub(super) fn name(&self, value: &Value<'_>) -> Result<String> {
        self.meter
            .charge(prices::NAME_TEXT_FUEL + prices::NAME_CHARACTER_FUEL * value.chars()?.len())?;
        Ok(plain(value.chars()?))
    }

    fn strip<'t>(&self, name: &str, mut text: &'t [Char], set: &Value<'_>) -> Result<&'t [Char]> {
        let is_stripped = |one: &Char| -> Result<bool> {
            self.meter.charge(prices::STRIP_CHARACTER_FUEL)?;
            Ok(if set.is_given() {
                self.search(set.chars()?, &[*one])?.is_some()
            } else {
                is_space(one)
            })
        };
        while let [first, rest @ ..] = text
            && name != "rstrip"
            && is_stripped(first)?
        {
            text = rest;
        }
        while let [rest @ .., last] = text
            && name != "lstrip"
            && is_stripped(last)?
        {
            text = rest;
        }
        Ok(text)
    }

    /// A negative number of `cuts` is no limit.
    fn split(
        &self,
        name: &str,
        mut text: &[Char],
        mark: &Value<'a>,
        mut cuts: i128,
    ) -> Result<Value<'a>> {
        let mut parts = Values::new(self.meter);
        if name == "rsplit" {
            let reverse = |value: &Value<'a>| self.slice(value, [&Value::None; 2], -1);
            let mark = if mark.is_given() { reverse(mark)? } else { Value::None };
            let text = reverse(&Value::copy_of(self.meter, text)?)?;
            let found = self.split("split", text.chars()?, &mark, cuts)?.items(self.meter)?;
            found.values.iter().rev().try_for_each(|part| parts.push(reverse(part)?))?;
            return Value::list(parts);
        }
        self.meter.charge(prices::SPLIT_CHARACTER_FUEL * text.len())?;
        loop {
            let (found, length) = match mark {
                Value::Text(mark) if !mark.is_empty() => (self.search(text, mark)?, mark.len()),
                Value::Undefined | Value::None => {
                    text = self.strip("lstrip", text, mark)?;
                    if text.is_empty() {
                        return Value::list(parts);
                    }
                    (text.iter().position(is_space), 1)
                }
                _ => return Err(TextError::Failed),
            };
            let found = found.filter(|_| cuts != 0);
            parts.push(Value::copy_of(self.meter, &text[..found.unwrap_or(text.len())])?)?;
            let Some(at) = found else { return Value::list(parts) };
            text = &text[at + length..];
            cuts -= 1;
        }
    }

    /// What replaces a caller's text is the caller's too. Otherwise `replace("<image>", image_token)`
    /// would let it write a control token.
    fn replace(
        &self,
        mut text: &[Char],
        [old, new]: [&[Char]; 2],
        mut count: i128,
        out: &mut Chars<'_>,
    ) -> Result<()> {
        if old.is_empty() {
            return Err(TextError::Failed);
        }
        while count != 0
            && let Some(at) = self.search(text, old)?
        {
            out.append(&text[..at])?;
            let is_own = text[at..at + old.len()].iter().all(|one| one.origin == OWN);
            for &one in new {
                out.push(if is_own {
                    one
                } else {
                    // `OWN` becomes `DERIVED`, and a character of the request keeps its origin.
                    Char { origin: one.origin.min(DERIVED), ..one }
                })?;
            }
            text = &text[at + old.len()..];
            count -= 1;
        }
        out.append(text)
    }

    /// Fills in the placeholders `%s` or `{}`. No other kind is supported.
    pub(super) fn interpolate(
        &self,
        text: &[Char],
        [open, close]: [char; 2],
        values: &[Value<'a>],
    ) -> Result<Value<'a>> {
        let mut out = Chars::new(self.meter);
        let mut text = text.iter();
        let mut values = values.iter();
        while let Some(&one) = text.next() {
            if one.value != open {
                out.push(one)?;
            } else if text.next().is_some_and(|next| next.value == close) {
                values.next().ok_or(TextError::Failed)?.print(&mut out)?;
            } else {
                return Err(TextError::Failed);
            }
        }
        Value::text(out)
    }

    pub(super) fn capitalize_words(
        &self,
        text: &[Char],
        separates: fn(char) -> bool,
    ) -> Result<Value<'a>> {
        self.meter.charge(prices::CAPITALIZE_CHARACTER_FUEL * text.len())?;
        let mut out = Chars::new(self.meter);
        for word in text.split_inclusive(|one| separates(one.value)) {
            write_uppercase(&word[..1], &mut out)?;
            out.write_lowercase(&word[1..])?;
        }
        Value::text(out)
    }
}

fn write_uppercase(text: &[Char], out: &mut Chars<'_>) -> Result<()> {
    out.meter.charge(prices::UPPERCASE_CHARACTER_FUEL * text.len())?;
    for one in text {
        one.value.to_uppercase().try_for_each(|value| out.push(Char { value, ..*one }))?;
    }
    Ok(())
}
