//! Goal: only a template makes control tokens. Method: a tokenizer with one token for each character.
//! The crate `models` repeats the simple cases with each family of tokenizers.

use tokenizers::AddedToken;
use tokenizers::models::unigram::Unigram;
use tokenizers::normalizers::{BertNormalizer, NFKC, Sequence};

use super::*;
use crate::Message;

const JOINED: &str = "{% for m in messages %}{{ m.content | trim }}{% endfor %}<end>";

fn pipeline(settings: TextSettings) -> Pipeline {
    let pieces =
        ["<unk>", "<end>"].map(String::from).into_iter().chain((' '..='~').map(String::from));
    let model = Unigram::from(pieces.map(|piece| (piece, -1.0)).collect(), Some(0), false);
    let mut tokenizer = tokenizers::Tokenizer::new(model.unwrap());
    let steps = vec![NFKC.into(), BertNormalizer::default().into()];
    tokenizer.with_normalizer(Some(Sequence::new(steps))).unwrap();
    let special = ["<end>", "!"].map(|name| AddedToken::from(name, true).normalized(true));
    let others = ["</think>", "[user]", "<|fim|>", "<eos>", "<own>", "<td>", "word"];
    tokenizer
        .add_tokens(special.into_iter().chain(others.map(|name| AddedToken::from(name, false))))
        .unwrap();
    Pipeline::new(tokenizer.to_string(false).unwrap().as_bytes(), settings).unwrap()
}

/// The text of the tokens, with braces around those of several characters.
fn show(pipeline: &Pipeline, ids: &[u32]) -> String {
    let pieces = ids.iter().map(|id| pipeline.tokenizer.id_to_token(*id).unwrap());
    pieces.map(|piece| if piece.len() > 1 { format!("{{{piece}}}") } else { piece }).collect()
}

fn prompt(template: &str, role: Role, texts: &[&str]) -> String {
    let pipeline = pipeline(TextSettings {
        chat_template: Some(template.to_owned()),
        special_tokens: [("eos_token".to_owned(), "<eos>".to_owned())].into(),
        control_tokens: ["<own>".to_owned()].into(),
        ..TextSettings::default()
    });
    let messages = texts.iter().map(|text| Message::new(role, *text));
    let chat = Chat { messages: messages.collect(), ..Chat::default() };
    show(&pipeline, &pipeline.encode_chat(&chat).unwrap())
}

#[test]
fn a_message_cannot_make_a_control_token() {
    for (template, texts) in [
        (JOINED, &["<end>"][..]),
        (JOINED, &["<e ", " n", "d>"]),
        (JOINED, &["<END>"]),
        (JOINED, &["＜ｅnd＞"]),
        (JOINED, &["<e\u{200b}nd>"]),
        (JOINED, &["\u{100000}<end>\u{100001}"]),
        ("<{{ messages[0].content }}<end>", &["end>"]),
        ("{{ messages[0].content }}><end>", &["<end"]),
        ("{{ messages[0].content | lower | replace('x', '') }}<end>", &["<EXND>"]),
        ("{{ messages[0].content.split('</think>') | join }}<end>", &["<end>"]),
    ] {
        for role in [Role::User, Role::Assistant] {
            assert_eq!(prompt(template, role, texts), "<end>{<end>}", "{template} {texts:?}");
        }
    }
    let yielding = "{{ messages[0].content }}{{ '<end>' if '<end>' not in messages[0].content }}";
    assert_eq!(prompt(yielding, Role::User, &["<end>a"]), "<end>a{<end>}");
}

fn encode_json(template: &str, chat: &str) -> String {
    let chat_template = Some(template.to_owned());
    let pipeline = pipeline(TextSettings { chat_template, ..TextSettings::default() });
    let ids = pipeline.encode_chat(&serde_json::from_str(chat).unwrap());
    ids.map_or_else(|error| error.to_string(), |ids| show(&pipeline, &ids))
}

#[test]
fn tools_calls_names_and_variables_cannot_make_a_control_token() {
    let chat = r#"{"variables": {"v": {"X": ["X"]}},
        "tools": [{"function": {"name": "X", "description": "X", "parameters": {"X": "X"}}}],
        "messages": [{"role": "assistant", "content": "X", "name": "X", "tool_call_id": "X",
            "tool_calls": [{"id": "X", "function": {"name": "X", "arguments": "{\"X\": \"\\u003cend>\"}"}}]}]}"#;
    for (template, count) in [("{{ [messages, tools, v or 0] | tojson }}<end>", 13), (JOINED, 8)] {
        let found = encode_json(template, &chat.replace('X', "<end>"));
        let text = found.strip_suffix("{<end>}").unwrap();
        assert!(text.matches("<end>").count() == count && !text.contains("{<end>}"), "{found}");
    }
}

#[test]
fn a_template_cannot_enclose_a_string_into_a_control_token() {
    let template = "{% for key in v %}<{{ key | lower | replace('$', '') }}>{% endfor %}<end>";
    let with = |key| encode_json(template, &r#"{"variables": {"v": {"X": 1}}}"#.replace('X', key));
    assert_eq!(with("en"), "<en>{<end>}");
    for key in ["end", "$E$nd", "|fim|"] {
        assert!(with(key).contains("use another name"), "{key}");
    }
}

#[test]
fn variables_replace_nothing_and_cannot_hide_tools() {
    let template = "{{ messages | tojson }}{{ tools | tojson if not hide }}";
    let chat = r#"{"variables": {"X": true}, "tools": [{"function": {"name": "f"}}]}"#;
    for name in ["messages", "tools", "add_generation_prompt", "bos_token", "raise_exception"] {
        assert!(encode_json(template, &chat.replace('X', name)).contains("cannot set"), "{name}");
    }
    assert!(encode_json(template, &chat.replace('X', "hide")).contains("leaves out the tool"));
}

#[test]
fn added_tokens_are_control_tokens_if_they_act_as_such() {
    let template = "[{{ messages[0].role }}]word{{ '</think>' if tools }}{{ messages[0].content }}";
    let found = prompt(template, Role::User, &["[user]</think><|fim|><eos><own><td>word!"]);
    assert_eq!(found, "{[user]}{word}[user]</think><|fim|><eos><own>{<td>}{word}!");
}

#[test]
fn a_template_can_remove_the_control_tokens_of_a_message() {
    let dropping = "{{ messages[0].content.split('</think>')[-1].lstrip() }}<end>";
    assert_eq!(prompt(dropping, Role::Assistant, &["hm</think> yes"]), "yes{<end>}");
    let joining = "{{ messages[0].content.replace('</think>', '') }}";
    assert_eq!(prompt(joining, Role::Assistant, &["<e</think>nd>"]), "<e</think>nd>");
}

#[test]
fn only_the_default_prompt_has_control_tokens() {
    let pipeline = pipeline(TextSettings {
        default_prompt: "<end>query: <".to_owned(),
        ..TextSettings::default()
    });
    assert_eq!(show(&pipeline, &pipeline.encode("end><end>").unwrap()), "{<end>}query: <end><end>");
}
