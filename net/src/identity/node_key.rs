//! The node key. It authenticates the node to its peers and signs its address record.

use std::fmt;
use std::sync::Arc;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use libp2p::PeerId;
use libp2p::identity::{Keypair, secp256k1};
use palisade_protocol::digest::Digest;
use palisade_protocol::keys::{SecretKey, Signature};
use thiserror::Error;

/// A secp256k1 key pair for the transport.
#[derive(Clone)]
pub struct NodeKey {
    keypair: Keypair,
    /// The same key as a type of `protocol`, to sign address records.
    secret: Arc<SecretKey>,
}

/// The bytes are not a secret key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("not a secp256k1 secret key")]
pub struct NodeKeyError;

impl NodeKey {
    /// Reads a key from its secret bytes.
    ///
    /// # Errors
    /// [`NodeKeyError`] for zero and for numbers beyond the group order.
    pub fn from_bytes(mut bytes: [u8; 32]) -> Result<Self, NodeKeyError> {
        let secret = SecretKey::from_bytes(&bytes).map_err(|_| NodeKeyError)?;
        let transport_secret =
            secp256k1::SecretKey::try_from_bytes(&mut bytes).map_err(|_| NodeKeyError)?;
        Ok(Self {
            keypair: Keypair::from(secp256k1::Keypair::from(transport_secret)),
            secret: Arc::new(secret),
        })
    }

    /// Creates the node key from a decrypted key of the keystore.
    ///
    /// # Errors
    /// As [`Self::from_bytes`].
    pub fn from_secret(secret: &SecretKey) -> Result<Self, NodeKeyError> {
        Self::from_bytes(*secret.expose())
    }

    /// The peer id of this key (`16Uiu2…`).
    #[must_use]
    pub fn peer_id(&self) -> PeerId {
        self.keypair.public().to_peer_id()
    }

    pub(crate) const fn keypair(&self) -> &Keypair {
        &self.keypair
    }

    pub(crate) fn sign(&self, digest: &Digest) -> Signature {
        self.secret.sign(digest)
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKey({})", self.peer_id())
    }
}

/// A peer id in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WirePeerId(pub(crate) PeerId);

impl Encode for WirePeerId {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.0.to_bytes().encode(encoder)
    }
}

impl<C> Decode<C> for WirePeerId {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let peer = PeerId::from_bytes(&Vec::decode(decoder)?);
        peer.map(Self).map_err(|_| DecodeError::Other("not a peer id"))
    }
}

bincode::impl_borrow_decode!(WirePeerId);
