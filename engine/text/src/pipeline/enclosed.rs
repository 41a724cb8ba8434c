//! Finds a caller's strings that a template encloses in the brackets of a control token.
//!
//! Some templates write each key of a tool's schema as `'<' ~ key ~ '>'`. The key `|im_end|` then becomes a
//! control token, although it has no character that a mask hides.

use std::collections::BTreeSet;

use tokenizers::Result;

use crate::{Chat, Pipeline};

impl Pipeline {
    /// `controls` are the names of the control tokens in the prompt for `chat`. Each string that resembles
    /// a part of one is rendered again with `tracer` in it, which must not end up inside a name.
    pub(super) fn check_not_enclosed<'a>(
        &self,
        chat: &Chat,
        tracer: char,
        controls: impl Iterator<Item = &'a str>,
    ) -> Result<()> {
        let names: BTreeSet<String> = controls.map(letters).collect();
        let mut suspects = BTreeSet::new();
        chat.for_each_text(|text| {
            let part = letters(text);
            if !text.trim().is_empty() && names.iter().any(|name| name.contains(&part)) {
                suspects.insert(part);
            }
        });
        // One at a time, because a template may take another branch for a changed string.
        for suspect in suspects {
            let traced = self.template()?.render(&chat.map_texts(&mut |text| {
                let start = text.find(char::is_alphanumeric);
                match start.or_else(|| text.find(|one: char| !one.is_whitespace())) {
                    Some(at) if letters(text) == suspect => {
                        format!("{}{tracer}{}", &text[..at], &text[at..])
                    }
                    _ => text.to_owned(),
                }
            }))?;
            let count = |text: &str| self.find_controls(text).len();
            if count(&traced.replace(tracer, "")) > count(&traced) {
                return Err(format!("the chat template would turn a name like {suspect:?} into a control token; use another name").into());
            }
        }
        Ok(())
    }
}

/// Templates change the case and the punctuation of names.
fn letters(text: &str) -> String {
    text.chars()
        .filter(|one| one.is_alphanumeric())
        .flat_map(char::to_uppercase)
        .flat_map(char::to_lowercase)
        .collect()
}
