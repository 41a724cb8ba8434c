//! Goal: each kept block is served with the validator set that its header names, and opens its checkpoint.
//! Method: commit a chain whose set changes at known heights, and read each block at once and after a restart.

use std::collections::BTreeMap;

use palisade_protocol::block::Header;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{ValidatorId, sha256};
use palisade_protocol::history::{Checkpoint, block_leaf, results_root};
use palisade_protocol::keys::{SecretKey, Signature};
use palisade_protocol::light_client::LightBlock;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::units::{Height, Round, TimeMs};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};
use palisade_protocol::vote::{CertificateSignature, CommitCertificate};
use palisade_storage::StorageHandle;
use palisade_storage::blocks::CommittedBlock;
use palisade_storage::chain_index::BlockResults;
use palisade_storage::light_blocks::{LightBlockError, checkpoint_block, light_block};

use crate::setup::{ask, home, open, state};

/// Heights at which a new validator set takes effect. The headers at 4, 5 and 11 announce them.
const FIRST_HEIGHTS: [u64; 4] = [1, 5, 6, 12];

/// The only validator at a height. It has a different consensus key in each set.
fn validator(height: u64) -> ValidatorEntry {
    let since = FIRST_HEIGHTS.iter().rev().find(|first| **first <= height);
    let seed = u8::try_from(*since.unwrap()).unwrap();
    ValidatorEntry {
        id: ValidatorId(sha256(b"validator")),
        consensus_key: SecretKey::from_bytes(&[seed; 32]).unwrap().public(),
        power: 1,
    }
}

fn set(height: u64) -> ValidatorSet {
    ValidatorSet::new(vec![validator(height)])
}

/// The header at a height, with a dummy certificate and the validator set of the next height.
fn certified(height: u64) -> LightBlock {
    let header = Header {
        height: Height(height),
        time_ms: TimeMs(height),
        next_set: set(height + 1).digest(),
        ..Header::ZERO
    };
    let certificate = CommitCertificate {
        height: header.height,
        round: Round::ZERO,
        block: header.id(),
        signatures: vec![CertificateSignature {
            signer: validator(height).consensus_key,
            signature: Signature([0; Signature::LEN]),
        }],
    };
    LightBlock { header, certificate, next_set: set(height + 1) }
}

/// The history after this height.
fn history(height: u64) -> Frontier {
    let leaf = |height| block_leaf(&certified(height).header.id(), &results_root(&[]));
    (1..=height).map(leaf).collect()
}

/// The results of a block without statements.
pub(crate) fn results(height: u64) -> BlockResults {
    BlockResults {
        block: certified(height).header.id(),
        before: history(height - 1),
        results_root: results_root(&[]),
        statements: [].into(),
    }
}

/// Commits a block. As in the ledger, a set is known two heights before it comes into force.
fn commit(handle: &StorageHandle, height: u64, known_sets: &[u64]) {
    let LightBlock { header, certificate, .. } = certified(height);
    let block = CommittedBlock {
        height: header.height,
        id: header.id(),
        block: encode(&header),
        certificate: encode(&certificate),
    };
    let mut state = state(height);
    state.index.block(header.height, &[], BTreeMap::new(), results(height));
    for &first in known_sets {
        if first == height + 2 || (first, height) == (1, 1) {
            state.index.validator_set(Height(first), &set(first));
        }
    }
    ask(|answer| handle.commit_block(block, state, answer)).unwrap();
}

#[test]
fn each_block_is_served_as_soon_as_it_is_durable_and_after_a_restart() {
    let assert_served = |handle: &StorageHandle, height| {
        assert_eq!(light_block(handle, Height(height)).unwrap(), certified(height));
        let last = checkpoint_block(handle, Height(height)).unwrap();
        assert_eq!(last.checkpoint(), Checkpoint::of(&history(height)));
        assert_eq!(last.next_set, set(height + 1));
    };
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    for height in 1..=18 {
        commit(&storage.handle(), height, &FIRST_HEIGHTS);
        assert_served(&storage.handle(), height);
    }
    storage.close().unwrap();
    let (storage, _) = open(home.path()).unwrap();
    (1..=18).for_each(|height| assert_served(&storage.handle(), height));
    storage.close().unwrap();
}

#[test]
fn a_block_is_missing_if_it_is_not_kept_or_the_index_lacks_its_set() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    (1..=4).for_each(|height| commit(&handle, height, &[1]));
    handle.blocks().keep_from(Height(3)).unwrap();
    assert_eq!(light_block(&handle, Height(3)).unwrap(), certified(3));
    for height in [0, 2, 4, 5, u64::MAX] {
        let refused = light_block(&handle, Height(height));
        assert!(matches!(refused, Err(LightBlockError::BlockMissing { .. })), "{refused:?}");
    }
    storage.close().unwrap();
}
