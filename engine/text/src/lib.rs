//! Turns text and chats into tokens and back, as Hugging Face's `transformers` does.
//!
//! ```text
//! Tokenizer --- pipes ---> worker (a child process with limits)
//!                            '- Pipeline -> template: Jinja, with the behaviour of Python
//!                                        -> controls: keeps a caller's text from making control tokens
//!                                        -> row:      pairs, truncation and offsets for encoders
//!                                        -> split:    checks the tokens of a proof
//! ```
//! Invariants: a model's tokenizer and template are untrusted programs. A [`Tokenizer`] runs them only in
//! its child process, whose failure is the error of one call. A caller's text never adds a control token.
//!
//! A program that uses a [`Tokenizer`] must call [`worker_main`] when its first argument is [`WORKER_MODE`].
#![forbid(unsafe_code)]

mod call_syntax;
mod chat;
mod pipeline;
mod settings;
mod template;
mod tokenizer;
mod wire;
mod worker;

pub use call_syntax::CallSyntax;
pub use chat::{Chat, Function, FunctionCall, Message, Role, Tool, ToolCall};
pub use pipeline::{Pipeline, Row, RowLimit, ShownToken, Side, Span};
pub use settings::TextSettings;
pub use tokenizer::{Tokenizer, WorkerOptions};
pub use worker::{WORKER_MODE, worker_main};
