//! What only a token can get wrong.

use std::fs;

use crate::fixture::{CHAIN, MODULE, PIN, SignerProcess, assert_refused, prevote};

/// Half of a token's signatures have a high S, and about one in 128 has a leading zero.
#[test]
#[ignore = "token: needs SoftHSM and a dynamic build"]
fn a_thousand_signatures_of_the_token_verify() {
    let (signer, key) = SignerProcess::with_token();
    let mut node = signer.client("first");
    for height in 1..=1_000 {
        node.sign(CHAIN, prevote(key, height, None)).unwrap();
    }
    assert!(signer.run("check").unwrap().contains("height 1000\n10 signatures verify"));
}

/// OpenSC reads the attributes, so that our own code does not judge itself.
#[test]
#[ignore = "token: needs SoftHSM and a dynamic build"]
fn the_key_was_never_outside_the_token() {
    let (signer, _) = SignerProcess::with_token();
    let list = format!("--module {MODULE} --pin {PIN} --list-objects --type privkey");
    let listed =
        String::from_utf8(signer.command("pkcs11-tool", &list).output().unwrap().stdout).unwrap();
    assert!(listed.contains("always sensitive, never extractable, local"), "{listed}");
}

#[test]
#[ignore = "token: needs SoftHSM and a dynamic build"]
fn votes_resume_when_the_token_returns() {
    let (signer, key) = SignerProcess::with_token();
    let mut node = signer.client("first");
    node.sign(CHAIN, prevote(key, 1, None)).unwrap();
    fs::rename(signer.path("tokens"), signer.path("unplugged")).unwrap();
    fs::create_dir(signer.path("tokens")).unwrap();
    assert_refused(node.sign(CHAIN, prevote(key, 2, None)), "0 tokens have the label");
    fs::rename(signer.path("unplugged"), signer.path("tokens")).unwrap();
    node.sign(CHAIN, prevote(key, 2, None)).unwrap();
}

#[test]
#[ignore = "token: needs SoftHSM and a dynamic build"]
fn a_wrong_pin_is_not_tried_again() {
    let (mut signer, _) = SignerProcess::with_token();
    signer.kill();
    fs::write(signer.path("secret"), "654321").unwrap();
    signer.assert_fails("run", "exit status: 6");
    // Even the right PIN fails now, which shows that the token is not asked.
    fs::write(signer.path("secret"), PIN).unwrap();
    signer.assert_fails("run", "not tried again");
    fs::remove_file(signer.path("pin-rejected")).unwrap();
    signer.restart();
}
