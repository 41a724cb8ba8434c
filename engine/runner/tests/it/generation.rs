//! Generation with toy models whose next token depends only on the last one, so that every answer and
//! probability is known. Decoders with a real cache are tested with their import.

use palisade_protocol::units::Fuel;
use palisade_requests::{
    Card, Chat, ChatFeatures, End, Factor, Format, FuelFormula, FuelTerm, Function, Generated,
    Generation, Logprobs, Message, MessageRole, Prompt, Request, RequestError, Response, Sampling,
    Task, ToolChoice, Tools,
};
use palisade_text::TextFiles;

use crate::onnx::Dim::{Is, Named};
use crate::onnx::{EncodedGraph, FLOAT, INT64, floats, int_attribute, ints, node, value_info};
use crate::support::{TestJob, manifest_of, response};

const END: &str = "<end>";
const CONTROLS: [&str; 2] = [END, "<|im_end|>"];
/// All prompts end with `^`.
const TEMPLATE: &str = "{% for message in messages %}{{ message.content }}{% endfor %}^";

/// A token, one that can follow it, and the probability of that. All others are nearly impossible.
type Edge<'a> = (&'a str, &'a str, f32);

struct Toy {
    files: TextFiles,
    graph: EncodedGraph,
    card: Card,
}

impl Toy {
    fn new(edges: &[Edge]) -> Self {
        let mut words: Vec<_> = edges.iter().flat_map(|(from, to, _)| [*from, *to]).collect();
        words.retain(|word| word.len() > 1 && !CONTROLS.contains(word));
        words.sort_unstable();
        words.dedup();
        let id = |token| {
            let added = words.iter().chain(&CONTROLS).position(|word| *word == token);
            added.map_or(str::as_bytes(token)[0].into(), |at| 256 + at)
        };
        let size = 256 + words.len() + CONTROLS.len();
        let mut table = vec![-40.0; size * size];
        for (from, to, probability) in edges {
            table[id(*from) * size + id(*to)] = probability.ln();
        }
        let number = |name| value_info(name, INT64, &[Is(1)]);
        let graph = EncodedGraph {
            nodes: vec![
                node("Gather", &["table", "ids"], &["rows"]),
                int_attribute(node("Flatten", &["rows"], &["all"]), "axis", 2),
                node("Neg", &["scored"], &["start"]),
                node("Slice", &["all", "start", "end"], &["logits"]),
            ],
            weights: vec![floats("table", &[size as i64; 2], &table), ints("end", &[i64::MAX])],
            inputs: vec![
                value_info("ids", INT64, &[Is(1), Named("N")]),
                number("before"),
                number("scored"),
            ],
            outputs: vec![value_info("logits", FLOAT, &[Named("S"), Named("V")])],
        };
        let term = |factor| FuelTerm { coefficient: 20_000, factors: vec![factor] };
        let card = Card {
            table: None,
            policy: None,
            task: Task::Generation,
            tokens_max: 2_000,
            vocabulary_size: size.try_into().unwrap(),
            dimensions: None,
            head: None,
            chat: Some(ChatFeatures { thinks: true, calls_tools: true, reads_date: false }),
            end_tokens: vec![id(END).try_into().unwrap()],
            fuel: FuelFormula {
                setup: 0,
                terms: vec![term(Factor::Input), term(Factor::Generated)],
            },
            sources: [].into(),
        };
        Self { files: TextFiles::of_bytes(&words, &CONTROLS, Some(TEMPLATE)), graph, card }
    }

    /// A model that writes these tokens and then ends.
    fn reciting(tokens: &[&str]) -> Self {
        let all = [&["^"], tokens, &[END]].concat();
        Self::new(&Vec::from_iter(all.windows(2).map(|pair| (pair[0], pair[1], 1.0))))
    }

    /// Runs with exactly the fuel that a client would give, so every test also checks that bound.
    fn try_ask(&self, generation: Generation) -> Result<Generated, RequestError> {
        let request = Request::from(generation);
        let mut fuel = request.fuel(&self.card, &[1]);
        loop {
            match self.respond(&request, fuel) {
                Response::Generation(generated) => return Ok(*generated),
                Response::Error(RequestError::FuelExhausted { needed: Some(more) })
                    if more > fuel.0 =>
                {
                    fuel = Fuel(more)
                }
                Response::Error(error) => return Err(error),
                other => panic!("{other:?}"),
            }
        }
    }

    fn ask(&self, generation: Generation) -> Generated {
        self.try_ask(generation).unwrap()
    }

    fn respond(&self, request: &Request, fuel: Fuel) -> Response {
        let file = [self.files.to_head(), self.graph.file()].concat();
        let mut job = TestJob::new((manifest_of(&file), file), std::slice::from_ref(request));
        job.model.card = self.card.to_bytes();
        job.requests[0].0.fuel = fuel;
        response(&job.run())
    }
}

fn chat(change: impl FnOnce(&mut Chat)) -> Generation {
    let mut chat = Chat::from(vec![Message::new(MessageRole::User, "?")]);
    change(&mut chat);
    Generation::new(Prompt::Chat(chat), 200)
}

fn plain() -> Generation {
    chat(|_| ())
}

fn thinking() -> Generation {
    chat(|chat| chat.thinking = true)
}

/// `f` takes a boolean `x`, and `g` nothing.
fn with_tools(choice: ToolChoice) -> Generation {
    let schema = r#"{"properties": {"x": {"type": "boolean"}}, "required": ["x"]}"#;
    let functions = [("f", schema), ("g", "null")].map(|(name, schema)| Function {
        name: name.to_owned(),
        description: None,
        parameters: serde_json::from_str(schema).unwrap(),
        strict: false,
    });
    chat(|chat| chat.tools = Some(Tools { functions: functions.into(), choice, parallel: true }))
}

fn one_of(values: &[&str], generation: Generation) -> Generation {
    let values = values.iter().map(|value| (*value).to_owned()).collect();
    Generation { format: Some(Format::Choices(values)), ..generation }
}

fn with_schema(schema: &str) -> Generation {
    Generation {
        format: Some(Format::JsonSchema(serde_json::from_str(schema).unwrap())),
        ..plain()
    }
}

/// The member, chosen value, allowed values and probability of each choice.
fn choices(generated: &Generated) -> Vec<String> {
    let lines = generated.choices.iter().map(|one| {
        let chosen = &one.allowed[one.chosen as usize];
        let allowed = one.allowed.join("|");
        format!("{} {chosen} of {allowed} {:.2}", one.member, one.probability)
    });
    lines.collect()
}

#[test]
fn a_stop_text_ends_the_loop_and_no_control_token_is_hidden() {
    let toy = Toy::reciting(&["No", "<|im_end|>", "Yes", ", and", " more"]);
    let all = "No<|im_end|>Yes, and more";
    for (stop, text, tokens) in [
        ("<|im_end|>", "No", 2),
        (",", "No<|im_end|>Yes", 4),
        ("es, a", "No<|im_end|>Y", 4),
        (END, all, 6),
    ] {
        let found = toy.ask(Generation { stop: vec![stop.to_owned()], ..plain() });
        let end = if stop == END { End::Complete } else { End::Stop(stop.to_owned()) };
        assert_eq!((found.text.as_str(), found.tokens, found.end), (text, tokens, end));
    }
    let both = one_of(&["No"], Generation { stop: vec!["o".to_owned()], ..plain() });
    assert_eq!(toy.try_ask(both), Err(RequestError::Invalid { member: "/stop".to_owned() }));
}

#[test]
fn an_answer_says_which_limit_has_cut_it() {
    let mut toy = Toy::reciting(&["a", "b", "c"]);
    for (max_tokens, context, text, end) in [
        (2, 9, "ab", End::MaxTokens),
        (9, 4, "ab", End::ContextFull),
        (u32::MAX, 2, "", End::ContextFull),
        (4, 6, "abc", End::Complete),
    ] {
        toy.card.tokens_max = context;
        let found = toy.ask(Generation { max_tokens, ..plain() });
        assert_eq!((found.text.as_str(), found.end), (text, end));
    }
}

#[test]
fn scored_tokens_have_offsets_in_characters_and_end_before_the_stop_text() {
    let toy = Toy::new(&[("^", "où", 0.75), ("^", "b", 0.25), ("où", "!", 1.0), ("!", END, 1.0)]);
    let logprobs = Some(Logprobs { alternatives: 2, prompt: true });
    let scores = |generation| toy.ask(Generation { logprobs, ..generation }).logprobs.unwrap();
    let completion = Generation::new(Prompt::Text("é^".to_owned()), 9);
    let found = scores(completion.clone());
    let offsets = found.prompt.iter().chain(&found.answer).map(|token| token.offset);
    assert_eq!(Vec::from_iter(offsets), [0, 0, 1, 0, 2, 3]);
    assert_eq!(
        (&found.prompt[0].token.bytes, found.prompt[0].token.logprob),
        (&Some(vec![0xC3]), None)
    );
    let top = found.answer[0].alternatives.iter();
    let top = top.map(|one| format!("{} {:.3}", one.text, one.logprob.unwrap().exp()));
    assert_eq!(Vec::from_iter(top), ["où 0.750", "b 0.250"]);
    assert_eq!(scores(plain()).answer.len(), 2);
    assert_eq!(scores(Generation { stop: vec!["!".to_owned()], ..completion }).answer.len(), 1);
}

#[test]
fn sampling_follows_temperature_top_k_top_p_and_the_format() {
    let edges =
        ["^", "a", "b", "c"].map(|from| [(from, "a", 0.2), (from, "b", 0.5), (from, "c", 0.3)]);
    let toy = Toy::new(edges.as_flattened());
    for (temperature, top_k, top_p, regex, expected) in [
        (1.0, 0, 1.0, None, [200, 500, 300]),
        (0.5, 1_000, 1.0, None, [105, 658, 237]),
        (1.0, 2, 1.0, None, [0, 625, 375]),
        (1.0, 0, 0.6, None, [0, 625, 375]),
        (1.0, 2, 0.6, None, [0, 1_000, 0]),
        (2.0, 0, 0.0, None, [0, 1_000, 0]),
        (5e-324, 0, 1.0, None, [0, 1_000, 0]),
        (1.0, 2, 1.0, Some("[ac]*"), [400, 0, 600]),
    ] {
        let sampling = Some(Sampling { temperature, top_k, top_p, seed: 7 });
        let format = regex.map(|regex| Format::Regex(regex.to_owned()));
        let text = toy.ask(Generation { max_tokens: 1_000, sampling, format, ..plain() }).text;
        let found = ['a', 'b', 'c'].map(|letter| text.matches(letter).count());
        let is_near = |at: usize| found[at].abs_diff(expected[at]) <= expected[at].min(45);
        assert!((0..3).all(is_near), "{sampling:?}: {found:?}");
    }
}

#[test]
fn a_choice_compares_whole_values() {
    let toy = Toy::new(&[
        ("^", "Well", 0.9),
        ("^", "un", 0.04),
        ("^", "ok", 0.01),
        ("^", "1", 0.05),
        ("un", "fit", 0.5),
        ("un", "fair", 0.125),
        ("un", "til", 0.375),
        ("1", END, 0.7),
        ("1", "0", 0.3),
    ]);
    for (values, expected, unconstrained) in [
        (&["ok", "unfit"][..], " unfit of ok|unfit 0.67", 0.02),
        (&["ok", "unfair"], " unfair of ok|unfair 0.33", 0.005),
        (&["unfair", "unfit"], " unfit of unfair|unfit 0.80", 0.02),
        (&["Well", "unfair", "unfit"], " Well of Well|unfair|unfit 0.97", 0.9),
        (&["1", "10", ""], " 1 of 1|10| 0.70", 0.035),
        (&["ok", "ok"], " ok of ok 1.00", 0.01),
        (&[""], "  of  1.00", 0.0),
    ] {
        let found = toy.ask(one_of(values, plain()));
        assert_eq!((choices(&found), &found.end), (vec![expected.to_owned()], &End::Complete));
        assert!(
            (found.choices[0].unconstrained_probability - unconstrained).abs() < 1e-6,
            "{found:?}"
        );
    }
    assert_eq!(toy.ask(one_of(&["1", "10"], Generation { max_tokens: 1, ..plain() })).choices, []);
}

#[test]
fn a_forced_word_gets_its_usual_token() {
    let edges = [("^", "a", 0.9), ("^", "answer", 0.1), ("answer", "2", 1.0), ("r", "1", 1.0)];
    let found = Toy::new(&edges).ask(one_of(&["answer1", "answer2"], plain()));
    assert_eq!((found.text.as_str(), found.tokens), ("answer2", 2));
}

#[test]
fn a_probability_is_a_lower_bound_if_not_all_rivals_can_be_scored() {
    let toy = Toy::new(&[("^", "a", 0.6), ("^", "b", 0.4), ("b", "b", 1.0)]);
    let found = [9, 99].map(|length| {
        let impossible = "b".repeat(length) + "!";
        let choice = toy.ask(one_of(&["a", &impossible], plain())).choices.remove(0);
        format!("{:.2} {}", choice.probability, choice.at_least)
    });
    assert_eq!(found, ["1.00 false", "0.60 true"]);
}

#[test]
fn a_value_that_is_neither_listed_nor_free_is_restricted() {
    for (value, schema, is_restricted) in [
        (r#""no""#, r#"{"type": "string"}"#, false),
        (r#""n\n\"é""#, r#"{"type": "string"}"#, false),
        (r#""no""#, r#"{"type": "string", "maxLength": 9}"#, false),
        (r#""no""#, r#"{"type": "string", "maxLength": 2}"#, true),
        (r#""no""#, r#"{"type": "string", "pattern": "^no {0,20}$"}"#, true),
        (r#""no""#, r#"{"type": "string", "pattern": "^[nN][oO].*$"}"#, true),
        ("9", r#"{"type": "integer"}"#, false),
        ("9", r#"{"type": "number", "minimum": 0}"#, false),
        ("9", r#"{"type": "number", "minimum": 9, "maximum": 10}"#, true),
        ("false", r#"{"type": ["boolean", "string"]}"#, false),
        ("false", r#"{"anyOf": [{"const": false}, {"type": "array"}]}"#, true),
        ("[]", r#"{"items": {"enum": ["spam", "hate"]}}"#, false),
        ("[]", r#"{"type": ["array", "string"], "maxItems": 0}"#, true),
        ("{}", r#"{"properties": {"b": {"type": "integer"}}}"#, false),
        ("[9]", r#"{"items": {"type": "integer"}}"#, false),
        ("[9]", r#"{"items": {"type": "integer"}, "minItems": 1}"#, true),
    ] {
        let text = format!(r#"{{"a":{value}}}"#);
        let schema = format!(r#"{{"properties": {{"a": {schema}}}, "required": ["a"]}}"#);
        let found = Toy::new(&[("^", &text, 1.0)]).ask(with_schema(&schema));
        assert_eq!((found.text, found.choices), (text, Vec::new()), "{schema}");
        assert_eq!(found.restricted, Vec::from_iter(is_restricted.then_some("/a")), "{schema}");
    }
}

#[test]
fn a_list_or_object_that_had_to_be_empty_is_a_choice_of_one() {
    for (value, schema) in [
        ("[]", r#"{"const": []}"#),
        ("[]", r#"{"maxItems": 0}"#),
        ("[]", r#"{"type": "array", "items": false}"#),
        ("[]", r#"{"items": {"type": "integer", "minimum": 1.2, "maximum": 1.8}}"#),
        ("[]", r#"{"items": {"properties": {"b": false}, "required": ["b"]}}"#),
        ("{}", r#"{"const": {}}"#),
        ("{}", r#"{"type": "object", "additionalProperties": false}"#),
    ] {
        let nested = format!(r#"{{"properties": {{"a": {schema}}}, "required": ["a"]}}"#);
        for (member, text, schema) in
            [("", value.to_owned(), schema), ("/a", format!(r#"{{"a":{value}}}"#), nested.as_str())]
        {
            let found = Toy::new(&[("^", &text, 1.0)]).ask(with_schema(schema));
            assert_eq!(choices(&found), [format!("{member} {value} of {value} 1.00")], "{schema}");
            assert_eq!((found.text, found.restricted), (text, Vec::new()), "{schema}");
        }
    }
}

#[test]
fn each_listed_value_of_a_schema_is_a_choice_and_a_forced_one_has_no_rival() {
    let start = r#"{"why":"[\",","a/b":["#;
    let middle = r#"],"verdict":""#;
    let end = r#"","fine":9}"#;
    let toy = Toy::new(&[
        ("^", start, 1.0),
        (start, "true", 0.6),
        (start, "false", 0.4),
        ("true", ",", 1.0),
        (",", " false", 0.9),
        (",", " true", 0.1),
        (" false", middle, 1.0),
        (middle, "yes", 0.8),
        (middle, "no", 0.2),
        ("yes", end, 1.0),
        ("no", end, 1.0),
    ]);
    let schema = r##"{"$defs": {"V": {"enum": ["yes", "no"]}}, "properties": {
        "why": {"type": "string"}, "a/b": {"items": {"type": "boolean"}},
        "verdict": {"allOf": [{"$ref": "#/$defs/V"}, {}]}, "fine": {"minimum": 9, "maximum": 9}}}"##;
    let expected = [
        "/a~1b/0 true of true|false 0.60",
        "/a~1b/1 false of true|false 0.90",
        r#"/verdict "yes" of "yes"|"no" 0.80"#,
        "/fine 9 of 9 1.00",
    ];
    assert_eq!(choices(&toy.ask(with_schema(schema))), expected);
    assert_eq!(
        choices(&toy.ask(Generation { max_tokens: 6, ..with_schema(schema) })),
        expected[..2]
    );
    let rigged = toy.ask(with_schema(&schema.replace("{}", r#"{"enum": ["no", "Yes"]}"#)));
    assert_eq!(choices(&rigged)[2], r#"/verdict "no" of "no" 1.00"#);
    assert_eq!(toy.try_ask(with_schema(r#"{"multipleOf": 2}"#)), Err(RequestError::FormatRefused));
}

#[test]
fn thinking_is_returned_apart_and_comes_before_format_and_stop_texts() {
    let mut toy = Toy::reciting(&["<think>", "Hm, <", "</th", "ink>\n", "\n", "Yes", ", sure"]);
    let parts = |toy: &Toy, generation| {
        let found = toy.ask(generation);
        format!("{}|{}", found.reasoning_content.unwrap_or_default(), found.text)
    };
    for opening in ["", "<think>"] {
        toy.files.settings.chat_template = Some([TEMPLATE, opening].concat());
        assert_eq!(parts(&toy, thinking()), "Hm, <|Yes, sure");
        assert_eq!(parts(&toy, one_of(&["No", "Yes"], thinking())), "Hm, <|Yes");
        assert_eq!(
            parts(&toy, Generation { stop: vec![",".to_owned()], ..thinking() }),
            "Hm, <|Yes"
        );
    }
    assert_eq!(parts(&toy, Generation { max_tokens: 1, ..thinking() }), "Hm, <|");
    assert_eq!(parts(&toy, plain()), "|Yes, sure");
    assert!(parts(&toy, Generation::new(Prompt::Text("^".to_owned()), 9)).starts_with("|<think>"));
}

#[test]
fn a_format_forges_neither_reasoning_nor_calls() {
    let toy = Toy::new(&[("^", "<think>", 0.9), ("^", "!", 0.1), ("<think>", "</think>", 1.0)]);
    let thought = "<think>He lies</think>No";
    let call = "!<tool_call>\n{\"name\": \"g\", \"arguments\": {}}\n</tool_call>";
    for (text, generation) in
        [(thought, plain()), (thought, thinking()), (call, with_tools(ToolChoice::Auto))]
    {
        let found = toy.ask(one_of(&[text], generation));
        assert_eq!(
            (found.text.as_str(), found.reasoning_content, found.tool_calls),
            (text, None, vec![])
        );
    }
}

#[test]
fn a_required_call_lists_the_choices_of_name_and_arguments() {
    let start = "<tool_call>\n{\"name\": \"";
    let middle = "\", \"arguments\": {\"x\":";
    let end = "}}\n</tool_call>";
    let toy = Toy::new(&[
        ("^", start, 1.0),
        (start, "f", 0.7),
        (start, "g", 0.3),
        ("f", middle, 1.0),
        (middle, " true", 0.6),
        (middle, " false", 0.4),
        (" true", end, 1.0),
        (end, END, 1.0),
    ]);
    let name = "/tool_calls/0/name f of f|g 0.70";
    let argument = "/tool_calls/0/arguments/x true of true|false 0.60";
    for (generation, expected) in [
        (with_tools(ToolChoice::Auto), &[][..]),
        (one_of(&["No"], with_tools(ToolChoice::Auto)), &[name]),
        (with_tools(ToolChoice::Required), &[name, argument]),
        (
            with_tools(ToolChoice::Function("f".to_owned())),
            &["/tool_calls/0/name f of f 1.00", argument],
        ),
    ] {
        let found = toy.ask(generation);
        assert_eq!(choices(&found), expected);
        assert_eq!([&found.text, &found.tool_calls[0].arguments], ["", r#"{"x": true}"#]);
    }
}

#[test]
fn the_empty_arguments_of_a_tool_without_parameters_are_no_choice() {
    let start = "<tool_call>\n{\"name\": \"";
    let end = "\", \"arguments\": {}}\n</tool_call>";
    let toy = Toy::new(&[
        ("^", start, 1.0),
        (start, "g", 0.7),
        (start, "f", 0.3),
        ("g", end, 1.0),
        (end, END, 1.0),
    ]);
    let found = toy.ask(with_tools(ToolChoice::Required));
    assert_eq!(found.tool_calls[0].arguments, "{}");
    assert_eq!(choices(&found), ["/tool_calls/0/name g of f|g 0.70"]);
    assert!(found.restricted.is_empty());
}

#[test]
fn a_graph_that_is_no_decoder_gives_an_error() {
    let changes: [fn(&mut EncodedGraph); 7] = [
        |graph| drop(graph.inputs.remove(1)),
        |graph| graph.inputs.push(value_info("cache", FLOAT, &[Is(1); 4])),
        |graph| graph.nodes[3] = node("Identity", &["all"], &["logits"]),
        |graph| graph.nodes[3] = node("Identity", &["ids"], &["logits"]),
        |graph| graph.weights[0] = floats("table", &[256, 0], &[]),
        |graph| graph.weights[0] = floats("table", &[256, 2], &[1.0, f32::NAN].repeat(256)),
        |graph| graph.weights[0] = floats("table", &[256, 1], &[f32::NEG_INFINITY; 256]),
    ];
    for change in changes {
        let mut toy = Toy::reciting(&[]);
        change(&mut toy.graph);
        assert_eq!(toy.try_ask(plain()), Err(RequestError::BadOutput));
    }
}

#[test]
fn a_graph_can_have_more_or_fewer_logits_than_there_are_tokens() {
    let mut toy = Toy::reciting(&[]);
    let rising: Vec<f32> = (0..300_u16).map(f32::from).collect();
    toy.graph.weights[0] = floats("table", &[300, 300], &rising.repeat(300));
    assert_eq!(toy.ask(Generation { max_tokens: 1, ..plain() }).text, "\u{fffd}");
    assert_eq!(toy.ask(one_of(&["a", "b"], plain())).text, "b");
    toy.graph.weights[0] = floats("table", &[300, 1], &rising);
    assert_eq!(toy.try_ask(one_of(&["a", "b"], plain())), Err(RequestError::FormatRefused));
}
