//! The secret that keeps the input and output of a job from being guessed.

use crate::digest::{Digest, JobId, Tag, tagged_hash};

/// Random bytes that the client chooses, with which every input bundle begins. They enter the input's
/// root, the trace and the result root, so that none of these can be found by trying inputs.
#[derive(Clone, Copy)]
pub struct JobSecret(pub [u8; Self::LEN]);

impl JobSecret {
    pub const LEN: usize = 32;

    /// The secret of an input bundle; `None` if the bundle is too short.
    #[must_use]
    pub fn of_bundle(bundle: &[u8]) -> Option<Self> {
        bundle.first_chunk().copied().map(Self)
    }

    /// `TH("palisade/request-salt/v1", secret ‖ job ‖ index)`. One salt reveals nothing about any other.
    #[must_use]
    pub fn request_salt(&self, job: &JobId, index: u32) -> Digest {
        self.salt(Tag::RequestSalt, job, index)
    }

    /// `TH("palisade/response-salt/v1", secret ‖ job ‖ index)`.
    #[must_use]
    pub fn response_salt(&self, job: &JobId, index: u32) -> Digest {
        self.salt(Tag::ResponseSalt, job, index)
    }

    fn salt(&self, tag: Tag, job: &JobId, index: u32) -> Digest {
        tagged_hash(tag, &[&self.0, job.as_ref(), &index.to_be_bytes()])
    }
}

impl std::fmt::Debug for JobSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JobSecret(..)")
    }
}
