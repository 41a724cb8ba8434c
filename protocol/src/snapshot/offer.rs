//! Response to a node that wants to join the chain: a snapshot, and the proof of its state root.

use bincode::{Decode, Encode};
use thiserror::Error;

use super::{SnapshotError, SnapshotManifest};
use crate::block::{HEADER_BYTES, Header};
use crate::codec::Canonical;
use crate::light_client::{CertifiedSet, TrustError, TrustedSet};
use crate::limits::CERTIFICATE_BYTES_MAX;
use crate::vote::CommitCertificate;

/// Number of headers in the path of one offer.
pub const OFFER_PATH_MAX: usize = 64;

/// A snapshot with the certified header that contains its state root.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CertifiedSnapshot {
    pub manifest: SnapshotManifest,
    /// Header of the block after the snapshot's.
    pub next_header: Header,
    pub certificate: CommitCertificate,
}

/// Response to a request, which names the height of the last header that the joining node trusts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct SnapshotOffer {
    /// Three parts, in ascending order of height. First, headers that lead from genesis to the requested height;
    /// they are left out if they are missing or too many. Second, the header of the requested height. Third, each
    /// later header that changes the validator set, up to the snapshot.
    pub path: Vec<CertifiedSet>,
    /// `None` if the path goes on beyond this offer, or the node has no snapshot of this height or a later one.
    pub snapshot: Option<CertifiedSnapshot>,
}

impl Canonical for SnapshotOffer {
    const BYTES_MAX: usize = 8
        + OFFER_PATH_MAX * CertifiedSet::BYTES_MAX
        + 1
        + SnapshotManifest::BYTES_MAX
        + HEADER_BYTES
        + CERTIFICATE_BYTES_MAX;
}

/// Why an offered snapshot is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OfferError {
    #[error(transparent)]
    Manifest(#[from] SnapshotError),
    #[error(transparent)]
    Header(#[from] TrustError),
    #[error("the header after the snapshot has another height, parent or state root")]
    OtherState,
}

impl CertifiedSnapshot {
    /// Checks that a trusted validator set has certified the state root of the manifest. The chunks are not
    /// certified: their leaves must have this root.
    ///
    /// # Errors
    /// [`OfferError`] naming the first flaw.
    pub fn verify(&self, trusted: &TrustedSet) -> Result<(), OfferError> {
        let (manifest, header) = (&self.manifest, &self.next_header);
        manifest.check(&trusted.chain())?;
        trusted.verify(header, &self.certificate)?;
        let is_next = header.height == manifest.height.next() && header.parent == manifest.block.0;
        if is_next && header.state_root == manifest.root {
            Ok(())
        } else {
            Err(OfferError::OtherState)
        }
    }
}
