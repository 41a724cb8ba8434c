//! Checks whether a text was split into tokens as the model's tokenizer splits it.
//!
//! `un`, `safe` and `uns`, `afe` read the same in a proof, but a model may answer them differently.
//! Special tokens are visible there, so only the runs of tokens between them need checking. A run is
//! *usual* if the tokenizer gives exactly that run for its text.

use serde::{Deserialize, Serialize};

use super::Pipeline;
use super::controls::UNKNOWN_TEXT;

/// A token as a proof shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShownToken {
    pub id: u32,
    /// Whether it is shown by its name, set apart from the text.
    pub is_control: bool,
    pub bytes: Vec<u8>,
}

impl Pipeline {
    /// Whether the tokenizer splits the text of these tokens into the same tokens.
    #[must_use]
    pub fn is_usual_split(&self, row: &[ShownToken]) -> bool {
        let controls = row.iter().filter(|token| token.is_control).map(Some);
        let neighbours = [None].into_iter().chain(controls.clone()).zip(controls.chain([None]));
        let mut runs = row.split(|token| token.is_control).zip(neighbours);
        runs.all(|(run, (before, after))| run.is_empty() || self.is_usual_run(before, run, after))
    }

    /// Tokens do not say whether a neighbour was in the text or was added around it, and many tokenizers
    /// treat the start of a text specially. So each possibility is tried.
    fn is_usual_run(
        &self,
        before: Option<&ShownToken>,
        run: &[ShownToken],
        after: Option<&ShownToken>,
    ) -> bool {
        let gives_run = |before: &str, text: &str, after: &str| {
            let (whole, inside) =
                ([before, text, after].concat(), before.len()..before.len() + text.len());
            // A reader can tell a special token from its characters. Other added tokens read the same
            // either way, so only one way can be usual.
            let mut allowed = self.find_controls(&whole);
            allowed.retain(|one| !(self.is_special(one.id) && inside.contains(&one.bytes.start)));
            let ids = self.tokenize(&whole, &allowed).unwrap_or_default();
            let mut runs =
                ids.split(|id| self.is_special(*id) || Some(*id) == self.controls.unknown);
            runs.any(|other| other.iter().eq(run.iter().map(|token| &token.id)))
        };
        let texts = self.possible_texts(run);
        self.possible_neighbours(before).any(|before| {
            self.possible_neighbours(after)
                .any(|after| texts.iter().any(|text| gives_run(before, text, after)))
        })
    }

    /// The text of a run, with and without the spaces that a tokenizer may have inserted at its start and
    /// after added tokens. Empty if the tokens are not UTF-8.
    fn possible_texts(&self, run: &[ShownToken]) -> Vec<String> {
        let added = self.tokenizer.get_added_vocabulary().get_added_tokens_decoder();
        let (mut whole, mut trimmed, mut is_start) = (Vec::new(), Vec::new(), true);
        for ShownToken { id, bytes, .. } in run {
            whole.extend(bytes);
            trimmed.extend(bytes.strip_prefix(b" ").filter(|_| is_start).unwrap_or(bytes));
            is_start = added.get(id).is_some_and(|token| !token.normalized);
        }
        let texts = [whole, trimmed].into_iter().flat_map(String::from_utf8);
        texts.map(|text| self.fold_case(&text).into_owned()).collect()
    }

    fn possible_neighbours<'a>(
        &self,
        control: Option<&'a ShownToken>,
    ) -> impl Iterator<Item = &'a str> {
        let name = control.and_then(|token| str::from_utf8(&token.bytes).ok());
        let unknown = control.filter(|token| Some(token.id) == self.controls.unknown);
        [""].into_iter().chain(name).chain(unknown.map(|_| UNKNOWN_TEXT))
    }
}
