//! Check 4 of `palisade demo`: a node refuses somebody who has a key, but no account.
//!
//! The intruder uploads a model without signing the request, then signs it with a key that has no role, and at
//! last tries to spend a client's money. Each attempt must be refused for its own reason.

use anyhow::{Result, bail, ensure};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::Amount;
use palisade_sdk::{Client, Transport, Wallet};
use serde::Serialize;
use serde::de::IgnoredAny;

use super::demo_net::DemoNet;
use super::{CheckResult, holds};

/// A development key that no testnet funds.
const INTRUDER: &str = "client-999";
const VICTIM: &str = "client-0";
/// The first request of an upload. Only clients and validators may send it.
const UPLOAD_PATH: &str = "/v1/blobs/manifests";
/// For how many blocks the forged transfer would be valid.
const VALID_BLOCKS: u64 = 100;

/// The node's error code for each attempt.
#[derive(Serialize)]
struct RefusalFacts {
    unsigned: ErrorCode,
    without_role: ErrorCode,
    forged_transfer: ErrorCode,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let client = Client::testnet_at(demo.net.dir.path())?;
    let intruder = Wallet::dev(INTRUDER)?;
    let upload = |node: &Transport| node.post::<IgnoredAny>(UPLOAD_PATH, &());
    let signing = demo.api().signed_by(&intruder, client.genesis().chain_id);
    let theft = forged_transfer(demo, &client, &intruder)?;
    let facts = RefusalFacts {
        unsigned: refused(upload(demo.api()), ErrorCode::AuthRequired)?,
        without_role: refused(upload(&signing), ErrorCode::AuthRole)?,
        forged_transfer: refused(client.send_signed(&theft), ErrorCode::TxBadSignature)?,
    };
    holds("refused: no signature, no role, and a forged transfer".to_owned(), facts)
}

/// A transfer from the victim to the intruder, in which nothing is wrong but the key that has signed it.
fn forged_transfer(demo: &DemoNet, client: &Client, intruder: &Wallet) -> Result<Vec<u8>> {
    let victim = Wallet::dev(VICTIM)?.key.public();
    let nonce = demo.api().account(&victim.address())?.next_nonce;
    let valid_until = client.height()?.plus(VALID_BLOCKS);
    let body = TxBody::Transfer(Transfer { to: intruder.address(), amount: Amount::pal(1) });
    let tx = Tx::of_account(victim, nonce, valid_until, body);
    Ok(Signed::sign(tx, &intruder.key, &client.genesis().chain_id).to_bytes())
}

fn refused<T>(answer: Result<T, Problem>, expected: ErrorCode) -> Result<ErrorCode> {
    let code = expected.as_str();
    let Err(problem) = answer else { bail!("the node has accepted what is {code}") };
    ensure!(problem.code == expected, "expected {code}, but got: {problem}");
    Ok(problem.code)
}
