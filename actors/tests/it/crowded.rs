//! Goal: transactions that are valid alone but not together do not keep others out of a block.
//! Method: many clients register models of which the registry can take only one.
//! Their transactions pay higher fees than an honest client's, and exceed the size of a block.

use std::sync::Arc;

use palisade_actors::agreement::block_executor::BlockExecutor;
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::mempool::admission::{TxAdmission, TxSource};
use palisade_actors::mempool::pool::TxPool;
use palisade_actors::verified_txs::VerifiedTxs;
use palisade_ledger::{BuilderKeys, State};
use palisade_protocol::digest::{Address, ChainId, Digest, sha256};
use palisade_protocol::genesis::{Genesis, GenesisAccount};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::limits::BLOCK_BYTES_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::signed::{Signed, Verified};
use palisade_protocol::tx::{ACCOUNT_FEE, RegisterModel, Tx, TxBody};
use palisade_protocol::units::{Amount, Height, Round};

use crate::cluster::{WALLETS, genesis, transfer, wallet};
use crate::node::key;

/// Pending transactions of one client.
const TXS_PER_CLIENT: u64 = 150;

fn sign(key: &SecretKey, nonce: u64, fee: u64, body: TxBody, chain: &ChainId) -> Verified<Tx> {
    let tx = Tx { fee: Amount(fee), ..Tx::of_account(key.public(), nonce, Height(50), body) };
    Signed::sign(tx, key, chain).verify(chain).unwrap()
}

/// Registers a model of its own for each client and nonce, which takes half of the registry.
fn largest_registration(state: &State, client: u8, nonce: u64) -> TxBody {
    let summary = sha256(format!("{client} {nonce}").as_bytes());
    let model = ManifestRef::new(state.params().model_bytes_max, summary);
    TxBody::RegisterModel(RegisterModel {
        model,
        file_proof: Digest::ZERO,
        max_price: Amount::pal(100),
    })
}

#[test]
fn conflicting_transactions_do_not_fill_a_block() {
    let mut genesis = genesis(1);
    genesis.params.deposit_per_gib = Amount(1);
    // The mempool reserves the price of each registration.
    for account in &mut genesis.accounts {
        account.balance = Amount::pal(100_000);
    }
    let state = State::genesis(&genesis).unwrap();
    let mut pool = TxPool::default();
    let mut offered_bytes = 0;
    let mut insert = |tx: Verified<Tx>| {
        let admitted = state.admit(&tx).expect("each transaction is valid alone");
        offered_bytes += tx.byte_len();
        pool.insert(Arc::new(tx), &admitted).unwrap();
    };
    for seed in 2..=WALLETS {
        let client = wallet(seed);
        for nonce in 0..TXS_PER_CLIENT {
            let body = largest_registration(&state, seed, nonce);
            insert(sign(&client, nonce, 50_000, body, &genesis.chain_id));
        }
    }
    let honest = transfer(wallet(2).public().address(), Amount(1));
    insert(sign(&wallet(1), 0, 10_000, honest, &genesis.chain_id));
    assert!(offered_bytes > BLOCK_BYTES_MAX, "{offered_bytes} bytes do not fill a block");

    let executor = BlockExecutor::new(state, VerifiedTxs::default());
    let session = key(1, "session");
    let builder =
        BuilderKeys { id: genesis.validators[0].id(&genesis.chain_id), session: &session };
    let built = executor.build((builder, Round::ZERO), genesis.time_ms, &pool.candidates());
    let built = built.unwrap();
    let txs = built.block.body.0.iter();
    let signer = |bytes: &Vec<u8>| Signed::<Tx>::from_bytes(bytes).unwrap().message.signer;
    let signers: Vec<_> = txs.map(signer).collect();
    assert_eq!(signers.len(), 2, "one registration and the honest transfer");
    assert!(signers.contains(&wallet(1).public()));
    assert_eq!(
        built.dropped.len() + signers.len(),
        pool.len(),
        "the other registrations are dropped"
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
