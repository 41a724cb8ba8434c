//! Creation of a genesis file by its founders, the operators of the first validators. They agree on
//! a rules file, each signs an entry (like a `gentx` in Cosmos), and anybody can build the genesis
//! from the rules and entries. The `palisade chain genesis` commands call this module.
//!
//! ```text
//! rules (name, time, parameters) + entries -> genesis.toml
//! ```
//! An entry is a signed `RegisterValidator` transaction. There is no chain id yet, so the hash of
//! the chain's name takes its place. A real chain id is the hash of a whole genesis file, so an
//! entry cannot be replayed as a transaction on any chain. An entry covers neither the parameters
//! nor the other founders; founders agree on those by comparing the resulting chain id.

use std::fmt;

use thiserror::Error;

use super::{Genesis, GenesisAccount, GenesisError, GenesisMember, GenesisValidator};
use crate::digest::{Address, ChainId};
use crate::engine::CONFORMANCE_DIGEST;
use crate::governance::MEMBER_FUNDS;
use crate::keys::SecretKey;
use crate::params::{Access, Params};
use crate::signed::Signed;
use crate::tx::{KeyKind, RegisterValidator, Registrant, TX_VERSION, Tx, TxBody, TxDecodeError};
use crate::units::{Amount, Height, TimeMs};

/// The treasury with which a members' chain starts: enough to admit about 300 members.
const TREASURY: Amount = Amount::pal(1_000_000_000);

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

/// The [`Registrant`] with which a founder creates the registration for [`sign_entry`].
#[must_use]
pub fn registrant(chain_name: &str, operator: Address) -> Registrant {
    Registrant { chain: ChainId::of_genesis(chain_name.as_bytes()), operator, nonce: 0 }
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
        peer_id: body.peer_id,
        self_bond: body.self_bond,
        payout: None,
    })
}

/// What a new rules file says.
#[derive(Clone, Copy, Debug)]
pub struct RulesTemplate<'a> {
    pub chain_name: &'a str,
    pub time: TimeMs,
    pub protocol: u32,
    pub reward_pool: Amount,
    pub params: &'a Params,
}

/// Writes the file, with the description of each value as a comment.
impl fmt::Display for RulesTemplate<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { chain_name, time, protocol, reward_pool, params } = self;
        writeln!(out, "# Rules file: a genesis file without validators.\n")?;
        writeln!(out, "chain_name = {chain_name:?}")?;
        writeln!(out, "# Start time in milliseconds since 1970. The first block must be later.")?;
        writeln!(out, "time_ms = {time}\nfeatures = []")?;
        writeln!(out, "# Who may validate, submit jobs and get weights: \"members\" or \"open\".")?;
        writeln!(out, "access = {:?}", params.access.name())?;
        writeln!(out, "# Version of the rules of the first block.\nprotocol = {protocol}")?;
        writeln!(out, "# The money from which blocks are paid, in upal. Nothing is minted later.")?;
        writeln!(out, "reward_pool = {reward_pool}")?;
        let treasury = if params.access == Access::Members { TREASURY } else { Amount::ZERO };
        writeln!(
            out,
            "# The money that votes can grant to members, in upal. An open chain has none."
        )?;
        writeln!(out, "treasury = {treasury}")?;
        writeln!(out, "# Digest of the engine's conformance vectors. Other engines get no seats.")?;
        writeln!(out, "conformance = \"{CONFORMANCE_DIGEST}\"\n\n[params]")?;
        for ((name, value), description) in params.entries().into_iter().zip(Params::DESCRIPTIONS) {
            for line in *description {
                writeln!(out, "#{line}")?;
            }
            writeln!(out, "{name} = {value}")?;
        }
        writeln!(
            out,
            "\n# Optional guardian: 2 to 7 accounts, enough of which can pause jobs once."
        )?;
        writeln!(out, "# [guardian]\n# addresses = [\"pal1...\", \"pal1...\"]\n# threshold = 2")?;
        writeln!(
            out,
            "\n# Optional initial accounts, with balances in upal (1 PAL is 1000000 upal)."
        )?;
        writeln!(out, "# [[account]]\n# address = \"pal1...\"\n# balance = 1000000")?;
        writeln!(out, "\n# Optional members, besides founders whose monikers look like domains.")?;
        writeln!(out, "# [[member]]\n# name = \"bank.example\"\n# account = \"pal1...\"")?;
        writeln!(out, "# may_validate = false")
    }
}

/// Parses a rules file: a genesis file without validators, which only signed entries can add.
///
/// # Errors
/// [`GenesisError`] if the syntax, the chain name or a parameter is invalid, or the file lists
/// validators, models, listings or a history. The other checks follow in [`build_genesis`].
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
    if !genesis.models.is_empty() {
        let reason = "not allowed in a rules file: only a successor inherits models".to_owned();
        return Err(GenesisError::Value { key: "model", reason });
    }
    if !genesis.listings.is_empty() {
        let reason = "not allowed in a rules file: only a successor inherits listings".to_owned();
        return Err(GenesisError::Value { key: "listing", reason });
    }
    if genesis.history.size() > 0 {
        let reason = "not allowed in a rules file: only a successor continues a history".to_owned();
        return Err(GenesisError::Value { key: "history", reason });
    }
    Ok(genesis)
}

/// Initial balance of each operator. On a members' chain it is what every later member is granted. On an
/// open chain it is a hundredth of the minimum bond, for fees.
#[must_use]
pub fn founder_balance(params: &Params) -> Amount {
    match params.access {
        Access::Open => params.self_bond_min.share(1, 100),
        Access::Members => MEMBER_FUNDS,
    }
}

/// Builds a genesis. Its bytes do not depend on the order of the founders. Operators without an account
/// get one with [`founder_balance`]. A founder whose moniker is the name of a member becomes that member,
/// unless the rules give it another name.
///
/// # Errors
/// [`GenesisError`] if the rules are invalid, or do not fit these founders.
pub fn build_genesis(
    rules: &[u8],
    founders: Vec<GenesisValidator>,
) -> Result<Genesis, GenesisError> {
    let mut genesis = read_rules(rules)?;
    genesis.validators.extend(founders);
    genesis.validators.sort_by_key(|founder| founder.operator);
    let balance = founder_balance(&genesis.params);
    let bond_min = genesis.params.self_bond_min;
    for founder in &genesis.validators {
        if founder.self_bond < bond_min {
            let reason = format!("{} is below self_bond_min ({bond_min})", founder.self_bond);
            return Err(GenesisError::Value { key: "self_bond", reason });
        }
        let has_account = |account: &GenesisAccount| account.address == founder.operator;
        if !genesis.accounts.iter().any(has_account) {
            genesis.accounts.push(GenesisAccount { address: founder.operator, balance });
        }
        let account = founder.operator;
        if let (None, Ok(name)) = (genesis.member_with_account(&account), founder.moniker.parse()) {
            let wallets = Vec::new();
            genesis.members.push(GenesisMember { name, account, may_validate: true, wallets });
        }
    }
    // Parsing the text runs the remaining checks and computes the chain id, as on every node.
    Genesis::parse(genesis.to_toml().as_bytes())
}

/// Tests of building a genesis from a rules file and the founders' signed entries (like `gentx` in
/// Cosmos): all founders get the same genesis, and nobody can forge another's entry.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::tx::HostKeys;

    const CHAIN_NAME: &str = "aurora-1";

    fn secret(seed: u8) -> SecretKey {
        SecretKey::from_bytes(&[seed; 32]).unwrap()
    }

    fn registration(chain_name: &str, seed: u8, consensus_key: &SecretKey) -> RegisterValidator {
        let keys = HostKeys { consensus: consensus_key, session: &secret(seed + 100) };
        let bond = Amount::pal(10_000);
        registrant(chain_name, secret(seed).public().address()).register(
            // A moniker may contain combining characters and a no-break space.
            format!("Zu\u{308}rich\u{a0}{seed}"),
            "16Uiu2HAm".to_owned(),
            bond,
            keys,
        )
    }

    fn entry_of(seed: u8) -> Vec<u8> {
        let body = registration(CHAIN_NAME, seed, &secret(seed + 50));
        sign_entry(CHAIN_NAME, body, &secret(seed)).to_bytes()
    }

    fn founders(count: u8) -> Vec<GenesisValidator> {
        let read = |seed| verify_entry(CHAIN_NAME, &entry_of(seed)).unwrap();
        (1..=count).map(read).collect()
    }

    fn rules_of(params: &Params) -> String {
        let time = TimeMs(1_800_000_000_000);
        let reward_pool = Amount::ZERO;
        RulesTemplate { chain_name: CHAIN_NAME, time, protocol: 1, reward_pool, params }.to_string()
    }

    #[test]
    fn the_same_founders_make_the_same_chain_in_any_order() {
        let rules = rules_of(&Params::network());
        let mut founders = founders(10);
        let genesis = build_genesis(rules.as_bytes(), founders.clone()).unwrap();
        founders.reverse();
        let other = build_genesis(rules.as_bytes(), founders).unwrap();
        assert_eq!(genesis, other);
        assert_eq!(genesis.params, Params::network());
        assert_eq!(genesis.supply(), Ok(Amount::pal(10 * 10_100)));
        assert!(!genesis.is_local());
    }

    /// Each parameter in the template has a comment, and the example account works when uncommented.
    #[test]
    fn rules_template_is_commented_and_accepts_accounts() {
        let text = rules_of(&Params::network());
        for line in text.lines().filter(|line| line.contains(" = ")) {
            let above = text.lines().take_while(|other| *other != line).last();
            let is_explained = above.is_some_and(|above| above.starts_with("# "));
            let is_self_explanatory =
                line.starts_with("chain_name") || line.starts_with("features");
            assert!(is_explained || is_self_explanatory || line.starts_with('#'), "{line}");
        }
        assert!(!text.contains("[`"), "the template contains a rustdoc link");
        let funded = text.replace("\n# [[account]]", "\n[[account]]");
        let address = secret(77).public().address().to_string();
        let funded = funded.replace("# address = \"pal1...\"", &format!("address = {address:?}"));
        let funded = funded.replace("# balance = 1000000", "balance = 5");
        let genesis = build_genesis(funded.as_bytes(), founders(10)).unwrap();
        assert_eq!(genesis.supply(), Ok(Amount(10 * 10_100_000_000 + 5)));
    }

    #[test]
    fn four_founders_can_use_the_network_preset() {
        let genesis = build_genesis(rules_of(&Params::network()).as_bytes(), founders(4)).unwrap();
        assert_eq!(genesis.params, Params::network());
    }

    #[test]
    fn a_founder_needs_the_minimum_bond() {
        let mut founders = founders(4);
        founders[2].self_bond = Amount::pal(9_999);
        let refused = build_genesis(rules_of(&Params::network()).as_bytes(), founders);
        assert!(matches!(refused, Err(GenesisError::Value { key: "self_bond", .. })));
    }

    #[test]
    fn the_founder_of_a_members_chain_gets_no_more_than_any_member() {
        let rules = rules_of(&Params { access: Access::Members, ..Params::network() });
        let mut founders = founders(1);
        founders[0].moniker = "bank.example".to_owned();
        let genesis = build_genesis(rules.as_bytes(), founders).unwrap();
        let balances: Vec<_> = genesis.accounts.iter().map(|account| account.balance).collect();
        assert_eq!(balances, [MEMBER_FUNDS]);
        assert_eq!(genesis.treasury, TREASURY);
    }

    #[test]
    fn entries_are_refused_for_each_reason() {
        let mut changed = entry_of(1);
        changed[60] ^= 1;
        assert!(verify_entry(CHAIN_NAME, &changed).is_err());
        assert!(matches!(verify_entry("aurora-2", &entry_of(1)), Err(EntryError::Signature(_))));
        assert!(matches!(verify_entry(CHAIN_NAME, &[1; 20]), Err(EntryError::Malformed(_))));
        // The entry is signed for this chain, but its proofs of possession are for another chain.
        let other_chain = registration("aurora-2", 1, &secret(51));
        let replayed = sign_entry(CHAIN_NAME, other_chain, &secret(1));
        assert_eq!(verify_entry(CHAIN_NAME, &replayed.to_bytes()), Err(EntryError::Possession));
        let mut pause =
            sign_entry(CHAIN_NAME, registration(CHAIN_NAME, 1, &secret(51)), &secret(1)).message;
        pause.body = TxBody::Pause(crate::tx::Pause);
        let chain = ChainId::of_genesis(CHAIN_NAME.as_bytes());
        let pause = Signed::sign(pause, &secret(1), &chain);
        assert_eq!(verify_entry(CHAIN_NAME, &pause.to_bytes()), Err(EntryError::Kind("pause")));
    }

    /// Otherwise the author of the rules could add a validator that has signed no entry.
    #[test]
    fn rules_with_validators_are_refused() {
        let rules = rules_of(&Params::network());
        let genesis = build_genesis(rules.as_bytes(), founders(10)).unwrap();
        assert!(matches!(
            read_rules(genesis.to_toml().as_bytes()),
            Err(GenesisError::Value { key: "validator", .. })
        ));
    }

    /// Otherwise the chain's checkpoints would prove jobs that the author of the rules has made up.
    #[test]
    fn rules_with_a_history_are_refused() {
        let rules = format!("history = '1:{}'\n{}", "ab".repeat(32), rules_of(&Params::network()));
        let refused = read_rules(rules.as_bytes());
        assert!(matches!(refused, Err(GenesisError::Value { key: "history", .. })));
    }

    /// Entries are signed with the hash of the chain's name as their chain id. A name is never a valid
    /// genesis, so no real chain has this id, and an entry cannot be replayed as a transaction.
    #[test]
    fn chain_name_and_rules_do_not_parse_as_a_genesis() {
        assert!(Genesis::parse(CHAIN_NAME.as_bytes()).is_err());
        assert!(Genesis::parse(rules_of(&Params::network()).as_bytes()).is_err());
    }
}
