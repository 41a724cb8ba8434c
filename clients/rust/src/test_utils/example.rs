//! The chain with which every fake node begins: four validators, two ready models, and two settled
//! jobs of `client-0`.

use std::sync::LazyLock;

use palisade_protocol::digest::{JobId, Tag, tagged_hash};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::{JobParams, JobSecret, JobSpec, input_proof};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tx::{RegisterModel, SubmitJob, TxBody};
use palisade_protocol::units::{Amount, Fuel, Height};

use super::chain::Chain;
use super::fake_node::{example_file, example_model};
use crate::{Input, ProvenJob, SignedTx, Wallet};

pub const GENESIS: &[u8] = include_bytes!("../../tests/data/genesis.toml");
/// Names of the validators in `GENESIS`.
pub const VALIDATORS: [&str; 4] = ["alice", "bob", "carol", "mallory"];
/// The seed from which the keys of the validators are derived, as on a testnet.
const SEED: u64 = 42;

static EXAMPLE: LazyLock<(Chain, [JobId; 2])> = LazyLock::new(|| {
    let mut chain = Chain::new(genesis());
    register_models(&mut chain, &genesis());
    let jobs = [false, true].map(|has_liar| {
        let job = submit(&mut chain);
        chain.run_jobs(has_liar);
        job
    });
    (chain, jobs)
});

pub fn genesis() -> Genesis {
    Genesis::parse(GENESIS).unwrap()
}

pub fn validator_key(name: &str, role: &str) -> SecretKey {
    let role = format!("{name}/{role}");
    let secret = tagged_hash(Tag::DevKey, &[&SEED.to_be_bytes(), role.as_bytes()]);
    SecretKey::from_bytes(secret.as_bytes()).unwrap()
}

pub fn chain() -> Chain {
    EXAMPLE.0.clone()
}

/// The job whose two seats agreed.
pub fn agreed() -> ProvenJob {
    ProvenJob::new(EXAMPLE.0.proof(&EXAMPLE.1[0]))
}

/// The job whose first seat attested a wrong result, and the three others the right one.
pub fn contested() -> ProvenJob {
    ProvenJob::new(EXAMPLE.0.proof(&EXAMPLE.1[1]))
}

/// The input of both jobs.
pub fn input() -> Input {
    let file = example_file("digits/samples/digit-07.npy");
    let input = Input::read(&example_model("digits/digits"), file).unwrap();
    input.with_secret(&JobSecret([7; JobSecret::LEN]))
}

/// Makes the models `digits` and `echo` ready, with the longest lease.
pub fn register_models(chain: &mut Chain, genesis: &Genesis) {
    let wallet = Wallet::dev("client-0").unwrap();
    let until = chain.clock.saturating_add(genesis.params.lease_ms_max);
    let txs = (0..).zip(["digits/digits", "demo/echo"]).map(|(nonce, name)| {
        let model = example_model(name).manifest.reference();
        let body = TxBody::RegisterModel(RegisterModel { model, until, max_rent: Amount::pal(1) });
        SignedTx::sign(&genesis.chain_id, &wallet.key, nonce, chain.state.height(), body).bytes
    });
    chain.append(txs.collect());
    chain.run_jobs(false);
}

/// Commits a block with one more such job. Its id depends only on its nonce.
pub fn submit(chain: &mut Chain) -> JobId {
    let (genesis, wallet, input) = (genesis(), Wallet::dev("client-0").unwrap(), input());
    let spec = JobSpec {
        model: example_model("digits/digits").manifest.reference(),
        engine: ENGINE_ONNX,
        input: input.manifest.reference(),
        input_proof: input_proof(&wallet.address(), &input.bundle),
        params: JobParams::of(&genesis.params),
        fuel_limit: Fuel(1_000_000),
        max_price: Amount::pal(1),
        priority_fee: Amount::ZERO,
        expiry: Height(500),
    };
    let (nonce, height) = (chain.state.account(&wallet.address()).nonce, chain.state.height());
    let id = spec.job_id(&genesis.chain_id, &wallet.address(), nonce);
    let body = TxBody::SubmitJob(SubmitJob { spec, sponsor: None });
    chain.append(vec![SignedTx::sign(&genesis.chain_id, &wallet.key, nonce, height, body).bytes]);
    id
}
