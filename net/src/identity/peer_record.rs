//! Address record: the addresses of a node, signed with its node key. Nodes pass these records on
//! to find each other (`discovery`).
//!
//! The signature covers the hash of the other fields and the chain id, tagged `palisade/peer-record/v1`.
//!
//! The time of issue is also the sequence number: a later record of a node replaces an earlier one.
//! Records from the future are refused, because a node with a wrong clock could otherwise issue a
//! record that it can never replace.

use bincode::{Decode, Encode};
use libp2p::PeerId;
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::digest::{ChainId, Digest, Tag, tagged_hash};
use palisade_protocol::keys::{BadSignature, PublicKey, Signature};

use crate::identity::node_address::{NODE_ADDRESSES_MAX, NodeAddress};
use crate::identity::node_key::{NodeKey, WirePeerId};
use crate::identity::peer_proof::CLOCK_SKEW_MS;

/// Validity of a record: a day. Nodes renew theirs after half of that.
pub(crate) const RECORD_LIFETIME_MS: u64 = 24 * 60 * 60 * 1_000;

/// The signed addresses of a node. Decoding does not check the signature; `verify` does.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct PeerRecord {
    peer: WirePeerId,
    /// Time of issue, in milliseconds since 1970.
    issued_ms: u64,
    addresses: Vec<NodeAddress>,
    signature: Signature,
}

impl Canonical for PeerRecord {
    const BYTES_MAX: usize = 256;
}

/// The node key in a peer id. It follows the headers of an identity multihash and of libp2p's
/// encoding of a secp256k1 key.
fn key_of(peer: PeerId) -> Option<PublicKey> {
    let key = peer.to_bytes().strip_prefix(&[0, 37, 8, 2, 18, 33])?.try_into().ok()?;
    PublicKey::from_bytes(key).ok()
}

impl PeerRecord {
    /// Signs a record of at most [`NODE_ADDRESSES_MAX`] addresses.
    pub(crate) fn sign(
        key: &NodeKey,
        chain: &ChainId,
        issued_ms: u64,
        addresses: Vec<NodeAddress>,
    ) -> Self {
        let mut record = Self {
            peer: WirePeerId(key.peer_id()),
            issued_ms,
            addresses,
            signature: Signature([0; Signature::LEN]),
        };
        record.signature = key.sign(&record.digest(chain));
        record
    }

    /// Verifies the signature for a chain. A record with too many addresses never verifies.
    pub(crate) fn verify(&self, chain: &ChainId) -> Result<(), BadSignature> {
        let key = key_of(self.peer()).filter(|_| self.addresses.len() <= NODE_ADDRESSES_MAX);
        key.ok_or(BadSignature)?.verify(&self.digest(chain), &self.signature)
    }

    /// The node that the record is about.
    #[must_use]
    pub const fn peer(&self) -> PeerId {
        self.peer.0
    }

    pub(crate) const fn issued_ms(&self) -> u64 {
        self.issued_ms
    }

    pub(crate) fn addresses(&self) -> &[NodeAddress] {
        &self.addresses
    }

    /// Whether the record is neither expired nor from the future.
    pub(crate) const fn is_valid_at(&self, now_ms: u64) -> bool {
        self.issued_ms <= now_ms.saturating_add(CLOCK_SKEW_MS)
            && now_ms < self.issued_ms.saturating_add(RECORD_LIFETIME_MS)
    }

    fn digest(&self, chain: &ChainId) -> Digest {
        let signed = (self.peer, self.issued_ms, &self.addresses);
        tagged_hash(Tag::PeerRecord, &[chain.as_ref(), &encode(&signed)])
    }

    /// Encodes the record. Storage and the peer exchange use the same encoding.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes a stored record; `None` if it is malformed. The signature is not verified.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        decode_canonical(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ISSUED_MS: u64 = 1_704_067_200_000;

    fn chain() -> ChainId {
        ChainId::of_genesis(b"palisade-local")
    }

    fn record() -> PeerRecord {
        let addresses = ["/ip4/203.0.113.7/udp/8640/quic-v1", "/ip6/2001:db8::1/tcp/8641"];
        let addresses = addresses.map(|text| {
            let address = text.parse().unwrap();
            NodeAddress::from_multiaddr(&address).unwrap()
        });
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        PeerRecord::sign(&key, &chain(), ISSUED_MS, addresses.to_vec())
    }

    #[test]
    fn a_record_with_too_many_addresses_does_not_verify() {
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        let record = PeerRecord::sign(&key, &chain(), ISSUED_MS, record().addresses.repeat(3));
        assert_eq!(record.verify(&chain()), Err(BadSignature));
    }

    #[test]
    fn decoded_record_is_the_same_and_verifies() {
        let record = record();
        let decoded = PeerRecord::from_bytes(&record.to_bytes()).unwrap();
        assert_eq!(decoded, record);
        assert_eq!(decoded.verify(&chain()), Ok(()));
        let peer = NodeKey::from_bytes([1; 32]).unwrap().peer_id();
        assert_eq!(decoded.peer(), peer);
        let other_chain = ChainId::of_genesis(b"elsewhere");
        assert_eq!(decoded.verify(&other_chain), Err(BadSignature));
    }

    #[test]
    fn no_changed_byte_verifies() {
        let bytes = record().to_bytes();
        for position in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            let verified = PeerRecord::from_bytes(&changed).map(|record| record.verify(&chain()));
            assert_ne!(verified, Some(Ok(())), "byte {position}");
        }
    }

    #[test]
    fn records_are_valid_for_a_day() {
        let record = record();
        for (now_ms, is_valid) in [
            (ISSUED_MS - CLOCK_SKEW_MS - 1, false),
            (ISSUED_MS - CLOCK_SKEW_MS, true),
            (ISSUED_MS + RECORD_LIFETIME_MS - 1, true),
            (ISSUED_MS + RECORD_LIFETIME_MS, false),
        ] {
            assert_eq!(record.is_valid_at(now_ms), is_valid, "{now_ms}");
        }
    }
}
