//! [`DecodeError`]: why a value does not fit its type. `serde_json` has these causes only as words.

#[derive(Debug, thiserror::Error)]
pub(super) enum DecodeError {
    #[error("unknown field {0}")]
    UnknownField(String),
    #[error("missing field {0}")]
    MissingField(&'static str),
    #[error("{0}")]
    Other(String),
}

impl serde::de::Error for DecodeError {
    fn custom<T: std::fmt::Display>(why: T) -> Self {
        Self::Other(why.to_string())
    }

    fn unknown_field(name: &str, _: &'static [&'static str]) -> Self {
        Self::UnknownField(name.to_owned())
    }

    fn missing_field(name: &'static str) -> Self {
        Self::MissingField(name)
    }
}

impl From<serde_json::Error> for DecodeError {
    /// Leaves out the position, which counts from the value and not from the body.
    fn from(error: serde_json::Error) -> Self {
        let position = format!(" at line {} column {}", error.line(), error.column());
        Self::Other(error.to_string().trim_end_matches(&position).to_owned())
    }
}
