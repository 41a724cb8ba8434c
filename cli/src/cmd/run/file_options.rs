//! The options that say how a file is read, and the advice that names them.

use palisade_inputs::{
    DecimalMark, Encoding, ExtraColumns, Options, References, Separator, Setting,
};

#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Files")]
pub(super) struct FileOptions {
    /// The column that has each row's reference, such as application_id; by default the one named reference.
    #[arg(long, value_name = "NAME", conflicts_with = "reference")]
    reference_column: Option<String>,
    /// The rows have no references. A model with a policy needs this then, because such decisions fail an audit,
    /// and are paid for again if you repeat the command.
    #[arg(long, conflicts_with_all = ["reference", "reference_column"])]
    no_references: bool,
    /// Decide the good rows although others are refused. The output has both, and the exit code is 7.
    #[arg(long)]
    pub(super) skip_bad_rows: bool,
    /// The code page of a file that is not UTF-8 or UTF-16, such as windows-1252.
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<Encoding>,
    /// The decimal mark, for a file whose numbers do not show it.
    #[arg(long, value_name = "point|comma")]
    decimal: Option<DecimalMark>,
    /// What separates the cells, if it is not a comma, a semicolon, a tab or |.
    #[arg(long, value_name = "CHARACTER", hide_short_help = true)]
    separator: Option<Separator>,
    /// The sheet of an .xlsx file; by default the only one that has the model's columns.
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    sheet: Option<String>,
    /// What happens to columns that the model does not read. They are never sent.
    #[arg(long, value_name = "ACTION", default_value = "ignore", hide_short_help = true)]
    extra_columns: ExtraColumnAction,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum ExtraColumnAction {
    Ignore,
    Refuse,
}

impl FileOptions {
    pub(super) const fn names_a_column(&self) -> bool {
        self.reference_column.is_some()
    }

    /// `references` holds unless the user says that there are none.
    pub(super) fn for_reader(
        &self,
        references: References,
        text_column: Option<String>,
    ) -> Options {
        Options {
            encoding: self.encoding,
            decimal: self.decimal,
            separator: self.separator,
            sheet: self.sheet.clone(),
            reference_column: self.reference_column.clone(),
            references: if self.no_references { References::Absent } else { references },
            text_column,
            extra_columns: match self.extra_columns {
                ExtraColumnAction::Ignore => ExtraColumns::Ignore,
                ExtraColumnAction::Refuse => ExtraColumns::Refuse,
            },
        }
    }
}

pub(super) const fn advice(setting: Setting) -> &'static str {
    match setting {
        Setting::Encoding => {
            "Save it as UTF-8, or name its code page. That of Excel in western Europe and the Americas is \
             --encoding windows-1252."
        }
        Setting::Decimal => {
            "Say which decimal mark the file has: --decimal point or --decimal comma."
        }
        Setting::Separator => {
            "Check the names of the columns with palisade model show MODEL, or give --separator CHARACTER."
        }
        Setting::Sheet => "Name the sheet: --sheet NAME",
        Setting::References => {
            "Name the column that has the case numbers: --reference-column NAME. If there is none, add \
             --no-references."
        }
        Setting::TextColumn => "Name the column that has the texts: --column NAME",
        Setting::ExtraColumns => "Remove the column, or leave out --extra-columns.",
    }
}
