use palisade_primitives::job_files::RESPONSE_BYTES_MIN;
use palisade_primitives::manifest::{FileDigest, MANIFEST_VERSION, ModelKind, ModelManifest};
use serde_json::{Value, json};

use super::*;

const CLASSIFICATION: &str = r#"{"task":"classification","text":"é\n","pair":null,"truncate":{"tokens":9,"side":"left"},"reference":"7"}"#;
const GENERATION: &str = concat!(
    r#"{"task":"generation","prompt":{"chat":{"messages":[{"role":"user","content":"Hi"}],"tools":null,"#,
    r#""thinking":false,"date":null,"variables":{}}},"max_tokens":8,"#,
    r#""sampling":{"temperature":0.7,"top_k":0,"top_p":1.0,"seed":1},"stop":[],"#,
    r#""format":{"json_schema":{"type":"integer","maximum":5}},"logprobs":null,"truncate":null,"reference":null}"#,
);
const TENSORS: &str = concat!(
    r#"{"task":"tensors","tensors":[{"name":"x","dtype":"u8","shape":[1,2]},"#,
    r#"{"name":"s","dtype":"string","shape":[]}],"outputs":[],"reference":null}"#,
    "\n\x01\n\x02\0\0\0ab",
);

fn card(task: Task) -> Card {
    let term = |factors: &[Factor]| FuelTerm { coefficient: 1_000, factors: factors.to_vec() };
    Card {
        table: None,
        policy: None,
        task,
        tokens_max: 100,
        vocabulary_size: 10,
        dimensions: None,
        head: None,
        chat: Some(ChatFeatures { calls_tools: true, ..ChatFeatures::default() }),
        end_tokens: Vec::new(),
        fuel: FuelFormula {
            setup: 0,
            terms: vec![term(&[Factor::Input; 2]), term(&[Factor::Generated])],
        },
        sources: Default::default(),
    }
}

fn check(request: &Request, card: Option<&Card>) -> Result<(), RequestRefusal> {
    let manifest = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Onnx,
        name: String::new(),
        licence: String::new(),
        origin: None,
        card: Vec::new(),
        file: FileDigest::of(b""),
        inputs: Vec::new(),
        outputs: Vec::new(),
    };
    request.check(&manifest, card)
}

fn decode(text: &str) -> Request {
    Request::from_bytes(text.as_bytes()).unwrap()
}

#[test]
fn requests_have_these_bytes() {
    for text in [CLASSIFICATION, GENERATION, TENSORS] {
        assert_eq!(decode(text).to_bytes(), text.as_bytes());
    }
    let elements = Vec::from_iter(decode(TENSORS).tensors().iter().map(|one| one.elements.clone()));
    assert_eq!(elements, [&b"\x01\n"[..], b"\x02\0\0\0ab"]);
}

#[test]
fn the_examples_in_the_book_are_encoded_as_validators_do() {
    let page = include_str!("../../../docs/reference/requests.md");
    let examples = |start| Vec::from_iter(page.lines().filter(|line| line.starts_with(start)));
    let requests = examples("{\"task\"");
    let responses = examples("{\"type\"");
    assert!(requests.len() > 1 && responses.len() > 1);
    requests.into_iter().for_each(|line| drop(decode(line)));
    for line in responses {
        assert_eq!(Response::from_bytes(line.as_bytes()).unwrap().to_bytes(), line.as_bytes());
    }
}

#[test]
fn every_other_spelling_of_a_request_is_refused() {
    for (valid, from, to) in [
        // Unknown members.
        (CLASSIFICATION, r#""pair""#, r#""other":1,"pair""#),
        (CLASSIFICATION, r#""side""#, r#""other":1,"side""#),
        (GENERATION, r#""Hi""#, r#""Hi","other":1"#),
        // Repeated members.
        (CLASSIFICATION, r#""pair""#, r#""text":"b","pair""#),
        (CLASSIFICATION, r#""7""#, r#""7","reference":"8""#),
        (GENERATION, r#""maximum":5"#, r#""maximum":5,"maximum":6"#),
        (GENERATION, r#""variables":{}"#, r#""variables":{"a":1,"a":2}"#),
        // Missing members.
        (CLASSIFICATION, r#""pair":null,"#, ""),
        (CLASSIFICATION, r#","reference":"7""#, ""),
        (GENERATION, r#""stop":[],"#, ""),
        // Other forms of the same value.
        (CLASSIFICATION, r#""tokens":9,"side":"left""#, r#""side":"left","tokens":9"#),
        (CLASSIFICATION, r#"{"tokens":9,"side":"left"}"#, r#"[9,"left"]"#),
        (CLASSIFICATION, "left", "Left"),
        (CLASSIFICATION, "é", r"\u00e9"),
        (CLASSIFICATION, ":9", ": 9"),
        (GENERATION, "0.7", "0.70000000000000000001"),
        (GENERATION, ":5", ":100000000000000000000001"),
        // Bytes that are not the elements.
        (CLASSIFICATION, "7\"}", "7\"}\n"),
        (TENSORS, "\0ab", "\0a"),
        (TENSORS, "\0ab", "\0abc"),
        (TENSORS, "[1,2]", "[18446744073709551615,2]"),
        (TENSORS, "[1,2]", "[1,1,1,1,1,1,1,1,2]"),
    ] {
        assert!(Request::from_bytes(valid.replace(from, to).as_bytes()).is_err(), "{from} {to}");
    }
}

#[test]
fn long_and_deep_json_is_refused() {
    let long = CLASSIFICATION.replace('é', &"a".repeat(JSON_BYTES_MAX));
    assert!(matches!(Request::from_bytes(long.as_bytes()), Err(DecodeError::TooLong(_))));
    let deep = GENERATION.replace('5', &["[", "]"].map(|one| one.repeat(100_000)).concat());
    assert!(matches!(Request::from_bytes(deep.as_bytes()), Err(DecodeError::Json(_))));
}

#[test]
fn a_refusal_points_to_the_member_at_fault() {
    let card = card(Task::Generation);
    let tools = |names: &[&str], choice: Value| {
        let functions =
            Vec::from_iter(names.iter().map(|name| json!({"name": name, "strict": false})));
        json!({"functions": functions, "choice": choice, "parallel": true})
    };
    let refusal = |pointer: &str, value| {
        let mut request: Value = GENERATION.parse().unwrap();
        request["format"] = Value::Null;
        *request.pointer_mut(pointer).unwrap() = value;
        check(&serde_json::from_str(&request.to_string()).unwrap(), Some(&card)).err()
    };
    assert_eq!(refusal("/prompt/chat/tools", tools(&["f"], json!({"function": "f"}))), None);
    for (pointer, value, below) in [
        ("/reference", json!("r".repeat(REFERENCE_BYTES_MAX + 1)), ""),
        ("/max_tokens", json!(0), ""),
        ("/sampling/temperature", json!(0), ""),
        ("/sampling/top_p", json!(1.1), ""),
        ("/stop", json!([""]), ""),
        ("/stop", json!(vec!["a"; STOPS_MAX + 1]), ""),
        ("/logprobs", json!({"alternatives": 21, "prompt": false}), "/alternatives"),
        ("/truncate", json!({"tokens": 1, "side": "right"}), ""),
        ("/truncate", json!({"tokens": 0, "side": "left"}), ""),
        ("/prompt", json!({"tokens": []}), "/tokens"),
        ("/prompt", json!({"tokens": [10]}), "/tokens"),
        ("/prompt", json!({"tokens": vec![9; 101]}), "/tokens"),
        ("/prompt/chat/messages", json!([]), ""),
        ("/prompt/chat/tools", tools(&["f", "f"], json!("auto")), "/functions"),
        ("/prompt/chat/tools", tools(&["<s>"], json!("auto")), "/functions"),
        ("/prompt/chat/tools", tools(&["f"], json!({"function": "g"})), "/choice"),
    ] {
        let refusal = refusal(pointer, value).expect(pointer);
        assert_eq!(refusal.member().unwrap(), [pointer, below].concat());
    }
}

#[test]
fn a_request_needs_a_model_that_can_answer_it() {
    let request = decode(GENERATION);
    for (card, model_task) in
        [(None, Task::Tensors), (Some(&card(Task::Embedding)), Task::Embedding)]
    {
        assert_eq!(
            check(&request, card).unwrap_err().error,
            RequestError::WrongTask { model_task }
        );
    }
    let dated = ChatFeatures { reads_date: true, ..ChatFeatures::default() };
    for (chat, member) in [(None, "/prompt/chat"), (Some(dated), "/prompt/chat/date")] {
        let card = Card { chat, ..card(Task::Generation) };
        assert_eq!(check(&request, Some(&card)).unwrap_err().member(), Some(member));
    }
}

#[test]
fn an_estimate_that_is_too_high_gives_limits_that_are_enough() {
    for task in [Task::Embedding, Task::Classification, Task::TokenClassification, Task::Generation]
    {
        let card = card(task);
        let request = Request::of_text(&card, &"word ".repeat(1_000), u32::MAX).unwrap();
        assert_eq!(request.estimate_tokens(&card), [card.tokens_max]);
        assert!((0..=100).is_sorted_by_key(|tokens| request.fuel(&card, &[tokens])));
        assert!((0..=100).is_sorted_by_key(|tokens| request.response_bytes(&card, &[tokens])));
        assert!(request.response_bytes(&card, &[0]) >= RESPONSE_BYTES_MIN);

        let most = u32::MAX;
        let hostile =
            Card { tokens_max: most, vocabulary_size: most, dimensions: Some(most), ..card };
        assert_eq!(request.fuel(&hostile, &[most]).0, u64::MAX);
    }
}
