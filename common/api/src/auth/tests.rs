//! Tests of HTTP request signatures: the test vector of the specification, altered and replayed
//! requests, and expiry.

use super::*;
use crate::error_code::ErrorCode;

/// The Unix time, in seconds, at which the test request is signed.
const NOW: u64 = 1_790_000_000;

fn key() -> SecretKey {
    SecretKey::from_bytes(&[1; 32]).unwrap()
}

fn chain() -> ChainId {
    ChainId::of_genesis(b"palisade-local")
}

fn request() -> CoveredComponents<'static> {
    CoveredComponents {
        method: "POST",
        authority: "node.example:8645",
        path: "/v1/jobs/estimate",
        query: "",
        digest: "sha-256=:ylAt7ARSPNwzr+zmmptgDVub0CLUU3kcxpO2s3L4CK0=:",
        node: "16Uiu2HAm.0123456789abcdef",
    }
}

/// Runs all checks of a signature in the same order as the API does. Returns the signer's key.
fn check(
    nonces: &mut UsedNonces,
    request: &CoveredComponents<'_>,
    headers: &SignatureHeaders,
    chain: &ChainId,
    now: u64,
) -> Result<PublicKey, Problem> {
    let parsed = ParsedSignature::parse(headers, chain)?;
    nonces.check(&parsed, now)?;
    let signer = parsed.verify(request, chain)?;
    nonces.take(&parsed, now)?;
    Ok(signer)
}

fn signed_headers() -> SignatureHeaders {
    let nonce: [u8; 16] = std::array::from_fn(|index| u8::try_from(index).unwrap());
    sign(&request(), &key(), &chain(), NOW, nonce)
}

/// Goal: signing reproduces the test vector of the specification exactly.
#[test]
fn auth_vector() {
    let headers = signed_headers();
    assert_eq!(content_digest(b"{\"limit\":10}"), request().digest);
    let params = headers.input.strip_prefix("pal=").unwrap();
    assert_eq!(
        signing_digest(&request(), params, &chain()).to_string(),
        "9e98e455b5804b77ecf38090d969485d8949c8189e214ee2860e230bb7f1dab8"
    );
    assert_eq!(
        headers.signature,
        "pal=:mQ2XhOemqjvRq1icd4p/l54kV+sVHbxXAZXeiv5NiLsUB0tzQJcb3REiOyVfGfUY0FvVo8p8m3ccQCJwuiFOrw==:"
    );
    let mut nonces = UsedNonces::default();
    let signer = check(&mut nonces, &request(), &headers, &chain(), NOW).unwrap();
    assert_eq!(signer, key().public());
}

#[test]
fn auth_any_altered_component_fails() {
    let is_rejected = |request: &CoveredComponents<'_>, headers: &SignatureHeaders| {
        check(&mut UsedNonces::default(), request, headers, &chain(), NOW).is_err()
    };
    let original = request();
    let other_body = content_digest(b"{\"limit\":11}");
    for changed in [
        CoveredComponents { method: "PUT", ..original },
        CoveredComponents { authority: "node.example:8646", ..original },
        CoveredComponents { path: "/v1/jobs/estimatf", ..original },
        CoveredComponents { query: "a=1", ..original },
        CoveredComponents { digest: &other_body, ..original },
        CoveredComponents { node: "16Uiu2HAm.0123456789abcdee", ..original },
    ] {
        assert!(is_rejected(&changed, &signed_headers()), "{changed:?}");
    }
    // Flip one bit in every byte of every header.
    let headers = signed_headers();
    for header in 0..2 {
        let values = [&headers.input, &headers.signature];
        for index in 0..values[header].len() {
            let mut bytes = values[header].clone().into_bytes();
            bytes[index] ^= 1;
            let Ok(text) = String::from_utf8(bytes) else {
                continue;
            };
            let mut changed = headers.clone();
            *[&mut changed.input, &mut changed.signature][header] = text;
            assert!(is_rejected(&original, &changed), "header {header}, byte {index}");
        }
    }
    let other = ChainId::of_genesis(b"another");
    let nonces = &mut UsedNonces::default();
    assert!(check(nonces, &original, &headers, &other, NOW).is_err());
}

#[test]
fn auth_replay_fails() {
    let mut nonces = UsedNonces::default();
    let mut check_at = |now: u64| check(&mut nonces, &request(), &signed_headers(), &chain(), now);
    check_at(NOW).unwrap();
    let replayed = check_at(NOW + 1).unwrap_err();
    assert_eq!(replayed.code, ErrorCode::AuthReplay);
}

/// Goal: of several concurrent requests with the same nonce, only one succeeds.
#[test]
fn nonce_is_accepted_once() {
    let parsed = ParsedSignature::parse(&signed_headers(), &chain()).unwrap();
    let mut nonces = UsedNonces::default();
    assert!((0..100).all(|_| nonces.check(&parsed, NOW).is_ok()));
    let passed = (0..100).filter(|_| nonces.take(&parsed, NOW).is_ok());
    assert_eq!(passed.count(), 1);
}

/// Goal: a signature is accepted from 5 s before its creation time, to allow for clock skew, until
/// 60 s after it.
#[test]
fn signature_times_are_bounded() {
    let check_at = |now: u64| {
        let nonces = &mut UsedNonces::default();
        check(nonces, &request(), &signed_headers(), &chain(), now)
    };
    assert!(check_at(NOW - 5).is_ok() && check_at(NOW + 60).is_ok());
    for now in [NOW - 6, NOW + 61] {
        assert_eq!(check_at(now).unwrap_err().code, ErrorCode::AuthExpired);
    }
}

/// Goal: a signature has only one valid base64 encoding, so it cannot be replayed in another one.
#[test]
fn only_canonical_base64_is_accepted() {
    let headers = signed_headers();
    assert!(headers.signature.ends_with("Orw==:"));
    for ending in ["Orw:", "Orw=:", "Orw===:", "Orx==:", "Orw==\n:", "Or w==:", "Or-w==:", "Or==:"]
    {
        let signature = headers.signature.replace("Orw==:", ending);
        let input = headers.input.clone();
        let error =
            ParsedSignature::parse(&SignatureHeaders { input, signature }, &chain()).unwrap_err();
        assert_eq!(error.code, ErrorCode::AuthForm, "{ending:?}");
    }
}
