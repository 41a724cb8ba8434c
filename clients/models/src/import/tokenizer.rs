//! Makes the one `tokenizer.json` that tokenizes as `AutoTokenizer` of `transformers` 5 does.
//!
//! A published `tokenizer.json` is not enough. Older repositories have only `vocab.txt`, or
//! `vocab.json` and `merges.txt`. And for most families `transformers` takes just the vocabulary from
//! these files: the steps around it come from the tokenizer's [`Class`] and its [`Settings`].
//!
//! The hash of the result is part of a model's root, so its bytes must not change within a recipe.

mod class;
mod object;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_sdk::Result;
use serde::Serialize;

use self::class::{Algorithm, Class};
use self::object::Object;
use self::settings::{AddedToken, Settings};
use super::Source;
use crate::vocabulary::{Pieces, TOKENS_MAX};

const FILE: &str = "tokenizer.json";

/// The member `model` of a tokenizer.
#[derive(Serialize)]
#[serde(tag = "type")]
enum Model<'a> {
    WordPiece {
        unk_token: &'a str,
        continuing_subword_prefix: &'a str,
        max_input_chars_per_word: usize,
        vocab: BTreeMap<&'a str, usize>,
    },
    #[serde(rename = "BPE")]
    Bpe { vocab: BTreeMap<String, usize>, merges: Vec<(&'a str, &'a str)> },
}

/// Whether the source has the files of a tokenizer.
pub(crate) fn exists(source: &Source) -> bool {
    [FILE, "vocab.txt", "merges.txt"].into_iter().any(|name| source.has(name))
}

/// Returns the source's tokenizer, without truncation or padding.
///
/// # Errors
/// `model.refused` if its files are missing or malformed, or its class is not supported.
pub(crate) fn read(source: &Source) -> Result<Vec<u8>> {
    let settings = Settings::read(source)?;
    let class = Class::of(&settings)?;
    let published = source.has(FILE).then(|| text(source, FILE)).transpose()?;
    let mut file = match &published {
        Some(text) => Object::parse(text)?,
        None => from_vocabulary(source, class, &settings)?,
    };
    let model = file.object("model")?;
    let pieces = model.get("vocab")?.ok_or_else(|| refused("it has no vocabulary"))?;
    // The steps of a class would make nonsense of another kind of vocabulary.
    let algorithm = Algorithm::of(&file, &model, &pieces);
    let class = class.filter(|class| published.is_none() || algorithm == Some(class.algorithm()));

    let mut tokens = Tokens::new(pieces);
    tokens.add_all(file.get("added_tokens")?.unwrap_or_default(), &settings, class);
    if let Some(class) = class {
        class.set_steps(&mut file, &settings)?;
        let named = |role: &str| tokens.added.get(settings.token(role, class)?);
        match class.post_processor(&settings, named) {
            Ok(Some(step)) => file.set("post_processor", &step)?,
            Err(role) if published.is_none() => return Err(refused(format!("it has no {role}"))),
            _ => {}
        }
    }
    let mut added = Vec::from_iter(tokens.added.values());
    added.sort_by_key(|token| token.id);
    file.set("added_tokens", &added)?;
    file.set("truncation", &())?;
    file.set("padding", &())?;
    Ok(file.to_string().into_bytes())
}

/// `special_tokens_map` of `transformers`: `bos_token` and the like. `exists` says whether a text is a token.
pub(crate) fn special_tokens(
    source: &Source,
    exists: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, String>> {
    let settings = Settings::read(source)?;
    let named = settings.named_tokens(Class::of(&settings)?, exists).into_iter();
    Ok(named.map(|(role, token)| (role.to_owned(), token.content)).collect())
}

/// A tokenizer that has only its `model`, from the files that came before `tokenizer.json`.
fn from_vocabulary(
    source: &Source,
    class: Option<Class>,
    settings: &Settings,
) -> Result<Object<'static>> {
    let mut file = Object::default();
    file.set("version", &"1.0")?;
    match class.map(|class| (class, class.algorithm())) {
        Some((class, Algorithm::WordPiece)) => {
            let text = text(source, "vocab.txt")?;
            let vocab: BTreeMap<_, _> = lines(&text)?.map(str::trim_end).zip(0..).collect();
            let unknown = settings.token("unk_token", class);
            let model = Model::WordPiece {
                unk_token: unknown
                    .filter(|token| vocab.contains_key(token))
                    .ok_or_else(|| refused("vocab.txt lacks the unk_token"))?,
                continuing_subword_prefix: "##",
                max_input_chars_per_word: 100,
                vocab,
            };
            file.set("model", &model)?;
        }
        Some((_, Algorithm::ByteLevelBpe)) => {
            let vocab = serde_json::from_str(&text(source, "vocab.json")?).map_err(refused)?;
            let text = text(source, "merges.txt")?;
            let merges = lines(&text)?.filter(|line| !line.starts_with("#version"));
            let merges: Option<_> = merges.map(|line| line.split_once(' ')).collect();
            let merges = merges.ok_or_else(|| refused("a line of merges.txt is not a pair"))?;
            file.set("model", &Model::Bpe { vocab, merges })?;
        }
        _ => {
            let class = settings.tokenizer_class.as_deref().unwrap_or("this model");
            return Err(refused(format!("{source} has no {FILE}, which {class} needs")));
        }
    }
    Ok(file)
}

fn text(source: &Source, name: &str) -> Result<String> {
    let missing = || refused(format!("{source} has no {FILE} and no {name}"));
    String::from_utf8(source.read(name)?.ok_or_else(missing)?)
        .map_err(|_| refused(format!("{name} is not UTF-8")))
}

fn lines(text: &str) -> Result<std::str::Lines<'_>> {
    match text.lines().nth(TOKENS_MAX) {
        Some(_) => Err(refused(format!("a file has more than {TOKENS_MAX} lines"))),
        None => Ok(text.lines()),
    }
}

/// A vocabulary, and the added tokens, which are found in a text before it is split.
struct Tokens {
    ids: BTreeMap<String, usize>,
    next_id: usize,
    added: BTreeMap<String, AddedToken>,
}

impl Tokens {
    fn new(pieces: Pieces) -> Self {
        let (next_id, ids) = match pieces {
            Pieces::WithIds(ids) => (ids.len(), ids),
            Pieces::WithScores(scores) => {
                (scores.len(), scores.into_iter().map(|(piece, _)| piece).zip(0..).collect())
            }
        };
        Self { ids, next_id, added: BTreeMap::new() }
    }

    /// Follows `TokenizersBackend.__init__`. `of_file` are the added tokens of `tokenizer.json`.
    fn add_all(&mut self, of_file: Vec<AddedToken>, settings: &Settings, class: Option<Class>) {
        for token in settings.added_tokens(of_file) {
            self.add(token);
        }
        for (_, token) in settings.named_tokens(class, |text| self.ids.contains_key(text)) {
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
