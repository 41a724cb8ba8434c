//! Computes the libp2p peer id of a secp256k1 public key, in text form. This crate does not depend
//! on libp2p directly, and `net::NodeKey` needs the secret key.

use protocol::keys::PublicKey;

/// Returns the peer id of a key, such as `16Uiu2…`. It is the base58 encoding of an identity
/// multihash that contains the protobuf-encoded key.
pub(crate) fn of(key: &PublicKey) -> String {
    // `00 25` starts an identity multihash of 37 bytes. These bytes are libp2p's protobuf message
    // `PublicKey`: `08 02` is the key type secp256k1, and `12 21` starts the 33 bytes of the key.
    let mut bytes = vec![0x00, 0x25, 0x08, 0x02, 0x12, 0x21];
    bytes.extend_from_slice(key.as_bytes());
    base58(&bytes)
}

/// Encodes bytes as base58 with Bitcoin's alphabet. Each leading zero byte becomes a `1`.
fn base58(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 58] = b"123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    // Base-58 digits, least significant first. For each byte: number = number * 256 + byte.
    let mut digits: Vec<u32> = Vec::new();
    for byte in bytes {
        let mut carry = u32::from(*byte);
        for digit in &mut digits {
            carry += *digit << 8;
            *digit = carry % 58;
            carry /= 58;
        }
        while carry > 0 {
            digits.push(carry % 58);
            carry /= 58;
        }
    }
    let letter = |digit: &u32| char::from(ALPHABET[usize::try_from(*digit).unwrap_or(0)]);
    let ones = std::iter::repeat_n('1', zeros);
    ones.chain(digits.iter().rev().map(letter)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::keys::SecretKey;

    /// Goal: the result is the same as that of libp2p, which `net` uses.
    #[test]
    fn peer_id_matches_libp2p() {
        for byte in 1..20_u8 {
            let key = SecretKey::from_bytes(&[byte; 32]).unwrap().public();
            let node = net::NodeKey::from_bytes([byte; 32]).unwrap();
            assert_eq!(of(&key), node.peer_id().to_string());
        }
    }
}
