//! [`Automata`]: a cache of compiled constraints. Applications send the same schema with every request.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use palisade_constraint::{Automaton, Constraint};
use palisade_protocol::digest::{Digest, sha256};

use crate::lock;

const ENTRIES_MAX: usize = 256;
const BYTES_MAX: usize = 24 << 20;

#[derive(Default)]
pub(crate) struct Automata {
    /// The least recently used comes first.
    cached: Mutex<VecDeque<(Digest, Arc<Automaton>)>>,
    /// Compiling takes far more memory than its result, so only one thread does it at a time.
    compiling: Mutex<()>,
}

impl Automata {
    /// The automaton of a constraint for the model with this root. A cached one never waits for a
    /// compilation.
    pub(super) fn get<E>(
        &self,
        root: Digest,
        constraint: &Constraint,
        compile: impl FnOnce() -> Result<Automaton, E>,
    ) -> Result<Arc<Automaton>, E> {
        let key = sha256(&[&root.0, constraint.to_note().as_bytes()].concat());
        if let Some(automaton) = self.find(key) {
            return Ok(automaton);
        }
        let _turn = lock(&self.compiling);
        if let Some(automaton) = self.find(key) {
            return Ok(automaton);
        }
        let automaton = Arc::new(compile()?);
        let mut cached = lock(&self.cached);
        cached.push_back((key, automaton.clone()));
        while cached.len() > ENTRIES_MAX
            || cached.iter().map(|(_, one)| size_bytes(one)).sum::<usize>() > BYTES_MAX
        {
            cached.pop_front();
        }
        Ok(automaton)
    }

    fn find(&self, key: Digest) -> Option<Arc<Automaton>> {
        let mut cached = lock(&self.cached);
        let at = cached.iter().position(|(other, _)| *other == key)?;
        let (_, automaton) = cached.remove(at)?;
        cached.push_back((key, automaton.clone()));
        Some(automaton)
    }
}

pub(super) fn size_bytes(automaton: &Automaton) -> usize {
    size_of_val(&automaton.token_classes[..]) + size_of_val(&automaton.transitions[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_drops_the_least_recently_used_automaton() {
        let (automata, mut compiled) = (Automata::default(), Vec::new());
        let (first, other_model, other_regex) = ((0, "a"), (1, "a"), (0, "b"));
        for (model, regex) in [first, other_model, first, other_regex, first, other_model] {
            let half_of_the_cache = || {
                compiled.push((model, regex));
                let token_classes = vec![0; BYTES_MAX / 4];
                Ok::<_, ()>(Automaton {
                    token_classes,
                    transitions: Vec::new(),
                    states: 0,
                    classes: 0,
                })
            };
            automata
                .get(sha256(&[model]), &Constraint::Regex(regex.into()), half_of_the_cache)
                .unwrap();
        }
        assert_eq!(compiled, [first, other_model, other_regex, other_model]);
    }
}
