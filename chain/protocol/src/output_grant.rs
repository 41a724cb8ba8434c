//! A client's permission to hand out the output of one of its jobs. The node that the client asks
//! passes it on to the validators that have the output, so it works through any node.
//!
//! Whoever holds a grant can get that output until the grant expires. A client therefore shows it
//! only to nodes that may see the output anyway, and a node encrypts it for each attester.

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::codec::Canonical;
use crate::digest::{Address, ChainId, Digest, JobId, Tag, tagged_hash};
use crate::keys::{PublicKey, SecretKey, Signature};
use crate::units::TimeMs;

/// The validity that clients give a grant. A node accepts twice as much, so the clocks of client and
/// node may differ by this much in either direction.
pub const GRANT_VALIDITY: TimeMs = TimeMs(300_000);

/// The signature is over `TH("palisade/output-grant/v1", chain ‖ job ‖ u64 expires_ms)`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct OutputGrant {
    pub job: JobId,
    /// Unix time after which it is refused.
    pub expires_ms: TimeMs,
    /// The wallet key of the job's client.
    pub key: PublicKey,
    pub signature: Signature,
}

impl Canonical for OutputGrant {
    const BYTES_MAX: usize = 32 + 8 + 33 + Signature::LEN;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum GrantError {
    #[error("the grant has expired, or expires too far in the future; check the clock")]
    Time,
    #[error("the grant's signature does not verify")]
    Signature,
}

impl OutputGrant {
    /// Signs a grant that is valid for [`GRANT_VALIDITY`] from the Unix time `now`.
    #[must_use]
    pub fn sign(chain: &ChainId, job: JobId, now: TimeMs, client: &SecretKey) -> Self {
        let expires_ms = now.saturating_add(GRANT_VALIDITY);
        let signature = client.sign(&digest(chain, &job, expires_ms));
        Self { job, expires_ms, key: client.public(), signature }
    }

    /// Returns the signer's address, which the caller must compare with the job's client.
    ///
    /// # Errors
    /// [`GrantError`] if the grant is not valid at the Unix time `now`.
    pub fn verify(&self, chain: &ChainId, now: TimeMs) -> Result<Address, GrantError> {
        let latest = now.saturating_add(GRANT_VALIDITY).saturating_add(GRANT_VALIDITY);
        if !(now..=latest).contains(&self.expires_ms) {
            return Err(GrantError::Time);
        }
        let digest = digest(chain, &self.job, self.expires_ms);
        self.key.verify(&digest, &self.signature).map_err(|_| GrantError::Signature)?;
        Ok(self.key.address())
    }
}

fn digest(chain: &ChainId, job: &JobId, expires_ms: TimeMs) -> Digest {
    tagged_hash(Tag::OutputGrant, &[chain.as_ref(), job.as_ref(), &expires_ms.0.to_be_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_holds_for_one_job_on_one_chain_for_a_time() {
        let chain = ChainId(Digest([2; 32]));
        let job = JobId(Digest([1; 32]));
        let client = SecretKey::from_bytes(&[1; 32]).unwrap();
        let grant = OutputGrant::sign(&chain, job, TimeMs(1_000_000), &client);
        assert_eq!(
            digest(&chain, &job, grant.expires_ms).to_string(),
            "4865a36e761131d337508a798103ee020f604d109098af29a124d5f9e6790ffb"
        );
        for now in [700_000, 1_300_000] {
            assert_eq!(grant.verify(&chain, TimeMs(now)), Ok(client.public().address()));
        }
        for now in [699_999, 1_300_001] {
            assert_eq!(grant.verify(&chain, TimeMs(now)), Err(GrantError::Time));
        }
        let other_job = OutputGrant { job: JobId::ZERO, ..grant };
        let extended = OutputGrant { expires_ms: TimeMs(1_300_001), ..grant };
        for (forged, chain) in [(other_job, chain), (extended, chain), (grant, ChainId::ZERO)] {
            assert_eq!(forged.verify(&chain, TimeMs(1_000_000)), Err(GrantError::Signature));
        }
    }
}
