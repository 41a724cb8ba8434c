//! [`TokenizerConfig`]: what the configuration files say about a tokenizer.
//!
//! Which file wins follows `PreTrainedTokenizerBase._from_pretrained` of `transformers`.

use std::collections::{BTreeMap, BTreeSet};

use palisade_sdk::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ImportSource, TokenizerClass};

/// The special tokens that every class knows, in the order in which new ones get their ids.
pub(super) const ROLES: [&str; 7] =
    ["bos_token", "eos_token", "unk_token", "sep_token", "pad_token", "cls_token", "mask_token"];

/// `tokenizer_config.json`, completed from the other files.
#[derive(Default, Deserialize)]
pub(super) struct TokenizerConfig {
    pub(super) tokenizer_class: Option<String>,
    pub(super) do_lower_case: Option<bool>,
    pub(super) strip_accents: Option<bool>,
    pub(super) tokenize_chinese_chars: Option<bool>,
    pub(super) add_prefix_space: Option<bool>,
    pub(super) trim_offsets: Option<bool>,
    pub(super) add_bos_token: Option<bool>,
    pub(super) add_eos_token: Option<bool>,
    /// If it is there, `special_tokens_map.json` and `added_tokens.json` do not count.
    added_tokens_decoder: Option<BTreeMap<usize, AddedToken>>,
    /// Any key that ends in `_token` can name a special token.
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
    /// From `config.json`.
    #[serde(skip)]
    pub(super) model_type: String,
    /// From `added_tokens.json`.
    #[serde(skip)]
    added_ids: BTreeMap<String, usize>,
}

#[derive(Default, Deserialize)]
struct ModelConfig {
    model_type: Option<String>,
    tokenizer_class: Option<String>,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct AddedToken {
    pub(super) id: usize,
    pub(super) content: String,
    single_word: bool,
    lstrip: bool,
    rstrip: bool,
    pub(super) normalized: Option<bool>,
    pub(super) special: bool,
}

impl AddedToken {
    fn special(content: &str) -> Self {
        Self { content: content.to_owned(), special: true, ..Self::default() }
    }

    /// A special token is configured as its text, or as an object.
    fn configured(value: &Value) -> Option<Self> {
        let object = || Some(Self { special: true, ..Self::deserialize(value).ok()? });
        value.as_str().map(Self::special).or_else(object)
    }
}

impl TokenizerConfig {
    pub(super) fn read(source: &ImportSource) -> Result<Self> {
        let mut settings: Self = source.parse("tokenizer_config.json")?.unwrap_or_default();
        let model: ModelConfig = source.parse("config.json")?.unwrap_or_default();
        settings.model_type = model.model_type.unwrap_or_default();
        settings.tokenizer_class = settings.tokenizer_class.or(model.tokenizer_class);
        if settings.added_tokens_decoder.is_none() {
            let mut special = source.parse("special_tokens_map.json")?.unwrap_or_default();
            settings.others.append(&mut special);
            settings.added_ids = source.parse("added_tokens.json")?.unwrap_or_default();
        }
        Ok(settings)
    }

    /// The text of the token that has a role such as `cls_token`.
    pub(super) fn token(&self, role: &str, class: TokenizerClass) -> Option<&str> {
        match self.others.get(role) {
            Some(token) => token.get("content").unwrap_or(token).as_str(),
            None => class.default_token(role),
        }
    }

    /// The tokens that come with an id, in their order. A later one replaces one of the same text.
    pub(super) fn added_tokens(&self) -> Vec<AddedToken> {
        if let Some(configured) = &self.added_tokens_decoder {
            return configured.values().cloned().collect();
        }
        let special = self
            .named_tokens(None, |_| false)
            .into_iter()
            .map(|(_, token)| token)
            .chain(self.extra_tokens());
        let special: BTreeSet<_> = special.map(|token| token.content).collect();
        let listed = self.added_ids.iter().map(|(content, &id)| AddedToken {
            id,
            special: special.contains(content),
            ..AddedToken::special(content)
        });
        let by_id = BTreeMap::from_iter(listed.map(|token| (token.id, token)));
        by_id.into_values().collect()
    }

    /// The special tokens that have a role.
    ///
    /// A default of the class counts only if it `exists`, since the model would have no embedding for it.
    /// So does an unusual role: `use_auth_token` may be a saved credential, and vocabularies are public.
    pub(super) fn named_tokens(
        &self,
        class: Option<TokenizerClass>,
        exists: impl Fn(&str) -> bool,
    ) -> Vec<(&str, AddedToken)> {
        let token_of = |role| match self.others.get(role) {
            Some(token) => AddedToken::configured(token),
            None => class?.default_token(role).filter(|text| exists(text)).map(AddedToken::special),
        };
        let usual = ROLES.into_iter().filter_map(|role| Some((role, token_of(role)?)));
        let by_key = self
            .others
            .iter()
            .filter(|(key, token)| key.ends_with("_token") && token.as_str().is_some_and(&exists));
        let extra = self.others.get("extra_special_tokens").and_then(Value::as_object);
        let specific = by_key.chain(extra.into_iter().flatten());
        usual
            .chain(
                specific.filter_map(|(role, token)| {
                    Some((role.as_str(), AddedToken::configured(token)?))
                }),
            )
            .collect()
    }

    /// The special tokens without a role.
    pub(super) fn extra_tokens(&self) -> impl Iterator<Item = AddedToken> {
        let list = |key| self.others.get(key)?.as_array().filter(|list| !list.is_empty());
        let list = list("extra_special_tokens").or_else(|| list("additional_special_tokens"));
        list.into_iter().flatten().filter_map(AddedToken::configured)
    }
}
