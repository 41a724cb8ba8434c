//! Tests of the VRF (ECVRF-EDWARDS25519-SHA512-TAI, RFC 9381): the RFC's test vectors, agreement
//! with an independent implementation, and rejection of invalid keys and proofs. As in the RFC,
//! `alpha` is the input of the VRF.

use super::*;

fn bytes<const N: usize>(text: &str) -> [u8; N] {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).unwrap();
    bytes
}

/// Examples 16 to 18 of RFC 9381, appendix B.3: secret, public, alpha, proof, output.
const EXAMPLES: [[&str; 5]; 3] = [
    [
        "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60",
        "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a",
        "",
        "8657106690b5526245a92b003bb079ccd1a92130477671f6fc01ad16f26f723f26f8a57ccaed74ee1b190bed1f479d9727d2d0f9b005a6e456a35d4fb0daab1268a1b0db10836d9826a528ca76567805",
        "90cf1df3b703cce59e2a35b925d411164068269d7b2d29f3301c03dd757876ff66b71dda49d2de59d03450451af026798e8f81cd2e333de5cdf4f3e140fdd8ae",
    ],
    [
        "4ccd089b28ff96da9db6c346ec114e0f5b8a319f35aba624da8cf6ed4fb8a6fb",
        "3d4017c3e843895a92b70aa74d1b7ebc9c982ccf2ec4968cc0cd55f12af4660c",
        "72",
        "f3141cd382dc42909d19ec5110469e4feae18300e94f304590abdced48aed5933bf0864a62558b3ed7f2fea45c92a465301b3bbf5e3e54ddf2d935be3b67926da3ef39226bbc355bdc9850112c8f4b02",
        "eb4440665d3891d668e7e0fcaf587f1b4bd7fbfe99d0eb2211ccec90496310eb5e33821bc613efb94db5e5b54c70a848a0bef4553a41befc57663b56373a5031",
    ],
    [
        "c5aa8df43f9f837bedb7442f31dcb7b166d38535076f094b85ce3a2e0b4458f7",
        "fc51cd8e6218a1a38da47ed00230f0580816ed13ba3303ac5deb911548908025",
        "af82",
        "9bc0f79119cc5604bf02d23b4caede71393cedfbb191434dd016d30177ccbf8096bb474e53895c362d8628ee9f9ea3c0e52c7a5c691b6c18c9979866568add7a2d41b00b05081ed0f58ee5e31b3a970e",
        "645427e5d00c62a23fb703732fa5d892940935942101e456ecca7bb217c61c452118fec1219202a0edcf038bb6373241578be7217ba85a2687f7a0310b2df19f",
    ],
];

#[test]
fn examples_of_the_rfc() {
    for [secret, public, alpha, proof, output] in EXAMPLES {
        let key = VrfSecretKey::from_bytes(&bytes(secret));
        let alpha = hex::decode(alpha).unwrap();
        assert_eq!(key.public().to_string(), public);
        assert_eq!(key.prove(&alpha), VrfProof(bytes(proof)));
        let found = key.public().verify(&alpha, &VrfProof(bytes(proof)));
        assert_eq!(found, Ok(VrfOutput(bytes(output))));
    }
}

/// The expected hash covers the proofs that a second implementation makes for 256 keys and inputs.
/// `fuzz/fuzz_targets/protocol_vrf.rs` compares the two implementations on random inputs.
#[test]
fn proofs_match_a_second_implementation() {
    let mut proofs = Vec::new();
    for number in 0..=u8::MAX {
        let key = VrfSecretKey::from_bytes(&[number; 32]);
        let proof = key.prove(&vec![number; usize::from(number)]);
        proofs.extend_from_slice(&proof.0);
    }
    assert_eq!(
        crate::digest::sha256(&proofs).to_string(),
        "d0f9498b1914847a058835f363018f889f50c25ef3c38ea6d20a5077536f28dc"
    );
}

#[test]
fn every_changed_bit_of_a_proof_is_noticed() {
    let key = VrfSecretKey::from_bytes(&[1; 32]);
    let proof = key.prove(b"alpha");
    assert!(key.public().verify(b"alpha", &proof).is_ok());
    for bit in 0..VrfProof::LEN * 8 {
        let mut changed = proof;
        changed.0[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(key.public().verify(b"alpha", &changed), Err(BadVrfProof));
    }
}

#[test]
fn a_proof_verifies_only_for_its_key_and_input() {
    let [one, two] = [1, 2].map(|seed| VrfSecretKey::from_bytes(&[seed; 32]));
    let proof = one.prove(b"alpha");
    assert_eq!(two.public().verify(b"alpha", &proof), Err(BadVrfProof));
    assert_eq!(one.public().verify(b"beta", &proof), Err(BadVrfProof));
}

/// Proofs must not be malleable. Adding the group order to the scalar `s` (the last 32 bytes) keeps
/// the verification equations true, so the verifier must reject an unreduced scalar.
#[test]
fn unreduced_scalars_are_rejected() {
    const GROUP_ORDER: [u8; 32] = [
        0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde,
        0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
    ];
    let key = VrfSecretKey::from_bytes(&[1; 32]);
    let mut proof = key.prove(b"alpha");
    let mut carry = 0;
    for (byte, order) in proof.0[48..].iter_mut().zip(GROUP_ORDER) {
        let sum = u16::from(*byte) + u16::from(order) + carry;
        (*byte, carry) = (sum.to_le_bytes()[0], sum >> 8);
    }
    assert_eq!(key.public().verify(b"alpha", &proof), Err(BadVrfProof));
}

#[test]
fn small_order_and_non_canonical_keys_are_rejected() {
    let mut identity = [0; 32];
    identity[0] = 1;
    // `small_order` has order 8. `non_canonical` is y = p + 1, a second encoding of the identity.
    let small_order = bytes("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05");
    let mut non_canonical = [0xff; 32];
    (non_canonical[0], non_canonical[31]) = (0xee, 0x7f);
    for key in [identity, [0; 32], small_order, non_canonical, [0xff; 32]] {
        assert_eq!(VrfPublicKey::from_bytes(key), Err(BadVrfKey), "{key:?}");
    }
    let secret = VrfSecretKey::from_bytes(&[1; 32]);
    assert_eq!(VrfPublicKey::from_bytes(secret.public().0), Ok(secret.public()));
    assert_eq!(secret.public().to_string().parse(), Ok(secret.public()));
}

/// `decode_point` accepts exactly the encodings that decompress and compress to the same bytes. The
/// test tries y near 0 and near the field prime p, with both sign bits.
#[test]
fn only_canonical_point_encodings_decode() {
    let mut found = 0;
    for low in 0..=u8::MAX {
        for (rest, high) in [(0, 0), (0, 0x80), (0xff, 0x7f), (0xff, 0xff)] {
            let mut encoding = [rest; 32];
            (encoding[0], encoding[31]) = (low, high);
            let is_canonical = CompressedEdwardsY(encoding)
                .decompress()
                .is_some_and(|point| point.compress().0 == encoding);
            assert_eq!(decode_point(&encoding).is_some(), is_canonical, "{encoding:?}");
            found += u32::from(is_canonical);
        }
    }
    assert!(found > 100, "{found}");
}

#[test]
fn secrets_do_not_print() {
    assert_eq!(format!("{:?}", VrfSecretKey::from_bytes(&[1; 32])), "[redacted]");
}
