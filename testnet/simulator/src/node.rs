//! One simulated node: its consensus state machine, its application (`App`) and its disk.
//!
//! The `World` owns the nodes and drives them. `journal` writes to the disk, and `recovery` reads
//! it back after a crash.

mod journal;
mod recovery;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use palisade_consensus::{Machine, WalSeq};
use palisade_protocol::digest::{BlockId, ChainId};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::roster::Roster;
use palisade_protocol::signing::{Guard, LastSigned, SignPoint};
use palisade_protocol::units::{Height, TimeMs};
use palisade_protocol::vote::CommitCertificate;

pub(crate) use journal::{CompletedSync, PendingSync};
pub(crate) use recovery::RecoveredNode;

use super::disk::SimulatedFile;
use super::plan::DiskFile;
use super::rng::Rng;

/// The files of a node, which outlive its process.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) wal: SimulatedFile,
    /// Holds the last-signed watermark, which prevents double signing after a restart.
    pub(crate) sign_state: SimulatedFile,
    pub(crate) blocks: SimulatedFile,
    pub(crate) app_files: BTreeMap<u8, SimulatedFile>,
}

impl Disk {
    pub(crate) fn all(&mut self) -> impl Iterator<Item = &mut SimulatedFile> {
        let fixed = [&mut self.wal, &mut self.sign_state, &mut self.blocks];
        fixed.into_iter().chain(self.app_files.values_mut())
    }

    /// Selects a file of the disk. For `DiskFile::App` it is a random file of the app, or `None` if it has none.
    pub(crate) fn file(&mut self, file: DiskFile, rng: &mut Rng) -> Option<&mut SimulatedFile> {
        match file {
            DiskFile::Wal => Some(&mut self.wal),
            DiskFile::SignState => Some(&mut self.sign_state),
            DiskFile::BlockLog => Some(&mut self.blocks),
            DiskFile::App => {
                let index = rng.index(self.app_files.len());
                self.app_files.values_mut().nth(index)
            }
        }
    }
}

/// Sequence numbers of the last written (`_seq`) and last synced (`_durable`) record of each file.
#[derive(Debug, Clone, Default)]
pub(crate) struct SequenceNumbers {
    pub(crate) wal_seq: u64,
    pub(crate) wal_durable: u64,
    pub(crate) block_seq: u64,
    pub(crate) block_durable: u64,
    /// Number of writes to the sign-state, which alternate between its two slots.
    pub(crate) slot_seq: u64,
    /// The last written record of each file of the app, by file number.
    pub(crate) app_files: BTreeMap<u8, u64>,
}

/// A simulated node. After a crash, [`SimulatedNode::recover`] reads its state back from `disk`.
#[derive(Debug)]
pub(crate) struct SimulatedNode<A> {
    pub(crate) chain: ChainId,
    pub(crate) key: PublicKey,
    /// `None` while the process is down, as is `app`.
    pub(crate) machine: Option<Machine>,
    pub(crate) app: Option<A>,
    /// Rises at every start and end of the process. Events of an earlier incarnation are dropped.
    pub(crate) incarnation: u64,
    pub(crate) disk: Disk,
    pub(crate) seqs: SequenceNumbers,
    pub(crate) pending_syncs: VecDeque<PendingSync>,
    /// The newest WAL batch of this process that is durable.
    pub(crate) durable: WalSeq,
    /// The watermark that is durable in the sign-state.
    pub(crate) last_signed: Option<LastSigned>,
    /// The state of its remote signer, if it uses one.
    pub(crate) guard: Guard,
    /// The encoded blocks that are durable in the block log, with their certificates.
    pub(crate) blocks: BTreeMap<Height, (Arc<[u8]>, Arc<CommitCertificate>)>,
    /// The validator set and proposer order of each height.
    pub(crate) rosters: BTreeMap<Height, Roster>,
    /// Why the machine halted or the node refused to start. Such a node is never started again.
    pub(crate) stopped: Option<String>,
    /// The newest epoch of the machine's timers. It rises with every height and every start.
    pub(crate) epoch: u64,
    /// The first block id (`None` for nil) that this process saw each byzantine key sign at a height, round and
    /// step.
    pub(crate) observed: BTreeMap<(PublicKey, SignPoint), Option<BlockId>>,
    /// Keys that this process saw equivocate. The node must accuse them (invariant A2 in
    /// docs/simulator.md).
    pub(crate) equivocators: BTreeSet<PublicKey>,
}

impl<A> SimulatedNode<A> {
    /// Creates a node that is down and has an empty disk. `rosters` are those of heights 1 and 2.
    pub(crate) fn new(chain: ChainId, key: PublicKey, rosters: [Roster; 2]) -> Self {
        let [first, second] = rosters;
        Self {
            chain,
            key,
            machine: None,
            app: None,
            incarnation: 0,
            disk: Disk::default(),
            seqs: SequenceNumbers::default(),
            pending_syncs: VecDeque::new(),
            durable: WalSeq(0),
            last_signed: None,
            guard: Guard::new(Height::ZERO, TimeMs(0)),
            blocks: BTreeMap::new(),
            rosters: [(Height(1), first), (Height(2), second)].into(),
            stopped: None,
            epoch: 0,
            observed: BTreeMap::new(),
            equivocators: BTreeSet::new(),
        }
    }

    pub(crate) fn tip(&self) -> Height {
        self.blocks.keys().next_back().copied().unwrap_or_default()
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.machine.is_some()
    }

    /// Ends the process and discards its machine, its app and its pending syncs.
    pub(crate) fn end_process(&mut self) {
        self.incarnation += 1;
        self.machine = None;
        self.app = None;
        self.pending_syncs.clear();
        self.durable = WalSeq(0);
        self.observed.clear();
        self.equivocators.clear();
    }
}
