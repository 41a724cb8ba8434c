use std::path::Path;

use palisade_inputs::{DecimalMark, ExtraColumns, Format, Options, Reader, References};

use crate::{CLEAN, COLUMNS, loans, read, source, table, utf16};

const HEADER: &str = "reference,income,late_payments,job";
const ROWS: &str = "A-1,52000,4,clerk\nA-2,61000.5,0,Bäcker\n";

fn csv(file: impl AsRef<[u8]>) -> Vec<String> {
    read(&loans(), Format::Csv, Options::default(), file)
}

fn clean() -> String {
    format!("{HEADER}\n{ROWS}")
}

#[test]
fn every_ordinary_form_gives_the_clean_cases() {
    let clean = clean();
    let german = clean.replace(',', ";");
    for file in [
        clean.clone(),
        clean.trim_end().to_owned(),
        format!("\u{feff}{clean}"),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('\n', "\n\n  \n,,,\n"),
        clean.replace('\n', ",,\n"),
        format!("{HEADER},\n{ROWS}"),
        format!("{HEADER}\n{}", ROWS.replace('\n', ",\n")),
        clean.replace(',', "\t"),
        clean.replace(',', "|"),
        clean.replace(',', " , "),
        clean.replace(",clerk", ", \"clerk\" "),
        format!("sep=:\n{}", clean.replace(',', ":")),
        format!("Loans, March\n\n# exported; \"today\"\n{clean}"),
        format!("Reference,INCOME ,Late Payments,Job\n{ROWS}"),
        clean.replace("clerk", "CLERK").replace('ä', "a\u{308}"),
        clean.replace(",4,", ",04,").replace(",0,", ",+0.0,").replace("52000", "5.2E+04"),
        clean.replace("A-1", "=\"A-1\"").replace("A-2", "\"=\"\"A-2\"\"\""),
        clean.replace("52000", "\"52,000\""),
        clean.replace("\nA-2", &format!("\n\u{feff}{HEADER}\nA-2")),
        german.clone(),
        german.replace("61000.5", "61000,50"),
        german.replace("61000.5", "61.000,5").replace("52000", "52.000"),
        german.replace("61000.5", "61\u{a0}000,5"),
        ",job,customer,reference,late_payments,note,income,note\n\
         0,clerk,x,A-1,4,\"Dear Sir,\n12\"\", thanks\",52000,\n1,Bäcker,,A-2,0,5\" disk,61000.5,\n"
            .to_owned(),
    ] {
        assert_eq!(csv(&file), CLEAN, "{file}");
        assert_eq!(csv(utf16(&file)), CLEAN, "{file}");
    }
}

#[test]
fn a_bad_row_is_refused_by_its_line_and_case_and_the_others_are_read() {
    for (row, why) in [
        ("A-3,52000,,clerk", r#"the column "late_payments" needs a value"#),
        ("A-3,52000,n/a,clerk", r#"the column "late_payments" needs a value"#),
        ("A-3,52000,\u{2212}3,clerk", r#"the column "late_payments" takes a number from 0 to 50"#),
        ("A-3,#DIV/0!,4,clerk", r##"the column "income" takes a number, not "#DIV/0!""##),
        ("A-3,inf,4,clerk", r#"the column "income" takes a number, not "inf""#),
        ("A-3,52000,4,pilot", r#"the column "job" has no category "pilot""#),
        ("A-3,52000,4,#N/A", r##"the column "job" has no category "#N/A""##),
        ("A-3,52000,4", "the row has 3 cells, and the header has 4"),
        ("A-3,52,000,4,clerk", "the row has 5 cells, and the header has 4"),
        ("A-3,\"52\"000,4,clerk", "a cell goes on after its closing quote"),
    ] {
        let found = csv(clean().replace("\nA-2", &format!("\r\n\r{row}\nA-2")));
        assert!(found[1].starts_with(&format!("line 4, case \"A-3\": {why}")), "{found:?}");
        assert_eq!([&found[0], &found[2]], CLEAN);
    }
}

#[test]
fn a_row_of_sums_is_no_case() {
    let found = csv(format!("{}Total,113000,,\nSumme:,113000,4,\n", clean()));
    assert!(found[2].starts_with(r#"line 4, case "Total": the column "late_payments" needs"#));
    assert_eq!(found[3], r#"line 5, case "Summe:": the row is a total, and not a case"#);
}

#[test]
fn a_row_of_sums_is_known_in_other_words_and_columns() {
    for label in ["Gesamtsumme", "TOTAL GÉNÉRAL :", "Итого", "Total (2 rows)", "North Total"]
    {
        let found = csv(format!("{}{label},113000,4,\n", clean()));
        assert_eq!(found[2], format!("line 4, case {label:?}: the row is a total, and not a case"));
    }
    assert_eq!(
        csv(format!("{HEADER}\nTotal Care Ltd,1,0,clerk\nTOTAL-7,1,0,\nEric Sum,1,0,\n")),
        [r#"Total Care Ltd: 1 0 "clerk""#, "TOTAL-7: 1 0 null", "Eric Sum: 1 0 null"]
    );
    let card = table(r#"{"name": "income", "type": "number", "missing": false}"#);
    let read = |file| read(&card, Format::Csv, Options::default(), file);
    assert_eq!(
        read("id,income\n1,900\nTotal,900\n"),
        ["900", "line 3: the row is a total, and not a case"]
    );
    assert_eq!(
        read("no,income,reference\n1,900,A-1\nTotal,900,1\n"),
        ["A-1: 900", r#"line 3, case "1": the row is a total, and not a case"#]
    );
}

#[test]
fn a_second_header_with_another_order_damages_the_file() {
    let found = csv(format!("{}reference,late_payments,income,job\nA-3,4,40,clerk\n", clean()));
    let why = "this line names the columns again, but not as the first does; split the file here";
    assert_eq!(found, [CLEAN[0], CLEAN[1], format!("damage: line 4: {why}").as_str()]);
    assert_eq!(csv(format!("{}{}\n", clean(), HEADER.to_uppercase())), CLEAN);
}

#[test]
fn a_thousands_comma_does_not_move_a_value_into_a_gap() {
    let card = table(
        r#"{"name": "income", "type": "number", "missing": false},
        {"name": "debt", "type": "number", "missing": true}"#,
    );
    let read = |file| read(&card, Format::Csv, Options::default(), file);
    assert_eq!(
        read("income,debt\n900,1\n52,000,\n"),
        ["900 1", "line 3: the row has 3 cells, and the header has 2"]
    );
    assert_eq!(read("income,debt\n900,1,\n800,,\n"), ["900 1", "800 null"]);
}

#[test]
fn a_forgotten_quote_loses_no_row_in_silence() {
    let file = |last_note| {
        csv(format!(
            "{HEADER},note\nA-1,52000,4,clerk,\"urgent\nA-2,61000,0,,ok\nA-3,9000,1,,{last_note}\n"
        ))
    };
    assert_eq!(file("ok"), ["damage: line 2: the quote that opens in this line is never closed"]);
    let why = "the quote that opens in this line is not closed, and swallows the rows to line 4";
    assert_eq!(file("\"a, b\""), [format!("damage: line 2: {why}")]);
    assert_eq!(file("12\""), [format!("line 2, case \"A-1\": {why}")]);
}

#[test]
fn a_file_that_cannot_be_trusted_is_refused_as_a_whole() {
    let absent = r#"the column "income" is absent; there are only "reference", "pay", "late_payments", "job""#;
    for (file, why) in [
        (String::new(), "it is empty".to_owned()),
        ("\u{feff} \n\n".to_owned(), "it is empty".to_owned()),
        (format!("{HEADER}\n,,,\n"), "no row follows the line that names the columns".to_owned()),
        (format!("{HEADER},Job\n"), r#"line 1: the column "job" is there twice"#.to_owned()),
        (
            format!("{HEADER},reference\n"),
            r#"line 1: the column "reference" is there twice"#.into(),
        ),
        (format!("March\n{}", clean().replace("income", "pay")), format!("line 2: {absent}")),
        (
            format!("A-0,9000,1,clerk\n{}", clean()),
            "line 1: this row stands above the line that names the columns".to_owned(),
        ),
        (
            "PAR1\u{15}\u{4}".to_owned(),
            "it is a Parquet file; read it in Python, and pass the DataFrame to client.map".into(),
        ),
    ] {
        assert_eq!(csv(file), [format!("damage: {why}")]);
    }
    let other = Format::of_path(Path::new("march.ODS")).unwrap_err();
    assert!(other.to_string().ends_with("save it as .xlsx or .csv"));
}

#[test]
fn a_code_page_is_never_guessed() {
    let file = encoding_rs::WINDOWS_1252.encode(&clean()).0.into_owned();
    assert_eq!(csv(&file), [CLEAN[0], "damage: line 3: it is not UTF-8 text [Encoding]"]);
    let options = Options { encoding: "windows-1252".parse().ok(), ..Options::default() };
    assert_eq!(read(&loans(), Format::Csv, options.clone(), &file), CLEAN);
    assert_eq!(read(&loans(), Format::Csv, options, utf16(&clean())), CLEAN);

    let wide = utf16(&clean());
    assert_eq!(csv(&wide[2..]), ["damage: it is not UTF-8 text [Encoding]"]);
    let cut = csv(&wide[..wide.len() - 3]);
    assert_eq!(cut[1], "damage: line 3: it is not UTF-16LE text [Encoding]");
}

#[test]
fn a_number_with_two_meanings_needs_the_rest_of_the_file_or_the_user() {
    let first = |separator: &str, incomes: &[&str], decimal| {
        let rows = incomes.iter().enumerate().map(|(at, it)| format!("{at}|\"{it}\"|0|\n"));
        let file = format!("reference|income|late_payments|job\n{}", String::from_iter(rows));
        let options = Options { decimal, ..Options::default() };
        read(&loans(), Format::Csv, options, file.replace('|', separator)).remove(0)
    };
    assert_eq!(
        first(";", &["52.000", "900"], None),
        "line 2, case \"0\": the column \"income\" has \"52.000\", which is 52 with a decimal point \
         and 52000 with a decimal comma [Decimal]"
    );
    for (separator, incomes, decimal) in [
        ("\t", &["52.000"][..], None),
        (",", &["1,234"], None),
        (";", &["1,234", "0.5", "0,5"], None),
        (";", &["0.5"], Some(DecimalMark::Comma)),
    ] {
        assert!(first(separator, incomes, decimal).ends_with("[Decimal]"), "{incomes:?}");
    }
    for (separator, incomes, decimal, number) in [
        (",", &["1.234"][..], None, "1.234"),
        (";", &["1.234", "0.5"], None, "1.234"),
        (";", &["1.234", "0,5"], None, "1234"),
        (",", &["1,234", "1,234,567"], None, "1234"),
        (";", &["1.234"], Some(DecimalMark::Comma), "1234"),
        (";", &["1.234"], Some(DecimalMark::Point), "1.234"),
    ] {
        assert_eq!(first(separator, incomes, decimal), format!("0: {number} 0 null"));
    }
}

#[test]
fn the_column_decides_what_a_cell_means() {
    let categories = r#""type": "category", "categories":
        ["1", 2, 2.5, "03", "1.10", "a, b", "Ä", "ä", "Straße", "NA", "none", "ab", "AB"]"#;
    let booleans = r#""type": "boolean""#;
    let flags = r#""type": "category", "categories": [false, true]"#;
    for (kind, cell, expected) in [
        (categories, "1", r#""1""#),
        (categories, "02", "2"),
        (categories, "2.0", "2"),
        (categories, "2,5", "2.5"),
        (categories, "3", r#""03""#),
        (categories, "A,  B", r#""a, b""#),
        (categories, "A\u{308}", r#""Ä""#),
        (categories, "STRASSE", r#""Straße""#),
        (categories, "NA", r#""NA""#),
        (categories, "NULL", "null"),
        (categories, "", "null"),
        (categories, "1.1", r#"line 2: the column "x" has no category "1.1""#),
        (categories, "Ab", r#"line 2: the column "x" has "Ab", which can mean "ab" or "AB""#),
        (categories, "None", r#"line 2: the column "x" has "None", which can mean "none" or null"#),
        (booleans, "TRUE", "true"),
        (booleans, "FALSCH", "false"),
        (booleans, "Yes", "true"),
        (booleans, "0.0", "false"),
        (booleans, "nan", "null"),
        (booleans, "2", r#"line 2: the column "x" takes true or false, not "2""#),
        (flags, "True", "true"),
        (flags, "0", "false"),
    ] {
        let card = table(&format!(r#"{{"name": "x", {kind}, "missing": true}}"#));
        let found = read(&card, Format::Csv, Options::default(), format!("id;x\n7;{cell}\n"));
        assert_eq!(found[0].split("; it has").next(), Some(expected), "{cell}");
    }
}

#[test]
fn references_keep_their_spelling_and_are_never_shared() {
    let references = ["007", "7", "1E5", "a-1", "A-1", "20270114000000000000001", " 7 ", ""];
    let rows = String::from_iter(references.map(|reference| format!("{reference},1,0,\n")));
    let mut expected = Vec::from_iter(references[..6].iter().map(|it| format!("{it}: 1 0 null")));
    expected.push(r#"line 8, case "7": line 3 has the same reference"#.to_owned());
    expected.push("line 9: it has no reference".to_owned());
    assert_eq!(csv(format!("{HEADER}\n{rows}")), expected);
}

#[test]
fn the_files_of_a_batch_share_no_reference() {
    let file = source(clean());
    let mut first = Reader::new(&loans(), Options::default()).open(&file, Format::Csv).unwrap();
    assert!(first.by_ref().all(|row| row.unwrap().is_ok()));
    let mut second = first.into_reader().open(&file, Format::Csv).unwrap();
    let refusal = second.next().unwrap().unwrap().unwrap_err();
    assert_eq!(refusal.cause, palisade_inputs::Cause::RepeatedReference { first: 2 });
}

#[test]
fn a_model_with_a_policy_needs_references_unless_the_user_has_none() {
    let file = clean().replace("reference", "Application_ID");
    let with = |column: Option<&str>, references| {
        let reference_column = column.map(str::to_owned);
        let options = Options { reference_column, references, ..Options::default() };
        read(&loans(), Format::Csv, options, &file)
    };
    let bare = CLEAN.map(|case| &case[5..]);
    assert_eq!(
        with(None, References::Expected),
        [
            "damage: the model has a policy, so each case needs a reference, and there is none [References]"
        ]
    );
    assert_eq!(with(Some("application_id"), References::Expected), CLEAN);
    assert_eq!(with(None, References::Absent), bare);
    assert_eq!(with(None, References::Optional), bare);
    assert_eq!(read(&table(COLUMNS), Format::Csv, Options::default(), &file), bare);
    assert!(
        with(Some("id"), References::Optional)[0].contains(r#"no column "id" with references"#)
    );
}

#[test]
fn a_column_that_the_model_reads_is_a_reference_only_if_the_user_says_so() {
    let card = table(r#"{"name": "reference", "type": "number", "missing": false}"#);
    let file = "Reference\n007\n";
    assert_eq!(read(&card, Format::Csv, Options::default(), file), ["7"]);
    let options = Options { reference_column: Some("reference".into()), ..Options::default() };
    assert_eq!(read(&card, Format::Csv, options, file), ["007: 7"]);
}

#[test]
fn extra_columns_can_be_refused_except_those_that_the_card_ignores() {
    let read = |name| {
        let options = Options { extra_columns: ExtraColumns::Refuse, ..Options::default() };
        read(&loans(), Format::Csv, options, format!("{HEADER},{name}\nA-1,52000,4,clerk,x\n"))
    };
    assert_eq!(read("Customer"), [CLEAN[0]]);
    assert_eq!(
        read("note"),
        [r#"damage: line 1: the model does not read the column "note" [ExtraColumns]"#]
    );
}
