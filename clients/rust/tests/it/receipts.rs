//! Goal: a valid receipt verifies, and any change makes it invalid. The fixtures come from a
//! testnet of four validators, one of them faulty.

use api::ErrorCode;
use proptest::prelude::*;
use protocol::genesis::Genesis;
use protocol::keys::SecretKey;
use protocol::light_client::TrustedSet;
use protocol::signed::Message as _;
use protocol::units::{Height, Round};
use protocol::vote::CertificateSignature;
use testnet::home::{KeySource, NodeKeys};

use super::*;
use api::receipt::decode_hex;
use protocol::block::Header;
use protocol::light_client::CertifiedSet;
use protocol::vote::CommitCertificate;

const GENESIS: &[u8] = include_bytes!("../../tests/data/genesis.toml");
/// Receipt of a job that settled after the faulty validator was jailed. The validator set had
/// changed by then, so the trust path has one entry.
const SETTLED: &[u8] = include_bytes!("../../tests/data/receipt.json");
/// Receipt of the job in which the faulty validator revealed a wrong result. A vote of all
/// validators resolved the dispute.
const RESOLVED: &[u8] = include_bytes!("../../tests/data/resolved.json");
/// The result of both jobs.
const RESULT: &[u8] = include_bytes!("../../tests/data/result.bin");

/// Names of the validators in `GENESIS`.
pub(crate) const VALIDATORS: [&str; 4] = ["alice", "bob", "carol", "mallory"];

fn genesis() -> Genesis {
    Genesis::parse(GENESIS).unwrap()
}

fn is_valid(receipt: &[u8], genesis: &Genesis, result: Option<&[u8]>) -> bool {
    Receipt::parse(receipt).is_ok_and(|receipt| verify(&receipt, genesis, result).ok())
}

/// Creates a commit certificate for `header`, signed by the validators named in `voters`. The
/// header names the genesis validators as the next validator set.
pub(crate) fn certify(genesis: &Genesis, mut header: Header, voters: &[&str]) -> CertifiedSet {
    let next_set = TrustedSet::of_genesis(genesis).set().clone();
    header.next_set = next_set.digest();
    let mut certificate = CommitCertificate {
        height: header.height,
        round: Round::ZERO,
        block: header.id(),
        signatures: Vec::new(),
    };
    for name in voters {
        // Derive the keys of the fixtures' testnet, whose seed is 42. The operator key is not used.
        let operator = SecretKey::from_bytes(&[1; 32]).unwrap();
        let keys = NodeKeys::make(KeySource::Dev(42), name, operator).unwrap();
        let vote = certificate.vote(keys.consensus.public());
        certificate.signatures.push(CertificateSignature {
            signer: vote.signer,
            signature: keys.consensus.sign(&vote.signing_digest(&genesis.chain_id)),
        });
    }
    certificate.signatures.sort_by_key(|part| part.signer);
    CertifiedSet { header, certificate, next_set }
}

#[test]
fn receipt_verifies_offline() {
    let genesis = genesis();
    for (text, trust_path_len) in [(SETTLED, 1), (RESOLVED, 0)] {
        let receipt = Receipt::parse(text).unwrap();
        assert_eq!(receipt.trust_path.len(), trust_path_len);
        let verdict = verify(&receipt, &genesis, Some(RESULT));
        assert_eq!(verdict.first_failed(), None);
        assert_eq!(receipt.to_bytes(), text);
    }
}

/// Method: flip one bit in every byte of the file. Each change must be detected.
#[test]
fn every_changed_byte_invalidates_a_receipt() {
    let genesis = genesis();
    for index in 0..SETTLED.len() {
        let mut changed = SETTLED.to_vec();
        changed[index] ^= 1;
        assert!(!is_valid(&changed, &genesis, None), "byte {index}");
    }
}

#[test]
fn every_changed_byte_invalidates_a_result() {
    let genesis = genesis();
    for index in 0..RESULT.len() {
        let mut changed = RESULT.to_vec();
        changed[index] ^= 0x10;
        assert!(!is_valid(SETTLED, &genesis, Some(&changed)), "byte {index}");
    }
    assert!(!is_valid(SETTLED, &genesis, Some(&RESULT[..RESULT.len() - 1])));
    assert!(!is_valid(SETTLED, &genesis, Some(b"")));
}

#[test]
fn another_genesis_is_rejected() {
    let text = String::from_utf8(GENESIS.to_vec()).unwrap();
    let other =
        Genesis::parse(text.replace("palisade-local-demo", "palisade-local-other").as_bytes());
    let other = other.unwrap();
    let receipt = Receipt::parse(SETTLED).unwrap();
    assert_eq!(verify(&receipt, &other, None).first_failed().map(|(name, _)| name), Some("trust"));
}

/// Goal: the parts are verified independently, so the verdict names the broken one.
#[test]
fn failed_check_is_named() {
    let genesis = genesis();
    let valid = Receipt::parse(SETTLED).unwrap();
    let first_failed =
        |receipt: &Receipt| verify(receipt, &genesis, None).first_failed().map(|(name, _)| name);

    let mut receipt = valid.clone();
    receipt.reveals.pop();
    receipt.reveals.pop();
    assert_eq!(first_failed(&receipt), Some("signatures"));

    let mut receipt = valid.clone();
    receipt.commits.swap(0, 1);
    assert_eq!(first_failed(&receipt), Some("signatures"));

    let mut receipt = valid.clone();
    receipt.trust_path[0].certificate.clone_from(&receipt.certificate);
    assert_eq!(first_failed(&receipt), Some("trust"));

    let mut receipt = valid.clone();
    let link = receipt.trust_path[0].clone();
    receipt.trust_path.push(link);
    assert_eq!(first_failed(&receipt), Some("trust"), "heights in the trust path must increase");

    let mut receipt = valid.clone();
    receipt.certificate.clone_from(&receipt.trust_path[0].certificate);
    assert_eq!(first_failed(&receipt), Some("certificate"));

    let mut receipt = valid.clone();
    receipt.record.clone_from(&Receipt::parse(RESOLVED).unwrap().record);
    assert_eq!(first_failed(&receipt), Some("inclusion"));
}

/// Goal: a header needs the certificate of the validator set of its own height, which its parent
/// header names. An earlier set is not enough, as it may have signed a block that was not
/// committed.
#[test]
fn a_header_is_proved_by_the_header_before_it() {
    let genesis = genesis();
    let settled = Receipt::parse(SETTLED).unwrap();
    let certified = |height, voters: &[&str]| {
        let mut header: Header = decode_hex(&settled.header, "header").unwrap();
        header.height = Height(height);
        certify(&genesis, header, voters)
    };
    let verify_header = |path: &[CertifiedSet], last: &CertifiedSet| {
        let (header, certificate) = (&last.header, &last.certificate);
        CertifiedHeader::new(&genesis.chain_id, header, certificate, path).verify(&genesis)
    };
    let (parent, last) = (certified(8, &VALIDATORS), certified(9, &VALIDATORS));
    let path = std::slice::from_ref(&parent);
    assert_eq!(verify_header(path, &last).as_ref(), Ok(&last.header));
    assert!(verify_header(&[], &certified(1, &VALIDATORS)).is_ok());
    for (path, last) in [
        (vec![], &last),
        (vec![certified(7, &VALIDATORS)], &last),
        (vec![parent.clone(); 2], &last),
        (vec![certified(8, &VALIDATORS[2..])], &last),
        (vec![parent.clone()], &certified(9, &VALIDATORS[2..])),
    ] {
        assert!(verify_header(&path, last).is_err(), "{path:?}");
    }
}

#[test]
fn other_encodings_are_malformed() {
    let value: serde_json::Value = serde_json::from_slice(SETTLED).unwrap();
    let text = String::from_utf8(SETTLED.to_vec()).unwrap();
    let forms = [
        serde_json::to_vec(&value).unwrap(),
        serde_json::to_vec_pretty(&value).unwrap(),
        SETTLED[..SETTLED.len() - 1].to_vec(),
        [SETTLED, b"\n"].concat(),
        text.replace("\"spec\":", "\"spec\": ").into_bytes(),
        text.replacen('{', "{\"extra\":1,", 1).into_bytes(),
        Vec::new(),
        b"[]\n".to_vec(),
        b"{}\n".to_vec(),
    ];
    for form in forms {
        assert_eq!(Receipt::parse(&form).unwrap_err().code, ErrorCode::ReceiptMalformed);
    }
}

/// Goal: upper-case hex digits, which a hex decoder accepts, make a receipt malformed.
#[test]
fn upper_case_hex_is_malformed() {
    for index in 0..SETTLED.len() {
        let mut changed = SETTLED.to_vec();
        changed[index] = changed[index].to_ascii_uppercase();
        if changed != SETTLED {
            assert!(!is_valid(&changed, &genesis(), None), "upper case at {index}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// Method: replace, remove or insert any byte at any position.
    #[test]
    fn any_edit_invalidates_a_receipt(index in 0..SETTLED.len(), byte: u8, kind in 0..3_u8) {
        let mut changed = SETTLED.to_vec();
        match kind {
            0 => changed[index] = byte,
            1 => drop(changed.remove(index)),
            _ => changed.insert(index, byte),
        }
        prop_assume!(changed != SETTLED);
        prop_assert!(!is_valid(&changed, &genesis(), None));
    }
}
