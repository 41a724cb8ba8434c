//! [`Automaton`]: a compiled constraint, which reads an answer byte by byte.

use indexmap::IndexSet;

use crate::dfa::Dfa;

// What is not text is written with bytes that UTF-8 does not have.
pub(crate) const MARK: u8 = 0xFD;
pub(crate) const END: u8 = 0xFE;
const CONTROL: u8 = 0xFF;

/// Stands for a control token.
pub(crate) fn control_bytes(id: u32) -> [u8; 5] {
    let [a, b, c, d] = id.to_be_bytes();
    [CONTROL, a, b, c, d]
}

/// Says which bytes may continue an answer. From each of its states, the answer can be completed.
#[derive(Debug)]
pub struct Automaton {
    pub(crate) dfa: Dfa,
    /// The texts that the constraint spells out, such as the values of an `enum`.
    pub(crate) options: IndexSet<String>,
}

/// A state of one [`Automaton`]. The default is that of the empty answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AutomatonState(pub(crate) usize);

impl Automaton {
    /// `None` if the byte is not allowed.
    #[must_use]
    #[inline]
    pub fn after_byte(&self, state: AutomatonState, byte: u8) -> Option<AutomatonState> {
        // A token's own bytes must not pass for the mark, the end or a control token.
        self.dfa.step(state.0, byte).filter(|_| byte < MARK).map(AutomatonState)
    }

    /// `None` if the control token with this id is not allowed.
    #[must_use]
    pub fn after_control(&self, state: AutomatonState, id: u32) -> Option<AutomatonState> {
        let step = |state, byte| self.dfa.step(state, byte);
        control_bytes(id).into_iter().try_fold(state.0, step).map(AutomatonState)
    }

    /// The text that must follow, up to the next place with an alternative.
    pub fn forced(&self, mut state: AutomatonState) -> impl Iterator<Item = u8> {
        std::iter::from_fn(move || match self.dfa.states[state.0].edges[..] {
            [only] if only.first == only.last && only.first < MARK => {
                state = AutomatonState(only.next);
                Some(only.first)
            }
            _ => None,
        })
    }

    /// Whether the answer satisfies the constraint.
    #[must_use]
    pub fn can_end(&self, state: AutomatonState) -> bool {
        self.dfa.step(state.0, END).is_some()
    }

    /// Whether nothing more is allowed.
    #[must_use]
    pub fn must_end(&self, state: AutomatonState) -> bool {
        self.dfa.states[state.0].edges.iter().all(|edge| edge.first >= MARK && edge.last <= END)
    }

    /// Whether the answer has reached a [`Constraint::Mark`](crate::Constraint::Mark).
    #[must_use]
    pub fn is_marked(&self, state: AutomatonState) -> bool {
        self.dfa.step(state.0, MARK).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Constraint::{Regex, Token};
    use crate::testing::{compiled, schema};
    use crate::{ConstraintBudget, ConstraintError};

    #[test]
    fn text_has_only_complete_characters_and_cannot_spell_a_control_token_or_the_end() {
        let text = compiled(&Regex(".".to_owned()));
        let start = AutomatonState::default();
        let half = text.after_byte(start, 0xC3).unwrap();
        assert!(!text.can_end(half) && !text.must_end(half));
        assert_eq!([text.after_byte(half, b'a'), text.after_control(start, 1)], [None; 2]);
        let whole = text.after_byte(half, 0xA9).unwrap();
        assert!(text.can_end(whole) && text.must_end(whole));
        assert_eq!(text.after_byte(whole, END), None);

        let call = compiled(&Token(1));
        assert!(!call.must_end(start) && call.can_end(call.after_control(start, 1).unwrap()));
        assert_eq!([call.after_byte(start, CONTROL), call.after_control(start, 2)], [None; 2]);
    }

    #[test]
    fn the_same_answers_give_the_same_minimal_automaton() {
        let dfa = |source: &str| compiled(&Regex(source.to_owned())).dfa;
        assert_eq!(dfa("éa|aa|é|a"), dfa("[aé]a?"));
        assert_eq!(dfa("(a*b*)*a(1a)*"), dfa("[ab]*(a1a1)*(a|a1a)"));
    }

    #[test]
    fn compiling_takes_the_same_fuel_and_memory_each_time_and_no_more_than_it_gets() {
        let constraint = schema(r#"{"properties": {"a": {"format": "date"}, "b": {}}}"#);
        let budget = ConstraintBudget::default();
        constraint.compile(&budget).unwrap();
        let fuel = budget.fuel_used();
        let bytes = budget.bytes_used();
        let error = |fuel, bytes| constraint.compile(&ConstraintBudget::new(fuel, bytes)).err();
        assert_eq!(error(fuel, bytes), None);
        assert_eq!(error(fuel - 1, bytes), Some(ConstraintError::OverBudget));
        assert_eq!(error(fuel, bytes - 1), Some(ConstraintError::OverBudget));
    }
}
