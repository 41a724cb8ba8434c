//! Goal: transactions that are valid alone but not together do not keep others out of a block.
//! Method: many clients submit jobs that one sponsor is to pay, whose balance covers only one job.
//! Their transactions pay higher fees than an honest client's, and exceed the size of a block.

use std::sync::Arc;

use palisade_actors::agreement::block_executor::BlockExecutor;
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::mempool::admission::{TxAdmission, TxSource};
use palisade_actors::mempool::pool::Pool;
use palisade_actors::verified_txs::VerifiedTxs;
use palisade_ledger::{BuilderKeys, State};
use palisade_protocol::digest::{Address, ChainId, Digest, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::genesis::{Genesis, GenesisAccount};
use palisade_protocol::job::{JobParams, JobSpec, Sponsor, sponsor_digest};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::limits::{BLOCK_BYTES_MAX, OUTPUT_NAME_BYTES_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{ACCOUNT_FEE, SubmitJob, Tx, TxBody};
use palisade_protocol::units::{Amount, Fuel, Height, Round};

use crate::cluster::{WALLETS, genesis, transfer, wallet};
use crate::mempool::Chain;
use crate::node::{key, vrf_key};

/// Pending transactions of one client.
const TXS_PER_CLIENT: u64 = 17;

/// The `max_price` of each job.
const PRICE: Amount = Amount::pal(1);

/// Returns a genesis and the key of a sponsor whose balance covers one job.
fn sponsored_genesis() -> (Genesis, SecretKey) {
    let mut genesis = genesis(1);
    let sponsor = SecretKey::from_bytes(&[7; 32]).unwrap();
    genesis.accounts.push(GenesisAccount { address: sponsor.public().address(), balance: PRICE });
    let genesis = Genesis::parse(genesis.to_toml().as_bytes()).unwrap();
    (genesis, sponsor)
}

fn sign(key: &SecretKey, nonce: u64, fee: u64, body: TxBody, chain: &ChainId) -> Verified<Tx> {
    let tx = Tx { fee: Amount(fee), ..Tx::of_account(key.public(), nonce, Height(50), body) };
    Signed::sign(tx, key, chain).verify(chain).unwrap()
}

/// A job transaction of maximal length.
fn job(genesis: &Genesis, client: &SecretKey, nonce: u64, sponsor: Option<&SecretKey>) -> TxBody {
    let name = |output: u8| char::from(b'a' + output).to_string();
    let spec = JobSpec {
        model: ManifestRef::new(1, sha256(b"model")),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, sha256(b"input")),
        input_proof: Digest::ZERO,
        params: JobParams {
            outputs: (0..8).map(|output| name(output).repeat(OUTPUT_NAME_BYTES_MAX)).collect(),
            ..JobParams::default()
        },
        fuel_limit: Fuel(1).rounded_up(),
        priority_fee: Amount::ZERO,
        max_price: PRICE,
        expiry: Height(40),
    };
    let job = spec.job_id(&genesis.chain_id, &client.public().address(), nonce);
    let sponsor = sponsor.map(|sponsor| Sponsor {
        key: sponsor.public(),
        signature: sponsor.sign(&sponsor_digest(&job)),
    });
    TxBody::SubmitJob(SubmitJob { spec, sponsor })
}

#[test]
fn conflicting_transactions_do_not_fill_a_block() {
    let (genesis, sponsor) = sponsored_genesis();
    let mut chain = Chain::of(genesis.clone());
    chain.make_ready(ManifestRef::new(1, sha256(b"model")));
    let state = chain.state();
    let mut pool = Pool::default();
    let mut offered_bytes = 0;
    let mut insert = |tx: Verified<Tx>| {
        let admitted = state.admit(&tx).expect("each transaction is valid alone");
        offered_bytes += tx.byte_len();
        pool.insert(Arc::new(tx), &admitted).unwrap();
    };
    for seed in 2..=WALLETS {
        for nonce in 0..TXS_PER_CLIENT {
            let client = wallet(seed);
            let body = job(&genesis, &client, nonce, Some(&sponsor));
            insert(sign(&client, nonce, 50_000, body, &genesis.chain_id));
        }
    }
    let honest = job(&genesis, &wallet(1), 0, None);
    insert(sign(&wallet(1), 0, 10_000, honest, &genesis.chain_id));
    assert!(offered_bytes > BLOCK_BYTES_MAX, "{offered_bytes} bytes do not fill a block");

    let executor = BlockExecutor::new(state.clone(), VerifiedTxs::default());
    let (session, vrf) = (key(1, "session"), vrf_key(1));
    let builder = BuilderKeys {
        id: genesis.validators[0].id(&genesis.chain_id),
        session: &session,
        vrf: &vrf,
    };
    let built = executor.build((builder, Round::ZERO), genesis.time_ms, &pool.candidates());
    let built = built.unwrap();
    let txs = built.block.body.0.iter();
    let signer = |bytes: &Vec<u8>| Signed::<Tx>::from_bytes(bytes).unwrap().message.signer;
    let signers: Vec<_> = txs.map(signer).collect();
    assert_eq!(signers.len(), 2, "one sponsored job and the honest job");
    assert!(signers.contains(&wallet(1).public()));
    assert_eq!(
        built.dropped.len() + signers.len(),
        pool.len(),
        "the other sponsored jobs are dropped"
    );
}

/// Goal: the mempool counts `ACCOUNT_FEE`, which a transfer to a new address burns, against the
/// sender's balance. Method: an account that can pay for one new address submits transfers to two.
#[test]
fn waiting_transactions_reserve_what_they_burn() {
    let mut genesis = genesis(1);
    let sender = SecretKey::from_bytes(&[7; 32]).unwrap();
    genesis.accounts.push(GenesisAccount {
        address: sender.public().address(),
        balance: Amount(ACCOUNT_FEE.0 * 2),
    });
    let genesis = Genesis::parse(genesis.to_toml().as_bytes()).unwrap();
    let state = State::genesis(&genesis).unwrap();
    let mut mempool = TxAdmission::new(genesis.chain_id);
    let mut offer = |nonce: u8| {
        let body = transfer(Address([100 + nonce; 20]), Amount(1));
        let tx = sign(&sender, nonce.into(), 2_000, body, &genesis.chain_id);
        mempool.offer(&state, tx, TxSource::Api).admission
    };
    assert!(matches!(offer(0), AdmissionResult::Admitted(_)));
    let AdmissionResult::Refused { code, .. } = offer(1) else {
        panic!("the account cannot pay for both");
    };
    assert_eq!(code, "tx.insufficient_balance");
}
