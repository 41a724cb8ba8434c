//! The text of single tokens, from the vocabulary that proofs use.

use palisade_proof::Vocabulary;

/// Empty for an id that the model has but its tokenizer does not use.
pub(crate) fn bytes(vocabulary: &Vocabulary, id: u32) -> &[u8] {
    vocabulary.get(id).map_or(&[], |token| &token.bytes)
}

/// A token as OpenAI writes it: its text, or `bytes:\xe2\x80` if it has part of a character.
pub(crate) fn name(vocabulary: &Vocabulary, id: u32) -> String {
    let bytes = bytes(vocabulary, id);
    String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| format!("bytes:{}", bytes.escape_ascii()))
}

/// The tokens one after another, including the names of control tokens.
pub(crate) fn text(vocabulary: &Vocabulary, ids: &[u32]) -> String {
    let all: Vec<u8> = ids.iter().flat_map(|id| bytes(vocabulary, *id)).copied().collect();
    String::from_utf8_lossy(&all).into_owned()
}

/// The index of the character of `text` in which each token begins. The text may lack control tokens and
/// the spaces before words. Where it differs in other ways, the result is an estimate.
pub(crate) fn offsets(vocabulary: &Vocabulary, ids: &[u32], text: &str) -> Vec<usize> {
    let ends: Vec<usize> = text.char_indices().map(|(at, one)| at + one.len_utf8()).collect();
    let mut rest = text.as_bytes();
    let offset = |id: &u32| {
        let (start, bytes) = (text.len() - rest.len(), bytes(vocabulary, *id));
        let is_control = vocabulary.get(*id).is_some_and(|token| token.is_control);
        let estimate = if is_control { rest } else { rest.get(bytes.len()..).unwrap_or_default() };
        let forms = [bytes, bytes.strip_prefix(b" ").unwrap_or(bytes), "\u{fffd}".as_bytes()];
        rest = forms.into_iter().find_map(|form| rest.strip_prefix(form)).unwrap_or(estimate);
        ends.partition_point(|end| *end <= start)
    };
    ids.iter().map(offset).collect()
}

#[cfg(test)]
mod tests {
    use palisade_proof::Token;

    use super::*;

    #[test]
    fn offsets_count_characters_and_skip_what_the_decoder_dropped() {
        let pieces: [&[u8]; 5] = [b"<s>", b" caf", b"\xc3", b"\xa9", b"!"];
        let tokens = pieces.map(|bytes| Token { is_control: bytes == b"<s>", bytes: bytes.into() });
        let (vocabulary, ids) = (Vocabulary::new(tokens.into()), [0, 1, 2, 3, 4, 0]);
        assert_eq!(offsets(&vocabulary, &ids, "café!"), [0, 0, 3, 3, 4, 5]);
        assert_eq!(offsets(&vocabulary, &ids, &text(&vocabulary, &ids)), [0, 3, 7, 7, 8, 9]);
        assert_eq!(offsets(&vocabulary, &[2, 4, 4], "\u{fffd}!!"), [0, 1, 2]);
        assert_eq!(name(&vocabulary, 2), r"bytes:\xc3");
    }
}
