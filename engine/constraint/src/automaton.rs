//! [`Automaton`]: a constraint in the form that a job takes.
//!
//! The *effect* of a text is the state to which it leads from each state. Most tokens have the same
//! effect, such as "stay inside a string", and form one class. The effect of one more byte is computed
//! once and then looked up, so the work is not the product of tokens and states.

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};

use indexmap::IndexSet;
use palisade_proof::Vocabulary;

use crate::budget::{Budget, at_most};
use crate::dfa::{Dfa, byte_ranges, reachable};
use crate::error::{ConstraintError, Result};

/// The table is part of the job's input and of its proof.
const TABLE_BYTES_MAX: usize = 4 << 20;

/// Stands for an end token in automata over bytes. UTF-8 has neither this byte nor the next.
pub(crate) const END: u8 = 0xFE;

/// Stands for a control token in automata over bytes.
pub(crate) fn control_bytes(id: u32) -> [u8; 5] {
    let [a, b, c, d] = id.to_be_bytes();
    [0xFF, a, b, c, d]
}

/// The inputs `token_classes` and `transitions` of a job. It starts in state 0, and an end token can be
/// reached from every state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Automaton {
    /// The class of each token of the vocabulary. Classes are numbered by their first token.
    pub token_classes: Vec<u16>,
    /// `[states, classes]`: the next state, or -1 if the class is not allowed.
    pub transitions: Vec<i16>,
    pub states: usize,
    pub classes: usize,
}

impl Automaton {
    pub(crate) fn new(
        dfa: &Dfa,
        options: &[String],
        vocabulary: &Vocabulary,
        end_tokens: &[u32],
    ) -> Result<Self> {
        let budget = Budget::default();
        budget.allocate((vocabulary.size() as usize).saturating_mul(32))?;
        let end_tokens: BTreeSet<_> = end_tokens.iter().collect();
        let mut effects = Effects::new(dfa, &budget)?;
        let (mut texts, mut effect_of_token) = (Vec::new(), Vec::new());
        for (id, token) in (0..).map_while(|id| Some((id, vocabulary.get(id)?))) {
            budget.work(token.bytes.len())?;
            effect_of_token.push(if end_tokens.contains(&id) {
                effects.of(&[END])?
            } else if token.is_control {
                effects.of(&control_bytes(id))?
            } else if token.bytes.is_empty() || token.bytes.iter().any(|byte| *byte >= END) {
                Effects::FORBIDDEN
            } else {
                texts.push(&token.bytes[..]);
                effects.of(&token.bytes)?
            });
        }
        check_spelling(options, &texts, &budget)?;
        Self::tabulate(dfa, &effects.known, &effect_of_token, &budget)
    }

    fn tabulate(
        dfa: &Dfa,
        effects: &IndexSet<Effect>,
        effect_of_token: &[usize],
        budget: &Budget,
    ) -> Result<Self> {
        let used: IndexSet<_> = effect_of_token.iter().copied().collect();
        let useful = useful_states(dfa, used.iter().map(|effect| &effects[*effect]), budget)?;
        let states = useful.len();
        let mut numbers = vec![-1; dfa.states.len()];
        useful.iter().zip(0..=i16::MAX).for_each(|(state, number)| numbers[*state] = number);

        let mut columns = IndexSet::new();
        let mut class_of_effect = vec![0; effects.len()];
        for effect in used {
            budget.work(states)?;
            let mut column = vec![-1; states];
            for [from, to] in effects[effect].iter().map(|pair| pair.map(usize::from)) {
                if let Ok(row) = usize::try_from(numbers[from]) {
                    column[row] = numbers[to];
                }
            }
            class_of_effect[effect] = u16::try_from(columns.insert_full(column).0)
                .map_err(|_| ConstraintError::TooLarge { limit: 1 << 16, unit: "classes" })?;
            at_most(2 * states * columns.len(), TABLE_BYTES_MAX, "bytes for its table")?;
        }
        let row = |state| columns.iter().map(move |column| column[state]);
        Ok(Self {
            token_classes: effect_of_token.iter().map(|effect| class_of_effect[*effect]).collect(),
            transitions: (0..states).flat_map(row).collect(),
            states,
            classes: columns.len(),
        })
    }
}

/// Each state in which a text is allowed, with the state after it.
type Effect = Box<[[u16; 2]]>;

struct Effects<'a> {
    budget: &'a Budget,
    known: IndexSet<Effect>,
    /// Bytes of one range lead to the same states.
    range_of_byte: [usize; 256],
    /// `[ranges][states]`: the next state, or [`Self::NO_STATE`].
    steps: Vec<Vec<u16>>,
    /// `[known, ranges]`: the effect with one more byte, or [`Self::UNKNOWN`].
    longer: Vec<u32>,
}

impl<'a> Effects<'a> {
    const FORBIDDEN: usize = 0;
    const EMPTY_TEXT: usize = 1;
    const NO_STATE: u16 = u16::MAX;
    const UNKNOWN: u32 = u32::MAX;

    fn new(dfa: &Dfa, budget: &'a Budget) -> Result<Self> {
        let states = (0..Self::NO_STATE).take(dfa.states.len());
        let (mut range_of_byte, mut steps) = ([0; 256], Vec::new());
        for (first, last) in byte_ranges(dfa.states.iter().flat_map(|state| &state.edges)) {
            budget.allocate(2 * dfa.states.len())?;
            range_of_byte[first.into()..=last.into()].fill(steps.len());
            let step = |state: u16| u16::try_from(dfa.step(state.into(), first)?).ok();
            steps.push(states.clone().map(|state| step(state).unwrap_or(Self::NO_STATE)).collect());
        }
        let known = IndexSet::from([Effect::default(), states.map(|state| [state; 2]).collect()]);
        let longer = vec![Self::UNKNOWN; known.len() * steps.len()];
        Ok(Self { budget, known, range_of_byte, steps, longer })
    }

    /// The index in `known` of the effect of a text.
    fn of(&mut self, text: &[u8]) -> Result<usize> {
        text.iter().try_fold(Self::EMPTY_TEXT, |effect, byte| {
            let range = self.range_of_byte[usize::from(*byte)];
            let cell = effect * self.steps.len() + range;
            if self.longer[cell] == Self::UNKNOWN {
                self.longer[cell] = self.extend(effect, range)?;
            }
            Ok(self.longer[cell] as usize)
        })
    }

    fn extend(&mut self, effect: usize, range: usize) -> Result<u32> {
        let (before, step) = (&self.known[effect], &self.steps[range]);
        self.budget.work(32 + 2 * before.len())?;
        let after = before.iter().map(|&[from, to]| [from, step[usize::from(to)]]);
        let after = after.filter(|[_, to]| *to != Self::NO_STATE).collect();
        let (index, is_new) = self.known.insert_full(after);
        if is_new {
            self.budget.allocate(64 + 4 * (self.known[index].len() + self.steps.len()))?;
            self.longer.resize(self.known.len() * self.steps.len(), Self::UNKNOWN);
        }
        Ok(u32::try_from(index).expect("the budget allows fewer effects"))
    }
}

/// The states on a path of tokens from the start to an end token. A vocabulary that lacks some bytes
/// could get stuck in the others.
fn useful_states<'a>(
    dfa: &Dfa,
    effects: impl Iterator<Item = &'a Effect>,
    budget: &Budget,
) -> Result<BTreeSet<usize>> {
    let mut outgoing = vec![Vec::new(); dfa.states.len()];
    let mut incoming = outgoing.clone();
    for effect in effects {
        budget.allocate(8 * effect.len())?;
        for &[from, to] in effect {
            outgoing[usize::from(from)].push(to);
            incoming[usize::from(to)].push(from);
        }
    }
    let ended = (0..dfa.states.len()).filter(|state| dfa.states[*state].is_accepting);
    let can_end = reachable(ended, |state| incoming[state].iter().map(|from| usize::from(*from)));
    if !can_end.contains(&0) {
        return Err(ConstraintError::Unwritable);
    }
    Ok(&can_end & &reachable([0], |state| outgoing[state].iter().map(|to| usize::from(*to))))
}

/// An option that no tokens spell would vanish, and the model would seem to have decided against it.
fn check_spelling(options: &[String], tokens: &[&[u8]], budget: &Budget) -> Result<()> {
    let singles: HashSet<_> =
        tokens.iter().filter(|token| token.len() == 1).map(|token| token[0]).collect();
    for option in options.iter().filter(|text| text.bytes().any(|byte| !singles.contains(&byte))) {
        let mut is_boundary = vec![false; option.len() + 1];
        is_boundary[0] = true;
        for at in 0..option.len() {
            if is_boundary[at] {
                let rest = &option.as_bytes()[at..];
                budget.work(tokens.len() * (1 + rest.len() / 64))?;
                let fitting = tokens.iter().filter(|token| rest.starts_with(token));
                fitting.for_each(|token| is_boundary[at + token.len()] = true);
            }
        }
        if !is_boundary[option.len()] {
            return Err(ConstraintError::OptionUnwritable(option.clone()));
        }
    }
    Ok(())
}
