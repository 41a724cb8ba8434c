//! Helpers of the tests.

use palisade_requests::Format;

use crate::automaton::END;
use crate::{Automaton, Constraint, ConstraintBudget};

pub(crate) fn schema(json: &str) -> Constraint {
    Constraint::from(&Format::JsonSchema(serde_json::from_str(json).expect(json)))
}

pub(crate) fn compiled(constraint: &Constraint) -> Automaton {
    constraint
        .compile(&ConstraintBudget::default())
        .unwrap_or_else(|error| panic!("{constraint:?}: {error}"))
}

/// Tells whether a text is a complete answer.
pub(crate) fn matcher(constraint: &Constraint) -> impl Fn(&str) -> bool + use<> {
    let dfa = compiled(constraint).dfa;
    move |text| dfa.accepts(&[text.as_bytes(), &[END]].concat())
}

/// Checks a table in which each constraint is followed by lines of answers, separated by ` | `: `+` for
/// allowed and `-` for forbidden ones. A line with `!` has a part of its error.
pub(crate) fn check_table(parse: impl Fn(&str) -> Constraint, table: &str) {
    let mut source = "";
    for line in table.trim().lines().map(str::trim) {
        match line.split_once(' ') {
            Some(("!", expected)) => {
                let error = parse(source)
                    .compile(&ConstraintBudget::default())
                    .expect_err(source)
                    .to_string();
                assert!(error.contains(expected), "{source}: {error}");
            }
            Some((sign @ ("+" | "-"), answers)) => {
                let allows = matcher(&parse(source));
                for answer in answers.split(" | ") {
                    assert_eq!(
                        allows(&answer.replace('⏎', "\n")),
                        sign == "+",
                        "{source}: {answer}"
                    );
                }
            }
            _ => source = line,
        }
    }
}

/// All texts of at most `length` characters.
pub(crate) fn all_texts(alphabet: &str, length: usize) -> Vec<String> {
    (0..length).fold(vec![String::new()], |shorter, _| {
        let longer =
            shorter.iter().flat_map(|text| alphabet.chars().map(move |one| format!("{text}{one}")));
        longer.chain([String::new()]).collect()
    })
}
