//! Checks that a statement binds one thing: `let (a, b) = (x, y);` is written as two statements,
//! because a reader expects a tuple to hold things that belong together.
//!
//! The form stays where evaluation needs it, which is when a later value reads a name that an
//! earlier element binds, as in `(a, b) = (b, a);`. Refutable patterns are not reported, and neither
//! is a tuple that a call returns.

use crate::tokens::tokenize;
use crate::tree::{Tree, Violation, violation};

pub(crate) fn one_binding_a_statement(tree: &Tree) -> Vec<Violation> {
    let mut found = Vec::new();
    for (path, text) in tree.rust() {
        for line in offending_lines(text) {
            found.push(violation(path, line, "bind each value in a statement of its own"));
        }
    }
    found
}

fn offending_lines(source: &str) -> Vec<usize> {
    let tokens = tokenize(source);
    let texts: Vec<&str> = tokens.iter().map(|token| token.text).collect();
    let mut lines = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let (before, rest) = texts.split_at(index);
        if may_precede_pattern(before) && can_be_split(rest) == Some(true) {
            lines.push(token.line);
        }
    }
    lines
}

/// Whether these tokens end with an irrefutable `let`, or where an assignment can begin.
fn may_precede_pattern(tokens: &[&str]) -> bool {
    match tokens {
        [.., "if" | "while" | "&&", "let"] => false,
        [] | [.., "let" | ";" | "{" | "}" | "=>"] => true,
        _ => false,
    }
}

/// Whether the statement that begins with `tokens` means the same as one statement for each value.
/// `None` if it does not assign a tuple or array of values to as many patterns.
fn can_be_split(tokens: &[&str]) -> Option<bool> {
    let bracket = *tokens.first().filter(|token| matches!(**token, "(" | "["))?;
    let (patterns, rest) = split_group(tokens)?;
    let rest = skip_type(rest)?.strip_prefix(&["="])?;
    if rest.first() != Some(&bracket) {
        return None;
    }
    let (values, rest) = split_group(rest)?;
    // Anything else makes the group part of a larger expression, or is the `else` of a `let`.
    let ends_here = matches!(rest.first(), Some(&(";" | "," | "}")));
    let patterns = elements(patterns)?;
    let values = elements(values)?;
    if !ends_here || patterns.len() < 2 || patterns.len() != values.len() {
        return None;
    }
    let is_read_later = |(index, pattern): (usize, &&[&str])| {
        let later = &values[index + 1..];
        names(pattern).any(|name| later.iter().any(|value| reads(value, name)))
    };
    Some(!patterns.iter().enumerate().any(is_read_later))
}

/// Splits tokens that begin with a bracket into those inside it and those after its end.
fn split_group<'a>(tokens: &'a [&'a str]) -> Option<(&'a [&'a str], &'a [&'a str])> {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        match *token {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some((tokens.get(1..index)?, &tokens[index + 1..]));
        }
    }
    None
}

/// The tokens after a type annotation, or all of them if they begin with none.
fn skip_type<'a>(tokens: &'a [&'a str]) -> Option<&'a [&'a str]> {
    match tokens {
        [":", "(" | "[", ..] => Some(split_group(&tokens[1..])?.1),
        [":", ..] => {
            let end = tokens.iter().position(|token| matches!(*token, "=" | ";"))?;
            Some(&tokens[end..])
        }
        _ => Some(tokens),
    }
}

/// Splits a list at its own commas, which are not those in brackets, type arguments or the
/// parameters of a closure.
fn elements<'a>(list: &'a [&'a str]) -> Option<Vec<&'a [&'a str]>> {
    let mut elements = Vec::new();
    let mut start = 0;
    let mut index = 0;
    while index < list.len() {
        let rest = &list[index..];
        let begins_closure = matches!(list[start..index], [] | ["move"]);
        index += match rest {
            ["(" | "[" | "{", ..] => split_group(rest)?.0.len() + 2,
            ["::", "<", ..] => type_arguments_len(rest)?,
            ["|", parameters @ ..] if begins_closure => {
                parameters.iter().position(|token| *token == "|")? + 2
            }
            [",", ..] => {
                elements.push(&list[start..index]);
                start = index + 1;
                1
            }
            _ => 1,
        };
    }
    if start < list.len() {
        elements.push(&list[start..]);
    }
    Some(elements)
}

/// The number of tokens up to and including the `>` that closes the first `<`.
fn type_arguments_len(tokens: &[&str]) -> Option<usize> {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        match *token {
            "<" => depth += 1,
            ">" if depth == 1 => return Some(index + 1),
            ">" => depth -= 1,
            _ => {}
        }
    }
    None
}

/// The names that a pattern binds. For a target such as `self.total` they include `self`, because
/// any method of it may read the field.
fn names<'a>(pattern: &'a [&'a str]) -> impl Iterator<Item = &'a str> {
    let is_name = |token: &&str| {
        token.starts_with(|first: char| first.is_lowercase() || first == '_')
            && !matches!(*token, "_" | "mut" | "ref")
    };
    pattern.iter().copied().filter(is_name)
}

/// Whether an expression reads the variable `name`, also through a format string.
fn reads(value: &[&str], name: &str) -> bool {
    value.iter().enumerate().any(|(index, token)| {
        let is_member = matches!(value[..index], [.., "." | "::"]);
        let is_label_or_module = matches!(value[index + 1..], [":" | "::", ..]);
        let is_captured =
            token.contains(&format!("{{{name}}}")) || token.contains(&format!("{{{name}:"));
        is_captured || (*token == name && !is_member && !is_label_or_module)
    })
}

#[test]
fn unrelated_values_in_one_statement_are_reported() {
    let statements = [
        "let (a, b) = (x, y);",
        "let [a, b] = [x, y];",
        "(a, b) = (x, y);",
        "[a, b] = [x, y];",
        "let (mut a, _, c) = (1, 2, 3);",
        "let (a, b) = (\n    x,\n    y,\n);",
        "let (a, b): (u8, Map<K, V>) = (x, y);",
        "let [a, b]: [u8; 2] = [x, y];",
        "let (a, b): Pair<u8> = (x, y);",
        "let (a, b) = (f(x, g(y, z)), S { c: [1, 2], d });",
        "let (a, b) = (Map::<K, Vec<V>>::new(), move |c, d| c | d);",
        r##"let (a, b, c) = (')', "\", (", r#"", ("#);"##,
        "let ((a, b), c) = (pair(), y);",
        "match x { None => (a, b) = (x, y), }",
        // Each of these reads only what a separate statement would read too.
        "let (a, b) = (a.clone(), b.clone());",
        "let (a, b) = (b, x);",
        "let (a, b) = (x.a, S { a: y.a });",
    ];
    for statement in statements {
        let source = format!("fn f<'a>() {{ /* \n */\n{statement}\n}}");
        assert_eq!(offending_lines(&source), [3], "{statement}");
    }
}

#[test]
fn needed_tuples_and_refutable_patterns_are_allowed() {
    let statements = [
        "(a, b) = (b, a);",
        "let (a, b) = (a.min(b), a.max(b));",
        "let (a, b, c) = (x, y, 0..a);",
        r#"let (a, b) = (x, format!("{a:?}"));"#,
        "(self.a, self.b) = (x, self.total());",
        "if let (Some(a), Some(b)) = (x, y) {}",
        "if c && let (Some(a), Some(b)) = (x, y) {}",
        "while let [Some(a), Some(b)] = [x, y] {}",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "let (a, b) = split(x, y);",
        "let [a, b] = [x, y].map(f);",
        "let [a, b] = [x; 2];",
        "let (a, b) = (if c { p } else { q });",
        "let pair = (x, y);",
        "(a, b) == (x, y);",
        "// let (a, b) = (x, y);",
        "let text = \"; let (a, b) = (x, y);\";",
    ];
    for statement in statements {
        let lines = offending_lines(&format!("fn f() {{ {statement} }}"));
        assert!(lines.is_empty(), "{statement}");
    }
}
