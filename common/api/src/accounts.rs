//! Accounts, their transactions, and the faucet of local chains.

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::tx::TxKind;
use palisade_protocol::units::{Amount, Height};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::ErrorCode;
use crate::txs::Heights;
use crate::wire::{self, schema_tag};

schema_tag!(AccountSchema = "palisade.account/1");

/// Balance and nonce of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Account {
    #[schema(inline)]
    pub schema: AccountSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub address: Address,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub balance: Amount,
    /// Next nonce on the chain.
    pub nonce: u64,
    /// Next nonce after the transactions that wait in this node's mempool. Sign with this one.
    pub next_nonce: u64,
}

schema_tag!(AccountTransactionListSchema = "palisade.account-txs/1");

/// A page of the transactions that involve an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountTransactionList {
    #[schema(inline)]
    pub schema: AccountTransactionListSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub address: Address,
    /// Newest first.
    pub txs: Vec<AccountTransaction>,
    /// Pass this as `after` to get the next page. Null on the last page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub after: Option<TxId>,
    pub covers: Heights,
}

/// An included transaction that involves an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountTransaction {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: TxId,
    /// Height of its block.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Its place in the block, from 0.
    pub index: u32,
    /// Such as `transfer`, `submit_job` or `bond`.
    #[serde(with = "wire")]
    #[schema(value_type = String)]
    pub kind: TxKind,
    /// The account whose wallet signed it; null if a validator's session key did.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Address>)]
    pub from: Option<Address>,
    /// Recipient of a transfer.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Address>)]
    pub to: Option<Address>,
    /// Amount of a transfer.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Amount>)]
    pub amount: Option<Amount>,
    /// The error code, if the transaction failed. It then paid its fee and had no other effect.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required, value_type = Option<String>)]
    pub error: Option<ErrorCode>,
}

/// Asks the faucet for money.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FaucetRequest {
    // Text, so that the node can say what is wrong with it.
    #[schema(value_type = wire::Address)]
    pub address: String,
}

schema_tag!(PaymentSchema = "palisade.faucet/1");

/// A payment of the faucet that waits in the mempool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Payment {
    #[schema(inline)]
    pub schema: PaymentSchema,
    /// Id of the transaction.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: TxId,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub amount: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub to: Address,
}
