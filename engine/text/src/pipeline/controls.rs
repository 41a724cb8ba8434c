//! [`Controls`]: tokenises a text so that control tokens appear only where they are allowed.
//!
//! Tokenising the parts of a prompt separately would change ordinary tokens, because merges and inserted
//! spaces depend on the neighbours. So the whole text is tokenised at once, with added tokens among which
//! each control token has a secret name. Only the allowed occurrences are given that name.
//!
//! To find out which occurrences a template has written, a [`Mask`] hides from it every character of the
//! chat that begins or ends a control token. However it then cuts and joins the strings, they spell none.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use tokenizers::{
    AddedToken, AddedVocabulary, Encoding, Model as _, OffsetReferential, OffsetType,
    PreTokenizedString, PreTokenizer as _, Result, Token, Tokenizer,
};

use crate::{Chat, TextSettings};

/// Stands for whatever becomes the unknown token: a rare hieroglyph. Normalisers keep it, as it is a letter.
pub(super) const UNKNOWN_TEXT: &str = "\u{13428}";
/// The private-use characters of plane 16.
const STAND_INS: RangeInclusive<char> = '\u{100000}'..='\u{10fffd}';

#[derive(Debug)]
pub(super) struct Controls {
    names: BTreeMap<u32, Names>,
    /// All added tokens, the control tokens under their secret names.
    renamed: AddedVocabulary,
    /// From the ids of `renamed` to those of the model.
    real_ids: BTreeMap<u32, u32>,
    /// The first and last characters of the control tokens, in both cases.
    delimiters: BTreeSet<char>,
    /// The token for text that the vocabulary lacks, which any text may contain.
    pub(super) unknown: Option<u32>,
}

#[derive(Debug)]
struct Names {
    public: String,
    secret: String,
}

/// The name of a control token in a text.
pub(super) struct Occurrence {
    pub(super) id: u32,
    pub(super) bytes: Range<usize>,
}

/// Replaces characters by stand-ins that a chat does not contain.
pub(super) struct Mask {
    stand_ins: BTreeMap<char, char>,
    /// One more such character, for finding out where a template puts a string.
    pub(super) tracer: char,
}

impl Controls {
    /// `written` is the text that the chat template itself contains or writes.
    pub(super) fn new(
        tokenizer: &Tokenizer,
        settings: &TextSettings,
        written: &str,
    ) -> Result<Self> {
        let model = tokenizer.get_model();
        let secret = getrandom::u64().map_err(|error| error.to_string())?;
        let mut added = BTreeMap::from_iter(tokenizer.get_added_tokens_decoder());
        let (mut names, mut delimiters) = (BTreeMap::new(), BTreeSet::new());
        for (id, token) in
            added.iter_mut().filter(|(_, token)| is_control(token, settings, written))
        {
            let public = token.content.clone();
            let ends = public.trim().chars().take(1).chain(public.trim().chars().last());
            delimiters.extend(ends.flat_map(|end| end.to_lowercase().chain(end.to_uppercase())));
            // Normalisers keep digits, and the neighbours see the same characters as before.
            token.content = format!("{public}{secret:020}{id:010}{public}");
            names.insert(*id, Names { public, secret: token.content.clone() });
        }
        let mut renamed = AddedVocabulary::new();
        renamed.add_tokens(added.values().cloned(), model, tokenizer.get_normalizer())?;
        let real_ids = added
            .iter()
            .filter_map(|(id, token)| Some((renamed.token_to_id(&token.content, model)?, *id)))
            .collect();
        let unknown = match model.tokenize(UNKNOWN_TEXT).as_deref() {
            Ok([only]) => Some(only.id),
            _ => None,
        };
        Ok(Self { names, renamed, real_ids, delimiters, unknown })
    }

    /// The control tokens that the tokenizer finds in a text, in order. Those that only its normaliser
    /// makes, such as from full-width letters, are left out.
    pub(super) fn find(&self, tokenizer: &Tokenizer, text: &str) -> Vec<Occurrence> {
        let added = tokenizer.get_added_vocabulary();
        let parts = added.extract_and_normalize(tokenizer.get_normalizer(), text);
        let parts = parts.get_splits(OffsetReferential::Original, OffsetType::Byte).into_iter();
        let found = parts.filter_map(|(_, (start, end), tokens)| {
            let id = tokens.as_ref()?.first()?.id;
            let name = &self.names.get(&id)?.public;
            let start = start + text.get(start..end)?.find(name)?;
            Some(Occurrence { id, bytes: start..start + name.len() })
        });
        found.collect()
    }

    /// The tokens of a text whose only control tokens are `allowed`.
    pub(super) fn tokenize(
        &self,
        tokenizer: &Tokenizer,
        text: &str,
        allowed: &[Occurrence],
    ) -> Result<Vec<u32>> {
        let (mut renamed, mut done) = (String::new(), 0);
        for Occurrence { id, bytes } in allowed {
            renamed.extend([&text[done..bytes.start], &self.names[id].secret]);
            done = bytes.end;
        }
        renamed.push_str(&text[done..]);
        let parts = self.split_words(tokenizer, &renamed)?;
        let (mut ids, mut controls) = (Vec::new(), Vec::new());
        for (word, _, added) in parts.get_splits(OffsetReferential::Normalized, OffsetType::None) {
            if let Some([token]) = added.as_deref() {
                let id = self.real_ids[&token.id];
                controls.extend(self.names.contains_key(&id).then_some(id));
                ids.push(id);
            } else {
                ids.extend(self.tokenize_word(tokenizer, word)?.iter().map(|token| token.id));
            }
        }
        // Otherwise a secret name would be in the prompt as text.
        if !controls.iter().eq(allowed.iter().map(|one| &one.id)) {
            return Err("the text changes a control token next to it".into());
        }
        Ok(ids)
    }

    /// The tokens of a text without control tokens, with their offsets in characters. Added tokens have the
    /// ids of `renamed`.
    pub(super) fn locate(&self, tokenizer: &Tokenizer, text: &str) -> Result<Encoding> {
        let mut parts = self.split_words(tokenizer, text)?;
        parts.tokenize(|word| self.tokenize_word(tokenizer, word.get()))?;
        parts.into_encoding(None, 0, OffsetType::Char)
    }

    fn split_words(&self, tokenizer: &Tokenizer, text: &str) -> Result<PreTokenizedString> {
        let mut parts = self.renamed.extract_and_normalize(tokenizer.get_normalizer(), text);
        if let Some(pre_tokenizer) = tokenizer.get_pre_tokenizer() {
            pre_tokenizer.pre_tokenize(&mut parts)?;
        }
        Ok(parts)
    }

    /// Unigram and some other models have control tokens among their ordinary pieces. Such a piece is
    /// tokenised character by character.
    fn tokenize_word(&self, tokenizer: &Tokenizer, word: &str) -> Result<Vec<Token>> {
        let mut tokens = Vec::new();
        for token in tokenizer.get_model().tokenize(word)? {
            let control = self.names.get(&token.id).map(|names| &names.public);
            match control.filter(|_| Some(token.id) != self.unknown) {
                None => tokens.push(token),
                Some(name) if word.chars().count() == 1 => {
                    return Err(format!("the model has {name:?} only as a control token").into());
                }
                Some(_) => {
                    for (at, character) in token.value.char_indices() {
                        let start = token.offsets.0 + at;
                        let offsets = (start, start + character.len_utf8());
                        let parts = self.tokenize_word(tokenizer, &character.to_string())?;
                        tokens.extend(parts.into_iter().map(|part| Token { offsets, ..part }));
                    }
                }
            }
        }
        Ok(tokens)
    }

    pub(super) fn mask_for(&self, chat: &Chat) -> Result<Mask> {
        let mut taken = BTreeSet::new();
        chat.for_each_text(|text| taken.extend(text.chars().filter(|one| STAND_INS.contains(one))));
        let mut free = STAND_INS.filter(|one| !taken.contains(one));
        let stand_ins = self.delimiters.iter().copied().zip(&mut free).collect();
        let tracer =
            free.next().ok_or("the messages have too many different private-use characters")?;
        Ok(Mask { stand_ins, tracer })
    }
}

/// Added tokens are also used for words, runs of spaces and HTML tags, which any text may contain.
fn is_control(token: &AddedToken, settings: &TextSettings, written: &str) -> bool {
    let name = token.content.trim();
    // Some models pad with `!` or end with a line break.
    if name.len() <= 1 && !name.contains(char::is_control) {
        return false;
    }
    let is_declared = token.special
        || settings.control_tokens.contains(&token.content)
        || settings.special_tokens.values().any(|named| *named == token.content);
    let is_word = name.chars().all(|one| one.is_alphanumeric() || one == ' ');
    let has_bars = ["<|", "<｜"].iter().any(|start| name.starts_with(start)) && name.ends_with('>');
    is_declared || has_bars || (!is_word && written.contains(name))
}

impl Mask {
    pub(super) fn apply(&self, chat: &Chat, is_chosen: impl Fn(&str) -> bool) -> Chat {
        chat.map_texts(&mut |text| {
            if is_chosen(text) {
                translate(text, &self.stand_ins).collect()
            } else {
                text.to_owned()
            }
        })
    }

    /// The original characters of a masked text, and where its control tokens then are.
    pub(super) fn remove(
        &self,
        masked: &str,
        controls: &[Occurrence],
    ) -> (String, Vec<Occurrence>) {
        let originals =
            self.stand_ins.iter().map(|(original, stand_in)| (*stand_in, *original)).collect();
        let (mut text, mut moved, mut done) = (String::new(), Vec::new(), 0);
        for Occurrence { id, bytes } in controls {
            text.extend(translate(&masked[done..bytes.start], &originals));
            moved.push(Occurrence { id: *id, bytes: text.len()..text.len() + bytes.len() });
            text.push_str(&masked[bytes.clone()]);
            done = bytes.end;
        }
        text.extend(translate(&masked[done..], &originals));
        (text, moved)
    }
}

fn translate(text: &str, table: &BTreeMap<char, char>) -> impl Iterator<Item = char> {
    text.chars().map(|one| table.get(&one).copied().unwrap_or(one))
}
