//! Attacks on the registry of models: what the attacker locks and pays, and what an honest client then locks,
//! pays and waits for the first job of a new model.

use serde::Serialize;

use super::chain::{ChainSetup, TxSigner, model};
use super::congestion::{VALIDATORS, embedding_model};
use super::downloads::FAST_SOURCE;
use super::network::JobNetwork;
use super::play::FUEL;
use super::strategy::{AttackerBehaviour, Omission, SeatTactic, ValidatorGroup};

/// An attacker must lock at least this many times what it adds to the deposit of the honest client.
const LOCKED_RATIO_MIN: i64 = 10;

#[derive(Debug, Clone, Copy)]
pub(super) struct SquattingAttack {
    pub(super) name: &'static str,
    /// The number of the attacker's models, and the length of each.
    models: (u64, u64),
    /// The bytes of each file that the attacker serves in a block.
    source: u64,
    /// Of its validators, which have just under a third of the power.
    conduct: AttackerBehaviour,
}

const NONE: SquattingAttack = SquattingAttack {
    name: "no attack",
    models: (0, 0),
    source: 0,
    conduct: AttackerBehaviour::HONEST,
};

pub(super) const ATTACKS: [SquattingAttack; 8] = {
    let stalling = AttackerBehaviour {
        behaviour: SeatTactic::Silent,
        omission: Omission::Everything,
        ..AttackerBehaviour::HONEST
    };
    let false_holder =
        AttackerBehaviour { behaviour: SeatTactic::FalseHolder, ..AttackerBehaviour::HONEST };
    [
        NONE,
        SquattingAttack { name: "squat on 32 of 64 GiB", models: (32, 1 << 30), ..NONE },
        SquattingAttack { name: "squat on 56 of 64 GiB", models: (56, 1 << 30), ..NONE },
        SquattingAttack { name: "squat on 63 of 64 GiB", models: (63, 1 << 30), ..NONE },
        SquattingAttack { name: "never upload 1024 models", models: (1_024, 1), ..NONE },
        SquattingAttack {
            name: "upload 16 useless models",
            models: (16, 90 << 20),
            source: FAST_SOURCE,
            ..NONE
        },
        SquattingAttack {
            name: "serve slowly, empty blocks",
            models: (8, 1 << 30),
            source: 64 << 10,
            conduct: stalling,
        },
        SquattingAttack { name: "false holders", models: (1, 1), conduct: false_holder, ..NONE },
    ]
};

/// What somebody has spent on models, in upal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct ModelSpending {
    /// Deposits, which are returned.
    pub(super) locked: i64,
    /// The fees of models and transactions, which are not.
    pub(super) paid: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct SquattingRow {
    pub(super) attack: &'static str,
    pub(super) attacker: ModelSpending,
    pub(super) client: ModelSpending,
    /// Blocks from the client's registration until its model is ready.
    pub(super) ready_blocks: u64,
    /// Blocks that its first job takes after that.
    pub(super) job_blocks: u64,
}

/// The attacks that lock too little for what they make the client lock. The first row is that without an attack.
pub(super) fn violations(rows: &[SquattingRow]) -> Vec<String> {
    let Some((calm, attacks)) = rows.split_first() else { return Vec::new() };
    let is_cheap = |row: &&SquattingRow| {
        row.attacker.locked < LOCKED_RATIO_MIN * (row.client.locked - calm.client.locked)
    };
    let text = |row: &SquattingRow| {
        format!(
            "{}: the attacker locks less than {LOCKED_RATIO_MIN} times what it makes a client lock",
            row.attack
        )
    };
    attacks.iter().filter(is_cheap).map(text).collect()
}

impl SquattingAttack {
    pub(super) fn play(&self, seed: u64) -> Result<SquattingRow, String> {
        let (members, bonds) = ValidatorGroup::Third.bonds(VALIDATORS);
        let mut network = JobNetwork::new(ChainSetup::new(seed, bonds), members, self.conduct)?;
        let (count, file_bytes) = self.models;
        let wealth_before = network.attacker_wealth();
        for model in (1..=count).map(|number| model(file_bytes, number)) {
            network.chain.register(TxSigner::Attacker(0), model);
            network.hosts.downloads.offer(model, self.source);
        }
        network.finish_jobs()?;
        let attacker = ModelSpending {
            locked: network.attacker_deposits().cast_signed(),
            paid: wealth_before - network.attacker_wealth(),
        };

        let client = network.chain.address(TxSigner::Ordinary);
        let before = network.chain.state.clone();
        let own = embedding_model();
        network.chain.register(TxSigner::Ordinary, own);
        network.hosts.downloads.offer(own, FAST_SOURCE);
        network.run_until(|chain| chain.state.is_ready(&own.model_root()))?;
        let ready = network.chain.state.clone();
        let mut roots = ready.models.iter().map(|(root, _)| root);
        if roots.any(|root| ready.is_ready(root) && !network.hosts.downloads.stored.contains(root))
        {
            return Err("a model is ready that no honest validator holds".to_owned());
        }

        network.chain.submit(TxSigner::Ordinary, network.chain.spec(own, FUEL));
        network.finish_jobs()?;
        let totals = network.totals(TxSigner::Ordinary);
        if totals.none > 0 {
            return Err("the first job of a ready model has no result".to_owned());
        }
        let deposit =
            ready.deposit_of(client, own.model_root()).ok_or("the client has no deposit")?;
        let locked = deposit.amount.0.cast_signed();
        let spent = (before.balance(&client).0 - ready.balance(&client).0).cast_signed();
        Ok(SquattingRow {
            attack: self.name,
            attacker,
            client: ModelSpending { locked, paid: spent - locked },
            ready_blocks: ready.height().0 - before.height().0,
            job_blocks: totals.blocks,
        })
    }
}
