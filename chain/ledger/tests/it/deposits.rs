//! Deposits: how long a model stays, who may run it, and who gets the money back.

use palisade_ledger::TxError;
use palisade_ledger::jobs::JobPhase;
use palisade_ledger::money::MoveReason;
use palisade_ledger::registry::{Deposit, DepositState, RegisteredModel};
use palisade_protocol::codec::{Canonical, encode};
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::{COUNTED_BYTES_MIN, VALIDATORS_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::{ModelPrice, Params};
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{RegisterModel, Report, Tx, TxBody};
use palisade_protocol::units::{Amount, TimeMs};

use crate::jobs::drain_three;
use crate::members::{BANK, MAJORITY, accept, add_wallet, admit, expel, list_model, remove_wallet};
use crate::registry::{GIB, model, true_claim};
use crate::successor::successor;
use crate::world::{LedgerWorld, address, transfer_to};

const SCORECARD: ManifestRef = ManifestRef::new(100, Digest([1; 32]));
const LISTING: &str = "bank.example/scorecard";
/// The account of a member that validates, and has never had the file of the scorecard.
const RIVAL: &str = "mallory/operator";
/// An account that tests make a wallet of the bank.
const WALLET: &str = "rich";
const MINUTE_MS: u64 = 60_000;

impl LedgerWorld {
    fn is_stored(&self, model: ManifestRef) -> bool {
        self.state.models.contains(&model.model_root())
    }

    /// The state of the deposit on the scorecard that this account or its member has.
    fn deposit_state(&self, account: &str) -> &'static str {
        let deposit = self.state.deposit_of(address(account), SCORECARD.model_root());
        match deposit.map(|row| &row.state) {
            None => "none",
            Some(DepositState::Unconfirmed { .. }) => "unconfirmed",
            Some(DepositState::Active { .. }) => "active",
            Some(DepositState::Removed { .. }) => "removed",
        }
    }

    fn scorecard_price(&self) -> ModelPrice {
        self.state.model_price(&SCORECARD).unwrap()
    }

    fn confirms(&self, name: &str, claim: FileClaim) -> Verified<Tx> {
        self.reporting(name, Report { claim_confirmed: Some(claim), ..Report::default() })
    }

    /// Pushes the scorecard with any proof, and returns the claim that validators are asked to check.
    fn push_with_proof(&mut self, payer: &str, proof: Digest) -> FileClaim {
        let body = RegisterModel { file_proof: proof, ..self.push_body(payer, SCORECARD) };
        self.block(&[self.wallet(payer, TxBody::RegisterModel(body))]);
        FileClaim { model: SCORECARD.model_root(), member: self.name_hash(payer).unwrap(), proof }
    }

    fn refusal_by_root(&self, client: &str) -> Option<&'static str> {
        self.refusal_of(client, self.spec_for(SCORECARD))
    }

    fn spec_by_listing(&self, listing: &str) -> JobSpec {
        JobSpec { listing: Some(listing.parse().unwrap()), ..self.spec_for(SCORECARD) }
    }

    fn refusal_by_listing(&self, listing: &str) -> Option<&'static str> {
        self.refusal_of(RIVAL, self.spec_by_listing(listing))
    }

    fn list_scorecard(&mut self, listing: &str) {
        self.block(&[self.wallet(BANK, list_model(listing, SCORECARD))]);
    }

    /// Asserts that the last block has returned one deposit, of this amount and to this account.
    fn assert_returned(&self, account: &str, amount: Amount) {
        let block = self.last.as_ref().unwrap();
        let returns = block.events.iter().filter_map(|event| match event {
            Event::DepositReturned { to, amount, .. } => Some((*to, *amount)),
            _ => None,
        });
        assert_eq!(returns.collect::<Vec<_>>(), [(address(account), amount)]);
        assert_eq!(self.moved(MoveReason::DepositReturn), amount.0);
    }
}

/// A members' chain on which this account of the bank has paid an active deposit on the scorecard, and the
/// amount of that deposit.
fn with_bank_deposit(payer: &str) -> (LedgerWorld, Amount) {
    let mut world = LedgerWorld::new().closed();
    world.add_bank_wallet(WALLET);
    let amount = world.scorecard_price().deposit;
    world.deposit(payer, SCORECARD);
    assert_eq!(world.deposit_state(BANK), "active");
    (world, amount)
}

/// A chain that drops an unlisted model after 20 blocks without a job.
fn with_short_idle_time() -> LedgerWorld {
    LedgerWorld::with_params(Params { model_idle_ms: TimeMs(10_000), ..Params::local() })
}

/// Lets this many new accounts make a deposit on the scorecard, and returns their names.
fn add_depositors(world: &mut LedgerWorld, count: u64) -> Vec<String> {
    let names: Vec<_> = (0..count).map(|number| format!("depositor {number}")).collect();
    let fund = |(nonce, name): (u64, &String)| {
        world.wallet_at("backer", nonce, transfer_to(name, Amount::pal(1)))
    };
    world.block(&(0..).zip(&names).map(fund).collect::<Vec<_>>());
    world.block(&names.iter().map(|name| world.push(name, SCORECARD)).collect::<Vec<_>>());
    world.upload(SCORECARD);
    names
}

#[test]
fn each_push_costs_its_fee_and_each_removal_returns_the_whole_deposit() {
    let mut world = LedgerWorld::new();
    let new = model("new", GIB);
    let price = world.state.params().model_price(COUNTED_BYTES_MIN, GIB, 4).unwrap();
    for _ in 0..2 {
        let push = world.push("rich", new);
        let left = world.balance("rich").0 - push.message().fee.0 - price.total().0;
        world.block(&[push]);
        assert_eq!(world.moved(MoveReason::ModelFee), price.fee.0);
        assert_eq!(world.balance("rich").0, left);
        assert_eq!(world.state.registry_bytes(), COUNTED_BYTES_MIN + GIB);
        assert_eq!(world.reloaded().registry_bytes(), COUNTED_BYTES_MIN + GIB);

        let removal = world.removal("rich", new);
        let left = left - removal.message().fee.0;
        world.block(&[removal]);
        assert_eq!(world.balance("rich").0, left + price.deposit.0);
        assert_eq!(world.state.registry_bytes(), COUNTED_BYTES_MIN);
        assert!(world.events.contains(&Event::ModelDropped { model: new.model_root() }));
    }
}

#[test]
fn a_second_push_of_the_same_owner_pays_nothing() {
    let (mut world, _) = with_bank_deposit(WALLET);
    for account in [WALLET, BANK] {
        let push = world.push(account, SCORECARD);
        let left = world.balance(account).saturating_sub(push.message().fee);
        world.block(&[push]);
        assert_eq!(world.balance(account), left);
        assert_eq!(world.deposit_state(account), "active");
    }
}

#[test]
fn a_model_is_stored_once_and_stays_until_its_last_deposit_ends() {
    let mut world = LedgerWorld::new();
    let price = world.scorecard_price();
    world.deposit("rich", SCORECARD);
    world.block(&[world.push("backer", SCORECARD)]);
    assert_eq!(world.moved(MoveReason::ModelFee), price.fee.0);
    assert_eq!(world.state.registry_bytes(), 2 * COUNTED_BYTES_MIN);
    let by_stranger = world.removal("client-1", SCORECARD);
    assert_eq!(world.refused(by_stranger).code(), "model.no_deposit");

    // The other deposit keeps the model for the open job.
    let job = world.submit(world.spec_for(SCORECARD));
    world.block(&[world.removal("rich", SCORECARD)]);
    world.assert_returned("rich", price.deposit);
    assert_eq!(world.refusal_by_root("rich"), None, "anybody may run the models of an open chain");
    world.run(job);
    world.block(&[world.removal("backer", SCORECARD)]);
    world.assert_returned("backer", price.deposit);
    assert!(!world.is_stored(SCORECARD));
}

#[test]
fn a_removed_model_outlasts_its_open_jobs_but_takes_no_new_ones() {
    let mut world = LedgerWorld::new();
    let deposit = world.scorecard_price().deposit;
    let spec = world.distribute(SCORECARD);
    let running = world.submit(spec.clone());
    drain_three(&mut world);
    let queued = world.submit(JobSpec { expiry: world.height().plus(20), ..spec });
    world.block(&[world.removal("rich", SCORECARD)]);
    assert_eq!(world.refusal_by_root("rich"), Some("model.not_registered"));
    assert_eq!(world.refused(world.removal("rich", SCORECARD)).code(), "model.no_deposit");
    assert_eq!(world.run(running), JobPhase::Settled);
    assert_eq!(world.deposit_state("rich"), "removed");
    world.state = world.reloaded();
    assert_eq!(world.run(queued), JobPhase::Expired);
    world.assert_returned("rich", deposit);
    assert!(!world.is_stored(SCORECARD));
}

#[test]
fn a_push_replaces_a_deposit_that_waits_for_its_return() {
    let mut world = LedgerWorld::new();
    let price = world.scorecard_price();
    let spec = world.distribute(SCORECARD);
    let job = world.submit(spec);
    world.block(&[world.removal("rich", SCORECARD)]);
    world.block(&[world.push("rich", SCORECARD)]);
    world.assert_returned("rich", price.deposit);
    assert_eq!(world.moved(MoveReason::Deposit), price.deposit.0);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert_eq!(world.refusal_by_root("rich"), None);
}

/// Otherwise each block would visit all of them, for as long as the job lasts.
#[test]
fn of_the_deposits_that_are_removed_together_only_one_waits_for_an_open_job() {
    let mut world = LedgerWorld::new();
    let names = add_depositors(&mut world, 20);
    let job = world.submit(world.spec_for(SCORECARD));
    world.block(&names.iter().map(|name| world.removal(name, SCORECARD)).collect::<Vec<_>>());
    assert_eq!(world.state.deposits_on(SCORECARD.model_root()).count(), 1);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert!(!world.is_stored(SCORECARD));
}

#[test]
fn an_account_can_remove_the_deposit_that_it_made_before_it_got_a_name() {
    let mut world = LedgerWorld::new().named();
    let deposit = world.scorecard_price().deposit;
    world.deposit(WALLET, SCORECARD);
    world.add_bank_wallet(WALLET);
    assert_eq!(world.refused(world.removal(BANK, SCORECARD)).code(), "model.no_deposit");
    world.block(&[world.removal(WALLET, SCORECARD)]);
    world.assert_returned(WALLET, deposit);
}

#[test]
fn an_account_removes_its_own_deposit_before_that_of_its_member() {
    let mut world = LedgerWorld::new().named();
    let deposit = world.scorecard_price().deposit;
    world.deposit(WALLET, SCORECARD);
    world.add_bank_wallet(WALLET);
    assert_eq!(world.error_code(BANK, list_model(LISTING, SCORECARD)), "model.no_deposit");
    world.block(&[world.push(BANK, SCORECARD)]);
    world.list_scorecard(LISTING);
    world.block(&[world.removal(WALLET, SCORECARD)]);
    world.assert_returned(WALLET, deposit);
    assert!(world.state.is_listed(&SCORECARD.model_root()));
    assert_eq!(world.refused(world.removal(WALLET, SCORECARD)), TxError::NotMemberAccount);
}

#[test]
fn a_listed_model_stays_although_it_is_not_ready_in_time() {
    let mut world = LedgerWorld { block_ms: MINUTE_MS, ..LedgerWorld::new().named() };
    world.block(&[world.push(BANK, SCORECARD)]);
    world.list_scorecard(LISTING);
    world.blocks(70);
    let root = SCORECARD.model_root();
    assert!(world.state.is_listed(&root) && !world.state.is_ready(&root));
    world.upload(SCORECARD);
    assert!(world.state.is_ready(&root));
    assert_eq!(world.state.models.get(&root).unwrap().ready_by, None);
}

#[test]
fn an_unlisted_model_is_dropped_after_the_idle_time_since_its_last_job() {
    let mut world = with_short_idle_time();
    let deposit = world.scorecard_price().deposit;
    let spec = world.distribute(SCORECARD);
    world.blocks(15);
    let mut with_open_job = world.fork();
    let job = world.submit(spec.clone());
    world.step_until(|world| !world.is_stored(SCORECARD));
    assert_eq!(world.height(), world.head(job).submitted.plus(20));
    world.assert_returned("rich", deposit);
    assert_eq!(world.refusal_by_root("rich"), Some("model.not_registered"));

    let job = with_open_job.submit(spec);
    with_open_job.blocks(30);
    assert!(with_open_job.is_stored(SCORECARD));
    assert_eq!(with_open_job.run(job), JobPhase::Settled);
    assert!(!with_open_job.is_stored(SCORECARD));
}

#[test]
fn a_listed_model_stays_without_jobs_until_its_listing_is_withdrawn() {
    let mut world = with_short_idle_time().closed();
    world.deposit(BANK, SCORECARD);
    world.deposit("alice/operator", SCORECARD);
    world.list_scorecard(LISTING);
    world.blocks(100);
    let root = SCORECARD.model_root();
    assert_eq!(world.state.idle_deadline(&root, world.state.models.get(&root).unwrap()), None);
    assert_eq!(world.refusal_by_listing(LISTING), None);
    world.block(&[world.removal(BANK, SCORECARD)]);
    assert!(!world.is_stored(SCORECARD), "the other deposit is on an idle model");
}

#[test]
fn a_model_that_is_not_ready_in_time_is_dropped_and_its_deposits_return() {
    let mut world = LedgerWorld { block_ms: MINUTE_MS, ..LedgerWorld::new() };
    let once_ready = world.distribute(model("once ready", 100)).model;
    world.block(&["alice", "bob"].map(|name| world.loses(name, once_ready)));
    let missing = model("missing", 120 << 20);
    let deposit = world.state.model_price(&missing).unwrap().deposit;
    // It has 62 minutes from its last deposit. Too few holders do not add to them.
    world.block(&[world.push("rich", missing)]);
    world.block(&[world.push("backer", missing)]);
    world.block(&["alice", "bob"].map(|name| world.holds(name, missing)));
    world.blocks(60);
    let mut in_time = world.fork();
    in_time.block(&[world.holds("carol", missing)]);
    assert_eq!(in_time.refusal_of_job(missing), None);

    let balances = ["rich", "backer"].map(|name| world.balance(name).saturating_add(deposit));
    world.blocks(1);
    assert_eq!(world.refusal_of_job(missing), Some("model.not_registered"));
    assert_eq!(world.refusal_of_job(once_ready), Some("model.not_ready"));
    assert_eq!(["rich", "backer"].map(|name| world.balance(name)), balances);
}

#[test]
fn a_block_returns_at_most_256_deposits_of_idle_models() {
    let mut world = with_short_idle_time();
    let deposit = world.scorecard_price().deposit;
    add_depositors(&mut world, 300);
    world.step_until(|world| world.moved(MoveReason::DepositReturn) > 0);
    assert_eq!(world.moved(MoveReason::DepositReturn), 256 * deposit.0);
    assert!(world.is_stored(SCORECARD));
    world.state = world.reloaded();
    world.blocks(1);
    assert_eq!(world.moved(MoveReason::DepositReturn), 44 * deposit.0);
    assert!(!world.is_stored(SCORECARD));
}

#[test]
fn a_members_deposit_counts_once_more_than_two_thirds_have_confirmed_it() {
    let mut world = LedgerWorld::of_equals(6).closed();
    world.block(&[world.push(BANK, SCORECARD)]);
    world.block(&world.names.iter().map(|it| world.holds(it, SCORECARD)).collect::<Vec<_>>());
    let claim = true_claim(world.name_hash(BANK).unwrap(), SCORECARD.model_root());
    for name in ["a", "b", "c", "d", "e"] {
        assert_eq!(world.refusal_by_root(BANK), Some("model.no_deposit"));
        assert_eq!(world.error_code(BANK, list_model(LISTING, SCORECARD)), "model.no_deposit");
        assert_eq!(world.claim_to_confirm(name), Some(claim));
        world.block(&[world.confirms(name, claim)]);
        assert_eq!(world.refused(world.confirms(name, claim)), TxError::StaleReport);
        world.state = world.reloaded();
    }
    assert_eq!(world.refusal_by_root(BANK), None);
    assert_eq!(world.claim_to_confirm("f"), None);
    assert_eq!(world.refusal_by_root("a/operator"), Some("model.no_deposit"));
}

/// The validators still have the file of a model that the bank has removed. The rival pushes it again with the
/// bank's public proof, and confirms that itself, as does a validator that checks nothing.
#[test]
fn knowing_a_root_and_copying_a_proof_gives_no_job() {
    let (world, deposit) = with_bank_deposit(BANK);
    let mut world = LedgerWorld { block_ms: MINUTE_MS, ..world };
    assert_eq!(world.refusal_by_root(RIVAL), Some("model.no_deposit"));
    world.block(&[world.removal(BANK, SCORECARD)]);

    let of_bank = true_claim(world.name_hash(BANK).unwrap(), SCORECARD.model_root());
    let copied = world.push_with_proof(RIVAL, of_bank.proof);
    let pushed = world.height();
    world.upload(SCORECARD);
    assert!(world.state.is_ready(&SCORECARD.model_root()));
    assert_eq!(world.refused(world.confirms("alice", of_bank)), TxError::StaleReport);
    world.block(&["mallory", "carol"].map(|name| world.confirms(name, copied)));
    while world.is_stored(SCORECARD) {
        assert_eq!(world.refusal_by_root(RIVAL), Some("model.no_deposit"));
        world.blocks(1);
    }
    // An hour, and a millisecond for the bytes of the file.
    assert_eq!(world.height(), pushed.plus(61));
    world.assert_returned(RIVAL, deposit);
}

/// The key of a former wallet of the bank has leaked to the rival, which makes it a wallet of its own.
#[test]
fn the_proof_of_a_wallet_is_false_once_that_belongs_to_another_member() {
    let (mut world, _) = with_bank_deposit(WALLET);
    let old_proof = world.push_body(WALLET, SCORECARD).file_proof;
    world.block(&[world.wallet(BANK, remove_wallet(WALLET))]);
    world.block(&[world.wallet(RIVAL, add_wallet(WALLET))]);
    world.block(&[world.wallet(WALLET, accept("mallory"))]);
    world.push_with_proof(WALLET, old_proof);
    assert_eq!(world.deposit_state(RIVAL), "unconfirmed");
    assert_eq!(world.claim_to_confirm("alice"), None);
    assert_eq!(world.refusal_by_root(RIVAL), Some("model.no_deposit"));
}

#[test]
fn confirmations_count_neither_for_another_member_nor_for_another_proof() {
    let mut world = LedgerWorld::new().closed();
    let of_bank = true_claim(world.name_hash(BANK).unwrap(), SCORECARD.model_root());
    world.push_with_proof(RIVAL, of_bank.proof);
    world.push_with_proof(BANK, of_bank.proof);
    let mut replaced = world.fork();
    world.upload(SCORECARD);
    assert_eq!([BANK, RIVAL].map(|it| world.deposit_state(it)), ["active", "unconfirmed"]);

    replaced.block(&["alice", "bob"].map(|name| replaced.confirms(name, of_bank)));
    replaced.block(&[replaced.removal(BANK, SCORECARD)]);
    let invented = replaced.push_with_proof(BANK, Digest::ZERO);
    assert_eq!(replaced.refused(replaced.confirms("carol", of_bank)), TxError::StaleReport);
    replaced.block(&[replaced.confirms("carol", invented)]);
    assert_eq!(replaced.deposit_state(BANK), "unconfirmed");
}

#[test]
fn only_the_confirmations_of_the_current_set_count() {
    let mut world = LedgerWorld::new().closed();
    world.admit("new", MAJORITY);
    world.register("new");
    world.block(&[world.push(BANK, SCORECARD)]);
    let claim = true_claim(world.name_hash(BANK).unwrap(), SCORECARD.model_root());
    world.block(&["alice", "mallory", "new"].map(|name| world.confirms(name, claim)));
    world.enact(expel("mallory"));
    world.blocks(2);
    for name in ["bob", "carol"] {
        assert_eq!(world.deposit_state(BANK), "unconfirmed");
        world.block(&[world.confirms(name, claim)]);
    }
    assert_eq!(world.deposit_state(BANK), "active");
}

#[test]
fn a_wallet_removes_its_members_deposit_unless_a_listing_rests_on_it() {
    let (mut world, deposit) = with_bank_deposit(BANK);
    assert_eq!(world.refusal_by_root(WALLET), None);
    let mut unlisted = world.fork();
    unlisted.block(&[unlisted.removal(WALLET, SCORECARD)]);
    unlisted.assert_returned(BANK, deposit);

    world.list_scorecard(LISTING);
    assert_eq!(world.refused(world.removal(WALLET, SCORECARD)), TxError::NotMemberAccount);
    assert_eq!(world.refused(world.removal(RIVAL, SCORECARD)).code(), "model.no_deposit");
    world.block(&[world.removal(BANK, SCORECARD)]);
    world.assert_returned(BANK, deposit);
}

#[test]
fn a_deposit_returns_to_its_wallet_unless_that_has_left_the_member() {
    let (mut world, deposit) = with_bank_deposit(WALLET);
    let mut stayed = world.fork();
    stayed.block(&[stayed.removal(BANK, SCORECARD)]);
    stayed.assert_returned(WALLET, deposit);

    world.block(&[world.wallet(BANK, remove_wallet(WALLET))]);
    world.add_bank_wallet("backer");
    assert_eq!(world.refusal_by_root("backer"), None);
    assert_eq!(world.refused(world.removal(WALLET, SCORECARD)).code(), "model.no_deposit");
    world.block(&[world.removal("backer", SCORECARD)]);
    world.assert_returned(BANK, deposit);
}

#[test]
fn a_deposit_follows_its_member_to_a_new_account() {
    let mut world = LedgerWorld::new().closed();
    let deposit = world.scorecard_price().deposit;
    world.deposit(RIVAL, SCORECARD);
    let mut by_vote = world.fork();
    by_vote.enact(admit("mallory", "backer"));
    world.block(&[world.replacement(RIVAL, "backer")]);
    for mut world in [world, by_vote] {
        assert_eq!(world.refusal_by_root("backer"), None);
        assert_eq!(world.refused(world.removal(RIVAL, SCORECARD)).code(), "model.no_deposit");
        world.block(&[world.removal("backer", SCORECARD)]);
        world.assert_returned("backer", deposit);
    }
}

#[test]
fn an_expulsion_ends_a_members_deposits_and_a_new_owner_of_the_name_inherits_none() {
    let (mut world, deposit) = with_bank_deposit(WALLET);
    world.list_scorecard(LISTING);
    let job = world.submit_many(RIVAL, &world.spec_by_listing(LISTING), 1)[0];
    world.enact(expel("bank"));
    assert_eq!(world.refusal_by_listing(LISTING), Some("listing.suspended"));
    world.enact(admit("bank", "backer"));
    assert_eq!(world.deposit_state("backer"), "removed");
    assert_eq!(world.error_code("backer", list_model(LISTING, SCORECARD)), "model.no_deposit");
    world.step_until(|world| world.phase(job) == JobPhase::Final);
    world.assert_returned(WALLET, deposit);
    assert!(!world.is_stored(SCORECARD));
}

#[test]
fn a_withdrawn_listing_returns_only_if_the_members_account_lists_it_again() {
    let (mut world, _) = with_bank_deposit(BANK);
    let second = "bank.example/second-name";
    world.list_scorecard(LISTING);
    world.list_scorecard(second);
    assert_eq!([LISTING, second].map(|it| world.refusal_by_listing(it)), [None; 2]);
    assert_eq!(world.refusal_by_root(RIVAL), Some("model.no_deposit"));

    // Another member's deposit keeps the model, but not the listings.
    world.deposit("alice/operator", SCORECARD);
    world.block(&[world.removal(BANK, SCORECARD)]);
    assert_eq!(world.refusal_by_listing(LISTING), Some("listing.withdrawn"));
    assert_eq!(world.error_code(BANK, list_model(LISTING, SCORECARD)), "model.no_deposit");
    assert_eq!(world.error_code(BANK, crate::members::list(LISTING)), "listing.taken");
    world.deposit(WALLET, SCORECARD);
    assert_eq!(world.refusal_by_root(WALLET), None);
    assert_eq!(world.refusal_by_listing(LISTING), Some("listing.withdrawn"));

    world.list_scorecard(LISTING);
    let expected = [None, Some("listing.withdrawn")];
    assert_eq!([LISTING, second].map(|it| world.refusal_by_listing(it)), expected);
    let (_, next) = successor(&world, &[]);
    let withdrawn = next.listings.iter().map(|(name, row)| next.is_withdrawn(name, row));
    assert_eq!(withdrawn.collect::<Vec<_>>(), [false, true]);
}

#[test]
fn a_successor_inherits_active_deposits_and_returns_the_others() {
    let (mut world, _) = with_bank_deposit(WALLET);
    world.list_scorecard(LISTING);
    let removed = model("removed", 100);
    world.deposit(BANK, removed);
    let removed_amount =
        world.state.deposit_of(address(BANK), removed.model_root()).unwrap().amount;
    world.submit_many(BANK, &world.spec_for(removed), 1);
    let escrow = world.state.jobs.first().unwrap().1.amounts.held;
    world.block(&[world.removal(BANK, removed)]);
    let unconfirmed_amount = world.scorecard_price().deposit;
    world.push_with_proof(RIVAL, Digest::ZERO);

    let (_, next) = successor(&world, &[]);
    let root = SCORECARD.model_root();
    let active = world.state.deposits_on(root).filter(|(_, row)| row.is_active());
    assert_eq!(next.deposits_on(root).collect::<Vec<_>>(), active.collect::<Vec<_>>());
    assert!(next.is_listed(&root));
    let used_ms = world.state.models.get(&root).unwrap().used_ms;
    assert_eq!(next.models.get(&root), Some(&RegisteredModel::new(SCORECARD, used_ms)));
    assert!(!next.models.contains(&removed.model_root()));
    let gain = |account| next.balance(&address(account)).saturating_sub(world.balance(account));
    assert_eq!(gain(BANK), removed_amount.saturating_add(escrow));
    assert_eq!(gain(RIVAL), unconfirmed_amount);
    let pools = world.state.pools();
    assert_eq!(next.pools().supply, pools.supply.saturating_sub(pools.burned));
}

/// A row that exceeds the limit of its type stops the chain.
#[test]
fn the_rows_have_room_for_the_largest_validator_set() {
    let all = vec![ValidatorId::ZERO; VALIDATORS_MAX];
    let now = TimeMs::ZERO;
    let new = RegisteredModel::new(SCORECARD, now);
    let row = RegisteredModel { ready_by: Some(now), holders: all.clone(), ..new };
    assert!(encode(&row).len() <= RegisteredModel::BYTES_MAX);
    let state = DepositState::Unconfirmed { proof: Digest::ZERO, until: now, confirmed_by: all };
    let row = Deposit { version: 1, payer: address(BANK), amount: Amount::MAX, state };
    assert!(encode(&row).len() <= Deposit::BYTES_MAX);
}
