//! Checks whether a text was split into tokens as the model's tokenizer splits it.
//!
//! `un`, `safe` and `uns`, `afe` read the same in a proof, but a model may answer them differently.
//! Control tokens are visible there, so only the runs of tokens between them need checking. A run is
//! *usual* if the tokenizer gives exactly that run for its text.

use std::io::Read as _;

use palisade_api::{ErrorCode, Problem};
use palisade_models::Store;
use palisade_proof::Vocabulary;
use palisade_sdk::Result;

use super::{TextCodec, refused};

/// Room for two million token ids.
const JSON_BYTES_MAX: u64 = 16 << 20;
/// Stands for whatever became the unknown token: a rare hieroglyph. Normalisers keep it, as it is a letter.
const UNKNOWN_TEXT: &str = "\u{13428}";

/// Reads an array of token ids for each text from standard input, as JSON, and prints `usual` or `unusual`.
/// Only the ids come from a proof; the tokenizer is that of the user's own import.
pub(crate) fn check_split(model: &str) -> Result<()> {
    let rows: Vec<Vec<u32>> = serde_json::from_reader(std::io::stdin().lock().take(JSON_BYTES_MAX))
        .map_err(|error| {
            refused(format!(
                "expected arrays of token ids in at most {JSON_BYTES_MAX} bytes: {error}"
            ))
        })?;
    let store = Store::of_user();
    let imported = store.load(&store.root_of(model)?)?;
    let (Some(codec), Some(vocabulary)) = (TextCodec::of(&imported)?, imported.vocabulary()?)
    else {
        return Err(Problem::new(ErrorCode::ModelRefused, format!("{model} has no tokenizer"))
            .hint("Import the folder or repository that has its tokenizer.json: palisade model import SOURCE"));
    };
    let is_usual = SplitCheck { codec: &codec, vocabulary: &vocabulary }.is_usual(&rows)?;
    println!("{}", if is_usual { "usual" } else { "unusual" });
    Ok(())
}

struct SplitCheck<'a> {
    codec: &'a TextCodec,
    vocabulary: &'a Vocabulary,
}

impl SplitCheck<'_> {
    fn is_usual(&self, rows: &[Vec<u32>]) -> Result<bool> {
        let max = self.codec.config.tokens_max as usize;
        if let Some(row) = rows.iter().find(|row| row.len() > max) {
            return Err(refused(format!("a text has {} tokens; the model takes {max}", row.len())));
        }
        Ok(rows.iter().all(|row| self.is_usual_row(row)))
    }

    fn is_usual_row(&self, row: &[u32]) -> bool {
        let controls = row.iter().filter(|id| self.is_control(**id)).map(|id| Some(*id));
        let neighbours = [None].into_iter().chain(controls.clone()).zip(controls.chain([None]));
        let mut runs = row.split(|id| self.is_control(*id)).zip(neighbours);
        runs.all(|(run, (before, after))| run.is_empty() || self.is_usual_run(before, run, after))
    }

    /// Tokens do not say whether a neighbour was in the text or was added around it, and many tokenizers
    /// treat the start of a text specially. So each possibility is tried.
    fn is_usual_run(&self, before: Option<u32>, run: &[u32], after: Option<u32>) -> bool {
        let gives_run = |text: String| {
            let ids = self.codec.tokenize(&text, false).unwrap_or_default();
            ids.split(|id| self.is_control(*id)).any(|other| other == run)
        };
        let texts = self.possible_texts(run);
        self.possible_neighbours(before).any(|before| {
            self.possible_neighbours(after)
                .any(|after| texts.iter().any(|text| gives_run([before, text, after].concat())))
        })
    }

    /// The text of a run, with and without the spaces that a tokenizer may have inserted at its start and
    /// after added tokens. Empty if the tokens are not UTF-8.
    fn possible_texts(&self, run: &[u32]) -> Vec<String> {
        let added = self.codec.tokenizer.get_added_vocabulary().get_added_tokens_decoder();
        let (mut whole, mut trimmed, mut is_start) = (Vec::new(), Vec::new(), true);
        for id in run {
            let bytes = self.vocabulary.get(*id).map_or(&[][..], |token| &token.bytes);
            whole.extend(bytes);
            trimmed.extend(bytes.strip_prefix(b" ").filter(|_| is_start).unwrap_or(bytes));
            is_start = added.get(id).is_some_and(|token| !token.normalized);
        }
        let texts = [whole, trimmed].into_iter().flat_map(String::from_utf8);
        texts.map(|text| self.codec.fold_case(&text).into_owned()).collect()
    }

    fn possible_neighbours(&self, control: Option<u32>) -> impl Iterator<Item = &str> {
        let name = control.and_then(|id| str::from_utf8(&self.vocabulary.get(id)?.bytes).ok());
        let is_unknown = |id: &u32| {
            self.codec.tokenize(UNKNOWN_TEXT, false).is_ok_and(|unknown| unknown.contains(id))
        };
        [""].into_iter()
            .chain(name)
            .chain(control.into_iter().filter(is_unknown).map(|_| UNKNOWN_TEXT))
    }

    fn is_control(&self, id: u32) -> bool {
        self.vocabulary.get(id).is_some_and(|token| token.is_control)
    }
}

#[cfg(test)]
mod tests;
