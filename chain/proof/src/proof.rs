//! [`Proof`]: a statement, its path to a checkpoint, and what the client discloses.

use std::fmt;
use std::sync::Arc;

use bincode::{Decode, Encode};
use palisade_primitives::codec::Canonical;
use palisade_primitives::digest::Digest;
use palisade_primitives::history::{Checkpoint, HistoryPath, StatementPath};
use palisade_primitives::job_files::{self, RequestLimits, RequestRecord};
use palisade_primitives::manifest::ModelSummary;
use palisade_primitives::merkle::{PATH_BYTES_MAX, root_of_path};
use palisade_primitives::statement::{STATEMENT_VERSION, Statement};
use palisade_primitives::tensor::Tensor;

use crate::exchange::{DisclosedExchange, LeafHalf};
use crate::failure::{Failure, ProofPart};
use crate::leaves::Halves;

/// A proof whose parts match each other: every method that adds a part checks it. A forger can make
/// such a proof too. It is true only if its block is in a trusted history ([`crate::verify()`]).
#[derive(Clone, PartialEq, Eq)]
pub struct Proof {
    job: Arc<JobPart>,
    disclosure: Option<Disclosure>,
}

/// What the proofs of all requests of a job share.
#[derive(Clone, PartialEq, Eq)]
struct JobPart {
    statement: Statement,
    path: StatementPath,
    leaf: Digest,
    checkpoint: Checkpoint,
    model: Option<ModelSummary>,
}

/// The leaf of one request, with the request, its response, both or neither. A leaf alone is what remains
/// of an erased record: it shows that the job had this request, and how many it had.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Disclosure {
    pub(crate) leaf: RequestLeaf,
    pub(crate) request: Option<Vec<u8>>,
    pub(crate) response: Option<Vec<u8>>,
}

/// What leads from a request and its response to the job's result root.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RequestLeaf {
    pub(crate) index: u32,
    pub(crate) count: u32,
    pub(crate) siblings: Vec<Digest>,
    /// For each half its salt if it is disclosed, and otherwise its hash.
    pub(crate) request: Digest,
    pub(crate) response: Digest,
    pub(crate) limits: Option<RequestLimits>,
}

impl Canonical for RequestLeaf {
    const BYTES_MAX: usize = PATH_BYTES_MAX + 128;
}

impl Disclosure {
    /// Checks that it belongs to the job whose statement has this [`Statement::output_root`].
    pub(crate) fn check(&self, output_root: Option<Digest>) -> Result<(), Failure> {
        let RequestLeaf { index, count, ref siblings, limits, .. } = self.leaf;
        // The limits are hashed with the request. Without it they would be shown unchecked, and
        // without them the request would not be hashed.
        require(limits.is_some() == self.request.is_some(), ProofPart::Leaf)?;
        let leaf = job_files::leaf(&self.request_hash(), &self.response_hash());
        let tree = root_of_path(leaf, index.into(), count.into(), siblings);
        // The root covers the count, so a sender cannot hide requests by claiming a smaller job.
        let root = job_files::result_root(count, &tree.ok_or(Failure::Altered(ProofPart::Leaf))?);
        require(output_root == Some(root), ProofPart::Leaf)
    }

    fn request(&self) -> Option<RequestRecord<'_>> {
        Some(RequestRecord { limits: self.leaf.limits?, bytes: self.request.as_deref()? })
    }

    pub(crate) fn request_hash(&self) -> Digest {
        self.request().map_or(self.leaf.request, |request| request.hash(&self.leaf.request))
    }

    pub(crate) fn response_hash(&self) -> Digest {
        let hash = |bytes| job_files::response_hash(&self.leaf.response, bytes);
        self.response.as_deref().map_or(self.leaf.response, hash)
    }
}

/// Each method that adds a part fails with [`Failure::Altered`] if the part is not the job's.
impl Proof {
    /// A proof that discloses nothing besides the statement.
    pub fn new(statement: Statement, path: StatementPath) -> Result<Self, Failure> {
        let history = path.history_path(&statement);
        let (leaf, checkpoint) = history
            .and_then(|history| Some((history.leaf, history.checkpoint()?)))
            .filter(|_| statement.version == STATEMENT_VERSION)
            .ok_or(Failure::Altered(ProofPart::Statement))?;
        let job = Arc::new(JobPart { statement, path, leaf, checkpoint, model: None });
        Ok(Self { job, disclosure: None })
    }

    /// Discloses the model's name and origin.
    pub fn with_model(mut self, model: ModelSummary) -> Result<Self, Failure> {
        require(model.reference().model_root() == self.job.statement.model_root, ProofPart::Model)?;
        Arc::make_mut(&mut self.job).model = Some(model);
        Ok(self)
    }

    pub(crate) fn with_disclosure(self, disclosure: Disclosure) -> Result<Self, Failure> {
        disclosure.check(self.job.statement.output_root())?;
        Ok(self.disclosing(Some(disclosure)))
    }

    /// The caller has checked the disclosure.
    pub(crate) fn disclosing(self, disclosure: Option<Disclosure>) -> Self {
        Self { disclosure, ..self }
    }

    /// The same proof with only a salted hash of the request.
    #[must_use]
    pub fn without_request(mut self) -> Self {
        if let Some(own) = &mut self.disclosure {
            // The hash replaces the salt, without which nobody can test guesses of the request.
            own.leaf.request = own.request_hash();
            own.leaf.limits = None;
            own.request = None;
        }
        self
    }

    /// The same proof with only a salted hash of the response. With [`Self::without_request`], it has
    /// neither half nor a salt, and still has its [`Self::index`].
    #[must_use]
    pub fn without_response(mut self) -> Self {
        if let Some(own) = &mut self.disclosure {
            own.leaf.response = own.response_hash();
            own.response = None;
        }
        self
    }

    /// The proof of only the statement, which all requests of the job share.
    #[must_use]
    pub fn without_leaf(self) -> Self {
        self.disclosing(None)
    }

    /// What it discloses about its request, with the salts.
    #[must_use]
    pub fn into_halves(self) -> Halves {
        self.disclosure.map(Disclosure::into_halves).unwrap_or_default()
    }

    /// This proof with all that `other` discloses too; `None` if that is for another job or request.
    #[must_use]
    pub fn merged(mut self, other: Self) -> Option<Self> {
        let is_same = self.statement() == other.statement()
            && self.index().zip(other.index()).is_none_or(|(own, other)| own == other);
        if let (None, Some(model)) = (self.model(), other.model()) {
            Arc::make_mut(&mut self.job).model = Some(model.clone());
        }
        match (&mut self.disclosure, other.disclosure) {
            (Some(own), Some(Disclosure { leaf, request, response })) => {
                if request.is_some() {
                    own.leaf.request = leaf.request;
                    own.leaf.limits = leaf.limits;
                    own.request = request;
                }
                if response.is_some() {
                    own.leaf.response = leaf.response;
                    own.response = response;
                }
            }
            (own, other) => *own = own.take().or(other),
        }
        is_same.then_some(self)
    }

    /// The same proof for the checkpoint to which `path` leads; `None` if that is not a path of this
    /// proof's block.
    #[must_use]
    pub fn updated(mut self, path: HistoryPath) -> Option<Self> {
        let is_own = (path.index, path.leaf) == (self.job.path.index, self.job.leaf);
        let checkpoint = path.checkpoint().filter(|_| is_own)?;
        let job = Arc::make_mut(&mut self.job);
        job.path.size = path.size;
        job.path.in_history = path.siblings;
        job.checkpoint = checkpoint;
        Some(self)
    }

    #[must_use]
    pub fn statement(&self) -> &Statement {
        &self.job.statement
    }

    #[must_use]
    pub fn path(&self) -> &StatementPath {
        &self.job.path
    }

    /// The hash of its block's leaf in the history.
    #[must_use]
    pub fn leaf(&self) -> Digest {
        self.job.leaf
    }

    /// The checkpoint to which its path leads. Never suggest it to a recipient as the one to trust.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        self.job.checkpoint
    }

    #[must_use]
    pub fn model(&self) -> Option<&ModelSummary> {
        self.job.model.as_ref()
    }

    pub(crate) const fn disclosure(&self) -> Option<&Disclosure> {
        self.disclosure.as_ref()
    }

    pub(crate) fn request_leaf(&self) -> Option<&RequestLeaf> {
        self.disclosure.as_ref().map(|own| &own.leaf)
    }

    /// The position of its request in the job; `None` if it proves only the statement.
    #[must_use]
    pub fn index(&self) -> Option<u32> {
        self.request_leaf().map(|leaf| leaf.index)
    }

    /// The number of its job's requests; `None` if it proves only the statement.
    #[must_use]
    pub fn request_count(&self) -> Option<u32> {
        self.request_leaf().map(|leaf| leaf.count)
    }

    /// `JOB-INDEX`, or the job's id if it proves only the statement.
    #[must_use]
    pub fn id(&self) -> String {
        let job = self.job.statement.job;
        self.index().map_or_else(|| job.to_string(), |index| format!("{job}-{index}"))
    }

    /// The request as the client sent it, which may be any bytes; `None` if it is withheld.
    #[must_use]
    pub fn request(&self) -> Option<RequestRecord<'_>> {
        self.disclosure.as_ref()?.request()
    }

    /// The response as validators wrote it; `None` if it is withheld.
    #[must_use]
    pub fn response(&self) -> Option<&[u8]> {
        self.disclosure.as_ref()?.response.as_deref()
    }

    /// The request's tensors. Their names are untrusted: escape them, and do not use them as paths.
    #[must_use]
    pub fn inputs(&self) -> Option<Vec<Tensor>> {
        Some(LeafHalf::REQUEST.read(self.request()?.bytes)?.1)
    }

    /// The response's tensors, whose names need the same care as those of [`Self::inputs`].
    #[must_use]
    pub fn outputs(&self) -> Option<Vec<Tensor>> {
        Some(LeafHalf::RESPONSE.read(self.response()?)?.1)
    }

    /// Whether the response repeats parts of the request, which [`Self::without_request`] then does
    /// not keep private.
    #[must_use]
    pub fn response_quotes_request(&self) -> bool {
        let answer = DisclosedExchange::of(self).answer;
        // A reason's value differs from its baseline, which gives away that of a boolean.
        let quoting = ["logprobs/prompt", "entities", "choices", "end/stop", "reasons"];
        quoting.iter().any(|path| !answer.get(path).is_empty())
    }
}

/// Omits what is disclosed, which may be private.
impl fmt::Debug for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proof").field("statement", &self.job.statement).finish_non_exhaustive()
    }
}

pub(crate) fn require(matches: bool, part: ProofPart) -> Result<(), Failure> {
    if matches { Ok(()) } else { Err(Failure::Altered(part)) }
}
