//! Reads what the configuration files of a source say about its text, in the order of `transformers`.

use std::collections::{BTreeMap, BTreeSet};

use palisade_api::{Problem, printable};
use palisade_requests::Task;
use palisade_sdk::Result;
use palisade_text::{TEMPLATE_BYTES_MAX, TextSettings};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use super::json::VOCABULARY_MEMORY_MAX;
use super::tokenizer::special_tokens;
use super::{ImportSource, modules, unsupported};

const TOKENIZER_CONFIG: &str = "tokenizer_config.json";
const TOKEN_MAP: &str = "special_tokens_map.json";

/// `config_sentence_transformers.json`.
#[derive(Default, Deserialize)]
struct Prompts {
    prompts: Option<BTreeMap<String, Option<String>>>,
    default_prompt_name: Option<String>,
}

/// The parts of `tokenizer.json` that number the tokens. They are parsed once their size is checked.
#[derive(Deserialize)]
struct Numbering<'a> {
    #[serde(borrow)]
    added_tokens: Option<&'a RawValue>,
    #[serde(borrow)]
    model: Pieces<'a>,
}

#[derive(Deserialize)]
struct Pieces<'a> {
    #[serde(borrow)]
    vocab: &'a RawValue,
}

#[derive(Deserialize)]
struct AddedToken {
    id: u32,
    content: String,
}

/// All settings but `lowercase`, which belongs to the modules of sentence-transformers.
pub(super) fn settings(
    source: &ImportSource,
    task: Task,
    tokenizer: &[u8],
) -> Result<TextSettings> {
    if task != Task::Generation {
        return Ok(TextSettings {
            default_prompt: default_prompt(source)?,
            ..TextSettings::default()
        });
    }
    let config = source.json(TOKENIZER_CONFIG)?;
    let listed = one_or_many(&config["chat_control_tokens"]).iter().filter_map(content);
    let tokens = token_ids(tokenizer)?;
    let ends = ends_among(source, &tokens)?;
    let ends = tokens.iter().filter(|(_, id)| ends.binary_search(id).is_ok());
    Ok(TextSettings {
        special_tokens: special_tokens(source, |text| tokens.contains_key(text))?,
        control_tokens: listed.chain(ends.map(|(name, _)| name.clone())).collect(),
        chat_template: chat_template(source, &config)?,
        ..TextSettings::default()
    })
}

/// What sentence-transformers puts before a text if its caller names no prompt.
pub(super) fn default_prompt(source: &ImportSource) -> Result<String> {
    let file: Prompts = source.parse(modules::GENERAL)?.unwrap_or_default();
    let Some(name) = file.default_prompt_name else {
        return Ok(String::new());
    };
    let prompt = file.prompts.unwrap_or_default().remove(&name).map(Option::unwrap_or_default);
    prompt.ok_or_else(|| {
        unsupported(format!("default_prompt_name {name:?} is not among the prompts"))
    })
}

/// Every token that some file names as the end of an answer, in ascending order. Fine-tuned models often
/// name theirs in only one of the files.
pub(super) fn end_tokens(source: &ImportSource, tokenizer: &[u8]) -> Result<Vec<u32>> {
    ends_among(source, &token_ids(tokenizer)?)
}

fn ends_among(source: &ImportSource, tokens: &BTreeMap<String, u32>) -> Result<Vec<u32>> {
    let mut ids = BTreeSet::new();
    let mut names = BTreeSet::new();
    for file in ["generation_config.json", "config.json", "genai_config.json"] {
        let file = source.json(file)?;
        for section in [&file, &file["text_config"], &file["model"]] {
            let listed = one_or_many(&section["eos_token_id"]).iter();
            ids.extend(listed.filter_map(|id| u32::try_from(id.as_u64()?).ok()));
        }
    }
    for file in [TOKENIZER_CONFIG, TOKEN_MAP] {
        let file = source.json(file)?;
        names.extend(["eos_token", "eot_token"].iter().filter_map(|key| content(&file[key])));
    }
    ids.extend(names.iter().filter_map(|name| tokens.get(name)));
    Ok(ids.into_iter().collect())
}

fn chat_template(source: &ImportSource, config: &Value) -> Result<Option<String>> {
    let template = if let Some(file) = source.read("chat_template.jinja")? {
        Some(String::from_utf8(file).map_err(|_| unsupported("chat_template.jinja is not UTF-8"))?)
    } else {
        let entry = &config["chat_template"];
        let listed = one_or_many(entry).iter().find(|one| one["name"] == "default");
        let default = listed.map_or(&entry["default"], |one| &one["template"]);
        entry.as_str().or(default.as_str()).map(str::to_owned)
    };
    if template.as_ref().is_some_and(|template| template.len() > TEMPLATE_BYTES_MAX) {
        return Err(unsupported(format!(
            "the chat template has more than {TEMPLATE_BYTES_MAX} bytes"
        )));
    }
    Ok(template)
}

fn token_ids(tokenizer: &[u8]) -> Result<BTreeMap<String, u32>> {
    let file: Numbering = serde_json::from_slice(tokenizer).map_err(malformed_tokenizer)?;
    let mut ids: BTreeMap<String, u32> = if file.model.vocab.get().starts_with('[') {
        let scored: Vec<(String, IgnoredAny)> = parse_tokens(file.model.vocab)?;
        scored.into_iter().map(|(token, _)| token).zip(0..).collect()
    } else {
        parse_tokens(file.model.vocab)?
    };
    let added: Option<Vec<AddedToken>> = file.added_tokens.map(parse_tokens).transpose()?;
    ids.extend(added.into_iter().flatten().map(|token| (token.content, token.id)));
    Ok(ids)
}

fn parse_tokens<'a, T: Deserialize<'a>>(tokens: &'a RawValue) -> Result<T> {
    super::json::parse(tokens.get().as_bytes(), VOCABULARY_MEMORY_MAX).map_err(malformed_tokenizer)
}

fn malformed_tokenizer(error: serde_json::Error) -> Problem {
    unsupported(printable(&format!("tokenizer.json: {:.400}", error.to_string())))
}

/// A token is written as its text, or as an object with options.
fn content(token: &Value) -> Option<String> {
    token.as_str().or(token["content"].as_str()).map(str::to_owned)
}

fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::import::fixture::Fixture;
    use crate::import::tokenizer;

    fn settings_of(fixture: &Fixture, task: Task) -> Result<TextSettings> {
        settings(&fixture.source(), task, &tokenizer::read(&fixture.source())?)
    }

    #[test]
    fn end_tokens_are_those_of_all_files() {
        let fixture = Fixture::new(json!({"eos_token_id": 9}), &[]);
        fixture.write("generation_config.json", r#"{"eos_token_id": [8, 9]}"#);
        fixture.write("genai_config.json", r#"{"model": {"eos_token_id": 7}}"#);
        fixture.write(TOKENIZER_CONFIG, r#"{"eos_token": "a", "extra_special_tokens": ["a"]}"#);
        fixture.write(TOKEN_MAP, r#"{"eos_token": {"content": "b"}, "pad_token": "c"}"#);
        let source = fixture.source();
        assert_eq!(
            end_tokens(&source, &tokenizer::read(&source).unwrap()).unwrap(),
            [1, 2, 7, 8, 9]
        );
    }

    #[test]
    fn a_template_gets_the_named_tokens_and_no_credentials() {
        let fixture = Fixture::new(json!({}), &[]);
        fixture.write(
            TOKENIZER_CONFIG,
            r#"{"bos_token": null, "pad_token": "a", "image_token": "b", "use_auth_token": "secret",
                "chat_template": [{"name": "rag", "template": "1"}, {"name": "default", "template": "2"}]}"#,
        );
        let found = settings_of(&fixture, Task::Generation).unwrap();
        assert_eq!(Vec::from_iter(found.special_tokens.keys()), ["image_token", "pad_token"]);
        assert_eq!(found.chat_template.unwrap(), "2");
        fixture.write("chat_template.jinja", "3");
        assert_eq!(settings_of(&fixture, Task::Generation).unwrap().chat_template.unwrap(), "3");
        fixture.write("chat_template.jinja", "3".repeat(TEMPLATE_BYTES_MAX + 1));
        assert!(settings_of(&fixture, Task::Generation).unwrap_err().detail.contains("more than"));
    }

    #[test]
    fn only_a_default_prompt_is_applied() {
        let fixture = Fixture::new(json!({}), &[]);
        for (name, expected) in
            [(None, Some("")), (Some("query"), Some("q: ")), (Some("other"), None)]
        {
            let file = json!({"prompts": {"query": "q: "}, "default_prompt_name": name});
            fixture.write("config_sentence_transformers.json", file.to_string());
            let found = settings_of(&fixture, Task::Embedding).map(|found| found.default_prompt);
            assert_eq!(found.ok().as_deref(), expected);
        }
    }
}
