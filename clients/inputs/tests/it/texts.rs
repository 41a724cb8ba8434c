use palisade_inputs::{Format, Options};

use crate::{classifier, read, source, utf16};

fn texts(format: Format, column: Option<&str>, file: &str) -> Vec<String> {
    let options = Options { text_column: column.map(str::to_owned), ..Options::default() };
    read(&classifier(), format, options, file)
}

#[test]
fn the_texts_are_in_the_named_column_or_the_only_one() {
    for (column, file, expected) in [
        (None, "id,Text\n1, a \n2,\"b,\r\n\"\"c\"\"\"\n", &[" a ", "b,\r\n\"c\""][..]),
        (None, "Reviews\n\nbody;Reference\na, b;007\n", &["007: a, b"]),
        (None, "reference, text\n1, a\n2, \"b, c\"\n", &["1: a", "2: b, c"]),
        (None, "review\na\nb, c\ntext\n", &["a", "b, c", "text"]),
        (None, "Reviews\n\ntext\na, b\nc, d\n", &["a, b", "c, d"]),
        (
            None,
            "reference,text\nA-1,\"Dear Sir,\nthanks, bye\"\n",
            &["A-1: Dear Sir,\nthanks, bye"],
        ),
        (Some("body"), "text\tBody\na\tb\n", &["b"]),
        (Some("Reference"), "Reference,body\n 7 ,hello\n", &[" 7 "]),
    ] {
        assert_eq!(texts(Format::Csv, column, file), expected, "{file}");
    }
}

#[test]
fn a_table_is_never_taken_for_one_column_of_texts() {
    for file in ["id;body\n1;a\n", "Reviews\nid;body\n1;a\n", "Reviews,\n,\nid,body\n1,a\n"] {
        let found = texts(Format::Csv, None, file);
        let why = r#"there is no column "text" with texts, only "id", "body" [TextColumn]"#;
        assert!(found[0].starts_with("damage") && found[0].ends_with(why), "{found:?}");
    }
}

#[test]
fn a_text_that_is_empty_or_has_swallowed_others_is_refused() {
    let found = texts(Format::Csv, None, "reference,text\nA-8, \nA-9,\"a\nA-10,b\nA-11,12\"\n");
    assert_eq!(found[0], r#"line 2, case "A-8": the text is empty"#);
    assert!(found[1].ends_with("swallows the rows to line 5"), "{found:?}");
}

#[test]
fn no_text_is_taken_for_a_title_or_a_blank_line() {
    let csv = |file| texts(Format::Csv, None, file);
    assert_eq!(
        csv("A-1,bad\nreference,text\nA-2,very good\n"),
        ["damage: line 1: this row stands above the line that names the columns"]
    );
    assert_eq!(csv("Exported,2027-03-01\nreference,text\nA-2,good\n"), ["A-2: good"]);
    assert_eq!(csv("text\na\n\n\"\"\nb\n"), ["a", "line 4: the text is empty", "b"]);
}

#[test]
fn an_object_has_a_text_or_is_a_request() {
    let file = r#"{"reference": 1, "text": "a", "stars": 5}
        {"reference": 2, "task": "classification", "text": "a", "pair": "b"}
        {"reference": 3, "text": "a", "pair": "b"}
        {"reference": 4, "task": "classification", "text": "a", "piar": "b"}
        {"reference": 5, "task": "tensors", "tensors": []}"#;
    let found = texts(Format::Json, None, file);
    assert_eq!(found[0], "1: a");
    assert_eq!(found[1], r#"2: {"task":"classification","text":"a","pair":"b","truncate":null}"#);
    assert!(found[2].ends_with(r#"has "pair" as a request does, but no "task""#), "{found:?}");
    assert!(found[3].starts_with(r#"line 4, case "4": unknown field `piar`"#), "{found:?}");
    assert!(found[4].ends_with("give tensors as .npy files"), "{found:?}");
    assert_eq!(texts(Format::Json, Some("body"), r#"{"task": "call", "body": "a"}"#), ["a"]);
}

#[test]
fn a_text_file_loses_only_its_last_line_end() {
    let file = "a, \"b\r\n\r\n c\r\n";
    assert_eq!(source(utf16(file)).text(None).unwrap(), "a, \"b\r\n\r\n c");
}
