//! The genesis file: parameters, accounts and validators at the start of a chain. The chain id is the
//! hash of its exact bytes.
//!
//! ```toml
//! chain_name = "palisade-local-1"
//! time_ms = 1790000000000
//! features = []
//! access = "members"           # or "open": who may validate, submit jobs and get weights
//! protocol = 1                 # version of the rules of the first block
//! reward_pool = 0              # upal from which blocks are paid
//! treasury = 0                 # upal that proposals can grant to members; 0 on an open chain
//! conformance = "…"            # digest of the engine's conformance vectors, in hex
//! history = "SIZE:HASH:…"      # only for a successor: the frontier of its predecessor's history
//! [params]                     # one key for each field of `Params`
//! [guardian]                   # addresses = ["pal1…", …], threshold
//! [[account]]                  # address = "pal1…", balance in upal (1 PAL = 10^6 upal)
//! [[member]]                   # name account may_validate wallets
//! [[validator]]                # moniker operator consensus_pk session_pk peer_id self_bond payout
//! ```
//! All keys are required, except `history`, `[guardian]`, `[[account]]`, `[[member]]` and `payout`. Unknown
//! keys are refused. `features` lists the protocol extensions that a node must support. This
//! release supports none, so the list must be empty. A successor chain also has its predecessor's
//! [models](GenesisModel) and [listings](GenesisListing).

pub mod founding;
mod members;
mod models;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::Deserialize;
use thiserror::Error;

pub use members::{GenesisListing, GenesisMember};
pub use models::{GenesisDeposit, GenesisModel};

use crate::digest::{Address, ChainId, Digest, ValidatorId};
use crate::governance::Guardian;
use crate::keys::PublicKey;
use crate::limits::{CHAIN_NAME_BYTES_MAX, MONIKER_BYTES_MAX, PEER_ID_BYTES_MAX, SUPPLY_MAX};
use crate::merkle::Frontier;
use crate::params::{Access, Params, ParamsError};
use crate::units::{Amount, TimeMs};
use members::{RawListing, RawMember};
use models::RawModel;

/// Name prefixes that mark a chain as local. A local chain allows development keys and the sandbox
/// test engine (`ENGINE_PROBE`). Its nodes must listen for peers on loopback addresses, and relax
/// several protections: for example, they skip the doppelganger check and have higher rate limits.
const LOCAL_PREFIXES: [&str; 2] = ["palisade-local-", "palisade-dev-"];

/// Maximum number of blocks that a chain inherits. No real history comes near it, and it leaves
/// headroom for the sizes of all later checkpoints to be exact as JSON numbers.
const INHERITED_BLOCKS_MAX: u64 = 1 << 40;

/// Why a genesis file is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum GenesisError {
    /// Not the expected TOML: an unknown, missing or mistyped key.
    #[error("genesis: {0}")]
    Syntax(String),
    /// A value that its key does not allow.
    #[error("genesis: {key}: {reason}")]
    Value { key: &'static str, reason: String },
    /// A feature that this release does not support.
    #[error("genesis: unknown feature {0:?}")]
    Feature(String),
    #[error("genesis: {key} {value} appears twice")]
    Duplicate { key: &'static str, value: String },
    /// A parameter is unknown, missing or out of range, or contradicts another value.
    #[error("genesis: {0}")]
    Params(#[from] ParamsError),
    #[error("genesis: supply is not below {SUPPLY_MAX} upal")]
    Supply,
}

/// An account that exists from the start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisAccount {
    pub address: Address,
    pub balance: Amount,
}

/// A validator that is active from height 1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisValidator {
    /// Name for display, at most 32 bytes.
    pub moniker: String,
    /// The account that bonds the stake.
    pub operator: Address,
    /// Key that signs votes and proposals.
    pub consensus_pk: PublicKey,
    /// Key that signs block headers and the transactions that the node sends itself.
    pub session_pk: PublicKey,
    pub peer_id: String,
    /// Initial stake. It is not deducted from the operator's balance.
    pub self_bond: Amount,
    /// The account that receives its earnings, if that is not the operator.
    pub payout: Option<Address>,
}

impl GenesisValidator {
    /// The validator's id, derived as for a registration with nonce 0. The ledger starts the
    /// operator's nonce at 1, so no later registration gets the same id.
    #[must_use]
    pub fn id(&self, chain: &ChainId) -> ValidatorId {
        ValidatorId::derive(chain, &self.operator, 0)
    }

    /// Its voting power at height 1.
    #[must_use]
    pub fn power(&self, params: &Params) -> Amount {
        params.eligible_stake(self.self_bond)
    }
}

/// A checked genesis file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Genesis {
    /// Hash of the file's bytes.
    pub chain_id: ChainId,
    pub chain_name: String,
    /// Start time of the chain. Block 1 must have a time from 1 ms to 60 s later. If the validators
    /// start later than that, block times lag behind and catch up by at most 60 s per block.
    pub time_ms: TimeMs,
    /// Digest that the conformance vectors ([`crate::engine`]) must have on a validator that takes
    /// seats. It need not be that of this build, which can then still follow the chain.
    pub conformance: Digest,
    /// The [history](crate::history) that block 1 continues. Empty unless the chain is a successor.
    pub history: Frontier,
    /// Version of the rules of the first block.
    pub protocol: u32,
    /// The money from which blocks are paid.
    pub reward_pool: Amount,
    /// The money that proposals can grant to members. Zero on an open chain.
    pub treasury: Amount,
    pub params: Params,
    /// The first guardian, whose term is `guardian_blocks_max`.
    pub guardian: Option<Guardian>,
    /// In the order of the file.
    pub accounts: Vec<GenesisAccount>,
    /// In the order of the file.
    pub validators: Vec<GenesisValidator>,
    /// Empty unless the chain is a successor.
    pub models: Vec<GenesisModel>,
    /// In the order of the file.
    pub members: Vec<GenesisMember>,
    /// Empty unless the chain is a successor.
    pub listings: Vec<GenesisListing>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawGenesis {
    chain_name: String,
    time_ms: u64,
    features: Vec<String>,
    access: String,
    protocol: u32,
    reward_pool: u64,
    treasury: u64,
    guardian: Option<RawGuardian>,
    conformance: String,
    history: Option<String>,
    params: toml::Table,
    #[serde(default)]
    account: Vec<RawAccount>,
    #[serde(default)]
    validator: Vec<RawValidator>,
    #[serde(default)]
    model: Vec<RawModel>,
    #[serde(default)]
    member: Vec<RawMember>,
    #[serde(default)]
    listing: Vec<RawListing>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawGuardian {
    addresses: Vec<String>,
    threshold: u8,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawAccount {
    address: String,
    balance: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawValidator {
    moniker: String,
    operator: String,
    consensus_pk: String,
    session_pk: String,
    peer_id: String,
    self_bond: u64,
    payout: Option<String>,
}

impl Genesis {
    /// Reads and checks a genesis file.
    ///
    /// # Errors
    /// [`GenesisError`] for the first key that is invalid.
    pub fn parse(bytes: &[u8]) -> Result<Self, GenesisError> {
        let genesis = Self::parse_unchecked(bytes)?;
        genesis.check()?;
        Ok(genesis)
    }

    /// Parses a file without checking relations between its values.
    fn parse_unchecked(bytes: &[u8]) -> Result<Self, GenesisError> {
        let text =
            std::str::from_utf8(bytes).map_err(|error| GenesisError::Syntax(error.to_string()))?;
        let raw: RawGenesis =
            toml::from_str(text).map_err(|error| GenesisError::Syntax(error.to_string()))?;
        if let Some(feature) = raw.features.first() {
            return Err(GenesisError::Feature(feature.clone()));
        }
        let history = raw.history.map(|text| parse_field("history", &text)).transpose()?;
        Ok(Self {
            chain_id: ChainId::of_genesis(bytes),
            chain_name: raw.chain_name,
            time_ms: TimeMs(raw.time_ms),
            conformance: parse_field("conformance", &raw.conformance)?,
            history: history.unwrap_or_default(),
            protocol: raw.protocol,
            reward_pool: Amount(raw.reward_pool),
            treasury: Amount(raw.treasury),
            guardian: raw.guardian.as_ref().map(read_guardian).transpose()?,
            params: Params { access: read_access(&raw.access)?, ..read_params(&raw.params)? },
            accounts: raw.account.iter().map(read_account).collect::<Result<_, _>>()?,
            validators: raw.validator.into_iter().map(read_validator).collect::<Result<_, _>>()?,
            models: raw.model.iter().map(GenesisModel::read).collect::<Result<_, _>>()?,
            members: raw.member.iter().map(GenesisMember::read).collect::<Result<_, _>>()?,
            listings: raw.listing.iter().map(GenesisListing::read).collect::<Result<_, _>>()?,
        })
    }

    /// Whether this is a local chain, for development.
    #[must_use]
    pub fn is_local(&self) -> bool {
        is_local_name(&self.chain_name)
    }

    /// The total supply: all balances, bonds and deposits, the treasury and the reward pool.
    ///
    /// # Errors
    /// [`GenesisError::Supply`] unless it is below [`SUPPLY_MAX`].
    pub fn supply(&self) -> Result<Amount, GenesisError> {
        let balances = self.accounts.iter().map(|account| account.balance);
        let bonds = self.validators.iter().map(|validator| validator.self_bond);
        let deposits = self.models.iter().flat_map(|model| &model.deposits);
        balances
            .chain(bonds)
            .chain(deposits.map(|deposit| deposit.amount))
            .chain([self.treasury])
            .try_fold(self.reward_pool, Amount::checked_add)
            .filter(|supply| supply.0 < SUPPLY_MAX)
            .ok_or(GenesisError::Supply)
    }

    /// Writes the genesis as TOML. Parsing the text gives the same content, but the chain id
    /// differs unless the bytes equal those of the original file.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let mut text = String::new();
        // Writing into a string cannot fail.
        let _infallible = self.write_toml(&mut text);
        text
    }

    fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "chain_name = {:?}", self.chain_name)?;
        writeln!(out, "time_ms = {}\nfeatures = []\nprotocol = {}", self.time_ms, self.protocol)?;
        writeln!(out, "access = {:?}", self.params.access.name())?;
        writeln!(out, "reward_pool = {}", self.reward_pool)?;
        writeln!(out, "treasury = {}", self.treasury)?;
        if self.history.size() > 0 {
            writeln!(out, "history = \"{}\"", self.history)?;
        }
        writeln!(out, "conformance = \"{}\"\n\n[params]", self.conformance)?;
        for (name, value) in self.params.entries() {
            writeln!(out, "{name} = {value}")?;
        }
        if let Some(Guardian { addresses, threshold }) = &self.guardian {
            let addresses: Vec<String> = addresses.iter().map(Address::to_string).collect();
            writeln!(out, "\n[guardian]\naddresses = {addresses:?}\nthreshold = {threshold}")?;
        }
        for account in &self.accounts {
            writeln!(out, "\n[[account]]\naddress = \"{}\"", account.address)?;
            writeln!(out, "balance = {}", account.balance)?;
        }
        self.members.iter().try_for_each(|member| member.write_toml(out))?;
        for validator in &self.validators {
            writeln!(out, "\n[[validator]]\nmoniker = {}", quoted(&validator.moniker))?;
            writeln!(out, "operator = \"{}\"", validator.operator)?;
            writeln!(out, "consensus_pk = \"{}\"", validator.consensus_pk)?;
            writeln!(out, "session_pk = \"{}\"", validator.session_pk)?;
            writeln!(out, "peer_id = {:?}", validator.peer_id)?;
            writeln!(out, "self_bond = {}", validator.self_bond)?;
            if let Some(payout) = validator.payout {
                writeln!(out, "payout = \"{payout}\"")?;
            }
        }
        self.models.iter().try_for_each(|model| model.write_toml(out))?;
        self.listings.iter().try_for_each(|listing| listing.write_toml(out))
    }

    fn check(&self) -> Result<(), GenesisError> {
        check_chain_name(&self.chain_name)?;
        let blocks = self.history.size();
        if blocks > INHERITED_BLOCKS_MAX {
            let reason = format!("{blocks} blocks, at most {INHERITED_BLOCKS_MAX} allowed");
            return Err(GenesisError::Value { key: "history", reason });
        }
        self.params.check()?;
        self.params.check_supply(self.supply()?)?;
        check_unique("address", self.accounts.iter().map(|account| account.address))?;
        check_unique("operator", self.validators.iter().map(|validator| validator.operator))?;
        let keys = self.validators.iter().flat_map(|v| [v.consensus_pk, v.session_pk]);
        check_unique("key", keys)?;
        self.check_treasury()?;
        self.check_validators()?;
        self.check_members()?;
        self.check_models()
    }

    fn check_treasury(&self) -> Result<(), GenesisError> {
        if self.params.access == Access::Open && self.treasury > Amount::ZERO {
            let reason = "must be 0 on an open chain, where money could vote itself more money";
            return Err(GenesisError::Value { key: "treasury", reason: reason.to_owned() });
        }
        Ok(())
    }

    fn check_validators(&self) -> Result<(), GenesisError> {
        let count = u64::try_from(self.validators.len()).unwrap_or(u64::MAX);
        if count == 0 || count > self.params.validators_max {
            let reason = format!("{count} validators, 1 to {} allowed", self.params.validators_max);
            return Err(GenesisError::Value { key: "validator", reason });
        }
        for validator in &self.validators {
            // Not the minimum bond, because a successor inherits validators that were slashed.
            if validator.power(&self.params) == Amount::ZERO {
                let reason = format!(
                    "{} gives no voting power, because it is below half of self_bond_min ({})",
                    validator.self_bond, self.params.self_bond_min
                );
                return Err(GenesisError::Value { key: "self_bond", reason });
            }
            if !moniker_is_valid(&validator.moniker) {
                let reason = format!("{:?} is not a valid moniker", validator.moniker);
                return Err(GenesisError::Value { key: "moniker", reason });
            }
            if !peer_id_is_valid(&validator.peer_id) {
                let reason = format!("{:?} is not a peer id", validator.peer_id);
                return Err(GenesisError::Value { key: "peer_id", reason });
            }
        }
        Ok(())
    }
}

/// Whether a chain of this name is local.
#[must_use]
pub fn is_local_name(chain_name: &str) -> bool {
    LOCAL_PREFIXES.iter().any(|prefix| chain_name.starts_with(prefix))
}

/// Whether a moniker is valid: 1 to 32 bytes without control characters.
#[must_use]
pub fn moniker_is_valid(moniker: &str) -> bool {
    (1..=MONIKER_BYTES_MAX).contains(&moniker.len()) && !moniker.chars().any(char::is_control)
}

/// Whether this has the form of a peer id: 1 to 64 base58 characters.
#[must_use]
pub fn peer_id_is_valid(peer_id: &str) -> bool {
    (1..=PEER_ID_BYTES_MAX).contains(&peer_id.len())
        && peer_id.bytes().all(|b| b.is_ascii_alphanumeric() && !b"0OIl".contains(&b))
}

/// The text as a basic TOML string, with control characters escaped. Any operator chooses a
/// moniker, and must not make the genesis of a successor unreadable with it.
fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

fn check_chain_name(name: &str) -> Result<(), GenesisError> {
    let fits = (1..=CHAIN_NAME_BYTES_MAX).contains(&name.len());
    if fits && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-') {
        return Ok(());
    }
    let reason = format!("{name:?} must be 1 to {CHAIN_NAME_BYTES_MAX} characters of a-z, 0-9, -");
    Err(GenesisError::Value { key: "chain_name", reason })
}

fn check_unique<T: Ord + Copy + std::fmt::Display>(
    key: &'static str,
    values: impl Iterator<Item = T>,
) -> Result<(), GenesisError> {
    let mut seen = BTreeSet::new();
    for value in values {
        if !seen.insert(value) {
            return Err(GenesisError::Duplicate { key, value: value.to_string() });
        }
    }
    Ok(())
}

fn read_access(name: &str) -> Result<Access, GenesisError> {
    Access::ALL.iter().copied().find(|access| access.name() == name).ok_or_else(|| {
        let reason = format!("{name:?} is neither \"members\" nor \"open\"");
        GenesisError::Value { key: "access", reason }
    })
}

fn read_params(table: &toml::Table) -> Result<Params, GenesisError> {
    let mut entries = Vec::new();
    for (name, value) in table {
        let number = value
            .as_integer()
            .and_then(|number| u64::try_from(number).ok())
            .ok_or_else(|| ParamsError::Value { name: name.clone(), value: value.to_string() })?;
        entries.push((name.as_str(), number));
    }
    Ok(Params::from_entries(entries)?)
}

fn parse_field<T>(key: &'static str, text: &str) -> Result<T, GenesisError>
where
    T: std::str::FromStr,
    T::Err: std::fmt::Display,
{
    text.parse().map_err(|error: T::Err| GenesisError::Value { key, reason: error.to_string() })
}

fn read_guardian(raw: &RawGuardian) -> Result<Guardian, GenesisError> {
    let addresses = raw.addresses.iter().map(|text| parse_field("guardian", text));
    let guardian =
        Guardian { addresses: addresses.collect::<Result<_, _>>()?, threshold: raw.threshold };
    guardian.check().map_err(|reason| GenesisError::Value { key: "guardian", reason })?;
    Ok(guardian)
}

fn read_account(raw: &RawAccount) -> Result<GenesisAccount, GenesisError> {
    Ok(GenesisAccount {
        address: parse_field("address", &raw.address)?,
        balance: Amount(raw.balance),
    })
}

fn read_validator(raw: RawValidator) -> Result<GenesisValidator, GenesisError> {
    Ok(GenesisValidator {
        operator: parse_field("operator", &raw.operator)?,
        consensus_pk: parse_field("consensus_pk", &raw.consensus_pk)?,
        session_pk: parse_field("session_pk", &raw.session_pk)?,
        moniker: raw.moniker,
        peer_id: raw.peer_id,
        self_bond: Amount(raw.self_bond),
        payout: raw.payout.map(|text| parse_field("payout", &text)).transpose()?,
    })
}

/// Tests of the genesis file: it round-trips through TOML, and each error names the invalid key or
/// the violated rule.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::SecretKey;
    use crate::manifest::ManifestRef;

    fn public(byte: u8) -> PublicKey {
        SecretKey::from_bytes(&[byte; 32]).unwrap().public()
    }

    fn genesis() -> Genesis {
        let validator = |byte: u8| GenesisValidator {
            moniker: format!("node \"{byte}\""),
            operator: public(byte).address(),
            consensus_pk: public(byte + 10),
            session_pk: public(byte + 20),
            peer_id: "16Uiu2HAmPLe7Mzm8TsYUubgCAW1aJoeFScxrLj8ppHFivPo97bUZ".to_owned(),
            self_bond: Amount::pal(1_000),
            payout: None,
        };
        Genesis {
            chain_id: ChainId::ZERO,
            chain_name: "palisade-local-1".to_owned(),
            time_ms: TimeMs(1_790_000_000_000),
            // Not the digest of this build, which parsing must not require.
            conformance: Digest([0xcf; 32]),
            history: Frontier::new(),
            protocol: 1,
            reward_pool: Amount::ZERO,
            treasury: Amount::ZERO,
            guardian: Some(Guardian {
                addresses: vec![Address([1; 20]), Address([2; 20])],
                threshold: 2,
            }),
            params: Params::local(),
            accounts: vec![GenesisAccount { address: public(1).address(), balance: Amount(5) }],
            validators: vec![validator(1), validator(2)],
            models: Vec::new(),
            members: Vec::new(),
            listings: Vec::new(),
        }
    }

    fn parse(text: &str) -> Result<Genesis, GenesisError> {
        Genesis::parse(text.as_bytes())
    }

    /// Parses the TOML of [`genesis`] with the first `from` replaced by `to`.
    fn parse_with(from: &str, to: &str) -> Result<Genesis, GenesisError> {
        let text = genesis().to_toml();
        let changed = text.replacen(from, to, 1);
        assert_ne!(text, changed, "{from} is not in the file");
        parse(&changed)
    }

    #[test]
    fn genesis_round_trips_through_toml() {
        let text = genesis().to_toml();
        let parsed = parse(&text).unwrap();
        assert_eq!(parsed.chain_id, ChainId::of_genesis(text.as_bytes()));
        assert_eq!(Genesis { chain_id: ChainId::ZERO, ..parsed.clone() }, genesis());
        assert_eq!(parsed.to_toml(), text);
        assert_eq!(parsed.supply(), Ok(Amount(2_000 * 1_000_000 + 5)));
        assert!(parsed.is_local());
        let spaced = parse(&format!("{text}\n")).unwrap();
        assert_ne!(spaced.chain_id, parsed.chain_id, "the chain id covers every byte of the file");
    }

    #[test]
    fn an_inherited_history_round_trips_and_is_bounded() {
        let hash = Digest([1; 32]);
        let successor = Genesis { history: [hash; 5].into_iter().collect(), ..genesis() };
        assert_eq!(parse(&successor.to_toml()).unwrap().history, successor.history);
        let with = |size| parse_with("features", &format!("history = '{size}:{hash}'\nfeatures"));
        assert!(with(INHERITED_BLOCKS_MAX).is_ok());
        // Three leaves need two hashes.
        for size in [3, 2 * INHERITED_BLOCKS_MAX] {
            assert!(matches!(with(size), Err(GenesisError::Value { key: "history", .. })));
        }
    }

    #[test]
    fn inherited_models_and_payouts_round_trip_and_are_checked() {
        let mut successor = genesis();
        successor.validators[0].payout = Some(Address([8; 20]));
        successor.members.push(GenesisMember {
            name: "a.example".parse().unwrap(),
            account: Address([6; 20]),
            may_validate: false,
            wallets: Vec::new(),
        });
        let anonymous = GenesisDeposit {
            member: None,
            payer: Address([9; 20]),
            amount: Amount(3),
            listed_ms: None,
        };
        let listed = GenesisDeposit {
            member: Some("a.example".parse().unwrap()),
            amount: Amount(4),
            listed_ms: Some(TimeMs(12)),
            ..anonymous.clone()
        };
        successor.models.push(GenesisModel {
            model: ManifestRef::new(11, Digest([2; 32])),
            used_ms: TimeMs(13),
            deposits: vec![listed, anonymous],
        });
        let text = successor.to_toml();
        assert_eq!(Genesis { chain_id: ChainId::ZERO, ..parse(&text).unwrap() }, successor);
        assert_eq!(successor.supply().unwrap().0, genesis().supply().unwrap().0 + 7);
        for (from, to, key) in [
            ("file_bytes = 11", "file_bytes = 0", "file_bytes"),
            ("member = \"a.example\"", "member = \"b.example\"", "deposit: b.example is no member"),
            ("member = \"a.example\"", "", "depositor"),
        ] {
            let error = parse(&text.replace(from, to)).unwrap_err().to_string();
            assert!(error.starts_with(&format!("genesis: {key}")), "{error}");
        }
        successor.models[0].deposits.clear();
        let unpaid = parse(&successor.to_toml());
        assert!(matches!(unpaid, Err(GenesisError::Value { key: "deposit", .. })));
    }

    #[test]
    fn where_only_members_validate_each_founder_is_one_and_has_equal_power() {
        let mut closed = genesis();
        closed.params.access = Access::Members;
        closed.treasury = Amount(9);
        // A slash takes no member out of the set, so a successor may inherit any bond.
        closed.validators[0].self_bond = Amount::ZERO;
        let member = |name: &str, byte| GenesisMember {
            name: name.parse().unwrap(),
            account: public(byte).address(),
            may_validate: true,
            wallets: vec![Address([byte; 20])],
        };
        closed.members = vec![member("a.example", 1), member("b.example", 2)];
        let name = "gone.example/m".parse().unwrap();
        let model = Digest([3; 32]);
        closed.listings.push(GenesisListing { name, model, time_ms: TimeMs(5) });
        let text = closed.to_toml();
        assert_eq!(Genesis { chain_id: ChainId::ZERO, ..parse(&text).unwrap() }, closed);
        assert_eq!(closed.validators[0].power(&closed.params), closed.params.self_bond_min);
        let wallet = Address([2; 20]).to_string();
        let account = public(1).address().to_string();
        for (from, to, key) in [
            ("may_validate = true", "may_validate = false", "member"),
            ("b.example", "a.example", "member a.example appears twice"),
            ("b.example", "B", "member"),
            ("access = \"members\"", "access = \"closed\"", "access"),
            ("access = \"members\"", "access = \"open\"", "treasury"),
            (wallet.as_str(), account.as_str(), "account or wallet"),
        ] {
            let error = parse(&text.replace(from, to)).unwrap_err().to_string();
            assert!(error.starts_with(&format!("genesis: {key}")), "{error}");
        }
    }

    #[test]
    fn missing_and_unknown_keys_are_rejected() {
        let text = genesis().to_toml();
        for line in text.lines().filter(|line| line.contains(" = ")) {
            let without = text.replacen(&format!("{line}\n"), "", 1);
            assert!(parse(&without).is_err(), "accepted without {line}");
        }
        for extra in ["hold = 1\n", "[extra]\n"] {
            assert!(parse(&format!("{extra}{text}")).is_err());
        }
        assert!(parse_with("[params]\n", "[params]\nhold_blocks = 1\n").is_err());
        assert!(parse_with("balance = 5", "balance = 5\ncolour = 1").is_err());
    }

    #[test]
    fn errors_name_the_invalid_value() {
        let alone = parse_with("threshold = 2", "threshold = 1");
        assert!(matches!(alone, Err(GenesisError::Value { key: "guardian", .. })));
        let feature = parse_with("features = []", "features = [\"sharding\"]");
        assert_eq!(feature, Err(GenesisError::Feature("sharding".to_owned())));
        let windows = parse_with("unbonding_blocks = 100", "unbonding_blocks = 41");
        assert!(matches!(windows, Err(GenesisError::Params(ParamsError::Relation { .. }))));
        let negative = parse_with("unbonding_blocks = 100", "unbonding_blocks = -1");
        assert!(matches!(negative, Err(GenesisError::Params(ParamsError::Value { .. }))));
        let bond = parse_with("self_bond = 1000000000", "self_bond = 1");
        assert!(matches!(bond, Err(GenesisError::Value { key: "self_bond", .. })));
        let supply = parse_with("balance = 5", "balance = 1152921504606846976");
        assert_eq!(supply, Err(GenesisError::Supply));
        let mut expensive = genesis();
        expensive.params.seat_base.0 = 1_000_000_000;
        let rule = "supply >= price of the largest job";
        assert!(
            matches!(parse(&expensive.to_toml()), Err(GenesisError::Params(ParamsError::Relation { rule: found, .. })) if found == rule)
        );
        let name = parse_with("palisade-local-1", "Palisade");
        assert!(matches!(name, Err(GenesisError::Value { key: "chain_name", .. })));
        let digest = parse_with("conformance = \"cf", "conformance = \"");
        assert!(matches!(digest, Err(GenesisError::Value { key: "conformance", .. })));
        let peer = parse_with("16Uiu2", "0OIl");
        assert!(matches!(peer, Err(GenesisError::Value { key: "peer_id", .. })));
        let moniker = parse_with(r#""node \"1\"""#, "\"\\n\"");
        assert!(matches!(moniker, Err(GenesisError::Value { key: "moniker", .. })));
    }

    #[test]
    fn the_number_of_validators_must_fit_the_parameters() {
        let mut many = genesis();
        many.params.validators_max = 1;
        assert!(matches!(
            parse(&many.to_toml()),
            Err(GenesisError::Value { key: "validator", .. })
        ));
    }

    #[test]
    fn duplicate_addresses_and_keys_are_rejected() {
        let mut twice = genesis();
        twice.accounts.push(twice.accounts[0].clone());
        let key = |result: Result<Genesis, GenesisError>| match result {
            Err(GenesisError::Duplicate { key, .. }) => key,
            other => panic!("{other:?}"),
        };
        assert_eq!(key(parse(&twice.to_toml())), "address");
        let mut twice = genesis();
        twice.validators[1].operator = twice.validators[0].operator;
        assert_eq!(key(parse(&twice.to_toml())), "operator");
        let mut twice = genesis();
        twice.validators[1].session_pk = twice.validators[0].consensus_pk;
        assert_eq!(
            key(parse(&twice.to_toml())),
            "key",
            "a session key must differ from every consensus key"
        );
    }

    #[test]
    fn a_file_that_is_not_utf8_is_rejected() {
        assert!(matches!(Genesis::parse(&[0xff; 4]), Err(GenesisError::Syntax(_))));
    }
}
