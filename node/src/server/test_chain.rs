//! States of the ledger for the tests of the code that reads them. Organisations have numbers, from which
//! their names and keys follow.

use palisade_ledger::{BuilderKeys, State};
use palisade_protocol::block::Body;
use palisade_protocol::digest::{Address, ChainId, Digest, ValidatorId};
use palisade_protocol::genesis::{
    Genesis, GenesisAccount, GenesisDeposit, GenesisMember, GenesisModel, GenesisValidator,
};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{HostKeys, KeyKind, Registrant, Report, Tx, TxBody};
use palisade_protocol::units::{Amount, Height, Round, TimeMs};

/// The number of the member that may validate, and is no founder.
pub(super) const NEWCOMER: u8 = 9;

const CHAIN: ChainId = ChainId::ZERO;
const BOND: Amount = Amount::pal(1_000);
const VALID_UNTIL: Height = Height(99);
/// The first byte of each kind of key, to which the number is added.
const OPERATOR: u8 = 10;
const CONSENSUS: u8 = 20;
const SESSION: u8 = 30;

fn key(role: u8, number: u8) -> SecretKey {
    SecretKey::from_bytes(&[role + number; 32]).unwrap()
}

pub(super) fn account(number: u8) -> Address {
    key(OPERATOR, number).public().address()
}

pub(super) fn id(number: u8) -> ValidatorId {
    ValidatorId::derive(&CHAIN, &account(number), 0)
}

pub(super) fn name(number: u8) -> MemberName {
    format!("firm-{number}.example").parse().unwrap()
}

/// A model with a deposit of member 0.
pub(super) fn model(file_bytes: u64) -> GenesisModel {
    let deposit = GenesisDeposit {
        member: Some(name(0)),
        payer: account(0),
        amount: Amount(5),
        listed_ms: None,
    };
    GenesisModel {
        model: ManifestRef::new(file_bytes, Digest::ZERO),
        used_ms: TimeMs(1),
        deposits: vec![deposit],
    }
}

/// A genesis with this many founders of equal power, and the [`NEWCOMER`].
pub(super) fn genesis(access: Access, founders: u8) -> Genesis {
    let validator = |number| GenesisValidator {
        moniker: format!("firm-{number}"),
        operator: account(number),
        consensus_pk: key(CONSENSUS, number).public(),
        session_pk: key(SESSION, number).public(),
        peer_id: String::new(),
        self_bond: BOND,
        payout: None,
    };
    let member = |number| GenesisMember {
        name: name(number),
        account: account(number),
        may_validate: true,
        wallets: Vec::new(),
    };
    let funded = |number| GenesisAccount { address: account(number), balance: Amount::pal(2_000) };
    let numbers = || (0..founders).chain([NEWCOMER]);
    Genesis {
        chain_id: CHAIN,
        chain_name: "palisade-local-server".to_owned(),
        time_ms: TimeMs(1),
        params: Params { access, ..Params::local() },
        conformance: palisade_protocol::engine::CONFORMANCE_DIGEST,
        history: palisade_protocol::merkle::Frontier::new(),
        models: Vec::new(),
        members: numbers().map(member).collect(),
        listings: Vec::new(),
        protocol: 1,
        reward_pool: Amount::ZERO,
        treasury: Amount::ZERO,
        guardian: None,
        accounts: numbers().map(funded).collect(),
        validators: (0..founders).map(validator).collect(),
    }
}

/// Applies a block in which the account of this member sends `body`.
fn send(state: &State, number: u8, body: TxBody) -> State {
    let key = key(OPERATOR, number);
    let tx = Tx::of_account(key.public(), state.account(&account(number)).nonce, VALID_UNTIL, body);
    apply(state, &Body(vec![Signed::sign(tx, &key, &CHAIN).to_bytes()]))
}

/// Applies a block in which the [`NEWCOMER`] registers its validator.
pub(super) fn register_newcomer(state: &State) -> State {
    let registrant = Registrant { chain: CHAIN, operator: account(NEWCOMER), nonce: 0 };
    let keys = HostKeys { consensus: &key(CONSENSUS, NEWCOMER), session: &key(SESSION, NEWCOMER) };
    let peer_id = "16Uiu2HAmPLe7Mzm8TsYUubgCAW1aJoeFScxrLj8ppHFivPo97bUZ".to_owned();
    let body = registrant.register("newcomer".to_owned(), peer_id, BOND, keys);
    send(state, NEWCOMER, TxBody::RegisterValidator(body))
}

/// Applies a block in which the validator of each of these members sends `report`.
pub(super) fn report(state: &State, numbers: &[u8], report: &Report) -> State {
    let sign = |number: &u8| {
        let key = key(SESSION, *number);
        let body = TxBody::Report(Report { seen: state.height(), ..report.clone() });
        let of_account = Tx::of_account(key.public(), 0, VALID_UNTIL, body);
        let tx = Tx { key_kind: KeyKind::Session, fee: Amount::ZERO, ..of_account };
        Signed::sign(tx, &key, &CHAIN).to_bytes()
    };
    apply(state, &Body(numbers.iter().map(sign).collect()))
}

/// Applies a block in which the validators of these members report that they hold the models.
pub(super) fn hold(state: &State, numbers: &[u8], roots: &[Digest]) -> State {
    report(state, numbers, &Report { models_held: roots.to_vec(), ..Report::default() })
}

fn apply(state: &State, body: &Body) -> State {
    apply_at(state, body, TimeMs(1))
}

/// Applies a block whose builder's clock shows this time.
pub(super) fn apply_at(state: &State, body: &Body, clock: TimeMs) -> State {
    let roster = state.roster(state.height().next()).unwrap();
    let proposer = roster.proposer(Round::ZERO).unwrap().id;
    let session = key(SESSION, (0..NEWCOMER).find(|number| id(*number) == proposer).unwrap());
    let builder = BuilderKeys { id: proposer, session: &session };
    let verified = palisade_ledger::verify_body(state, body).unwrap();
    let header = state.header_for(body, &verified, (builder, Round::ZERO), clock);
    state.apply(&header, &verified).unwrap().state
}
