//! [`JobProofs`]: makes the proof of each request from the files of a job.

use std::fmt;
use std::sync::Arc;

use palisade_primitives::digest::Digest;
use palisade_primitives::job_files::{
    ResponseRecord, decode_input, decode_output, leaf, response_hash, result_root,
};
use palisade_primitives::job_secret::JobSecret;
use palisade_primitives::manifest::InputManifest;
use palisade_primitives::merkle::MerkleTree;

use crate::failure::{Failure, ProofPart};
use crate::leaves::{Halves, JobLeaves, RequestHalf, ResponseHalf};
use crate::proof::{Disclosure, Proof, RequestLeaf, require};

/// The verified files of a job, without its secret. Its tree is built once, and clones share it.
#[derive(Clone)]
pub struct JobProofs {
    job: Proof,
    tree: Arc<MerkleTree>,
    responses: Arc<[ResponseOfJob]>,
    /// Empty without the input.
    requests: Arc<[RequestHalf]>,
}

struct ResponseOfJob {
    request_hash: Digest,
    response_hash: Digest,
    half: ResponseHalf,
}

impl JobProofs {
    /// Adds the output of a job to the proof of its statement.
    ///
    /// # Errors
    /// [`Failure::Altered`] if the output is not that job's.
    pub fn new(job: Proof, output: &[u8]) -> Result<Self, Failure> {
        let records = decode_output(output).map_err(|_| Failure::Altered(ProofPart::Output))?;
        let response = |ResponseRecord { request_hash, salt, bytes }| ResponseOfJob {
            request_hash,
            response_hash: response_hash(&salt, bytes),
            half: ResponseHalf { salt, bytes: bytes.to_vec() },
        };
        let responses: Arc<[ResponseOfJob]> = records.into_iter().map(response).collect();
        let leaves = responses.iter().map(|it| leaf(&it.request_hash, &it.response_hash));
        let proofs = Self {
            job: job.disclosing(None),
            tree: Arc::new(MerkleTree::new(leaves.collect())),
            responses,
            requests: Arc::default(),
        };
        let root = result_root(proofs.count(), &proofs.tree.root());
        require(proofs.job.statement().output_root() == Some(root), ProofPart::Output)?;
        Ok(proofs)
    }

    /// Adds the input, so that each proof discloses its request too.
    ///
    /// # Errors
    /// [`Failure::Altered`] if the input is not the job's, or the output answers other requests.
    pub fn with_requests(self, bundle: &[u8]) -> Result<Self, Failure> {
        let statement = self.job.statement();
        require(InputManifest::of(bundle).root() == statement.input_root, ProofPart::Input)?;
        let decoded = JobSecret::of_bundle(bundle).zip(decode_input(bundle).ok());
        let (secret, records) = decoded.ok_or(Failure::Altered(ProofPart::Input))?;
        require(records.len() == self.responses.len(), ProofPart::Output)?;
        let requests =
            (0..).zip(records).zip(&*self.responses).map(|((index, record), response)| {
                let salt = secret.request_salt(&statement.job, index);
                // Otherwise the proof of this request would be made, but no verifier would accept
                // it.
                require(record.hash(&salt) == response.request_hash, ProofPart::Output)?;
                Ok(RequestHalf { salt, limits: record.limits, bytes: record.bytes.to_vec() })
            });
        Ok(Self { requests: requests.collect::<Result<_, Failure>>()?, ..self })
    }

    /// The proof of the job's statement, which discloses no request or response.
    #[must_use]
    pub const fn job(&self) -> &Proof {
        &self.job
    }

    /// The number of requests.
    #[must_use]
    pub fn count(&self) -> u32 {
        u32::try_from(self.responses.len()).unwrap_or(u32::MAX)
    }

    /// The bytes of one response; `None` if the job has no such request.
    #[must_use]
    pub fn response(&self, index: u32) -> Option<&[u8]> {
        Some(&self.responses.get(usize::try_from(index).ok()?)?.half.bytes)
    }

    /// With [`Self::halves`], all that a [`ProofBuilder`](crate::ProofBuilder) needs to make any proof later.
    #[must_use]
    pub fn leaves(&self) -> JobLeaves {
        let hashes = self.responses.iter().map(|it| [it.request_hash, it.response_hash]);
        JobLeaves::of_all(self.count(), hashes)
    }

    /// What the proof of each request discloses, in their order.
    pub fn halves(&self) -> impl Iterator<Item = Halves> {
        self.responses.iter().enumerate().map(|(at, response)| Halves {
            request: self.requests.get(at).cloned(),
            response: Some(response.half.clone()),
        })
    }

    /// The proof of one request; `None` if the job has no such request.
    #[must_use]
    pub fn proof(&self, index: u32) -> Option<Proof> {
        let position = usize::try_from(index).ok()?;
        let request = self.requests.get(position);
        let response = self.responses.get(position)?;
        Some(self.job.clone().disclosing(Some(Disclosure {
            leaf: RequestLeaf {
                index,
                count: self.count(),
                siblings: self.tree.path(index.into())?,
                request: request.map_or(response.request_hash, |request| request.salt),
                response: response.half.salt,
                limits: request.map(|request| request.limits),
            },
            request: request.map(|request| request.bytes.clone()),
            response: Some(response.half.bytes.clone()),
        })))
    }
}

/// Omits requests and responses, which may be private.
impl fmt::Debug for JobProofs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobProofs").field("job", &self.job).finish_non_exhaustive()
    }
}
