//! What a client asks a model, and what validators answer.
//!
//! Everything between the text that a person wrote and the answer that a person reads happens inside the
//! job. So a [`Request`] has all that can influence its [`Response`], and a verifier only shows the two.
//! A model's [`Card`] says which requests it takes.
//!
//! ```
//! use palisade_requests::{Request, RequestBody};
//!
//! let text = "You are right.".to_owned();
//! let request = Request::from(RequestBody::Embedding { text, truncate: None });
//! let line = br#"{"task":"embedding","text":"You are right.","truncate":null,"reference":null}"#;
//! assert_eq!(request.to_bytes(), line);
//! // The same request without its null members is another encoding, and is refused.
//! assert!(Request::from_bytes(br#"{"task":"embedding","text":"You are right."}"#).is_err());
//! ```
//! Request and response are each one line of JSON. If that has the member `tensors`, a line feed and their elements follow.
//!
//! Invariant: a request has exactly one encoding, and validators refuse any other. No member can be
//! unknown, repeated or missing, and a number is written as the model gets it.
#![forbid(unsafe_code)]

mod card;
mod chat;
mod check;
mod coded_row;
pub mod cost;
mod encoding;
mod error;
mod json;
mod policy;
mod range;
mod request;
mod response;
mod row;
mod table;
#[cfg(test)]
mod tests;

pub use palisade_primitives::tensor::{Dtype, Tensor};

pub use self::card::*;
pub use self::chat::*;
pub use self::check::*;
pub use self::coded_row::{CodedRow, RowReader};
pub use self::encoding::{DecodeError, JSON_BYTES_MAX};
pub use self::error::RequestError;
pub use self::json::{Json, unique_keys};
pub use self::policy::*;
pub use self::range::Range;
pub use self::request::*;
pub use self::response::*;
pub use self::row::Row;
pub use self::table::*;
