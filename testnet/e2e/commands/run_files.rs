//! Goal: `palisade run` reads a file as people save it, or says what is wrong with it, and where.
//! Method: `examples/demo/loans.onnx`, which declines four late payments, on this machine.

use std::fs::{self, File};
use std::process::Output;

use palisade_fixtures::cli::list;
use palisade_fixtures::command::{assert_contains, palisade, problem, stdout};
use palisade_fixtures::paths::example;
use serde_json::{Value, json};

const HEADER: &str = "reference,income,late_payments,job\n";
const ROWS: &str = "A-1,52000,4,clerk\nA-2,52000,0,Bäcker\n";
const MIXED: &str =
    "A-1,52000,4,clerk\nA-2,52000,,clerk\nA-3,52000,0,\nA-4,many,0,clerk\nA-1,9,0,nurse\n";

/// Runs a file, which is also the standard input. `arguments` name one of them.
fn run(name: &str, contents: impl AsRef<[u8]>, arguments: &str) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(name);
    fs::write(&file, contents).unwrap();
    let mut command = palisade(dir.path());
    command.args(["run", "--local"]).arg(example("demo/loans.onnx")).args(arguments.split(' '));
    command.stdin(File::open(file).unwrap()).output().unwrap()
}

pub(crate) fn csv_rows(output: &[u8]) -> Vec<csv::StringRecord> {
    csv::Reader::from_reader(output).records().map(Result::unwrap).collect()
}

/// The reference and the answer of each row.
fn decisions(output: &Output) -> Vec<String> {
    csv_rows(&output.stdout).iter().map(|row| format!("{} {}", &row[0], &row[1])).collect()
}

#[test]
fn ordinary_forms_of_a_file_get_the_decisions_of_the_clean_one() {
    let clean = format!("{HEADER}{ROWS}");
    let expected = run("a.csv", &clean, "a.csv --csv");
    assert_eq!(decisions(&expected), ["A-1 declined", "A-2 approved"]);

    let german = b"reference;income;late_payments;job\r\nA-1;52000,00;4;clerk\r\nA-2;52000,00;0;B\xe4cker\r\n";
    let tabs = format!("\u{feff}{}", clean.replace(',', "\t"));
    let utf16 = Vec::from_iter(tabs.encode_utf16().flat_map(u16::to_le_bytes));
    let lines = r#"{"reference": "A-1", "income": 52000, "late_payments": 4, "job": "clerk", "town": "Ulm"}
        {"reference": "A-2", "income": 52000, "late_payments": 0, "job": "Bäcker", "town": "Ulm"}"#;
    let forms: [(&str, Vec<u8>, &str); 9] = [
        ("a.csv", german.into(), "a.csv --encoding windows-1252"),
        ("a.csv", format!("Reference,Income,Late_Payments,Job\n{ROWS}").into(), "a.csv"),
        ("a.csv", format!("{clean},,,\n").into(), "a.csv"),
        ("a.csv", clean.replace("reference", "id").into(), "a.csv --reference-column id"),
        ("a.csv", clean.replace(',', "#").into(), "a.csv --separator #"),
        (
            "a.csv",
            clean.replace(',', ";").replace("52000", "52.000").into(),
            "a.csv --decimal comma",
        ),
        ("a.txt", utf16.clone(), "a.txt"),
        ("piped", utf16, "-"),
        ("a.jsonl", lines.into(), "a.jsonl"),
    ];
    for (name, contents, arguments) in forms {
        let output = run(name, contents, &format!("{arguments} --csv"));
        assert!(output.status.success(), "{arguments}: {output:?}");
        assert_eq!(stdout(&output), stdout(&expected), "{arguments}");
    }
}

#[test]
fn a_file_with_a_fault_gets_no_answer_but_its_place_and_cause() {
    let csv = |rows: &str| format!("{HEADER}{rows}").into_bytes();
    let lines = r#"{"reference": "A-1", "income": 52000, "late_payments": 4, "job": "clerk"}
        {"reference": "A-2", "income": 52000, "late_payments": "none", "job": "clerk"}"#;
    let faults: [(&str, Vec<u8>, &[&str]); 8] = [
        (
            "a.csv",
            csv("A-1,52000,,clerk\nA-2,52000,0,nurse\n"),
            &[r#"a.csv, line 2, case "A-1""#, "late_payments"],
        ),
        ("a.csv", csv(&format!("{ROWS}Total,104000,,\n")), &["a.csv, line 4", "late_payments"]),
        (
            "a.csv",
            csv("A-1,52000,4,\"clerk\nA-2,52000,0,nurse\n"),
            &["a.csv, line 2", "never closed"],
        ),
        (
            "a.csv",
            b"income,late_payments,job,late_payments\n52000,0,clerk,4\n".into(),
            &[r#""late_payments" is there twice"#],
        ),
        (
            "a.csv",
            b"income,late_payments,job\n52000,0,B\xe4cker\n".into(),
            &["--encoding windows-1252"],
        ),
        (
            "a.csv",
            b"income;late_payments;job\n52.000;0;clerk\n".into(),
            &["line 2", "--decimal comma"],
        ),
        ("a.jsonl", lines.into(), &[r#"a.jsonl, line 2, case "A-2""#]),
        ("a.parquet", b"PAR1".into(), &["Python"]),
    ];
    for (name, contents, parts) in faults {
        let output = run(name, contents, &format!("{name} --csv"));
        let found = problem(&output);
        assert_eq!((found.code.as_str(), stdout(&output).as_str()), ("input.refused", ""));
        for part in parts {
            assert_contains(&format!("{} {}", found.detail, found.hint), part);
        }
    }
}

#[test]
fn every_bad_row_is_listed_by_its_line_and_case() {
    let output = run("a.csv", format!("{HEADER}{MIXED}"), "a.csv --quiet");
    let stderr = String::from_utf8_lossy(&output.stderr);
    let listed =
        stderr.lines().filter_map(|line| line.strip_prefix("error: a.csv, ")?.split(':').next());
    let expected = [r#"line 3, case "A-2""#, r#"line 5, case "A-4""#, r#"line 6, case "A-1""#];
    assert_eq!(Vec::from_iter(listed), expected);
    assert_contains(&problem(&output).detail, "3 of 5 rows are refused");
    assert_contains(&problem(&output).hint, "--skip-bad-rows");
    assert_eq!(stdout(&output), "");
}

#[test]
fn skipped_rows_keep_their_place_in_the_output_and_fail_the_command() {
    let file = format!("{HEADER}{MIXED}");
    let output = run("a.csv", &file, "a.csv --skip-bad-rows --csv");
    assert_eq!(output.status.code(), Some(7));
    assert_eq!(decisions(&output), ["A-1 declined", "A-2 ", "A-3 approved", "A-4 ", "A-1 "]);
    assert_contains(&csv_rows(&output.stdout)[3][4], "refused: a.csv, line 5: ");

    let output = run("a.csv", &file, "a.csv --skip-bad-rows --output=json");
    assert_eq!(output.status.code(), Some(7));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let lines = list(&document["results"]).iter().map(|row| row["refused"]["line"].clone());
    assert_eq!(Value::from_iter(lines), json!([null, 3, null, 5, 6]));
    assert_eq!(document["refused_rows"], 3);
}

#[test]
fn a_reference_stays_one_cell_and_keeps_its_digits() {
    let row = |reference| {
        format!(r#"{{"reference":{reference},"income":1,"late_payments":0,"job":null}}"#)
    };
    let file = ["\"A;=1+1;\"", "20270000000000000000001"].map(row).join("\n");
    let printed = stdout(&run("a.jsonl", file, "a.jsonl --csv"));
    assert_contains(&printed, "\n\"A;=1+1;\",");
    assert_contains(&printed, "\n\"20270000000000000000001\",");
}

/// The input is longer than what is kept in memory, and the output longer than what is printed at once.
#[test]
fn more_rows_than_a_job_has_are_answered_in_their_order() {
    let note = "x".repeat(250);
    let rows = (0..17_000).map(|row| format!("{row},52000,{},clerk,{note}\n", row % 2 * 4));
    let file = HEADER.replace('\n', ",note\n") + &rows.collect::<String>();
    let output = run("piped", file, "- --output=json");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(list(&document["results"]).len(), 17_000);
    for (row, result) in list(&document["results"]).iter().enumerate() {
        assert_eq!(result["reference"], row.to_string());
        assert_eq!(result["response"]["decision"]["band"], ["approved", "declined"][row % 2]);
    }
}

#[test]
fn a_warning_is_printed_once_and_is_in_the_row_of_each_proof_that_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let long = "red apples ".repeat(200);
    let file = format!("reference,text\nP-1,red apples\nP-2,{long}\nP-3,{long}\n");
    fs::write(dir.path().join("a.csv"), file).unwrap();
    let mut command = palisade(dir.path());
    command.args(["run", "--local"]).arg(example("demo/tiny-classifier"));
    let output = command.args(["a.csv", "--truncate", "--csv", "--quiet"]).output().unwrap();
    let rows = csv_rows(&output.stdout);
    assert_eq!(
        Vec::from_iter(rows.iter().map(|row| &row[7])),
        ["", "shortened_input", "shortened_input"]
    );
    let warning =
        "warning: the proofs of P-2 and 1 more are inconclusive. The model did not get all";
    assert_eq!(String::from_utf8_lossy(&output.stderr).matches(warning).count(), 1, "{output:?}");
}
