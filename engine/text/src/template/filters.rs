//! The supported filters and tests of Jinja.

use minijinja::machinery::ast::BinOpKind;

use super::render::Renderer;
use super::value::{Arguments, Value, Values};
use crate::meter::{Result, TextError};
use crate::origin::{Chars, DERIVED, OWN};
use crate::prices;

pub(crate) const FILTERS: &[&str] = &[
    "capitalize",
    "count",
    "d",
    "default",
    "dictsort",
    "first",
    "float",
    "format",
    "indent",
    "int",
    "items",
    "join",
    "last",
    "length",
    "list",
    "lower",
    "map",
    "reject",
    "rejectattr",
    "replace",
    "reverse",
    "safe",
    "select",
    "selectattr",
    "sort",
    "string",
    "title",
    "tojson",
    "trim",
    "unique",
    "upper",
];
pub(crate) const TESTS: &[&str] = &[
    "boolean",
    "defined",
    "eq",
    "equalto",
    "even",
    "false",
    "float",
    "in",
    "integer",
    "iterable",
    "mapping",
    "ne",
    "none",
    "number",
    "odd",
    "sameas",
    "sequence",
    "string",
    "true",
    "undefined",
];

impl<'a> Renderer<'a> {
    pub(super) fn filter(
        &mut self,
        name: &str,
        value: &Value<'a>,
        arguments: &Arguments<'a>,
    ) -> Result<Value<'a>> {
        let meter = self.meter;
        meter.charge(prices::FILTER_FUEL)?;
        match name {
            "capitalize" | "lower" | "upper" | "replace" => {
                self.text_method(name, &value.to_text(meter)?, arguments)
            }
            "trim" => self.text_method("strip", &value.to_text(meter)?, arguments),
            "format" => self.interpolate(&value.to_text(meter)?, ['%', 's'], &arguments.positional),
            "indent" => self.indent(value, arguments),
            "tojson" => self.tojson(value, arguments),
            "default" | "d" => {
                let [default, if_false] = arguments.bind(["default_value", "boolean"])?;
                let is_kept = if if_false.is_true() { value.is_true() } else { value.is_defined() };
                match default {
                    _ if is_kept => Ok(value.clone()),
                    Value::Undefined if arguments.positional.is_empty() => Value::own(meter, ""),
                    default => Ok(default),
                }
            }
            "join" => {
                let [separator] = arguments.bind(["d"])?;
                let items = Arguments::new(meter, std::slice::from_ref(value))?;
                self.text_method(name, &separator.to_text(meter)?, &items)
            }
            "map" | "select" | "reject" | "selectattr" | "rejectattr" if !value.is_true() => {
                Value::list(Values::new(meter))
            }
            "map" => self.map(&value.items(meter)?.values, arguments),
            "select" | "reject" | "selectattr" | "rejectattr" => {
                self.select(name, &value.items(meter)?.values, &arguments.positional)
            }
            "dictsort" => {
                let [exact] = arguments.bind(["case_sensitive"])?;
                let pairs = self.method("items", value, &Arguments::new(meter, &[])?)?;
                self.sort(&pairs, [Value::None, exact, Value::count(0)])
            }
            "sort" => self.sort(value, arguments.bind(["reverse", "case_sensitive", "attribute"])?),
            "unique" => {
                let [exact, path] = arguments.bind(["case_sensitive", "attribute"])?;
                let mut keys = Values::new(meter);
                let mut kept = Values::new(meter);
                for item in value.items(meter)?.values.iter() {
                    let key = self.key(item, &exact, &path)?;
                    if self.position(&keys, 1, &key)?.is_none() {
                        keys.push(key)?;
                        kept.push(item.clone())?;
                    }
                }
                Value::list(kept)
            }
            _ if arguments.bind([]).is_err() => Err(TextError::Failed),
            "string" | "safe" => value.to_text(meter).map(Value::Text),
            "title" => self.capitalize_words(&value.to_text(meter)?, |one| {
                one.is_whitespace() || "-({[<".contains(one)
            }),
            "length" | "count" => value.length().map(Value::count),
            "items" if value.is_defined() => self.method(name, value, arguments),
            "list" | "items" => value.items(meter).map(Value::List),
            "first" => Ok(value.items(meter)?.values.first().cloned().unwrap_or(Value::Undefined)),
            "last" => Ok(value.items(meter)?.values.last().cloned().unwrap_or(Value::Undefined)),
            "reverse" => self.slice(value, [&Value::None; 2], -1),
            "int" | "float" => self.number(name, value),
            _ => Err(TextError::Failed),
        }
    }

    pub(super) fn test(
        &mut self,
        name: &str,
        value: &Value<'a>,
        arguments: &[Value<'a>],
    ) -> Result<bool> {
        self.meter.charge(prices::TEST_FUEL)?;
        Ok(match (name, arguments) {
            ("defined", []) => value.is_defined(),
            ("undefined", []) => !value.is_defined(),
            ("none", []) | ("sameas", [Value::None]) => matches!(value, Value::None),
            ("true", []) | ("sameas", [Value::Bool(true)]) => matches!(value, Value::Bool(true)),
            ("false", []) | ("sameas", [Value::Bool(false)]) => matches!(value, Value::Bool(false)),
            ("boolean", []) => matches!(value, Value::Bool(_)),
            ("integer", []) => matches!(value, Value::Integer(..)),
            ("float", []) => matches!(value, Value::Float(..)),
            ("number", []) => {
                matches!(value, Value::Bool(_) | Value::Integer(..) | Value::Float(..))
            }
            ("string", []) => matches!(value, Value::Text(_)),
            ("mapping", []) => matches!(value, Value::Map(_)),
            ("iterable" | "sequence", []) => value.length().is_ok(),
            ("even", []) => value.integer()? % 2 == 0,
            ("odd", []) => value.integer()? % 2 != 0,
            ("eq" | "equalto" | "==", [other]) => self.equals(value, other)?,
            ("ne" | "!=", [other]) => !self.equals(value, other)?,
            ("in", [other]) => self.operate(BinOpKind::In, value, other)?.is_true(),
            _ => return Err(TextError::Failed),
        })
    }

    /// Jinja gives 0 for what is not a number.
    fn number(&self, name: &str, value: &Value<'a>) -> Result<Value<'a>> {
        let (text, origin) = match value {
            Value::Integer(_, origin) | Value::Float(_, origin) => (value.clone(), *origin),
            Value::Bool(truth) => (Value::count((*truth).into()), OWN),
            _ => (value.clone(), DERIVED),
        };
        let text = self.name(&Value::Text(text.to_text(self.meter)?))?;
        self.meter.charge(prices::NUMBER_PARSING_FUEL + prices::NUMBER_BYTE_FUEL * text.len())?;
        let float =
            text.trim().parse().ok().filter(|number: &f64| number.is_finite()).unwrap_or(0.0);
        #[expect(clippy::cast_possible_truncation, reason = "Python drops the fraction too")]
        let integer = text.trim().parse().unwrap_or(float as i128);
        Ok(if name == "int" {
            Value::Integer(integer, origin)
        } else {
            Value::Float(float, origin)
        })
    }

    fn indent(&mut self, value: &Value<'a>, arguments: &Arguments<'a>) -> Result<Value<'a>> {
        let [width, first] = arguments.bind(["width", "first"])?;
        let indent = self.indentation(if width.is_given() { width } else { Value::count(4) })?;
        let mut out = Chars::new(self.meter);
        self.meter.charge(prices::INDENT_CHARACTER_FUEL * value.chars()?.len())?;
        for (at, line) in value.chars()?.split_inclusive(|one| one.value == '\n').enumerate() {
            let is_indented = if at == 0 { first.is_true() } else { line[0].value != '\n' };
            out.append(if is_indented { indent.chars()? } else { &[] })?;
            out.append(line)?;
        }
        Value::text(out)
    }

    /// A number stands for that many spaces.
    pub(super) fn indentation(&mut self, width: Value<'a>) -> Result<Value<'a>> {
        match width {
            Value::Integer(..) => {
                self.operate(BinOpKind::Mul, &Value::own(self.meter, " ")?, &width)
            }
            _ => Ok(width),
        }
    }

    /// Follows a path such as `function.name`.
    fn follow(&mut self, value: &Value<'a>, path: &Value<'a>) -> Result<Value<'a>> {
        match path {
            Value::Undefined | Value::None => Ok(value.clone()),
            Value::Text(_) => self.name(path)?.split('.').try_fold(value.clone(), |value, name| {
                match name.parse() {
                    Ok(index) => self.item(&value, &Value::count(index)),
                    Err(_) => self.attribute(&value, name),
                }
            }),
            _ => self.item(value, path),
        }
    }

    fn map(&mut self, items: &[Value<'a>], arguments: &Arguments<'a>) -> Result<Value<'a>> {
        let mut out = Values::new(self.meter);
        if let ([name, rest @ ..], []) = (&arguments.positional[..], &arguments.named[..]) {
            let name = self.name(name)?;
            let rest = Arguments::new(self.meter, rest)?;
            // This would be a recursion that nothing counts.
            if name == "map" {
                return Err(TextError::Failed);
            }
            items.iter().try_for_each(|item| out.push(self.filter(&name, item, &rest)?))?;
        } else {
            let [path, default] = arguments.bind(["attribute", "default"])?;
            for item in items {
                let found = self.follow(item, &path)?;
                out.push(if found.is_defined() { found } else { default.clone() })?;
            }
        }
        Value::list(out)
    }

    fn select(
        &mut self,
        name: &str,
        items: &[Value<'a>],
        arguments: &[Value<'a>],
    ) -> Result<Value<'a>> {
        let (path, test) = match name.ends_with("attr") {
            true => arguments.split_first().ok_or(TextError::Failed)?,
            false => (&Value::None, arguments),
        };
        let mut out = Values::new(self.meter);
        for item in items {
            self.meter.charge(prices::SELECTED_ITEM_FUEL)?;
            let holds = match (self.follow(item, path)?, test) {
                (value, []) => value.is_true(),
                (value, [test, rest @ ..]) => self.test(&self.name(test)?, &value, rest)?,
            };
            if holds == name.starts_with("select") {
                out.push(item.clone())?;
            }
        }
        Value::list(out)
    }

    fn key(&mut self, item: &Value<'a>, exact: &Value<'a>, path: &Value<'a>) -> Result<Value<'a>> {
        match self.follow(item, path)? {
            Value::Text(text) if !exact.is_true() => {
                self.text_method("lower", &text, &Arguments::new(self.meter, &[])?)
            }
            key => Ok(key),
        }
    }

    /// A stable sort by binary insertion. The standard library's number of comparisons, and so the fuel,
    /// could change with the compiler.
    pub(super) fn sort(
        &mut self,
        value: &Value<'a>,
        [reverse, exact, path]: [Value<'a>; 3],
    ) -> Result<Value<'a>> {
        let mut keys = Values::new(self.meter);
        let mut sorted = Values::new(self.meter);
        for item in value.items(self.meter)?.values.iter() {
            let key = self.key(item, &exact, &path)?;
            let mut low = 0;
            let mut high = keys.len();
            while low < high {
                self.meter.charge(prices::SORT_COMPARISON_FUEL)?;
                let middle = (low + high) / 2;
                let order = self.compare(&key, &keys[middle])?;
                let is_before = if reverse.is_true() { order.is_gt() } else { order.is_lt() };
                if is_before {
                    high = middle;
                } else {
                    low = middle + 1;
                }
            }
            self.meter.charge(
                prices::SORT_INSERTION_FUEL + prices::SORT_MOVED_ITEM_FUEL * (keys.len() - low),
            )?;
            for (list, new) in [(&mut keys, key), (&mut sorted, item.clone())] {
                list.push(new)?;
                list[low..].rotate_right(1);
            }
        }
        Value::list(sorted)
    }
}
