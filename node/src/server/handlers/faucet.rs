//! The faucet of a local test chain. It pays from a development account whose secret key is known
//! to everyone.

use std::sync::Arc;

use palisade_api::accounts::{FaucetRequest, Payment, PaymentSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::dev;
use palisade_protocol::digest::Address;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{KeyKind, TX_VERSION, Transfer, Tx, TxBody};
use palisade_protocol::units::Amount;

use super::accounts::next_nonce;
use super::txs;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::DocumentReply;

/// What one request pays.
const AMOUNT: Amount = Amount::pal(10);
/// Number of blocks after which the faucet's transaction expires.
const VALID_BLOCKS: u64 = 100;

/// `POST /v1/faucet`: transfers a fixed amount to an address. Local chains only.
pub(crate) async fn pay(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<DocumentReply<Payment>, Problem> {
    let body: FaucetRequest = request.json()?;
    let to: Address = body
        .address
        .parse()
        .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("address: {error}")))?;
    let key = dev::wallet(dev::FAUCET_INDEX)?;
    let from = key.public().address();
    let snapshot = shared.snapshot();
    // The fallback applies only while the node is stopping and its mempool no longer responds.
    let nonce = next_nonce(&shared, from).await.unwrap_or(snapshot.state.account(&from).nonce);
    let mut tx = Tx {
        version: TX_VERSION,
        key_kind: KeyKind::Wallet,
        signer: key.public(),
        nonce,
        fee: Amount::ZERO,
        valid_until: snapshot.height.plus(VALID_BLOCKS),
        anchor: None,
        body: TxBody::Transfer(Transfer { to, amount: AMOUNT }),
    };
    // The minimum fee depends on the length of the signed transaction, so sign it once to measure
    // it. Setting the fee does not change that length.
    tx.fee = Signed::sign(tx.clone(), &key, &shared.chain.id).fee_min();
    let signed = Signed::sign(tx, &key, &shared.chain.id);
    let id = signed.tx_id(&shared.chain.id);
    txs::submit_to_mempool(&shared, signed).await.map_err(|problem| match problem.code {
        ErrorCode::TxInsufficientBalance => Problem::new(ErrorCode::FaucetEmpty, problem.detail),
        _ => problem,
    })?;
    Ok(DocumentReply::Accepted(Payment { schema: PaymentSchema, id, amount: AMOUNT, to }))
}
