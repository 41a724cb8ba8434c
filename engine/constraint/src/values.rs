//! Lists the values that were allowed at one place of an answer.
//!
//! They are read from the automaton, and not from the schema. A schema has many ways to make an `enum`
//! of two values allow only one, but none of them can hide from the automaton that the model had to follow.

use indexmap::IndexSet;

use crate::automaton::{Automaton, AutomatonState, END, MARK};
use crate::budget::ConstraintBudget;
use crate::error::Result;
use crate::prices;

/// A place counts as open if it allows more values than this that the constraint does not spell out.
/// So a rating from 1 to 10 is a choice, and a year is not.
const UNLISTED_MAX: usize = 16;

/// A number is free if all of these were allowed in its place, which no range of a few values does.
const NUMBERS: &[&str] = &["0", "1", "50", "999999999"];

/// What kind of text a value is, which says where it ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueKind {
    /// All the rest of the answer.
    Answer,
    /// A value of JSON that contains no other. The `[` of a list with items stands for that list.
    Scalar,
    /// The name of a function.
    Name,
}

/// What a byte means after the beginning of a value.
enum Continuation {
    Continues,
    Ends,
    /// No value begins here, as with white space.
    Nothing,
    /// Something begins that is not a value of this kind, such as an object.
    Other,
}

/// Whether the name of a function, or a number or keyword of JSON, can have this byte.
#[must_use]
pub fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-.+".contains(&byte)
}

impl ValueKind {
    fn next(self, value: &[u8], byte: u8) -> Continuation {
        match (self, value, byte) {
            (Self::Answer, _, END) => Continuation::Ends,
            (Self::Answer, _, MARK..) => Continuation::Other,
            (Self::Answer, ..) | (Self::Scalar, [], b'"') => Continuation::Continues,
            (_, [b'"', content @ .., b'"'], _) if !ends_in_escape(content) => Continuation::Ends,
            (_, [b'"', ..], _) => Continuation::Continues,
            _ if is_name_byte(byte) => Continuation::Continues,
            (_, [], b' ' | b'\n' | b']') => Continuation::Nothing,
            (_, [], _) => Continuation::Other,
            _ => Continuation::Ends,
        }
    }

    /// `5.0` and `5` are one value.
    fn shortest(self, value: &str) -> &str {
        if self == Self::Scalar && value.contains('.') && !value.contains(['"', 'e']) {
            return value.trim_end_matches('0').trim_end_matches('.');
        }
        value
    }
}

fn ends_in_escape(content: &[u8]) -> bool {
    content.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

impl Automaton {
    /// All values that can begin in `state`, and the position of `chosen` among them. `None` if the place
    /// is open, as a free string is, or if `chosen` is not one of them.
    ///
    /// # Errors
    /// If the budget is exceeded.
    pub fn values(
        &self,
        state: AutomatonState,
        kind: ValueKind,
        chosen: &str,
        budget: &ConstraintBudget,
    ) -> Result<Option<(Vec<String>, usize)>> {
        let Some(mut values) = self.search(state, kind, budget)? else { return Ok(None) };
        let order = |value: &String| self.options.get_index_of(value).unwrap_or(usize::MAX);
        values.sort_by_cached_key(|value| (order(value), value.len(), value.clone()));
        let position = values.iter().position(|value| value == kind.shortest(chosen));
        Ok(position.map(|position| {
            chosen.clone_into(&mut values[position]);
            (values, position)
        }))
    }

    /// Whether the model could write what it liked in place of `value`, a scalar of JSON that began in
    /// `state`. A string is free if every letter and digit was allowed at each of its positions. So a
    /// pattern cannot dictate a word and then pose as open by allowing many kinds of padding after it.
    /// An empty list or object is free if it could have had content, and another list if it could have
    /// been empty.
    ///
    /// # Errors
    /// If the budget is exceeded.
    pub fn is_free(
        &self,
        state: AutomatonState,
        value: &str,
        budget: &ConstraintBudget,
    ) -> Result<bool> {
        let after = |state, text: &[u8]| {
            text.iter().try_fold(state, |state, byte| self.after_byte(state, *byte))
        };
        let Some(content) = value.strip_prefix('"') else {
            budget.work(prices::FREEDOM_TEST_STEPS)?;
            let is_whole = |text: &[u8]| {
                let ends = |state| {
                    self.can_end(state)
                        || b",]}".iter().any(|end| self.after_byte(state, *end).is_some())
                };
                after(state, text).is_some_and(ends)
            };
            return Ok(match value {
                "null" => true,
                "[" => after(state, b"[]").is_some(),
                "[]" | "{}" => !self.stays_empty(state, value, budget)?,
                "true" | "false" => is_whole(b"true") && is_whole(b"false"),
                _ => NUMBERS.iter().all(|number| is_whole(number.as_bytes())),
            });
        };
        let mut state = self.after_byte(state, b'"');
        let mut is_escaped = false;
        for character in content.chars() {
            budget.work(prices::FREEDOM_TEST_STEPS)?;
            let Some(here) = state else { return Ok(false) };
            let mut letters = (b'0'..=b'z').filter(u8::is_ascii_alphanumeric);
            if !is_escaped && !letters.all(|byte| self.after_byte(here, byte).is_some()) {
                return Ok(false);
            }
            is_escaped = !is_escaped && character == '\\';
            state = after(here, character.encode_utf8(&mut [0; 4]).as_bytes());
        }
        Ok(true)
    }

    /// Whether only the second of `brackets` can follow the first. Any other byte would lead to content:
    /// the automaton has no dead ends, and a schema allows no white space between empty brackets.
    fn stays_empty(
        &self,
        state: AutomatonState,
        brackets: &str,
        budget: &ConstraintBudget,
    ) -> Result<bool> {
        budget.work(prices::FREEDOM_TEST_STEPS)?;
        let mut bytes = brackets.bytes();
        let inside = bytes.next().and_then(|open| self.after_byte(state, open));
        Ok(inside.and_then(|inside| self.forced(inside).next()) == bytes.next())
    }

    /// The list or object that begins with `byte` in `state`, if it has to be empty. It is then a value
    /// like a keyword.
    fn forced_empty(
        &self,
        state: AutomatonState,
        kind: ValueKind,
        byte: u8,
        budget: &ConstraintBudget,
    ) -> Result<Option<&'static str>> {
        let brackets = match (kind, byte) {
            (ValueKind::Scalar, b'[') => "[]",
            (ValueKind::Scalar, b'{') => "{}",
            _ => return Ok(None),
        };
        Ok(self.stays_empty(state, brackets, budget)?.then_some(brackets))
    }

    /// A depth-first search. Each branch leads to a value, so too many branches show an open place, and
    /// that also ends the search in a cycle.
    fn search(
        &self,
        start: AutomatonState,
        kind: ValueKind,
        budget: &ConstraintBudget,
    ) -> Result<Option<Vec<String>>> {
        let mut values = IndexSet::new();
        let mut unlisted = 0;
        let mut value = Vec::new();
        // A state, with the length of the value before it and the byte that leads to it.
        let mut pending = vec![(start.0, 0, None)];
        while let Some((state, length, byte)) = pending.pop() {
            value.truncate(length);
            value.extend(byte);
            let mut is_complete = false;
            for edge in &self.dfa.states[state].edges {
                for byte in edge.first..=edge.last {
                    budget.work(prices::SEARCH_BYTE_STEPS)?;
                    match kind.next(&value, byte) {
                        Continuation::Continues => {
                            pending.push((edge.next, value.len(), Some(byte)))
                        }
                        Continuation::Ends => is_complete = true,
                        Continuation::Nothing => {}
                        Continuation::Other => {
                            match self.forced_empty(AutomatonState(state), kind, byte, budget)? {
                                Some(empty) => drop(values.insert(empty.to_owned())),
                                None => return Ok(None),
                            }
                        }
                    }
                }
            }
            if is_complete {
                budget.allocate(
                    prices::FOUND_VALUE_BYTES + prices::FOUND_VALUE_BYTE_MEMORY * value.len(),
                )?;
                let text = kind.shortest(&String::from_utf8_lossy(&value)).to_owned();
                let is_listed = self.options.contains(&text);
                unlisted += usize::from(values.insert(text) && !is_listed);
            }
            if unlisted > UNLISTED_MAX || pending.len() > self.options.len() + UNLISTED_MAX {
                return Ok(None);
            }
        }
        Ok(Some(values.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Constraint::{self, Choices, Regex};
    use crate::testing::{compiled, schema};

    /// `answer` has `|` before the chosen value.
    fn listed(constraint: &Constraint, kind: ValueKind, answer: &str) -> String {
        let automaton = compiled(constraint);
        let (before, chosen) = answer.split_once('|').unwrap();
        let step = |state, byte| automaton.after_byte(state, byte).unwrap();
        let state = before.bytes().fold(AutomatonState::default(), step);
        let found = automaton.values(state, kind, chosen, &ConstraintBudget::default()).unwrap();
        found.map_or("open".to_owned(), |(values, position)| {
            assert_eq!(values[position], chosen);
            values.join(" ")
        })
    }

    #[test]
    fn a_place_lists_what_was_really_allowed_there() {
        let branches = r#"{"items": {"enum": [1, 2, "yes", "no"]}, "anyOf": [
            {"prefixItems": [{"const": 1}, {"const": "no"}]}, {"prefixItems": [{"const": 2}]}]}"#;
        for (source, answer, expected) in [
            (r#"{"enum": ["yes", "no", "no\"", "\\"]}"#, r#"|"no""#, r#""yes" "no" "no\"" "\\""#),
            (r#"{"items": {"type": ["boolean", "null"]}}"#, "[|true", "null true false"),
            (r#"{"enum": ["yes", "no"], "allOf": [{"const": "no"}]}"#, r#"|"no""#, r#""no""#),
            (r#"{"enum": [1, "no"], "type": "string"}"#, r#"|"no""#, r#""no""#),
            (r#"{"pattern": "^(yes|no)$", "maxLength": 2}"#, r#"|"no""#, r#""no""#),
            (branches, r#"[1, |"no""#, r#""no""#),
            (branches, r#"[2, |"no""#, r#"1 2 "yes" "no""#),
            (r#"{"minimum": 50, "maximum": 50}"#, "|50.00", "50.00"),
            (r#"{"type": "integer", "minimum": 8, "maximum": 11}"#, "|10", "8 9 10 11"),
            (r#"{"type": "integer", "minimum": 0, "maximum": 99}"#, "|1", "open"),
            (r#"{"minimum": 0, "maximum": 1}"#, "|1", "open"),
            (r#"{"type": ["string", "null"]}"#, "|null", "open"),
            (r#"{"type": ["object", "null"]}"#, "|null", "open"),
            (r#"{"type": ["array", "null"], "maxItems": 0}"#, "|null", "null []"),
            (r#"{"type": ["array", "null"], "maxItems": 0}"#, "|[]", "null []"),
            (r#"{"anyOf": [{"const": "no"}, {"const": {}}]}"#, r#"|"no""#, r#""no" {}"#),
            (r#"{"pattern": "^no+$"}"#, r#"|"no""#, "open"),
        ] {
            assert_eq!(listed(&schema(source), ValueKind::Scalar, answer), expected, "{source}");
        }
    }

    #[test]
    fn a_whole_answer_is_a_choice_if_it_has_few_or_only_listed_values() {
        let regex = |source: &str| listed(&Regex(source.to_owned()), ValueKind::Answer, "|no");
        assert_eq!(["n[o]", "not?|yes", "no+"].map(regex), ["no", "no not yes", "open"]);
        let many: Vec<_> = (0..300).rev().map(|number| number.to_string()).collect();
        assert_eq!(listed(&Choices(many.clone()), ValueKind::Answer, "|7"), many.join(" "));
    }
}
