//! [`Proof`]: a statement, its path to a checkpoint, and what the client discloses.

use std::collections::BTreeSet;
use std::fmt;

use palisade_primitives::codec::encode;
use palisade_primitives::digest::{Digest, Tag, tagged_hash};
use palisade_primitives::history::{Checkpoint, HistoryPath, StatementPath};
use palisade_primitives::job_secret::JobSecret;
use palisade_primitives::manifest::{FileDigest, InputManifest, ModelSummary};
pub use palisade_primitives::tensor::Tensor;
use palisade_primitives::tensor::decode_blob;
use palisade_primitives::statement::{STATEMENT_VERSION, Statement};

use crate::card::Card;
use crate::failure::{Failure, Part};
use crate::note::Note;
use crate::steering::Steering;
use crate::text::TokenIds;
use crate::vocabulary::{Excerpt, Vocabulary};

/// A proof whose parts match each other: every method that adds a part checks it. A forger can make
/// such a proof too. It is true only if its block is in a trusted history ([`crate::verify()`]).
#[derive(Clone, PartialEq, Eq)]
pub struct Proof {
    statement: Statement,
    path: StatementPath,
    leaf: Digest,
    checkpoint: Checkpoint,
    model: Option<ModelSummary>,
    output: Option<Decoded<Vec<Tensor>>>,
    input: Option<(InputManifest, Decoded<Vec<Tensor>>)>,
    note: Option<Note>,
    /// Its value is `None` if the card is of a later release.
    excerpt: Option<Decoded<Option<Excerpt>>>,
}

#[derive(Clone, PartialEq, Eq)]
struct Decoded<T> {
    bytes: Vec<u8>,
    value: T,
}

/// Each method that adds a part fails with [`Failure::Altered`] if the part is not the job's.
impl Proof {
    /// A proof that discloses nothing besides the statement.
    pub fn new(statement: Statement, path: StatementPath) -> Result<Self, Failure> {
        let history = path.history_path(&statement);
        let (leaf, checkpoint) = history
            .and_then(|history| Some((history.leaf, history.checkpoint()?)))
            .filter(|_| statement.version == STATEMENT_VERSION)
            .ok_or(Failure::Altered(Part::Statement))?;
        let (model, output, input, note, excerpt) = (None, None, None, None, None);
        Ok(Self { statement, path, leaf, checkpoint, model, output, input, note, excerpt })
    }

    /// Discloses the model's name and card.
    pub fn with_model(self, model: ModelSummary) -> Result<Self, Failure> {
        require(model.reference().model_root() == self.statement.model_root, Part::Model)?;
        Ok(Self { model: Some(model), ..self })
    }

    /// Discloses the output blob: a salt and the output tensors.
    pub fn with_output(self, blob: Vec<u8>) -> Result<Self, Failure> {
        let root = tagged_hash(Tag::Result, &[&blob]);
        require(self.statement.output_root() == Some(root), Part::Output)?;
        let value = decode_blob(&blob).map_err(|_| Failure::Altered(Part::Output))?;
        Ok(Self { output: Some(Decoded { bytes: blob, value }), ..self })
    }

    /// Discloses the input. Its bundle is the job's secret and the elements of its tensors.
    pub fn with_input(self, manifest: InputManifest, bundle: Vec<u8>) -> Result<Self, Failure> {
        // The chunk hashes are compared too, or a manifest could name two different files.
        let is_bundle = manifest.bundle == FileDigest::of(&bundle);
        let is_manifest = manifest.root() == self.statement.input_root && manifest.check().is_ok();
        require(is_bundle && is_manifest, Part::Input)?;
        let value = input_tensors(&manifest, &bundle).ok_or(Failure::Altered(Part::Input))?;
        Ok(Self { input: Some((manifest, Decoded { bytes: bundle, value })), ..self })
    }

    /// Discloses the client's note. The input must be disclosed first.
    pub fn with_note(self, note: Note) -> Result<Self, Failure> {
        let bundle = self.input_file().map(|(_, bundle)| bundle).unwrap_or_default();
        require(bundle.starts_with(&note.job_secret().0), Part::Note)?;
        Ok(Self { note: Some(note), ..self })
    }

    /// Adds the tokens that the disclosed tensors use, so that verifiers show them as text. Model, input
    /// and output must be disclosed first.
    pub fn with_vocabulary(self, vocabulary: &Vocabulary) -> Result<Self, Failure> {
        let excerpt = self.narrow(&vocabulary.0).ok_or(Failure::Altered(Part::Vocabulary))?;
        Ok(Self { excerpt: Some(excerpt), ..self })
    }

    pub(crate) fn with_encoded_excerpt(self, bytes: &[u8]) -> Result<Self, Failure> {
        require(self.model.as_ref().is_some_and(|model| !model.card.is_empty()), Part::Vocabulary)?;
        let excerpt = match self.card() {
            Some(_) => Excerpt::from_bytes(bytes).and_then(|excerpt| self.narrow(&excerpt)),
            None => Some(Decoded { bytes: bytes.to_vec(), value: None }),
        };
        require(excerpt.is_some(), Part::Vocabulary)?;
        Ok(Self { excerpt, ..self })
    }

    /// The part of an excerpt that the disclosed tensors use; `None` unless it matches the card.
    fn narrow(&self, excerpt: &Excerpt) -> Option<Decoded<Option<Excerpt>>> {
        let (card, ids) = (self.card()?, TokenIds::of(self));
        let used: BTreeSet<u32> = ids.iter().flat_map(|ids| ids.all(&card)).collect();
        let (root, excerpt) = excerpt.narrow(card.vocabulary_size, &used)?;
        (root == card.vocabulary_root)
            .then(|| Decoded { bytes: encode(&excerpt), value: Some(excerpt) })
    }

    /// The same proof without the input, the note, and the tokens that only the input uses.
    #[must_use]
    pub fn without_input(self) -> Self {
        let proof = Self { input: None, note: None, ..self };
        Self { excerpt: proof.excerpt().and_then(|excerpt| proof.narrow(excerpt)), ..proof }
    }

    /// The same proof for the checkpoint to which `path` leads; `None` if that is not a path of this
    /// proof's block.
    #[must_use]
    pub fn updated(self, path: HistoryPath) -> Option<Self> {
        let is_own = (path.index, path.leaf) == (self.path.index, self.leaf);
        let checkpoint = path.checkpoint().filter(|_| is_own)?;
        let path = StatementPath { size: path.size, in_history: path.siblings, ..self.path };
        Some(Self { path, checkpoint, ..self })
    }

    #[must_use]
    pub const fn statement(&self) -> &Statement {
        &self.statement
    }

    #[must_use]
    pub const fn path(&self) -> &StatementPath {
        &self.path
    }

    /// The hash of its block's leaf in the history.
    #[must_use]
    pub const fn leaf(&self) -> Digest {
        self.leaf
    }

    /// The checkpoint to which its path leads. Never suggest it to a recipient as the one to trust.
    #[must_use]
    pub const fn checkpoint(&self) -> Checkpoint {
        self.checkpoint
    }

    #[must_use]
    pub const fn model(&self) -> Option<&ModelSummary> {
        self.model.as_ref()
    }

    /// The model's card, if it is disclosed and this release can read it.
    #[must_use]
    pub fn card(&self) -> Option<Card> {
        Card::from_bytes(&self.model.as_ref()?.card)
    }

    /// The input tensors. Their names are the model author's: escape them, and do not use them as paths.
    #[must_use]
    pub fn inputs(&self) -> Option<&[Tensor]> {
        self.input.as_ref().map(|(_, bundle)| &bundle.value[..])
    }

    /// The output tensors, whose names need the same care as those of [`Self::inputs`].
    #[must_use]
    pub fn outputs(&self) -> Option<&[Tensor]> {
        self.output.as_ref().map(|blob| &blob.value[..])
    }

    /// The arguments of [`Self::with_input`].
    #[must_use]
    pub fn input_file(&self) -> Option<(&InputManifest, &[u8])> {
        self.input.as_ref().map(|(manifest, bundle)| (manifest, &bundle.bytes[..]))
    }

    /// The argument of [`Self::with_output`].
    #[must_use]
    pub fn output_blob(&self) -> Option<&[u8]> {
        self.output.as_ref().map(|blob| &blob.bytes[..])
    }

    #[must_use]
    pub const fn note(&self) -> Option<&Note> {
        self.note.as_ref()
    }

    /// The token ids of each text that the model read; `None` unless the input is disclosed, and has
    /// the canonical form of its card's task.
    #[must_use]
    pub fn input_tokens(&self) -> Option<Vec<Vec<u32>>> {
        TokenIds::of(self)?.read().map(<[_]>::to_vec)
    }

    /// Whether the output scores the prompt. The prompt can then be reconstructed from it, so
    /// [`Self::without_input`] does not keep the prompt private.
    #[must_use]
    pub fn output_reveals_input(&self) -> bool {
        Steering::of(self).is_scored()
    }

    /// A sender must not get rid of the caveats on a text by withholding the model.
    pub(crate) fn may_be_text(&self) -> bool {
        self.model.as_ref().is_none_or(|model| !model.card.is_empty())
    }

    pub(crate) fn excerpt(&self) -> Option<&Excerpt> {
        self.excerpt.as_ref()?.value.as_ref()
    }

    pub(crate) fn encoded_excerpt(&self) -> Option<&[u8]> {
        self.excerpt.as_ref().map(|excerpt| &excerpt.bytes[..])
    }
}

/// Omits what is disclosed, which may be private.
impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proof").field("statement", &self.statement).finish_non_exhaustive()
    }
}

fn require(matches: bool, part: Part) -> Result<(), Failure> {
    if matches { Ok(()) } else { Err(Failure::Altered(part)) }
}

/// The tensors of a bundle; `None` unless they fill it exactly after the secret.
fn input_tensors(manifest: &InputManifest, bundle: &[u8]) -> Option<Vec<Tensor>> {
    let mut rest = bundle.get(JobSecret::LEN..)?;
    let mut tensors = Vec::new();
    for input in &manifest.inputs {
        if usize::try_from(input.offset).ok()? != bundle.len().checked_sub(rest.len())? {
            return None;
        }
        let elements = rest.split_off(..input.dtype.elements_len(&input.dims, rest)?)?.to_vec();
        let (name, dims) = (input.name.clone(), input.dims.clone());
        tensors.push(Tensor { name, dtype: input.dtype, dims, elements });
    }
    rest.is_empty().then_some(tensors)
}
