//! Goal: templates behave as in `transformers`, and a hostile one fails only its request.

use palisade_requests::RequestError::{
    self, ChatRefused, FuelExhausted, Invalid, MemoryExceeded, TemplateFailed,
};
use palisade_requests::{Chat, ChatFeatures, Json, MessageRole};
use palisade_text::{CallSyntax, STACK_BYTES, TextFiles};

use crate::support::*;

fn render(source: &str, chat: &Chat) -> Result<String, RequestError> {
    let text = open(&with_template(source));
    encode_chat(&text, chat, WHOLE).map(|row| show(&text, &row))
}

fn with_promised_stack(test: fn()) {
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(test).unwrap().join().unwrap();
}

/// `test_text.py` checks that `transformers` gives the expected texts too.
#[test]
fn templates_behave_as_in_transformers() {
    for line in include_str!("../../src/template/cases.jsonl").lines() {
        let (source, expected): (String, String) = serde_json::from_str(line).unwrap();
        assert_eq!(
            render(&source, &chat(&[(MessageRole::User, " <é> ")])),
            Ok(expected),
            "{source}"
        );
    }
}

#[test]
fn date_and_thinking_are_those_of_the_request() {
    let source = "{{ strftime_now('%d %b %Y|%A, %B %-d|%y-%m %H:%M%z %%z') }}{{ '<think>' if enable_thinking }}";
    let on = |date: Option<&str>| {
        render(source, &Chat { date: date.map(Into::into), thinking: true, ..Chat::default() })
    };
    assert_eq!(
        on(Some("2024-03-05")).unwrap(),
        "05 Mar 2024|Tuesday, March 5|24-03 00:00 %z<think>"
    );
    for date in [None, Some("2023-02-29"), Some("2024-03-05 and more")] {
        assert_eq!(on(date), Err(Invalid { member: "/prompt/chat/date".to_owned() }));
    }
    let features = |source| open(&with_template(source)).chat_features().unwrap();
    assert_eq!(
        features(source),
        ChatFeatures { thinks: true, calls_tools: true, reads_date: true }
    );
    assert_eq!(features("{{ tools }}{{ messages }}"), ChatFeatures::default());
}

#[test]
fn variables_replace_nothing() {
    for name in ["messages", "tools", "enable_thinking", "bos_token", "raise_exception"] {
        let chat = Chat { variables: [(name.to_owned(), Json::Null)].into(), ..Chat::default() };
        assert_eq!(
            render("a", &chat),
            Err(Invalid { member: "/prompt/chat/variables".to_owned() })
        );
    }
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    with_promised_stack(|| {
        let nested = "{% if a %}".repeat(140) + &"{% elif a %}".repeat(256) + "{{ ";
        for (source, why) in [
            ("{% if false %}{{ 1 | random }}{% endif %}", "`random`"),
            ("{{ 1 is not callable }}", "`callable`"),
            ("{{ 2 ** 0.5 }}", "`**`"),
            ("{{ 0 / 0 }}", "`/`"),
            ("{{ 1e999 - 1e999 }}", "1e999 - 1e999"),
            ("{{ 'a'.zfill(3) }}", "zfill"),
            ("{{ lipsum() }}", "lipsum"),
            ("{{ raise_exception('never') }}", "never"),
            ("{% generation %}", "syntax error"),
            ("{{ 'a", "syntax error"),
            ("{% for part in messages[0].content %}{{ part.text }}{% endfor %}", "drops messages"),
            ("{{ 'a' * 999999999999 }}", "too much"),
            (&format!("{{{{ {}1 }}}}", "-".repeat(50_000)), "too long"),
            (&format!("{{% if a %}}{}", "{% elif a %}".repeat(9000)), "too many"),
            (&format!("{{{{ {}", "(".repeat(400)), "recursion"),
            (&(nested + &"-".repeat(500)), "syntax error"),
        ] {
            let refusal = with_template(source).compile().unwrap_err().0;
            assert!(
                refusal.starts_with("chat template") && refusal.contains(why),
                "{why}: {refusal}"
            );
        }
    });
}

#[test]
fn a_hostile_template_fails_only_its_request() {
    with_promised_stack(|| {
        let grow = |count, step| {
            format!("{{% for _ in range({count}) %}}{{% set ns.a = {step} %}}{{% endfor %}}")
        };
        let recursion =
            "{% macro f() %}{% set _ = ns.a | tojson %}{{ f() }}{% endmacro %}{{ f() }}";
        for (attack, error) in [
            (grow(99, "ns.a ~ ns.a"), MemoryExceeded),
            (grow(9999, "[ns.a]"), TemplateFailed),
            (grow(139, "[ns.a]") + recursion, TemplateFailed),
            (grow(99, "[ns.a, ns.a]") + "{{ ns.a == ns.a }}", FuelExhausted { needed: None }),
            (grow(1, "ns") + "{{ ns }}", TemplateFailed),
            ("{{ range(0, 9, 0) | list }}".to_owned(), TemplateFailed),
            (
                "{% for _ in range(9999) %}".repeat(4) + &"{% endfor %}".repeat(4),
                FuelExhausted { needed: None },
            ),
            ("{{ '' * 999999999999 }}".to_owned(), FuelExhausted { needed: None }),
            (
                "{{ raise_exception('\u{1b}a' * 999) }}".to_owned(),
                ChatRefused { message: " a".repeat(100) },
            ),
        ] {
            let start = "{% set ns = namespace(a='a') %}{% if messages[0].content == 'b' %}";
            let text = open(&with_template(&[start, &attack, "{% endif %}a"].concat()));
            let ask = |question| encode_chat(&text, &chat(&[(MessageRole::User, question)]), WHOLE);
            assert_eq!(ask("b"), Err(error), "{attack}");
            assert_eq!(ask("a").unwrap().ids, [97]);
        }
    });
}

/// `test_text.py` covers the other families with their published templates.
#[test]
fn the_syntax_of_calls_is_what_the_template_writes() {
    let syntax_of = |calls: &str| {
        let start = "{{ tools | tojson }}{% for m in messages %}{% for call in m.tool_calls %}";
        let source =
            [start, calls, "{% else %} {{ m.content }}{% endfor %}</s>{% endfor %}"].concat();
        open(&TextFiles::of_bytes(&[], &["[CALLS]"], Some(&source))).call_syntax().cloned()
    };
    let list = r#"{{ '[CALLS] [' if loop.first }}{{ (call.function | tojson)[:-1] }}, "id": "{{ call.id }}"}
        {{- ']' if loop.last else ', ' }}"#;
    let syntax = syntax_of(list).unwrap();
    let call = r#"{"name": "f", "arguments": {}}"#;
    assert_eq!(syntax.write(&[("f", "{}"); 2]), format!("[CALLS] [{call}, {call}]"));
    assert_eq!((syntax.marker(), &*syntax.tokens[&256]), ("[CALLS]", "[CALLS]"));

    let hermes =
        "{{ '\n' if not loop.first }}<tool_call>\n{{ call.function | tojson }}\n</tool_call>";
    assert_eq!(syntax_of(hermes), Some(CallSyntax::hermes()));
    let marked =
        syntax_of("[CALLS]{{ call.function.name }}[ARGS]{{ call.function.arguments | tojson }}");
    assert_eq!(marked.unwrap().write(&[("f", "{}"); 2]), "[CALLS]f[ARGS]{}".repeat(2));
    let single =
        syntax_of("{{ raise_exception('one') if loop.index0 }}{{ call.function | tojson }}")
            .unwrap();
    assert_eq!((&*single.start, single.separator), ("", None));
    assert_eq!(syntax_of("<{{ call.function.name }}>{{ call.function.arguments.city }}"), None);
}

#[test]
fn a_template_without_tools_gets_them_in_its_messages() {
    let source = "{% for m in messages %}|{{ m.role }}: {{ m.content }}{% endfor %}";
    let found = render(source, &chat_with_tools("x")).unwrap();
    let call = CallSyntax::hermes().write(&[("x", r#"{"x": ["x", 7]}"#)]);
    assert!(
        found.starts_with("|system: You can call these functions:\n<tools>\n{\"type\""),
        "{found}"
    );
    assert!(
        found.ends_with(&format!(
            "|assistant: x\n{call}|user: <tool_response>\nx\n</tool_response>"
        )),
        "{found}"
    );
}
