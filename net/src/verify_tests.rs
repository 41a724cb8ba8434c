//! Tests of the verification of envelopes (signed gossip messages). Each invalid envelope is
//! reported as the right offence, and the pool of verification threads returns exactly one result
//! for each job.

use protocol::block::Header;
use protocol::codec::encode;
use protocol::digest::{BlockId, Tag, ValidatorId, sha256, tagged_hash};
use protocol::envelope::{seal_proposal, seal_tx, seal_vote};
use protocol::keys::{SecretKey, Signature};
use protocol::signed::Message;
use protocol::tx::{TX_VERSION, Transfer, TxBody};
use protocol::units::{Amount, Height, Round, TimeMs};
use protocol::vote::VoteKind;
use protocol::vrf::VrfProof;

use super::*;

fn chain() -> ChainId {
    ChainId::of_genesis(b"verify-tests")
}

/// Verifies an envelope as if it came by gossip.
fn check(bytes: &[u8], chain: &ChainId) -> Result<VerifiedMessage, Offence> {
    verify_envelope(bytes, &EnvelopeSource::Gossip(MessageId::new(b"m")), chain)
}

fn key() -> SecretKey {
    SecretKey::from_bytes(&[1; 32]).unwrap()
}

fn vote(height: u64) -> Signed<Vote> {
    let message = Vote {
        kind: VoteKind::Prevote,
        height: Height(height),
        round: Round(0),
        block: None,
        signer: key().public(),
    };
    Signed::sign(message, &key(), &chain())
}

fn tx(key_kind: KeyKind) -> Signed<Tx> {
    let message = Tx {
        version: TX_VERSION,
        key_kind,
        signer: key().public(),
        nonce: 0,
        fee: Amount(1_000),
        valid_until: Height(9),
        anchor: None,
        body: TxBody::Transfer(Transfer { to: key().public().address(), amount: Amount(1) }),
    };
    Signed::sign(message, &key(), &chain())
}

/// Wraps a transaction in an envelope whose header states `kind` and `valid_until`.
fn seal(kind: EnvelopeKind, tx: &Signed<Tx>, valid_until: u64) -> Vec<u8> {
    let bytes = encode(&tx.message);
    seal_tx(kind, &bytes, tx.message.signer(), Height(valid_until), &tx.signature)
}

fn job(bytes: Vec<u8>, submitted_at: Duration) -> VerifyJob {
    let header = EnvelopeHeader::parse(&bytes).unwrap();
    VerifyJob {
        topic: topic_of(header.kind),
        peer: PeerId::random(),
        source: EnvelopeSource::Request,
        header,
        admission: Admission::Admit,
        digest: sha256(&bytes),
        bytes,
        submitted_at,
    }
}

/// Replaces s by n − s, where n is the order of secp256k1. The result is the malleated (high-S)
/// form of the ECDSA signature, which must be rejected.
fn make_high_s(signature: &mut [u8]) {
    const ORDER: [u8; 32] = [
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xfe, 0xba, 0xae, 0xdc, 0xe6, 0xaf, 0x48, 0xa0, 0x3b, 0xbf, 0xd2, 0x5e, 0x8c, 0xd0, 0x36,
        0x41, 0x41,
    ];
    let mut borrow = 0;
    for at in (0..32).rev() {
        let difference = i16::from(ORDER[at]) - i16::from(signature[32 + at]) - borrow;
        borrow = i16::from(difference < 0);
        signature[32 + at] = u8::try_from(difference.rem_euclid(256)).unwrap();
    }
}

#[test]
fn each_fault_is_reported_as_the_right_offence() {
    let good = seal_vote(&vote(1));
    assert!(matches!(check(&good, &chain()), Ok(VerifiedMessage::Vote(_))));
    let other_chain = ChainId::of_genesis(b"elsewhere");
    assert_eq!(check(&good, &other_chain).unwrap_err(), Offence::BadSignature);

    let mut malleated = good.clone();
    let at = malleated.len() - 64;
    make_high_s(&mut malleated[at..]);
    assert_ne!(malleated, good);
    assert!(check(&malleated, &chain()).is_err(), "high S");

    let mut trailing = good.clone();
    trailing.push(0);
    assert_eq!(check(&trailing, &chain()).unwrap_err(), Offence::Malformed);
    let cut = &good[..good.len() - 1];
    assert_eq!(check(cut, &chain()).unwrap_err(), Offence::Malformed);
}

/// The id and the encoding of a block whose header has the correct body hash. The other fields are
/// placeholders.
fn block() -> (BlockId, Vec<u8>) {
    let body = b"body";
    let header = Header {
        version: 1,
        height: Height(1),
        time_ms: TimeMs(1),
        parent: Digest::ZERO,
        state_root: Digest::ZERO,
        body_hash: tagged_hash(Tag::Body, &[body]),
        next_set: Digest::ZERO,
        builder: ValidatorId::ZERO,
        build_round: Round(0),
        proof: VrfProof([0; VrfProof::LEN]),
        signature: Signature([0; Signature::LEN]),
    };
    (header.id(), [encode(&header), body.to_vec()].concat())
}

/// A relay cannot change the block that follows a proposal in its envelope. Only a proposal that
/// comes by request may lack its inline block.
#[test]
fn a_block_can_be_neither_removed_nor_added_nor_replaced() {
    let (id, block) = block();
    let proposal = |body| {
        let message = Proposal {
            height: Height(1),
            round: Round(0),
            pol_round: None,
            block: id,
            body,
            signer: key().public(),
        };
        Signed::sign(message, &key(), &chain())
    };
    let mut inline = seal_proposal(&proposal(BodyPlace::Inline), &block);
    assert!(matches!(check(&inline, &chain()), Ok(VerifiedMessage::Proposal(_, Some(_)))));
    let mut swapped = inline.clone();
    *swapped.last_mut().unwrap() ^= 1;
    for source in [EnvelopeSource::Request, EnvelopeSource::Gossip(MessageId::new(b"m"))] {
        let refused = verify_envelope(&swapped, &source, &chain());
        assert_eq!(refused.unwrap_err(), Offence::Malformed);
    }
    inline.truncate(inline.len() - block.len());
    assert_eq!(check(&inline, &chain()).unwrap_err(), Offence::Malformed);
    let requested = verify_envelope(&inline, &EnvelopeSource::Request, &chain());
    assert!(matches!(requested, Ok(VerifiedMessage::Proposal(_, None))));
    // Byte 5 has the flags. Bit 0 says whether a block follows, and the signature covers it.
    inline[5] = 0;
    assert_eq!(check(&inline, &chain()).unwrap_err(), Offence::BadSignature);
    let mut separate = seal_proposal(&proposal(BodyPlace::Separate), b"");
    separate.extend_from_slice(&block);
    assert_eq!(check(&separate, &chain()).unwrap_err(), Offence::Malformed);
    separate[5] = 1;
    assert_eq!(check(&separate, &chain()).unwrap_err(), Offence::BadSignature);
}

#[test]
fn the_envelope_header_must_match_its_transaction() {
    let wallet = tx(KeyKind::Wallet);
    assert!(matches!(
        check(&seal(EnvelopeKind::Tx, &wallet, 9), &chain()),
        Ok(VerifiedMessage::Tx(_))
    ));
    let flawed = [
        (seal(EnvelopeKind::Tx, &wallet, 10), "another height"),
        (
            seal(EnvelopeKind::ValidatorTx, &wallet, 9),
            "a wallet transaction sealed as a validator transaction",
        ),
    ];
    for (bytes, flaw) in flawed {
        assert_eq!(check(&bytes, &chain()).unwrap_err(), Offence::Malformed, "{flaw}");
    }
    let mut forged = tx(KeyKind::Wallet);
    forged.signature.0[5] ^= 1;
    let bytes = seal(EnvelopeKind::Tx, &forged, 9);
    assert_eq!(check(&bytes, &chain()).unwrap_err(), Offence::BadSignature);
}

#[test]
fn checks_are_rate_limited_and_every_job_gets_one_result() {
    let clock = Clock::manual();
    let limits = RateLimits { verify_checks_per_second: 100, ..RateLimits::default() };
    let (pool, mut results) = VerifyPool::start(chain(), &limits, &clock).unwrap();
    for height in 0..100 {
        assert!(pool.submit(job(seal_vote(&vote(height)), clock.now())).is_ok());
    }
    let mut heights = std::collections::BTreeSet::new();
    let mut count_verified = |count: usize| {
        let mut verified = 0;
        for _ in 0..count {
            let done = results.blocking_recv().unwrap();
            assert!(heights.insert(done.job.header.height), "twice: {:?}", done.job.header);
            verified += usize::from(matches!(done.outcome, VerifyOutcome::Verified(_)));
        }
        verified
    };
    assert_eq!(count_verified(70), 70, "consensus messages get 70 % of the checks");
    clock.advance(JOB_AGE_MAX + Duration::from_millis(1));
    assert_eq!(count_verified(30), 0, "the other jobs have expired in the queue");
}

#[test]
fn a_full_queue_returns_the_job() {
    let clock = Clock::manual();
    let limits = RateLimits { verify_checks_per_second: 10, ..RateLimits::default() };
    let (pool, mut results) = VerifyPool::start(chain(), &limits, &clock).unwrap();
    let bytes = seal(EnvelopeKind::Tx, &tx(KeyKind::Wallet), 9);
    // This topic gets one check a second. The first job uses it, and the clock does not advance.
    assert!(pool.submit(job(bytes.clone(), clock.now())).is_ok());
    assert!(results.blocking_recv().is_some());
    let refused = (0..2_000).filter(|_| pool.submit(job(bytes.clone(), clock.now())).is_err());
    assert_eq!(refused.count(), 2_000 - QUEUE_MAX[Topic::Tx.index()]);
}
