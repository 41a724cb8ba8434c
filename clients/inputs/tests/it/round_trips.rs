//! Random tables, written in random dialects by other libraries, and read back.

use palisade_inputs::{DecimalMark, Format, Options};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};
use unicode_normalization::UnicodeNormalization as _;

use crate::{read, table, utf16};

const COLUMNS: &str = r#"
    {"name": "net_income", "type": "number", "missing": true},
    {"name": "Größe", "type": "number", "missing": false},
    {"name": "owner", "type": "boolean", "missing": true},
    {"name": "job", "type": "category", "missing": true,
        "categories": ["clerk", "Bäcker", "a, \"b\"; c", "护士", "07", 3]}"#;
const NAMES: [&str; 6] = ["reference", "net_income", "Größe", "owner", "job", "note"];
const NOTE: usize = 5;

/// The values in the order of `NAMES`.
type Row = [Value; 6];

#[derive(Clone, Debug)]
struct Dialect {
    order: Vec<usize>,
    respell: fn(&str) -> String,
    title: &'static [&'static str],
    has_blank_rows: bool,
    line_end: &'static str,
    encode: fn(&str) -> Vec<u8>,
    separator: u8,
    quotes: csv::QuoteStyle,
    decimal: DecimalMark,
    has_thousands: bool,
    gap: &'static str,
    booleans: [&'static str; 2],
}

fn rows() -> impl Strategy<Value = Vec<Row>> {
    let number = || {
        (-9_999_999..9_999_999, select(&[1.0, 10.0, 1e3, 1e6][..])).prop_map(|(digits, scale)| {
            let number = f64::from(digits) / scale;
            number.to_string().parse::<Value>().unwrap()
        })
    };
    let or_gap = |value: BoxedStrategy<Value>| prop_oneof![4 => value, 1 => Just(Value::Null)];
    let jobs = json!(["clerk", "Bäcker", "a, \"b\"; c", "护士", "07", 3]);
    let row = (
        "(00|1E|Ä-|2027000000000000000000|a,\"b)",
        or_gap(number().boxed()),
        number(),
        or_gap(any::<bool>().prop_map(Value::from).boxed()),
        or_gap(select(jobs.as_array().unwrap().clone()).boxed()),
        "[a-cé ,;|\t\n\"'={}\\\\]{0,12}",
    );
    prop::collection::vec(row, 1..8).prop_map(|rows| {
        let row = |(at, (prefix, income, size, owner, job, note))| {
            [json!(format!("{prefix}{at}")), income, size, owner, job, json!(note)]
        };
        rows.into_iter().enumerate().map(row).collect()
    })
}

fn dialects() -> impl Strategy<Value = Dialect> {
    let spellings: Vec<fn(&str) -> String> =
        vec![str::to_owned, str::to_uppercase, |it| it.nfd().collect(), |it| format!(" {it} ")];
    let encodings: Vec<fn(&str) -> Vec<u8>> =
        vec![|it| it.into(), |it| format!("\u{feff}{it}").into(), utf16];
    (
        Just(Vec::from_iter(0..NAMES.len())).prop_shuffle(),
        select(spellings),
        select(vec![&[][..], &["Loans, March; 2027"], &["# exported", "", "job"]]),
        any::<bool>(),
        select(&["\n", "\r\n", "\r"][..]),
        select(encodings),
        select(&b",;\t|"[..]),
        select(vec![csv::QuoteStyle::Necessary, csv::QuoteStyle::Always]),
        select(vec![DecimalMark::Point, DecimalMark::Comma]),
        any::<bool>(),
        select(&["", "NA", "NULL", "nan"][..]),
        select(vec![["false", "true"], ["0", "1"], ["FALSCH", "WAHR"], ["No", "Yes"]]),
    )
        .prop_map(|it| Dialect {
            order: it.0,
            respell: it.1,
            title: it.2,
            has_blank_rows: it.3,
            line_end: it.4,
            encode: it.5,
            separator: it.6,
            quotes: it.7,
            decimal: it.8,
            has_thousands: it.9,
            gap: it.10,
            booleans: it.11,
        })
}

impl Dialect {
    /// With its title, header and blank rows. `None` is a blank cell.
    fn grid(&self, rows: &[Row]) -> Vec<Vec<Option<Value>>> {
        let mut grid = Vec::from_iter(self.title.iter().map(|line| vec![Some(json!(line))]));
        grid.push(self.order.iter().map(|at| Some(json!((self.respell)(NAMES[*at])))).collect());
        for row in rows {
            grid.push(self.order.iter().map(|at| Some(self.value(row, *at))).collect());
            grid.extend(self.has_blank_rows.then(|| vec![None; NAMES.len()]));
        }
        grid
    }

    fn value(&self, row: &Row, at: usize) -> Value {
        match &row[at] {
            Value::String(job) if NAMES[at] == "job" => json!((self.respell)(job)),
            value => value.clone(),
        }
    }

    fn cell(&self, value: Option<&Value>) -> String {
        match value {
            None => String::new(),
            Some(Value::Null) => self.gap.to_owned(),
            Some(Value::Bool(truth)) => self.booleans[usize::from(*truth)].to_owned(),
            Some(Value::String(text)) => text.clone(),
            Some(number) => self.number(&number.as_f64().unwrap().to_string()),
        }
    }

    fn number(&self, plain: &str) -> String {
        let [decimal, thousands] =
            if self.decimal == DecimalMark::Point { [".", ","] } else { [",", "."] };
        let mut text = plain.replace('.', decimal);
        let first_digit = usize::from(plain.starts_with('-'));
        let mut end = plain.find('.').unwrap_or(plain.len());
        while self.has_thousands && end > first_digit + 3 {
            end -= 3;
            text.insert_str(end, thousands);
        }
        text
    }

    fn csv(&self, rows: &[Row]) -> Vec<u8> {
        let mut builder = csv::WriterBuilder::new();
        builder.flexible(true).delimiter(self.separator).quote_style(self.quotes);
        let mut writer = builder.from_writer(Vec::new());
        for cells in self.grid(rows) {
            writer.write_record(cells.iter().map(|cell| self.cell(cell.as_ref()))).unwrap();
        }
        let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        (self.encode)(&text.replace('\n', self.line_end))
    }

    fn xlsx(&self, rows: &[Row]) -> Vec<u8> {
        let mut workbook = rust_xlsxwriter::Workbook::new();
        let sheet = workbook.add_worksheet();
        for (row, cells) in (0..).zip(self.grid(rows)) {
            for (column, cell) in (0..).zip(cells) {
                match cell {
                    Some(Value::Bool(truth)) => sheet.write(row, column, truth),
                    Some(Value::Number(number)) => sheet.write(row, column, number.as_f64()),
                    other => sheet.write(row, column, self.cell(other.as_ref())),
                }
                .unwrap();
            }
        }
        workbook.save_to_buffer().unwrap()
    }

    fn objects(&self, rows: &[Row]) -> Vec<String> {
        let gap = if self.has_blank_rows { self.line_end } else { "" };
        let object = |row: &Row| {
            let member = |at: &usize| {
                format!("{gap}{}:{}", json!((self.respell)(NAMES[*at])), self.value(row, *at))
            };
            format!("{{{}}}", Vec::from_iter(self.order.iter().map(member)).join(","))
        };
        rows.iter().map(object).collect()
    }
}

fn expected(rows: &[Row]) -> Vec<String> {
    let line = |row: &Row| {
        let values = Vec::from_iter(row[1..NOTE].iter().map(Value::to_string));
        format!("{}: {}", row[0].as_str().unwrap(), values.join(" "))
    };
    rows.iter().map(line).collect()
}

fn config(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

proptest! {
    #![proptest_config(config(400))]

    #[test]
    fn csv_is_read_back(rows in rows(), dialect in dialects()) {
        let file = dialect.csv(&rows);
        let options = Options { decimal: Some(dialect.decimal), ..Options::default() };
        prop_assert_eq!(read(&table(COLUMNS), Format::Csv, options, &file), expected(&rows));
    }

    #[test]
    fn csv_without_options_is_right_or_asks_for_the_mark(rows in rows(), dialect in dialects()) {
        // No common program writes `1.234` for a thousand between commas.
        prop_assume!(dialect.separator != b',' || dialect.decimal == DecimalMark::Point);
        let found = read(&table(COLUMNS), Format::Csv, Options::default(), dialect.csv(&rows));
        prop_assert_eq!(found.len(), rows.len());
        for (found, expected) in found.iter().zip(expected(&rows)) {
            prop_assert!(*found == expected || found.ends_with("[Decimal]"), "{}", found);
        }
    }

    #[test]
    fn json_is_read_back(rows in rows(), dialect in dialects()) {
        let objects = dialect.objects(&rows);
        for text in [objects.join(dialect.line_end), format!("[{}]", objects.join(","))] {
            let file = (dialect.encode)(&text);
            let found = read(&table(COLUMNS), Format::Json, Options::default(), file);
            prop_assert_eq!(found, expected(&rows));
        }
    }

    #[test]
    fn a_cut_damages_a_list_and_changes_no_earlier_row(
        rows in rows(),
        dialect in dialects(),
        end in any::<prop::sample::Index>(),
    ) {
        let list = (dialect.encode)(&format!("[{}]", dialect.objects(&rows).join(",")));
        let found = read(&table(COLUMNS), Format::Json, Options::default(), &list[..end.index(list.len())]);
        prop_assert!(found.last().unwrap().starts_with("damage"), "{:?}", found);

        let file = dialect.csv(&rows);
        let options = Options { decimal: Some(dialect.decimal), ..Options::default() };
        let found = read(&table(COLUMNS), Format::Csv, options, &file[..end.index(file.len())]);
        prop_assert_eq!(&found[..found.len() - 1], &expected(&rows)[..found.len() - 1]);
    }
}

proptest! {
    #![proptest_config(config(40))]

    #[test]
    fn xlsx_is_read_back(rows in rows(), dialect in dialects()) {
        let found = read(&table(COLUMNS), Format::Xlsx, Options::default(), dialect.xlsx(&rows));
        prop_assert_eq!(found, expected(&rows));
    }
}
