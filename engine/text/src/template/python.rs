//! Where Jinja in Python behaves differently from MiniJinja with its `pycompat`.

use minijinja::formatting::{FormatStyle, format};
use minijinja::value::{Kwargs, StringInput, Tuple, ValueKind, from_args};
use minijinja::{Environment, Error, State, Value, context, filters};
use minijinja_contrib::pycompat;

use super::invalid;

/// The function that stands for the operator `%`.
pub(super) const PERCENT: &str = "%";
const LINE_BREAKS: &str = "\n\r\x0b\x0c\x1c\x1d\x1e\u{85}\u{2028}\u{2029}";

pub(super) fn add_to(jinja: &mut Environment<'_>) {
    minijinja_contrib::add_to_environment(jinja);
    jinja.set_unknown_method_callback(method);
    jinja.set_formatter(|output, _, value| Ok(output.write_str(&to_text(value))?));
    jinja.add_function(PERCENT, percent);
    jinja.add_filter("string", to_text);
    jinja.add_filter("trim", |value: &Value, characters: Option<&str>| {
        to_text(value).trim_matches(stripped(characters)).to_owned()
    });
    jinja.add_filter("center", |text: &str, width: Option<usize>| {
        pad(text, "center", width.unwrap_or(80), " ")
    });
    jinja.add_filter("wordcount", |text: &str| {
        text.split(|one: char| !one.is_alphanumeric() && one != '_')
            .filter(|word| !word.is_empty())
            .count()
    });
    jinja.add_filter("title", |text: &str| {
        title(text, |one| one.is_whitespace() || "-({[<".contains(one))
    });
    jinja.add_filter("int", int);
    jinja.add_filter("indent", indent);
    for name in ["e", "escape", "forceescape"] {
        jinja.add_filter(name, escape);
    }
    for name in ["iterable", "sequence"] {
        jinja.add_test(name, |value: &Value| !value.is_none() && value.try_iter().is_ok());
    }
}

/// Python's `str`.
fn to_text(value: &Value) -> String {
    let is_float = value.kind() == ValueKind::Number && !value.is_integer();
    let float = is_float.then(|| f64::try_from(value.clone()).ok()).flatten();
    float.map_or_else(|| value.to_string(), float_repr)
}

/// Rust changes to an exponent at the same sizes as Python, which gives it a sign and two digits.
pub(super) fn float_repr(number: f64) -> String {
    let text = format!("{number:?}").to_lowercase();
    match text.split_once('e').map(|(digits, exponent)| (digits, exponent.parse::<i32>())) {
        Some((digits, Ok(exponent))) => format!("{digits}e{exponent:+03}"),
        _ => text,
    }
}

/// Jinja gives 0 for what is not a number.
fn int(
    state: &State<'_, '_>,
    value: &Value,
    default: Option<Value>,
    base: Option<u32>,
    named: Kwargs,
) -> Value {
    filters::int(state, value, default, base, named).unwrap_or(0.into())
}

/// Jinja keeps a line break at the end.
fn indent(
    text: StringInput<'_>,
    width: Option<usize>,
    first: Option<bool>,
    blank: Option<bool>,
    named: Kwargs,
) -> Result<String, Error> {
    let end = if text.as_str().ends_with('\n') { "\n" } else { "" };
    Ok(filters::indent(text, width, first, blank, named)?.to_string() + end)
}

fn escape(value: &Value) -> String {
    let entities = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&#34;"), ('\'', "&#39;")];
    entities
        .iter()
        .fold(to_text(value), |text, (character, entity)| text.replace(*character, entity))
}

fn percent(state: &State<'_, '_>, left: Value, right: Value) -> Result<Value, Error> {
    let Some(pattern) = left.as_str() else {
        return state.env().compile_expression("left % right")?.eval(context! { left, right });
    };
    let arguments = if right.is_tuple() { right.try_iter()?.collect() } else { vec![right] };
    format(FormatStyle::Printf, pattern, &arguments).map(Value::from)
}

/// The filter and the method differ in what separates words.
fn title(text: &str, separates: fn(char) -> bool) -> String {
    let words =
        text.split_inclusive(separates).map(|word| word.split_at(word.ceil_char_boundary(1)));
    words.map(|(first, rest)| first.to_uppercase() + &rest.to_lowercase()).collect()
}

fn pad(text: &str, method: &str, width: usize, fill: &str) -> String {
    let missing = width.saturating_sub(text.chars().count());
    let left = match method {
        "ljust" => 0,
        "center" => missing / 2 + (missing & width & 1),
        _ => missing,
    };
    fill.repeat(left) + text + &fill.repeat(missing - left)
}

/// What `strip` removes. In Python, the four separators of ASCII are white space too.
fn stripped(characters: Option<&str>) -> impl Fn(char) -> bool {
    move |one| match characters {
        Some(characters) => characters.contains(one),
        None => one.is_whitespace() || ('\x1c'..='\x1f').contains(&one),
    }
}

fn method(
    state: &mut State<'_, '_>,
    value: &Value,
    name: &str,
    args: &[Value],
) -> Result<Value, Error> {
    let optional = || from_args::<(Option<&str>,)>(args).map(|(text,)| text);
    let required = || from_args::<(&str,)>(args).map(|(text,)| text);
    let triple = |parts: [&str; 3]| Value::from(Tuple::from(parts.map(Value::from)));
    let found = |at: Option<usize>| at.map(Value::from).ok_or_else(|| invalid("value not found"));
    Ok(match (value.as_str(), name) {
        (Some(text), "strip") => text.trim_matches(stripped(optional()?)).into(),
        (Some(text), "lstrip") => text.trim_start_matches(stripped(optional()?)).into(),
        (Some(text), "rstrip") => text.trim_end_matches(stripped(optional()?)).into(),
        (Some(text), "removeprefix") => text.strip_prefix(required()?).unwrap_or(text).into(),
        (Some(text), "removesuffix") => text.strip_suffix(required()?).unwrap_or(text).into(),
        (Some(text), "partition") => {
            let mark = required()?;
            triple(text.split_once(mark).map_or([text, "", ""], |(head, tail)| [head, mark, tail]))
        }
        (Some(text), "rpartition") => {
            let mark = required()?;
            triple(text.rsplit_once(mark).map_or(["", "", text], |(head, tail)| [head, mark, tail]))
        }
        (Some(text), "title") => {
            title(text, |one| !one.is_lowercase() && !one.is_uppercase()).into()
        }
        (Some(text), "ljust" | "rjust" | "center") => {
            let (width, fill): (usize, Option<&str>) = from_args(args)?;
            pad(text, name, width, fill.unwrap_or(" ")).into()
        }
        (Some(text), "zfill") => {
            let (width,): (usize,) = from_args(args)?;
            let (sign, digits) = text.split_at(text.starts_with(['+', '-']).into());
            (sign.to_owned() + &pad(digits, name, width.saturating_sub(sign.len()), "0")).into()
        }
        (Some(text), "splitlines") if args.is_empty() => {
            text.replace("\r\n", "\n").split_terminator(|one| LINE_BREAKS.contains(one)).collect()
        }
        (Some(text), "split" | "rsplit") => {
            let (mark, cuts, named): (Option<&str>, Option<i64>, Kwargs) = from_args(args)?;
            let (mark, cuts) = (mark.or(named.get("sep")?), cuts.or(named.get("maxsplit")?));
            if name == "split" {
                return pycompat::unknown_method_callback(
                    state,
                    value,
                    name,
                    &[mark.into(), cuts.into()],
                );
            }
            let mark = mark.ok_or_else(|| invalid("rsplit needs a separator"))?;
            let cuts = cuts.and_then(|cuts| usize::try_from(cuts).ok()).unwrap_or(text.len());
            text.rsplitn(cuts + 1, mark).collect::<Vec<_>>().into_iter().rev().collect()
        }
        (Some(text), "index") => {
            found(text.find(required()?).map(|at| text[..at].chars().count()))?
        }
        (None, "index") => {
            let (wanted,): (&Value,) = from_args(args)?;
            found(value.try_iter()?.position(|item| item == *wanted))?
        }
        // Templates cannot change lists or dictionaries.
        (None, "copy") => value.clone(),
        _ => pycompat::unknown_method_callback(state, value, name, args)?,
    })
}
