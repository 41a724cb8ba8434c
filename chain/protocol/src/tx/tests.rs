//! Tests of the transaction encoding, ids and fees. Each transaction has exactly one encoding,
//! which `docs/reference/transactions.md` specifies.

use super::*;
use crate::attestation::{Answer, Trace};
use crate::audit::Anchor;
use crate::deposit::{FileClaim, NameHash};
use crate::digest::{Address, JobId, ValidatorId, sha256};
use crate::evidence::EvidenceKind;
use crate::governance::{Action, Guardian, Release, Upgrade};
use crate::job::{DeclineReason, JobParams, JobSpec, Outcome};
use crate::keys::SecretKey;
use crate::limits::ANCHOR_PROOF_HASHES_MAX;
use crate::manifest::ManifestRef;
use crate::units::Fuel;

fn key() -> SecretKey {
    SecretKey::from_bytes(&[1; 32]).unwrap()
}

fn chain() -> ChainId {
    ChainId::of_genesis(b"palisade-local")
}

fn tx(body: TxBody) -> Tx {
    Tx { fee: Amount(9), ..Tx::of_account(key().public(), 7, Height(11), body) }
}

fn transfer() -> Tx {
    tx(TxBody::Transfer(Transfer { to: Address([5; 20]), amount: Amount(3) }))
}

/// One body of each kind, in the order of `TxKind::ALL`.
fn every_body() -> Vec<TxBody> {
    let pk = key().public();
    let signature = Signature([3; 64]);
    let heartbeat = Heartbeat {
        height: Height(3),
        block: crate::digest::BlockId(sha256(b"block")),
        consensus: signature,
        session: signature,
    };
    let job = JobId(sha256(b"job"));
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: sha256(b"result"),
        output_bytes: 9,
        fuel: Fuel(1),
        trace_hash: sha256(b"trace hash"),
    };
    let statements = [
        SeatStatement::Attest { answer, seal: sha256(b"seal") },
        SeatStatement::Decline(DeclineReason::MemoryLimit),
        SeatStatement::RevealTrace(Trace(sha256(b"trace"))),
    ];
    let spec = JobSpec {
        model: ManifestRef::new(1, sha256(b"model")),
        engine: 1,
        input: ManifestRef::new(1, sha256(b"input")),
        input_proof: sha256(b"shown"),
        params: JobParams::default(),
        fuel_limit: Fuel(1),
        max_price: Amount(9),
        priority_fee: Amount(2),
        expiry: Height(50),
        listing: None,
    };
    vec![
        TxBody::Transfer(Transfer { to: Address([5; 20]), amount: Amount(3) }),
        TxBody::RegisterValidator(RegisterValidator {
            moniker: "alice".to_owned(),
            consensus_pk: pk,
            session_pk: pk,
            consensus_proof: signature,
            session_proof: signature,
            peer_id: "16Uiu2".to_owned(),
            self_bond: Amount(1),
        }),
        TxBody::Bond(Bond { amount: Amount(1) }),
        TxBody::Unbond(Unbond { amount: Amount(1) }),
        TxBody::SetPayout(SetPayout { to: pk.address() }),
        TxBody::SubmitJob(SubmitJob { spec }),
        TxBody::CancelJob(CancelJob { job }),
        TxBody::Report(Report {
            seen: Height(4),
            number: 1,
            availability: Some(HostStatus::Unavailable(UnavailableReason::DiskShort)),
            entries: statements.map(|statement| ReportEntry { job, statement }).to_vec(),
            models_held: vec![sha256(b"held")],
            model_lost: Some(sha256(b"lost")),
            claim_confirmed: Some(FileClaim {
                model: sha256(b"model"),
                member: NameHash(sha256(b"member")),
                proof: sha256(b"proof"),
            }),
            model_bytes_max: Some(3 << 30),
            hosts: Some(12),
            times: vec![SeatTimes { download: 1, queue: 2, load: 3, run: 4 }],
        }),
        TxBody::SubmitEvidence(SubmitEvidence {
            kind: EvidenceKind::DoubleVote,
            a: vec![1],
            b: vec![2],
        }),
        TxBody::Activate(heartbeat),
        TxBody::RotateKey(RotateKey {
            serial: 1,
            consensus: Some(NewKey { key: pk, proof: signature }),
            session: None,
        }),
        TxBody::ChangePeer(ChangePeer { peer_id: "16Uiu2".to_owned() }),
        TxBody::Propose(Propose {
            action: Action::SetPause { blocks: 9 },
            text_hash: sha256(b"text"),
        }),
        TxBody::Vote(Vote { proposal: 3, yes: true }),
        TxBody::Pause(Pause),
        TxBody::RegisterModel(RegisterModel {
            model: ManifestRef::new(1, sha256(b"model")),
            file_proof: sha256(b"proof"),
            max_price: Amount(9),
        }),
        TxBody::RemoveModel(RemoveModel { model: sha256(b"model") }),
        TxBody::ReplaceOperator(ReplaceOperator { operator: NewKey { key: pk, proof: signature } }),
        TxBody::AddWallet(AddWallet { wallet: Address([5; 20]) }),
        TxBody::AcceptWallet(AcceptWallet { member: "bank.example".parse().unwrap() }),
        TxBody::RemoveWallet(RemoveWallet { wallet: Address([5; 20]) }),
        TxBody::ListModel(ListModel {
            name: "bank.example/loan-v7".parse().unwrap(),
            model: sha256(b"model"),
        }),
    ]
}

#[test]
fn encoding_matches_the_documented_layout() {
    // Version, key kind, signer, nonce, fee, `valid_until`, anchor flag, body kind, recipient and
    // amount.
    let mut expected = vec![1, 0];
    expected.extend_from_slice(key().public().as_bytes());
    expected.extend_from_slice(&7_u64.to_be_bytes());
    expected.extend_from_slice(&9_u64.to_be_bytes());
    expected.extend_from_slice(&11_u64.to_be_bytes());
    expected.push(0);
    expected.extend_from_slice(&0_u32.to_be_bytes());
    expected.extend_from_slice(&[5; 20]);
    expected.extend_from_slice(&3_u64.to_be_bytes());
    assert_eq!(encode(&transfer()), expected);
}

#[test]
fn actions_match_the_documented_layout() {
    let one = 1_u64.to_be_bytes();
    let nine = 9_u64.to_be_bytes();
    let hash = Digest([7; 32]);
    let release = Release { protocol: 2, binary_hashes: vec![hash], conformance: Digest([8; 32]) };
    let upgrade: Upgrade = release.at(Height(9));
    let guardian = Guardian { addresses: vec![Address([5; 20])], threshold: 2 };
    let name = || "a.b".parse().unwrap();
    let text = [&3_u64.to_be_bytes(), b"a.b".as_slice()].concat();
    let account = Address([5; 20]);
    let layouts: [(Action, &[&[u8]]); 10] = [
        (Action::SetParams { changes: vec![("a".to_owned(), 9)] }, &[&one, &one, b"a", &nine]),
        (Action::ScheduleUpgrade(upgrade), &[&nine, &[0, 0, 0, 2], &one, &[7; 32], &[8; 32]]),
        (Action::SetGuardian { guardian, blocks: 9 }, &[&one, &[5; 20], &[2], &nine]),
        (Action::CancelUpgrade, &[]),
        (Action::CancelSlashes { validators: vec![ValidatorId(hash)] }, &[&one, &[7; 32]]),
        (Action::SetPause { blocks: 9 }, &[&nine]),
        (
            Action::Admit { name: name(), account, may_validate: true, grant: Amount(9) },
            &[&text, &[5; 20], &[1], &nine],
        ),
        (Action::Expel { name: name() }, &[&text]),
        (Action::Grant { name: name(), amount: Amount(9) }, &[&text, &nine]),
        (
            Action::ScheduleTimedUpgrade { time_ms: crate::units::TimeMs(9), release },
            &[&nine, &[0, 0, 0, 2], &one, &[7; 32], &[8; 32]],
        ),
    ];
    for (number, (action, fields)) in (0_u32..).zip(layouts) {
        assert_eq!(encode(&action), [number.to_be_bytes().to_vec(), fields.concat()].concat());
    }
}

#[test]
fn an_anchor_with_an_overlong_proof_is_malformed() {
    let decode = |hashes: usize| {
        let anchor = Anchor { size: 2, root: sha256(b"root") };
        let update = AnchorUpdate { replaces: None, anchor, proof: vec![anchor.root; hashes] };
        let tx = Tx { anchor: Some(Box::new(update)), ..transfer() };
        let signed = Signed::sign(tx, &key(), &chain());
        Signed::from_bytes(&signed.to_bytes()).map(|decoded| decoded == signed)
    };
    assert_eq!(decode(ANCHOR_PROOF_HASHES_MAX), Ok(true));
    assert!(matches!(decode(ANCHOR_PROOF_HASHES_MAX + 1), Err(TxDecodeError::Codec(_))));
}

#[test]
fn each_body_starts_with_the_code_of_its_kind() {
    let bodies = every_body();
    assert_eq!(bodies.len(), TxKind::ALL.len());
    for (body, kind) in bodies.iter().zip(TxKind::ALL) {
        assert_eq!(body.kind(), kind);
        assert_eq!(encode(body)[..4], kind.code().to_be_bytes(), "{}", kind.name());
    }
}

#[test]
fn every_kind_round_trips_and_verifies_only_on_its_chain() {
    for body in every_body() {
        let signed = Signed::sign(tx(body), &key(), &chain());
        let bytes = signed.to_bytes();
        assert_eq!(signed.byte_len(), bytes.len());
        assert_eq!(Signed::from_bytes(&bytes), Ok(signed.clone()));
        let mut longer = bytes.clone();
        longer.push(0);
        assert_ne!(Signed::from_bytes(&longer), Ok(signed.clone()));
        assert!(Signed::from_bytes(&bytes[..bytes.len() - 1]).ok() != Some(signed.clone()));
        let verified = signed.clone().verify(&chain()).unwrap();
        assert_eq!(verified.tx_id(&chain()), signed.tx_id(&chain()));
        let other_chain = ChainId::of_genesis(b"other");
        assert!(signed.verify(&other_chain).is_err(), "replayed on another chain");
    }
}

#[test]
fn ids_ignore_signatures() {
    let signed = Signed::sign(transfer(), &key(), &chain());
    let other = Signed { message: transfer(), signature: Signature([9; 64]) };
    assert_eq!(signed.tx_id(&chain()), other.tx_id(&chain()));
    assert_eq!(signed.tx_id(&chain()).0, digest_of_bytes(&encode(&transfer()), &chain()));
}

#[test]
fn decode_errors_name_the_cause() {
    let bytes = Signed::sign(transfer(), &key(), &chain()).to_bytes();
    let error_with_byte = |index: usize, value: u8| {
        let mut changed = bytes.clone();
        changed[index] = value;
        Signed::from_bytes(&changed).unwrap_err()
    };
    assert_eq!(error_with_byte(0, 2), TxDecodeError::Version { found: 2 });
    assert!(matches!(error_with_byte(1, 2), TxDecodeError::Codec(_)), "unknown key kind");
    assert!(matches!(error_with_byte(2, 9), TxDecodeError::Codec(_)), "signer off the curve");
    assert!(matches!(error_with_byte(59, 2), TxDecodeError::Codec(_)), "anchor flag");
    assert!(matches!(error_with_byte(63, 99), TxDecodeError::Codec(_)), "unknown kind");
    assert_eq!(Signed::from_bytes(&[1; 63]), Err(TxDecodeError::TooShort(63)));
    let long = vec![1; SIGNED_TX_BYTES_MAX + 1];
    assert_eq!(Signed::from_bytes(&long), Err(TxDecodeError::TooLong { len: long.len() }));
}

#[test]
fn fees_count_bytes_and_signatures() {
    let signed = Signed::sign(transfer(), &key(), &chain());
    assert_eq!(signed.byte_len(), 156);
    // The base fee, 2 for each byte, and 500 for one signature check.
    assert_eq!(signed.fee_min(), Amount(100 + 2 * 156 + 500));
    let session = Tx { key_kind: KeyKind::Session, ..transfer() };
    assert_eq!(Signed::sign(session, &key(), &chain()).fee_min(), Amount::ZERO);
    let counts: Vec<_> = every_body().iter().map(TxBody::signature_checks).collect();
    assert_eq!(counts, [1, 3, 1, 1, 1, 1, 1, 1, 3, 3, 2, 1, 1, 1, 1, 1, 1, 2, 1, 1, 1, 1]);
}

/// Fails on any change of the encoding.
#[test]
fn transfer_id_and_bodies_match_golden_hashes() {
    let signed = Signed::sign(transfer(), &key(), &chain());
    assert_eq!(signed.tx_id(&chain()).to_string(), GOLDEN_TRANSFER_ID);
    let found: Vec<_> = every_body().iter().map(|body| sha256(&encode(body)).to_string()).collect();
    assert_eq!(found, GOLDEN_BODIES);
}

const GOLDEN_TRANSFER_ID: &str = "9f6b551c8669490102127684aa96ac3f16059aa61d0ab928ec9070c4294be70c";
const GOLDEN_BODIES: [&str; 22] = [
    "a23ac23ede6c07787c57b3927292a8eae91d5800c93cef3daee9e8d2c64ae720",
    "4256e753d54d3335997b13e1820fb27ba13b3f56c129387548a4f9a24d72d961",
    "01251abbff7ee711b66504a49053feadef5082d7a905e4b3484c5433eb7da510",
    "3868c77b67e9a383e85f41b794e60d2023299f42a46b2d8126a448e72bc34b82",
    "356f22e093335285357962d1b97e052fa7f59071d216cff8d64d490cfe217bec",
    "e299b26f3ce0e98e59b4e762f5da0533db5e0a8bed2fe13d18c8518e9ae3dc57",
    "7f6f3750182503d60efd0cb857a2fe1b026ed2b1fbefca9593fa4819cba26b2a",
    "03fa87506c98955eb7bd55bfdceb21d9bae5459c703e1fcf7b1a529f6736f242",
    "2868c2b5ddc77a795ca277e5270128f6f0d970be3a2a1f716675a4d02ffee030",
    "47f332daa93a525c188260f212f5e686eeec176d88037cabe0cd8a7eca30786c",
    "d83efdc24e0c8b4175040f930adc579754e73b523137789b9e85edd9a4f787da",
    "68ef12238e97a1e00104d994dff359456c284279efd0fb567745c3da3cf1b0c1",
    "397e8c89a39cbc68f29328d78194e059a2c6a8b90329c84b05c4e7b2b802ef21",
    "d4fe43b6a5ccc56ebef1685d4be479cb092012441362db8fbe1362dd7cf8a9d0",
    "7fde8eebf388fcff667a89be60430cc6e198b1a78cb603a39cdd09885a3336e3",
    "aa17247acb314437391a2c26096ced496ef1dc18f79bc250cebdbd9ad1032328",
    "a12d72d66f741c0f8cf9d5afc31d699bb1a0400a30e34c3db421be57cfa618b2",
    "c181d2c5c949cb3a604ff9c0b01587e1c186a4275867f61f6710ee1db8aab576",
    "aeb809fd5cbc2df3d64050a3a968e606efd557e1f6c9dfb192875d18d4df5f16",
    "98069b69fd5ca492f61ff81ff678fdd2c06b00d63126ab13832c23271c16eace",
    "c60be0992a35c930331c0d5ffb2459098526e37fa455b747453aaf32fa79df39",
    "f8ceb600f687eca4985a5c6d914c5d818f09cc56b96ba908f5316ee45b46e368",
];
