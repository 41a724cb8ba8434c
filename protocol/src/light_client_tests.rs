//! Tests of the light client: it accepts a header only if more than two thirds of its trusted
//! validator set have signed it, and `TrustPath::find` skips as many headers as possible.

use std::convert::Infallible;
use std::ops::Range;

use super::*;
use crate::digest::{Digest, ValidatorId, sha256};
use crate::keys::{SecretKey, Signature};
use crate::signed::Signed;
use crate::units::{Round, TimeMs};
use crate::vote::CertificateSignature;
use crate::vrf::VrfProof;

fn chain() -> ChainId {
    ChainId::of_genesis(b"palisade-local")
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32]).unwrap()
}

/// A set of three validators, with the key seeds `seed..seed + 3`.
fn set(seed: u8) -> ValidatorSet {
    set_of(seed..seed + 3)
}

/// A set of validators with equal power, whose keys have these seeds.
fn set_of(seeds: Range<u8>) -> ValidatorSet {
    let member = |seed: u8| ValidatorEntry {
        id: ValidatorId(sha256(&[seed])),
        consensus_key: key(seed).public(),
        power: 1,
    };
    ValidatorSet::new(seeds.map(member).collect())
}

/// A header that is signed by `set(voters)` and commits to `set(next)` as the next set.
fn link(height: u64, voters: u8, next: u8) -> CertifiedSet {
    link_of(height, voters..voters + 3, next..next + 3)
}

/// As [`link`], for sets with any range of key seeds.
fn link_of(height: u64, voters: Range<u8>, next: Range<u8>) -> CertifiedSet {
    let next_set = set_of(next);
    let header = Header {
        version: 1,
        height: Height(height),
        time_ms: TimeMs(height),
        parent: Digest::ZERO,
        state_root: Digest::ZERO,
        body_hash: Digest::ZERO,
        next_set: next_set.digest(),
        builder: ValidatorId::ZERO,
        build_round: Round::ZERO,
        proof: VrfProof([0; VrfProof::LEN]),
        signature: Signature([0; Signature::LEN]),
    };
    let mut certificate = CommitCertificate {
        height: header.height,
        round: Round::ZERO,
        block: header.id(),
        signatures: Vec::new(),
    };
    for key in voters.map(key) {
        let vote = certificate.vote(key.public());
        certificate.signatures.push(CertificateSignature {
            signer: key.public(),
            signature: Signed::sign(vote, &key, &chain()).signature,
        });
    }
    certificate.signatures.sort_by_key(|part| part.signer);
    CertifiedSet { header, certificate, next_set }
}

fn checkpoint(link: &CertifiedSet) -> Checkpoint {
    Checkpoint { height: link.header.height, block: link.header.id() }
}

#[test]
fn trust_follows_set_changes_from_a_checkpoint() {
    let first = link(10, 1, 1);
    let mut trusted = TrustedSet::after_checkpoint(chain(), &checkpoint(&first), &first).unwrap();
    assert_eq!((trusted.height(), trusted.set()), (Height(10), &set(1)));
    trusted.follow(&link(15, 1, 2)).unwrap();
    trusted.follow(&link(16, 2, 3)).unwrap();
    assert_eq!((trusted.height(), trusted.set()), (Height(16), &set(3)));
    let last = link(90, 3, 3);
    assert_eq!(trusted.verify(&last.header, &last.certificate), Ok(()));
}

#[test]
fn invalid_headers_leave_the_trusted_set_unchanged() {
    let first = link(10, 1, 1);
    let trusted = TrustedSet::after_checkpoint(chain(), &checkpoint(&first), &first).unwrap();
    let (found, last) = (Height(10), Height(10));
    let mut other_set = link(15, 1, 2);
    other_set.next_set = set(3);
    let mut other_block = link(15, 1, 2);
    other_block.certificate = link(16, 1, 2).certificate;
    let mut no_quorum = link(15, 1, 2);
    no_quorum.certificate.signatures.pop();
    let insufficient = CertificateError::InsufficientPower { found: 2, total: 3 };
    for (link, expected) in [
        (link(10, 1, 2), TrustError::Height { found, last }),
        (other_set, TrustError::NextSet),
        (other_block, TrustError::OtherBlock),
        (no_quorum, TrustError::Certificate(insufficient)),
    ] {
        let mut changed = trusted.clone();
        assert_eq!(changed.follow(&link), Err(expected));
        assert_eq!(changed, trusted);
    }
    let unknown_signers = trusted.clone().follow(&link(15, 4, 4));
    assert!(matches!(unknown_signers, Err(TrustError::Certificate(_))));
}

#[test]
fn header_and_set_must_match_the_checkpoint() {
    let (trusted_block, other_link) = (checkpoint(&link(10, 1, 1)), link(10, 1, 2));
    let after = |link: &CertifiedSet| TrustedSet::after_checkpoint(chain(), &trusted_block, link);
    let (found, expected) = (other_link.header.id(), trusted_block.block);
    assert_eq!(after(&other_link), Err(TrustError::Checkpoint { found, expected }));
    let mut other_set = link(10, 1, 1);
    other_set.next_set = set(2);
    assert_eq!(after(&other_set), Err(TrustError::NextSet));
}

/// Finds a path from `set_of(start)` to the last of `headers`, whose heights must be 1, 2 and so
/// on.
fn path_to_last(start: Range<u8>, headers: &[CertifiedSet]) -> Option<TrustPath> {
    let heights: Vec<Height> = headers.iter().map(|link| link.header.height).collect();
    let (last, changes) = heights.split_last().unwrap();
    let at = |height: Height| &headers[usize::try_from(height.0).unwrap() - 1];
    let read = |height| Ok::<_, Infallible>(at(height).clone());
    let found = TrustPath::find(&set_of(start), changes, &at(*last).certificate, read);
    found.unwrap()
}

/// The length of a path depends on how much stake has changed hands. One of ten validators is
/// replaced at each height, so a set keeps a quorum of seven signers for three further heights.
#[test]
fn a_path_needs_a_header_for_each_third_of_the_stake() {
    let replaced = |height: u8| {
        let (voters, next) = (height..height + 10, height + 1..height + 11);
        link_of(height.into(), voters, next)
    };
    let headers: Vec<CertifiedSet> = (1..=21).map(replaced).collect();
    let path = path_to_last(1..11, &headers).unwrap();
    let heights: Vec<u64> = path.links.iter().map(|link| link.header.height.0).collect();
    assert_eq!(heights, [4, 8, 12, 16, 20]);

    let first = link_of(1, 1..11, 1..11);
    let mut trusted = TrustedSet::after_checkpoint(chain(), &checkpoint(&first), &first).unwrap();
    for link in path.through(headers[20].clone()) {
        trusted.follow(&link).unwrap();
    }
    assert_eq!(trusted.set(), &set_of(22..32));
    assert_eq!(path_to_last(30..40, &headers), None, "an unrelated set has no path");
}

/// Each header has nine permanent signers and one that changes. The first set still proves the last
/// header directly, and the signature of the outsider is dropped.
#[test]
fn a_set_proves_all_headers_that_two_thirds_of_it_sign() {
    let with_outsider = |height: u8| {
        let mut link = link_of(height.into(), 1..10, 1..10);
        let other = link_of(height.into(), 10 + height..11 + height, 1..10);
        link.certificate.signatures.extend(other.certificate.signatures);
        link.certificate.signatures.sort_by_key(|part| part.signer);
        link
    };
    let headers: Vec<CertifiedSet> = (1..=20).map(with_outsider).collect();
    let path = path_to_last(1..11, &headers).unwrap();
    assert!(path.links.is_empty());
    assert_eq!(path.certificate, link_of(20, 1..10, 1..10).certificate);
}

#[test]
fn checkpoints_have_a_text_form() {
    let checkpoint = checkpoint(&link(10, 1, 1));
    let text = checkpoint.to_string();
    assert_eq!(text.parse::<Checkpoint>(), Ok(checkpoint));
    let hash = checkpoint.block;
    for text in [
        String::new(),
        "10".to_owned(),
        "10:".to_owned(),
        format!("0:{hash}"),
        format!("-1:{hash}"),
        format!("{text}0"),
        format!("{hash}:10"),
    ] {
        assert_eq!(text.parse::<Checkpoint>(), Err(BadCheckpoint), "{text}");
    }
}
