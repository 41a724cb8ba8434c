use palisade_inputs::{Cause, Format, NamedValues, Options, Reader};

use crate::{CLEAN, COLUMNS, loans, read, show, source, table, utf16};

const FIRST: &str =
    r#"{"reference": "A-1", "income": 52000.0, "late_payments": 4, "job": "clerk"}"#;
const SECOND: &str = r#"{"Job": "B\u00c4CKER", "note": {"a": "}\"\\"}, "late payments": 0, "income": 61000.5, "Reference": "A-2"}"#;

fn json(file: impl AsRef<[u8]>) -> Vec<String> {
    read(&loans(), Format::Json, Options::default(), file)
}

#[test]
fn lists_lines_and_whole_requests_give_the_same_cases() {
    let request = r#"{"task": "table", "reference": "A-1",
        "row": {"job": "Clerk", "late_payments": 4, "income": 52000, "customer": 9}}"#;
    for file in [
        format!("{FIRST}\n{SECOND}"),
        format!("\u{feff}{FIRST}\r\n  \r\n{SECOND}\r\n"),
        format!("[{FIRST},{SECOND}]"),
        format!("[\n{},\n{SECOND},\n]", FIRST.replace(", ", ",\n")),
        format!("{request}{SECOND}"),
    ] {
        assert_eq!(json(&file), CLEAN, "{file}");
        assert_eq!(json(utf16(file.trim_start_matches('\u{feff}'))), CLEAN, "{file}");
        assert_eq!(Format::of_contents(&source(file), None), Ok(Some(Format::Json)));
    }
}

#[test]
fn a_bad_object_is_refused_by_its_line_and_case() {
    for (from, to, why) in [
        ("\"clerk\"", "\"pilot\"", r#", case "A-1": the column "job" has no category "pilot""#),
        ("\"clerk\"", "\"\"", r#", case "A-1": the column "job" has no category """#),
        ("4", "\"4\"", r#", case "A-1": the column "late_payments" takes a number, not "4""#),
        ("4", "null", r#", case "A-1": the column "late_payments" needs a value"#),
        ("4", "[4]", r#", case "A-1": the column "late_payments" has a list"#),
        ("\"job\"", "\"jbo\"", r#", case "A-1": the column "job" is absent"#),
        ("}", ", \"income\": 1}", r#", case "A-1": the column "income" is there twice"#),
        ("4", "NaN", ": invalid JSON: expected value at `NaN,"),
        ("\"A-1\"", "null", ": it has no reference"),
        ("\"A-1\"", "true", ": its reference is true, and must be a text"),
        ("A-1", "Total", r#", case "Total": the row is a total"#),
        ("A-1", "A-2", r#", case "A-2": line 1 has the same reference"#),
    ] {
        let found = json(format!("{SECOND}\r\n\r{}\n", FIRST.replace(from, to)));
        assert!(found[1].starts_with(&format!("line 3{why}")), "{found:?}");
    }
}

#[test]
fn a_key_that_a_request_has_twice_is_refused() {
    let row = r#"{"job": null, "late_payments": 4, "income": 1, "income": 2}"#;
    let found = json(format!(r#"{{"task": "table", "reference": 1, "row": {row}}}"#));
    assert!(found[0].contains(r#"the key "income" is there twice"#), "{found:?}");
}

#[test]
fn a_file_that_is_cut_off_is_damaged() {
    let never_ends = "the JSON that begins in this line never ends; the file may be cut off";
    assert_eq!(json(format!("[\n{FIRST},"))[1], format!("damage: line 1: {never_ends}"));
    let cut = format!("{FIRST}\n{}", &SECOND[..20]);
    assert_eq!(json(&cut)[1], format!("damage: line 2: {never_ends}"));
    assert!(json(format!("{}\n{FIRST}", &FIRST[..5]))[0].starts_with("damage: line 1: the quote"));
    assert_eq!(json("[]"), ["damage: it is empty"]);
    assert_eq!(json("[[1]]"), ["damage: line 1: invalid JSON: expected an object at `[1]]`"]);
}

#[test]
fn a_number_as_a_reference_keeps_its_digits() {
    for digits in ["20270114000000000000001", "2027.10", "1E5"] {
        let row = FIRST.replace("\"A-1\"", digits);
        assert_eq!(json(row), [CLEAN[0].replace("A-1", digits)]);
    }
}

#[test]
fn references_are_in_all_objects_or_in_none() {
    let bare = FIRST.replace("\"reference\"", "\"id\"");
    assert!(json(&bare)[0].ends_with("and there is none [References]"));
    let found =
        read(&table(COLUMNS), Format::Json, Options::default(), format!("{bare}\n{SECOND}"));
    assert_eq!(found[1], r#"line 2, case "A-2": it has a reference, but line 1 has none"#);
}

#[test]
fn a_row_by_itself_is_checked_as_one_of_a_file() {
    let mut reader = Reader::new(&loans(), Options::default());
    let mut check = |line, row: &str, given| {
        let case = reader.row(line, &NamedValues::parse(row).unwrap(), given);
        case.map(|case| show(&case)).map_err(|refusal| refusal.cause)
    };
    let bare = FIRST.replace("\"reference\"", "\"customer\"");
    assert_eq!(check(0, &bare, Some("A-1")).unwrap(), CLEAN[0]);
    assert_eq!(check(1, SECOND, Some("A-2")).unwrap(), CLEAN[1]);
    assert_eq!(check(2, FIRST, None), Err(Cause::RepeatedReference { first: 0 }));
    assert_eq!(check(3, &bare, Some(" ")), Err(Cause::MissingReference));
    let two = Cause::TwoReferences { own: "A-1".into(), given: "A-3".into() };
    assert_eq!(check(4, FIRST, Some("A-3")), Err(two));
}

#[test]
fn a_request_keeps_its_reference_beside_a_column_of_that_name() {
    let card = table(r#"{"name": "reference", "type": "number", "missing": false}"#);
    let file = r#"{"task": "table", "row": {"reference": 7}, "reference": "A-1"}"#;
    assert_eq!(read(&card, Format::Json, Options::default(), file), ["A-1: 7"]);
}
