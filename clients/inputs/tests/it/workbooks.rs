use std::io::{Cursor, Write as _};

use palisade_inputs::{Format, Options};
use rust_xlsxwriter::{Format as Style, Formula, Workbook, Worksheet};
use zip::write::SimpleFileOptions;

use crate::{CLEAN, loans, read};

/// The clean cases, below a title and beside an empty column.
fn sheet(name: &str) -> Worksheet {
    let mut sheet = Worksheet::new();
    sheet.set_name(name).unwrap().write(0, 1, "Loans").unwrap();
    sheet.write_row(2, 1, ["Reference", "income", "late_payments", "job"]).unwrap();
    sheet.write_column(3, 1, ["A-1", "A-2"]).unwrap();
    sheet.write_column(3, 2, [52000.0, 61000.5]).unwrap();
    sheet.write(3, 3, 4).unwrap().write(4, 3, "0").unwrap();
    sheet.write_column(3, 4, ["clerk", "Bäcker"]).unwrap();
    sheet
}

fn save(sheets: impl IntoIterator<Item = Worksheet>) -> Vec<u8> {
    let mut workbook = Workbook::new();
    sheets.into_iter().for_each(|sheet| workbook.push_worksheet(sheet));
    workbook.save_to_buffer().unwrap()
}

fn xlsx(file: &[u8], sheet: Option<&str>) -> Vec<String> {
    let options = Options { sheet: sheet.map(str::to_owned), ..Options::default() };
    read(&loans(), Format::Xlsx, options, file)
}

/// The first case, after a change to the sheet.
fn first(change: impl FnOnce(&mut Worksheet)) -> String {
    let mut sheet = sheet("March");
    change(&mut sheet);
    xlsx(&save([sheet]), None).remove(0)
}

#[test]
fn the_visible_sheet_with_the_columns_is_read() {
    let mut notes = Worksheet::new();
    notes.write(0, 0, "Read me").unwrap();
    let mut hidden = sheet("Old");
    hidden.set_hidden(true).write(3, 2, 1).unwrap();
    let file = save([notes, hidden, sheet("March")]);
    assert_eq!(xlsx(&file, None), CLEAN);
    assert_eq!(read(&loans(), Format::Csv, Options::default(), &file), CLEAN);
    assert_eq!(xlsx(&file, Some("old"))[0], r#"A-1: 1 4 "clerk""#);
    assert_eq!(
        xlsx(&file, Some("May")),
        [r#"damage: it has no sheet "May", only "Sheet1", "Old", "March" [Sheet]"#]
    );
    assert_eq!(
        xlsx(&save([sheet("March"), sheet("April")]), None),
        [r#"damage: several sheets have the model's columns: "March", "April" [Sheet]"#]
    );
}

#[test]
fn a_number_is_a_reference_only_as_the_user_sees_it() {
    let reference = |number: f64, code: &str| {
        first(|sheet| {
            sheet.write_with_format(3, 1, number, &Style::new().set_num_format(code)).unwrap();
        })
    };
    assert_eq!(reference(123.0, "General"), CLEAN[0].replace("A-1", "123"));
    assert_eq!(reference(123.0, "00000"), CLEAN[0].replace("A-1", "00123"));
    for (number, code) in [(2.027e22, "0"), (2027.1, "General"), (123.0, "\"A-\"000")] {
        assert!(reference(number, code).contains("which the spreadsheet may have changed"));
    }
    assert_eq!(
        reference(46_692.0, "yyyy-mm"),
        "line 4: its reference is a date or a time, and must be a text"
    );
}

#[test]
fn a_formula_counts_only_with_its_result() {
    let job = |result: &str| {
        first(|sheet| {
            sheet.write_formula(3, 4, Formula::new("=Z1").set_result(result)).unwrap();
        })
    };
    assert_eq!(job("clerk"), CLEAN[0]);
    assert_eq!(job("#N/A"), r#"line 4, case "A-1": the column "job" has the error #N/A"#);
    let placeholder = first(|sheet| {
        sheet.write_formula(3, 3, "=2+2").unwrap();
    });
    assert!(placeholder.contains(r#""late_payments" has a formula without a result"#));
    let none = first(|sheet| {
        sheet.set_formula_result_default("").write_formula(3, 4, "=Z1").unwrap();
    });
    assert!(none.contains(r#""job" has a formula without a result"#), "{none}");
}

#[test]
fn a_workbook_that_is_cut_off_or_unpacks_to_too_much_is_damaged() {
    let file = save([sheet("March")]);
    assert!(xlsx(&file[..file.len() / 2], None)[0].contains("is damaged or cut off"));

    let mut archive = zip::ZipWriter::new_append(Cursor::new(file)).unwrap();
    archive.start_file("xl/worksheets/sheet2.xml", SimpleFileOptions::default()).unwrap();
    archive.write_all(&vec![b'a'; 17 << 20]).unwrap();
    assert_eq!(
        xlsx(&archive.finish().unwrap().into_inner(), None),
        ["damage: one of its cells has more than 16 MiB when unpacked; save the sheet as .csv"]
    );
}

#[test]
fn a_long_sheet_is_read_to_its_last_row() {
    let mut sheet = sheet("March");
    for row in 5..5_000 {
        sheet.write_row(row, 1, [row, 1, 0]).unwrap();
    }
    let expected = (5..5_000).map(|row| format!("{row}: 1 0 null"));
    assert_eq!(xlsx(&save([sheet]), None)[2..], Vec::from_iter(expected));
}
