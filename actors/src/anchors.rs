//! Compares the audit log with the validator's anchor on the chain, and prepares the next anchor.
//!
//! A task repeats the comparison whenever the log or the anchor has changed. Its result is an
//! [`AnchorUpdate`] that names the anchor which was compared, and the ledger ignores it if that
//! anchor is outdated. A node that is catching up therefore cannot replace an anchor that it has not
//! seen. If the log lacks anchored records, the update has no proof, and the ledger records a gap.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use palisade_ledger::staking::AnchoredLog;
use palisade_metrics::{IntGauge, Registry};
use palisade_net::NetHandle;
use palisade_protocol::audit::{Anchor, AnchorUpdate};
use palisade_protocol::digest::{ChainId, Digest};
use palisade_storage::audit::read::{ReadExtent, prove_prefix};
use palisade_storage::handle::StorageHandle;
use tokio::sync::watch;

use crate::audit::AuditTrail;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::SharedKeyring;

/// Shortest time between two comparisons. Each reads up to a segment of the log.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time until a comparison is repeated that could not read the log.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Number of own anchors that are remembered: more than can be on their way into a block.
const OFFERED_MAX: usize = 256;

/// The result of the last comparison.
#[derive(Clone, Debug, Default)]
pub(crate) struct AnchorStatus {
    /// What the next validator transaction carries.
    pub(crate) update: Option<AnchorUpdate>,
    /// The gaps on the chain, plus one if `update` will add one.
    pub(crate) gaps: u32,
}

/// What the comparisons of this run have shown.
#[derive(Debug, Default)]
struct Comparisons {
    /// The newest anchors that this run has offered. The open log is known to extend them.
    offered: VecDeque<Anchor>,
    /// The anchor on the chain, while the log lacks its records.
    lost: Option<Anchor>,
    /// Whether a comparison has succeeded. Until then, summaries of the log are not trusted.
    has_matched: bool,
}

impl Comparisons {
    /// Returns the update from the chain's anchor to `newest`; `None` if there is nothing new.
    /// `prove` reads the proof for an older anchor from the log.
    fn compare(
        &mut self,
        anchored: Option<Anchor>,
        newest: Anchor,
        prove: impl FnOnce(Anchor, ReadExtent) -> io::Result<Option<Vec<Digest>>>,
    ) -> io::Result<Option<AnchorUpdate>> {
        let mut proof = None;
        if let Some(older) = anchored.filter(|older| self.lost != Some(*older)) {
            let is_own = self.offered.contains(&older);
            let reading =
                if is_own || self.has_matched { ReadExtent::Tail } else { ReadExtent::Whole };
            proof = prove(older, reading)?;
            if is_own && proof.is_none() {
                // Each further anchor would be a gap too. The old one stays, and shows the change.
                return Err(io::Error::other("the files were changed while the node ran"));
            }
            self.has_matched |= proof.is_some();
            self.lost = proof.is_none().then_some(older);
        }
        if newest.size == 0 || anchored == Some(newest) {
            return Ok(None);
        }
        if self.offered.front() != Some(&newest) {
            self.offered.push_front(newest);
            self.offered.truncate(OFFERED_MAX);
        }
        let proof = proof.unwrap_or_default();
        Ok(Some(AnchorUpdate { replaces: anchored, anchor: newest, proof }))
    }
}

/// The task that runs the comparisons.
#[derive(Debug)]
pub(crate) struct Anchoring {
    pub(crate) chain: ChainId,
    /// Directory of the audit log.
    pub(crate) dir: PathBuf,
    pub(crate) keys: SharedKeyring,
    pub(crate) snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    pub(crate) storage: StorageHandle,
    pub(crate) audit: AuditTrail,
    pub(crate) gaps: IntGauge,
    pub(crate) status: watch::Sender<AnchorStatus>,
}

impl Anchoring {
    /// Registers the gauge for [`Self::gaps`].
    pub(crate) fn register_gauge(registry: &Registry) -> Result<IntGauge, palisade_metrics::Error> {
        registry.gauge(
            "palisade_audit_gaps",
            "How often the audit log of this node's validator lacked records that were anchored on the chain",
        )
    }

    /// Publishes the gaps that the chain has, and spawns the task.
    pub(crate) fn start(self, net: &NetHandle) {
        self.publish(None, self.on_chain().flatten().map_or(0, |log| log.gaps));
        net.spawn(self.run());
    }

    /// What the chain has of this node's log; `None` if the node is no validator.
    fn on_chain(&self) -> Option<Option<AnchoredLog>> {
        let state = &self.snapshots.borrow().state;
        Some(state.validators.get(&self.keys.validator(state)?)?.audit)
    }

    async fn run(self) {
        let mut comparisons = Comparisons::default();
        let mut compared = None;
        loop {
            // The chain is read first, so its anchor is never ahead of an intact log.
            let inputs = self.on_chain().map(|log| (log, self.storage.audit_anchor()));
            if let Some((log, newest)) = inputs.filter(|_| inputs != compared) {
                let chain = self.chain;
                let dir = self.dir.clone();
                let had_gap = comparisons.lost.is_some();
                let task = tokio::task::spawn_blocking(move || {
                    let prove =
                        |older, reading| prove_prefix(&dir, chain, (older, newest), reading);
                    let update = comparisons.compare(log.map(|log| log.anchor), newest, prove);
                    (comparisons, update)
                });
                // The task fails only if the node stops.
                let Ok((returned, update)) = task.await else { return };
                comparisons = returned;
                match update {
                    Ok(update) => {
                        if let Some(lost) = comparisons.lost.filter(|_| !had_gap) {
                            self.report_gap(lost, newest);
                        }
                        let found = u32::from(comparisons.lost.is_some());
                        self.publish(update, log.map_or(0, |log| log.gaps).saturating_add(found));
                        compared = inputs;
                    }
                    Err(error) => {
                        tracing::error!(%error, next = "palisade node audit", "audit_not_compared");
                        tokio::time::sleep(RETRY_INTERVAL).await;
                    }
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn report_gap(&self, lost: Anchor, newest: Anchor) {
        let anchored = lost.size;
        let records = newest.size;
        let detail = "the audit log was cut, replaced or rewritten";
        tracing::error!(anchored, records, detail, next = "palisade node audit", "audit_gap");
        let subject = format!("{anchored} anchored records with root {}", lost.root);
        self.audit.record("node", "audit_gap", subject, Digest::ZERO);
    }

    fn publish(&self, update: Option<AnchorUpdate>, gaps: u32) {
        self.gaps.set(gaps.into());
        self.status.send_replace(AnchorStatus { update, gaps });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROOF: [Digest; 1] = [Digest::ZERO];

    fn anchor(size: u8) -> Anchor {
        Anchor { size: size.into(), root: Digest([size; 32]) }
    }

    /// Compares with a log that must be read as `expected`, and that has the anchored records or not.
    /// Returns the proof of the update.
    fn compare(
        comparisons: &mut Comparisons,
        (anchored, newest): (u8, u8),
        expected: Option<ReadExtent>,
        found: Option<[Digest; 1]>,
    ) -> io::Result<Vec<Digest>> {
        let prove = |_, reading| {
            assert_eq!(Some(reading), expected);
            Ok(found.map(Vec::from))
        };
        let update = comparisons.compare(Some(anchor(anchored)), anchor(newest), prove)?.unwrap();
        assert_eq!((update.replaces, update.anchor), (Some(anchor(anchored)), anchor(newest)));
        Ok(update.proof)
    }

    #[test]
    fn a_gap_is_offered_until_the_chain_has_it_and_only_once() {
        let it = &mut Comparisons::default();
        assert!(compare(it, (11, 3), Some(ReadExtent::Whole), None).unwrap().is_empty());
        assert!(compare(it, (11, 12), None, Some(PROOF)).unwrap().is_empty());
        assert_eq!(it.lost, Some(anchor(11)));
        assert_eq!(compare(it, (3, 12), Some(ReadExtent::Tail), Some(PROOF)).unwrap(), PROOF);
        assert_eq!(it.lost, None);
    }

    #[test]
    fn a_node_that_catches_up_compares_each_anchor() {
        let it = &mut Comparisons::default();
        assert_eq!(compare(it, (2, 5), Some(ReadExtent::Whole), Some(PROOF)).unwrap(), PROOF);
        assert!(compare(it, (11, 5), Some(ReadExtent::Tail), None).unwrap().is_empty());
        assert_eq!(it.lost, Some(anchor(11)));
    }

    #[test]
    fn a_failed_read_is_no_gap() {
        let it = &mut Comparisons::default();
        let unreadable = |_, _| Err(io::Error::other("too many open files"));
        assert!(it.compare(Some(anchor(2)), anchor(5), unreadable).is_err());
        assert_eq!(compare(it, (2, 5), Some(ReadExtent::Whole), Some(PROOF)).unwrap(), PROOF);
        assert!(compare(it, (5, 6), Some(ReadExtent::Tail), None).is_err());
        assert_eq!(it.lost, None);
    }
}
