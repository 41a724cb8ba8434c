//! Attestations: what validators state about the result of a job, and when that result is final.
//!
//! On an open chain, an answer is final when validators with more than a third of the voting power have
//! attested it. If anybody has attested something else, it needs more than half for as long as more
//! validators can answer; after that it must be the only one above a third. Hostile validators hold less
//! than a third, so an honest one has computed every final answer (Yin et al., "Separating Agreement from
//! Execution for Byzantine Fault Tolerant Services", SOSP 2003).
//!
//! Where only members validate, an answer always needs more than two thirds, as a block does.
//!
//! Attestations are public at once. The seal exposes whoever copies one, because it can be
//! computed only from the trace, which stays secret until the job is final. `TH` is the tagged hash of
//! [`crate::digest`].
//!
//! ```text
//! output     = TH("palisade/trace-output/v1", output blob, or nothing if the run has failed)
//! trace      = TH("palisade/trace/v1", job ‖ job secret ‖ samples of the run ‖ output)
//! trace_hash = TH("palisade/trace-hash/v1", trace)
//! seal       = TH("palisade/seal/v1", validator ‖ trace)
//! ```
//! The samples show that every operator was run, but come from only a few rows of a batch. The output
//! covers the other rows. Its tag is not that of the result root, which is public.

use std::fmt;

use bincode::{Decode, Encode};
use sha2::{Digest as _, Sha256};

use crate::digest::{Digest, JobId, Tag, ValidatorId, tagged_hash};
use crate::job::{JobSecret, Outcome};
use crate::units::{Amount, Fuel};

/// The result of a run. Two answers agree only if all fields are equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct Answer {
    pub outcome: Outcome,
    /// Hash of the output ([`crate::job_files`]), or of the failure ([`Outcome::root`]).
    pub result_root: Digest,
    /// Length of the padded output; 0 if there is none.
    pub output_bytes: u32,
    /// Fuel that the run used, [rounded up](Fuel::rounded_up).
    pub fuel: Fuel,
    pub trace_hash: Digest,
}

impl Answer {
    /// Length of the encoding.
    pub const LEN: usize = 1 + 32 + 4 + 8 + 32;

    /// The detail code of a failed run. There are few codes, so it is found by trying them.
    #[must_use]
    pub fn failure_code(&self) -> Option<u32> {
        (0..=u32::from(u8::MAX)).find(|code| self.outcome.root(*code) == Some(self.result_root))
    }
}

/// A hash that only somebody who has run the job knows, until the job is final.
#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Trace(pub Digest);

impl Trace {
    /// The value of [`Answer::trace_hash`].
    #[must_use]
    pub fn hash(&self) -> Digest {
        tagged_hash(Tag::TraceHash, &[self.0.as_ref()])
    }

    /// The seal that this validator adds to its answer.
    #[must_use]
    pub fn seal(&self, validator: &ValidatorId) -> Digest {
        tagged_hash(Tag::Seal, &[validator.as_ref(), self.0.as_ref()])
    }
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Trace(..)")
    }
}

/// Computes a [`Trace`] from samples as a run produces them.
#[derive(Clone, Debug)]
pub struct TraceHasher(Sha256);

impl TraceHasher {
    #[must_use]
    pub fn new(job: &JobId, secret: &JobSecret) -> Self {
        Self(Tag::Trace.hasher().chain_update(job).chain_update(secret.0))
    }

    pub fn update(&mut self, samples: &[u8]) {
        self.0.update(samples);
    }

    /// `output` is the [output blob](crate::job_files), or empty if the run has failed.
    #[must_use]
    pub fn finish(self, output: &[u8]) -> Trace {
        let output = tagged_hash(Tag::TraceOutput, &[output]);
        Trace(Digest(self.0.chain_update(output).finalize().into()))
    }
}

/// The share of the stake that an answer must exceed. It follows from the chain's
/// [`Access`](crate::params::Access).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Threshold {
    Third,
    Half,
    TwoThirds,
}

impl Threshold {
    /// This share of `total`, rounded down: the most stake that does not exceed it.
    #[must_use]
    pub fn of(self, total: Amount) -> Amount {
        match self {
            Self::Third => total.share(1, 3),
            Self::Half => total.share(1, 2),
            Self::TwoThirds => total.share(2, 3),
        }
    }

    /// The share in words, as in "more than two thirds".
    #[must_use]
    pub const fn in_words(self) -> &'static str {
        match self {
            Self::Third => "a third",
            Self::Half => "half",
            Self::TwoThirds => "two thirds",
        }
    }
}

/// A group of validators, such as those that have attested one answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Support {
    pub stake: Amount,
    pub validators: u16,
}

impl Support {
    /// The group of the validators with these stakes.
    #[must_use]
    pub fn of(stakes: impl IntoIterator<Item = Amount>) -> Self {
        stakes.into_iter().fold(Self::default(), Self::with)
    }

    /// This group and one more validator.
    #[must_use]
    pub const fn with(self, stake: Amount) -> Self {
        Self {
            stake: self.stake.saturating_add(stake),
            validators: self.validators.saturating_add(1),
        }
    }

    /// Whether the group makes an answer final. One validator alone needs more than two thirds of
    /// `total`, with which it controls the chain anyway.
    #[must_use]
    pub fn reaches(self, threshold: Threshold, total: Amount) -> bool {
        let threshold = if self.validators > 1 { threshold } else { Threshold::TwoThirds };
        self.stake > threshold.of(total)
    }

    /// Whether the group holds more than `numerator / denominator` of `total`.
    #[must_use]
    pub fn exceeds(self, numerator: u8, denominator: u8, total: Amount) -> bool {
        u128::from(self.stake.0).saturating_mul(denominator.into())
            > u128::from(total.0).saturating_mul(numerator.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode;

    #[test]
    fn trace_and_seal_vectors() {
        let mut hasher = TraceHasher::new(&JobId(Digest([1; 32])), &JobSecret([7; 32]));
        hasher.update(b"sam");
        hasher.update(b"ples");
        let trace = hasher.finish(b"output");
        assert_eq!(
            trace.0.to_string(),
            "51885d941423c804307d5339a5782351d8aa8d6f0dedcd021e6f2548991fcdfd"
        );
        assert_eq!(
            trace.hash().to_string(),
            "dc1636acfb2a899f1edc83eacd8ce25598dec07a89a0c0b802bc06fbace66dcf"
        );
        assert_eq!(
            trace.seal(&ValidatorId(Digest([3; 32]))).to_string(),
            "da6d9750379f8ad014664e3c10f0ef31cae262eab500af06b10a706f9dc8c5ae"
        );
    }

    #[test]
    fn thresholds_must_be_exceeded() {
        let cases: [(&[u64], Threshold, bool); 12] = [
            (&[], Threshold::Third, false),
            (&[100, 100], Threshold::Third, false),
            (&[100, 101], Threshold::Third, true),
            (&[150, 150], Threshold::Half, false),
            (&[150, 151], Threshold::Half, true),
            (&[200, 200], Threshold::TwoThirds, false),
            (&[200, 201], Threshold::TwoThirds, true),
            // One validator with 40 %, with exactly two thirds, and with more.
            (&[240], Threshold::Third, false),
            (&[240, 1], Threshold::Third, true),
            (&[400], Threshold::Third, false),
            (&[401], Threshold::Third, true),
            (&[401], Threshold::Half, true),
        ];
        for (stakes, threshold, is_final) in cases {
            let support = Support::of(stakes.iter().copied().map(Amount));
            assert_eq!(support.reaches(threshold, Amount(600)), is_final, "{stakes:?}");
        }
    }

    #[test]
    fn the_code_of_a_failure_follows_from_its_root() {
        let failed = Answer {
            outcome: Outcome::EngineRefused,
            result_root: Outcome::EngineRefused.root(4).unwrap(),
            output_bytes: 0,
            fuel: Fuel(0),
            trace_hash: Digest::ZERO,
        };
        assert_eq!(encode(&failed).len(), Answer::LEN);
        assert_eq!(failed.failure_code(), Some(4));
        assert_eq!(Answer { outcome: Outcome::Ok, ..failed }.failure_code(), None);
    }
}
