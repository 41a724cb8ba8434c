//! [`Row`]: a text or a pair of texts as an encoder reads it.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tokenizers::{
    Decoder as _, Encoding, ModelWrapper, PostProcessor as _, Result, Token, TruncationDirection,
    TruncationParams, truncate_encodings,
};

use super::Pipeline;

/// The tokens of one or two texts, with the control tokens that the model expects around them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub ids: Vec<u32>,
    /// The type of each token. BERT gives 1 to the second text of a pair.
    pub type_ids: Vec<u32>,
    /// How many tokens were removed to stay within the [`RowLimit`].
    pub removed: usize,
}

/// The length to which a row is truncated. Of a pair, the longer text is truncated first.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RowLimit {
    /// Including the control tokens.
    pub tokens: usize,
    /// A further limit for the second text alone.
    pub second_tokens: Option<usize>,
    pub side: Side,
}

/// The end of a text from which tokens are removed.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    #[serde(alias = "Left")]
    Left,
    #[default]
    #[serde(alias = "Right")]
    Right,
}

/// A token with its place in the caller's text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its position in the row.
    pub index: usize,
    /// Its name in the vocabulary, such as `##ing`, or the text that an unknown token stands for.
    pub piece: String,
    /// In Unicode code points, as Python indexes a string.
    pub characters: Range<usize>,
    pub continues_word: bool,
}

impl Pipeline {
    /// The tokens of a caller's text, after the default prompt and with those that the model expects
    /// around a text. The name of a control token in it is tokenised as its characters.
    pub fn encode(&self, text: &str) -> Result<Vec<u32>> {
        let limit = RowLimit { tokens: usize::MAX, second_tokens: None, side: Side::Right };
        Ok(self.encode_row(text, None, limit)?.ids)
    }

    /// As [`Self::encode`], for a text or a pair. A caller that must not truncate checks [`Row::removed`].
    pub fn encode_row(&self, first: &str, second: Option<&str>, limit: RowLimit) -> Result<Row> {
        let first = self.encode_after(&self.settings.default_prompt, first)?;
        let second = second.map(|text| self.encode_after("", text)).transpose()?;
        let (row, removed) = self.frame(first, second, limit)?;
        Ok(Row { ids: row.get_ids().to_vec(), type_ids: row.get_type_ids().to_vec(), removed })
    }

    /// Where the tokens of [`Self::encode_row`] are in the text. The control tokens around it are left out.
    pub fn spans(&self, text: &str, limit: RowLimit) -> Result<Vec<Span>> {
        if self.settings.lowercase || !self.settings.default_prompt.is_empty() {
            return Err("a model with a default prompt or do_lower_case gives no offsets".into());
        }
        let (row, _) = self.frame(self.controls.locate(&self.tokenizer, text)?, None, limit)?;
        let text: Vec<char> = text.chars().collect();
        let span = |index: usize| {
            let (start, end) = row.get_offsets()[index];
            let (piece, continues_word) = if Some(row.get_ids()[index]) == self.controls.unknown {
                (text.get(start..end).unwrap_or_default().iter().collect(), false)
            } else {
                let piece = &row.get_tokens()[index];
                (piece.clone(), self.continues_word(piece, &text, start..end))
            };
            Span { index, piece, characters: start..end, continues_word }
        };
        Ok((0..row.len()).filter(|at| row.get_special_tokens_mask()[*at] == 0).map(span).collect())
    }

    /// The text of each list of [`Span::piece`]s.
    pub fn join(&self, lists: Vec<Vec<String>>) -> Result<Vec<String>> {
        let join = |pieces: Vec<String>| match self.tokenizer.get_decoder() {
            Some(decoder) => decoder.decode(pieces),
            None => Ok(pieces.join(" ")),
        };
        lists.into_iter().map(join).collect()
    }

    /// The rule of the token classification pipeline of `transformers`. The pre-tokenizer's words would
    /// give other entities next to punctuation.
    fn continues_word(&self, piece: &str, text: &[char], place: Range<usize>) -> bool {
        let prefix = match self.tokenizer.get_model() {
            ModelWrapper::WordPiece(model) => Some(&model.continuing_subword_prefix),
            ModelWrapper::BPE(model) => model.continuing_subword_prefix.as_ref(),
            _ => None,
        };
        if prefix.is_some_and(|prefix| !prefix.is_empty()) {
            piece.chars().count() != place.len()
        } else {
            place.start > 0 && text.iter().skip(place.start - 1).take(2).all(|one| *one != ' ')
        }
    }

    fn encode_after(&self, prompt: &str, text: &str) -> Result<Encoding> {
        let prompt = self.fold_case(prompt);
        let text = [&*prompt, &self.fold_case(text)].concat();
        let ids = self.tokenize(&text, &self.find_controls(&prompt))?;
        let tokens = ids.into_iter().map(|id| Token::new(id, String::new(), (0, 0)));
        Ok(Encoding::from_tokens(tokens.collect(), 0))
    }

    /// Truncates the texts and adds the control tokens. Also returns how many tokens were removed.
    fn frame(
        &self,
        first: Encoding,
        mut second: Option<Encoding>,
        limit: RowLimit,
    ) -> Result<(Encoding, usize)> {
        let processor = self.tokenizer.get_post_processor();
        let added = processor.map_or(0, |processor| processor.added_tokens(second.is_some()));
        if limit.tokens <= added {
            let limit = limit.tokens;
            return Err(format!("a limit of {limit} tokens leaves none for the text").into());
        }
        let direction = match limit.side {
            Side::Left => TruncationDirection::Left,
            Side::Right => TruncationDirection::Right,
        };
        let mut removed = first.len();
        if let Some(second) = &mut second {
            removed += second.len();
            second.set_type_ids(vec![1; second.len()]);
            second.truncate(limit.second_tokens.unwrap_or(usize::MAX), 0, direction);
        }
        let max_length = limit.tokens - added;
        let params = TruncationParams { direction, max_length, ..TruncationParams::default() };
        let (mut first, mut second) = truncate_encodings(first, second, &params)?;
        for kept in second.iter_mut().chain([&mut first]) {
            // Otherwise each removed part of one text would be paired with each of the other.
            kept.take_overflowing();
            removed -= kept.len();
        }
        Ok((self.tokenizer.post_process(first, second, true)?, removed))
    }
}
