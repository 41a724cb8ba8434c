//! A node of the simulated network: a consensus machine and the contents of its simulated disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_consensus::effect::ConflictingCommits;
use palisade_consensus::{
    BootState, CertifiedBlock, ConsensusRecord, Effect, Halt, Machine, Timing, WalSeq,
};
use palisade_protocol::digest::BlockId;
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::signing::{LastSigned, SignMark};
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::CommitCertificate;

use crate::world::{chain, roster, secret, timing};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeBehaviour {
    Validator,
    Observer,
}

pub(crate) struct ConsensusNode {
    pub(crate) index: usize,
    pub(crate) role: NodeBehaviour,
    pub(crate) timing: Timing,
    /// `None` while the node is not running.
    pub(crate) machine: Option<Machine>,
    /// Whether the machine starts with the doppelganger check.
    pub(crate) doppelganger_check: bool,
    /// Increases with each start and crash, so that events of an earlier run can be dropped.
    pub(crate) incarnation: u64,
    /// The durable part of the write-ahead log.
    pub(crate) log: Vec<ConsensusRecord>,
    pub(crate) last_signed: Option<LastSigned>,
    pub(crate) durable: WalSeq,
    /// Log batches that are written but not yet durable.
    pub(crate) unsynced: Vec<(WalSeq, Vec<ConsensusRecord>, Option<SignMark>)>,
    pub(crate) blocks: BTreeMap<Height, (Arc<[u8]>, CommitCertificate)>,
    pub(crate) equivocations: Vec<Equivocation>,
    pub(crate) halted: Option<Halt>,
    pub(crate) fork: Option<ConflictingCommits>,
}

impl ConsensusNode {
    pub(crate) fn validator(index: usize) -> Self {
        Self {
            index,
            role: NodeBehaviour::Validator,
            timing: timing(),
            machine: None,
            doppelganger_check: false,
            incarnation: 0,
            log: Vec::new(),
            last_signed: None,
            durable: WalSeq(0),
            unsynced: Vec::new(),
            blocks: BTreeMap::new(),
            equivocations: Vec::new(),
            halted: None,
            fork: None,
        }
    }

    /// The last committed height.
    pub(crate) fn tip(&self) -> Height {
        self.blocks.keys().next_back().copied().unwrap_or_default()
    }

    /// The arguments with which a machine starts from this disk.
    pub(crate) fn start_values(&self, set: fn(Height) -> ValidatorSet) -> BootState {
        let committed = self.tip();
        let heights = committed.minus(5).next().0..=committed.plus(2).0;
        BootState {
            chain: chain(),
            committed,
            rosters: heights.map(|h| (Height(h), roster(set, Height(h)))).collect(),
            timing: self.timing,
            key: (self.role == NodeBehaviour::Validator).then(|| secret(self.index).public()),
            last_signed: self.last_signed,
            log: self.log.clone(),
            epoch: self.incarnation << 32,
            peer_order: self.incarnation,
        }
    }

    pub(crate) fn boot(&mut self, set: fn(Height) -> ValidatorSet) -> Vec<Effect> {
        self.incarnation += 1;
        self.durable = WalSeq(0);
        let values = self.start_values(set);
        let started = match self.doppelganger_check {
            true => Machine::boot_after_doppelganger_check(values),
            false => Machine::boot(values),
        };
        let (machine, effects) = started.unwrap();
        self.machine = Some(machine);
        effects
    }

    /// Stops the machine. Of the log records that are not durable, only the first `kept_records`
    /// survive.
    pub(crate) fn crash(&mut self, kept_records: usize) {
        self.machine = None;
        self.incarnation += 1;
        let pending = std::mem::take(&mut self.unsynced);
        self.log.extend(pending.into_iter().flat_map(|(_, records, _)| records).take(kept_records));
    }

    /// Makes the log batches up to `seq` durable.
    pub(crate) fn sync_disk(&mut self, seq: WalSeq) {
        let (synced, pending) =
            std::mem::take(&mut self.unsynced).into_iter().partition(|(s, _, _)| *s <= seq);
        self.unsynced = pending;
        let synced: Vec<(WalSeq, Vec<ConsensusRecord>, Option<SignMark>)> = synced;
        for (_, records, mark) in synced {
            self.log.extend(records);
            self.last_signed = mark.map(LastSigned::from).or(self.last_signed);
        }
        self.durable = self.durable.max(seq);
    }

    pub(crate) fn block_of(&self, id: BlockId) -> Option<Arc<[u8]>> {
        self.blocks.values().find(|(_, c)| c.block == id).map(|(block, _)| Arc::clone(block))
    }

    /// The answer to a block sync request: up to 64 committed blocks from `height` on.
    pub(crate) fn decided_from(&self, height: Height) -> Vec<CertifiedBlock> {
        let decided = self.blocks.range(height..).take(64);
        let decided = decided.map(|(_, (block, certificate))| CertifiedBlock {
            block: Arc::clone(block),
            certificate: certificate.clone(),
        });
        decided.collect()
    }
}
