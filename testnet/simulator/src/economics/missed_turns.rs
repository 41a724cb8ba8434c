//! Attacks on the rule that passes over absent proposers. The attacker has as many equal validators as stay below
//! a third, and can make any round fail, for example by flooding its proposer.
//!
//! The rules promise two things. The attacker builds at most one and a half times its share, and
//! one more block for each round that it has made fail. And it never gets the third of the power
//! that can halt the chain.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{Report, TxBody};
use palisade_protocol::units::{Amount, Round};
use serde::Serialize;

use super::chain::{ChainSetup, LedgerChain, TxSigner};
use crate::rng::Rng;

/// Nearly three hours of an idle chain. The jail begins after two.
const BLOCKS: u64 = 5_000;

/// Whose rounds the attacker makes fail.
#[derive(Clone, Copy)]
enum TargetedRounds {
    /// Always those of as many honest validators as can be passed over.
    Third,
    /// Those of all honest validators, at one height in twenty. Those that are passed over keep changing.
    Bursts,
    /// Those of all honest validators, at every height. The attacker builds every block.
    All,
    /// Every round 0 of an honest validator. That swaps those that are passed over with the fewest failed rounds.
    FirstRounds,
    /// Its own for the first half of the time, in the hope of getting these turns back afterwards.
    OwnAtFirst,
}

pub(super) struct MissedTurnsAttack {
    pub(super) name: &'static str,
    access: Access,
    validators: usize,
    targets: TargetedRounds,
}

pub(super) const ATTACKS: [MissedTurnsAttack; 9] = {
    use Access::{Members, Open};
    use TargetedRounds::{All, Bursts, FirstRounds, OwnAtFirst, Third};
    [
        MissedTurnsAttack {
            name: "1 of 4 disturbs 1",
            access: Members,
            validators: 4,
            targets: Third,
        },
        MissedTurnsAttack {
            name: "1 of 4, in bursts",
            access: Members,
            validators: 4,
            targets: Bursts,
        },
        MissedTurnsAttack {
            name: "1 of 4 saves up turns",
            access: Members,
            validators: 4,
            targets: OwnAtFirst,
        },
        MissedTurnsAttack {
            name: "1 of 4, each round 0",
            access: Members,
            validators: 4,
            targets: FirstRounds,
        },
        MissedTurnsAttack {
            name: "1 of 4 disturbs all",
            access: Members,
            validators: 4,
            targets: All,
        },
        // One jailed validator would give these attackers a third.
        MissedTurnsAttack {
            name: "5 of 16 disturb 5",
            access: Open,
            validators: 16,
            targets: Third,
        },
        MissedTurnsAttack {
            name: "5 of 16, in bursts",
            access: Open,
            validators: 16,
            targets: Bursts,
        },
        MissedTurnsAttack {
            name: "5 of 16, each round 0",
            access: Open,
            validators: 16,
            targets: FirstRounds,
        },
        MissedTurnsAttack {
            name: "5 of 16 disturb all",
            access: Open,
            validators: 16,
            targets: All,
        },
    ]
};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct MissedTurnsRow {
    pub(super) attack: &'static str,
    pub(super) failed_rounds: u64,
    /// The blocks that the attacker would build without the attack.
    pub(super) share: u64,
    pub(super) built: u64,
    /// Whether the honest validators were ever too few for a block.
    pub(super) can_halt: bool,
}

impl MissedTurnsRow {
    /// The most blocks that the attacker may build.
    pub(super) const fn bound(&self) -> u64 {
        self.share * 3 / 2 + self.failed_rounds
    }

    pub(super) fn violation(&self) -> Option<String> {
        (self.can_halt || self.built > self.bound()).then(|| format!("missed turns pay: {self:?}"))
    }
}

impl MissedTurnsAttack {
    pub(super) fn play(&self, seed: u64) -> Result<MissedTurnsRow, String> {
        let mut setup = ChainSetup::new(seed, vec![Amount::pal(10_000); self.validators]);
        setup.params.access = self.access;
        let mut chain = LedgerChain::new(setup)?;
        let validators = chain.validators.clone();
        let (hostile, honest) = validators.split_at((self.validators - 1) / 3);
        let share = BLOCKS * hostile.len() as u64 / self.validators as u64;
        let mut row = MissedTurnsRow { attack: self.name, share, ..MissedTurnsRow::default() };
        let mut rng = Rng::new(seed);
        for block in 0..BLOCKS {
            chain.absent = match self.targets {
                TargetedRounds::Third => honest[..hostile.len()].to_vec(),
                TargetedRounds::Bursts if rng.chance_permille(50) => honest.to_vec(),
                TargetedRounds::All => honest.to_vec(),
                TargetedRounds::FirstRounds => {
                    first_proposer_among(&chain, honest).into_iter().collect()
                }
                TargetedRounds::OwnAtFirst if block < BLOCKS / 2 => hostile.to_vec(),
                TargetedRounds::Bursts | TargetedRounds::OwnAtFirst => Vec::new(),
            };
            let (builder, round) = chain.builder_and_round()?;
            let is_hostile = builder < hostile.len();
            row.built += u64::from(is_hostile);
            row.failed_rounds += u64::from(round.0);
            row.can_halt |= !is_quorum(&chain, honest);
            // The attacker omits the reports with which its victims show that they are running.
            let reports = if is_hostile { Vec::new() } else { awaited_reports(&chain) };
            chain.add_block(chain.state.params().idle_block_interval_ms, reports)?;
        }
        Ok(row)
    }
}

fn is_quorum(chain: &LedgerChain, validators: &[ValidatorId]) -> bool {
    chain.state.validator_set(chain.state.height().next()).is_some_and(|set| {
        set.is_quorum(validators.iter().filter_map(|id| Some(set.get(id)?.power)).sum())
    })
}

fn first_proposer_among(chain: &LedgerChain, validators: &[ValidatorId]) -> Option<ValidatorId> {
    let roster = chain.state.roster(chain.state.height().next())?;
    Some(roster.proposer(Round::ZERO)?.id).filter(|id| validators.contains(id))
}

/// What running nodes send after they have missed a turn.
fn awaited_reports(chain: &LedgerChain) -> Vec<(TxSigner, TxBody)> {
    let mut reports = Vec::new();
    for (index, id) in chain.validators.iter().enumerate() {
        let row = chain.state.validators.get(id);
        if row.is_some_and(|row| chain.state.awaits_report(row)) {
            let report = Report { seen: chain.state.height(), ..Report::default() };
            reports.push((TxSigner::Session(index), TxBody::Report(report)));
        }
    }
    reports
}
