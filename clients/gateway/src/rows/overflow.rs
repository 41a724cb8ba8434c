//! [`Overflow`]: what happens to a text that is too long.
//!
//! Truncation must be requested: otherwise an insult after 512 harmless tokens would be proven harmless.

use palisade_models::TextCodec;
use palisade_text::{RowLimit, Side, Span};

use super::{Encoded, Text};
use crate::error::{Refusal, Result};
use crate::openai::text_bytes_max;

#[derive(Clone, Copy)]
pub(crate) enum Overflow {
    /// `setting` is what would request truncation on this route.
    Refuse {
        setting: &'static str,
    },
    Truncate(RowLimit),
}

impl Overflow {
    /// Truncation to the length in the field `param`. As in vLLM, -1 stands for the model's context.
    pub(crate) fn truncate_to(
        codec: &TextCodec,
        param: &str,
        tokens: i64,
        side: Side,
    ) -> Result<Self> {
        let limit = RowLimit { side, ..codec.row_limit() };
        match usize::try_from(tokens) {
            _ if tokens == -1 => Ok(Self::Truncate(limit)),
            Ok(tokens) if (1..=limit.tokens).contains(&tokens) => {
                Ok(Self::Truncate(RowLimit { tokens, ..limit }))
            }
            _ => Err(Refusal::invalid(param, format!("must be -1, or from 1 to {}", limit.tokens))),
        }
    }

    pub(super) fn encode<'a>(
        self,
        codec: &TextCodec,
        param: &str,
        text: Text<'a>,
    ) -> Result<Encoded<'a>> {
        let (first, second) = match text {
            Text::Single(text) => (text, None),
            Text::Pair(first, text) | Text::Document { query: first, text } => (first, Some(text)),
        };
        let bytes = first.len().max(second.map_or(0, str::len));
        let is_clipped = bytes > text_bytes_max(codec);
        if is_clipped {
            self.allow(codec, param, &format!("{bytes} bytes"))?;
        }
        let clip = |text| self.clip(codec, text);
        let tokens = codec.tokenizer.encode_row(clip(first), second.map(clip), self.limit(codec));
        let tokens = tokens.map_err(|problem| Refusal::from(problem).of_param(param))?;
        if tokens.removed > 0 {
            self.allow(codec, param, &format!("{} tokens", tokens.ids.len() + tokens.removed))?;
        }
        if tokens.ids.is_empty() {
            return Err(Refusal::invalid(param, "has no tokens"));
        }
        Ok(Encoded { text, is_truncated: is_clipped || tokens.removed > 0, tokens })
    }

    pub(super) fn spans(self, codec: &TextCodec, text: &str) -> Result<Vec<Span>> {
        Ok(codec.tokenizer.spans(self.clip(codec, text), self.limit(codec))?)
    }

    fn allow(self, codec: &TextCodec, param: &str, size: &str) -> Result<()> {
        let Self::Refuse { setting } = self else { return Ok(()) };
        let max = codec.config.tokens_max;
        let why =
            format!("{size}; the model takes {max} tokens. Shorten the text, or set {setting}");
        Err(Refusal::too_long(param, why))
    }

    fn limit(self, codec: &TextCodec) -> RowLimit {
        match self {
            Self::Refuse { .. } => codec.row_limit(),
            Self::Truncate(limit) => limit,
        }
    }

    /// Bounds the tokenizer's time and memory.
    fn clip<'a>(self, codec: &TextCodec, text: &'a str) -> &'a str {
        let max = text_bytes_max(codec);
        match self.limit(codec).side {
            Side::Left => &text[text.ceil_char_boundary(text.len().saturating_sub(max))..],
            Side::Right => &text[..text.floor_char_boundary(max)],
        }
    }
}
