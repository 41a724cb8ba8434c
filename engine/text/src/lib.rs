//! Turns texts and chats into tokens inside a job, with the ids that Hugging Face's libraries give.
//!
//! ```
//! use palisade_text::{Meter, RequestText, Text, TextFiles, TokenLimit};
//!
//! // A small tokenizer: the ids 0 to 255 are bytes, 256 is `hello`, and 257 is a control token.
//! let image = TextFiles::of_bytes(&["hello"], &["<end>"], None).compile().unwrap();
//! let tokenizer = Text::open(&image).unwrap();
//!
//! let text = RequestText { pointer: "/text", text: "hello<end>" };
//! let limit = TokenLimit { tokens_max: 512, truncate: None, second_tokens: None };
//! let mut meter = Meter::new(10_000_000, 1 << 20);
//! let row = tokenizer.encode(text, None, limit, &mut meter).unwrap();
//! // A caller cannot write a control token, so `<end>` stays five characters.
//! assert_eq!(row.ids, [256, 60, 101, 110, 100, 62]);
//! ```
//!
//! ```text
//! import   TextFiles::to_head   tokenizer.json, settings and template begin the model's file
//! loader   TextFiles::compile   checks them, and writes flat tables: the image
//! runner   Text::open           request -> template -> tokenizer -> truncation -> Row
//! ```
//! Each character carries its *origin*: its place in the request, or the fact that the model's own files
//! wrote it. Only the model's own characters can spell a control token, and a character of the request
//! that reaches no token is reported as unread.
//!
//! Invariant: results, errors and fuel depend only on the files and the request, both of which may be
//! hostile. A [`Meter`] counts all work and memory, recursion is bounded, and no call leaves state behind.
//! `docs/design/engine.md` says why no library does this work.
#![forbid(unsafe_code)]

mod call_syntax;
mod conformance;
mod files;
pub mod fuzz;
mod image;
mod meter;
mod origin;
mod prices;
mod row;
mod template;
mod text;
mod tokenizer;
mod vocabulary;

pub use self::call_syntax::CallSyntax;
pub use self::conformance::conformance_lines;
pub use self::files::{
    HEAD_BYTES_MAX, HEAD_PREFIX_BYTES, TextFiles, TextSettings, UnsupportedFiles, head_bytes,
};
pub use self::meter::Meter;
pub use self::row::{RequestText, Span, TokenLimit, TokenRow};
pub use self::template::TEMPLATE_BYTES_MAX;
pub use self::text::Text;
pub use self::vocabulary::{TOKEN_BYTES_MAX, TOKENS_MAX, Vocabulary};

/// The stack that is enough for any tokenizer, template and request.
pub const STACK_BYTES: usize = 2 << 20;

/// A length or position. The limits of files and buffers keep all of them far below 2³².
#[inline]
fn narrow(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
