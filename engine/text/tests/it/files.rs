//! Goal: a model's head has one encoding, and a tokenizer is either refused by name or held to its limits.

use palisade_requests::RequestError;
use palisade_text::{HEAD_PREFIX_BYTES, TextFiles, head_bytes};
use serde_json::{Value, json};

use crate::support::*;

fn with(member: &str, value: Value) -> TextFiles {
    let mut file = json!({
        "model": {"type": "BPE", "vocab": {"a": 0, "b": 1}, "merges": []},
        "normalizer": {"type": "Lowercase"}, "decoder": {"type": "ByteLevel"},
    });
    file[member] = value;
    files(&file)
}

fn replace(pattern: &str, content: &str) -> Value {
    json!({"type": "Replace", "pattern": {"Regex": pattern}, "content": content})
}

/// It is part of the root of every imported model.
#[test]
fn a_head_keeps_its_encoding() {
    let files = files(&json!({}));
    let settings = r#"{"lowercase":false,"default_prompt":"","special_tokens":{},"control_tokens":[],"chat_template":null}"#;
    let head = format!("\x72\x7a\x0a\x0fpalisade.text/2\x12\x67{settings}\n{{}}").into_bytes();
    assert_eq!(files.to_head(), head);
    assert_eq!(head_bytes(&head[1..]), None);
    for files in [files, with_template(&"a\n".repeat(9999))] {
        let head = files.to_head();
        assert_eq!(head_bytes(&head[..HEAD_PREFIX_BYTES]), Some(head.len()));
        assert!(TextFiles::from_head(&head[..head.len() - 1]).is_err());
        assert_eq!(TextFiles::from_head(&head), Ok(files));
    }
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    let added =
        |id, content| json!({"id": id, "content": content, "special": true, "normalized": true});
    let across_tokens =
        json!([{"type": "Fuse"}, {"type": "Replace", "pattern": {"String": "ab"}, "content": " "}]);
    for (member, value, named) in [
        ("normalizer", json!(7), "without a type"),
        ("normalizer", json!({"type": "Precompiled", "precompiled_charsmap": ""}), "Precompiled"),
        ("normalizer", replace("a*", ""), "an empty match"),
        ("normalizer", replace("a++", ""), "possessive"),
        ("normalizer", replace("(a)\\1", ""), "some syntax"),
        ("normalizer", replace("[(?!]", ""), "some syntax"),
        ("normalizer", replace(r"\p{Age=3.0}", ""), "property"),
        ("normalizer", replace("(a{999}){999}", ""), "length"),
        ("pre_tokenizer", json!({"type": "UnicodeScripts"}), "`UnicodeScripts`"),
        (
            "post_processor",
            json!({"type": "TemplateProcessing", "single": [], "pair": []}),
            "exactly once",
        ),
        ("decoder", json!({"type": "CTC"}), "CTC"),
        ("decoder", replace("a+", " "), "Replace"),
        ("decoder", json!({"type": "Sequence", "decoders": across_tokens}), "Fuse, Replace"),
        ("decoder", json!({"type": "WordPiece", "prefix": "##"}), "WordPiece"),
        ("decoder", Value::Null, "no decoder"),
        ("model", json!({"type": "Other", "vocab": {"a": 0}}), "`Other`"),
        ("model", json!({"vocab": {"Yes": 0, "No": 0}}), "two tokens have the id 0"),
        ("model", json!({"vocab": {"a": u32::MAX}}), "ids below"),
        ("model", json!({"vocab": {}}), "must have 1 to"),
        ("model", json!({"vocab": {"a": 0}, "merges": ["a a"]}), "the merge 0"),
        ("added_tokens", json!([added(1, "a")]), "cannot have the id 1"),
        ("added_tokens", json!([added(9, "new")]), "cannot have the id 9"),
        (
            "added_tokens",
            json!([added(2, "new"), added(3, "NEW")]),
            "two tokens are spelled \"new\"",
        ),
    ] {
        let refusal = with(member, value).compile().unwrap_err().0;
        assert!(refusal.contains(named), "{named}: {refusal}");
    }
}

#[test]
fn dropout_padding_and_truncation_are_ignored() {
    let file = json!({
        "model": {"vocab": {"aa": 0, "a": 2}, "merges": ["a a"], "dropout": 1.0}, "decoder": {"type": "ByteLevel"},
        "truncation": {"max_length": 1}, "padding": {"strategy": {"Fixed": 9}},
    });
    let text = open(&files(&file));
    assert_eq!(encode(&text, &["aaaaa"], WHOLE).unwrap().ids, [0, 0, 2]);
    let vocabulary = text.vocabulary();
    assert_eq!([1, 2, 3].map(|id| vocabulary.bytes(id)), [&b""[..], b"a", b""]);
    assert_eq!([vocabulary.sorted_len(), vocabulary.sorted(0), vocabulary.sorted(1)], [2, 2, 0]);
}

#[test]
fn a_hostile_tokenizer_fails_only_its_request() {
    let growing =
        json!({"type": "Sequence", "normalizers": vec![replace("b", &"b".repeat(1000)); 3]});
    for (normalizer, error) in [
        (growing, RequestError::MemoryExceeded),
        (replace("(b+)+c", ""), RequestError::FuelExhausted { needed: None }),
    ] {
        let text = open(&with("normalizer", normalizer));
        assert_eq!(encode(&text, &[&"b".repeat(99)], WHOLE), Err(error));
        assert_eq!(encode(&text, &["a"], WHOLE).unwrap().ids, [0]);
    }
}
