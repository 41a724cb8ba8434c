//! Attacks on the registry of models: what their leases cost for a day, and what an honest client then pays
//! and waits for the first job of a new model.

use serde::Serialize;

use super::chain::{ChainSetup, Signer, model};
use super::congestion::{VALIDATORS, embedding_model};
use super::downloads::FAST_SOURCE;
use super::network::Network;
use super::play::FUEL;
use super::strategy::{Behaviour, Conduct, Group, Omission};

#[derive(Debug, Clone, Copy)]
pub(super) struct Attack {
    pub(super) name: &'static str,
    /// The number of the attacker's models, and the length of each.
    models: (u64, u64),
    /// The bytes of each file that the attacker serves in a block.
    source: u64,
    /// Of its validators, which have just under a third of the power.
    conduct: Conduct,
}

const NONE: Attack =
    Attack { name: "no attack", models: (0, 0), source: 0, conduct: Conduct::HONEST };

pub(super) const ATTACKS: [Attack; 8] = {
    let stalling =
        Conduct { behaviour: Behaviour::Silent, omission: Omission::Everything, ..Conduct::HONEST };
    let false_holder = Conduct { behaviour: Behaviour::FalseHolder, ..Conduct::HONEST };
    [
        NONE,
        Attack { name: "squat on 32 of 64 GiB", models: (32, 1 << 30), ..NONE },
        Attack { name: "squat on 56 of 64 GiB", models: (56, 1 << 30), ..NONE },
        Attack { name: "squat on 63 of 64 GiB", models: (63, 1 << 30), ..NONE },
        Attack { name: "never upload 1024 models", models: (1_024, 1), ..NONE },
        Attack {
            name: "upload 16 useless models",
            models: (16, 90 << 20),
            source: FAST_SOURCE,
            ..NONE
        },
        Attack {
            name: "serve slowly, empty blocks",
            models: (8, 1 << 30),
            source: 64 << 10,
            conduct: stalling,
        },
        Attack { name: "false holders", models: (1, 1), conduct: false_holder, ..NONE },
    ]
};

/// Amounts are in upal, with transaction fees.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct SquattingRow {
    pub(super) attack: &'static str,
    pub(super) cost: i64,
    /// What the honest client pays for its lease.
    pub(super) rent: i64,
    /// Blocks from its registration until its model is ready.
    pub(super) ready_blocks: u64,
    /// Blocks that its first job takes after that.
    pub(super) job_blocks: u64,
}

impl Attack {
    pub(super) fn play(&self, seed: u64) -> Result<SquattingRow, String> {
        let (members, bonds) = Group::Third.bonds(VALIDATORS);
        let mut network = Network::new(ChainSetup::new(seed, bonds), members, self.conduct)?;
        let ((count, file_bytes), wealth_before) = (self.models, network.attacker_wealth());
        for model in (1..=count).map(|number| model(file_bytes, number)) {
            network.chain.register(Signer::Attacker(0), model);
            network.hosts.downloads.offer(model, self.source);
        }
        network.finish_jobs()?;
        let cost = wealth_before - network.attacker_wealth();

        let (client, before) =
            (network.chain.address(Signer::Ordinary), network.chain.state.clone());
        let own = embedding_model();
        network.chain.register(Signer::Ordinary, own);
        network.hosts.downloads.offer(own, FAST_SOURCE);
        network.run_until(|chain| chain.state.is_ready(&own.model_root()))?;
        let ready = network.chain.state.clone();
        let mut roots = ready.leases.iter().map(|(root, _)| root);
        if roots.any(|root| ready.is_ready(root) && !network.hosts.downloads.stored.contains(root))
        {
            return Err("a model is ready that no honest validator holds".to_owned());
        }

        network.chain.submit(Signer::Ordinary, network.chain.spec(own, FUEL));
        network.finish_jobs()?;
        let totals = network.totals(Signer::Ordinary);
        if totals.none > 0 {
            return Err("the first job of a ready model has no result".to_owned());
        }
        Ok(SquattingRow {
            attack: self.name,
            cost,
            rent: (before.balance(&client).0 - ready.balance(&client).0).cast_signed(),
            ready_blocks: ready.height().0 - before.height().0,
            job_blocks: totals.blocks,
        })
    }
}
