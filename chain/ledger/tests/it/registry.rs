//! The registry of models: prices, holders and readiness. `deposits` tests how long a model stays.

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::registry::RegisteredModel;
use palisade_ledger::{State, TxError};
use palisade_protocol::codec::encode;
use palisade_protocol::deposit::{FileClaim, NameHash, file_proof};
use palisade_protocol::digest::{Address, Digest, sha256};
use palisade_protocol::genesis::{Genesis, GenesisDeposit, GenesisModel};
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::{COUNTED_BYTES_MIN, PARAM_MS_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{RegisterModel, RemoveModel, Report, Tx, TxBody};
use palisade_protocol::units::{Amount, TimeMs};

use crate::capacity::small;
use crate::seats::SeatBehaviour;
use crate::world::{LedgerWorld, address};

pub(crate) const GIB: u64 = 1 << 30;

/// The model of the tests that are not about models.
pub(crate) const COMMON_MODEL: ManifestRef = ManifestRef::new(1, Digest::ZERO);

pub(crate) fn model(name: &str, bytes: u64) -> ManifestRef {
    ManifestRef::new(bytes, sha256(name.as_bytes()))
}

/// The claim of a member that has the file of a model. The ledger never sees a file, so the root stands in
/// for it.
pub(crate) fn true_claim(member: NameHash, model: Digest) -> FileClaim {
    FileClaim { model, member, proof: file_proof(&member, model.as_ref()) }
}

/// The state of a genesis, in which all validators hold [`COMMON_MODEL`] and have it loaded. Each member has an
/// empty deposit on it, and so has an account whose key nobody knows. The rows are written directly, so that
/// tests start at height 0.
pub(crate) fn with_common_model(genesis: &Genesis) -> State {
    let root = COMMON_MODEL.model_root();
    let far_ahead = TimeMs(genesis.time_ms.0 + PARAM_MS_MAX);
    let members = genesis.members.iter().map(|it| (Some(it.name.clone()), it.account));
    let deposits = members.chain([(None, Address([0; 20]))]).map(|(member, payer)| {
        GenesisDeposit { member, payer, amount: Amount::ZERO, listed_ms: None }
    });
    let mut with_model = genesis.clone();
    let deposits = deposits.collect();
    with_model.models.push(GenesisModel { model: COMMON_MODEL, used_ms: far_ahead, deposits });
    let state = State::genesis(&with_model).unwrap();
    let holders = state.validators.iter().map(|(id, _)| *id).collect();
    let mut leaves: std::collections::BTreeMap<_, _> = state.leaves().collect();
    let row = RegisteredModel { holders, ..RegisteredModel::new(COMMON_MODEL, far_ahead) };
    leaves.insert([&[7, 0], root.as_ref()].concat(), encode(&row));
    for lane in Lane::ALL {
        let loaded = (1_u8, vec![(root, COUNTED_BYTES_MIN, far_ahead)]);
        leaves.insert(vec![7, 1, lane.code()], encode(&loaded));
    }
    State::from_leaves(genesis, leaves).unwrap()
}

impl LedgerWorld {
    /// The member to which this account belongs, as a claim names it.
    pub(crate) fn name_hash(&self, account: &str) -> Option<NameHash> {
        self.state.name_of(&address(account)).map(NameHash::of)
    }

    /// The registration of a model at any price, by an account that has its file.
    pub(crate) fn push_body(&self, payer: &str, model: ManifestRef) -> RegisterModel {
        let claim = self.name_hash(payer).map(|member| true_claim(member, model.model_root()));
        let file_proof = claim.map_or(Digest::ZERO, |claim| claim.proof);
        RegisterModel { model, file_proof, max_price: Amount::MAX }
    }

    pub(crate) fn push(&self, payer: &str, model: ManifestRef) -> Verified<Tx> {
        self.wallet(payer, TxBody::RegisterModel(self.push_body(payer, model)))
    }

    pub(crate) fn removal(&self, sender: &str, model: ManifestRef) -> Verified<Tx> {
        self.wallet(sender, TxBody::RemoveModel(RemoveModel { model: model.model_root() }))
    }

    /// Sends a validator's report about the last block.
    pub(crate) fn reporting(&self, name: &str, report: Report) -> Verified<Tx> {
        self.session(name, TxBody::Report(Report { seen: self.height(), ..report }))
    }

    pub(crate) fn holds(&self, name: &str, model: ManifestRef) -> Verified<Tx> {
        self.reporting(name, Report { models_held: vec![model.model_root()], ..Report::default() })
    }

    pub(crate) fn loses(&self, name: &str, model: ManifestRef) -> Verified<Tx> {
        self.reporting(name, Report { model_lost: Some(model.model_root()), ..Report::default() })
    }

    /// The first claim that an honest validator checks now and finds true.
    pub(crate) fn claim_to_confirm(&self, name: &str) -> Option<FileClaim> {
        let mut claims = self.state.claims_awaiting(self.validator(name));
        claims.find(|claim| *claim == true_claim(claim.member, claim.model))
    }

    /// Lets all validators get the file of a model, and check a claim to have it.
    pub(crate) fn upload(&mut self, model: ManifestRef) {
        let report = |name: &String| {
            let models_held = vec![model.model_root()];
            let claim_confirmed = self.claim_to_confirm(name);
            self.reporting(name, Report { models_held, claim_confirmed, ..Report::default() })
        };
        self.select_block(&self.names.iter().map(report).collect::<Vec<_>>());
    }

    /// A job with little work for this model.
    pub(crate) fn spec_for(&self, model: ManifestRef) -> JobSpec {
        self.priced(JobSpec { model, ..small(self) })
    }

    /// Gives an account an active deposit on a model that all validators then hold.
    pub(crate) fn deposit(&mut self, payer: &str, model: ManifestRef) {
        self.block(&[self.push(payer, model)]);
        self.upload(model);
    }

    /// Registers a model on an open chain, and returns a job with little work for it.
    pub(crate) fn distribute(&mut self, model: ManifestRef) -> JobSpec {
        self.deposit("rich", model);
        self.spec_for(model)
    }

    pub(crate) fn refusal_of(&self, client: &str, spec: JobSpec) -> Option<&'static str> {
        let (_, tx) = self.job_of(client, spec);
        self.state.admit(&tx).err().map(|error| error.code())
    }

    pub(crate) fn refusal_of_job(&self, model: ManifestRef) -> Option<&'static str> {
        self.refusal_of("client-0", self.spec_for(model))
    }
}

#[test]
fn jobs_need_a_model_that_more_than_half_of_the_power_holds() {
    let mut world = LedgerWorld::new();
    let new = model("new", 100);
    assert_eq!(world.refusal_of_job(new), Some("model.not_registered"));
    assert_eq!(world.refused(world.holds("alice", new)), TxError::StaleReport);
    world.block(&[world.push("rich", new)]);
    for name in ["alice", "bob", "carol"] {
        assert_eq!(world.refusal_of_job(new), Some("model.not_ready"));
        world.block(&[world.holds(name, new)]);
    }
    assert_eq!(world.refusal_of_job(new), None);
    for stale in [world.holds("alice", new), world.loses("mallory", new)] {
        assert_eq!(world.refused(stale), TxError::StaleReport);
    }
    world.block(&[world.loses("bob", new)]);
    assert_eq!(world.refusal_of_job(new), Some("model.not_ready"));
}

#[test]
fn a_false_length_blocks_nobody() {
    let mut world = LedgerWorld::new();
    world.block(&[world.push("client-1", model("new", 99))]);
    let spec = world.distribute(model("new", 100));
    let job = world.submit(spec);
    assert_eq!(world.run(job), JobPhase::Settled);
}

#[test]
fn bad_registrations_are_refused_and_pay_only_for_their_transaction() {
    let mut world = LedgerWorld::with_params(Params {
        registry_bytes_max: 2 * GIB,
        model_bytes_max: GIB,
        ..Params::local()
    });
    world.block(&[world.push("rich", model("squatter", GIB))]);
    let of_length = |bytes| world.push_body("client-0", model("m", bytes));
    let price = world.state.model_price(&model("m", 1)).unwrap().total();
    let exact = RegisterModel { max_price: price, ..of_length(1) };
    for (code, body) in [
        ("model.bad_length", of_length(0)),
        ("model.bad_length", of_length(GIB + 1)),
        ("model.registry_full", of_length(GIB - COUNTED_BYTES_MIN)),
        ("tx.insufficient_balance", of_length(GIB - COUNTED_BYTES_MIN - 1)),
        ("model.price_too_high", RegisterModel { max_price: Amount(price.0 - 1), ..of_length(1) }),
    ] {
        let tx = world.wallet("client-0", TxBody::RegisterModel(body));
        let expected = world.balance("client-0").saturating_sub(tx.message().fee);
        assert_eq!(world.refused(tx).code(), code);
        assert_eq!((world.balance("client-0"), world.state.models.len()), (expected, 2), "{code}");
    }
    world.block(&[world.wallet("client-0", TxBody::RegisterModel(exact))]);
}

#[test]
fn holders_are_called_first_and_others_get_time_for_the_download() {
    let mut world = LedgerWorld::new();
    let spec = world.distribute(model("new", 12_800 << 10));
    world.block(&[world.loses("carol", spec.model)]);
    world.tell(["bob", "mallory"], SeatBehaviour::Decline(DeclineReason::ModelMissing));
    for _ in 0..8 {
        let job = world.submit(spec.clone());
        assert_eq!((world.run(job), &*world.holders(job)[3]), (JobPhase::Settled, "carol"));
        let blocks = |name| world.seat(job, name).deadline.0 - world.seat(job, name).called.0;
        assert_eq!(blocks("carol"), blocks("alice") + 15);
    }
}

#[test]
fn only_members_of_the_set_count_as_holders() {
    let mut world = LedgerWorld::new();
    let spec = world.distribute(model("new", 100));
    world.block(&[world.loses("carol", spec.model)]);
    world.block(&[
        world.loses("bob", spec.model),
        world.unbond_own("mallory/operator", Amount::pal(1_000)),
    ]);
    world.blocks(2);
    assert_eq!(world.refusal_of_job(spec.model), Some("model.not_ready"));
    world.block(&[world.holds("bob", spec.model)]);
    assert_eq!(world.refused(world.holds("mallory", spec.model)), TxError::StaleReport);
    assert_eq!(world.state.models.get(&spec.model_root()).unwrap().holders.len(), 2);
    assert_eq!(world.refusal_of_job(spec.model), None);
}
