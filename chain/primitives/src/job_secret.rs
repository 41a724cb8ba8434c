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

    /// The salt with which the job's output begins: `TH("palisade/output-salt/v1", job ‖ secret)`.
    /// Showing it reveals nothing about the input.
    #[must_use]
    pub fn output_salt(&self, job: &JobId) -> Digest {
        tagged_hash(Tag::OutputSalt, &[job.as_ref(), &self.0])
    }
}

impl std::fmt::Debug for JobSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JobSecret(..)")
    }
}
