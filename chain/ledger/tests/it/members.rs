//! Members: each rule is tested by an attempt to get around it.

use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_ledger::members::Member;
use palisade_ledger::staking::ExitReason;
use palisade_ledger::{State, TxError};
use palisade_protocol::digest::Digest;
use palisade_protocol::genesis::GenesisMember;
use palisade_protocol::governance::ProposalState::{
    Executed, Failed, Scheduled, Superseded, Vetoed, Voting,
};
use palisade_protocol::governance::{Action, ActionFailure};
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::WALLETS_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::tx::{
    AcceptWallet, AddWallet, LISTING_FEE, ListModel, Propose, RemoveWallet, TxBody, Vote,
};
use palisade_protocol::units::Amount;

use crate::evidence::double_vote;
use crate::governance::set;
use crate::jobs::drain_three;
use crate::registry::{COMMON_MODEL, model};
use crate::seats::SeatBehaviour;
use crate::staking::{activate, bond, registration, unbond};
use crate::successor::successor;
use crate::world::{LedgerWorld, address};

/// The account of `bank.example`, a member that does not validate.
pub(crate) const BANK: &str = "client-0";

pub(crate) fn name(short: &str) -> MemberName {
    format!("{short}.example").parse().unwrap()
}

pub(crate) fn admit(short: &str, account: &str) -> Action {
    admit_with(short, account, Amount::ZERO)
}

pub(crate) fn admit_with(short: &str, account: &str, grant: Amount) -> Action {
    Action::Admit { name: name(short), account: address(account), may_validate: true, grant }
}

pub(crate) fn expel(short: &str) -> Action {
    Action::Expel { name: name(short) }
}

pub(crate) fn add_wallet(wallet: &str) -> TxBody {
    TxBody::AddWallet(AddWallet { wallet: address(wallet) })
}

pub(crate) fn accept(member: &str) -> TxBody {
    TxBody::AcceptWallet(AcceptWallet { member: name(member) })
}

pub(crate) fn remove_wallet(wallet: &str) -> TxBody {
    TxBody::RemoveWallet(RemoveWallet { wallet: address(wallet) })
}

pub(crate) fn list(listing: &str) -> TxBody {
    list_model(listing, COMMON_MODEL)
}

pub(crate) fn list_model(listing: &str, model: ManifestRef) -> TxBody {
    TxBody::ListModel(ListModel { name: listing.parse().unwrap(), model: model.model_root() })
}

impl LedgerWorld {
    /// Makes each validator a member, such as `alice.example`, and adds `bank.example`.
    pub(crate) fn named(self) -> Self {
        self.founded(|genesis| {
            let member = |short: &str, account, may_validate| GenesisMember {
                name: name(short),
                account,
                may_validate,
                wallets: Vec::new(),
            };
            let founders =
                genesis.validators.iter().map(|it| member(&it.moniker, it.operator, true));
            genesis.members = founders.chain([member("bank", address(BANK), false)]).collect();
        })
    }

    /// As [`Self::named`], on a chain to which only members have access.
    pub(crate) fn closed(self) -> Self {
        self.founded(|genesis| genesis.params.access = Access::Members).named()
    }

    pub(crate) fn member(&self, short: &str) -> &Member {
        self.state.members.get(&name(short)).unwrap()
    }

    pub(crate) fn error_code(&mut self, account: &str, body: TxBody) -> &'static str {
        self.refused(self.wallet(account, body)).code()
    }

    fn job_error(&mut self, account: &str, spec: JobSpec) -> &'static str {
        self.refused(self.job_of(account, spec).1).code()
    }

    pub(crate) fn add_bank_wallet(&mut self, wallet: &str) {
        self.block(&[self.wallet(BANK, add_wallet(wallet)), self.wallet(wallet, accept("bank"))]);
    }

    fn listed_spec(&self, listing: &str) -> JobSpec {
        JobSpec { listing: Some(listing.parse().unwrap()), ..self.spec("m") }
    }

    /// Funds the account `short/operator`, and has the `voters` admit it.
    pub(crate) fn admit(&mut self, short: &str, voters: &[&str]) {
        let account = format!("{short}/operator");
        self.block(&[self.transfer("rich", &account, Amount::pal(500))]);
        let proposal = self.propose(voters[0], admit(short, &account));
        assert_eq!(self.vote(voters, proposal, true), Executed);
    }

    pub(crate) fn register(&mut self, short: &str) {
        self.block(&[registration(self, short, &format!("{short}/operator"), 100)]);
        self.names.push(short.to_owned());
    }

    /// Admits a member, and waits until its validator is in the set.
    fn join(&mut self, short: &str, voters: &[&str]) {
        self.admit(short, voters);
        self.register(short);
        self.upload(COMMON_MODEL);
        self.blocks(4);
        self.block(&[activate(self, short)]);
        self.blocks(2);
    }

    fn powers(&self) -> Vec<Amount> {
        self.state.active_validators().into_iter().map(|(_, power)| power).collect()
    }
}

pub(crate) const MAJORITY: &[&str] = &["alice", "bob", "carol"];

#[test]
fn nine_tenths_of_the_money_buy_no_vote_and_no_job() {
    let mut world = LedgerWorld::new().closed().founded(|genesis| {
        let rich = genesis.accounts.iter_mut().find(|it| it.address == address("rich")).unwrap();
        rich.balance = Amount::pal(1_000_000);
    });
    assert!(world.balance("rich") > world.state.pools().supply.share(9, 10));
    let proposal = world.propose("alice", expel("bank"));
    let attempts = [
        registration(&world, "new", "rich", 900_000),
        bond(&world, "rich", 900_000),
        world.push("rich", model("m", 1)),
        world.job_of("rich", world.spec("m")).1,
        world.wallet("rich", TxBody::Vote(Vote { proposal, yes: true })),
        world.wallet(
            "rich",
            TxBody::Propose(Propose { action: expel("bank"), text_hash: Digest::ZERO }),
        ),
        world.wallet("rich", accept("bank")),
        world.wallet("rich", list("bank.example/m")),
    ];
    assert_eq!(
        attempts.map(|tx| world.fork().refused(tx).code()),
        [
            "member.may_not_validate",
            "staking.not_operator",
            "member.required",
            "member.required",
            "gov.not_voter",
            "gov.not_voter",
            "member.no_offer",
            "listing.not_yours",
        ]
    );
    // A member that may not validate cannot either, and one that may gains nothing by a larger bond.
    assert_eq!(
        world.refused(registration(&world, "new", BANK, 100)).code(),
        "member.may_not_validate"
    );
    world.block(&[world.transfer("rich", "mallory/operator", Amount::pal(900_000))]);
    world.block(&[bond(&world, "mallory/operator", 900_000)]);
    assert_eq!(world.refused(activate(&world, "mallory")), TxError::AlreadyActive);
    assert_eq!(world.powers(), [world.state.params().self_bond_min; 4]);
    let second = registration(&world, "second", "mallory/operator", 100);
    assert_eq!(
        world.refused(second),
        TxError::AlreadyOperator { name: "mallory.example".to_owned() }
    );
}

#[test]
fn admission_needs_more_than_two_thirds_and_no_timelock() {
    let mut world = LedgerWorld::of_equals(6).closed();
    let proposal = world.propose("a", admit("new", "rich"));
    assert_eq!(world.vote(&["a", "b", "c", "d"], proposal, true), Voting);
    // Proposing the same is the fifth vote.
    assert_eq!(world.propose("e", admit("new", "rich")), proposal);
    assert_eq!(world.state_of(proposal), Executed);
    assert_eq!(world.state.name_of(&address("rich")), Some(&name("new")));
    for taken in [admit("new", "rich"), admit("other", "rich"), expel("other")] {
        assert_eq!(world.refused(world.proposal("a", taken)).code(), "gov.bad_action");
    }
}

#[test]
fn an_action_is_checked_again_when_it_is_executed() {
    let mut world = LedgerWorld::new().closed();
    let proposals = ["one", "two"].map(|short| world.propose("alice", admit(short, "rich")));
    assert_eq!(proposals.map(|proposal| world.vote(MAJORITY, proposal, true)), [Executed, Failed]);
    let failure = world.state.proposals.get(&proposals[1]).unwrap().failure;
    assert_eq!(failure, Some(ActionFailure::AlreadyMember));
}

#[test]
fn open_proposals_and_rights_to_validate_are_bounded() {
    let mut world =
        LedgerWorld::with_params(Params { validators_max: 5, ..Params::local() }).closed();
    let numbered = |n: u64| admit(&format!("m{n}"), &format!("account {n}"));
    let proposals: Vec<_> = (0..8).map(|n| world.propose("alice", numbered(n))).collect();
    assert_eq!(world.refused(world.proposal("alice", numbered(8))).code(), "gov.proposal_open");
    // They do not keep their proposer from responding to an incident.
    world.propose("alice", Action::SetPause { blocks: 1 });
    assert_eq!(world.vote(MAJORITY, proposals[0], true), Executed);
    assert_eq!(world.vote(MAJORITY, proposals[1], true), Failed);
    // Nor can the limit be lowered before the fifth has joined, which would push another out.
    let lower = world.proposal("bob", set("validators_max", 4));
    assert_eq!(world.refused(lower).code(), "gov.bad_action");
}

#[test]
fn a_founder_cannot_pass_an_old_proposal_alone() {
    for access in Access::ALL.iter().copied() {
        let world = LedgerWorld::with(Params::local(), &[("a", 100)]).named();
        let mut world = world.founded(|genesis| genesis.params.access = access);
        let kept = world.propose("a", admit("puppet", "backer"));
        world.join("b", &["a"]);
        assert_eq!(world.vote(&["a"], kept, true), Voting, "{access:?}");
        // The newcomer can vote on it, or no proposal would survive a change of the set.
        assert_eq!(world.vote(&["b"], kept, true), Executed, "{access:?}");
    }
}

#[test]
fn newcomers_can_veto_what_the_founder_has_scheduled() {
    let params = Params { timelock_blocks: 40, ..Params::local() };
    let mut world = LedgerWorld::with(params, &[("a", 100)]).closed();
    let proposal = world.propose("a", set("seat_base", 20_000));
    assert_eq!(world.vote(&["a"], proposal, true), Scheduled);
    world.join("b", &["a"]);
    world.join("c", &["a", "b"]);
    assert_eq!(world.vote(&["b", "c"], proposal, false), Vetoed);
}

#[test]
fn a_member_cannot_block_its_expulsion_with_an_old_proposal() {
    let mut world = LedgerWorld::new().closed();
    let own = world.propose("mallory", expel("mallory"));
    let other = world.propose("alice", expel("carol"));
    world.vote(&["carol"], own, true);
    assert_eq!(world.vote(&["alice", "bob", "mallory"], other, true), Executed);
    assert_eq!(world.refused(world.ballot("carol", own, true)), TxError::NotVoter);
    assert_eq!(world.vote(&["alice", "bob"], own, true), Voting, "carol's vote has left with her");
    world.join("dave", &["alice", "bob", "mallory"]);
    assert_eq!(world.vote(&["dave"], own, true), Executed);
}

#[test]
fn a_late_vote_does_not_undo_an_expulsion() {
    let mut world = LedgerWorld::new().closed();
    let new_key = world.propose("alice", admit("mallory", "rich"));
    let unrelated = world.propose("alice", admit("new", "backer"));
    world.vote(&["alice", "bob"], new_key, true);
    world.enact(expel("mallory"));
    assert_eq!([new_key, unrelated].map(|it| world.state_of(it)), [Superseded, Voting]);
    let late = world.ballot("carol", new_key, true);
    assert_eq!(world.refused(late), TxError::ProposalNotOpen { proposal: new_key });
    // Proposing it again inherits no vote.
    let again = world.propose("carol", admit("mallory", "rich"));
    assert_eq!(world.vote(&["carol"], again, true), Voting);
    assert_eq!(world.state.name_of(&address("rich")), None);
}

/// Both proposals lack one vote, and get it in the same block.
#[test]
fn an_expulsion_supersedes_what_passes_about_its_member_in_the_same_block() {
    let grant = Action::Grant { name: name("bank"), amount: Amount(1) };
    for other in [admit("bank", "rich"), grant] {
        for actions in [[expel("bank"), other.clone()], [other.clone(), expel("bank")]] {
            let mut world =
                LedgerWorld::new().closed().founded(|genesis| genesis.treasury = Amount(1));
            let proposals = actions.clone().map(|action| world.propose("alice", action));
            for proposal in proposals {
                world.vote(&["alice", "bob"], proposal, true);
            }
            let first = world.ballot("carol", proposals[0], true);
            world.block(&[first, world.ballot("mallory", proposals[1], true)]);
            let expected = actions.map(|it| if it == other { Superseded } else { Executed });
            assert_eq!(proposals.map(|proposal| world.state_of(proposal)), expected);
            assert!(!world.state.members.contains(&name("bank")));
            assert_eq!(world.state.pools().treasury, Amount(1));
        }
    }
}

#[test]
fn only_an_executed_proposal_supersedes_others() {
    let mut world = LedgerWorld::new().closed();
    let [taken, other_key, third_key] =
        ["rich", "backer", "client-1"].map(|key| world.propose("alice", admit("new", key)));
    world.enact(admit("first", "rich"));
    assert_eq!(world.vote(MAJORITY, taken, true), Failed);
    assert_eq!(world.vote(MAJORITY, other_key, true), Executed);
    assert_eq!(world.state_of(third_key), Superseded);
}

#[test]
fn nobody_keeps_a_right_to_validate_in_reserve() {
    let mut world = LedgerWorld::new().closed();
    world.admit("unused", MAJORITY);
    world.admit("registered", MAJORITY);
    world.register("registered");
    world.blocks(world.state.params().voting_blocks);
    for short in ["unused", "registered"] {
        let again = registration(&world, "again", &format!("{short}/operator"), 100);
        assert_eq!(world.refused(again).code(), "member.may_not_validate", "{short}");
    }
    assert_eq!(world.refused(activate(&world, "registered")), TxError::Exited);
    assert_eq!(world.unbonding("registered"), [Amount::pal(100)]);
    assert!(world.member("alice").may_validate);
    // It is still a member, and a new vote restores the right.
    world.enact(admit("unused", "unused/operator"));
    world.register("unused");
}

#[test]
fn an_exit_or_a_tombstone_ends_the_right_to_validate() {
    let mut world = LedgerWorld::new().closed();
    world.blocks(3);
    let account = "bob/operator";
    let job = world.submit_to(&["bob"]);
    let exit = unbond(&world, account, 1_000);
    let mut same_block = world.fork();
    same_block.block(std::slice::from_ref(&exit));
    let again = registration(&same_block, "again", account, 100);
    world.try_block(&[double_vote(&world, "mallory", world.height()), exit, again]).unwrap();
    let refused = world.last.as_ref().unwrap().outcomes[2].refused.clone();
    assert_eq!(refused, Some(TxError::NoRightToValidate { address: address(account) }));
    assert_eq!(world.seat(job, "bob").state, SeatState::Dropped);
    for account in [account, "mallory/operator"] {
        let again = registration(&world, "again", account, 100);
        assert_eq!(world.refused(again).code(), "member.may_not_validate");
    }
}

#[test]
fn a_liar_does_not_escape_its_slash_by_exiting() {
    let mut world = LedgerWorld::new().closed();
    world.tell(["mallory"], SeatBehaviour::Wrong(9));
    let job = world.submit_to(&["mallory"]);
    world.step();
    world.block(&[unbond(&world, "mallory/operator", 1_000)]);
    assert_eq!(world.run(job), JobPhase::Settled);
    assert_eq!(world.state.held_slashes_of(&world.validator("mallory")).count(), 1);
}

#[test]
fn the_last_validator_can_return() {
    let mut world = LedgerWorld::of_equals(1).closed();
    world.block(&[unbond(&world, "a/operator", 1_000)]);
    world.blocks(2 * world.state.params().voting_blocks);
    world.block(&[registration(&world, "again", "a/operator", 100)]);
}

#[test]
fn a_wallet_consents_once_and_can_leave() {
    let mut world = LedgerWorld::new().closed();
    world.block(&[world.wallet(BANK, add_wallet("rich"))]);
    assert_eq!(world.job_error("rich", world.spec("m")), "member.required");
    assert_eq!(world.error_code("rich", accept("alice")), "member.no_offer");
    world.block(&[world.wallet("alice/operator", add_wallet("rich"))]);
    world.block(&[world.wallet("rich", accept("bank"))]);
    assert_eq!(world.error_code("rich", accept("alice")), "member.address_taken");

    // A wallet has none of the account's powers, and no other member has power over it.
    world.add_bank_wallet("backer");
    assert_eq!(world.error_code("rich", add_wallet("client-1")), "member.not_account");
    assert_eq!(world.error_code("rich", remove_wallet("backer")), "member.not_account");
    assert_eq!(world.error_code("rich", list("bank.example/m")), "listing.not_yours");
    assert_eq!(world.error_code("bob/operator", remove_wallet("rich")), "member.unknown_wallet");
    assert_eq!(world.error_code(BANK, remove_wallet(BANK)), "member.unknown_wallet");

    // A job keeps the name that it had at its submission.
    let (job, submission) = world.job_of("rich", world.spec("m"));
    world.block(&[submission]);
    world.block(&[world.wallet("rich", remove_wallet("rich"))]);
    world.step_until(|world| world.phase(job) == JobPhase::Final);
    assert_eq!(world.only_statement().client_name, Some(name("bank")));
    assert_eq!(world.error_code("rich", accept("bank")), "member.no_offer");
    world.block(&[world.wallet(BANK, add_wallet("rich"))]);
    assert_eq!(world.job_error("rich", world.spec("m")), "member.required");

    for number in 2..WALLETS_MAX {
        world.block(&[world.wallet(BANK, add_wallet(&format!("wallet {number}")))]);
    }
    assert_eq!(world.error_code(BANK, add_wallet("client-1")), "member.too_many_wallets");
}

#[test]
fn a_new_operator_key_keeps_the_membership_and_cannot_take_another() {
    let mut world = LedgerWorld::new().closed();
    let into_bank = world.replacement("alice/operator", BANK);
    assert_eq!(world.refused(into_bank).code(), "member.address_taken");
    world.block(&[world.wallet("alice/operator", list("alice.example/old"))]);
    world.block(&[world.replacement("alice/operator", "rich")]);
    world.submit(world.listed_spec("alice.example/old"));
    assert_eq!(world.member("alice").account, address("rich"));
    assert_eq!(world.job_error("alice/operator", world.spec("m")), "member.required");
    world.block(&[world.wallet("rich", list("alice.example/m"))]);
}

#[test]
fn admitting_a_name_again_takes_everything_from_the_thief_but_the_money() {
    let mut world = LedgerWorld::new().closed();
    let stolen = "mallory/operator";
    world.block(&[world.wallet(stolen, list("mallory.example/m"))]);
    world.block(&[
        world.wallet(stolen, add_wallet("backer")),
        world.wallet("backer", accept("mallory")),
    ]);
    let proposal = world.propose("alice", admit("mallory", "client-1"));
    // The thief moves to another key while the vote is open.
    world.block(&[world.replacement(stolen, "rich")]);
    assert_eq!(world.vote(MAJORITY, proposal, true), Executed);
    for account in [stolen, "rich", "backer"] {
        assert_eq!(world.job_error(account, world.spec("m")), "member.required");
    }
    assert_eq!(world.row("mallory").exit, Some(ExitReason::Removed));
    world.block(&[registration(&world, "new", "client-1", 100)]);
    assert_eq!(world.row("new").member, Some(name("mallory")));

    // What the thief may have listed counts only if the member lists it too.
    let listing = "mallory.example/m";
    assert_eq!(world.job_error(BANK, world.listed_spec(listing)), "listing.suspended");
    world.block(&[world.wallet("client-1", list(listing))]);
    let confirmed_at = world.state.head().time_ms;
    let job = world.submit(world.listed_spec(listing));
    world.step_until(|world| world.phase(job) == JobPhase::Final);
    assert_eq!(world.only_statement().listing.unwrap().time_ms, confirmed_at);
    assert_eq!(world.error_code("client-1", list(listing)), "listing.taken");
}

#[test]
fn an_expelled_validator_is_never_called_again_and_can_still_be_slashed() {
    let mut world = LedgerWorld::new().closed();
    let proposal = world.propose("alice", expel("mallory"));
    let seated = world.submit_to(&["mallory"]);
    let unseated = world.submit_to(MAJORITY);
    assert_eq!(world.vote(MAJORITY, proposal, true), Executed);
    let expelled_at = world.height();
    assert_eq!(world.seat(seated, "mallory").state, SeatState::Dropped);
    assert!(world.is_member("mallory", expelled_at.next()), "it still votes in the next block");
    let started_meanwhile = world.submit(world.spec("m"));
    assert_eq!([seated, started_meanwhile].map(|job| world.phase(job)), [JobPhase::Running; 2]);

    // Even a job that has nobody else to call does not call it.
    let mut deserted = world.fork();
    deserted.tell(MAJORITY, SeatBehaviour::Silent);
    assert!(matches!(deserted.run(unseated), JobPhase::Failed(_)));
    assert!(!deserted.holders(unseated).contains(&"mallory".to_owned()));

    assert_eq!([seated, started_meanwhile].map(|job| world.run(job)), [JobPhase::Settled; 2]);
    assert!(!world.holders(started_meanwhile).contains(&"mallory".to_owned()));
    assert!(!world.is_member("mallory", world.height()));
    let balance = world.balance("mallory/operator");
    let mut honest = world.fork();
    honest.step_until(|world| world.unbonding("mallory").is_empty());
    assert_eq!(honest.balance("mallory/operator"), balance.saturating_add(Amount::pal(1_000)));
    world.block(&[double_vote(&world, "mallory", expelled_at)]);
    world.step_until(|world| world.unbonding("mallory").is_empty());
    assert!(world.balance("mallory/operator") < honest.balance("mallory/operator"));
}

#[test]
fn an_expelled_validator_does_not_regain_its_vote_by_signing_twice() {
    let mut world = LedgerWorld::new().named();
    let open = world.propose("bob", admit("new", "rich"));
    world.enact(expel("mallory"));
    let expelled_at = world.height();
    assert_eq!(world.refused(world.ballot("mallory", open, true)), TxError::NotVoter);
    world.block(&[double_vote(&world, "mallory", expelled_at)]);
    assert_eq!(world.state_name("mallory"), "tombstoned");
    assert_eq!(world.refused(world.ballot("mallory", open, true)), TxError::NotVoter);
}

#[test]
fn the_queued_jobs_of_an_expelled_member_are_refunded_in_full() {
    let mut world = LedgerWorld::new().closed();
    world.add_bank_wallet("rich");
    drain_three(&mut world);
    let spec = world.priced(JobSpec { priority_fee: Amount(500), ..world.spec("m") });
    let [own, other] = ["rich", "bob/operator"].map(|by| world.submit_many(by, &spec, 1)[0]);
    let balance = world.balance("rich");
    world.enact(expel("bank"));
    assert_eq!((world.phase(own), world.phase(other)), (JobPhase::Cancelled, JobPhase::Queued));
    assert_eq!(world.balance("rich"), balance.saturating_add(spec.max_price));
    assert_eq!(world.job_error("rich", spec), "member.required");
    world.block(&[world.transfer("rich", "backer", Amount(1))]);
}

#[test]
fn no_vote_leaves_the_chain_without_validators() {
    let mut world = LedgerWorld::of_equals(1).closed();
    let without_right = Action::Admit {
        name: name("a"),
        account: address("a/operator"),
        may_validate: false,
        grant: Amount::ZERO,
    };
    for action in [expel("a"), admit("a", "rich"), without_right] {
        assert_eq!(world.refused(world.proposal("a", action)).code(), "gov.bad_action");
    }
    let mut world = LedgerWorld::of_equals(2).closed();
    let proposals = ["a", "b"].map(|short| world.propose("a", expel(short)));
    world.vote(&["a"], proposals[0], true);
    world.vote(&["b"], proposals[1], true);
    world.block(&[world.ballot("b", proposals[0], true), world.ballot("a", proposals[1], true)]);
    assert_eq!(proposals.map(|proposal| world.state_of(proposal)), [Executed, Failed]);
    assert_eq!(world.powers().len(), 1);
}

#[test]
fn a_listing_is_bound_for_ever_and_the_statement_has_all_names() {
    let mut world = LedgerWorld::new().closed();
    let listing = "mallory.example/toxic-bert";
    assert_eq!(world.job_error(BANK, world.listed_spec(listing)), "listing.unknown");
    assert_eq!(world.error_code(BANK, list(listing)), "listing.not_yours");
    let balance = world.balance("mallory/operator");
    world.block(&[world.wallet("mallory/operator", list(listing))]);
    assert!(world.balance("mallory/operator") < balance.saturating_sub(LISTING_FEE));
    let listed_at = world.state.head().time_ms;

    let constant = model("constant", 1);
    let again = ListModel { name: listing.parse().unwrap(), model: constant.model_root() };
    assert_eq!(
        world.error_code("mallory/operator", TxBody::ListModel(again.clone())),
        "listing.taken"
    );
    let posing = JobSpec { model: constant, ..world.listed_spec(listing) };
    assert_eq!(world.job_error(BANK, posing), "listing.taken");

    let job = world.submit(world.listed_spec(listing));
    world.step_until(|world| world.phase(job) == JobPhase::Final);
    let statement = world.only_statement();
    let listed = statement.listing.unwrap();
    assert_eq!((listed.name.as_str(), listed.time_ms), (listing, listed_at));
    assert_eq!(statement.client_name, Some(name("bank")));
    let names: Vec<_> = statement.attesters.into_iter().map(|it| it.name.unwrap()).collect();
    assert_eq!(names, world.holders(job).iter().map(|short| name(short)).collect::<Vec<_>>());

    world.enact(expel("mallory"));
    assert_eq!(world.job_error(BANK, world.listed_spec(listing)), "listing.suspended");
    world.enact(admit("mallory", "rich"));
    assert_eq!(world.job_error(BANK, world.listed_spec(listing)), "listing.suspended");
    assert_eq!(world.error_code("rich", TxBody::ListModel(again)), "listing.taken");
}

#[test]
fn on_an_open_chain_a_moniker_is_no_name() {
    let mut world = LedgerWorld::new().named();
    world.block(&[registration(&world, "alice.example", "rich", 100)]);
    assert_eq!(world.row("alice.example").member, None);
    let job = world.submit_many("backer", &world.spec("m"), 1)[0];
    world.step_until(|world| world.phase(job) == JobPhase::Final);
    assert_eq!(world.only_statement().client_name, None);
    world.enact(admit("late", "rich"));
    assert_eq!(world.row("alice.example").member, Some(name("late")));
}

#[test]
fn snapshots_and_successors_keep_members_and_listings() {
    let mut world = LedgerWorld::new().closed();
    world.add_bank_wallet("rich");
    world.block(&[world.wallet("mallory/operator", list("mallory.example/m"))]);
    world.block(&[world.wallet(BANK, list("bank.example/m"))]);
    world.enact(expel("mallory"));
    world.enact(admit("mallory", "backer"));
    let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    assert_eq!(loaded.root(), world.state.root());
    let (genesis, next) = successor(&world, &["carol"]);
    assert_eq!(genesis.params.access, Access::Members);
    for state in [&loaded, &next] {
        assert_eq!(state.name_of(&address("rich")), Some(&name("bank")));
        assert_eq!(state.name_of(&address("mallory/operator")), None);
        let listings = state.listings.iter();
        let listings: Vec<_> =
            listings.map(|(name, row)| (name.as_str(), state.is_suspended(name, row))).collect();
        assert_eq!(listings, [("bank.example/m", false), ("mallory.example/m", true)]);
        assert_eq!(state.listings.first(), world.state.listings.first());
    }
    let rights =
        ["alice", "carol"].map(|short| next.members.get(&name(short)).unwrap().may_validate);
    assert_eq!(rights, [true, false]);
    assert!(next.validators.iter().all(|(_, row)| row.member == Some(name(&row.moniker))));
}

#[test]
fn a_member_pays_nothing_for_a_job_without_a_result() {
    use palisade_protocol::job::DeclineReason::{Crashed, InputMissing};
    for reason in [InputMissing, Crashed] {
        let worlds =
            [LedgerWorld::consortium(), LedgerWorld::new().closed(), LedgerWorld::new().current()];
        let is_free = worlds.map(|mut world| {
            world.tell(world.names.clone(), SeatBehaviour::Decline(reason));
            let job = world.submit(world.spec("m"));
            assert!(matches!(world.run(job), JobPhase::Failed(_)));
            world.head(job).cost() == Amount::ZERO
        });
        assert_eq!(is_free, [true, false, false], "{reason:?}");
    }
}
