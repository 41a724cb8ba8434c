//! Applies blocks of random transactions and checks the invariants of `chain/ledger/src/invariants.rs`.
//!
//! In debug builds, every block checks I1 to I7. These tests add I8 and I9 by replaying all money
//! movements on a separate model of the balances. The seed is printed on failure.

use std::collections::BTreeMap;

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::money::{Compartment, Move};
use palisade_protocol::digest::JobId;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Bond, CancelJob, RemoveModel, SubmitJob, Tx, TxBody, Unbond};
use palisade_protocol::units::{Amount, Fuel};

use crate::evidence::double_vote_with;
use crate::registry::model;
use crate::seats::SeatBehaviour;
use crate::world::{LedgerWorld, address, transfer_to};

/// Seeded random number generator (splitmix64).
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    pub(crate) fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[usize::try_from(self.below(from.len() as u64)).unwrap()]
    }
}

/// The amount in each compartment (a place that holds money), computed only from the movements.
pub(crate) struct BalanceModel(BTreeMap<Compartment, u64>);

impl BalanceModel {
    pub(crate) fn of(world: &LedgerWorld) -> Self {
        let mut map = BTreeMap::new();
        for (address, row) in world.state.accounts.iter() {
            map.insert(Compartment::Balance(*address), row.balance.0);
        }
        for (id, row) in world.state.validators.iter() {
            map.insert(Compartment::Bond(*id), row.bond.0);
        }
        map.insert(Compartment::Treasury, world.state.pools().treasury.0);
        Self(map)
    }

    pub(crate) fn replay(&mut self, moves: &[Move]) {
        for movement in moves {
            assert_ne!(movement.from, Compartment::Burned, "I8: burned money came back");
            assert_ne!(movement.amount, Amount::ZERO);
            let from = self.0.entry(movement.from.clone()).or_default();
            *from = from.checked_sub(movement.amount.0).expect("I2: negative");
            *self.0.entry(movement.to.clone()).or_default() += movement.amount.0;
        }
    }

    pub(crate) fn assert_matches(&self, world: &LedgerWorld) {
        for (compartment, amount) in &self.0 {
            let state = &world.state;
            let found = match compartment {
                Compartment::Balance(address) => state.balance(address).0,
                Compartment::Bond(id) => state.validators.get(id).unwrap().bond.0,
                Compartment::Unbonding(id, number) => {
                    state.unbonding.get(&(*id, *number)).map_or(0, |row| row.amount.0)
                }
                Compartment::Deposit(model, owner) => {
                    state.deposits.get(&(*model, owner.clone())).map_or(0, |row| row.amount.0)
                }
                Compartment::Treasury => state.pools().treasury.0,
                Compartment::Escrow(job) => state.jobs.get(job).map_or(0, |row| row.amounts.held.0),
                Compartment::RewardPool => state.pools().reward_pool.0,
                Compartment::Burned => state.pools().burned.0,
            };
            assert_eq!(found, *amount, "{compartment:?} changed without a `Move`");
        }
    }
}

/// The heartbeats that the validators' nodes send now.
pub(crate) fn heartbeats(world: &LedgerWorld) -> Vec<Verified<Tx>> {
    let due =
        world.names.iter().filter(|name| world.state.awaits_heartbeat(&world.validator(name)));
    due.map(|name| crate::staking::activate(world, name)).collect()
}

const WALLETS: [&str; 4] = ["client-0", "client-1", "backer", "rich"];
const VALIDATORS: [&str; 6] = ["alice", "bob", "carol", "dave", "erin", "mallory"];

/// A chain that receives random transactions; `oracle.rs` uses it too.
pub(crate) struct FuzzedChain {
    pub(crate) world: LedgerWorld,
    rng: Rng,
    model: BalanceModel,
    jobs: Vec<JobId>,
    operations: u64,
    successes: BTreeMap<&'static str, u64>,
    registered: u64,
}

impl FuzzedChain {
    pub(crate) fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let stakes: Vec<(&str, u64)> = VALIDATORS.iter().map(|name| (*name, 1_000)).collect();
        let mut params = crate::founders::short_hold();
        params.job_record_blocks = 40;
        params.queue_jobs_max = 3;
        params.unbonding_ms.0 = 30_000;
        let world = LedgerWorld::with(params, &stakes);
        let model = BalanceModel::of(&world);
        let jobs = Vec::new();
        let successes = BTreeMap::new();
        Self { world, rng: Rng(seed), model, jobs, operations: 0, successes, registered: 0 }
    }

    /// Runs `operations` transactions and the final checks. Returns the successes by kind.
    fn run_to_end(seed: u64, operations: u64) -> BTreeMap<&'static str, u64> {
        let mut run = Self::new(seed);
        while run.operations < operations {
            run.block();
        }
        run.drain();
        run.check_end();
        run.successes
    }

    fn conduct(&mut self) -> SeatBehaviour {
        match self.rng.below(40) {
            0..=28 => SeatBehaviour::Honest,
            29..=31 => SeatBehaviour::Wrong(50),
            32 => SeatBehaviour::Wrong(51),
            33..=34 => SeatBehaviour::Silent,
            35 => SeatBehaviour::Withhold,
            36..=37 => SeatBehaviour::Decline(DeclineReason::Unavailable),
            _ => SeatBehaviour::Decline(DeclineReason::InputMissing),
        }
    }

    fn job_body(&mut self) -> TxBody {
        let mut spec = self.world.spec(&format!("m{}", self.rng.below(30)));
        spec.fuel_limit = Fuel(1_000_000 + self.rng.below(4_000_000_000)).rounded_up();
        spec.priority_fee = Amount(self.rng.below(3) * 5_000);
        let price_min = self.world.state.price_min(&spec).0;
        spec.max_price = Amount(price_min - 1 + self.rng.below(100_000));
        spec.expiry = self.world.height().plus(3 + self.rng.below(40));
        TxBody::SubmitJob(SubmitJob { spec })
    }

    fn model(&mut self) -> ManifestRef {
        model("fuzzed", (1 + self.rng.below(30)) << 25)
    }

    fn operation(&mut self) -> Option<(String, TxBody)> {
        let wallet = (*self.rng.pick(&WALLETS)).to_owned();
        let name = self.rng.pick(&self.world.names).clone();
        let staker =
            if self.rng.below(4) == 0 { wallet.clone() } else { format!("{name}/operator") };
        let amount = Amount(self.rng.below(60_000_000));
        Some(match self.rng.below(100) {
            0..=39 => (wallet, transfer_to(self.rng.pick::<&str>(&WALLETS), amount)),
            40..=54 => (wallet, self.job_body()),
            55..=59 => {
                let job = *self.jobs.get(usize::try_from(self.rng.below(400)).unwrap())?;
                (wallet, TxBody::CancelJob(CancelJob { job }))
            }
            60..=74 => (staker, TxBody::Bond(Bond { amount })),
            75..=89 => (staker, TxBody::Unbond(Unbond { amount })),
            90..=92 => {
                let pushed = self.model();
                let body = self.world.push_body(&wallet, pushed);
                (wallet, TxBody::RegisterModel(body))
            }
            93..=95 => {
                (wallet, TxBody::RemoveModel(RemoveModel { model: self.model().model_root() }))
            }
            96..=98 => return None,
            _ => (wallet, transfer_to("x", Amount::MAX)),
        })
    }

    /// Sometimes rotates keys.
    fn rotations(&mut self) -> Vec<Verified<Tx>> {
        let world = &self.world;
        let mut txs = Vec::new();
        for name in world.names.clone() {
            if world.row(&name).exit.is_none() && self.rng.below(40) == 0 {
                let roles = [crate::rotation::ALL, &["consensus"], &["session"]];
                let roles = self.rng.pick(&roles);
                txs.push(crate::rotation::rotation(world, &name, roles));
            }
        }
        txs
    }

    fn evidence(&mut self) -> Vec<Verified<Tx>> {
        if self.world.height().0 < 3 || self.rng.below(40) != 0 {
            return Vec::new();
        }
        let name = self.rng.pick(&self.world.names.clone()).clone();
        let height = self.world.height().minus(self.rng.below(12));
        let signer = crate::rotation::voting_key(&self.world, &name, height);
        vec![double_vote_with(&self.world, &signer, height)]
    }

    /// Registers a new validator for each operator whose validator has exited.
    fn registrations(&mut self) -> Vec<Verified<Tx>> {
        let mut txs = Vec::new();
        for name in VALIDATORS {
            let operator = format!("{name}/operator");
            let has_exited = self
                .world
                .state
                .validator_of_operator(&address(&operator))
                .is_none_or(|(_, row)| row.exit.is_some());
            if has_exited && self.world.balance(&operator) > Amount::pal(400) {
                self.registered += 1;
                let fresh = format!("fresh-{}", self.registered);
                let body = crate::staking::registration_body(&self.world, &fresh, &operator, 300);
                txs.push(self.world.wallet(&operator, TxBody::RegisterValidator(body)));
            }
        }
        txs
    }

    pub(crate) fn block(&mut self) {
        let mut txs = self.evidence();
        let mut nonces_used: BTreeMap<String, u64> = BTreeMap::new();
        if !txs.is_empty() {
            nonces_used.insert("rich".to_owned(), 1);
        }
        for name in self.world.names.clone() {
            let conduct = self.conduct();
            self.world.conduct.insert(name, conduct);
        }
        txs.extend(self.world.reports());
        txs.extend(heartbeats(&self.world));
        let registrations: Vec<_> = self.registrations();
        let registering: Vec<_> = registrations.iter().map(|tx| tx.message().signer).collect();
        txs.extend(registrations);
        for (operator, tx) in self.operator_txs(&registering) {
            nonces_used.insert(operator, 1);
            txs.push(tx);
        }
        for _ in 0..30 {
            let Some((from, body)) = self.operation() else {
                continue;
            };
            if registering.contains(&crate::world::key(&from).public()) {
                continue;
            }
            let ahead = nonces_used.entry(from.clone()).or_default();
            let nonce = self.world.state.account(&address(&from)).nonce + *ahead;
            *ahead += 1;
            txs.push(self.world.wallet_at(&from, nonce, body));
        }
        self.apply(&txs);
    }

    fn operator_txs(
        &mut self,
        registering: &[palisade_protocol::keys::PublicKey],
    ) -> Vec<(String, Verified<Tx>)> {
        let names: BTreeMap<_, _> = VALIDATORS
            .iter()
            .map(|name| format!("{name}/operator"))
            .map(|name| (crate::world::key(&name).public(), name))
            .collect();
        let txs =
            self.rotations().into_iter().filter(|tx| !registering.contains(&tx.message().signer));
        txs.filter_map(|tx| Some((names.get(&tx.message().signer)?.clone(), tx))).collect()
    }

    fn apply(&mut self, txs: &[Verified<Tx>]) {
        let burned = self.world.state.pools().burned;
        // Selects as a proposer does, which drops the transactions that would fail.
        let refs: Vec<_> = txs.iter().collect();
        let header = self.world.header(txs);
        let chosen = palisade_ledger::select(
            &self.world.state,
            header.builder,
            header.time_ms,
            &refs,
            1 << 20,
        )
        .unwrap();
        let dropped: Vec<_> = chosen
            .dropped
            .iter()
            .filter(|(at, _)| txs[*at].message().fee > Amount::ZERO)
            .map(|(at, _)| *at)
            .collect();
        let mut block: Vec<Verified<Tx>> = chosen.taken.iter().map(|at| txs[*at].clone()).collect();
        // Adds back a few failing transactions that can pay their fee, as a proposer may.
        for at in dropped {
            let mut with = block.clone();
            with.push(txs[at].clone());
            if self.world.state.apply(&self.world.header(&with), &with).is_ok() {
                block = with;
            }
            if self.rng.below(4) != 0 {
                break;
            }
        }
        self.world.try_block(&block).unwrap();
        let last = self.world.last.as_ref().unwrap();
        self.model.replay(&last.moves);
        self.world.names =
            self.world.state.validators.iter().map(|(_, row)| row.moniker.clone()).collect();
        for (tx, outcome) in block.iter().zip(&last.outcomes) {
            if outcome.refused.is_none() {
                *self.successes.entry(tx.message().body.kind().name()).or_default() += 1;
            }
        }
        self.operations += txs.len() as u64;
        assert!(self.world.state.pools().burned >= burned, "I8: burned fell");
        for job in self.world.state.live_jobs() {
            if !self.jobs.contains(&job) {
                self.jobs.push(job);
            }
        }
    }

    /// Applies empty blocks until every job has ended.
    fn drain(&mut self) {
        for _ in 0..10_000 {
            if !self.world.state.has_work() {
                return;
            }
            self.apply(&[]);
        }
        panic!("jobs outlive every deadline");
    }

    fn check_end(&self) {
        self.model.assert_matches(&self.world);
        for job in &self.jobs {
            let head = self.world.state.jobs.get(job);
            let ended =
                head.is_none_or(|head| head.phase.is_end() && head.amounts.held == Amount::ZERO);
            assert!(ended, "job {job} has not ended");
        }
        crate::rotation::check_keys_are_unique(&self.world.state);
        let loaded =
            palisade_ledger::State::from_leaves(&self.world.genesis, self.world.state.leaves())
                .unwrap();
        assert_eq!(loaded.root(), self.world.state.root());
    }
}

/// The invariants hold after every block of four runs with 15,000 random transactions each.
#[test]
fn fuzz_invariants() {
    let mut successes: BTreeMap<&'static str, u64> = BTreeMap::new();
    let runs = std::thread::scope(|scope| {
        let handles =
            [1, 2, 3, 4].map(|seed| scope.spawn(move || FuzzedChain::run_to_end(seed, 15_000)));
        handles.map(|handle| handle.join().unwrap())
    });
    for (kind, count) in runs.into_iter().flatten() {
        *successes.entry(kind).or_default() += count;
    }
    println!("{successes:?}");
    for kind in [
        "transfer",
        "register_validator",
        "bond",
        "unbond",
        "activate",
        "register_model",
        "remove_model",
        "submit_job",
        "report",
        "submit_evidence",
        "rotate_key",
    ] {
        assert!(successes.get(kind).is_some_and(|count| *count > 5), "{kind}: {successes:?}");
    }
}

/// A job ends for every combination of conducts of four validators, and each end occurs.
#[test]
fn every_job_terminates() {
    let short =
        Params { seat_slack_blocks: 3, file_wait_blocks: 1, reveal_blocks: 3, ..Params::local() };
    assert_every_job_terminates(LedgerWorld::with_params(short.clone()));
    assert_every_job_terminates(LedgerWorld::with_params(short).closed());
}

fn assert_every_job_terminates(mut world: LedgerWorld) {
    let conducts = [
        SeatBehaviour::Honest,
        SeatBehaviour::Wrong(50),
        SeatBehaviour::Silent,
        SeatBehaviour::CopySeal,
        SeatBehaviour::Decline(DeclineReason::InputMissing),
    ];
    let spec = palisade_protocol::job::JobSpec { fuel_limit: Fuel(1_000_000), ..world.spec("m") };
    let job = world.submit(spec);
    let names = world.names.clone();
    let mut ends: BTreeMap<String, u32> = BTreeMap::new();
    for combination in 0..conducts.len().pow(4) {
        let mut trial = world.fork();
        let mut rest = combination;
        for name in &names {
            trial.conduct.insert(name.clone(), conducts[rest % conducts.len()]);
            rest /= conducts.len();
        }
        let phase: JobPhase = trial.run(job);
        *ends.entry(format!("{phase:?}")).or_default() += 1;
        let height_max = world.height().plus(32);
        assert!(trial.height() <= height_max, "{:?}", trial.conduct);
        assert_eq!(trial.head(job).amounts.held, Amount::ZERO);
    }
    for end in ["Settled", "Failed(NotAttested)", "Failed(InputMissing)"] {
        assert!(ends.contains_key(end), "{end} was never reached: {ends:?}");
    }
}
