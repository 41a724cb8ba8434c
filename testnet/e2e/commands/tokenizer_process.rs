//! Goal: a hostile tokenizer or chat template fails one call, and the next one works.

use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_text::{Chat, Message, Role, TextSettings, Tokenizer, WorkerOptions};

fn options() -> WorkerOptions {
    WorkerOptions {
        program: env!("CARGO_BIN_EXE_palisade").into(),
        cpu_time: Duration::from_secs(600),
    }
}

/// Its template runs `attack` for the message "b".
fn tokenizer(normalizer: &str, attack: &str, options: WorkerOptions) -> Tokenizer {
    let model = r#"{"type": "WordLevel", "vocab": {"?": 0, "a": 1}, "unk_token": "?"}"#;
    let file = format!(r#"{{"normalizer": {normalizer}, "model": {model}}}"#);
    let template = ["{% if messages[0].content == 'b' %}", attack, "{% endif %}a"].concat();
    let settings = TextSettings { chat_template: Some(template), ..TextSettings::default() };
    Tokenizer::new(file.into(), settings, options)
}

fn chat(text: &str) -> Chat {
    vec![Message::new(Role::User, text)].into()
}

fn assert_one_call_fails(tokenizer: &Tokenizer, why: &str) {
    let problem = tokenizer.encode_chat(chat("b")).unwrap_err();
    assert!(problem.code == ErrorCode::InputRefused && problem.detail.contains(why), "{problem}");
    assert_eq!(tokenizer.encode_chat(chat("a")).unwrap(), [1]);
}

#[test]
fn a_growing_normaliser_fails_only_its_call() {
    let step = format!(
        r#"{{"type": "Replace", "pattern": {{"String": "b"}}, "content": "{}"}}"#,
        "b".repeat(1000)
    );
    let steps = format!(r#"{{"type": "Sequence", "normalizers": [{step}, {step}, {step}]}}"#);
    assert_one_call_fails(&tokenizer(&steps, "b", options()), "memory");
}

#[test]
fn a_hostile_template_fails_only_its_call() {
    let doubling = "{% set a = 'a' %}".to_owned() + &"{% set a = a ~ a %}".repeat(40);
    let nesting = "{% set ns = namespace(a=[]) %}{% for _ in range(99999) %}{% set ns.a = [ns.a] %}\
                   {% endfor %}{{ ns.a | tojson }}";
    for (attack, why) in [
        (doubling.as_str(), "memory"),
        (nesting, "stack"),
        ("{{ raise_exception('a' * 9000000) }}", "too long"),
        ("{{ raise_exception('\u{1b}[2J') }}", r"\u{1b}[2J"),
    ] {
        assert_one_call_fails(&tokenizer("null", attack, options()), why);
    }
}

#[test]
fn an_endless_template_runs_out_of_cpu_time() {
    let endless = "{% for _ in range(9999) %}".repeat(4) + &"{% endfor %}".repeat(4);
    let options = WorkerOptions { cpu_time: Duration::from_secs(1), ..options() };
    assert_one_call_fails(&tokenizer("null", &endless, options), "CPU time");
}

#[test]
fn a_malformed_tokenizer_is_refused() {
    // The library panics on the second.
    for normalizer in ["7", r#"{"type": "Precompiled", "precompiled_charsmap": ""}"#] {
        let problem = tokenizer(normalizer, "", options()).encode("a").unwrap_err();
        assert_eq!(problem.code, ErrorCode::ModelRefused, "{problem}");
    }
}
