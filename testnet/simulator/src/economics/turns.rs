//! Attacks on the order of proposers. A validator's *share* is the sum, over all blocks, of its fraction of
//! the voting power that was online.

use palisade_ledger::staking::Validator;
use palisade_protocol::limits::{SET_DELAY_BLOCKS, UNBONDING_ENTRIES_MAX};
use palisade_protocol::params::Params;
use palisade_protocol::tx::{Bond, Transfer, TxBody, Unbond};
use palisade_protocol::units::{Amount, Round, TimeMs};
use palisade_protocol::validators::ValidatorSet;
use serde::Serialize;

use super::chain::{ChainSetup, LedgerChain, TxSigner};
use crate::rng::Rng;

pub(super) const BLOCKS: u64 = 5_000;
/// Shares are summed in this many parts of a block.
const PARTS: u64 = 1_000_000;
/// In PAL, the least bond with which a validator is in the set.
const BOND_MIN: u64 = 10_000;
/// The least bond that the chain allows. The set is full, so a validator with it loses its place to a standby.
const OUTSIDE: u64 = 9_000;
/// The bonds of honest validators that wait for a place in the set.
const STANDBYS: [u64; 8] = [9_500; 8];
const UNEQUAL: &[u64] = &[200_000, 170_000, 130_000, 90_000, 60_000, 37_000, 13_000];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tactic {
    Stay,
    /// All validators join, leave and change their stake at random.
    Churn,
    /// Lower the bond to this as soon as a turn is fixed, and restore it at once.
    DipAfterTurn(u64),
    /// Keep the least bond, and raise it for three blocks in every twenty.
    Surge,
    /// Lower the bond for just the height of each turn, because a turn costs the total power of its height.
    DipAtTurn,
    /// All but the first leave and return together again and again, to shift and scale the priorities of others.
    Flap,
    /// Stay, while the last honest validator is offline.
    FollowAbsent,
}

pub(super) struct TurnsAttack {
    pub(super) name: &'static str,
    /// The bonds in PAL of the attacker's validators, and of the others.
    own: &'static [u64],
    honest: &'static [u64],
    tactic: Tactic,
}

pub(super) const ATTACKS: [TurnsAttack; 10] = {
    use Tactic::{Churn, DipAfterTurn, DipAtTurn, Flap, FollowAbsent, Stay, Surge};
    let calm = TurnsAttack { name: "no attack", own: &[250_000], honest: UNEQUAL, tactic: Stay };
    let with_small =
        &[250_000, BOND_MIN, BOND_MIN, BOND_MIN, BOND_MIN, BOND_MIN, BOND_MIN, BOND_MIN];
    [
        TurnsAttack { name: "all join, leave and rebond", tactic: Churn, ..calm },
        TurnsAttack { name: "rejoin after each turn", tactic: DipAfterTurn(OUTSIDE), ..calm },
        TurnsAttack {
            name: "the same, small",
            own: &[20_000],
            tactic: DipAfterTurn(OUTSIDE),
            ..calm
        },
        TurnsAttack { name: "unbond after each turn", tactic: DipAfterTurn(BOND_MIN), ..calm },
        TurnsAttack { name: "unbond for each turn", tactic: DipAtTurn, ..calm },
        TurnsAttack { name: "bond for a few blocks", tactic: Surge, ..calm },
        TurnsAttack { name: "split into 20", own: &[12_500; 20], ..calm },
        TurnsAttack { name: "seven small ones flap", own: with_small, tactic: Flap, ..calm },
        TurnsAttack {
            name: "follow an absent one",
            honest: &[250_000; 6],
            tactic: FollowAbsent,
            ..calm
        },
        calm,
    ]
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct TurnsRow {
    pub(super) attack: &'static str,
    pub(super) set_changes: u64,
    /// All of the attacker's validators together.
    pub(super) attacker: BlockCounts,
    /// The validator of the first set that has built the most blocks beyond its share.
    pub(super) luckiest: BlockCounts,
}

/// Numbers of blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct BlockCounts {
    pub(super) share: u64,
    pub(super) built: u64,
}

impl TurnsAttack {
    pub(super) fn play(&self, blocks: u64, seed: u64) -> Result<TurnsRow, String> {
        let bonds = [self.own, self.honest, &STANDBYS].concat();
        let set_size = bonds.len() - STANDBYS.len();
        let mut chain = funded_chain(&bonds, set_size, seed)?;
        let mut rng = Rng::new(seed);
        if self.tactic == Tactic::FollowAbsent {
            chain.absent = vec![chain.validators[set_size - 1]];
        }
        let mut parts = vec![0; bonds.len()];
        let mut built = vec![0; bonds.len()];
        let mut set_changes = 0;
        for _ in 0..blocks {
            let height = chain.state.height();
            let set = chain.state.validator_set(height.next()).ok_or("no validator set")?;
            set_changes += u64::from(chain.state.validator_set(height) != Some(set));
            let power = |id| {
                set.get(id).filter(|it| !chain.absent.contains(&it.id)).map_or(0, |it| it.power)
            };
            let online = chain.validators.iter().map(power).sum();
            let mut txs = Vec::new();
            for (index, id) in chain.validators.iter().enumerate() {
                parts[index] += Amount(PARTS).share(power(id), online).0;
                let row = chain.state.validators.get(id).ok_or("unknown validator")?;
                if chain.state.awaits_heartbeat(id) {
                    txs.push((TxSigner::Session(index), TxBody::Activate(chain.heartbeat(index))));
                } else if index < set_size
                    && let Some(bond) = self.wanted_bond(&chain, index, &mut rng)
                {
                    let change = change_bond(row, Amount::pal(bond));
                    txs.extend(change.map(|body| (TxSigner::Operator(index), body)));
                }
            }
            built[chain.builder()?] += 1;
            chain.add_block(chain.state.params().block_interval_ms, txs)?;
        }
        let tally = |from, to| BlockCounts {
            share: (parts[from..to].iter().sum::<u64>() + PARTS / 2) / PARTS,
            built: built[from..to].iter().sum(),
        };
        let each = (0..set_size).map(|index| tally(index, index + 1));
        let luckiest =
            each.max_by_key(|it| it.built.saturating_sub(it.share)).ok_or("no validator")?;
        Ok(TurnsRow {
            attack: self.name,
            set_changes,
            attacker: tally(0, self.own.len()),
            luckiest,
        })
    }

    /// The bond in PAL that a validator wants after the next block; `None` to keep it.
    fn wanted_bond(&self, chain: &LedgerChain, index: usize, rng: &mut Rng) -> Option<u64> {
        let height = chain.state.height();
        let full = self.own.get(index).copied();
        match self.tactic {
            Tactic::Stay | Tactic::FollowAbsent => None,
            Tactic::Churn => rng.chance_permille(5).then(|| {
                if rng.chance_permille(250) { OUTSIDE } else { BOND_MIN * rng.between(1, 25) }
            }),
            Tactic::DipAfterTurn(low) => full.and_then(|full| {
                let roster = chain.state.roster(height.plus(SET_DELAY_BLOCKS))?;
                Some(if roster.proposer(Round::ZERO)?.id == chain.validators[index] {
                    low
                } else {
                    full
                })
            }),
            Tactic::DipAtTurn => full
                .map(|full| if keeps_turn(chain, index) == Some(true) { BOND_MIN } else { full }),
            Tactic::Surge => full.map(|full| if height.0 % 20 < 4 { full } else { BOND_MIN }),
            Tactic::Flap => full
                .map(|full| if index > 0 && height.0.is_multiple_of(4) { OUTSIDE } else { full }),
        }
    }
}

/// Whether a validator gets the next turn that is given out, even with the least bond.
fn keeps_turn(chain: &LedgerChain, index: usize) -> Option<bool> {
    let state = &chain.state;
    let id = chain.validators[index];
    let mut members =
        state.validator_set(state.height().plus(SET_DELAY_BLOCKS))?.members().to_vec();
    members.iter_mut().find(|member| member.id == id)?.power = Amount::pal(BOND_MIN).0;
    let (_, row) = state.priorities.first()?;
    Some(row.priorities.clone().advance(&ValidatorSet::new(members)) == id)
}

/// A chain that favours the attacker: operators have money to spare, and unbonding takes a few blocks. Its set
/// has `set_size` validators.
fn funded_chain(bonds: &[u64], set_size: usize, seed: u64) -> Result<LedgerChain, String> {
    let blocks = UNBONDING_ENTRIES_MAX as u64;
    let params = Params {
        validators_max: set_size as u64,
        self_bond_min: Amount::pal(OUTSIDE),
        unbonding_blocks: blocks,
        unbonding_ms: TimeMs(1),
        evidence_age_blocks: blocks - SET_DELAY_BLOCKS,
        evidence_age_ms: TimeMs(1),
        ..Params::network()
    };
    let setup = ChainSetup::new(seed, bonds.iter().copied().map(Amount::pal).collect());
    let mut chain =
        LedgerChain::new(ChainSetup { params, attacker_accounts: bonds.len(), ..setup })?;
    let funds = (0..bonds.len()).map(|index| {
        let to = chain.address(TxSigner::Operator(index));
        let amount = Amount::pal(9_000_000);
        (TxSigner::Attacker(index), TxBody::Transfer(Transfer { to, amount }))
    });
    chain.add_block(TimeMs(1), funds.collect())?;
    Ok(chain)
}

fn change_bond(row: &Validator, wanted: Amount) -> Option<TxBody> {
    let bond = row.bond;
    let amount = Amount(wanted.0.abs_diff(bond.0));
    if wanted > bond {
        return Some(TxBody::Bond(Bond { amount }));
    }
    (wanted < bond).then_some(TxBody::Unbond(Unbond { amount }))
}
