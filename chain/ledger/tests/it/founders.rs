//! Test helpers that build the genesis of a small chain and start a `LedgerWorld` from it.

use palisade_protocol::digest::ChainId;
use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
use palisade_protocol::merkle::Frontier;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};

use crate::world::{LedgerWorld, address, key};

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

impl LedgerWorld {
    /// Four validators of 1,000 PAL each.
    pub(crate) fn with_params(params: Params) -> Self {
        let names = ["alice", "bob", "carol", "mallory"];
        Self::with(params, &names.map(|name| (name, 1_000)))
    }

    /// This chain, founded with the protocol of this release in place of protocol 1.
    pub(crate) fn current(self) -> Self {
        self.founded(|genesis| genesis.protocol = palisade_ledger::PROTOCOL_VERSION)
    }

    /// A members' chain of four, as it is founded today, whose blocks come at its interval.
    pub(crate) fn consortium() -> Self {
        Self { block_ms: 100, ..Self::new().closed().current() }
    }

    /// A chain with local parameters and `count` validators of 1,000 PAL each, named a, b, c and so
    /// on.
    pub(crate) fn of_equals(count: usize) -> Self {
        let stakes = NAMES.map(|name| (name, 1_000));
        Self::with(Params::local(), &stakes[..count])
    }
}

/// Builds a genesis from validator names and their stakes in PAL. Four clients and all operators
/// get 5,000 PAL each.
pub(crate) fn genesis_of(params: Params, stakes: &[(&str, u64)]) -> Genesis {
    let validators = stakes.iter().map(|(name, pal)| GenesisValidator {
        moniker: (*name).to_owned(),
        operator: address(&format!("{name}/operator")),
        consensus_pk: key(&format!("{name}/consensus")).public(),
        session_pk: key(&format!("{name}/session")).public(),
        peer_id: "16Uiu2HAm".to_owned(),
        self_bond: Amount::pal(*pal),
        payout: None,
    });
    let operators = stakes.iter().map(|(name, _)| format!("{name}/operator"));
    let accounts = ["client-0", "client-1", "backer", "rich"]
        .into_iter()
        .map(str::to_owned)
        .chain(operators)
        .map(|name| GenesisAccount { address: address(&name), balance: Amount::pal(5_000) });
    let text = Genesis {
        chain_id: ChainId::ZERO,
        chain_name: "palisade-local-test".to_owned(),
        time_ms: TimeMs(1_790_000_000_000),
        conformance: palisade_protocol::digest::Digest::ZERO,
        history: Frontier::new(),
        models: Vec::new(),
        members: Vec::new(),
        listings: Vec::new(),
        protocol: 1,
        reward_pool: Amount::ZERO,
        treasury: Amount::ZERO,
        guardian: None,
        params,
        accounts: accounts.collect(),
        validators: validators.collect(),
    }
    .to_toml();
    Genesis::parse(text.as_bytes()).unwrap()
}

/// The local parameters with a hold of five blocks and three seconds.
pub(crate) fn short_hold() -> Params {
    Params {
        slash_hold_blocks: 5,
        slash_hold_ms: TimeMs(3_000),
        voting_blocks: 2,
        voting_ms: TimeMs(1),
        ..Params::local()
    }
}
