//! Goal: the parser and the grammar agree on each family's syntax. Method: one token for each byte.

use palisade_constraint::Automaton;
use palisade_proof::Token;

use super::*;

const CALLS: u32 = 256;
const END: u32 = 257;
const LENIENT: &str = r#"[{"type": "function", "function": {"name": "f"}}, {"type": "function", "function": {"name": "g"}}]"#;
const STRICT: &str = r#"[{"type": "function", "function": {"name": "f", "strict": true,
    "parameters": {"properties": {"x": {"type": "boolean"}}, "required": ["x"]}}},
    {"type": "function", "function": {"name": "g"}}]"#;

fn vocabulary() -> Vocabulary {
    let bytes = (0..=255).map(|byte| Token { is_control: false, bytes: vec![byte] });
    let controls = ["[CALLS]", "<end>"].map(|name| Token { is_control: true, bytes: name.into() });
    Vocabulary::new(bytes.chain(controls).collect())
}

/// `$` stands for the control token `[CALLS]`.
fn ids(text: &str) -> Vec<u32> {
    text.bytes().map(|byte| if byte == b'$' { CALLS } else { byte.into() }).collect()
}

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

fn tools(json: &str, choice: ToolChoice) -> Tools {
    Tools::new(serde_json::from_str(json).unwrap(), Some(choice), None).unwrap()
}

fn summary(plan: &ToolPlan, text: &str) -> Option<String> {
    let called = plan.calls(&vocabulary(), &ids(text), &["STOP".to_owned()], JobId::ZERO)?;
    let calls = called.calls.into_iter().map(|call| call.function.name + &call.function.arguments);
    Some(Vec::from_iter(calls.chain(called.content)).join(" "))
}

fn allows(automaton: &Automaton, text: &str) -> bool {
    let step = |state: usize, id: u32| {
        let class = usize::from(automaton.token_classes[id as usize]);
        usize::try_from(automaton.transitions[state * automaton.classes + class]).ok()
    };
    ids(text).into_iter().chain([END]).try_fold(0, step).is_some()
}

fn write(syntax: &CallSyntax, calls: &[(&str, &str)]) -> String {
    syntax.write(calls).replace("[CALLS]", "$")
}

#[test]
fn only_complete_calls_of_known_functions_are_calls() {
    for (family, text, expected) in [
        ("hermes", "Hm <tool_call>F</tool_call>\n<tool_call> F", Some("f{} f{} Hm")),
        ("hermes", "a<tool_call>F</tool_call>b<tool_call>F</tool_call>c", Some("f{} f{} abc")),
        ("hermes", "<tool_call>F</tool_call><tool_call>{", Some("f{} <tool_call>{")),
        ("hermes", "<tool_call>é<tool_call>F", Some("f{} <tool_call>é")),
        (
            "hermes",
            r#"<tool_call>{"arguments":{"</tool_call>": 1.0},"name":"g"}"#,
            Some(r#"g{"</tool_call>": 1.0}"#),
        ),
        ("hermes", r#"<tool_call>{"name": "other", "arguments": {}}"#, None),
        ("hermes", r#"<tool_call>{"name": "f", "arguments": []}"#, None),
        ("hermes", r#"<tool_call>["f", {}]"#, None),
        ("hermes", "STOP<tool_call>F", None),
        ("hermes", "F", None),
        ("llama", r#"${"type": "function", "name": "f", "parameters": {}}"#, Some("f{}")),
        ("llama", "Write F", None),
        ("llama", "", None),
        ("mistral", r#"$ [F,{"name": "g", "arguments": {}, "id": "1"}] ok"#, Some("f{} g{} ok")),
        ("mistral", "[F]", None),
        ("bare", "ok$f[ARGS]{}$g[ARGS]{}", Some("f{} g{} ok")),
        ("bare", "$ff[ARGS]{}", None),
    ] {
        let plan = tools(LENIENT, ToolChoice::mode("auto")).plan_for(syntax(family), None).unwrap();
        assert!(plan.constraint.is_none());
        let text = text.replace('F', r#"{"name": "f", "arguments": {}}"#);
        assert_eq!(summary(&plan, &text).as_deref(), expected, "{text}");
    }
}

#[test]
fn each_choice_allows_only_what_it_promises() {
    let (f, g) = (("f", r#"{"x": true}"#), ("g", "{}"));
    let auto = || tools(STRICT, ToolChoice::mode("auto"));
    for syntax in ["hermes", "llama", "mistral", "bare"].map(syntax) {
        let plans = [
            ("auto", auto(), None),
            ("single", Tools { is_single_call: true, ..auto() }, None),
            ("format", auto(), Some(Constraint::Text("Yes".to_owned()))),
            ("required", tools(STRICT, ToolChoice::mode("required")), None),
            ("named", tools(STRICT, ToolChoice::named("f")), None),
        ]
        .map(|(name, tools, format)| (name, tools.plan_for(syntax.clone(), format).unwrap()));
        let automata = plans.each_ref().map(|(name, plan)| {
            (*name, plan.constraint.as_ref().unwrap().compile(&vocabulary(), &[END]).unwrap())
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
        assert_eq!(summary(&plans[0].1, &write(&syntax, &[f])).unwrap(), r#"f{"x": true}"#);
    }
}
