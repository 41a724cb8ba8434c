//! The parser and the grammar agree on each family's syntax. `$` stands for the control token `[CALLS]`.

use palisade_constraint::{Automaton, AutomatonState, ConstraintBudget};

use super::*;

const CALLS: u32 = 256;
const FUNCTIONS: &str = r#"[{"name": "g", "strict": false}, {"name": "f", "strict": true,
    "parameters": {"properties": {"x": {"type": "boolean"}}, "required": ["x"]}}]"#;

fn syntax(family: &str) -> CallSyntax {
    let hermes = CallSyntax::hermes();
    let tokens = [(CALLS, "[CALLS]".to_owned())].into();
    match family {
        "llama" => CallSyntax {
            start: String::new(),
            before_arguments: r#"", "parameters": "#.into(),
            separator: None,
            end: String::new(),
            ..hermes
        },
        "mistral" => CallSyntax {
            start: "[CALLS][".into(),
            separator: Some(", ".into()),
            end: "]".into(),
            tokens,
            ..hermes
        },
        "bare" => CallSyntax {
            start: "[CALLS]".into(),
            before_arguments: "[ARGS]".into(),
            separator: Some("[CALLS]".into()),
            tokens,
            ..CallSyntax::default()
        },
        _ => hermes,
    }
}

fn tools(choice: ToolChoice) -> Tools {
    Tools { functions: serde_json::from_str(FUNCTIONS).unwrap(), choice, parallel: true }
}

fn summary(syntax: &CallSyntax, text: &str) -> Option<String> {
    let text = text.replace('$', "[CALLS]");
    let (around, calls) = split(syntax, &tools(ToolChoice::Auto), &text);
    let calls =
        calls.into_iter().map(|call| [&text[call.name], &text[call.arguments], " "].concat());
    Some(String::from_iter(calls) + &around).filter(|all| *all != text).map(|all| all.trim().into())
}

fn allows(automaton: &Automaton, text: &str) -> bool {
    let step = |state, byte| match byte {
        b'$' => automaton.after_control(state, CALLS),
        _ => automaton.after_byte(state, byte),
    };
    text.bytes()
        .try_fold(AutomatonState::default(), step)
        .is_some_and(|state| automaton.can_end(state))
}

fn write(syntax: &CallSyntax, calls: &[(&str, &str)]) -> String {
    syntax.write(calls).replace("[CALLS]", "$")
}

#[test]
fn only_complete_calls_of_known_functions_are_calls() {
    for (family, text, expected) in [
        ("hermes", "Hm <tool_call>F</tool_call>\n<tool_call> F", Some("f{} f{} Hm")),
        ("hermes", "a<tool_call>F</tool_call>b<tool_call>F</tool_call>c", Some("f{} f{} a\nb\nc")),
        ("hermes", "<tool_call>F</tool_call><tool_call>{", Some("f{} <tool_call>{")),
        ("hermes", "<tool_call>é<tool_call>F", None),
        (
            "hermes",
            r#"<tool_call>{"arguments":{"</tool_call>": 1.0},"name":"g"}"#,
            Some(r#"g{"</tool_call>": 1.0}"#),
        ),
        ("hermes", r#"<tool_call>{"name": "other", "arguments": {}}"#, None),
        ("hermes", r#"<tool_call>{"name": "f", "arguments": []}"#, None),
        ("hermes", r#"<tool_call>["f", {}]"#, None),
        ("hermes", r#"<tool_call>{"name": "f", "arguments": {}, "unless": 1}"#, None),
        ("hermes", "F", None),
        (
            "llama",
            r#"<|python_tag|>{"type": "function", "name": "f", "parameters": {}}"#,
            Some("f{}"),
        ),
        ("llama", "Write F", None),
        ("llama", "", None),
        ("mistral", r#"$ [F,{"name": "g", "arguments": {}, "id": "1"}] ok"#, Some("f{} g{} ok")),
        ("mistral", "[F]", None),
        ("bare", "ok$f[ARGS]{}$g[ARGS]{}", Some("f{} g{} ok")),
        ("bare", r#"$f[ARGS]{"x": "[CALLS]g[ARGS]{}"#, None),
        ("bare", "$ff[ARGS]{}", None),
    ] {
        let text = text.replace('F', r#"{"name": "f", "arguments": {}}"#);
        assert_eq!(summary(&syntax(family), &text).as_deref(), expected, "{text}");
    }
}

#[test]
fn each_choice_allows_only_what_it_promises() {
    let f = ("f", r#"{"x": true}"#);
    let g = ("g", "{}");
    let auto = || tools(ToolChoice::Auto);
    for syntax in ["hermes", "llama", "mistral", "bare"].map(syntax) {
        let automata = [
            ("auto", auto(), None),
            ("single", Tools { parallel: false, ..auto() }, None),
            ("format", auto(), Some(Constraint::Text("Yes".to_owned()))),
            ("required", tools(ToolChoice::Required), None),
            ("named", tools(ToolChoice::Function("f".to_owned())), None),
        ]
        .map(|(name, tools, format)| {
            (
                name,
                constraint(&tools, &syntax, format)
                    .unwrap()
                    .compile(&ConstraintBudget::default())
                    .unwrap(),
            )
        });
        let invalid = write(&syntax, &[("f", r#"{"x": 1}"#)]);
        let parallel = if syntax.separator.is_some() { "auto format required" } else { "" };
        for (text, expected) in [
            (write(&syntax, &[f]), "auto single format required named"),
            (write(&syntax, &[g]), "auto single format required"),
            (write(&syntax, &[f, g]), parallel),
            (write(&syntax, &[("g", r#"{"y": 1}"#)]), "auto single format"),
            ("Yes".to_owned(), "auto single format"),
            ("é <<tool> [C] {\n<tool_cal".to_owned(), "auto single"),
            (format!("Hm <{}", write(&syntax, &[f])), "auto single"),
            (format!("\n{}", invalid.replace('$', "[CALLS]")), ""),
            (invalid, ""),
        ] {
            let allowing = automata.iter().filter(|(_, automaton)| allows(automaton, &text));
            assert_eq!(
                Vec::from_iter(allowing.map(|(name, _)| *name)).join(" "),
                expected,
                "{text}"
            );
        }
        assert_eq!(summary(&syntax, &write(&syntax, &[f])).unwrap(), r#"f{"x": true}"#);
    }
}
