//! The one interface through which a node uses its consensus key.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};
use palisade_protocol::signed::Message as _;
use palisade_protocol::signing::Signable;
use palisade_protocol::tx::{NewKey, Registrant};

use crate::RemoteSigner;

/// A consensus key. With either kind, the node's log and sign-state hold a vote before it is requested.
#[derive(Clone, Debug)]
pub enum ConsensusKey {
    Local(Arc<SecretKey>),
    Remote(PublicKey, RemoteSigner),
}

impl From<SecretKey> for ConsensusKey {
    fn from(key: SecretKey) -> Self {
        Self::Local(Arc::new(key))
    }
}

impl ConsensusKey {
    pub fn public(&self) -> PublicKey {
        match self {
            Self::Local(key) => key.public(),
            Self::Remote(key, _) => *key,
        }
    }

    /// Asks for a signature without waiting. `reply` is called once, on this thread or another.
    pub fn request(
        &self,
        chain: &ChainId,
        message: Signable,
        reply: impl FnOnce(Result<Signature, Problem>) + Send + 'static,
    ) {
        match self {
            Self::Local(key) => reply(Ok(key.sign(&message.signing_digest(chain)))),
            Self::Remote(_, signer) => signer.request(message, reply),
        }
    }

    /// Waits for a signature, which can take several seconds.
    ///
    /// # Errors
    /// If a remote signer refuses, or cannot be reached.
    pub fn sign(&self, chain: &ChainId, message: Signable) -> Result<Signature, Problem> {
        let (sender, receiver) = sync_channel(1);
        self.request(chain, message, move |signed| drop(sender.send(signed)));
        receiver.recv().map_err(|error| Problem::new(ErrorCode::Internal, error))?
    }

    /// Waits for a proof of possession.
    ///
    /// # Errors
    /// As [`Self::sign`].
    pub fn prove(&self, registrant: &Registrant) -> Result<NewKey, Problem> {
        let key = self.public();
        let Registrant { chain, operator, nonce } = *registrant;
        Ok(NewKey { key, proof: self.sign(&chain, Signable::Possession { key, operator, nonce })? })
    }
}
