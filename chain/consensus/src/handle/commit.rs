//! The end of a height: handles commit certificates that peers send for the current height, and the
//! driver's report that the decided block is committed.

use std::sync::Arc;

use arc_malachitebft_core_types::{Validity, ValueResponse};
use palisade_protocol::block::is_block_with_id;
use palisade_protocol::digest::BlockId;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::limits::SET_DELAY_BLOCKS;
use palisade_protocol::roster::Roster;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;

use crate::context::CoreInput;
use crate::effect::Halt;
use crate::input::Peer;
use crate::machine::Machine;
use crate::pending_blocks::BlockStatus;
use crate::verifier::commit_to_core;

/// A dummy peer id for the core's sync responses. The core requires an id, but [`crate::sync`]
/// tracks the real peers. The id is a multihash whose SHA-256 digest is all zeros.
const PLACEHOLDER_PEER: [u8; 34] = {
    const SHA2_256: u8 = 0x12;
    const DIGEST_BYTES: u8 = 32;
    let mut multihash = [0; 34];
    multihash[0] = SHA2_256;
    multihash[1] = DIGEST_BYTES;
    multihash
};

impl Machine {
    /// Handles the report that the decided block is stored and applied. `roster` holds the
    /// validators of `height + 2`, which the state after this block determines.
    pub(crate) fn on_committed(&mut self, height: Height, roster: Roster) {
        if height != self.host.height || !self.host.is_decided() {
            return;
        }
        if InjectedFault::WrongSetHeight.is_active() {
            self.host.schedule.insert(height.next(), roster.clone());
        }
        if self.host.schedule.insert(height.plus(SET_DELAY_BLOCKS), roster).is_none() {
            return self.host.halt(Halt::Invariant("the next validator set is unusable"));
        }
        self.host.committed = height;
        // Peers may have decided the next height already, so it is requested before it starts here.
        self.request_decided_blocks();
    }

    /// Handles a commit certificate of the current height, with or without its block. Returns false
    /// if the certificate is invalid or does not name `block`. If the height is already decided,
    /// both are only compared with that decision. Halts with a fork if the certificate is valid and
    /// another block of this height is already certified or decided.
    pub(crate) fn on_commit_certificate(
        &mut self,
        peer: &Peer,
        certificate: &CommitCertificate,
        block: Option<Arc<[u8]>>,
    ) -> bool {
        if self.host.is_decided() {
            let Some(block) = block else {
                self.check_conflicting_commit(certificate);
                return true;
            };
            return self.is_decided_block(certificate, &block);
        }
        let height = certificate.height;
        let id = certificate.block;
        let is_valid = self.host.is_valid_commit(certificate)
            && block.as_deref().is_none_or(|block| is_block_with_id(block, &id));
        if !is_valid {
            return false;
        }
        if let Some(other) = self.host.certified.take_if(|other| other.block != id) {
            // Both certificates are valid, so the peer is not at fault.
            self.host.halt_for_fork(other, certificate.clone());
            return true;
        }
        self.host.certified = Some(certificate.clone());
        let Some(pending) = self.host.blocks.entry(height, id) else {
            return true;
        };
        pending.commit_round = Some(certificate.round);
        self.host.blocks.add_peer(height, id, peer);
        if let Some(block) = block {
            self.host.blocks.store_bytes(height, id, block);
        }
        let core_certificate = commit_to_core(certificate);
        match arc_malachitebft_core_consensus::PeerId::from_bytes(&PLACEHOLDER_PEER) {
            Ok(peer) => {
                // The response carries no block bytes: the core knows blocks only by id.
                let response = ValueResponse::new(peer, Default::default(), core_certificate);
                self.step_core(CoreInput::SyncValueResponse(response));
            }
            Err(_) => self.host.halt(Halt::Invariant("a constant peer id does not parse")),
        }
        true
    }

    /// Continues after the core has accepted a commit certificate. To decide, the core still needs
    /// the validity of the block, so this fetches the block, validates it, or reports the known
    /// result.
    pub(crate) fn on_certificate_accepted(&mut self, id: BlockId, round: Round) {
        let height = self.host.height;
        if self.host.is_decided() {
            return;
        }
        let Some(pending) = self.host.blocks.entry(height, id) else {
            return;
        };
        pending.commit_round = Some(round);
        match pending.status {
            BlockStatus::Missing => self.fetch_block(height, id),
            BlockStatus::New => self.validate_new_blocks(),
            BlockStatus::Validating => {}
            // The block is valid; with a quorum, its timestamp may be ahead of the local clock.
            BlockStatus::Postponed => self.finish_validation(id, Validity::Valid),
            BlockStatus::Validated(validity) => self.finish_validation(id, validity),
        }
    }
}
