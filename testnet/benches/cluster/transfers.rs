//! Measures how many transfers per second become final, submitted over HTTP to all four nodes.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use palisade_clock::{Deadline, Stopwatch};
use palisade_protocol::digest::{ChainId, Tag, tagged_hash};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use palisade_sdk::Transport;
use palisade_testnet::net::{connect, height};

use crate::bench_net::{BenchNet, Scale};
use crate::unpaced::as_float;

/// Transfers that each account sends. A mempool holds at most this many for one account.
pub(crate) const TRANSFERS_PER_ACCOUNT: u64 = 16;
/// Time within which all transfers must be in blocks.
const INCLUSION_TIMEOUT: Duration = Duration::from_secs(240);
const SENDERS_PER_NODE: usize = 2;
/// Factor for the rate limits of transactions, which would otherwise limit the speed.
pub(crate) const TX_FACTOR: u32 = 200;

/// Measurements of one testnet.
#[derive(Debug, Clone)]
pub(crate) struct Transfers {
    /// Number of transfers that were sent.
    pub sent: u64,
    /// Number of blocks from the first that contains a transfer to the last.
    pub blocks: u64,
    /// Time from the first request until the last transfer is in a block.
    pub seconds: f64,
    /// CPU time of all nodes for each transfer, in milliseconds.
    pub cpu_ms_each: f64,
    /// Number of requests that were repeated because a node was overloaded.
    pub repeated: u64,
    /// Resident memory of each node after the last transfer, in MiB.
    pub rss_mib: Vec<f64>,
}

impl Transfers {
    /// Number of final transfers per second.
    pub(crate) fn per_second(&self) -> f64 {
        as_float(self.sent) / self.seconds
    }
}

/// Signs transfers of accounts that are funded at genesis, sends them and waits until all of them
/// are in blocks.
///
/// # Errors
/// If a transfer is rejected or does not become final.
pub(crate) fn measure(binary: &Path, scale: Scale) -> Result<Transfers> {
    let accounts: Vec<SecretKey> = (0..scale.choose(200, 2_000)).map(key).collect::<Result<_>>()?;
    let fund: Vec<String> =
        accounts.iter().map(|key| format!("{}:100", key.public().address())).collect();
    let settings = format!("[limits]\ntx_factor = {TX_FACTOR}\n[log]\nfilter = \"warn\"\n");
    let net = BenchNet::up(binary, "block_time = \"250ms\"", &fund, &settings)?;
    let chain: ChainId = net.endpoints()?.chain_id.parse()?;
    let apis = net.apis()?;
    let alice = connect(&apis[0])?;
    let signed = sign(&accounts, &chain, height(&alice)?);
    let from = height(&alice)?;
    let cpu_ms_before = net.cpu_ms()?;
    let clock = Stopwatch::start();
    let repeated = send(&apis, &signed)?;
    let sent = u64::try_from(accounts.len())? * TRANSFERS_PER_ACCOUNT;
    let blocks = wait_until_included(&alice, from, sent)?;
    let seconds = clock.seconds();
    let cpu_ms_each = (net.cpu_ms()? - cpu_ms_before) / as_float(sent);
    Ok(Transfers { sent, blocks, seconds, cpu_ms_each, repeated, rss_mib: net.rss_mib()? })
}

fn key(index: u64) -> Result<SecretKey> {
    let seed = tagged_hash(Tag::DevKey, &[b"bench", &index.to_be_bytes()]);
    Ok(SecretKey::from_bytes(seed.as_bytes())?)
}

/// Returns the encoded transfers of each account, in nonce order. Each account pays itself, and the
/// transfers expire 900 blocks after `height`.
fn sign(accounts: &[SecretKey], chain: &ChainId, height: u64) -> Vec<Vec<Vec<u8>>> {
    let sign_transfer = |key: &SecretKey, nonce| {
        let to = key.public().address();
        let amount = Amount(1);
        let body = TxBody::Transfer(Transfer { to, amount });
        let tx = Tx::of_account(key.public(), nonce, Height(height + 900), body);
        Signed::sign(tx, key, chain).to_bytes()
    };
    accounts
        .iter()
        .map(|key| (0..TRANSFERS_PER_ACCOUNT).map(|nonce| sign_transfer(key, nonce)).collect())
        .collect()
}

/// Sends the transfers from several threads. All transfers of an account go to the same node, in
/// order. Returns the number of repeated requests.
fn send(apis: &[String], signed: &[Vec<Vec<u8>>]) -> Result<u64> {
    let senders = apis.len() * SENDERS_PER_NODE;
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..senders)
            .map(|index| {
                let api = &apis[index % apis.len()];
                let accounts: Vec<_> = signed.iter().skip(index).step_by(senders).collect();
                scope.spawn(move || send_all(api, &accounts))
            })
            .collect();
        let joined = threads.into_iter().map(|thread| match thread.join() {
            Ok(repeated) => repeated,
            Err(_) => bail!("a sender panicked"),
        });
        joined.sum()
    })
}

fn send_all(api: &str, accounts: &[&Vec<Vec<u8>>]) -> Result<u64> {
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(Duration::from_secs(30)))
        .build()
        .into();
    let url = format!("{api}/v1/tx");
    let mut repeated = 0;
    for tx in accounts.iter().flat_map(|account| account.iter()) {
        loop {
            let request = agent.post(&url).content_type("application/octet-stream");
            let mut answer = request.send(tx.as_slice())?;
            let status = answer.status().as_u16();
            // The connection is reused only if the response was read completely.
            let body = answer.body_mut().read_to_string()?;
            match status {
                200 | 202 => break,
                // The mempool is full, or the rate limit is exceeded.
                429 | 503 => {
                    repeated += 1;
                    std::thread::sleep(Duration::from_millis(20));
                }
                _ => bail!("{url}: {status} {body}"),
            }
        }
    }
    Ok(repeated)
}

/// Waits until the blocks after `from` contain all transfers. Returns the number of blocks since the
/// first one with a transfer.
fn wait_until_included(alice: &Transport, from: u64, sent: u64) -> Result<u64> {
    let deadline = Deadline::after(INCLUSION_TIMEOUT);
    let mut next = from + 1;
    let mut found = 0;
    let mut first = None;
    while found < sent {
        if deadline.passed() {
            bail!("{found} of {sent} transfers are final after {} s", INCLUSION_TIMEOUT.as_secs());
        }
        if height(alice)? < next {
            std::thread::park_timeout(Duration::from_millis(20));
            continue;
        }
        let count = u64::try_from(alice.block(Height(next))?.txs.len())?;
        if count > 0 {
            first.get_or_insert(next);
        }
        found += count;
        next += 1;
    }
    Ok(next - first.context("no block holds a transfer")?)
}
