//! [`TokenizerModel`]: splits one word into the pieces of a vocabulary.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use palisade_requests::UnreadReason::{Removed, Unknown};
use serde::{Deserialize, Serialize};

use super::{Encoding, TracedToken, Unit};
use crate::image::{ImageTable, NONE, Trie};
use crate::meter::{Buffer, Result, TextError};
use crate::{narrow, prices};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TokenizerModel {
    pub(super) algorithm: Algorithm,
    /// A trie from pieces to ids. It has no control tokens, and no merge makes one.
    pub(super) pieces: ImageTable,
    /// One byte for each token.
    pub(super) is_control: ImageTable,
    pub(crate) unknown: Option<u32>,
    /// Marks the pieces that continue a word.
    pub(crate) prefix: String,
    /// Marks the pieces that end a word.
    pub(super) suffix: String,
    /// The id of each byte, for characters that have no piece.
    pub(super) byte_fallback: Option<ImageTable>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Algorithm {
    WordLevel,
    WordPiece {
        characters_max: usize,
    },
    Bpe(Bpe),
    /// `scores` has an f64 for each id.
    Unigram {
        scores: ImageTable,
        unknown_score_bits: u64,
    },
}

/// The merges are sorted by their left id, and then by their right id.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Bpe {
    /// The first merge of each left id.
    pub(super) starts: ImageTable,
    pub(super) right_ids: ImageTable,
    /// The rank and the new id of each merge.
    pub(super) results: ImageTable,
    pub(super) fuses_unknown: bool,
    /// Whether a word that is a piece is taken as it is.
    pub(super) ignores_merges: bool,
}

/// The best split of a word up to some position, with its last piece.
#[derive(Clone, Copy)]
struct Path {
    score: f64,
    start: u32,
    id: u32,
}

impl Encoding<'_> {
    pub(super) fn encode_word(&mut self, model: &TokenizerModel, word: &[Unit]) -> Result<()> {
        match &model.algorithm {
            Algorithm::WordLevel => self.emit(model, self.id_of(model, word)?, word),
            Algorithm::WordPiece { characters_max } if word.len() > *characters_max => {
                self.emit(model, None, word)
            }
            Algorithm::WordPiece { .. } => self.word_piece(model, word),
            Algorithm::Bpe(bpe) => {
                if bpe.ignores_merges
                    && let Some(id) = self.id_of(model, word)?
                {
                    return self.emit(model, Some(id), word);
                }
                let first = self.tokens.len();
                self.emit_characters(model, bpe, word)?;
                self.merge(bpe, first)
            }
            Algorithm::Unigram { scores, unknown_score_bits } => {
                self.unigram(model, *scores, f64::from_bits(*unknown_score_bits), word)
            }
        }
    }

    /// `None` stands for the unknown token.
    fn emit(&mut self, model: &TokenizerModel, id: Option<u32>, text: &[Unit]) -> Result<()> {
        let id = id.or(model.unknown).ok_or(TextError::Failed)?;
        if Some(id) == model.unknown {
            self.lose(text, Unknown)?;
        }
        self.tokens.push(TracedToken::new(id, text))
    }

    /// Emits a token for each byte of `spelled` if the model has them all, and says whether it has.
    fn emit_bytes(&mut self, model: &TokenizerModel, spelled: &str, text: &[Unit]) -> Result<bool> {
        let Some(table) = model.byte_fallback else { return Ok(false) };
        self.meter.charge(prices::FALLBACK_BYTE_FUEL * spelled.len())?;
        let table = table.numbers(self.image);
        let first = self.tokens.len();
        for id in spelled.bytes().map(|byte| table.at(byte.into())) {
            if id == NONE {
                self.tokens.truncate(first);
                return Ok(false);
            }
            self.tokens.push(TracedToken::new(id, text))?;
        }
        Ok(true)
    }

    fn id_of(&self, model: &TokenizerModel, text: &[Unit]) -> Result<Option<u32>> {
        let longest = self.longest_piece(model, "", text)?;
        Ok(longest.filter(|(length, _)| *length == text.len()).map(|(_, id)| id))
    }

    fn longest_piece(
        &self,
        model: &TokenizerModel,
        prefix: &str,
        text: &[Unit],
    ) -> Result<Option<(usize, u32)>> {
        self.meter.charge(prices::PIECE_SEARCH_FUEL + prices::TRIE_BYTE_FUEL * prefix.len())?;
        let trie = Trie(model.pieces.numbers(self.image));
        let Some(mut node) = trie.descend(Trie::ROOT, prefix.as_bytes()) else { return Ok(None) };
        let mut longest = None;
        for (at, &unit) in text.iter().enumerate() {
            let Some(child) = self.descend(trie, node, unit)? else { break };
            node = child;
            if let Some(id) = trie.value(node) {
                longest = Some((at + 1, id));
            }
        }
        Ok(longest)
    }

    fn word_piece(&mut self, model: &TokenizerModel, word: &[Unit]) -> Result<()> {
        let first = self.tokens.len();
        let mut prefix = "";
        let mut rest = word;
        while !rest.is_empty() {
            let Some((length, id)) = self.longest_piece(model, prefix, rest)? else {
                // In WordPiece, one part without a piece makes the whole word unknown.
                self.tokens.truncate(first);
                return self.emit(model, None, word);
            };
            self.emit(model, Some(id), &rest[..length])?;
            prefix = &model.prefix;
            rest = &rest[length..];
        }
        Ok(())
    }

    /// The tokens with which BPE begins. As in `tokenizers`, an unknown token waits for the next piece, even
    /// past fallback bytes, and a model without one drops the character.
    fn emit_characters(&mut self, model: &TokenizerModel, bpe: &Bpe, word: &[Unit]) -> Result<()> {
        let trie = Trie(model.pieces.numbers(self.image));
        let mut piece = String::new();
        let mut waiting = None::<TracedToken>;
        for (at, &unit) in word.iter().enumerate() {
            piece.clear();
            piece.push_str(if at > 0 { &model.prefix } else { "" });
            piece.push(unit.value);
            piece.push_str(if at + 1 == word.len() { &model.suffix } else { "" });
            self.meter.charge(prices::BPE_CHARACTER_FUEL + prices::TRIE_BYTE_FUEL * piece.len())?;
            if let Some(id) = trie.get(&piece) {
                if let Some(token) = waiting.take() {
                    self.tokens.push(token)?;
                }
                self.emit(model, Some(id), &[unit])?;
            } else if !self.emit_bytes(model, &piece, &[unit])? {
                self.lose(&[unit], if model.unknown.is_some() { Unknown } else { Removed })?;
                if let Some(token) = waiting.as_mut().filter(|_| bpe.fuses_unknown) {
                    token.end = unit.end;
                } else {
                    self.tokens.append(waiting.as_slice())?;
                    waiting = model.unknown.map(|id| TracedToken::new(id, &[unit]));
                }
            }
        }
        self.tokens.append(waiting.as_slice())
    }

    /// Merges the tokens from `first` on: the pair with the lowest rank first, and of those the leftmost.
    fn merge(&mut self, bpe: &Bpe, first: usize) -> Result<()> {
        let meter = self.meter;
        let count = self.tokens.len() - first;
        if count < 2 {
            return Ok(());
        }
        let starts = bpe.starts.numbers(self.image);
        let right_ids = bpe.right_ids.numbers(self.image);
        let results = bpe.results.numbers(self.image);
        // A candidate is its rank, its position and its new id in one number, which compares fast.
        let candidate = |tokens: &[TracedToken], left: u32, right: u32| {
            let id = tokens.get(left as usize)?.id;
            let right_id = tokens.get(right as usize)?.id;
            let low = starts.at(id as usize) as usize;
            let high = starts.at(id as usize + 1) as usize;
            let end = right_ids.first_above(low, high, right_id);
            if end == low || right_ids.at(end - 1) != right_id {
                return None;
            }
            let rank = results.at(2 * end - 2);
            let new_id = results.at(2 * end - 1);
            Some(u128::from(rank) << 64 | u128::from(left) << 32 | u128::from(new_id))
        };
        let low_bits = |number: u128| (number & 0xffff_ffff) as u32;
        // The previous and the next token. Each merge takes one candidate, and adds at most two.
        let mut links = Buffer::<[u32; 2], 8>::with_capacity(meter, count)?;
        meter.allocate(prices::BPE_HEAP_TOKEN_BYTES * count)?;
        let mut heap = BinaryHeap::with_capacity(2 * count);
        let tokens = &mut self.tokens[first..];
        for at in 0..narrow(count) {
            meter.charge(prices::BPE_PAIR_FUEL)?;
            links.push([at.wrapping_sub(1), at + 1])?;
            if let Some(found) = candidate(tokens, at, at + 1) {
                heap.push(Reverse(found));
            }
        }
        while let Some(Reverse(best)) = heap.pop() {
            meter.charge(
                prices::BPE_CANDIDATE_FUEL + prices::BPE_HEAP_LEVEL_FUEL * count.ilog2() as usize,
            )?;
            let at = low_bits(best >> 32);
            let id = low_bits(best);
            let [previous, right] = links[at as usize];
            // A merge leaves the candidates of its two tokens in the heap. They are skipped here.
            if candidate(tokens, at, right).map(low_bits) != Some(id) {
                continue;
            }
            meter.charge(prices::BPE_MERGE_FUEL)?;
            let next = std::mem::replace(&mut links[right as usize][1], NONE);
            let one = tokens[at as usize];
            let other = tokens[right as usize];
            tokens[at as usize] =
                TracedToken { id, start: one.start.min(other.start), end: one.end.max(other.end) };
            links[at as usize][1] = next;
            if let Some(link) = links.get_mut(next as usize) {
                link[0] = at;
            }
            for &(left, right) in &[(previous, at), (at, next)] {
                if let Some(found) = candidate(tokens, left, right) {
                    heap.push(Reverse(found));
                }
            }
        }
        meter.free(prices::BPE_HEAP_TOKEN_BYTES * count);
        let mut at = 0;
        let mut kept = 0;
        while at < count {
            tokens[kept] = tokens[at];
            at = links[at][1] as usize;
            kept += 1;
        }
        self.tokens.truncate(first + kept);
        Ok(())
    }

    /// Viterbi's algorithm. Scores are finite and are only added, so no NaN can arise.
    fn unigram(
        &mut self,
        model: &TokenizerModel,
        scores: ImageTable,
        unknown_score: f64,
        word: &[Unit],
    ) -> Result<()> {
        let trie = Trie(model.pieces.numbers(self.image));
        let scores = scores.bytes(self.image).as_chunks().0;
        let unknown = model.unknown.unwrap_or(NONE);
        let unreached = Path { score: 0.0, start: NONE, id: NONE };
        let mut best = Buffer::<_, 16>::filled(self.meter, unreached, word.len() + 1)?;
        for start in 0..word.len() {
            let mut node = Some(Trie::ROOT);
            let mut end = start;
            while let Some(parent) = node
                && end < word.len()
            {
                self.meter.charge(prices::UNIGRAM_STEP_FUEL)?;
                node = self.descend(trie, parent, word[end])?;
                end += 1;
                let (id, score) = match node.and_then(|node| trie.value(node)) {
                    Some(id) => (id, f64::from_le_bytes(scores[id as usize])),
                    None if end == start + 1 => (unknown, unknown_score),
                    None => continue,
                };
                let score = best[start].score + score;
                // Of splits with equal scores, the first stays, which has the longest last piece.
                if best[end].start == NONE || score > best[end].score {
                    best[end] = Path { score, start: narrow(start), id };
                }
            }
        }
        let mut pieces = Buffer::<_, 24>::new(self.meter);
        let mut end = word.len();
        while end > 0 {
            let mut start = best[end].start as usize;
            let id = best[end].id;
            // Adjacent unknown characters become one token.
            while id == unknown && start > 0 && best[start].id == unknown {
                start = best[start].start as usize;
            }
            pieces.push((id, &word[start..end]))?;
            end = start;
        }
        while let Some((id, text)) = pieces.pop() {
            let id = if id == unknown { self.id_of(model, text)? } else { Some(id) };
            let spelled = || String::from_iter(text.iter().map(|unit| unit.value));
            if id.is_some() || !self.emit_bytes(model, &spelled(), text)? {
                self.emit(model, id, text)?;
            }
        }
        Ok(())
    }
}
