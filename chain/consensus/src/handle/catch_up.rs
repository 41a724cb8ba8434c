//! Block sync: requests decided blocks from peers while this node is behind.
//!
//! The height that a peer claims is not trusted: it only makes the peer a candidate for requests.
//! The node advances only when a block's commit certificate verifies. [`crate::sync`] chooses the
//! peers.

use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::units::{Height, Round};

use crate::effect::Effect;
use crate::input::{CertifiedBlock, Peer};
use crate::limits::{SYNC_FURTHER_REQUESTS_MAX, SYNC_INITIAL_REQUESTS, SYNC_PENDING_REQUESTS_MAX};
use crate::machine::Machine;
use crate::sync::SyncedBlock;
use crate::timers::TimerKind;

impl Machine {
    /// Handles a peer's last committed height. A node that may not sign yet, or is more than one
    /// height behind, requests blocks at once. A lag of one height is normal, so the node then
    /// requests the block only after a round timeout.
    pub(crate) fn on_status(&mut self, peer: &Peer, tip: Height) {
        let is_first_peer = !self.host.sync.has_peers();
        self.host.sync.record_tip(peer, tip);
        if is_first_peer {
            self.host.on_first_peer();
        }
        if self.host.is_silent() || tip > self.host.height {
            self.request_decided_blocks();
        }
    }

    /// Handles decided blocks from a peer. An answer that matches no pending request may
    /// still decide the current height, but its later blocks are dropped. Blocks of earlier heights
    /// are compared with this node's decisions, so that a peer cannot improve its rank with false
    /// blocks.
    pub(crate) fn on_blocks_response(
        &mut self,
        peer: &Peer,
        from: Height,
        blocks: Vec<CertifiedBlock>,
    ) {
        let was_requested = self.host.sync.finish_request(peer, from, &blocks);
        let current = self.host.height;
        let mut height = from;
        for CertifiedBlock { block, certificate } in blocks {
            let synced = SyncedBlock { peer: peer.clone(), block, certificate };
            // The blocks of an answer are consecutive, which also rules out repeating one.
            if synced.certificate.height != height {
                return self.distrust_peer(peer);
            }
            if height < current {
                if !self.is_decided_block(&synced.certificate, &synced.block) {
                    return self.distrust_peer(peer);
                }
            } else if height == current {
                if !self.apply_synced_block(synced) {
                    return;
                }
            } else if was_requested {
                // It is verified later, because the validator set of its height may not be known
                // yet. Only requested blocks are queued, since the first for each height stays.
                self.host.sync.queue_block(current, synced);
            }
            height = height.next();
        }
        self.request_decided_blocks();
    }

    /// Handles a peer's decided block of the current height. Returns false, and distrusts the peer,
    /// if the certificate is invalid or does not match the block.
    fn apply_synced_block(&mut self, synced: SyncedBlock) -> bool {
        let SyncedBlock { peer, block, certificate } = synced;
        let is_valid = self.on_commit_certificate(&peer, &certificate, Some(block.clone()));
        if is_valid {
            self.host.sync.record_delivery(certificate.height, &block);
        } else {
            self.distrust_peer(&peer);
        }
        is_valid
    }

    /// Drops all blocks of a peer that sent an invalid one, and asks another peer at once.
    fn distrust_peer(&mut self, peer: &Peer) {
        self.host.sync.distrust_peer(peer);
        self.request_decided_blocks();
    }

    /// Applies the queued block of the height that has just started. Requests more blocks if this
    /// block or the previous one came from block sync.
    pub(crate) fn catch_up(&mut self) {
        let height = self.host.height;
        if let Some(synced) = self.host.sync.take_block(height) {
            self.apply_synced_block(synced);
            self.request_decided_blocks();
        } else if self.host.sync.was_delivered(height.previous()) {
            self.request_decided_blocks();
        }
    }

    /// Whether a valid commit certificate of the next height is queued, which is the only proof
    /// that this node is behind. If the queued certificate is invalid, its sender is distrusted.
    pub(crate) fn verify_next_certificate(&mut self) -> bool {
        let next = self.host.height.next();
        if InjectedFault::UnprovedTip.is_active() {
            return self.host.sync.is_claimed(next);
        }
        let Some(synced) = self.host.sync.queued_block(next) else {
            return false;
        };
        if self.host.is_valid_commit(&synced.certificate) {
            return true;
        }
        let peer = synced.peer.clone();
        self.distrust_peer(&peer);
        false
    }

    /// Whether this node has a commit certificate of the current height, and the bytes of its
    /// block.
    fn has_certified_block(&self) -> bool {
        let certified = self.host.certified.as_ref();
        let pending = certified.and_then(|c| self.host.blocks.get(self.host.height, c.block));
        pending.is_some_and(|pending| pending.block.is_some())
    }

    /// Returns the height from which to request blocks, if any: the current height while its
    /// decided block is missing, or the next height if block sync delivered the current block and
    /// the next block is not queued.
    fn first_missing_height(&self) -> Option<Height> {
        let height = self.host.height;
        let sync = &self.host.sync;
        if !self.host.is_decided() && !self.has_certified_block() {
            return Some(height);
        }
        let next = height.next();
        (sync.was_delivered(height) && sync.queued_block(next).is_none()).then_some(next)
    }

    /// Requests the first missing block from peers that claim it, unless enough requests are pending.
    pub(crate) fn request_decided_blocks(&mut self) {
        let Some(height) = self.first_missing_height() else {
            return;
        };
        let (pending, _) = self.host.sync.pending_requests(height);
        let count = if pending > 0 && InjectedFault::SingleSyncSource.is_active() {
            0
        } else {
            self.host.sync.additional_requests(height)
        };
        self.send_requests(height, count);
    }

    /// Handles the sync timer, which ticks while a requested block is missing. Once all pending
    /// requests are late, their number is roughly doubled, so that slow peers cannot delay a
    /// height.
    pub(crate) fn on_sync_tick(&mut self) {
        self.host.sync.tick();
        let Some(height) = self.first_missing_height() else {
            return;
        };
        let (pending, in_time) = self.host.sync.pending_requests(height);
        let count = if in_time > 0 || InjectedFault::SingleSyncSource.is_active() {
            0
        } else {
            let free_requests = SYNC_PENDING_REQUESTS_MAX.saturating_sub(pending);
            pending.clamp(SYNC_INITIAL_REQUESTS, SYNC_FURTHER_REQUESTS_MAX).min(free_requests)
        };
        self.send_requests(height, count);
    }

    /// Requests the blocks starting at `from` from up to `count` peers, and starts the sync timer.
    fn send_requests(&mut self, from: Height, count: usize) {
        for _ in 0..count {
            if let Some(peer) = self.host.sync.start_request(from) {
                self.host.out.push(Effect::RequestBlocks { peer, from });
            }
        }
        let (pending, _) = self.host.sync.pending_requests(from);
        if pending > 0 && !self.host.timers.is_running(TimerKind::Sync, Round::ZERO) {
            let after = self.host.sync.tick_length();
            self.host.set_timer(TimerKind::Sync, Round::ZERO, after);
        }
    }
}
