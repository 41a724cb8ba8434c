//! `palisade model run --text`: a text for a model that embeds, classifies or ranks.

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_models::{Aggregation, Label, TextCodec};
use palisade_protocol::tensor::Tensor;
use palisade_sdk::Input;
use palisade_sdk::proof::Task;
use palisade_text::Row;

pub(super) struct EncodedText<'a> {
    codec: TextCodec,
    text: &'a str,
    row: Row,
}

impl<'a> EncodedText<'a> {
    pub(super) fn new(model: &str, text: &'a str, pair: Option<&str>) -> Result<Self> {
        let codec = super::codec_of(model)?.filter(|codec| codec.card.task != Task::Generation);
        let codec = codec.ok_or_else(|| {
            let why = "--text needs an imported model that embeds, classifies or ranks";
            Problem::new(ErrorCode::InputRefused, why).hint(super::INPUT_HINT)
        })?;
        match (codec.card.task, pair) {
            (Task::Reranking, None) => {
                refuse!(ErrorCode::InputRefused, "a reranker needs a document: add --text-pair")
            }
            (Task::Embedding | Task::TokenClassification, Some(_)) => {
                refuse!(ErrorCode::InputRefused, "this model reads one text: remove --text-pair")
            }
            _ => {}
        }
        let row = codec.tokenizer.encode_row(text, pair, codec.row_limit())?;
        if row.removed > 0 {
            let (tokens, max) = (row.ids.len() + row.removed, codec.config.tokens_max);
            refuse!(ErrorCode::InputRefused, "the text has {tokens} tokens; shorten it to {max}")
        }
        Ok(Self { codec, text, row })
    }

    pub(super) fn input(&self) -> Result<Input> {
        Ok(self.codec.encoder_input(&[&self.row])?)
    }

    /// A line for each label or entity. `None` if the answer has only numbers.
    pub(super) fn answer(&self, outputs: &[Tensor]) -> Result<Option<String>> {
        let Self { codec, text, row } = self;
        let scores = codec.encoder_output(&[row], outputs, None)?.concat();
        let show = |Label { label, score }: Label| format!("{score:.4}  {label}");
        let lines: Vec<String> = match codec.card.task {
            Task::Classification => codec.ranked_labels(&scores).into_iter().map(show).collect(),
            Task::TokenClassification => {
                let spans = codec.tokenizer.spans(text, codec.row_limit())?;
                let entities = codec.entities(&spans, &scores, Aggregation::default())?;
                entities.iter().map(|one| format!("{}  {}", show(one.label), one.word)).collect()
            }
            _ => return Ok(None),
        };
        Ok(Some(lines.join("\n")))
    }
}
