//! Finds an account whose money lets it take over an open chain.
//!
//! There, money that is not bonded can become voting power at any time, and no vote can take that away. A
//! third of the power is enough to stop the chain, and to make wrong results final.

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::genesis::{Genesis, GenesisAccount, founding};
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;

/// Fails if an account could bond a third of the voting power.
pub fn check(genesis: &Genesis) -> Result<(), Problem> {
    risk(genesis).map_or(Ok(()), |detail| {
        Err(Problem::new(ErrorCode::ConfigInvalid, detail).hint(
            "Set access = \"members\" in the rules, so that money buys no vote. Or give the account \
             less, or let the founders bond more. palisade chain genesis build --force accepts the risk.",
        ))
    })
}

/// Describes the account that could get the largest share of the power, if that is a third or more.
pub fn risk(genesis: &Genesis) -> Option<String> {
    if genesis.params.access == Access::Members {
        return None;
    }
    let shares =
        genesis.accounts.iter().filter_map(|it| Some((reachable_percent(genesis, it)?, it)));
    let (percent, account) = shares.max_by_key(|(percent, _)| *percent)?;
    Some(format!(
        "the chain is open, and {} could hold {percent} % of the voting power by bonding its {}",
        account.address,
        format_pal(account.balance.0)
    ))
}

/// The share of the power that an account has once it has bonded all its money; `None` below a third.
fn reachable_percent(genesis: &Genesis, account: &GenesisAccount) -> Option<u128> {
    let params = &genesis.params;
    let own = genesis.validators.iter().find(|founder| founder.operator == account.address);
    let is_negligible = match own {
        // Every founder gets this much for fees. With up to three, each has a third without it.
        Some(_) => account.balance <= founding::founder_balance(params),
        None => account.balance < params.self_bond_min,
    };
    let free = u128::from(account.balance.0);
    let power = u128::from(own.map_or(Amount::ZERO, |founder| founder.power(params)).0) + free;
    let bonded: u128 = genesis.validators.iter().map(|it| u128::from(it.power(params).0)).sum();
    let total = bonded + free;
    (!is_negligible && power * 3 >= total).then(|| power * 100 / total)
}
