//! The routes of the OpenAI API. A field that is not supported is refused by its name.

pub(crate) mod chat;
pub(crate) mod completions;
pub(crate) mod embeddings;
mod envelope;
mod format;
mod logprobs;
pub(crate) mod models;
mod parameters;
mod reply;
pub(crate) mod responses;
mod tools;

use palisade_models::TextCodec;
use palisade_proof::Note;
use palisade_sdk::Input;

use crate::error::{Refusal, Result};
use crate::metadata::NoteEntries;
use crate::payer::{Job, Salt};

/// Far more than the average bytes of a token in any real text.
const TOKEN_BYTES_MAX: usize = 32;
/// A tokenizer needs some hundred times as much memory as its text.
pub(crate) const TEXT_BYTES_MAX: usize = 512 << 10;

/// The longest text that is given to a model's tokenizer.
pub(crate) fn text_bytes_max(codec: &TextCodec) -> usize {
    (codec.config.tokens_max as usize * TOKEN_BYTES_MAX).clamp(TEXT_BYTES_MAX / 8, TEXT_BYTES_MAX)
}

/// Refuses a text that is far too long, before the tokenizer spends time and memory on it.
pub(crate) fn check_length(codec: &TextCodec, param: &str, bytes: usize) -> Result<()> {
    let max = codec.config.tokens_max;
    if bytes > text_bytes_max(codec) {
        return Err(Refusal::too_long(
            param,
            format!("{bytes} bytes; the model takes {max} tokens"),
        ));
    }
    Ok(())
}

/// The job with number `part` of a request. Its secret commits to the note.
pub(crate) fn job_of(input: &Input, entries: NoteEntries, salt: &Salt, part: usize) -> Job {
    let note = Note { salt: salt.derive(&format!("job {part}")), entries };
    let input = input.with_secret(&note.job_secret());
    Job { input, outputs: Vec::new(), fuel_limit: None, note: Some(note) }
}
