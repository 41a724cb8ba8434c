//! Goal: ids, offsets and decoded texts are those of the crate `tokenizers`, which defines the format.

use palisade_requests::Side;
use palisade_text::fuzz::FuzzCase;
use tokenizers::{Decoder as _, Tokenizer, TruncationDirection, TruncationParams};

use crate::support::*;

fn reference_of(case: &FuzzCase) -> Tokenizer {
    let mut reference = Tokenizer::from_bytes(&case.files.tokenizer).unwrap();
    let truncation = case.limit.truncate.map(|truncate| TruncationParams {
        max_length: truncate.tokens as usize,
        direction: match truncate.side {
            Side::Left => TruncationDirection::Left,
            Side::Right => TruncationDirection::Right,
        },
        ..TruncationParams::default()
    });
    reference.with_truncation(truncation).unwrap();
    reference
}

#[test]
fn random_tokenizers_give_the_ids_of_the_reference() {
    let mut differences = Vec::new();
    for seed in 0..std::env::var("TEXT_SEEDS").map_or(300, |count| count.parse().unwrap()) {
        let case = FuzzCase::ordinary(seed);
        let text = open(&case.files);
        let reference = reference_of(&case);
        let whole = Tokenizer::from_bytes(&case.files.tokenizer).unwrap();
        let all = Vec::from_iter(case.texts.iter().map(String::as_str));
        for texts in all.chunks(1).chain([&all[..2]]) {
            let expected = match *texts {
                // Its `encode` stops counting at the limit, and then misjudges which text is the longer.
                [first, second] => {
                    let [first, mut second] =
                        [first, second].map(|one| whole.encode(one, false).unwrap());
                    second.set_type_ids(vec![1; second.len()]);
                    reference.post_process(first, Some(second), true).unwrap()
                }
                _ => reference.encode(texts[0], true).unwrap(),
            };
            // An empty row is an error here.
            let found = encode(&text, texts, case.limit).unwrap_or_default();
            if found.ids != expected.get_ids() || found.type_ids != expected.get_type_ids() {
                differences.push(format!(
                    "{seed} {texts:?}: {:?}, not {:?}",
                    found.ids,
                    expected.get_ids()
                ));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn offsets_and_words_are_those_of_the_reference() {
    let source = "abc a. 1 b";
    let mut compared = 0;
    for seed in 0..100 {
        let case = FuzzCase::ordinary(seed);
        let text = open(&case.files);
        let reference = reference_of(&case);
        let row = encode(&text, &[source], case.limit).unwrap();
        let has_suffix = reference.to_string(false).unwrap().contains("BPEDecoder");
        // The offsets of the reference slip after a character that BPE lacks.
        if !row.usage.unread.is_empty() || has_suffix {
            continue;
        }
        let spans = text.spans(source, &row);
        let expected = reference.encode_char_offsets(source, true).unwrap();
        for span in &spans {
            assert_eq!(
                (span.characters.start, span.characters.end),
                expected.get_offsets()[span.index],
                "{seed}"
            );
        }
        let pieces = Vec::from_iter(spans.iter().map(|span| &*span.piece));
        if let Some(decoder) = reference.get_decoder() {
            let decoded = decoder.decode(pieces.iter().map(|piece| (*piece).to_owned()).collect());
            assert_eq!(text.join(&pieces), decoded.unwrap(), "{seed} {pieces:?}");
            compared += 1;
        }
    }
    assert!(compared > 15, "{compared}");
}

#[test]
fn each_token_has_the_text_that_the_decoder_gives() {
    for case in (0..40).map(FuzzCase::ordinary) {
        let vocabulary = open(&case.files).vocabulary();
        let reference = reference_of(&case);
        let letter = reference.token_to_id("a").unwrap();
        for id in (0..vocabulary.len() - 2).filter(|id| !vocabulary.is_control(*id)) {
            let piece = reference.id_to_token(id).unwrap();
            // WordPiece joins punctuation, and Metaspace leaves the names of bytes as they are.
            let expected = reference.decode(&[letter, id, letter], false).unwrap();
            if piece != "." && !expected.contains("<0x") {
                let bytes = [letter, id, letter].map(|id| vocabulary.bytes(id)).concat();
                assert_eq!(String::from_utf8_lossy(&bytes).trim_start(), expected);
            }
        }
    }
}
