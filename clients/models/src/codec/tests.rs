//! Goal: text has the tokens that `tokenizers` gives, except that a caller makes no control tokens. A proof
//! shows the text that it decodes, and only unusual splits are reported.
//! Method: a small tokenizer of each family, configured as the model that it is named after.

use std::collections::BTreeMap;

use palisade_text::{Chat, Message, Pipeline, Role, RowLimit, Side};
use serde_json::{Value, json};
use tokenizers::pre_tokenizers::byte_level::ByteLevel;
use tokenizers::{TruncationDirection, TruncationParams};

use super::*;
use crate::vocabulary_of;

const TOKENS_MAX: u32 = 64;

struct Family {
    name: &'static str,
    file: String,
    reference: tokenizers::Tokenizer,
    pipeline: Pipeline,
    vocabulary: Vocabulary,
}

impl Family {
    /// Completes a file with its pieces, the unknown token, the special token `<s>` that begins each
    /// text, and the added tokens `<x>` and `<y>`.
    fn new(name: &'static str, pieces: &str, mut file: Value) -> Self {
        let pieces: Vec<&str> = ["<unk>", "<s>"].into_iter().chain(pieces.split(' ')).collect();
        let model = &mut file["model"];
        if model["type"] == "Unigram" {
            model["vocab"] = pieces.iter().map(|piece| json!([piece, -1.0])).collect();
            model["unk_id"] = json!(0);
        } else {
            model["vocab"] = json!(pieces.iter().zip(0..).collect::<BTreeMap<_, u32>>());
            model["unk_token"] = json!("<unk>");
        }
        let added = [(1, "<s>"), (pieces.len(), "<x>"), (pieces.len() + 1, "<y>")];
        file["added_tokens"] = json!(added.map(|(id, content)| json!({
            "id": id, "content": content, "special": content == "<s>", "normalized": content == "<y>",
            "single_word": false, "lstrip": false, "rstrip": false,
        })));
        file["post_processor"] =
            json!({"type": "BertProcessing", "cls": ["<s>", 1], "sep": ["<s>", 1]});
        let file = file.to_string();
        let vocabulary = vocabulary_of(file.as_bytes()).unwrap();
        let pipeline = Pipeline::new(file.as_bytes(), TextSettings::default()).unwrap();
        Self { name, reference: file.parse().unwrap(), file, pipeline, vocabulary }
    }

    fn with(self, settings: TextSettings) -> Self {
        Self { pipeline: Pipeline::new(self.file.as_bytes(), settings).unwrap(), ..self }
    }

    fn tokenize(&self, text: &str) -> Vec<u32> {
        self.reference.encode_fast(text, false).unwrap().get_ids().to_vec()
    }

    fn named(name: &str) -> Self {
        families().into_iter().find(|family| family.name == name).unwrap()
    }

    fn shown(&self, ids: &[u32]) -> String {
        let bytes = ids.iter().flat_map(|id| self.vocabulary.get(*id).unwrap().bytes.clone());
        String::from_utf8_lossy(&bytes.collect::<Vec<u8>>()).into_owned()
    }

    fn ids(&self, pieces: &str) -> Vec<u32> {
        pieces.split(' ').map(|piece| self.reference.token_to_id(piece).unwrap()).collect()
    }

    fn is_usual(&self, rows: &[Vec<u32>]) -> Result<bool> {
        rows.iter().try_fold(true, |all, row| {
            Ok(all && self.pipeline.is_usual_split(&show(row, &self.vocabulary, TOKENS_MAX)?))
        })
    }
}

fn families() -> Vec<Family> {
    let bytes: String = ByteLevel::alphabet().iter().flat_map(|byte| [*byte, ' ']).collect();
    let last_bytes = bytes.replace(' ', "</w> ");
    let byte_level = json!({"type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true});
    let fallback =
        (0..=u8::MAX).map(|byte| format!("<0x{byte:02X}>")).collect::<Vec<_>>().join(" ");
    let llama_pieces = format!("{fallback} ▁ a b ab ▁ab");
    let llama_model = json!({"type": "BPE", "merges": ["a b", "▁ ab"], "byte_fallback": true});
    let replace = |from, to| json!({"type": "Replace", "pattern": {"String": from}, "content": to});
    let llama_decoder = json!({"type": "Sequence", "decoders": [
        replace("▁", " "), {"type": "ByteFallback"}, {"type": "Fuse"},
        {"type": "Strip", "content": " ", "start": 1, "stop": 0},
    ]});
    let metaspace =
        |scheme| json!({"type": "Metaspace", "replacement": "▁", "prepend_scheme": scheme});
    let words = json!({"type": "WhitespaceSplit"});
    let words_then = |next: &Value| json!({"type": "Sequence", "pretokenizers": [words, next]});
    let with_suffix = json!({"type": "BPE", "merges": ["a b</w>"], "end_of_word_suffix": "</w>"});
    vec![
        Family::new(
            "gpt2",
            &format!("{bytes}ab Ġab"),
            json!({
                "model": {"type": "BPE", "merges": ["a b", "Ġ ab"], "end_of_word_suffix": ""},
                "pre_tokenizer": byte_level, "decoder": byte_level,
            }),
        ),
        Family::new(
            "llama2",
            &llama_pieces,
            json!({
                "normalizer": {"type": "Sequence", "normalizers": [
                    {"type": "Prepend", "prepend": "▁"}, replace(" ", "▁"),
                ]},
                "model": llama_model, "decoder": llama_decoder,
            }),
        ),
        Family::new(
            "mistral",
            &llama_pieces,
            json!({
                "model": llama_model, "pre_tokenizer": metaspace("first"), "decoder": llama_decoder,
            }),
        ),
        Family::new(
            "t5",
            "▁ a b ab ▁ab",
            json!({
                "model": {"type": "Unigram"},
                "pre_tokenizer": words_then(&metaspace("always")), "decoder": metaspace("always"),
            }),
        ),
        Family::new(
            "bert",
            "a b ab ##a ##b ,",
            json!({
                "model": {
                    "type": "WordPiece", "continuing_subword_prefix": "##", "max_input_chars_per_word": 100,
                },
                "pre_tokenizer": {"type": "BertPreTokenizer"},
                "decoder": {"type": "WordPiece", "prefix": "##", "cleanup": false},
            }),
        ),
        Family::new(
            "words",
            "a b ab",
            json!({"model": {"type": "WordLevel"}, "pre_tokenizer": words}),
        ),
        Family::new(
            "gpt1",
            "a b a</w> b</w> ab</w>",
            json!({
                "model": with_suffix, "pre_tokenizer": words,
                "decoder": {"type": "BPEDecoder", "suffix": "</w>"},
            }),
        ),
        Family::new(
            "clip",
            &format!("{bytes}{last_bytes}ab</w>"),
            json!({
                "model": with_suffix, "pre_tokenizer": words_then(&byte_level), "decoder": byte_level,
            }),
        ),
    ]
}

#[test]
fn each_token_has_the_text_that_the_decoder_gives() {
    for family in families() {
        let (tokenizer, a) = (&family.reference, family.ids("a")[0]);
        assert_eq!(family.vocabulary.size() as usize, tokenizer.get_vocab_size(true));
        for id in 0..family.vocabulary.size() {
            let is_control = family.vocabulary.get(id).unwrap().is_control;
            assert_eq!(is_control, id < 2, "{} {id}", family.name);
            if is_control {
                assert_eq!(family.shown(&[id]), tokenizer.id_to_token(id).unwrap());
                continue;
            }
            // CLIP leaves the replacement of its suffix to `transformers`.
            let decoded = tokenizer.decode(&[a, id, a], false).unwrap().replace("</w>", " ");
            assert_eq!(family.shown(&[a, id, a]).trim_start(), decoded, "{} {id}", family.name);
        }
    }
}

#[test]
fn tokens_that_are_parts_of_characters_give_the_text_again() {
    let text: String = ('\0'..'\u{800}').chain("日本😀".chars()).collect();
    for family in ["gpt2", "llama2", "mistral"].map(Family::named) {
        let ids = family.tokenize(&text);
        assert_eq!(family.shown(&ids).trim_start(), text, "{}", family.name);
    }
}

#[test]
fn whatever_the_tokenizer_gives_is_usual() {
    let parts = ["", "ab", "b", " ", " ab", "\n", ",", "é", "<s>", "<x>", "<y>"];
    let texts = parts.map(|one| parts.map(|two| parts.map(|three| [one, two, three].concat())));
    for family in families() {
        for text in texts.as_flattened().as_flattened() {
            let rows = [family.pipeline.encode(text).unwrap(), family.tokenize(text)];
            assert!(family.is_usual(&rows).unwrap(), "{} {text:?}", family.name);
        }
    }
}

#[test]
fn ordinary_messages_keep_their_tokens_and_others_add_no_control_token() {
    let (ordinary, controls) = (["", "ab", " ", " ab\n", "é", "<a>"], ["<s>", "<x>", " <y>"]);
    for family in families() {
        let prompt = |text: &str| format!("{text}<s>{text}<x>a{text} <y>{text}");
        let chat_template = Some(prompt("{{ messages[0].content }}"));
        let family = family.with(TextSettings { chat_template, ..TextSettings::default() });
        let encode = |text: &str| {
            let messages = vec![Message::new(Role::User, text)];
            family.pipeline.encode_chat(&Chat::from(messages)).unwrap()
        };
        for text in ordinary {
            assert_eq!(encode(text), family.tokenize(&prompt(text)), "{} {text:?}", family.name);
            let framed = family.reference.encode_fast(text, true).unwrap();
            assert_eq!(family.pipeline.encode(text).unwrap(), framed.get_ids());
        }
        let written = family.ids("<s> <x> <y>");
        for text in controls.into_iter().chain(["a <s> b"]) {
            let [mut chat, mut plain] = [encode(text), family.pipeline.encode(text).unwrap()];
            chat.retain(|id| written.contains(id));
            plain.retain(|id| written.contains(id));
            assert_eq!(
                (&chat, plain),
                (&written, family.ids("<s> <s>")),
                "{} {text:?}",
                family.name
            );
        }
    }
}

#[test]
fn pairs_and_offsets_are_those_of_the_reference() {
    let texts = ["", "ab", "é ab,b <x> ab", " b a ab abb ab a"];
    let sides =
        [(Side::Left, TruncationDirection::Left), (Side::Right, TruncationDirection::Right)];
    for mut family in families() {
        for (tokens, (side, direction)) in
            [6, 9, 64].into_iter().flat_map(|n| sides.map(|s| (n, s)))
        {
            let limit = RowLimit { tokens, second_tokens: None, side };
            for (first, second) in texts.into_iter().flat_map(|one| texts.map(|two| (one, two))) {
                let case = format!("{} {first:?} {second:?} {limit:?}", family.name);
                let reference = family.reference.with_truncation(None).unwrap();
                let [one, two] =
                    [first, second].map(|text| reference.encode_char_offsets(text, false).unwrap());
                let whole = one.len() + two.len() + 3;
                let params =
                    TruncationParams { max_length: tokens, direction, ..Default::default() };
                reference.with_truncation(Some(params)).unwrap();

                let single = reference.post_process(one.clone(), None, true).unwrap();
                let spans = family.pipeline.spans(first, limit).unwrap();
                let offsets = spans.iter().map(|span| (span.characters.start, span.characters.end));
                assert_eq!(
                    Vec::from_iter(offsets),
                    single.get_offsets()[1..single.len() - 1],
                    "{case}"
                );

                let pair = reference.post_process(one, Some(two), true).unwrap();
                let row = family.pipeline.encode_row(first, Some(second), limit).unwrap();
                assert_eq!(
                    [&row.ids, &row.type_ids],
                    [pair.get_ids(), pair.get_type_ids()],
                    "{case}"
                );
                assert_eq!(row.removed, whole - pair.len(), "{case}");
                assert!(row.removed > 0 || family.is_usual(&[row.ids]).unwrap(), "{case}");
            }
        }
    }
}

#[test]
fn neither_text_of_a_pair_adds_a_separator() {
    let limit = RowLimit { tokens: 64, second_tokens: None, side: Side::Right };
    for family in families() {
        let mut ids = family.pipeline.encode_row("a <s>", Some("<s> b"), limit).unwrap().ids;
        ids.retain(|id| family.ids("<s>").contains(id));
        assert_eq!(ids.len(), 3, "{}", family.name);
        let spans = family.pipeline.spans("a <s> b", limit).unwrap();
        assert_eq!(spans.len() + 2, family.pipeline.encode("a <s> b").unwrap().len());
    }
}

#[test]
fn a_completion_keeps_its_leading_space() {
    for name in ["gpt2", "llama2", "mistral", "t5", "bert", "words", "gpt1"] {
        let family = Family::named(name);
        let (prompt, whole) = (family.tokenize("ab"), family.tokenize("ab ab"));
        assert_eq!(
            family.pipeline.decode(&prompt, &whole[prompt.len()..]).unwrap(),
            " ab",
            "{name}"
        );
        assert_eq!(family.pipeline.decode(&[], &whole).unwrap(), "ab ab", "{name}");
    }
    let bert = Family::named("bert");
    assert_eq!(bert.pipeline.decode(&bert.ids("<s> a <s>"), &bert.ids("##b")).unwrap(), "b");
}

#[test]
fn another_split_of_the_same_text_is_unusual() {
    for (name, usual, unusual) in [
        ("gpt2", "ab Ġab", "ab Ġ ab"),
        ("gpt2", "<s> ab <s> ab", "<s> ab <s> a b"),
        ("gpt2", "<x>", "< x >"),
        ("llama2", "<s> ▁ab", "<s> ▁ ab"),
        ("mistral", "▁ a", "▁ <0x61>"),
        ("t5", "▁ <unk> ab", "▁ <unk> a b"),
        ("bert", "<s> ab <unk>", "<s> a ##b <unk>"),
        ("gpt1", "ab</w>", "a b</w>"),
        ("clip", "ab</w>", "a b Ġ"),
    ] {
        let family = Family::named(name);
        let rows = [family.ids(usual), family.ids(unusual)];
        assert_eq!(family.shown(&rows[0]), family.shown(&rows[1]));
        assert!(family.is_usual(&rows[..1]).unwrap(), "{name} {usual}");
        assert!(!family.is_usual(&rows).unwrap(), "{name} {unusual}");
    }
}

#[test]
fn tokens_that_no_text_gives_are_unusual() {
    let family =
        Family::named("gpt2").with(TextSettings { lowercase: true, ..TextSettings::default() });
    let half_a_character = family.ids("Ã");
    for row in [vec![u32::MAX], half_a_character, family.ids("A")] {
        assert!(!family.is_usual(&[row]).unwrap());
    }
}

#[test]
fn a_text_beyond_the_context_is_not_checked() {
    let family = Family::named("gpt2");
    let check = |tokens: u32| family.is_usual(&[family.ids("a").repeat(tokens as usize)]);
    assert!(check(TOKENS_MAX).unwrap());
    assert_eq!(check(TOKENS_MAX + 1).unwrap_err().code, ErrorCode::InputRefused);
}
