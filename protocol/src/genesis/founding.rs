//! Creation of a genesis file by its founders, the operators of the first validators. They agree on
//! a rules file, each signs an entry (like a `gentx` in Cosmos), and anybody can build the genesis
//! from the rules and entries. The `palisade genesis` commands call this module.
//!
//! ```text
//! rules (name, time, parameters) + entries -> genesis.toml
//! ```
//! An entry is a signed `RegisterValidator` transaction. There is no chain id yet, so the hash of
//! the chain's name takes its place. A real chain id is the hash of a whole genesis file, so an
//! entry cannot be replayed as a transaction on any chain. An entry covers neither the parameters
//! nor the other founders; founders agree on those by comparing the resulting chain id.

use std::fmt::Write as _;

use thiserror::Error;

use super::{Genesis, GenesisAccount, GenesisError, GenesisValidator};
use crate::digest::ChainId;
use crate::keys::SecretKey;
use crate::params::Params;
use crate::signed::Signed;
use crate::tx::{KeyKind, RegisterValidator, Registrant, TX_VERSION, Tx, TxBody, TxDecodeError};
use crate::units::{Amount, Height, TimeMs};

/// Why a founder's entry is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EntryError {
    #[error(transparent)]
    Malformed(#[from] TxDecodeError),
    /// The entry was modified, or is for a chain with another name.
    #[error("not signed by its operator for a chain with the name {0:?}")]
    Signature(String),
    #[error("a {0} transaction, not a registration")]
    Kind(&'static str),
    /// The founder has not proved that it holds the secret key of each key in the entry.
    #[error("the proof of possession of a key does not verify")]
    Possession,
}

/// Why no genesis can be built from the rules and entries.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FoundingError {
    /// Too few validators for a committee, so that no job could run.
    #[error("{founders} founders, but a committee is drawn from {needed} or more validators")]
    Committee {
        founders: u64,
        needed: u64,
        /// Parameters with a committee that these founders can fill, if such parameters exist.
        fitting: Option<Box<Params>>,
    },
    #[error(transparent)]
    Genesis(#[from] GenesisError),
}

/// The [`Registrant`] with which a founder creates the registration for [`sign_entry`].
#[must_use]
pub fn registrant(chain_name: &str, operator: &SecretKey) -> Registrant {
    Registrant {
        chain: ChainId::of_genesis(chain_name.as_bytes()),
        operator: operator.public().address(),
        nonce: 0,
    }
}

/// Signs an entry. `body` must come from [`Registrant::register`] on the result of [`registrant`].
#[must_use]
pub fn sign_entry(chain_name: &str, body: RegisterValidator, operator: &SecretKey) -> Signed<Tx> {
    let tx = Tx {
        version: TX_VERSION,
        key_kind: KeyKind::Wallet,
        signer: operator.public(),
        nonce: 0,
        fee: Amount::ZERO,
        valid_until: Height(0),
        anchor: None,
        body: TxBody::RegisterValidator(body),
    };
    Signed::sign(tx, operator, &ChainId::of_genesis(chain_name.as_bytes()))
}

/// Decodes and verifies an entry for a chain of this name.
///
/// # Errors
/// [`EntryError`] if it is malformed or a signature does not verify.
pub fn verify_entry(chain_name: &str, entry: &[u8]) -> Result<GenesisValidator, EntryError> {
    let chain = ChainId::of_genesis(chain_name.as_bytes());
    let verified = Signed::<Tx>::from_bytes(entry)?
        .verify(&chain)
        .map_err(|_| EntryError::Signature(chain_name.to_owned()))?;
    let tx = verified.into_signed().message;
    let TxBody::RegisterValidator(body) = tx.body else {
        return Err(EntryError::Kind(tx.body.kind().name()));
    };
    let operator = tx.signer.address();
    let registrant = Registrant { chain, operator, nonce: 0 };
    registrant.check_possession(&body).map_err(|_| EntryError::Possession)?;
    Ok(GenesisValidator {
        moniker: body.moniker,
        operator,
        consensus_pk: body.consensus_pk,
        session_pk: body.session_pk,
        vrf_pk: body.vrf_pk,
        peer_id: body.peer_id,
        self_bond: body.self_bond,
    })
}

/// Writes a rules file with these parameters, each preceded by its description as a comment.
#[must_use]
pub fn rules_template(chain_name: &str, time: TimeMs, params: &Params) -> String {
    let mut text = String::new();
    // Writing into a string cannot fail.
    let _infallible = write_rules(&mut text, chain_name, time, params);
    text
}

fn write_rules(
    out: &mut String,
    chain_name: &str,
    time: TimeMs,
    params: &Params,
) -> std::fmt::Result {
    writeln!(out, "# Rules file: a genesis file without validators.\n")?;
    writeln!(out, "chain_name = {chain_name:?}")?;
    writeln!(out, "# Start time in milliseconds since 1970. The first block must be later.")?;
    writeln!(out, "time_ms = {time}\nfeatures = []\n\n[params]")?;
    for ((name, value), description) in params.entries().into_iter().zip(Params::DESCRIPTIONS) {
        for line in *description {
            writeln!(out, "#{line}")?;
        }
        writeln!(out, "{name} = {value}")?;
    }
    writeln!(out, "\n# Optional initial accounts, with balances in upal (1 PAL is 1000000 upal).")?;
    writeln!(out, "# [[account]]\n# address = \"pal1...\"\n# balance = 1000000")
}

/// Parses a rules file: a genesis file without validators, which only signed entries can add.
///
/// # Errors
/// [`GenesisError`] if the syntax, the chain name or a parameter is invalid, or the file lists
/// validators. The other checks follow in [`build_genesis`].
pub fn read_rules(rules: &[u8]) -> Result<Genesis, GenesisError> {
    let genesis = Genesis::parse_unchecked(rules)?;
    super::check_chain_name(&genesis.chain_name)?;
    genesis.params.check()?;
    if !genesis.validators.is_empty() {
        return Err(GenesisError::Value {
            key: "validator",
            reason: "not allowed in a rules file: each validator signs an entry".to_owned(),
        });
    }
    Ok(genesis)
}

/// Initial balance of each operator, for fees: a hundredth of the minimum bond.
#[must_use]
pub fn founder_balance(params: &Params) -> Amount {
    params.self_bond_min.share(1, 100)
}

/// Builds a genesis. Its bytes do not depend on the order of the founders. Operators without an account
/// get one with [`founder_balance`].
///
/// # Errors
/// [`FoundingError`] if the rules are invalid, or do not fit these founders.
pub fn build_genesis(
    rules: &[u8],
    founders: Vec<GenesisValidator>,
) -> Result<Genesis, FoundingError> {
    let mut genesis = read_rules(rules)?;
    genesis.validators.extend(founders);
    genesis.validators.sort_by_key(|founder| founder.operator);
    let balance = founder_balance(&genesis.params);
    for founder in &genesis.validators {
        let has_account = |account: &GenesisAccount| account.address == founder.operator;
        if !genesis.accounts.iter().any(has_account) {
            genesis.accounts.push(GenesisAccount { address: founder.operator, balance });
        }
    }
    let founders = u64::try_from(genesis.validators.len()).unwrap_or(u64::MAX);
    let needed = genesis.params.candidates_min(genesis.params.k);
    if founders < needed {
        let fitting = genesis.params.with_largest_committee(founders).map(Box::new);
        return Err(FoundingError::Committee { founders, needed, fitting });
    }
    // Parsing the text runs the remaining checks and computes the chain id, as on every node.
    Ok(Genesis::parse(genesis.to_toml().as_bytes())?)
}

#[cfg(test)]
#[path = "founding_tests.rs"]
mod tests;
