//! Turns files, frames and JSON into checked requests, for every entrance.
//!
//! The model's card names its columns and categories, so it tells which line is the header, what
//! separates the cells, and what a spelling means. Whatever has exactly one meaning is read, and
//! everything else is refused with a [`Cause`] and the [`Setting`] that settles it.
//!
//! A [`Reader`] serves one batch, such as one command or one call, in which no reference may repeat.
//!
//! ```
//! use palisade_inputs::{Format, Options, Reader, Source};
//! # fn check(card: &palisade_requests::Card) -> Result<(), palisade_inputs::Damage> {
//! let source = Source::File("applications.csv".into());
//! for row in Reader::new(card, Options::default()).open(&source, Format::Csv)? {
//!     match row? {
//!         Ok(case) => println!("line {} is {:?}", case.line, case.reference),
//!         Err(refusal) => println!("{refusal}"),
//!     }
//! }
//! # Ok(()) }
//! ```
//! A row that arrives by itself, as at the gateway, or in a [`Frame`], goes through [`Reader::row`].
//!
//! A file becomes records in `delimited`, `workbook` or `json`. `header` finds the record that names
//! the columns, `layout` matches its names with the card, and `values` reads the cells. Whether the
//! model takes a value is decided by `palisade-requests`, as it is inside the job.
#![forbid(unsafe_code)]

mod cases;
mod delimited;
mod error;
mod frame;
mod header;
mod json;
mod layout;
mod numbers;
mod options;
mod reader;
mod record;
mod references;
mod rows;
mod shared_file;
mod source;
mod spelling;
mod values;
mod workbook;

pub use self::cases::{Case, Cases, Input};
pub use self::error::{Cause, Damage, Refusal, Setting};
pub use self::frame::{Frame, FrameColumn};
pub use self::json::NamedValues;
pub use self::options::{DecimalMark, Encoding, ExtraColumns, Options, References, Separator};
pub use self::reader::Reader;
pub use self::source::{Format, Source};
