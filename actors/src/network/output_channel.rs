//! Encrypts one request about an output, and its reply, between the node that a client has asked and
//! one validator. The peers in between can neither read nor forge them.
//!
//! This is ECIES to the validator's session key. `E` is a fresh key of the asking node, `S` the
//! session key, and a box is a random nonce followed by a ChaCha20-Poly1305 ciphertext.
//!
//! ```text
//! key      = TH("palisade/output-channel/v1", job ‖ E ‖ S ‖ ECDH(E, S))
//! question = E ‖ box(OutputQuestion), with the associated data "question"
//! reply    =     box(OutputAnswer),   with the associated data "reply"
//! ```

use std::fmt;

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::digest::{Address, Digest, JobId, Tag, ValidatorId, tagged_hash};
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::output_grant::OutputGrant;

/// What a node asks a validator about a job.
#[derive(Clone, Copy, Encode, Decode)]
#[expect(missing_debug_implementations, reason = "the grant is private")]
pub enum OutputQuestion {
    /// Who has the output. The answer is public, so any validator may be asked.
    Holders,
    /// A chunk of the output. Only for attesters, because the receiver could use the grant itself.
    Chunk { grant: OutputGrant, index: u16 },
}

impl Canonical for OutputQuestion {
    const BYTES_MAX: usize = 4 + OutputGrant::BYTES_MAX + 2;
}

/// What the record of a job says about its output.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct OutputHolders {
    pub client: Address,
    pub result_root: Digest,
    pub output_bytes: u32,
    pub attesters: Vec<ValidatorId>,
}

/// A validator's answer to an [`OutputQuestion`].
#[derive(Encode, Decode)]
#[expect(missing_debug_implementations, reason = "the output is private")]
pub enum OutputAnswer {
    /// The validator knows no output of the job, or has none for the signer of the grant.
    NotHeld,
    Holders(OutputHolders),
    Chunk(Vec<u8>),
    /// The job is still running at the height of this validator.
    NotFinal,
}

impl Canonical for OutputAnswer {
    const BYTES_MAX: usize = 4 + 8 + CHUNK_BYTES;
}

const QUESTION: &str = "question";
const REPLY: &str = "reply";

/// The key of one question and its reply.
pub struct OutputChannel(LessSafeKey);

impl fmt::Debug for OutputChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OutputChannel(..)")
    }
}

fn random<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).ok().map(|()| bytes)
}

impl OutputChannel {
    /// Encrypts a question for the holder of a session key; `None` if the system has no randomness.
    #[must_use]
    pub fn ask(
        job: &JobId,
        session: &PublicKey,
        question: &OutputQuestion,
    ) -> Option<(Self, Vec<u8>)> {
        let secret = SecretKey::from_bytes(&random()?).ok()?;
        let asker = secret.public();
        let channel = Self::new(job, &asker, session, &*secret.shared_secret(session)?)?;
        let bytes = [asker.as_ref(), &channel.encrypt(QUESTION, question)?].concat();
        Some((channel, bytes))
    }

    /// Decrypts a question; `None` if it is for another key or job, or was changed.
    #[must_use]
    pub fn accept(
        job: &JobId,
        session: &SecretKey,
        bytes: &[u8],
    ) -> Option<(Self, OutputQuestion)> {
        let (asker, encrypted) = bytes.split_first_chunk()?;
        let asker = PublicKey::from_bytes(*asker).ok()?;
        let channel = Self::new(job, &asker, &session.public(), &*session.shared_secret(&asker)?)?;
        let question = channel.decrypt(QUESTION, encrypted.to_vec())?;
        Some((channel, question))
    }

    /// Encrypts the reply; `None` if the system has no randomness.
    #[must_use]
    pub fn reply(&self, reply: &OutputAnswer) -> Option<Vec<u8>> {
        self.encrypt(REPLY, reply)
    }

    /// Decrypts a reply; `None` unless the validator has sent it for this question.
    #[must_use]
    pub fn read_reply(&self, bytes: Vec<u8>) -> Option<OutputAnswer> {
        self.decrypt(REPLY, bytes)
    }

    fn new(job: &JobId, asker: &PublicKey, session: &PublicKey, shared: &[u8; 32]) -> Option<Self> {
        let parts = [job.as_ref(), asker.as_ref(), session.as_ref(), shared];
        let key = tagged_hash(Tag::OutputChannel, &parts);
        Some(Self(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).ok()?)))
    }

    /// The nonce is random, because a peer can repeat a question and so get several replies for one key.
    fn encrypt(&self, direction: &str, message: &impl Canonical) -> Option<Vec<u8>> {
        let nonce = random::<NONCE_LEN>()?;
        let mut bytes = encode(message);
        let unique = Nonce::assume_unique_for_key(nonce);
        self.0.seal_in_place_append_tag(unique, Aad::from(direction), &mut bytes).ok()?;
        Some([&nonce[..], &bytes].concat())
    }

    fn decrypt<T: Canonical>(&self, direction: &str, mut bytes: Vec<u8>) -> Option<T> {
        let (nonce, encrypted) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        decode_canonical(self.0.open_in_place(nonce, Aad::from(direction), encrypted).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_ends_can_read_or_write_a_channel() {
        let [session, other] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).unwrap());
        let ask = || OutputChannel::ask(&JobId::ZERO, &session.public(), &OutputQuestion::Holders);
        let accept = |key, bytes: &[u8]| OutputChannel::accept(&JobId::ZERO, key, bytes);
        let changed = |bytes: &[u8]| -> Vec<Vec<u8>> {
            let flip = |at: usize| [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat();
            (0..bytes.len()).flat_map(|at| [flip(at), bytes[..at].to_vec()]).collect()
        };
        let (asker, question) = ask().unwrap();
        assert!(accept(&other, &question).is_none());
        assert!(OutputChannel::accept(&JobId(Digest([1; 32])), &session, &question).is_none());
        assert!(changed(&question).iter().all(|bytes| accept(&session, bytes).is_none()));

        let (validator, _) = accept(&session, &question).unwrap();
        let reply = validator.reply(&OutputAnswer::Chunk(vec![7; 9])).unwrap();
        assert_ne!(validator.reply(&OutputAnswer::Chunk(vec![7; 9])).unwrap(), reply);
        assert!(ask().unwrap().0.read_reply(reply.clone()).is_none());
        // A reflected `OutputQuestion::Holders` would decode as `OutputAnswer::NotHeld`.
        assert!(asker.read_reply(question[PublicKey::LEN..].to_vec()).is_none());
        assert!(changed(&reply).into_iter().all(|bytes| asker.read_reply(bytes).is_none()));
        assert!(
            matches!(asker.read_reply(reply), Some(OutputAnswer::Chunk(bytes)) if bytes == [7; 9])
        );
    }
}
