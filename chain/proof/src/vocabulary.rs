//! Vocabularies: the bytes of each token of a model, in a Merkle tree.
//!
//! A proof carries only the tokens that its job used, so a verifier needs no tokenizer: text is the
//! bytes of its tokens, one after another.

use std::collections::BTreeSet;
use std::ops::Range;

use bincode::Encode;
use palisade_primitives::codec::encode;
use palisade_primitives::digest::Digest;
use palisade_primitives::merkle::{leaf_hash, node_hash, root_of, split};

use crate::reader::Reader;

/// An entry of a vocabulary. The default is that of an id which the tokenizer does not use.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode)]
pub struct Token {
    /// Whether it structures the input, as `<|im_start|>` does, and is not text.
    pub is_control: bool,
    /// What it adds to a text, with any space before it. It need not be complete UTF-8.
    pub bytes: Vec<u8>,
}

impl Token {
    fn leaf_hash(&self) -> Digest {
        leaf_hash(&encode(self))
    }
}

/// All tokens of a model.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vocabulary(pub(crate) Excerpt);

impl Vocabulary {
    /// The vocabulary in which the id of each token is its position.
    #[must_use]
    pub fn new(tokens: Vec<Token>) -> Self {
        Self(Excerpt { tokens: (0..u32::MAX).zip(tokens).collect(), hashes: Vec::new() })
    }

    #[must_use]
    pub fn get(&self, id: u32) -> Option<&Token> {
        self.0.get(id)
    }

    #[must_use]
    pub fn size(&self) -> u32 {
        u32::try_from(self.0.tokens.len()).unwrap_or(u32::MAX)
    }

    #[must_use]
    pub fn root(&self) -> Digest {
        root_of(self.0.tokens.iter().map(|(_, token)| token.leaf_hash()))
    }
}

/// Some tokens of a vocabulary, with one multiproof for all of them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode)]
pub(crate) struct Excerpt {
    /// In ascending order of their ids.
    tokens: Vec<(u32, Token)>,
    /// The hashes of the largest nodes without any of these tokens, from left to right.
    hashes: Vec<Digest>,
}

impl Excerpt {
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let tokens = reader.list(|entry| {
            let id = u32::from_be_bytes(entry.array()?);
            Some((id, Token { is_control: entry.bool()?, bytes: entry.bytes()?.to_vec() }))
        })?;
        let hashes = reader.list(|hash| hash.array().map(Digest))?;
        reader.finish(Self { tokens, hashes })
    }

    pub(crate) fn get(&self, id: u32) -> Option<&Token> {
        let at = self.tokens.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        self.tokens.get(at).map(|(_, token)| token)
    }

    /// The root of the vocabulary, and the excerpt that has only the `wanted` ones of these tokens.
    /// `None` if this is not an excerpt of a vocabulary of `size` tokens.
    pub(crate) fn narrow(&self, size: u32, wanted: &BTreeSet<u32>) -> Option<(Digest, Self)> {
        let (tokens, hashes) = (&self.tokens[..], &self.hashes[..]);
        let mut walk = Walk { tokens, hashes, wanted, narrowed: Self::default() };
        let root = walk.hash(0..size.into())?;
        (walk.tokens.is_empty() && walk.hashes.is_empty()).then_some((root, walk.narrowed))
    }
}

/// A depth-first walk through the tree, which consumes an excerpt and builds a narrower one.
struct Walk<'a> {
    tokens: &'a [(u32, Token)],
    hashes: &'a [Digest],
    wanted: &'a BTreeSet<u32>,
    narrowed: Excerpt,
}

impl Walk<'_> {
    fn hash(&mut self, ids: Range<u64>) -> Option<Digest> {
        let (tokens_before, hashes_before) =
            (self.narrowed.tokens.len(), self.narrowed.hashes.len());
        let has_token = self.tokens.first().is_some_and(|(id, _)| ids.contains(&u64::from(*id)));
        let hash = if !has_token {
            *self.hashes.split_off_first()?
        } else if let Some(middle) = split(&ids) {
            node_hash(&self.hash(ids.start..middle)?, &self.hash(middle..ids.end)?)
        } else {
            let (id, token) = self.tokens.split_off_first()?;
            if self.wanted.contains(id) {
                self.narrowed.tokens.push((*id, token.clone()));
            }
            token.leaf_hash()
        };
        if self.narrowed.tokens.len() == tokens_before {
            self.narrowed.hashes.truncate(hashes_before);
            self.narrowed.hashes.push(hash);
        }
        Some(hash)
    }
}
