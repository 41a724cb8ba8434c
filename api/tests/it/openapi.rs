//! The generated OpenAPI document, and its copy in the reference.

use serde_json::Value;

#[test]
fn reference_has_the_generated_document() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/openapi.json");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, api::openapi::json()).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == api::openapi::json();
    assert!(is_current, "run this test with UPDATE_DOCS=1 to rewrite {path}");
}

fn check_references(document: &Value, part: &Value) {
    if let Some(reference) = part["$ref"].as_str() {
        assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
    }
    let members = part.as_object().into_iter().flat_map(|object| object.values());
    for inner in members.chain(part.as_array().into_iter().flatten()) {
        check_references(document, inner);
    }
}

#[test]
fn every_reference_has_a_target() {
    let document: Value = serde_json::from_str(api::openapi::json()).unwrap();
    check_references(&document, &document);
}
