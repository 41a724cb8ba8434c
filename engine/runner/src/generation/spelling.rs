//! Converts between single tokens and their text.

use palisade_requests::cost::{ENTRY_FUEL, LABEL_BYTE_FUEL};
use palisade_requests::{RequestError, ScoredToken, TokenWithLogprob};
use palisade_text::{RequestText, TokenLimit, Vocabulary};

use super::count;
use crate::context::{RequestContext, RequestFailure, TextModel};

/// For one binary search in the vocabulary.
const SEARCH_FUEL: u64 = 1_000;
/// Estimated memory of a token in the response, in bytes and without its text.
const TOKEN_MEMORY: u64 = 256;
/// For each byte of that token, which can be written both as text and as a number.
const TOKEN_BYTE_MEMORY: u64 = 16;

/// A token of the response.
pub(super) fn token(
    context: &mut RequestContext<'_>,
    vocabulary: Vocabulary<'_>,
    id: u32,
    logprob: Option<f32>,
) -> Result<TokenWithLogprob, RequestFailure> {
    let bytes = vocabulary.bytes(id);
    context.charge(ENTRY_FUEL + LABEL_BYTE_FUEL * bytes.len() as u64)?;
    context.reserve(TOKEN_MEMORY + TOKEN_BYTE_MEMORY * bytes.len() as u64)?;
    let text = String::from_utf8_lossy(bytes).into_owned();
    Ok(TokenWithLogprob {
        id,
        bytes: (text.as_bytes() != bytes).then(|| bytes.to_vec()),
        text,
        logprob,
    })
}

/// The tokens one after another, including the names of control tokens.
pub(super) fn join(vocabulary: Vocabulary<'_>, ids: &[u32]) -> String {
    let all: Vec<u8> = ids.iter().flat_map(|id| vocabulary.bytes(*id)).copied().collect();
    String::from_utf8_lossy(&all).into_owned()
}

/// Finds the character of `text` in which each token begins. The text may lack control tokens, and the
/// white space before a word. Where it differs in other ways, the result is an estimate.
pub(super) fn set_offsets(vocabulary: Vocabulary<'_>, tokens: &mut [ScoredToken], text: &str) {
    let mut ends = text.char_indices().map(|(at, one)| at + one.len_utf8()).peekable();
    let mut rest = text.as_bytes();
    let mut characters = 0;
    for ScoredToken { token, offset, .. } in tokens {
        let start = text.len() - rest.len();
        let bytes = vocabulary.bytes(token.id);
        characters += std::iter::from_fn(|| ends.next_if(|end| *end <= start)).count();
        *offset = count(characters);
        let skipped = if vocabulary.is_control(token.id) { 0 } else { bytes.len().min(rest.len()) };
        let forms = [bytes, bytes.trim_ascii_start(), "\u{fffd}".as_bytes()];
        rest = forms.iter().find_map(|form| rest.strip_prefix(*form)).unwrap_or(&rest[skipped..]);
    }
}

/// The tokens that the model has learned for these bytes in the middle of a text, or else any that spell them.
pub(super) fn usual_tokens(
    context: &mut RequestContext<'_>,
    model: TextModel<'_>,
    bytes: &[u8],
) -> Result<Option<Vec<u32>>, RequestFailure> {
    let vocabulary = model.text.vocabulary();
    let limit =
        TokenLimit { tokens_max: model.card.tokens_max, truncate: None, second_tokens: None };
    // Some tokenizers put a space before the first word of a text, but not before that of a line.
    for before in ["", "\n"] {
        let text = format!("{before}{}", String::from_utf8_lossy(bytes));
        let member = RequestText { pointer: "/format", text: &text };
        let mut ids = match context.metered(|meter| model.text.encode(member, None, limit, meter)) {
            Ok(row) => row.ids,
            Err(error @ (RequestError::FuelExhausted { .. } | RequestError::MemoryExceeded)) => {
                return Err(error.into());
            }
            Err(_) => break,
        };
        ids.retain(|id| !vocabulary.is_control(*id));
        let mut rest = bytes;
        for (at, id) in ids.iter().enumerate().rev() {
            match rest.strip_suffix(vocabulary.bytes(*id)) {
                Some([]) => return Ok(Some(ids[at..].to_vec())),
                Some(shorter) => rest = shorter,
                None => break,
            }
        }
    }
    longest_tokens(context, vocabulary, bytes)
}

/// Spells bytes by always taking the longest token that fits. `None` if that does not get to their end.
pub(super) fn longest_tokens(
    context: &mut RequestContext<'_>,
    vocabulary: Vocabulary<'_>,
    mut bytes: &[u8],
) -> Result<Option<Vec<u32>>, RequestFailure> {
    let mut ids = Vec::new();
    while !bytes.is_empty() {
        let mut longest = None;
        for length in 1..=bytes.len() {
            context.charge(SEARCH_FUEL)?;
            let Some(id) = first_with_prefix(vocabulary, &bytes[..length]) else { break };
            if vocabulary.bytes(id).len() == length {
                longest = Some((id, length));
            }
        }
        let Some((id, length)) = longest else { return Ok(None) };
        ids.push(id);
        bytes = &bytes[length..];
    }
    Ok(Some(ids))
}

fn first_with_prefix(vocabulary: Vocabulary<'_>, prefix: &[u8]) -> Option<u32> {
    let mut low = 0;
    let mut high = vocabulary.sorted_len();
    while low < high {
        let middle = low.midpoint(high);
        if vocabulary.bytes(vocabulary.sorted(middle)) < prefix {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    let id = (low < vocabulary.sorted_len()).then(|| vocabulary.sorted(low));
    id.filter(|id| vocabulary.bytes(*id).starts_with(prefix))
}
