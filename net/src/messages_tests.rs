//! Tests of the encoding of requests and responses: the largest messages fit the size limits of
//! their protocols and round-trip, and malformed ones are rejected.

use proptest::prelude::*;
use protocol::digest::ChainId;
use protocol::envelope::EnvelopeKind;
use protocol::keys::Signature;
use protocol::units::Round;

use super::hello::AGENT_BYTES_MAX;
use super::voteset::HAVE_MAX;
use super::*;
use crate::node_address::NodeAddress;
use crate::node_key::NodeKey;
use crate::peer_proof::PeerProof;
use crate::peer_record::PeerRecord;
use crate::role::Role;
use crate::wire::WireError;

fn proof() -> PeerProof {
    PeerProof {
        role: Role::Validator,
        validator: protocol::digest::ValidatorId(Digest([3; 32])),
        peer: NodeKey::from_bytes([1; 32]).unwrap().peer_id(),
        not_before_ms: 1,
        expires_ms: 2,
        signature: Signature([5; 64]),
    }
}

fn hello() -> Hello {
    Hello {
        chain: ChainId(Digest([1; 32])),
        instance: InstanceId(9),
        role: Role::Validator,
        tip: Tip { height: Height(7), block: BlockId(Digest([2; 32])) },
        agent: "palisade/0".to_owned(),
        proof: Some(proof()),
        sentry_proof: None,
    }
}

#[test]
fn hello_round_trip_with_and_without_proofs() {
    let (none, one) = (None, Some(proof()));
    for (proof, sentry_proof) in [(&none, &none), (&one, &none), (&none, &one), (&one, &one)] {
        let hello = Hello { proof: proof.clone(), sentry_proof: sentry_proof.clone(), ..hello() };
        let bytes = hello.encode();
        assert!(bytes.len() <= RequestProtocol::Hello.request_bytes_max());
        assert_eq!(Hello::decode(&bytes), Ok(hello));
    }
}

#[test]
fn malformed_hellos_are_rejected_and_long_agents_are_truncated() {
    let mut bytes = hello().encode();
    bytes.push(0);
    assert_eq!(Hello::decode(&bytes), Err(WireError::Trailing(1)));
    let non_ascii = Hello { agent: "caf\u{e9}".to_owned(), ..hello() };
    assert_eq!(Hello::decode(&non_ascii.encode()), Err(WireError::Value("agent")));
    assert_eq!(Hello::decode(&[0, 1]), Err(WireError::Value("hello version")));
    let long = Hello { agent: "x".repeat(500), ..hello() };
    assert_eq!(Hello::decode(&long.encode()).unwrap().agent.len(), AGENT_BYTES_MAX);
}

#[test]
fn voteset_messages_are_truncated_to_their_size_limits() {
    let have = vec![VoteKey { kind: EnvelopeKind::Prevote, signer: [2; 33] }; 1_000];
    let offered = vec![vec![9; 4_000]; 100];
    let request = VotesetRequest { height: Height(1), round: Round(2), have, offered };
    let bytes = request.encode();
    assert!(bytes.len() <= RequestProtocol::Voteset.request_bytes_max());
    let decoded = VotesetRequest::decode(&bytes).unwrap();
    assert_eq!(decoded.have.len(), HAVE_MAX);
    assert_eq!(decoded.offered.len(), 1);
    let response = encode_voteset_response(&vec![vec![1; 20_000]; 9]);
    assert!(response.len() <= RequestProtocol::Voteset.response_bytes_max());
    assert_eq!(decode_voteset_response(&response).unwrap().len(), 3);
}

#[test]
fn sync_responses_are_truncated_to_the_blocks_that_fit() {
    let decided = DecidedBlock { block: vec![1; 1 << 20], certificate: vec![2; 1_000] };
    let response = encode_sync_response(&vec![decided.clone(); 9]);
    assert!(response.len() <= RequestProtocol::Sync.response_bytes_max());
    assert_eq!(decode_sync_response(&response), Ok(vec![decided; 3]));
}

#[test]
fn the_largest_block_and_chunk_fit_their_responses() {
    let block = vec![7; 1 << 20];
    let response = encode_block_response(Some(&block));
    assert!(response.len() <= RequestProtocol::Block.response_bytes_max());
    assert_eq!(decode_block_response(&response), Ok(Some(block)));
    let chunk = Chunk { size: 1 << 30, bytes: vec![7; CHUNK_BYTES] };
    let response = encode_blob_response(Some(&chunk));
    assert!(response.len() <= RequestProtocol::Blob.response_bytes_max());
    assert_eq!(decode_blob_response(&response), Ok(Some(chunk)));
    assert_eq!(decode_blob_response(&encode_blob_response(None)), Ok(None));
}

#[test]
fn the_largest_address_records_fit_and_their_number_is_limited() {
    let key = NodeKey::from_bytes([1; 32]).unwrap();
    let address = "/ip6/2001:db8::1/udp/1/quic-v1".parse().unwrap();
    let address = NodeAddress::from_multiaddr(&address).unwrap();
    let record = PeerRecord::sign(&key, &ChainId::of_genesis(b""), 1, vec![address; 4]);
    for own in [None, Some(record.clone())] {
        let request = PeersRequest { first: key.peer_id(), own };
        let bytes = request.encode();
        assert!(bytes.len() <= RequestProtocol::Peers.request_bytes_max());
        assert_eq!(PeersRequest::decode(&bytes), Ok(request));
    }
    let response = encode_records(&vec![record.clone(); 99]);
    assert!(response.len() <= RequestProtocol::Peers.response_bytes_max());
    assert_eq!(decode_records(&response), Ok(vec![record; RECORDS_MAX]));
    // A response starts with its number of records, as a big-endian `u16`.
    let error = Err(WireError::TooMany { found: 33, max: 32 });
    assert_eq!(decode_records(&[0, 33]), error);
}

proptest! {
    #[test]
    fn decoders_never_panic_and_accept_only_canonical(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        if let Ok(hello) = Hello::decode(&bytes) {
            prop_assert_eq!(hello.encode(), bytes.clone());
        }
        if let Ok(request) = VotesetRequest::decode(&bytes) {
            prop_assert_eq!(request.encode(), bytes.clone());
        }
        if let Ok(request) = PeersRequest::decode(&bytes) {
            prop_assert_eq!(request.encode(), bytes.clone());
        }
        if let Ok(blocks) = decode_sync_response(&bytes) {
            prop_assert_eq!(encode_sync_response(&blocks), bytes.clone());
        }
        if let Ok(chunk) = decode_blob_response(&bytes) {
            prop_assert_eq!(encode_blob_response(chunk.as_ref()), bytes);
        }
    }
}
