//! [`CallSyntax`]: how a model writes tool calls.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The calls of one answer are `start call (separator call)* end`, and each call is
/// `before_name NAME before_arguments ARGUMENTS after_arguments`, with the arguments in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallSyntax {
    pub start: String,
    /// Empty unless the whole call is a JSON object.
    pub before_name: String,
    pub before_arguments: String,
    pub after_arguments: String,
    /// `None` if the template takes only one call in a message.
    pub separator: Option<String>,
    pub end: String,
    /// The control tokens that the other members name.
    pub tokens: BTreeMap<u32, String>,
}

impl CallSyntax {
    /// The syntax of Nous Research's Hermes models, which many others have adopted.
    #[must_use]
    pub fn hermes() -> Self {
        Self {
            start: "<tool_call>\n".to_owned(),
            before_name: r#"{"name": ""#.to_owned(),
            before_arguments: r#"", "arguments": "#.to_owned(),
            after_arguments: "}".to_owned(),
            separator: Some("\n</tool_call>\n<tool_call>\n".to_owned()),
            end: "\n</tool_call>".to_owned(),
            tokens: BTreeMap::new(),
        }
    }

    /// What announces calls in the middle of a text. If it is empty, they can only begin an answer.
    #[must_use]
    pub fn marker(&self) -> &str {
        self.start.trim_end().trim_end_matches('[').trim()
    }

    /// The text of calls, each given as its name and arguments.
    #[must_use]
    pub fn write(&self, calls: &[(&str, impl AsRef<str>)]) -> String {
        let calls = calls.iter().map(|(name, arguments)| {
            [
                &self.before_name,
                *name,
                &self.before_arguments,
                arguments.as_ref(),
                &self.after_arguments,
            ]
            .concat()
        });
        let calls = Vec::from_iter(calls).join(self.separator.as_deref().unwrap_or_default());
        format!("{}{calls}{}", self.start, self.end)
    }
}
