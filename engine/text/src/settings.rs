//! [`TextSettings`]: what a model's configuration files add to its `tokenizer.json`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Its JSON form is part of the root of every imported text model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextSettings {
    /// Whether a text is converted to lower case before the tokenizer sees it.
    pub lowercase: bool,
    /// Put before each text, such as `query: `. It comes from sentence-transformers.
    pub default_prompt: String,
    /// The variables of the template that name tokens, such as `bos_token`.
    pub special_tokens: BTreeMap<String, String>,
    /// Added tokens that are control tokens even if `tokenizer.json` does not mark them as special.
    pub control_tokens: BTreeSet<String>,
    /// In Jinja.
    pub chat_template: Option<String>,
}
