use crate::testing::{all_texts, check_table, matcher, schema};
use crate::{Constraint, ConstraintBudget, ConstraintError};

#[test]
fn objects_have_their_properties_once_and_in_order() {
    let table = r#"
        {"properties": {"z": {"const": 1}, "a": {"const": 2}, "m": {"const": 3}}, "required": ["a"]}
            + {"a":2} | {"z": 1, "a": 2, "m": 3} |  { "a": 2 } | {⏎  "a": 2,⏎    "m": 3⏎}
            - {} | {"z":1} | {"a":2,"z":1} | {"a":2,"a":2} | {"a":2,} | {,"a":2} | {"a":2,"b":1} | 1
            - {⏎⏎"a":2} | {⏎     "a":2} | {"a":2}⏎
        {"type": "object", "properties": {}}
            + {}
            - {"a":1}
        {"properties": {"a\"": {"type": "null"}, "b": false}, "minProperties": 1}
            + {"a\"":null}
            - {} | {"b":null}
        {"required": ["a"], "additionalProperties": {"type": "boolean"}}
            + {"a":true}
            - {"a":1}
        {"additionalProperties": {"const": 1}, "propertyNames": {"maxLength": 1}, "maxProperties": 2}
            + {} | {"a":1,"b":1}
            - {"ab":1} | {"a":2} | {1:1} | {"a":1,"b":1,"c":1}
        {"minProperties": 2}
            ! `minProperties` at # must be 0 or 1
        {"properties": {"a": {}, "b": {}}, "maxProperties": 1}
            ! `maxProperties` at #
        {"required": ["ab"], "propertyNames": {"maxLength": 1}}
            ! `propertyNames` at #
        {"type": "object", "required": ["a"], "additionalProperties": false}
            ! no answer satisfies"#;
    check_table(schema, table);
}

#[test]
fn arrays_have_their_items_and_lengths() {
    let table = r#"
        {"items": {"type": "integer"}, "minItems": 2}
            + [1,2] | [1, 2, 3, 4]
            - [] | [1] | [1,2,] | [1,"2"]
        {"prefixItems": [{"type": "null"}], "items": {"const": 1}, "maxItems": 2}
            + [] | [null] | [null,1]
            - [1] | [null,null] | [null,1,1]
        {"items": [{"const": 1}, {"const": 2}], "additionalItems": false, "minItems": 2}
            + [1,2]
            - [1] | [1,2,2]
        {"type": "array"}
            + [1,"a",{"b":[null]}]
            - [[[[]]]]"#;
    check_table(schema, table);
}

#[test]
fn a_json_object_has_four_levels() {
    let allows = matcher(&Constraint::JsonObject);
    assert!(allows(r#"{"a": [{"b": [1.5, true]}], "c": ""}"#));
    assert!(!allows(r#"{"a": [{"b": [[]]}]}"#) && !allows("[]"));
}

#[test]
fn rules_of_strings_apply_to_characters_and_not_to_their_encoding() {
    let table = r#"
        {"type": "string"}
            + "" | "é🦀\n\\\""
            - "\ud800" | "⏎" | "\" | """ | "\x"
        {"minLength": 2, "maxLength": 2}
            + "🦀\n"
            - "\n" | "é" | "abc"
        {"pattern": "^[^n]\"", "maxLength": 3}
            + "\n\"" | "a\"b"
            - "a"" | "\"" | "a\"bc"
        {"format": "date"}
            + "2024-02-29" | "2000-02-29" | "2027-12-31"
            - "2023-02-29" | "1900-02-29" | "2027-04-31" | "0000-01-01"
        {"format": "date-time"}
            + "2027-01-01T23:59:59.5+01:00"
            - "2027-01-01T23:59:60Z" | "2027-01-01T12:00:00"
        {"format": "email"}
            + "Ann.Lee+x@mail.example.com"
            - "a..b@example.com" | "a@b.test" | "a@b"
        {"format": "uri", "maxLength": 2083}
            + "https://example.com/a?b=%20#c"
            - "https://example.com/%" | "https://1.2.3.999"
        {"pattern": "^abc$", "maxLength": 2}
            ! `pattern` at # leaves no string"#;
    check_table(schema, table);
}

#[test]
fn a_range_has_exactly_the_numbers_between_its_bounds() {
    let bounds = [-109.0, -1.5, -0.05, 0.0, 0.1, 1.0, 9.95, 10.0, 510.0];
    let texts = all_texts("-.0159", 5);
    for (at, min) in bounds.into_iter().enumerate() {
        for &max in &bounds[at + 1..] {
            for kind in ["integer", "number"] {
                let source = format!(
                    r#"{{"type": ["null", "{kind}"], "minimum": {min}, "exclusiveMaximum": {max}}}"#
                );
                let allows = matcher(&schema(&source));
                for text in &texts {
                    let is_inside = serde_json::from_str(text).is_ok_and(|number: f64| {
                        (min..max).contains(&number) && (number != 0.0 || !text.starts_with('-'))
                    });
                    let is_of_kind = kind == "number" || !text.contains('.');
                    assert_eq!(allows(text), is_inside && is_of_kind, "{source}: {text}");
                }
            }
        }
    }
}

#[test]
fn rounding_takes_no_number_out_of_its_range() {
    let table = r#"
        {"type": "number"}
            + 1.5e-7 | -2e+99
            - 1e999 | NaN
        {"exclusiveMinimum": 0, "exclusiveMaximum": 1e9}
            + 0.000000000000001 | 999999999.999
            - 0.0 | 999999999.999999999 | 1e10
        {"type": "integer", "minimum": -1.7976931348623157e308, "maximum": 9223372036854775807}
            + 9000000000000000000 | -1
            - 9223372036854775808
        {"$schema": "http://json-schema.org/draft-04/schema#", "minimum": 1, "exclusiveMinimum": true}
            + 1.1
            - 1
        {"maximum": 0.9999999999999999}
            - 1
        {"minimum": 1e30}
            ! `minimum` at #
        {"const": 100000000000000000001}
            ! parsers may round"#;
    check_table(schema, table);
}

#[test]
fn combined_schemas_keep_all_rules_and_all_options() {
    let table = r##"
        {"type": ["string", "integer"], "enum": ["é\u0001", 2.0, null]}
            + "é\u0001" | 2
            - null | "é"
        {"enum": ["no", "yes"], "maxLength": 2}
            ! `enum` at # has the value "yes"
        {"$ref": "#/$defs/a~1b", "maximum": 2, "$defs": {"a/b": {"type": "integer", "minimum": 1}}}
            + 1 | 2
            - 0 | 3
        {"allOf": [{"properties": {"a": {"const": 1}}, "additionalProperties": false}, {"properties": {"b": {}}}]}
            + {"a":1}
            - {"b":1}
        {"anyOf": [{"not": {}}, {"type": "null"}, {"type": "string"}], "minLength": 1}
            + null | "a"
            - "" | 1
        {"type": "array", "items": {"$ref": "#"}}
            + [[[]],[]]
            - [[[[]]]] | [[[1]]]
        {"type": "object", "required": ["k"], "oneOf": [{"properties": {"k": {"const": 1}}}, {"properties": {"k": {"const": 2}}}]}
            + {"k":1} | {"k":2}
            - {"k":3}
        {"type": "object", "oneOf": [{"properties": {"k": {"const": 1}}}, {"properties": {"k": {"const": 2}}}]}
            ! `oneOf` at # has alternatives that may overlap; use `anyOf`
        {"type": "object", "discriminator": {"propertyName": "k"}, "oneOf": [{"properties": {"k": {"const": 1}}}, {"properties": {"k": {"const": 2}}}]}
            + {"k":1} | {"k":2}
            - {}
        {"type": "object", "oneOf": [{"discriminator": {"propertyName": "k"}, "oneOf": [{}]}, {"additionalProperties": false}]}
            ! may overlap
        {"oneOf": [{"type": "integer"}, {"type": "number"}]}
            ! may overlap
        {"oneOf": [{"const": {"a": 1, "b": 2}}, {"const": {"b": 2, "a": 1.0}}]}
            ! may overlap
        {"$schema": "http://json-schema.org/draft-04/schema#", "oneOf": [{"const": 1}, {"const": 2}]}
            ! `const` at #/oneOf/0 has another meaning"##;
    check_table(schema, table);
}

#[test]
fn a_keyword_that_is_not_enforced_is_refused_with_its_place() {
    let table = r##"
        {"type": "null", "title": "a", "default": 1, "x-order": 1, "$defs": {"unused": {"if": {}}}}
            + null
        {"properties": {"a/b": {"items": {"multipleOf": 2}}}}
            ! `multipleOf` at #/properties/a~1b/items is not supported; remove it
        {"$ref": "#/$defs/Tags", "$defs": {"Tags": {"uniqueItems": true}}}
            ! `uniqueItems` at #/$defs/Tags
        {"anyOf": [true, {"maxlength": 1}]}
            ! `maxlength` at #/anyOf/1
        {"not": {"type": "null"}}
            ! `not` at #
        {"format": "phone"}
            ! `format` at # cannot be `phone`
        {"pattern": "(?!a)"}
            ! `pattern` at # is not supported: look-around
        {"$ref": "https://example.com/a.json"}
            ! `$ref` at # must point into this schema
        {"items": {"$id": "other.json", "items": {"$ref": "#"}}}
            ! nested `$id`
        {"type": "str"}
            ! `type` at # must be
        {"minItems": -1}
            ! `minItems` at # must be an integer
        {"properties": {"a": "string"}}
            ! `properties` at # has a schema that is not"##;
    check_table(schema, table);
}

#[test]
fn a_draft_is_named_by_its_exact_address() {
    let table = r###"
        {"$schema": "https://json-schema.org/draft/2020-12/schema", "type": "null"}
            + null
        {"$schema": "padding-http://json-schema.org/draft-07/schema"}
            ! must name one draft
        {"$schema": "http://json-schema.org/draft-07/schema##"}
            ! must name one draft"###;
    check_table(schema, table);
}

#[test]
fn every_visit_of_a_definition_pays_for_the_text_that_it_reads() {
    const VISITS: usize = 20;
    const ADDED_BYTES: usize = 100;
    let fuel = |definition: &str, length: usize, visits: usize| {
        let definition = definition.replace('@', &"a".repeat(length));
        let references = vec![r##"{"$ref": "#/$defs/d"}"##; visits].join(",");
        let source = format!(
            r#"{{"anyOf": [{{"type": "null"}}, {{"allOf": [false, {references}]}}], "$defs": {{"d": {definition}}}}}"#
        );
        let budget = ConstraintBudget::default();
        schema(&source).compile(&budget).unwrap();
        budget.fuel_used()
    };
    for definition in [
        r#"{"discriminator": {"propertyName": "@"}, "oneOf": []}"#,
        r##"{"$ref": "#/$defs/d/$defs/@", "$defs": {"@": true}}"##,
        r#"{"properties": {"@": true}}"#,
        r#"{"required": ["@"]}"#,
        r#"{"pattern": "@"}"#,
        r#"{"enum": ["@"]}"#,
        r#"{"const": "@"}"#,
    ] {
        let text_fuel =
            |visits| fuel(definition, 1 + ADDED_BYTES, visits) - fuel(definition, 1, visits);
        let repeated = text_fuel(1 + VISITS) - text_fuel(1);
        assert!(repeated >= (VISITS * ADDED_BYTES) as u64, "{definition}: {repeated}");
    }
}

#[test]
fn hostile_constraints_reach_a_limit() {
    let chain = |length: usize, link: &str| {
        let reference = |to| format!(r##"{{"$ref": "#/$defs/{to}"}}"##);
        let links: String = (0..length)
            .map(|at| format!(r#""{at}": {},"#, link.replace('@', &reference(at + 1))))
            .collect();
        schema(&format!(r##"{{"$ref": "#/$defs/0", "$defs": {{{links} "{length}": {{}}}}}}"##))
    };
    let regex = |source: &str| Constraint::Regex(source.to_owned());
    let product = [r#"{"anyOf": [{"minimum": 1}, {"maximum": 2}]}"#; 60].join(",");
    for (constraint, expected) in [
        (chain(1000, "@"), "levels of nested schemas"),
        (chain(18, r#"{"anyOf": [@, @, @, @]}"#), "bytes of memory"),
        (chain(18, r#"{"items": @, "maxItems": 9}"#), "bytes of memory"),
        (schema(&format!(r#"{{"allOf": [{product}]}}"#)), "bytes of memory"),
        (regex("((){4000000000}){4000000000}"), "bytes of memory"),
        (regex("[ab]*a[ab]{40}"), "states"),
        (regex(&"a".repeat(30_000)), "steps to compile"),
        (regex(&"a".repeat(200_000)), "bytes of JSON"),
    ] {
        let error = constraint.compile(&ConstraintBudget::default()).unwrap_err();
        assert!(
            matches!(error, ConstraintError::TooLarge { unit, .. } if unit == expected),
            "{expected}: {error}"
        );
    }
}
