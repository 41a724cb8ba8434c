//! Takes a source's `tokenizer.json` unchanged, or writes one if it has none.
//!
//! Older repositories have only `vocab.txt`, or `vocab.json` and `merges.txt`. The steps around such a
//! vocabulary come from the tokenizer's [`TokenizerClass`] and its [`TokenizerConfig`], as in `transformers` 5.
//!
//! The result is part of a model's root, so its bytes must not change within a recipe.

mod class;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_sdk::Result;
use serde_json::{Value, json};

use self::class::TokenizerClass;
use self::settings::{AddedToken, TokenizerConfig};
use super::ImportSource;
use super::json::SETTINGS_MEMORY_MAX;

const FILE: &str = "tokenizer.json";
/// For `vocab.txt` and `merges.txt`, whose lines become JSON values. LaBSE has 501,153 tokens.
const LINES_MAX: usize = 1 << 19;

/// Whether the source has the files of a tokenizer.
pub(crate) fn exists(source: &ImportSource) -> bool {
    [FILE, "vocab.txt", "merges.txt"].into_iter().any(|name| source.has(name))
}

/// Returns the source's tokenizer.
///
/// # Errors
/// `model.refused` if its files are missing or malformed, or its class is not supported.
pub(crate) fn read(source: &ImportSource) -> Result<Vec<u8>> {
    let settings = TokenizerConfig::read(source)?;
    let class = TokenizerClass::of(&settings)?;
    if let Some(published) = source.read(FILE)? {
        return Ok(published);
    }
    let class = class.ok_or_else(|| needs_file(source, &settings))?;
    let (mut model, ids) = read_vocabulary(source, class, &settings)?;
    model["vocab"] = json!(ids);
    let mut tokens = TokenTable { next_id: ids.len(), ids, added: BTreeMap::new() };
    tokens.add_all(&settings, class);
    let named = |role: &str| tokens.added.get(settings.token(role, class)?);
    let post_processor = class
        .post_processor(&settings, named)
        .map_err(|role| refused(format!("it has no {role}")))?;
    let (normalizer, pre_tokenizer, decoder) = class.steps(&settings);
    let mut added = Vec::from_iter(tokens.added.values());
    added.sort_by_key(|token| token.id);
    let mut file = json!({
        "version": "1.0", "added_tokens": added, "normalizer": normalizer,
        "pre_tokenizer": pre_tokenizer, "post_processor": post_processor, "decoder": decoder,
    });
    file["model"] = model;
    Ok(file.to_string().into_bytes())
}

/// `special_tokens_map` of `transformers`: `bos_token` and the like. `exists` says whether a text is a token.
pub(crate) fn special_tokens(
    source: &ImportSource,
    exists: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, String>> {
    let settings = TokenizerConfig::read(source)?;
    let named = settings.named_tokens(TokenizerClass::of(&settings)?, exists).into_iter();
    Ok(named.map(|(role, token)| (role.to_owned(), token.content)).collect())
}

/// The member `model` of a tokenizer, and its `vocab`, from the files that came before `tokenizer.json`.
fn read_vocabulary(
    source: &ImportSource,
    class: TokenizerClass,
    settings: &TokenizerConfig,
) -> Result<(Value, BTreeMap<String, usize>)> {
    match class {
        TokenizerClass::Bert | TokenizerClass::Mpnet => {
            let text = text(source, "vocab.txt")?;
            let ids =
                BTreeMap::from_iter(lines(&text)?.map(|line| line.trim_end().to_owned()).zip(0..));
            let unknown =
                settings.token("unk_token", class).filter(|token| ids.contains_key(*token));
            let model = json!({
                "type": "WordPiece", "continuing_subword_prefix": "##", "max_input_chars_per_word": 100,
                "unk_token": unknown.ok_or_else(|| refused("vocab.txt lacks the unk_token"))?,
            });
            Ok((model, ids))
        }
        TokenizerClass::Roberta | TokenizerClass::Gpt2 | TokenizerClass::Qwen2 => {
            let ids =
                super::json::parse(text(source, "vocab.json")?.as_bytes(), SETTINGS_MEMORY_MAX)
                    .map_err(|error| refused(format!("vocab.json: {error}")))?;
            let text = text(source, "merges.txt")?;
            let merges = lines(&text)?.filter(|line| !line.starts_with("#version"));
            let merges: Option<Vec<_>> = merges.map(|line| line.split_once(' ')).collect();
            let merges = merges.ok_or_else(|| refused("a line of merges.txt is not a pair"))?;
            Ok((json!({"type": "BPE", "merges": merges}), ids))
        }
        TokenizerClass::Llama | TokenizerClass::Gemma => Err(needs_file(source, settings)),
    }
}

fn needs_file(source: &ImportSource, settings: &TokenizerConfig) -> Problem {
    let class = settings.tokenizer_class.as_deref().unwrap_or("this model");
    refused(format!("{source} has no {FILE}, which {class} needs"))
}

fn text(source: &ImportSource, name: &str) -> Result<String> {
    let missing = || refused(format!("{source} has no {FILE} and no {name}"));
    String::from_utf8(source.read(name)?.ok_or_else(missing)?)
        .map_err(|_| refused(format!("{name} is not UTF-8")))
}

fn lines(text: &str) -> Result<std::str::Lines<'_>> {
    match text.lines().nth(LINES_MAX) {
        Some(_) => Err(refused(format!("a file has more than {LINES_MAX} lines"))),
        None => Ok(text.lines()),
    }
}

/// A vocabulary, and the added tokens, which are found in a text before it is split.
struct TokenTable {
    ids: BTreeMap<String, usize>,
    next_id: usize,
    added: BTreeMap<String, AddedToken>,
}

impl TokenTable {
    /// Follows `TokenizersBackend.__init__`.
    fn add_all(&mut self, settings: &TokenizerConfig, class: TokenizerClass) {
        for token in settings.added_tokens() {
            self.add(token);
        }
        for (_, token) in settings.named_tokens(Some(class), |text| self.ids.contains_key(text)) {
            match self.added.get_mut(&token.content) {
                Some(known) => known.special = true,
                None => self.add(token),
            }
        }
        for token in settings.extra_tokens() {
            if !self.added.contains_key(&token.content) {
                self.add(token);
            }
        }
    }

    /// Numbers a token as the crate `tokenizers` does, whatever id the files give it.
    fn add(&mut self, mut token: AddedToken) {
        if token.content.is_empty() {
            return;
        }
        token.id = *self.ids.entry(token.content.clone()).or_insert_with(|| {
            self.next_id += 1;
            self.next_id - 1
        });
        token.normalized.get_or_insert(!token.special);
        self.added.insert(token.content.clone(), token);
    }
}

fn refused(why: impl fmt::Display) -> Problem {
    let text = printable(&format!("cannot use the tokenizer: {:.400}", why.to_string()));
    Problem::new(ErrorCode::ModelRefused, text).hint(
        "Import a folder with a tokenizer.json. For most models, transformers writes one: \
         AutoTokenizer.from_pretrained(SOURCE).save_pretrained(FOLDER)",
    )
}
