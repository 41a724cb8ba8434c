//! Goal: a row reports exactly those parts of a request that the model did not get.

use palisade_requests::MessageRole::{Assistant, System, User};
use palisade_requests::Side::{Left, Right};
use palisade_requests::{Chat, Prompt, RequestError};
use palisade_text::{TokenLimit, TokenRow};
use serde_json::json;

use crate::support::*;

const TURNS: &str = "{% for m in messages %}<s>{{ m.content | trim }}</s>{% endfor %}";

fn unread(row: Result<TokenRow, RequestError>) -> String {
    let parts = row.unwrap().usage.unread.into_iter().map(|part| {
        let span = part.span.map(|[start, end]| format!(" {start}-{end}")).unwrap_or_default();
        format!("{}{span} {:?}", part.member.trim_start_matches("/prompt/chat"), part.reason)
    });
    Vec::from_iter(parts).join(", ")
}

fn omitted(template: &str, chat: &Chat) -> String {
    unread(encode_chat(&open(&with_template(template)), chat, WHOLE)).replace(" Omitted", "")
}

#[test]
fn what_a_tokenizer_drops_or_does_not_know_is_reported() {
    let text = open(&files(&bert()));
    for (source, expected) in [
        (" É\te\u{301}\u{a0}AB\n", ""),
        ("é ab\u{430} 🙂 b", "/text 2-7 Unknown"),
        (&format!("b {} b", "a".repeat(101)), "/text 2-103 Unknown"),
        ("a\u{200b}b\u{fffd}", "/text 1-2 Removed, /text 3-4 Removed"),
        ("a\x0cb", "/text 1-2 Removed"),
        ("a ≠ b\u{336}", "/text 2-3 Removed, /text 5-6 Removed"),
    ] {
        assert_eq!(unread(encode(&text, &[source], WHOLE)), expected, "{source}");
    }
    let file = json!({
        "normalizer": {"type": "Replace", "pattern": {"String": "not"}, "content": "a"},
        "pre_tokenizer": {"type": "Punctuation", "behavior": "Removed"},
        "model": {"vocab": {"a": 0, "aa": 1}, "merges": ["a a"]}, "decoder": {"type": "ByteLevel"},
    });
    let found = unread(encode(&open(&files(&file)), &["axa?anot"], WHOLE));
    assert_eq!(found, "/text 1-2 Removed, /text 3-4 Removed, /text 5-8 Removed");
}

#[test]
fn what_truncation_removes_is_reported() {
    let text = open(&files(&bert()));
    for (texts, limit, expected) in [
        (&["é ab a "][..], cut(6, Right), ""),
        (&["é ab a "], cut(4, Right), "/text 3-6 Truncated"),
        (&["e\u{301} ab a"], cut(5, Left), "/text 0-2 Truncated"),
        (&["a a a", "b b b"], cut(6, Right), "/text 2-5 Truncated, /pair 4-5 Truncated"),
        (
            &["a a a", "b b b"],
            TokenLimit { second_tokens: Some(1), ..WHOLE },
            "/pair 2-5 Truncated",
        ),
    ] {
        let row = encode(&text, texts, limit);
        assert_eq!(row.as_ref().unwrap().usage.truncated, !expected.is_empty());
        assert_eq!(unread(row), expected);
    }
    let ids = text.encode_prompt(&Prompt::Tokens(vec![3; 5]), cut(2, Left), &mut meter());
    assert_eq!(unread(ids), "/prompt/tokens 0-3 Truncated");
    // Half of the second `é` is left.
    let row = encode_chat(
        &open(&with_template(TURNS)),
        &chat(&[(System, "ab"), (User, " ééa")]),
        cut(3, Left),
    );
    assert_eq!(unread(row), "/messages/0/content 0-2 Truncated, /messages/1/content 1-3 Truncated");
}

#[test]
fn nothing_is_truncated_without_permission() {
    let text = open(&files(&bert()));
    let error = encode(&text, &["a", "b b"], TokenLimit { tokens_max: 5, ..WHOLE });
    assert_eq!(
        error,
        Err(RequestError::TooLong { member: "/pair".to_owned(), tokens: 6, tokens_max: 5 })
    );
    let error = encode(&text, &["a"], cut(2, Right));
    assert_eq!(error, Err(RequestError::Invalid { member: "/truncate".to_owned() }));
}

#[test]
fn honest_chats_have_nothing_unread() {
    let chat =
        chat(&[(System, "Be brief.\n"), (User, " Is 1 < \"2\"? "), (Assistant, "Yes"), (User, "")]);
    for template in [
        // The layouts of Zephyr, of Mistral and Gemma, and of JSON.
        "{% for m in messages %}{{ '<|' + m.role + '|>\n' + m.content + '</s>' }}{% endfor %}<|assistant|>",
        "{% for m in messages[1:] %}[INST] {{ messages[0].content if loop.first }}{{ m.content.strip() }}{% endfor %}",
        "{{ messages | tojson(ensure_ascii=true) | upper }}",
    ] {
        assert_eq!(omitted(template, &chat), "", "{template}");
    }
}

#[test]
fn an_id_that_the_template_drops_is_reported_however_plain_it_looks() {
    let expected =
        "/messages/0/tool_calls/0/id 0-9, /messages/1/name 0-9, /messages/1/tool_call_id 0-9";
    assert_eq!(omitted(TURNS, &chat_with_tools("call_8fa3")), expected);
}

#[test]
fn what_a_template_leaves_out_is_reported_although_the_prompt_has_the_same_text() {
    let template = "no{% for m in messages if m.role != 'system' and (m.content == 'no' or true) %}\
                    {{ m.content.split('</think>')[-1] }}{% endfor %}";
    let mut chat = chat(&[(System, "no"), (Assistant, "no</think> no")]);
    chat.messages[1].name = Some("no".to_owned());
    chat.messages[1].reasoning_content = Some("no".to_owned());
    let expected = "/messages/0/content 0-2, /messages/1/content 0-10, /messages/1/name 0-2, \
                    /messages/1/reasoning_content 0-2";
    assert_eq!(omitted(template, &chat), expected);
}

#[test]
fn omitted_parts_of_tools_and_calls_are_reported() {
    let template = "{{ tools | map(attribute='function.name') | join }}{% for m in messages %}\
                    {{ m.tool_calls[0].function if m.tool_calls else m.content }}{% endfor %}";
    let expected = "/messages/0/content 0-3, /messages/0/tool_calls/0/id 0-3, /messages/1/name 0-3, \
                    /messages/1/tool_call_id 0-3, /tools/functions/0/description 0-3, /tools/functions/0/parameters/a~1b";
    let mut chat = chat_with_tools("a/b");
    chat.tools.as_mut().unwrap().functions[0].parameters =
        serde_json::from_str(r#"{"type": "object", "a/b": "c"}"#).unwrap();
    assert_eq!(omitted(template, &chat), expected);
}

#[test]
fn a_variable_is_read_if_it_is_printed_or_recognised() {
    let variables =
        json!({"a": "high", "b": "low", "c": true, "d": 5, "e": [6, 7], "unused": true});
    let variables = serde_json::from_value(variables).unwrap();
    let chat = Chat { variables, date: Some("2027-01-31".to_owned()), ..Chat::default() };
    let template = "{% if a == 'high' and b != 'high' and c and d > 1 %}{{ e[0] }}{% endif %}";
    assert_eq!(
        omitted(template, &chat),
        "/date, /variables/b 0-3, /variables/e/1, /variables/unused"
    );
}
