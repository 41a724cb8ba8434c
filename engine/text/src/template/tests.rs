use super::*;

fn template(source: &str) -> Template {
    Template::new(source, &[("pad_token".to_owned(), "<pad>".to_owned())].into()).unwrap()
}

fn render(source: &str) -> Result<String, Error> {
    let messages = vec![Message::new(Role::User, " <é> ")];
    template(source).render(&Chat { messages, unix_seconds: 1_709_622_489, ..Chat::default() })
}

/// `test_text.py` checks that `transformers` gives the expected texts too.
#[test]
fn templates_behave_as_in_transformers() {
    let differences = include_str!("cases.jsonl").lines().filter_map(|line| {
        let (source, expected): (String, String) = serde_json::from_str(line).unwrap();
        let found = render(&source).unwrap_or_else(|error| error.to_string());
        (found != expected).then(|| format!("{line} gives {found:?}\n"))
    });
    let differences: String = differences.collect();
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn the_time_is_that_of_the_chat() {
    let found = render("{{ strftime_now('%d %b %Y|%A, %B %-d|%Y-%m-%d %H:%M:%S%z %%z') }}");
    assert_eq!(found.unwrap(), "05 Mar 2024|Tuesday, March 5|2024-03-05 07:08:09 %z");
}

#[test]
fn a_template_may_reject_some_conversations_but_not_fail_on_them() {
    let with_system =
        |body: &str| ["{% if messages[0].role == 'system' %}", body, "{% endif %}"].concat();
    assert!(template(&with_system("{{ raise_exception('no') }}")).check().is_ok());
    for (source, why) in [
        (with_system("{{ 1 | nonesuch }}").as_str(), "nonesuch"),
        ("{{ raise_exception('never') }}", "never"),
        ("{% generation %}", "syntax error"),
        ("{{ 'a", "syntax error"),
        ("{% for part in messages[0].content %}{{ part.text }}{% endfor %}", "drops messages"),
    ] {
        let error = template(source).check().unwrap_err().to_string();
        assert!(error.contains(why), "{source}: {error}");
    }
}

/// `test_text.py` covers the other families with their published templates.
#[test]
fn calls_may_be_a_list_with_ids() {
    let source = r#"{{ tools | tojson }}{% for m in messages %}{% if m.tool_calls %}[CALLS] [
        {%- for call in m.tool_calls %}{{ (call.function | tojson)[:-1] }}, "id": "{{ call.id }}"}
        {{- ']' if loop.last else ', ' }}{% endfor %}{% else %} {{ m.content }}{% endif %}</s>{% endfor %}"#;
    let syntax = template(source).call_syntax().unwrap();
    let call = r#"{"name": "f", "arguments": {}}"#;
    assert_eq!(syntax.write(&[("f", "{}"); 2]), format!("[CALLS] [{call}, {call}]"));
    assert_eq!(syntax.marker(), "[CALLS]");
}
