//! Computes the libp2p peer id of a secp256k1 public key, in text form. This crate does not depend
//! on libp2p directly, and `palisade_net::NodeKey` needs the secret key.

use palisade_protocol::keys::PublicKey;

/// Returns the peer id of a key, such as `16Uiu2…`. It is the base58 encoding of an identity
/// multihash that contains the protobuf-encoded key.
pub fn of(key: &PublicKey) -> String {
    // `00 25` starts an identity multihash of 37 bytes. These bytes are libp2p's protobuf message
    // `PublicKey`: `08 02` is the key type secp256k1, and `12 21` starts the 33 bytes of the key.
    let mut bytes = vec![0x00, 0x25, 0x08, 0x02, 0x12, 0x21];
    bytes.extend_from_slice(key.as_bytes());
    bs58::encode(bytes).into_string()
}
