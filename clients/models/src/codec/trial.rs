//! The trial that ends an import: one text takes the whole way through tokenizer, template and model.

use palisade_api::{ErrorCode, Problem, printable};
use palisade_proof::{Task, ports};
use palisade_protocol::tensor::Tensor;
use palisade_sdk::{Input, Result};
use palisade_text::Row;

use super::{Generation, TextCodec, output};

const TEXT: &str = "The capital of France is";
const NEW_TOKENS: u32 = 8;

impl TextCodec {
    /// Checks tokenizer and chat template, and returns the input of a short job.
    ///
    /// # Errors
    /// `model.refused` if one of them fails.
    pub fn trial_input(&self) -> Result<Input> {
        let has_template = self.config.settings.chat_template.is_some();
        let hint = if has_template {
            "If the chat template is at fault, add --no-chat-template; the model then serves only completions."
        } else {
            "Correct the tokenizer in a copy of the source: palisade model import FOLDER"
        };
        let ids = if has_template {
            self.tokenizer.check_template()
        } else {
            self.tokenizer.encode(TEXT)
        };
        let mut ids = ids.map_err(|problem| refuse_model(problem, hint))?;
        let generates = self.card.task == Task::Generation;
        let max_tokens = if generates { NEW_TOKENS.min(self.config.tokens_max / 2) } else { 0 };
        // The context may be shorter than the text, and a tokenizer for another script may drop all of it.
        ids.resize(ids.len().min((self.config.tokens_max - max_tokens) as usize).max(1), 0);
        if generates {
            self.generation_input(&Generation { prompt: &ids, max_tokens, ..Generation::default() })
        } else {
            self.encoder_input(&[&Row { ids, ..Row::default() }])
        }
    }

    /// Describes the outputs for [`Self::trial_input`] in one line.
    ///
    /// # Errors
    /// `model.refused` if they are not finite numbers, or cannot be decoded.
    pub fn trial_answer(&self, outputs: &[Tensor]) -> Result<String> {
        let described = match self.card.task {
            Task::Generation => self.generated_text(&[], outputs).map(|text| printable(&text)),
            Task::Embedding => describe_numbers(outputs, ports::EMBEDDING),
            _ => describe_numbers(outputs, ports::SCORES),
        };
        let hint = "Check that the model works in transformers, or try another --revision.";
        described.map_err(|problem| refuse_model(problem, hint))
    }
}

fn describe_numbers(outputs: &[Tensor], name: &str) -> Result<String> {
    let tensor = output(outputs, name)?;
    let numbers = tensor.elements.as_chunks().0.iter().map(|one| f32::from_le_bytes(*one));
    if !numbers.clone().all(f32::is_finite) {
        return Err(Problem::new(
            ErrorCode::ModelRefused,
            format!("the output {name} has NaN or infinity"),
        ));
    }
    let more = if numbers.len() > 3 { ", ..." } else { "" };
    let first: Vec<String> = numbers.take(3).map(|number| format!("{number:.4}")).collect();
    Ok(format!("{name} {:?}: {}{more}", tensor.dims, first.join(", ")))
}

/// The trial's text is harmless, so the model is at fault unless this machine is.
fn refuse_model(problem: Problem, hint: &str) -> Problem {
    match problem.code {
        ErrorCode::Internal => problem,
        _ => Problem::new(ErrorCode::ModelRefused, problem.detail).hint(hint),
    }
}
