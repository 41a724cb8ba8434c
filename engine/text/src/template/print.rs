//! Writes values as Python's `str`, `repr` and `json.dumps` do, and dates as `strftime` does.

use std::rc::Rc;

use unicode_categories::UnicodeCategories as _;

use super::render::Renderer;
use super::value::{Arguments, Value};
use crate::meter::{Meter, Result, TextError};
use crate::origin::{Char, Chars, OWN};
use crate::prices;
use crate::row::invalid;

impl<'a> Value<'a> {
    pub(super) fn to_text(&self, meter: &'a Meter) -> Result<Rc<Chars<'a>>> {
        if let Self::Text(text) = self {
            return Ok(text.clone());
        }
        let mut out = Chars::with_capacity(meter, 1)?;
        self.print(&mut out)?;
        Ok(Rc::new(out))
    }

    pub(super) fn print(&self, out: &mut Chars<'_>) -> Result<()> {
        match self {
            // It prints nothing, but still costs fuel.
            Self::Undefined => out.append(&[]),
            Self::Text(text) => out.append(text),
            _ => self.write_repr(out),
        }
    }

    fn write_repr(&self, out: &mut Chars<'_>) -> Result<()> {
        out.meter.charge(match self {
            Self::Float(..) => prices::FLOAT_REPR_FUEL,
            _ => prices::REPR_FUEL,
        })?;
        let (items, open, close) = match self {
            Self::None => return out.write("None", OWN),
            Self::Bool(truth) => return out.write(if *truth { "True" } else { "False" }, OWN),
            Self::Integer(number, origin) => return out.write(&number.to_string(), *origin),
            Self::Float(number, origin) => return out.write(&float_repr(*number), *origin),
            Self::Text(text) => {
                out.meter.charge(prices::REPR_CHARACTER_FUEL * text.len())?;
                let has = |quote| text.iter().any(|one| one.value == quote);
                let quote = if has('\'') && !has('"') { '"' } else { '\'' };
                return write_quoted(text, quote, escape_python, out);
            }
            Self::List(items) => (items, "[", "]"),
            Self::Tuple(items) => (items, "(", if items.values.len() == 1 { ",)" } else { ")" }),
            Self::Map(items) => (items, "{", "}"),
            _ => return Err(TextError::Failed),
        };
        out.write(open, OWN)?;
        for (at, item) in items.values.iter().enumerate() {
            if at > 0 {
                out.write(if open == "{" && at % 2 == 1 { ": " } else { ", " }, OWN)?;
            }
            item.write_repr(out)?;
        }
        out.write(close, OWN)
    }
}

/// The shortest digits that give the number back, with an exponent where Python writes one.
fn float_repr(number: f64) -> String {
    let text = format!("{number:e}");
    match text.split_once('e').map(|(digits, exponent)| (digits, exponent.parse::<i32>())) {
        Some((_, Ok(-4..16))) => {
            let text = number.to_string();
            if text.contains('.') { text } else { text + ".0" }
        }
        Some((digits, Ok(exponent))) => format!("{digits}e{exponent:+03}"),
        _ => text,
    }
}

/// The escape sequence of a character, if it needs one.
type Escape = fn(char) -> Option<String>;

fn escape_python(value: char) -> Option<String> {
    (value.is_other() || value.is_whitespace()).then(|| match u32::from(value) {
        code @ ..=0xff => format!("\\x{code:02x}"),
        code @ 0x100..=0xffff => format!("\\u{code:04x}"),
        code => format!("\\U{code:08x}"),
    })
}

fn escape_json(value: char) -> Option<String> {
    if value < ' ' { escape_json_to_ascii(value) } else { None }
}

fn escape_json_to_ascii(value: char) -> Option<String> {
    Some(match value {
        '\x08' => "\\b".to_owned(),
        '\x0c' => "\\f".to_owned(),
        _ => value.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
    })
}

fn write_quoted(text: &[Char], quote: char, escape: Escape, out: &mut Chars<'_>) -> Result<()> {
    out.meter.charge(prices::QUOTED_CHARACTER_FUEL * text.len())?;
    out.push(Char { value: quote, origin: OWN })?;
    for &one in text {
        match one.value {
            '\n' => out.write("\\n", one.origin)?,
            '\r' => out.write("\\r", one.origin)?,
            '\t' => out.write("\\t", one.origin)?,
            value if value == quote || value == '\\' => {
                out.append(&[Char { value: '\\', ..one }, one])?
            }
            ' '..='~' => out.push(one)?,
            value => match escape(value) {
                Some(sequence) => {
                    out.meter.charge(prices::ESCAPE_BYTE_FUEL * sequence.len())?;
                    out.write(&sequence, one.origin)?;
                }
                None => out.push(one)?,
            },
        }
    }
    out.push(Char { value: quote, origin: OWN })
}

struct JsonStyle<'s> {
    escape: Escape,
    indent: Option<&'s [Char]>,
    after_item: &'s [Char],
    after_key: &'s [Char],
    sorts_keys: bool,
}

impl JsonStyle<'_> {
    fn break_line(&self, depth: usize, out: &mut Chars<'_>) -> Result<()> {
        let Some(indent) = self.indent else { return Ok(()) };
        out.write("\n", OWN)?;
        (0..depth).try_for_each(|_| out.append(indent))
    }
}

impl<'a> Renderer<'a> {
    /// The filter of `transformers`: keys keep their order, a space follows each separator, and HTML is
    /// not escaped.
    pub(super) fn tojson(
        &mut self,
        value: &Value<'a>,
        arguments: &Arguments<'a>,
    ) -> Result<Value<'a>> {
        let [ascii, indent, separators, sort] =
            arguments.bind(["ensure_ascii", "indent", "separators", "sort_keys"])?;
        let indent = self.indentation(indent)?;
        let [after_item, after_key] = if separators.is_given() {
            [self.item(&separators, &Value::count(0))?, self.item(&separators, &Value::count(1))?]
        } else {
            let comma = if indent.is_given() { "," } else { ", " };
            [Value::own(self.meter, comma)?, Value::own(self.meter, ": ")?]
        };
        let style = JsonStyle {
            escape: if ascii.is_true() { escape_json_to_ascii } else { escape_json },
            indent: indent.chars().ok(),
            after_item: after_item.chars()?,
            after_key: after_key.chars()?,
            sorts_keys: sort.is_true(),
        };
        let mut out = Chars::new(self.meter);
        self.write_json(value, &style, 0, &mut out)?;
        Value::text(out)
    }

    fn write_json(
        &mut self,
        value: &Value<'a>,
        style: &JsonStyle<'_>,
        depth: usize,
        out: &mut Chars<'_>,
    ) -> Result<()> {
        self.meter.charge(prices::TOJSON_VALUE_FUEL)?;
        let (items, open, close) = match value {
            Value::None => return out.write("null", OWN),
            Value::Bool(truth) => return out.write(if *truth { "true" } else { "false" }, OWN),
            Value::Text(text) => return write_quoted(text, '"', style.escape, out),
            Value::List(_) | Value::Tuple(_) => (value.clone(), "[", "]"),
            Value::Map(_) => {
                let mut pairs = self.method("items", value, &Arguments::new(self.meter, &[])?)?;
                if style.sorts_keys {
                    pairs = self.sort(&pairs, [Value::None, Value::Bool(true), Value::count(0)])?;
                }
                (pairs, "{", "}")
            }
            _ => return value.write_repr(out),
        };
        out.write(open, OWN)?;
        for (at, mut item) in items.items(self.meter)?.values.iter().enumerate() {
            out.append(if at == 0 { &[] } else { style.after_item })?;
            style.break_line(depth + 1, out)?;
            if let (Value::Map(_), Value::Tuple(pair)) = (value, item) {
                write_quoted(&pair.values[0].to_text(self.meter)?, '"', style.escape, out)?;
                out.append(style.after_key)?;
                item = &pair.values[1];
            }
            self.write_json(item, style, depth + 1, out)?;
        }
        if items.is_true() {
            style.break_line(depth, out)?;
        }
        out.write(close, OWN)
    }

    /// The request's date at midnight, in English and without a time zone.
    pub(super) fn format_date(&mut self, format: &[Char]) -> Result<Value<'a>> {
        // Validators have no common clock, so the date must come from the request.
        let Some((date, origin)) = self.date else {
            return Err(self.refuse(invalid("/prompt/chat/date")));
        };
        self.recognise(origin);
        self.meter.charge(prices::DATE_FORMAT_CHARACTER_FUEL * format.len())?;
        let mut out = Chars::new(self.meter);
        let mut format = format.iter().peekable();
        while let Some(&one) = format.next() {
            if one.value != '%' {
                out.push(one)?;
                continue;
            }
            let width = if format.next_if(|flag| flag.value == '-').is_some() { 1 } else { 2 };
            let field = match format.next().ok_or(TextError::Failed)?.value {
                'Y' => date.year().to_string(),
                'y' => format!("{:0width$}", date.year() % 100),
                'm' => format!("{:0width$}", u8::from(date.month())),
                'd' => format!("{:0width$}", date.day()),
                'B' => date.month().to_string(),
                'b' => format!("{:.3}", date.month().to_string()),
                'A' => date.weekday().to_string(),
                'a' => format!("{:.3}", date.weekday().to_string()),
                'H' | 'M' | 'S' => "0".repeat(width),
                'z' | 'Z' => String::new(),
                '%' => "%".to_owned(),
                _ => return Err(TextError::Failed),
            };
            out.write(&field, origin)?;
        }
        Value::text(out)
    }
}
