//! The records that a simulated node's workflows store: attestations, and evidence of equivocation. Each
//! kind has an append-only file on the simulated disk. After a restart, the types here rebuild their
//! maps from the records that survived.

use std::collections::BTreeMap;

use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, EvidenceId, JobId};
use palisade_storage::attestations::StoredAttestation;

/// The simulated disk identifies files by number ([`crate::app::RecoveredFiles`]).
pub(super) const ATTESTATIONS_FILE: u8 = 0;
pub(super) const PAIRS_FILE: u8 = 1;

/// First byte of a record in `PAIRS_FILE`. The evidence id follows, and the pair if it is added.
const PAIR_ADDED: u8 = 1;
const PAIR_REMOVED: u8 = 2;

/// The durable attestations. As in the `storage` crate, the first one of a job is never replaced.
#[derive(Debug)]
pub(super) struct Attestations(BTreeMap<JobId, (Answer, Trace)>);

impl Attestations {
    pub(super) fn read(records: &[Vec<u8>]) -> Self {
        let mut attestations = Self(BTreeMap::new());
        records
            .iter()
            .filter_map(|bytes| decode_canonical(bytes).ok())
            .for_each(|it| attestations.add(&it));
        attestations
    }

    /// Adds an attestation whose record has become durable.
    pub(super) fn add(&mut self, attestation: &StoredAttestation) {
        self.0.entry(attestation.job).or_insert((attestation.answer, attestation.trace));
    }

    pub(super) fn get(&self, job: &JobId) -> Option<(Answer, Trace)> {
        self.0.get(job).copied()
    }
}

/// Equivocations whose evidence is not on the chain yet. Each is an encoded pair of conflicting messages.
#[derive(Debug)]
pub(super) struct StoredPairs(BTreeMap<EvidenceId, Vec<u8>>);

impl StoredPairs {
    pub(super) fn read(records: &[Vec<u8>]) -> Self {
        let mut pairs = BTreeMap::new();
        for bytes in records {
            let Some((kind, rest)) = bytes.split_first() else {
                continue;
            };
            let Some((id, pair)) = rest.split_first_chunk::<32>() else {
                continue;
            };
            let id = EvidenceId(Digest(*id));
            if *kind == PAIR_ADDED {
                pairs.insert(id, pair.to_vec());
            } else {
                pairs.remove(&id);
            }
        }
        Self(pairs)
    }

    pub(super) fn all(&self) -> Vec<Vec<u8>> {
        self.0.values().cloned().collect()
    }

    /// Returns the record to append, unless the pair is stored already.
    pub(super) fn add(&mut self, id: EvidenceId, pair: Vec<u8>) -> Option<Vec<u8>> {
        if self.0.contains_key(&id) {
            return None;
        }
        let record = [&[PAIR_ADDED], id.0.as_bytes().as_slice(), &pair].concat();
        self.0.insert(id, pair);
        Some(record)
    }

    /// Returns the record to append, if the pair was stored.
    pub(super) fn remove(&mut self, id: EvidenceId) -> Option<Vec<u8>> {
        self.0.remove(&id)?;
        Some([&[PAIR_REMOVED], id.0.as_bytes().as_slice()].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_protocol::digest::sha256;

    #[test]
    fn the_first_attestation_of_a_job_is_read_after_a_restart() {
        let job = JobId(sha256(b"job"));
        let record = |trace: Trace| {
            let answer = Answer {
                outcome: palisade_protocol::job::Outcome::Ok,
                result_root: Digest::ZERO,
                output_bytes: 0,
                fuel: palisade_protocol::units::Fuel(1),
                trace_hash: trace.hash(),
            };
            let (started, client) = Default::default();
            palisade_protocol::codec::encode(&StoredAttestation {
                job,
                started,
                client,
                answer,
                trace,
            })
        };
        let first = Trace(sha256(b"one"));
        let second = Trace(sha256(b"other"));
        let restarted = Attestations::read(&[record(first), record(second)]);
        assert_eq!(restarted.get(&job).map(|(_, trace)| trace), Some(first));
    }

    #[test]
    fn a_removed_pair_is_not_read_again() {
        let id = EvidenceId(sha256(b"offence"));
        let mut pairs = StoredPairs::read(&[]);
        let add_record = pairs.add(id, b"pair".to_vec()).unwrap();
        assert_eq!(pairs.add(id, b"pair".to_vec()), None);
        assert_eq!(StoredPairs::read(std::slice::from_ref(&add_record)).all(), [b"pair"]);
        let remove_record = pairs.remove(id).unwrap();
        assert_eq!(StoredPairs::read(&[add_record, remove_record]).all().len(), 0);
    }
}
