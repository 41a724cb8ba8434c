//! Builds job receipts and certified headers for the API, from the chain index and the block log.
//!
//! Clients verify both offline against the genesis file. Both therefore contain a trust path: the
//! headers that prove the changes of the validator set since genesis. See [`api::receipt`].

use api::receipt::{CertifiedHeader, ReceiptParts};
use api::{ErrorCode, Problem};
use ledger::receipt::ProvenRecord;
use protocol::codec::{decode_canonical, encode};
use protocol::digest::{JobId, TxId};
use protocol::events::Event;
use protocol::light_client::TrustPath;
use protocol::units::Height;
use protocol::vote::CommitCertificate;
use storage::chain_index::IndexedJob;
use storage::set_changes::{SetChangeError, certified_set, trust_path};

use super::History;

impl History {
    /// Collects the parts of a job's receipt.
    pub(crate) fn receipt(&self, job: &JobId) -> Result<ReceiptParts, Problem> {
        let indexed = self.job(job)?;
        let not_ended = || Problem::new(ErrorCode::ReceiptNotEnded, job);
        let (end_height, record) = indexed.record.as_ref().ok_or_else(not_ended)?;
        let record = decode_canonical::<ProvenRecord>(record);
        let record = record.map_err(|error| Problem::new(ErrorCode::Internal, error))?;
        // The receipt holds the job's transactions, so all blocks since its submission are needed.
        let mut events = indexed.events.iter();
        let queued = events.find(|entry| matches!(entry.event, Event::Queued { .. }));
        let first = self.first_height();
        if queued.is_none_or(|queued| queued.id.height < first) {
            let text = format!("job {job} is older than the oldest stored block, {first}");
            return Err(Problem::new(ErrorCode::BlockPruned, text));
        }
        // The state root after the job's last block is in the next header. Until that block is
        // committed, the job is reported as not ended.
        let stored = self.block(end_height.next()).ok_or_else(not_ended)?;
        let missing =
            |part: &str| Problem::new(ErrorCode::BlobMissing, format!("{part} of job {job}"));
        let mut commits = Vec::new();
        let mut reveals = Vec::new();
        for (commit, reveal) in commits_and_reveals(&indexed) {
            let bytes = |id: &TxId| self.tx_bytes(id).ok_or_else(|| missing("a transaction"));
            commits.push(bytes(&commit)?);
            if let Some(reveal) = reveal {
                reveals.push(bytes(&reveal)?);
            }
        }
        self.check_indexed()?;
        // A receipt needs only a correct state root, so unlike in `certified_header` the path need
        // not end with the parent. See `protocol::light_client`.
        let TrustPath { links, certificate } = self.trust_path(&stored.certificate)?;
        Ok(ReceiptParts {
            chain: self.genesis_set.chain(),
            job: *job,
            spec: self.spec(&indexed).ok_or_else(|| missing("the request"))?,
            commits,
            reveals,
            proof: encode(&record.proof),
            record: record.record,
            header: stored.block.header,
            certificate,
            trust_path: links,
        })
    }

    /// The header of a block, with the proof that the chain's validators have committed it.
    pub(crate) fn certified_header(&self, height: Height) -> Result<CertifiedHeader, Problem> {
        let stored = self.block(height).ok_or_else(|| self.no_block(height))?;
        self.check_indexed()?;
        // Only the validator set of `height` can prove that this block was committed. The parent
        // header names that set, so the trust path must end with the parent.
        let trust_path = match height.previous() {
            Height::ZERO => Vec::new(),
            parent_height => {
                let parent = certified_set(parent_height, self.storage.blocks(), self.index());
                let parent = parent.map_err(|error| self.set_change_problem(error))?;
                self.trust_path(&parent.certificate)?.through(parent)
            }
        };
        Ok(CertifiedHeader::new(
            &self.genesis_set.chain(),
            &stored.block.header,
            &stored.certificate,
            &trust_path,
        ))
    }

    /// The encoded `JobSpec` of a job, from the transaction that submitted it.
    fn spec(&self, indexed: &IndexedJob) -> Option<Vec<u8>> {
        let tx = indexed.events.iter().find_map(|entry| match &entry.event {
            Event::Queued { tx, .. } => Some(*tx),
            _ => None,
        })?;
        let bytes = self.tx_bytes(&tx)?;
        let signed = protocol::signed::Signed::<protocol::tx::Tx>::from_bytes(&bytes).ok()?;
        match signed.message.body {
            protocol::tx::TxBody::SubmitJob(submit) => Some(submit.spec.bytes()),
            _ => None,
        }
    }

    /// The headers that lead from genesis to a certificate.
    fn trust_path(&self, certificate: &CommitCertificate) -> Result<TrustPath, Problem> {
        let found = trust_path(&self.storage, self.genesis_set.set(), certificate);
        let found = found.map_err(|error| self.set_change_problem(error))?;
        found.ok_or_else(|| {
            let first = self.first_height();
            let text = format!("the node lacks validator set changes before block {first}");
            Problem::new(ErrorCode::ReceiptNoPath, text)
        })
    }

    /// Converts an error from reading the changes of the validator set to an API error.
    fn set_change_problem(&self, error: SetChangeError) -> Problem {
        match error {
            SetChangeError::BlockMissing { height } => self.no_block(height),
            other => Problem::new(ErrorCode::Internal, other),
        }
    }
}

/// Returns the ids of the commit transaction and, if any, the reveal transaction of each committee
/// seat that has committed, ordered by seat number.
fn commits_and_reveals(indexed: &IndexedJob) -> Vec<(TxId, Option<TxId>)> {
    let mut by_seat = std::collections::BTreeMap::new();
    for entry in &indexed.events {
        match &entry.event {
            Event::Committed { seat, tx, .. } => {
                by_seat.entry(*seat).or_insert((*tx, None));
            }
            Event::Revealed { seat, tx, .. } => {
                if let Some((_, reveal)) = by_seat.get_mut(seat) {
                    *reveal = Some(*tx);
                }
            }
            _ => {}
        }
    }
    by_seat.into_values().collect()
}
