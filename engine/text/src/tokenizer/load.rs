//! Checks a `tokenizer.json` and writes its tables. Its dropout, padding and truncation are ignored.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::model::{Algorithm, Bpe, TokenizerModel};
use super::{
    CONTROL, Encoding, FrameSlot, Frames, SINGLE_WORD, STRIPS_LEFT, STRIPS_RIGHT, Tokenizer,
    TokenizerStep,
};
use crate::image::{ImageTable, NONE, Strings, Trie, sorted};
use crate::origin::Chars;
use crate::vocabulary::{Spelling, VocabularyTables};
use crate::{Meter, TOKEN_BYTES_MAX, TOKENS_MAX, TextFiles, narrow};

/// SentencePiece's table of characters has about 320 kB.
const COMPONENT_BYTES_MAX: usize = 512 << 10;
const SEQUENCE_MAX: usize = 16;
/// The tables of all normalisers and pre-tokenizers.
const STEP_TABLES_BYTES_MAX: usize = 1 << 20;
const AFFIX_BYTES_MAX: usize = 16;
const UNUSED_IDS_MAX: usize = 1 << 16;
/// How much worse than the worst piece an unknown character scores in SentencePiece.
const UNKNOWN_PENALTY: f64 = 10.0;

type Result<T, E = String> = std::result::Result<T, E>;

#[derive(Deserialize)]
struct TokenizerFile<'a> {
    model: ModelFile,
    #[serde(default)]
    added_tokens: Vec<AddedToken>,
    #[serde(borrow)]
    normalizer: Option<&'a RawValue>,
    pre_tokenizer: Option<&'a RawValue>,
    post_processor: Option<&'a RawValue>,
    decoder: Option<&'a RawValue>,
}

#[derive(Deserialize)]
pub(crate) struct ModelFile {
    r#type: Option<String>,
    vocab: Leaves,
    merges: Option<Leaves>,
    unk_token: Option<String>,
    unk_id: Option<u32>,
    continuing_subword_prefix: Option<String>,
    end_of_word_suffix: Option<String>,
    max_input_chars_per_word: Option<usize>,
    fuse_unk: Option<bool>,
    pub(crate) byte_fallback: Option<bool>,
    ignore_merges: Option<bool>,
}

#[derive(Deserialize)]
struct AddedToken {
    id: u32,
    content: String,
    special: bool,
    normalized: bool,
    #[serde(default)]
    single_word: bool,
    #[serde(default)]
    lstrip: bool,
    #[serde(default)]
    rstrip: bool,
}

/// What the file says about one id.
#[derive(Clone, Copy, Default)]
struct TokenEntry<'a> {
    piece: &'a str,
    is_used: bool,
    /// Its bytes are its name, and it is no part of an answer's text.
    is_special: bool,
    /// A caller's text cannot make it.
    is_control: bool,
    /// It is an added token that the model's vocabulary lacks.
    is_new: bool,
    is_normalized: bool,
}

impl Tokenizer {
    /// `written` is the text that the chat template itself contains or writes. Also returns the names of
    /// the control tokens in it.
    pub(crate) fn compile(
        files: &TextFiles,
        written: &str,
        image: &mut Vec<u8>,
    ) -> Result<(Self, Vec<String>)> {
        let text = str::from_utf8(&files.tokenizer).map_err(|_| "it is not UTF-8")?;
        let mut file: TokenizerFile<'_> =
            serde_json::from_str(text).map_err(|error| error.to_string())?;
        file.added_tokens.retain(|token| !token.content.is_empty());
        let normalizer =
            steps(file.normalizer, "normalizers", TokenizerStep::of_normalizer, image)?;
        let pre_tokenizer =
            steps(file.pre_tokenizer, "pretokenizers", TokenizerStep::of_pre_tokenizer, image)?;
        let frames = Frames::of(&component(file.post_processor)?)?;

        let (mut entries, pieces) = file.model.write_pieces(image)?;
        let trie = Trie(pieces.numbers(image));
        file.number_added_tokens(trie, &mut entries)?;
        file.mark_controls(files, &frames, written, trie, &mut entries)?;
        let controls =
            entries.iter().filter(|entry| entry.is_control).map(|entry| entry.piece.trim());
        let controls = controls.filter(|name| written.contains(name)).map(str::to_owned).collect();
        let model = file.model.compile(pieces, &entries, image)?;
        if let Some(id) = model.unknown {
            entries[id as usize].is_special = true;
        }
        let meter = Meter::new(20_000_000 + 40 * text.len() as u64, 1 << 20);
        let [added, added_normalized] = file.write_added(&normalizer, &entries, &meter, image)?;
        let spelling = Spelling::of(&component(file.decoder)?, &file.model)?;
        let vocabulary = file.write_vocabulary(&spelling, &normalizer, &entries, image)?;
        let tokenizer = Self {
            added,
            normalizer,
            added_normalized,
            pre_tokenizer,
            model,
            frames,
            spelling,
            vocabulary,
        };
        Ok((tokenizer, controls))
    }
}

impl TokenizerFile<'_> {
    /// `tokenizers` numbers added tokens itself, so a file with other ids would have two meanings.
    fn number_added_tokens<'a>(
        &'a self,
        pieces: Trie<'_>,
        entries: &mut Vec<TokenEntry<'a>>,
    ) -> Result<()> {
        let mut next = self.model.vocab.ends.len();
        for AddedToken { id, content, special, normalized, .. } in &self.added_tokens {
            let known = pieces.get(content);
            let is_free = next < TOKENS_MAX && entries.get(next).is_none_or(|entry| !entry.is_used);
            if known.or(is_free.then_some(narrow(next))) != Some(*id) {
                return Err(format!("the added token {content:?} cannot have the id {id}"));
            }
            next += usize::from(known.is_none());
            entries.resize(entries.len().max(next), TokenEntry::default());
            entries[*id as usize] = TokenEntry {
                piece: content,
                is_used: true,
                is_special: *special,
                is_control: false,
                is_new: known.is_none(),
                is_normalized: *normalized,
            };
        }
        Ok(())
    }

    /// Added tokens are also used for words, runs of spaces and HTML tags, which any text may contain.
    fn mark_controls(
        &self,
        TextFiles { settings, .. }: &TextFiles,
        frames: &Frames,
        written: &str,
        pieces: Trie<'_>,
        entries: &mut [TokenEntry<'_>],
    ) -> Result<()> {
        let named =
            BTreeSet::from_iter(settings.special_tokens.values().chain(&settings.control_tokens));
        let mut ids = Vec::from_iter(named.iter().filter_map(|name| pieces.get(name)));
        for (slot, _) in frames.single.iter().chain(&frames.pair) {
            if let FrameSlot::Token(id) = slot {
                ids.push(*id);
            }
        }
        for token in &self.added_tokens {
            let name = token.content.trim();
            let is_word = name.chars().all(|one| one.is_alphanumeric() || one == ' ');
            let has_bars =
                (name.starts_with("<|") || name.starts_with("<｜")) && name.ends_with('>');
            let is_declared = token.special || named.contains(&token.content);
            if is_declared || has_bars || (!is_word && written.contains(name)) {
                ids.push(token.id);
            }
        }
        for id in ids {
            let entry =
                entries.get_mut(id as usize).ok_or("the post-processor has an unknown id")?;
            // Some models pad with `!` or end with a line break.
            let name = entry.piece.trim();
            entry.is_control = name.len() > 1 || name.contains(char::is_control);
        }
        Ok(())
    }

    /// The tries of the added tokens that are found before and after normalisation.
    fn write_added(
        &self,
        normalizer: &[TokenizerStep],
        entries: &[TokenEntry<'_>],
        meter: &Meter,
        image: &mut Vec<u8>,
    ) -> Result<[ImageTable; 2]> {
        let normalize = |name: &str| -> crate::meter::Result<String> {
            let prompt = Chars::own(meter, name)?;
            let (mut encoding, units) = Encoding::new(image, &prompt, meter)?;
            Ok(encoding.normalize(normalizer, &units)?.iter().map(|unit| unit.value).collect())
        };
        let mut lists = [Vec::new(), Vec::new()];
        for token @ AddedToken { content, .. } in &self.added_tokens {
            let name =
                if token.normalized { normalize(content).ok() } else { Some(content.clone()) };
            let name = name.filter(|name| (1..=4 * content.len() + 8).contains(&name.len()));
            let name =
                name.ok_or_else(|| format!("the normalizer fails on the added token {content:?}"))?;
            let flags = CONTROL * u32::from(entries[token.id as usize].is_control)
                + SINGLE_WORD * u32::from(token.single_word)
                + STRIPS_LEFT * u32::from(token.lstrip)
                + STRIPS_RIGHT * u32::from(token.rstrip);
            lists[usize::from(token.normalized)].push((name, token.id | flags));
        }
        // In `tokenizers`, the seed of a hash map decides between equal names.
        let [raw, normalized] = lists.map(|list| {
            let list = Vec::from_iter(list.iter().map(|(name, value)| (name.as_bytes(), *value)));
            Trie::write(image, &distinct(&list)?)
        });
        Ok([raw?, normalized?])
    }

    fn write_vocabulary(
        &self,
        spelling: &Spelling,
        normalizer: &[TokenizerStep],
        entries: &[TokenEntry<'_>],
        image: &mut Vec<u8>,
    ) -> Result<VocabularyTables> {
        // An added token is matched in the text itself, before bytes become characters. A normalised one also
        // takes the space that a normaliser such as Llama's puts before it.
        let prefix = match normalizer {
            [TokenizerStep::Prepend(prefix), ..] if prefix.len() <= AFFIX_BYTES_MAX => prefix,
            _ => "",
        };
        let is_byte_level = matches!(spelling, Spelling::ByteLevel { .. });
        let bytes = Strings::write(image, entries.len(), &|id, out| {
            let TokenEntry { piece, is_used, is_special, is_new, is_normalized, .. } = entries[id];
            if is_special || !is_used || (is_new && is_byte_level) {
                out.extend_from_slice(piece.as_bytes());
            } else if is_new && is_normalized {
                spelling.write(&[prefix, piece].concat(), out);
            } else {
                spelling.write(piece, out);
            }
        });
        let mut texts = Vec::with_capacity(entries.len());
        for (entry, id) in entries.iter().zip(0..) {
            let text = bytes.get(image, id);
            if text.len() > TOKEN_BYTES_MAX {
                return Err(format!("the token {id} has more than {TOKEN_BYTES_MAX} bytes"));
            } else if !entry.is_special && !text.is_empty() {
                texts.push((text, id));
            }
        }
        let ids = Vec::from_iter(sorted(&texts).iter().map(|(_, id)| *id));
        let names = self.added_tokens.iter().map(|token| (token.content.as_bytes(), token.id));
        let is_special = Vec::from_iter(entries.iter().map(|entry| u8::from(entry.is_special)));
        Ok(VocabularyTables {
            pieces: Strings::write(image, entries.len(), &|id, out| {
                out.extend_from_slice(entries[id].piece.as_bytes());
            }),
            bytes,
            is_special: ImageTable::write_bytes(image, &is_special),
            sorted: ImageTable::write_numbers(image, &ids),
            added: Trie::write(image, &distinct(&Vec::from_iter(names))?)?,
            drops_first_space: spelling.drops_first_space(),
        })
    }
}

impl ModelFile {
    /// Old files do not name the type, so it is told by their members.
    pub(crate) fn kind(&self) -> &str {
        match &self.r#type {
            Some(name) => name,
            None if self.merges.is_some() => "BPE",
            None if self.vocab.lists > 0 => "Unigram",
            None if self.max_input_chars_per_word.is_some() => "WordPiece",
            None => "WordLevel",
        }
    }

    pub(crate) fn prefix(&self) -> &str {
        self.continuing_subword_prefix.as_deref().unwrap_or_default()
    }

    pub(crate) fn suffix(&self) -> &str {
        self.end_of_word_suffix.as_deref().unwrap_or_default()
    }

    /// The pieces by their ids, and their trie.
    fn write_pieces(&self, image: &mut Vec<u8>) -> Result<(Vec<TokenEntry<'_>>, ImageTable)> {
        let count = self.vocab.ends.len();
        let has_scores = self.kind() == "Unigram";
        if !(1..=TOKENS_MAX).contains(&count) || self.vocab.numbers.len() != count {
            return Err(format!("it must have 1 to {TOKENS_MAX} tokens, each with an id or score"));
        }
        let ids_max = TOKENS_MAX.min(count + UNUSED_IDS_MAX);
        let mut entries = vec![TokenEntry::default(); count];
        let mut keys = Vec::with_capacity(count);
        for (at, &number) in self.vocab.numbers.iter().enumerate() {
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "checked below"
            )]
            let id = if has_scores { at } else { number as usize };
            if id >= ids_max || !(has_scores || id as f64 == number) {
                return Err(format!("its tokens must have ids below {ids_max}"));
            } else if id >= entries.len() {
                entries.resize(id + 1, TokenEntry::default());
            } else if entries[id].is_used {
                return Err(format!("two tokens have the id {id}"));
            }
            let piece = self.vocab.string(at);
            entries[id] = TokenEntry { piece, is_used: true, ..TokenEntry::default() };
            keys.push((piece.as_bytes(), narrow(id)));
        }
        let keys = if has_scores { sorted(&keys) } else { distinct(&keys)? };
        Ok((entries, Trie::write(image, &keys)?))
    }

    fn compile(
        &self,
        pieces: ImageTable,
        entries: &[TokenEntry<'_>],
        image: &mut Vec<u8>,
    ) -> Result<TokenizerModel> {
        if self.prefix().len().max(self.suffix().len()) > AFFIX_BYTES_MAX {
            return Err(format!("a prefix or suffix has more than {AFFIX_BYTES_MAX} bytes"));
        }
        let algorithm = match self.kind() {
            "WordLevel" => Algorithm::WordLevel,
            "WordPiece" => Algorithm::WordPiece {
                characters_max: self.max_input_chars_per_word.unwrap_or(100),
            },
            "BPE" => Algorithm::Bpe(self.write_merges(pieces, entries, image)?),
            "Unigram" => {
                let lowest = self.vocab.numbers.iter().copied().fold(f64::MAX, f64::min);
                let bytes = Vec::from_iter(self.vocab.numbers.iter().map(|one| one.to_le_bytes()));
                let scores = ImageTable::write_bytes(image, bytes.as_flattened());
                Algorithm::Unigram {
                    scores,
                    unknown_score_bits: (lowest - UNKNOWN_PENALTY).to_bits(),
                }
            }
            other => return Err(format!("the model `{other}` is not supported")),
        };
        let named = self.unk_token.as_ref().and_then(|name| Trie(pieces.numbers(image)).get(name));
        let unknown = self.unk_id.or(named).filter(|id| (*id as usize) < entries.len());
        for entry in entries.iter().filter(|entry| entry.is_control) {
            if let Some(node) =
                Trie(pieces.numbers(image)).descend(Trie::ROOT, entry.piece.as_bytes())
            {
                Trie::clear(image, pieces, node);
            }
        }
        let byte_fallback = (self.byte_fallback == Some(true)).then(|| {
            let id = |byte| Trie(pieces.numbers(image)).get(&format!("<0x{byte:02X}>"));
            let ids = Vec::from_iter((0..=u8::MAX).map(|byte| id(byte).unwrap_or(NONE)));
            ImageTable::write_numbers(image, &ids)
        });
        let is_control = Vec::from_iter(entries.iter().map(|entry| u8::from(entry.is_control)));
        let is_control = ImageTable::write_bytes(image, &is_control);
        let prefix = self.prefix().to_owned();
        let suffix = self.suffix().to_owned();
        Ok(TokenizerModel { algorithm, pieces, is_control, unknown, prefix, suffix, byte_fallback })
    }

    fn write_merges(
        &self,
        pieces: ImageTable,
        entries: &[TokenEntry<'_>],
        image: &mut Vec<u8>,
    ) -> Result<Bpe> {
        let list = self.merges.as_ref().ok_or("BPE has no merges")?;
        let trie = Trie(pieces.numbers(image));
        let ids_of = |(left, right): (&str, &str)| {
            let node = trie.descend(Trie::ROOT, left.as_bytes())?;
            let joined = trie.descend(node, right.as_bytes().get(self.prefix().len()..)?)?;
            Some([trie.value(node)?, trie.get(right)?, trie.value(joined)?])
        };
        // A merge is two strings, or in older files one string with a space.
        let has_pairs = list.lists > 1;
        let mut merges = Vec::new();
        for rank in 0..list.ends.len() >> u8::from(has_pairs) {
            let pair = match has_pairs {
                true => Some((list.string(2 * rank), list.string(2 * rank + 1))),
                false if list.string(rank).starts_with("#version") => continue,
                false => list.string(rank).split_once(' '),
            };
            let ids = pair.and_then(ids_of);
            let [left, right, new] =
                ids.ok_or_else(|| format!("the merge {rank} has an unknown token"))?;
            if !entries[new as usize].is_control {
                let pair = u128::from(left) << 32 | u128::from(right);
                merges.push(pair << 64 | (rank as u128) << 32 | u128::from(new));
            }
        }
        // A search finds the last of equal pairs, which is the one that counts in `tokenizers`.
        merges.sort_unstable();
        let mut starts = Vec::new();
        let mut right_ids = Vec::new();
        let mut results = Vec::new();
        for merge in merges {
            let part = |shift: u32| ((merge >> shift) & 0xffff_ffff) as u32;
            starts.resize(part(96) as usize + 1, narrow(right_ids.len()));
            right_ids.push(part(64));
            results.push([part(32), part(0)]);
        }
        starts.resize(entries.len() + 1, narrow(right_ids.len()));
        Ok(Bpe {
            starts: ImageTable::write_numbers(image, &starts),
            right_ids: ImageTable::write_numbers(image, &right_ids),
            results: ImageTable::write_numbers(image, results.as_flattened()),
            fuses_unknown: self.fuse_unk == Some(true),
            ignores_merges: self.ignore_merges == Some(true),
        })
    }
}

fn distinct<'a>(entries: &[(&'a [u8], u32)]) -> Result<Vec<(&'a [u8], u32)>> {
    let entries = sorted(entries);
    match entries.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        Some(pair) => {
            Err(format!("two tokens are spelled {:?}", String::from_utf8_lossy(pair[0].0)))
        }
        None => Ok(entries),
    }
}

fn component(text: Option<&RawValue>) -> Result<Value> {
    let text = text.map_or("null", RawValue::get);
    if text.len() > COMPONENT_BYTES_MAX {
        return Err(format!("a component has more than {COMPONENT_BYTES_MAX} bytes"));
    }
    serde_json::from_str(text).map_err(|error| error.to_string())
}

fn steps(
    text: Option<&RawValue>,
    list: &str,
    read: fn(&Value, &mut Vec<u8>) -> Result<Vec<TokenizerStep>>,
    image: &mut Vec<u8>,
) -> Result<Vec<TokenizerStep>> {
    let mut steps = Vec::new();
    for (at, json) in flatten(&component(text)?, list).into_iter().enumerate() {
        steps.extend(read(json, image)?);
        if at == SEQUENCE_MAX || image.len() > STEP_TABLES_BYTES_MAX {
            return Err(format!("its {list} are too many or too large"));
        }
    }
    Ok(steps)
}

pub(crate) fn type_of(component: &Value) -> &str {
    component["type"].as_str().unwrap_or("without a type")
}

/// The parts of a component, whose sequences have them in the member `list`.
pub(crate) fn flatten<'a>(component: &'a Value, list: &str) -> Vec<&'a Value> {
    match component[list].as_array().filter(|_| type_of(component) == "Sequence") {
        Some(parts) => parts.iter().flat_map(|part| flatten(part, list)).collect(),
        None if component.is_null() => Vec::new(),
        None => vec![component],
    }
}

/// The strings and numbers of a JSON value in their order. A tree of values would need an allocation for
/// each token, and several times the loader's time.
#[derive(Default)]
struct Leaves {
    text: String,
    ends: Vec<u32>,
    numbers: Vec<f64>,
    lists: usize,
}

impl Leaves {
    fn string(&self, index: usize) -> &str {
        let start = if index == 0 { 0 } else { self.ends[index - 1] };
        &self.text[start as usize..self.ends[index] as usize]
    }
}

impl<'de> Deserialize<'de> for Leaves {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut leaves = Self::default();
        deserializer.deserialize_any(&mut leaves)?;
        Ok(leaves)
    }
}

impl<'de> DeserializeSeed<'de> for &mut Leaves {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Leaves {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("tokens")
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.text.push_str(text);
        self.ends.push(narrow(self.text.len()));
        Ok(())
    }

    fn visit_f64<E>(self, number: f64) -> Result<(), E> {
        self.numbers.push(number);
        Ok(())
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<(), E> {
        self.visit_f64(number as f64)
    }

    fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<(), E> {
        self.visit_f64(number as f64)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        self.lists += 1;
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while members.next_key_seed(&mut *self)?.is_some() {
            members.next_value_seed(&mut *self)?;
        }
        Ok(())
    }
}
