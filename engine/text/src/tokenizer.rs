//! [`Tokenizer`]: the stages of a `tokenizer.json`, in the order of the crate `tokenizers`.
//!
//! ```text
//! added tokens -> normaliser -> added tokens that are normalised -> pre-tokenizer -> model
//! ```
//! A prompt is tokenised as a whole, because merges and inserted spaces depend on the neighbours.

mod frame;
mod load;
mod model;
pub(crate) mod pattern;
mod step;

use palisade_requests::UnreadReason;
use serde::{Deserialize, Serialize};

pub(crate) use self::frame::{FrameSlot, Frames};
pub(crate) use self::load::{ModelFile, flatten, type_of};
use self::model::TokenizerModel;
use self::step::TokenizerStep;
use crate::image::{ImageTable, Trie};
use crate::meter::{Buffer, Meter, Result};
use crate::origin::{Char, Losses, OWN};
use crate::vocabulary::{Spelling, VocabularyTables};
use crate::{narrow, prices};

/// The value of an added token in its trie is its id, with these flags above it.
const ID_MASK: u32 = (1 << 24) - 1;
const CONTROL: u32 = 1 << 24;
const SINGLE_WORD: u32 = 1 << 25;
const STRIPS_LEFT: u32 = 1 << 26;
const STRIPS_RIGHT: u32 = 1 << 27;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Tokenizer {
    added: ImageTable,
    normalizer: Vec<TokenizerStep>,
    added_normalized: ImageTable,
    pre_tokenizer: Vec<TokenizerStep>,
    pub(crate) model: TokenizerModel,
    pub(crate) frames: Frames,
    pub(crate) spelling: Spelling,
    pub(crate) vocabulary: VocabularyTables,
}

/// A character on its way through the stages, with the part of the prompt that it comes from.
#[derive(Clone, Copy)]
struct Unit {
    value: char,
    start: u32,
    end: u32,
}

type Units<'a> = Buffer<'a, Unit, 12>;

/// A token with the part of the prompt that it comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TracedToken {
    pub(crate) id: u32,
    pub(crate) start: u32,
    pub(crate) end: u32,
}

impl TracedToken {
    #[inline]
    fn new(id: u32, units: &[Unit]) -> Self {
        Self { id, start: units[0].start, end: units[units.len() - 1].end }
    }
}

/// The tokenisation of one prompt.
pub(crate) struct Encoding<'a> {
    image: &'a [u8],
    meter: &'a Meter,
    pub(crate) prompt: &'a [Char],
    pub(crate) tokens: Buffer<'a, TracedToken, 12>,
    pub(crate) losses: Losses<'a>,
}

impl Tokenizer {
    pub(crate) fn encode<'a>(
        &self,
        image: &'a [u8],
        prompt: &'a [Char],
        meter: &'a Meter,
    ) -> Result<Encoding<'a>> {
        let (mut encoding, units) = Encoding::new(image, prompt, meter)?;
        encoding.split_added(self.added, &units, &|encoding, part| {
            let normalized = encoding.normalize(&self.normalizer, part)?;
            encoding.split_added(self.added_normalized, &normalized, &|encoding, part| {
                encoding.split_words(&self.pre_tokenizer, &self.model, part)
            })
        })?;
        Ok(encoding)
    }

    /// Whether a caller's text cannot make the added token with this id.
    pub(crate) fn is_control(&self, image: &[u8], id: u32) -> bool {
        self.model.is_control.bytes(image)[id as usize] == 1
    }
}

impl<'a> Encoding<'a> {
    fn new(image: &'a [u8], prompt: &'a [Char], meter: &'a Meter) -> Result<(Self, Units<'a>)> {
        let mut units = Units::with_capacity(meter, prompt.len())?;
        for one in prompt {
            let start = narrow(units.len());
            units.push(Unit { value: one.value, start, end: start + 1 })?;
        }
        let losses = Losses::filled(meter, None, prompt.len())?;
        Ok((Self { image, meter, prompt, tokens: Buffer::new(meter), losses }, units))
    }

    fn normalize(&mut self, steps: &[TokenizerStep], text: &[Unit]) -> Result<Units<'a>> {
        let text = Units::copy_of(self.meter, text)?;
        steps.iter().try_fold(text, |text, step| self.rewrite(step, &text))
    }

    fn split_words(
        &mut self,
        steps: &[TokenizerStep],
        model: &TokenizerModel,
        text: &[Unit],
    ) -> Result<()> {
        self.meter.charge(prices::PRE_TOKENIZER_STEP_FUEL)?;
        match steps {
            _ if text.is_empty() => Ok(()),
            [] => self.encode_word(model, text),
            [TokenizerStep::Split(split), rest @ ..] => {
                for &[start, end] in self.split(split, text)?.iter() {
                    self.split_words(rest, model, &text[start as usize..end as usize])?;
                }
                Ok(())
            }
            [step, rest @ ..] => {
                let text = self.rewrite(step, text)?;
                self.split_words(rest, model, &text)
            }
        }
    }

    /// Emits the added tokens in a text, and passes what is between them to `between`.
    fn split_added(
        &mut self,
        table: ImageTable,
        text: &[Unit],
        between: &dyn Fn(&mut Self, &[Unit]) -> Result<()>,
    ) -> Result<()> {
        let trie = Trie(table.numbers(self.image));
        let is_word = |at: usize| {
            text.get(at).is_some_and(|unit| regex_syntax::is_word_character(unit.value))
        };
        let mut at = 0;
        let mut done = 0;
        while at < text.len() && !trie.is_empty() {
            let Some((length, entry)) = self.longest_added(trie, &text[at..])? else {
                at += 1;
                continue;
            };
            self.meter.charge(prices::ADDED_TOKEN_FUEL)?;
            let mut start = at;
            let mut end = at + length;
            at = end;
            // At the start of the text the index wraps around, and so finds no character.
            if entry & SINGLE_WORD != 0 && (is_word(start.wrapping_sub(1)) || is_word(end)) {
                continue;
            }
            if entry & STRIPS_LEFT != 0 {
                // White space that the previous token has taken is not taken again.
                start = start.max(done);
                while start > done && text[start - 1].value.is_whitespace() {
                    start -= 1;
                }
            }
            if entry & STRIPS_RIGHT != 0 {
                end = end.max(done);
                while end < text.len() && text[end].value.is_whitespace() {
                    self.meter.charge(prices::STRIPPED_SPACE_FUEL)?;
                    end += 1;
                }
            }
            if done < start {
                between(self, &text[done..start])?;
            }
            if start < end {
                self.tokens.push(TracedToken::new(entry & ID_MASK, &text[start..end]))?;
            }
            done = end;
        }
        if done < text.len() { between(self, &text[done..]) } else { Ok(()) }
    }

    /// The length and entry of the longest added token that may begin this text. The caller can contribute
    /// only a leading space to a control token: Llama's normaliser makes that a part of each name.
    fn longest_added(&self, trie: Trie<'_>, text: &[Unit]) -> Result<Option<(usize, u32)>> {
        let mut node = Trie::ROOT;
        let mut length = 0;
        let mut longest = None;
        let mut is_own = true;
        while length < text.len() {
            let unit = text[length];
            let Some(child) = self.descend(trie, node, unit)? else { break };
            is_own &=
                self.is_own(unit) || (length == 0 && self.prompt[unit.start as usize].value == ' ');
            node = child;
            length += 1;
            match trie.value(node) {
                Some(entry) if entry & CONTROL == 0 || (is_own && self.is_own(unit)) => {
                    longest = Some((length, entry));
                }
                _ => {}
            }
        }
        Ok(longest)
    }

    fn descend(&self, trie: Trie<'_>, node: usize, unit: Unit) -> Result<Option<usize>> {
        self.meter
            .charge(prices::TRIE_CHARACTER_FUEL + prices::TRIE_BYTE_FUEL * unit.value.len_utf8())?;
        Ok(trie.descend(node, unit.value.encode_utf8(&mut [0; 4]).as_bytes()))
    }

    fn is_own(&self, unit: Unit) -> bool {
        self.prompt[unit.start as usize].origin == OWN
            && self.prompt[unit.end as usize - 1].origin == OWN
    }

    /// Records that the model does not get these characters.
    fn lose(&mut self, units: &[Unit], reason: UnreadReason) -> Result<()> {
        for unit in units {
            let losses = &mut self.losses[unit.start as usize..unit.end as usize];
            self.meter.charge(prices::LOSS_FUEL + prices::LOST_CHARACTER_FUEL * losses.len())?;
            losses.fill(Some(reason));
        }
        Ok(())
    }
}
