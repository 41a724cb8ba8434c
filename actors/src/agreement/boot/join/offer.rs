//! Verifies the offer of a snapshot against the checkpoint that a joining node trusts. Pure.
//!
//! Hashes prove a snapshot from before the checkpoint, and signatures a later one. If the validator set
//! has changed since the checkpoint, the peer must also send some of the blocks between the two.

use palisade_protocol::genesis::Genesis;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::light_client::{CatchUp, TrustedHeader};
use palisade_protocol::snapshot::{OfferError, SnapshotManifest, SnapshotOffer, SnapshotResponse};
use palisade_protocol::units::{Height, TimeMs};
use palisade_protocol::validators::ValidatorSet;

/// What a joining node trusts.
#[derive(Debug)]
pub(super) struct JoinTrust {
    pub(super) genesis: Genesis,
    pub(super) checkpoint: Checkpoint,
    /// The validators of an older header may have withdrawn their stake.
    pub(super) since: TimeMs,
    /// Height of this node's own newest snapshot. An older one is of no use.
    pub(super) snapshot_min: Height,
}

/// An offer whose header is not proven yet.
#[derive(Debug)]
pub(super) struct UnprovenOffer {
    manifest: SnapshotManifest,
    trusted: TrustedHeader,
    search: CatchUp,
    /// The height of the light block that the peer must send next.
    pub(super) needed: Height,
}

/// What follows from a valid response.
pub(super) enum CheckedOffer {
    Nothing,
    /// The peer says that it no longer has the blocks from the checkpoint on.
    Pruned,
    /// The checkpoint's last block is proven to be too old.
    OutdatedCheckpoint,
    Unproven(Box<UnprovenOffer>),
    /// A snapshot whose state root is proven, but whose list of chunks may be forged.
    Snapshot {
        manifest: SnapshotManifest,
        /// The newest validators that the offer proves.
        validators: ValidatorSet,
    },
}

impl JoinTrust {
    /// The height of the checkpoint's last block.
    pub(super) const fn height(&self) -> Height {
        Height(self.checkpoint.size.saturating_sub(self.genesis.history.size()))
    }

    /// Verifies the response to a request for an offer, or for the block that `unproven` needs.
    pub(super) fn verify(
        &self,
        unproven: Option<Box<UnprovenOffer>>,
        response: SnapshotResponse,
    ) -> Result<CheckedOffer, OfferError> {
        match (unproven, response) {
            (None, SnapshotResponse::Offer(offer)) => self.verify_offer(*offer),
            (Some(mut unproven), SnapshotResponse::LightBlock(block)) => {
                unproven.search.supply(unproven.needed, Some(*block));
                unproven.advance()
            }
            (_, SnapshotResponse::Pruned) => Ok(CheckedOffer::Pruned),
            _ => Ok(CheckedOffer::Nothing),
        }
    }

    fn verify_offer(&self, offer: SnapshotOffer) -> Result<CheckedOffer, OfferError> {
        let Self { genesis, checkpoint, .. } = self;
        let trusted = TrustedHeader::of_checkpoint(genesis, *checkpoint, &offer.checkpoint_block)?;
        // Validators that have withdrawn their stake could sign another history from there at no
        // cost (a long-range attack).
        if trusted.time_ms() < self.since {
            return Ok(CheckedOffer::OutdatedCheckpoint);
        }
        offer.check(&genesis.chain_id)?;
        // The age limit holds even if hashes prove the snapshot, because the blocks after it are
        // accepted by the signatures of its validators.
        if offer.next.header.time_ms < self.since || offer.manifest.height < self.snapshot_min {
            return Ok(CheckedOffer::Nothing);
        }
        let needed = offer.next.header.height;
        if needed <= trusted.height() {
            offer.verify_inclusion(genesis.history.size(), checkpoint)?;
            let validators = offer.checkpoint_block.next_set;
            return Ok(CheckedOffer::Snapshot { manifest: offer.manifest, validators });
        }
        let search = CatchUp::to(offer.next);
        UnprovenOffer { manifest: offer.manifest, trusted, search, needed }.advance()
    }
}

impl UnprovenOffer {
    fn advance(mut self) -> Result<CheckedOffer, OfferError> {
        Ok(match self.search.step(&mut self.trusted)? {
            Some(needed) => CheckedOffer::Unproven(Box::new(Self { needed, ..self })),
            None => CheckedOffer::Snapshot {
                manifest: self.manifest,
                validators: self.trusted.set().clone(),
            },
        })
    }
}
