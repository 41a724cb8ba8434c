//! Examples of requests and responses, which were recorded on a testnet.
//!
//! `testnet/suite/api_examples.py` checks that they still satisfy their schemas.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use utoipa::openapi::{Content, OpenApi, RefOr};

const JSON: &str = "application/json";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Example {
    request: Option<Value>,
    response: Value,
}

/// Adds examples to a document. `examples` is a JSON object that has, under the id of a GET or POST
/// operation, its `response` with status 200 and optionally its `request`.
///
/// # Panics
/// If `examples` has another form, or names an operation or a body that the document lacks.
pub fn add_examples(document: &mut OpenApi, examples: &str) {
    let mut examples: BTreeMap<String, Example> =
        serde_json::from_str(examples).expect("the examples are well-formed");
    let paths = document.paths.paths.values_mut();
    for operation in paths.flat_map(|path| [&mut path.get, &mut path.post]).flatten() {
        let Some(example) = operation.operation_id.as_ref().and_then(|id| examples.remove(id))
        else {
            continue;
        };
        if let Some(request) = example.request {
            let body = inline(operation.request_body.as_mut());
            set_example(body.and_then(|body| body.content.get_mut(JSON)), request);
        }
        let response = inline(operation.responses.responses.get_mut("200"));
        set_example(response.and_then(|body| body.content.get_mut(JSON)), example.response);
    }
    assert!(examples.is_empty(), "unknown operations: {:?}", examples.keys());
}

fn set_example(content: Option<&mut RefOr<Content>>, example: Value) {
    inline(content).expect("only JSON bodies have examples").example = Some(example);
}

fn inline<T>(part: Option<&mut RefOr<T>>) -> Option<&mut T> {
    match part? {
        RefOr::T(part) => Some(part),
        RefOr::Ref(_) => None,
    }
}
