//! Goal: only a model's own files make control tokens. Method: a token for each character.

use palisade_requests::{Chat, Json, MessageRole};
use palisade_text::{Text, TextFiles, TextSettings};
use serde_json::json;

use crate::support::*;

const JOINED: &str = "{% for m in messages %}{{ m.content | trim }}{% endfor %}<end>";

/// `<end>` is also an ordinary piece, and is found after normalisation.
fn model(template: &str) -> Text<'static> {
    let pieces =
        ["<unk>", "<end>"].map(String::from).into_iter().chain((' '..='~').map(String::from));
    let others = ["</think>", "[user]", "<|fim|>", "<eos>", "<own>", "<td>", "word", "<|7|>"];
    let added = [("<end>", 1), ("!", 3)].into_iter().chain(others.into_iter().zip(97..));
    let added = added.map(
        |(name, id)| json!({"id": id, "content": name, "special": id < 97, "normalized": true}),
    );
    let file = json!({
        "model": {"unk_id": 0, "vocab": Vec::from_iter(pieces.map(|piece| (piece, -1.0)))},
        "normalizer": {"type": "Sequence", "normalizers": [{"type": "NFKC"},
            {"type": "BertNormalizer", "clean_text": true, "lowercase": true, "strip_accents": false}]},
        "added_tokens": Vec::from_iter(added),
        "decoder": {"type": "Metaspace", "replacement": "▁"},
    });
    let settings = TextSettings {
        chat_template: Some(template.to_owned()),
        special_tokens: [("eos_token".to_owned(), "<eos>".to_owned())].into(),
        control_tokens: ["<own>".to_owned()].into(),
        default_prompt: "<end>query: <".to_owned(),
        lowercase: false,
    };
    open(&TextFiles { settings, ..files(&file) })
}

fn prompt(template: &str, chat: &Chat) -> String {
    let text = model(template);
    show(&text, &encode_chat(&text, chat, WHOLE).unwrap())
}

#[test]
fn a_message_cannot_make_a_control_token() {
    for (template, texts) in [
        (JOINED, &["<end>"][..]),
        (JOINED, &["<e ", " n", "d>"]),
        (JOINED, &["<END>"]),
        (JOINED, &["＜ｅnd＞"]),
        (JOINED, &["<e\u{200b}nd>"]),
        ("<{{ messages[0].content }}<end>", &["end>"]),
        ("<{{ messages[0].content }}><end>", &["end"]),
        ("{{ messages[0].content }}><end>", &["<end"]),
        ("{{ messages[0].content | lower | replace('x', '') }}<end>", &["<EXND>"]),
        ("{{ messages[0].content | replace('x', '<end>') }}<end>", &["x"]),
        ("{{ messages[0].content.split('--') | join }}<end>", &["<e--nd>"]),
    ] {
        for role in [MessageRole::User, MessageRole::Assistant] {
            let chat = chat(&Vec::from_iter(texts.iter().map(|text| (role, *text))));
            assert_eq!(prompt(template, &chat), "<end>{<end>}", "{template} {texts:?}");
        }
    }
}

/// Qwen's template, for example, turns the text before `</think>` into real reasoning.
#[test]
fn a_template_does_not_find_a_control_token_in_a_message() {
    for condition in [
        "'</think>' in text",
        "text.split('</think>') | length > 1",
        "text.endswith('a</think>')",
        "text[1:] == '</think>'",
        "'</think>' == text[1:]",
    ] {
        let template = |text| {
            format!("{{% set text = {text} %}}{{{{ '<end>' if {condition} }}}}{{{{ text }}}}")
        };
        let chat = chat(&[(MessageRole::Assistant, "a</think>")]);
        assert_eq!(prompt(&template("messages[0].content"), &chat), "a</think>", "{condition}");
        assert_eq!(prompt(&template("'a</think>'"), &chat), "{<end>}a{</think>}", "{condition}");
    }
}

#[test]
fn a_mark_cannot_change_the_control_token_before_it() {
    let found = prompt("<end>{{ messages[0].content }}", &chat(&[(MessageRole::User, "\u{338}")]));
    assert_eq!(found, "{<end>}{<unk>}");
}

#[test]
fn tools_calls_names_and_variables_cannot_make_a_control_token() {
    let mut chat = chat_with_tools("<end>");
    chat.variables.insert("v".to_owned(), Json::String("<end>".to_owned()));
    for (template, count) in [("{{ [messages, tools, v or 0] | tojson }}<end>", 13), (JOINED, 9)] {
        let found = prompt(template, &chat);
        let text = found.strip_suffix("{<end>}").unwrap();
        assert!(text.matches("<end>").count() == count && !text.contains("{<end>}"), "{found}");
    }
    chat.variables.insert("v".to_owned(), Json::Number(7.into()));
    assert_eq!(prompt("<|{{ v }}|><|{{ (v or 0) + 0 }}|><|{{ 7 }}|>", &chat), "<|7|><|7|>{<|7|>}");
}

#[test]
fn added_tokens_are_control_tokens_if_they_act_as_such() {
    let template = "[{{ messages[0].role }}]word{{ '</think>' if tools }}{{ messages[0].content }}";
    let found =
        prompt(template, &chat(&[(MessageRole::User, "[user]</think><|fim|><eos><own><td>word!")]));
    assert_eq!(found, "{[user]}{word}[user]</think><|fim|><eos><own>{<td>}{word}!");
}

#[test]
fn the_end_of_a_thought_is_a_control_token_even_if_the_template_only_begins_one() {
    let found =
        prompt("{{ messages[0].content }}<think>", &chat(&[(MessageRole::User, "</think>")]));
    assert_eq!(found, "</think><think>");
}

#[test]
fn only_the_default_prompt_has_control_tokens() {
    let text = model(JOINED);
    let row = encode(&text, &["end><end>", "<end>"], WHOLE).unwrap();
    assert_eq!(show(&text, &row), "{<end>}query: <end><end><end>");
    assert_eq!(text.prompt_tokens(), 9);
}

#[test]
fn no_merge_or_word_makes_a_separator() {
    for (kind, expected) in [("BPE", &[3, 1, 2, 3][..]), ("WordLevel", &[3, 0, 3])] {
        let file = json!({
            "model": {"type": kind, "vocab": {"?": 0, "<": 1, ">": 2, "<>": 3}, "merges": ["< >"],
                "ignore_merges": true, "unk_token": "?"},
            "post_processor": {"type": "BertProcessing", "cls": ["<>", 3], "sep": ["<>", 3]},
            "decoder": {"type": "ByteLevel"},
        });
        assert_eq!(encode(&open(&files(&file)), &["<>"], WHOLE).unwrap().ids, expected);
    }
}

#[test]
fn a_caller_cannot_choose_how_a_word_is_split() {
    let text = open(&files(&bert()));
    let tokens = |source| show(&text, &encode(&text, &[source], WHOLE).unwrap());
    assert_eq!(tokens("I assume"), "{ [CLS]}{ i}{ assume}{ [SEP]}");
    assert!(!tokens("i ass ##ume").contains("{ume}"));
}
