//! [`TokenRow`]: the tokens that a model reads, after truncation and with the control tokens around them.

use std::ops::Range;

use palisade_requests::{InputUsage, RequestError, Side, Truncate, UnreadReason};

use crate::meter::Result;
use crate::origin::{DERIVED, Sources};
use crate::tokenizer::{Encoding, FrameSlot};
use crate::{narrow, prices};

/// A text of a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestText<'a> {
    /// Its JSON pointer, such as `/text`.
    pub pointer: &'a str,
    pub text: &'a str,
}

/// How many tokens a row may have.
#[derive(Clone, Copy, Debug)]
pub struct TokenLimit {
    /// What the model takes. It also bounds `truncate`.
    pub tokens_max: u32,
    /// Without it, a longer row is an error.
    pub truncate: Option<Truncate>,
    /// Truncates the second text of a pair by itself.
    pub second_tokens: Option<u32>,
}

/// The tokens of a text, a pair or a prompt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenRow {
    pub ids: Vec<u32>,
    /// The type of each token. BERT gives 1 to the second text of a pair.
    pub type_ids: Vec<u32>,
    pub usage: InputUsage,
    /// Where each token is in its text; `None` if the model's files have added it.
    pub(crate) offsets: Vec<Option<[u32; 2]>>,
}

/// A token with its place in the caller's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// Its position in the row.
    pub index: usize,
    /// Its name in the vocabulary, such as `##ing`, or the text that an unknown token stands for.
    pub piece: String,
    /// In Unicode code points, as Python indexes a string.
    pub characters: Range<usize>,
    pub continues_word: bool,
}

pub(crate) fn invalid(member: &str) -> RequestError {
    RequestError::Invalid { member: member.to_owned() }
}

impl TokenLimit {
    /// Which tokens of two texts are kept, if `added` control tokens go around them. This is the strategy
    /// `longest_first` of `transformers`. A single text has an empty second one.
    pub(crate) fn kept_ranges(
        self,
        lengths: [usize; 2],
        pointers: [&str; 2],
        added: usize,
    ) -> Result<[Range<usize>; 2], RequestError> {
        let mut kept = match self.second_tokens {
            Some(0) => return Err(invalid("/document_tokens")),
            tokens => [lengths[0], lengths[1].min(tokens.unwrap_or(u32::MAX) as usize)],
        };
        let tokens = narrow(kept[0] + kept[1] + added);
        let tokens_max = self.tokens_max;
        let (shorter, longer) = if kept[0] > kept[1] { (1, 0) } else { (0, 1) };
        if tokens == 0 {
            return Err(invalid(pointers[0]));
        } else if let Some(truncate) = self.truncate {
            let free = (truncate.tokens.min(tokens_max) as usize).saturating_sub(added);
            if free == 0 {
                return Err(invalid("/truncate"));
            }
            // The shorter text gets at most half, rounded down, and the longer one all the rest.
            kept[shorter] = kept[shorter].min(free / 2);
            kept[longer] = kept[longer].min(free - kept[shorter]);
        } else if tokens > tokens_max {
            let member = pointers[longer].to_owned();
            return Err(RequestError::TooLong { member, tokens, tokens_max });
        }
        Ok([0, 1].map(|text| match self.truncate {
            Some(Truncate { side: Side::Left, .. }) => lengths[text] - kept[text]..lengths[text],
            _ => 0..kept[text],
        }))
    }
}

impl TokenRow {
    pub(crate) fn assemble(
        frame: &[(FrameSlot, u32)],
        texts: &mut [(&Sources<'_>, Encoding<'_>)],
        kept: &[Range<usize>; 2],
    ) -> Result<Self> {
        let mut row = Self::default();
        for &(slot, type_id) in frame {
            match slot {
                FrameSlot::Token(id) => {
                    row.ids.push(id);
                    row.offsets.push(None);
                }
                FrameSlot::Text(at) => row.add(texts[at].0, &mut texts[at].1, kept[at].clone())?,
            }
            row.type_ids.resize(row.ids.len(), type_id);
        }
        row.usage.tokens = narrow(row.ids.len());
        Ok(row)
    }

    fn add(
        &mut self,
        sources: &Sources<'_>,
        text: &mut Encoding<'_>,
        kept: Range<usize>,
    ) -> Result<()> {
        let Encoding { prompt, tokens, losses, .. } = text;
        tokens.meter.charge(
            prices::TRUNCATION_ITEM_FUEL * (prompt.len() + tokens.len())
                + prices::KEPT_TOKEN_FUEL * kept.len(),
        )?;
        tokens.meter.allocate(prices::KEPT_TOKEN_BYTES * kept.len())?;
        for token in &tokens[kept.clone()] {
            let [first, last] = [token.start, token.end - 1].map(|at| prompt[at as usize].origin);
            self.ids.push(token.id);
            // A token can begin in the default prompt.
            let start = if first < DERIVED { first } else { 0 };
            self.offsets.push((last < DERIVED).then(|| [start, last + 1]));
        }
        // A character of several tokens counts as truncated if any of them is.
        if let Some(end) = tokens[..kept.start].iter().map(|token| token.end).max() {
            let next = tokens.get(kept.start).map_or(narrow(prompt.len()), |token| token.start);
            losses[..end.max(next) as usize].fill(Some(UnreadReason::Truncated));
        }
        if let Some(start) = tokens[kept.end..].iter().map(|token| token.start).min() {
            losses[start as usize..].fill(Some(UnreadReason::Truncated));
        }
        self.usage.truncated |= kept.len() < tokens.len();
        self.usage.unread.extend(sources.unread(prompt, losses)?);
        Ok(())
    }
}
