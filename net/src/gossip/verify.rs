//! Verification of signatures on a pool of two threads, consensus messages first.
//!
//! The event loop submits a [`VerifyJob`] for each envelope (a signed message with its header, see
//! `palisade_protocol::envelope`) that has passed the cheap checks of `gossip`.
//! Gossipsub needs a result for each message, so the pool never drops a job: the loop gets a
//! [`VerifyResult`] for each. Jobs expire after a
//! second, so that a backlog does not delay newer messages.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::gossipsub::MessageId;
use palisade_protocol::block::is_block_with_id;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::envelope::{Envelope, EnvelopeHeader, EnvelopeKind};
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{KeyKind, Tx};
use palisade_protocol::vote::{BodyPlace, Proposal, RelayedCertificate, RelayedPair, Vote};
use parking_lot::{Condvar, Mutex};
use tokio::sync::mpsc;

use crate::clock::Clock;
use crate::interface::node_interface::GossipAdmission;
use crate::peers::peer_score::{Offence, Violation};
use crate::rate_limits::per_signer::FailedChecks;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::rate_limits::{Rate, RateLimits};
use crate::wire::topic::Topic;

const THREADS: usize = 2;
/// Maximal number of waiting jobs, for each topic in the order of [`Topic::ALL`].
const QUEUE_MAX: [usize; 4] = [1_024, 64, 512, 2_048];
/// Age at which a job expires.
const JOB_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a thread sleeps if all waiting jobs exceed the rate limit of their topics.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(5);
/// Maximal number of results that wait for the event loop.
const RESULTS_MAX: usize = 4_096;

/// How an envelope was received.
#[derive(Clone, Debug)]
pub(crate) enum EnvelopeSource {
    /// By gossip. Gossipsub waits for the result of this message.
    Gossip(MessageId),
    /// In a bundle of an unstaked peer, which gossipsub has not seen.
    Uncached,
    /// In a request or response of [`RequestProtocol::Voteset`](crate::RequestProtocol::Voteset).
    Request,
}

/// An envelope to verify.
#[derive(Debug)]
pub(crate) struct VerifyJob {
    pub(crate) topic: Topic,
    pub(crate) peer: PeerId,
    pub(crate) source: EnvelopeSource,
    pub(crate) header: EnvelopeHeader,
    /// The decision on the header, which says whether a valid message is also forwarded.
    pub(crate) admission: GossipAdmission,
    /// Identifies the message in duplicate detection.
    pub(crate) digest: Digest,
    pub(crate) bytes: Vec<u8>,
    pub(crate) submitted_at: Duration,
}

/// A verified message, by kind. Of a certificate or a pair, only the signature of the validator
/// that relays it is verified; the receiver checks the messages inside.
#[derive(Debug)]
pub(crate) enum VerifiedMessage {
    Vote(Verified<Vote>),
    /// A proposal, with the encoded block if the envelope contained it.
    Proposal(Verified<Proposal>, Option<Vec<u8>>),
    Certificate(Verified<RelayedCertificate>),
    /// Two conflicting messages of one signer, as evidence.
    Pair(Verified<RelayedPair>),
    Tx(Box<Verified<Tx>>),
}

#[derive(Debug)]
pub(crate) enum VerifyOutcome {
    Verified(Box<VerifiedMessage>),
    Invalid(Violation),
    /// The job has waited longer than [`JOB_AGE_MAX`], or its peer has used up its [`FailedChecks`].
    Expired,
}

/// A job with its outcome.
#[derive(Debug)]
pub(crate) struct VerifyResult {
    pub(crate) job: VerifyJob,
    pub(crate) outcome: VerifyOutcome,
    /// Time from the submission of the job to its outcome.
    pub(crate) duration: Duration,
}

#[derive(Default)]
struct JobQueues {
    topics: [VecDeque<VerifyJob>; 4],
    stop: bool,
}

struct PoolState {
    queues: Mutex<JobQueues>,
    /// Signals a new job, or the end of the pool.
    changed: Condvar,
    /// Limits on the number of signature checks, for each topic.
    limits: [TokenBuckets<()>; 4],
    failed_checks: FailedChecks,
    clock: Clock,
    chain: ChainId,
}

/// Threads that verify signatures. They stop when the pool is dropped.
pub(crate) struct VerifyPool {
    state: Arc<PoolState>,
    threads: Vec<JoinHandle<()>>,
}

impl VerifyPool {
    /// Starts the threads, and returns the pool with the receiver of its results.
    ///
    /// # Errors
    /// Fails if a thread cannot be spawned.
    pub(crate) fn start(
        chain: ChainId,
        limits: &RateLimits,
        failed_checks: FailedChecks,
        clock: &Clock,
    ) -> std::io::Result<(Self, mpsc::Receiver<VerifyResult>)> {
        let limits = Topic::ALL.map(|topic| {
            let share = limits.verify_share(topic);
            TokenBuckets::new(Rate::per_second(share, share), clock)
        });
        let state = Arc::new(PoolState {
            queues: Mutex::default(),
            changed: Condvar::new(),
            limits,
            failed_checks,
            clock: clock.clone(),
            chain,
        });
        let (sender, receiver) = mpsc::channel(RESULTS_MAX);
        let mut pool = Self { state, threads: Vec::new() };
        for index in 0..THREADS {
            let state = Arc::clone(&pool.state);
            let sender = sender.clone();
            let thread = std::thread::Builder::new()
                .name(format!("net-verify-{index}"))
                .spawn(move || run_worker(&state, &sender))?;
            pool.threads.push(thread);
        }
        Ok((pool, receiver))
    }

    /// Queues a job, or returns it if the queue of its topic is full.
    pub(crate) fn submit(&self, job: VerifyJob) -> Result<(), Box<VerifyJob>> {
        let mut queues = self.state.queues.lock();
        let index = job.topic.index();
        if queues.topics[index].len() >= QUEUE_MAX[index] {
            return Err(Box::new(job));
        }
        queues.topics[index].push_back(job);
        drop(queues);
        self.state.changed.notify_one();
        Ok(())
    }
}

impl Drop for VerifyPool {
    fn drop(&mut self) {
        self.state.queues.lock().stop = true;
        self.state.changed.notify_all();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!(event = "verify_thread_panicked");
            }
        }
    }
}

impl std::fmt::Debug for VerifyPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VerifyPool").finish_non_exhaustive()
    }
}

fn is_expired(state: &PoolState, job: &VerifyJob) -> bool {
    let now = state.clock.now();
    now.saturating_sub(job.submitted_at) > JOB_AGE_MAX
        || !state.failed_checks.allows(&job.peer, now)
}

fn run_worker(state: &PoolState, results: &mpsc::Sender<VerifyResult>) {
    while let Some(job) = next_job(state) {
        let outcome = if is_expired(state, &job) {
            VerifyOutcome::Expired
        } else {
            match verify_envelope(&job.bytes, &job.source, &state.chain) {
                Ok(message) => VerifyOutcome::Verified(Box::new(message)),
                Err(offence) => {
                    state.failed_checks.charge(&job.peer);
                    VerifyOutcome::Invalid(offence)
                }
            }
        };
        let duration = state.clock.now().saturating_sub(job.submitted_at);
        let result = VerifyResult { job, outcome, duration };
        if results.blocking_send(result).is_err() {
            return;
        }
    }
}

/// Waits for the oldest job of the most urgent topic that is within its rate limit. An expired job
/// is not verified, so it bypasses the limit. Returns `None` when the pool is dropped.
fn next_job(state: &PoolState) -> Option<VerifyJob> {
    let mut queues = state.queues.lock();
    loop {
        if queues.stop {
            return None;
        }
        let mut is_rate_limited = false;
        for topic in Topic::ALL {
            let Some(job) = queues.topics[topic.index()].front() else {
                continue;
            };
            if is_expired(state, job) || state.limits[topic.index()].take(&(), 1) == Taken::Yes {
                return queues.topics[topic.index()].pop_front();
            }
            is_rate_limited = true;
        }
        if is_rate_limited {
            state.changed.wait_for(&mut queues, RATE_LIMIT_PAUSE);
        } else {
            state.changed.wait(&mut queues);
        }
    }
}

fn bad_payload(error: impl Display) -> Violation {
    Offence::BadPayload.with_detail(error)
}

fn bad_signature(error: impl Display) -> Violation {
    Offence::BadSignature.with_detail(error)
}

pub(super) fn parse_envelope(bytes: &[u8]) -> Result<Envelope<'_>, Violation> {
    Envelope::parse(bytes).map_err(|error| Offence::BadEnvelope.with_detail(error))
}

pub(super) fn decode_tx(envelope: &Envelope<'_>) -> Result<Signed<Tx>, Violation> {
    let bytes = envelope.to_tx_bytes().map_err(bad_payload)?;
    Signed::<Tx>::from_bytes(&bytes).map_err(bad_payload)
}

/// Decodes an envelope and verifies its signature. Errors are offences of the peer that sent it.
fn verify_envelope(
    bytes: &[u8],
    source: &EnvelopeSource,
    chain: &ChainId,
) -> Result<VerifiedMessage, Violation> {
    let envelope = parse_envelope(bytes)?;
    match envelope.header.kind {
        EnvelopeKind::Prevote | EnvelopeKind::Precommit => {
            let vote = envelope.to_vote().map_err(bad_payload)?;
            Ok(VerifiedMessage::Vote(vote.verify(chain).map_err(bad_signature)?))
        }
        EnvelopeKind::Proposal => {
            let proposal = envelope.to_proposal().map_err(bad_payload)?;
            let block = match (proposal.message.body, source) {
                (BodyPlace::Separate, _) => None,
                // A proposal from a `Voteset` exchange is sent without its inline block.
                (BodyPlace::Inline, EnvelopeSource::Request) if envelope.body.is_empty() => None,
                (BodyPlace::Inline, _) if envelope.body.is_empty() => {
                    let detail = format!("block {} does not follow", proposal.message.block);
                    return Err(Offence::MissingBlock.with_detail(detail));
                }
                // The signature does not cover the block, so another node may have replaced it.
                (BodyPlace::Inline, _)
                    if !is_block_with_id(envelope.body, &proposal.message.block) =>
                {
                    let detail = format!("what follows is not block {}", proposal.message.block);
                    return Err(Offence::SwappedBlock.with_detail(detail));
                }
                (BodyPlace::Inline, _) => Some(envelope.body.to_vec()),
            };
            let proposal = proposal.verify(chain).map_err(bad_signature)?;
            Ok(VerifiedMessage::Proposal(proposal, block))
        }
        EnvelopeKind::Certificate => {
            let relayed = envelope
                .to_certificate()
                .map_err(bad_payload)?
                .verify(chain)
                .map_err(bad_signature)?;
            Ok(VerifiedMessage::Certificate(relayed))
        }
        EnvelopeKind::Pair => {
            let pair = envelope.to_pair().map_err(bad_payload)?;
            Ok(VerifiedMessage::Pair(pair.verify(chain).map_err(bad_signature)?))
        }
        EnvelopeKind::Tx | EnvelopeKind::ValidatorTx => verify_tx(&envelope, chain),
    }
}

/// Verifies a transaction. Its signature does not cover the envelope's header, so the header is
/// compared with the signed fields. Its height must be the expiry height, and its round zero.
fn verify_tx(envelope: &Envelope<'_>, chain: &ChainId) -> Result<VerifiedMessage, Violation> {
    let tx = decode_tx(envelope)?;
    let header = &envelope.header;
    let kind = match tx.message.key_kind {
        KeyKind::Wallet => EnvelopeKind::Tx,
        KeyKind::Session => EnvelopeKind::ValidatorTx,
    };
    let is_header_consistent = header.kind == kind
        && header.signer == *tx.message.signer.as_bytes()
        && header.height == tx.message.valid_until
        && header.round.0 == 0;
    if !is_header_consistent {
        let Tx { signer, valid_until, .. } = &tx.message;
        let detail = format!("it holds a {kind:?} of {signer} that is valid until {valid_until}");
        return Err(Offence::TxHeaderMismatch.with_detail(detail));
    }
    Ok(VerifiedMessage::Tx(Box::new(tx.verify(chain).map_err(bad_signature)?)))
}

#[cfg(test)]
mod tests {
    //! Tests of the verification of envelopes (signed gossip messages). Each invalid envelope is
    //! reported as the right offence, and the pool of verification threads returns exactly one result
    //! for each job.

    use palisade_protocol::block::Header;
    use palisade_protocol::codec::encode;
    use palisade_protocol::digest::{BlockId, Tag, ValidatorId, sha256, tagged_hash};
    use palisade_protocol::envelope::{seal_proposal, seal_tx, seal_vote};
    use palisade_protocol::keys::{SecretKey, Signature};
    use palisade_protocol::signed::Message;
    use palisade_protocol::tx::{TX_VERSION, Transfer, TxBody};
    use palisade_protocol::units::{Amount, Height, Round, TimeMs};
    use palisade_protocol::vote::VoteKind;

    use super::*;
    use crate::wire::topic::topic_of;

    fn chain() -> ChainId {
        ChainId::of_genesis(b"verify-tests")
    }

    /// Verifies an envelope as if it came by gossip.
    fn check(bytes: &[u8], chain: &ChainId) -> Result<VerifiedMessage, Offence> {
        verify_envelope(bytes, &EnvelopeSource::Gossip(MessageId::new(b"m")), chain)
            .map_err(|violation| violation.offence)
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
            admission: GossipAdmission::Admit,
            digest: sha256(&bytes),
            bytes,
            submitted_at,
        }
    }

    /// Replaces s by n − s, where n is the order of secp256k1. The result is the malleated (high-S)
    /// form of the ECDSA signature, which must be rejected.
    fn make_high_s(signature: &mut [u8]) {
        const ORDER: [u8; 32] = [
            0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
            0xff, 0xfe, 0xba, 0xae, 0xdc, 0xe6, 0xaf, 0x48, 0xa0, 0x3b, 0xbf, 0xd2, 0x5e, 0x8c,
            0xd0, 0x36, 0x41, 0x41,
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
        assert_eq!(check(&trailing, &chain()).unwrap_err(), Offence::BadEnvelope);
        let cut = &good[..good.len() - 1];
        assert_eq!(check(cut, &chain()).unwrap_err(), Offence::BadEnvelope);
    }

    /// The id and the encoding of a block whose header has the correct body hash. The other fields are
    /// placeholders.
    fn block() -> (BlockId, Vec<u8>) {
        let body = b"body";
        let header = Header {
            history: Header::ZERO.history,
            results: None,
            height: Height(1),
            time_ms: TimeMs(1),
            parent: Digest::ZERO,
            state_root: Digest::ZERO,
            body_hash: tagged_hash(Tag::Body, &[body]),
            next_set: Digest::ZERO,
            builder: ValidatorId::ZERO,
            build_round: Round(0),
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
            assert_eq!(refused.unwrap_err().offence, Offence::SwappedBlock);
        }
        inline.truncate(inline.len() - block.len());
        assert_eq!(check(&inline, &chain()).unwrap_err(), Offence::MissingBlock);
        let requested = verify_envelope(&inline, &EnvelopeSource::Request, &chain());
        assert!(matches!(requested, Ok(VerifiedMessage::Proposal(_, None))));
        // Byte 5 has the flags. Bit 0 says whether a block follows, and the signature covers it.
        inline[5] = 0;
        assert_eq!(check(&inline, &chain()).unwrap_err(), Offence::BadSignature);
        let mut separate = seal_proposal(&proposal(BodyPlace::Separate), b"");
        separate.extend_from_slice(&block);
        assert_eq!(check(&separate, &chain()).unwrap_err(), Offence::BadEnvelope);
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
            assert_eq!(check(&bytes, &chain()).unwrap_err(), Offence::TxHeaderMismatch, "{flaw}");
        }
        let mut forged = tx(KeyKind::Wallet);
        forged.signature.0[5] ^= 1;
        let bytes = seal(EnvelopeKind::Tx, &forged, 9);
        assert_eq!(check(&bytes, &chain()).unwrap_err(), Offence::BadSignature);
    }

    #[test]
    fn checks_are_rate_limited_and_every_job_gets_one_result() {
        let clock = Clock::manual();
        let limits = RateLimits { verify_checks_per_second: 200, ..RateLimits::default() };
        let (pool, mut results) =
            VerifyPool::start(chain(), &limits, FailedChecks::new(&clock), &clock).unwrap();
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
        assert_eq!(count_verified(70), 70, "consensus messages get 35 % of the checks");
        clock.advance(JOB_AGE_MAX + Duration::from_millis(1));
        assert_eq!(count_verified(30), 0, "the other jobs have expired in the queue");
    }

    #[test]
    fn a_full_queue_returns_the_job() {
        let clock = Clock::manual();
        let limits = RateLimits { verify_checks_per_second: 10, ..RateLimits::default() };
        let (pool, mut results) =
            VerifyPool::start(chain(), &limits, FailedChecks::new(&clock), &clock).unwrap();
        let bytes = seal(EnvelopeKind::Tx, &tx(KeyKind::Wallet), 9);
        // This topic gets one check a second. The first job uses it, and the clock does not advance.
        assert!(pool.submit(job(bytes.clone(), clock.now())).is_ok());
        assert!(results.blocking_recv().is_some());
        let refused = (0..3_000).filter(|_| pool.submit(job(bytes.clone(), clock.now())).is_err());
        assert_eq!(refused.count(), 3_000 - QUEUE_MAX[Topic::Tx.index()]);
    }
}
