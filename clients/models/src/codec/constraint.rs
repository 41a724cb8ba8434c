//! Compares the constraint of a job with what its client says about it.

use palisade_constraint::Constraint;
use palisade_proof::{Tensor, ports};
use palisade_protocol::tensor::Dtype;
use palisade_sdk::Result;

use super::refused;
use crate::ImportedModel;

impl ImportedModel {
    /// Whether a job's `inputs` hold exactly the automaton of `note`, the value of its note's entry
    /// `constraint`. A note that does not compile describes no automaton.
    ///
    /// # Errors
    /// If the model has no tokenizer.
    pub fn has_constraint(&self, inputs: &[Tensor], note: &str) -> Result<bool> {
        let (Some(card), Some(vocabulary)) = (self.card(), self.vocabulary()?) else {
            return Err(refused("the model was imported without a tokenizer"));
        };
        let compile = |constraint: Constraint| constraint.compile(&vocabulary, &card.end_tokens);
        let Ok(automaton) = Constraint::from_note(note).and_then(compile) else {
            return Ok(false);
        };
        let has = |name: &str, dtype, dims: &[usize], elements| {
            let dims = dims.iter().map(|length| *length as u64).collect();
            inputs.contains(&Tensor { name: name.to_owned(), dtype, dims, elements })
        };
        let classes = automaton.token_classes.iter().flat_map(|class| class.to_le_bytes());
        let table = automaton.transitions.iter().flat_map(|state| state.to_le_bytes());
        let shape = [automaton.states, automaton.classes];
        Ok(has(
            ports::TOKEN_CLASSES,
            Dtype::U16,
            &[automaton.token_classes.len()],
            classes.collect(),
        ) && has(ports::TRANSITIONS, Dtype::I16, &shape, table.collect()))
    }
}
