//! Applies blocks of random transactions to a members' chain: votes about members, wallets, deposits, listings
//! and jobs. Besides the checks of `fuzz`, a node that restarts before each block must compute the same block,
//! and a successor must inherit all money.

use std::collections::BTreeSet;

use palisade_protocol::events::Event;
use palisade_protocol::governance::Action;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::REPORT_MODELS_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Report, Tx, TxBody};
use palisade_protocol::units::{Amount, TimeMs};

use crate::founders::short_hold;
use crate::fuzz::{BalanceModel, Rng, heartbeats};
use crate::members::{accept, add_wallet, admit_with, expel, list_model, name, remove_wallet};
use crate::registry::model;
use crate::seats::SeatBehaviour;
use crate::staking::registration;
use crate::successor::successor;
use crate::world::{LedgerWorld, address};

/// Validators that stay, so that votes and jobs always have a quorum.
const FOUNDERS: [&str; 4] = ["a", "b", "c", "d"];
/// The members that votes admit, expel and pay.
const FIRMS: [&str; 2] = ["bank", "insurer"];
/// The accounts that become theirs, or their wallets.
const ACCOUNTS: [&str; 4] = ["client-0", "client-1", "backer", "rich"];
const BLOCKS: u64 = 500;

struct FuzzedConsortium {
    world: LedgerWorld,
    rng: Rng,
    balances: BalanceModel,
}

impl FuzzedConsortium {
    fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let params = Params { model_idle_ms: TimeMs(600_000), ..short_hold() };
        let params = Params { voting_blocks: 10, slash_hold_blocks: 20, ..params };
        let world = LedgerWorld::with(params, &FOUNDERS.map(|name| (name, 100)));
        let world = world.closed().founded(|genesis| genesis.treasury = Amount::pal(500));
        // Slow blocks, so that the hour for an upload passes several times.
        let world = LedgerWorld { block_ms: 60_000, ..world };
        Self { balances: BalanceModel::of(&world), world, rng: Rng(seed) }
    }

    fn model(&mut self) -> ManifestRef {
        model("fuzzed", 1 + self.rng.below(4))
    }

    fn action(&mut self) -> Action {
        let firm = self.rng.pick(&FIRMS);
        let amount = Amount::pal(self.rng.below(20));
        match self.rng.below(4) {
            0 => expel(firm),
            1 => Action::Grant { name: name(firm), amount },
            _ => admit_with(firm, self.rng.pick::<&str>(&ACCOUNTS), amount),
        }
    }

    fn governance_tx(&mut self, founder: &str) -> Option<Verified<Tx>> {
        if self.rng.below(20) == 0 {
            let action = self.action();
            return Some(self.world.proposal(founder, action));
        }
        let proposal = self.world.state.proposals_awaiting(self.world.validator(founder)).last()?;
        (self.rng.below(2) == 0).then(|| self.world.ballot(founder, proposal, true))
    }

    fn client_tx(&mut self, account: &str) -> Verified<Tx> {
        let model = self.model();
        let firm = self.rng.pick(&FIRMS);
        let other = self.rng.pick(&ACCOUNTS);
        let listing = format!("{firm}.example/m{}", model.file_bytes);
        let world = &self.world;
        match self.rng.below(20) {
            0..=3 => world.push(account, model),
            4..=5 => world.removal(account, model),
            6..=7 => world.wallet(account, list_model(&listing, model)),
            8 => world.wallet(account, add_wallet(other)),
            9..=10 => world.wallet(account, accept(firm)),
            11 => world.wallet(account, remove_wallet(other)),
            12 => registration(world, &format!("{account} {}", world.height()), account, 100),
            13..=15 => {
                let listing = Some(listing.parse().unwrap());
                world.job_of(account, JobSpec { listing, ..world.spec_for(model) }).1
            }
            _ => world.job_of(account, world.spec_for(model)).1,
        }
    }

    /// The report of a validator, which sometimes lies, copies, loses a model, or is slow to fetch one.
    fn report(&mut self, validator: &str) -> Verified<Tx> {
        let conduct = match self.rng.below(20) {
            0 => SeatBehaviour::Wrong(1),
            1 => SeatBehaviour::CopySeal,
            2..=5 => SeatBehaviour::Silent,
            _ => SeatBehaviour::Honest,
        };
        let about_jobs = self.world.report_of(validator, |_| conduct);
        let mut report = match about_jobs.map(|tx| tx.message().body.clone()) {
            Some(TxBody::Report(report)) => report,
            _ => Report::default(),
        };
        if self.rng.below(3) > 0 {
            let roots = self.world.state.models.iter().map(|(root, _)| *root);
            report.models_held = roots.take(REPORT_MODELS_MAX).collect();
            report.claim_confirmed = self.world.claim_to_confirm(validator);
        }
        report.model_lost = (self.rng.below(30) == 0).then(|| self.model().model_root());
        self.world.reporting(validator, report)
    }

    fn block(&mut self) {
        let mut txs = heartbeats(&self.world);
        for validator in self.world.names.clone() {
            txs.push(self.report(&validator));
        }
        txs.extend(FOUNDERS.iter().filter_map(|founder| self.governance_tx(founder)));
        txs.extend(ACCOUNTS.map(|account| self.client_tx(account)));

        let mut restarted = LedgerWorld { state: self.world.reloaded(), ..self.world.fork() };
        restarted.select_block(&txs);
        let seen = self.world.events.len();
        self.world.select_block(&txs);
        let world = &mut self.world;
        assert_eq!(restarted.state.root(), world.state.root());
        assert_eq!(restarted.events, world.events[seen..]);
        self.balances.replay(&world.last.as_ref().unwrap().moves);
        self.balances.assert_matches(world);
        world.names = world.state.validators.iter().map(|(_, row)| row.moniker.clone()).collect();
    }

    /// Only members own deposits that count, apart from the empty one of the fixture.
    fn check_owners(&self) {
        let state = &self.world.state;
        for ((root, owner), row) in state.deposits.iter() {
            if row.amount > Amount::ZERO && !row.is_removed() {
                let recipient = state.recipient_of(owner, row);
                assert_eq!(&state.depositor_of(recipient), owner, "on {root}");
            }
        }
    }

    fn check_successor(&self) {
        let state = &self.world.state;
        let (_, next) = successor(&self.world, &[]);
        let held = state.held_slashes.iter().fold(0, |sum, (_, slash)| sum + slash.amount.0);
        assert_eq!(next.pools().supply.0, state.pools().supply.0 - state.pools().burned.0 - held);
        for account in ACCOUNTS {
            assert_eq!(next.name_of(&address(account)), state.name_of(&address(account)));
        }
    }
}

#[test]
fn a_members_chain_keeps_its_invariants_across_restarts_and_into_a_successor() {
    let mut seen = BTreeSet::new();
    for seed in [1, 2] {
        let mut consortium = FuzzedConsortium::new(seed);
        for block in 0..BLOCKS {
            consortium.block();
            consortium.check_owners();
            if block % 10 == 0 {
                consortium.check_successor();
            }
        }
        seen.extend(consortium.world.events.iter().map(Event::name));
    }
    for event in [
        "Admitted",
        "Expelled",
        "Granted",
        "Activated",
        "WalletRemoved",
        "DepositConfirmed",
        "DepositRemoved",
        "DepositReturned",
        "ModelListed",
        "ModelDropped",
        "Settled",
        "Slashed",
    ] {
        assert!(seen.contains(event), "{event} has never happened");
    }
}
