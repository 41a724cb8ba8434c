//! The registry of models: rent, holders, and the end of leases.

use palisade_ledger::jobs::Phase;
use palisade_ledger::registry::Lease;
use palisade_ledger::{State, TxError};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::{LEASE_BYTES_MIN, PARAM_MS_MAX};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{RegisterModel, Report, Tx, TxBody};
use palisade_protocol::units::{Amount, TimeMs};

use crate::capacity::small;
use crate::seats::Conduct;
use crate::world::World;

const DAY_MS: u64 = 86_400_000;
pub(crate) const GIB: u64 = 1 << 30;

/// The model of the tests that are not about models.
pub(crate) const COMMON_MODEL: ManifestRef = ManifestRef::new(1, Digest::ZERO);

pub(crate) fn model(name: &str, bytes: u64) -> ManifestRef {
    ManifestRef::new(bytes, sha256(name.as_bytes()))
}

/// The state of a genesis, in which all validators hold [`COMMON_MODEL`] and have it loaded. The rows are
/// written directly, so that tests start at height 0.
pub(crate) fn with_common_model(genesis: &Genesis) -> State {
    let (state, root) = (State::genesis(genesis).unwrap(), COMMON_MODEL.model_root());
    let until = TimeMs(genesis.time_ms.0 + PARAM_MS_MAX);
    let holders = state.validators.iter().map(|(id, _)| *id).collect();
    let mut leaves: std::collections::BTreeMap<_, _> = state.leaves().collect();
    let lease = Lease { holders, ..Lease::new(COMMON_MODEL, until) };
    leaves.insert([&[7, 0], root.as_ref()].concat(), encode(&lease));
    for lane in Lane::ALL {
        leaves
            .insert(vec![7, 1, lane.code()], encode(&(1_u8, vec![(root, LEASE_BYTES_MIN, until)])));
    }
    State::from_leaves(genesis, leaves).unwrap()
}

impl World {
    /// The registration of a model until `span_ms` after the next block, at any rent.
    pub(crate) fn lease_of(&self, model: ManifestRef, span_ms: u64) -> TxBody {
        let until = TimeMs(self.state.head().time_ms.0 + self.block_ms + span_ms);
        TxBody::RegisterModel(RegisterModel { model, until, max_rent: Amount::MAX })
    }

    /// Registers a model, and returns the rent in upal.
    fn rent(&mut self, payer: &str, model: ManifestRef, span_ms: u64) -> u64 {
        let tx = self.wallet(payer, self.lease_of(model, span_ms));
        let before = self.balance(payer).0 - tx.message().fee.0;
        self.block(&[tx]);
        before - self.balance(payer).0
    }

    pub(crate) fn holds(&self, name: &str, model: ManifestRef) -> Verified<Tx> {
        let models_held = vec![model.model_root()];
        self.session(
            name,
            TxBody::Report(Report { seen: self.height(), models_held, ..Report::default() }),
        )
    }

    pub(crate) fn loses(&self, name: &str, model: ManifestRef) -> Verified<Tx> {
        let model_lost = Some(model.model_root());
        self.session(
            name,
            TxBody::Report(Report { seen: self.height(), model_lost, ..Report::default() }),
        )
    }

    /// Registers a model that all validators then hold, and returns a job with little work for it.
    pub(crate) fn distribute(&mut self, model: ManifestRef) -> JobSpec {
        self.rent("rich", model, 0);
        self.block(&self.names.iter().map(|name| self.holds(name, model)).collect::<Vec<_>>());
        self.priced(JobSpec { model, ..small(self) })
    }

    pub(crate) fn refusal_of_job(&self, model: ManifestRef) -> Option<&'static str> {
        let (_, tx) = self.job_of("client-0", self.priced(JobSpec { model, ..small(self) }));
        self.state.admit(&tx).err().map(|error| error.code())
    }
}

#[test]
fn jobs_need_a_model_that_more_than_half_of_the_power_holds() {
    let (mut world, new) = (World::new(), model("new", 100));
    assert_eq!(world.refusal_of_job(new), Some("model.not_registered"));
    assert_eq!(world.refused(world.holds("alice", new)), TxError::StaleReport);
    world.rent("rich", new, 0);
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
fn a_registration_pays_only_for_the_time_that_it_adds() {
    let (mut world, new) = (World::new(), model("new", GIB));
    let day = world.state.params().rent(LEASE_BYTES_MIN, GIB, TimeMs(DAY_MS)).unwrap().0;
    let pool = world.state.pools().reward_pool.0;
    assert_eq!(world.rent("client-0", new, 1), day);
    // A millionth of the pool is paid out with a block.
    assert!((day - 2..=day + 2).contains(&(world.state.pools().reward_pool.0 - pool)));
    world.block(&[world.holds("alice", new)]);
    assert_eq!(world.rent("client-1", new, DAY_MS / 2), 0);
    assert_eq!(world.rent("client-1", new, 2 * DAY_MS - 3 * world.block_ms), day);
    assert_eq!(world.state.leases.get(&new.model_root()).unwrap().holders.len(), 1);
    let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    assert_eq!([world.state.registry_bytes(), loaded.registry_bytes()], [LEASE_BYTES_MIN + GIB; 2]);
}

#[test]
fn a_false_length_blocks_nobody() {
    let mut world = World::new();
    world.rent("client-1", model("new", 99), 0);
    let spec = world.distribute(model("new", 100));
    let job = world.submit(spec);
    assert_eq!(world.run(job), Phase::Settled);
}

#[test]
fn bad_registrations_are_refused_and_pay_no_rent() {
    let mut world = World::with_params(Params {
        registry_bytes_max: 2 * GIB,
        model_bytes_max: GIB,
        ..Params::local()
    });
    world.rent("rich", model("squatter", GIB), 0);
    let cheap = RegisterModel { model: model("m", 1), until: TimeMs(0), max_rent: Amount(16_000) };
    for (code, body) in [
        ("model.lease_too_long", world.lease_of(model("m", 1), 31 * DAY_MS)),
        ("model.bad_length", world.lease_of(model("m", 0), 0)),
        ("model.bad_length", world.lease_of(model("m", GIB + 1), 0)),
        ("model.registry_full", world.lease_of(model("m", GIB - LEASE_BYTES_MIN), 0)),
        ("tx.insufficient_balance", world.lease_of(model("m", GIB - LEASE_BYTES_MIN - 1), 0)),
        ("model.rent_too_high", TxBody::RegisterModel(cheap)),
    ] {
        let tx = world.wallet("client-0", body);
        let expected = world.balance("client-0").saturating_sub(tx.message().fee);
        assert_eq!(world.state.admit(&tx).unwrap_err().code(), code);
        world.try_block(&[tx]).unwrap();
        assert_eq!((world.balance("client-0"), world.state.leases.len()), (expected, 2), "{code}");
    }
}

#[test]
fn a_lease_outlasts_its_open_jobs_but_takes_no_new_ones() {
    let mut world = World::with_params(Params { lease_ms_min: TimeMs(3_000), ..Params::local() });
    let spec = world.distribute(model("new", 100));
    let job = world.submit(spec.clone());
    world.blocks(10);
    assert_eq!(world.refusal_of_job(spec.model), Some("model.not_registered"));
    assert!(world.state.leases.contains(&spec.model_root()));
    assert_eq!(world.run(job), Phase::Settled);
    assert_eq!((world.state.leases.len(), world.state.registry_bytes()), (1, LEASE_BYTES_MIN));
}

#[test]
fn holders_are_called_first_and_others_get_time_for_the_download() {
    let mut world = World::new();
    let spec = world.distribute(model("new", 12_800 << 10));
    world.block(&[world.loses("carol", spec.model)]);
    world.tell(["bob", "mallory"], Conduct::Decline(DeclineReason::ModelMissing));
    for _ in 0..8 {
        let job = world.submit(spec.clone());
        assert_eq!((world.run(job), &*world.holders(job)[3]), (Phase::Settled, "carol"));
        let blocks = |name| world.seat(job, name).deadline.0 - world.seat(job, name).called.0;
        assert_eq!(blocks("carol"), blocks("alice") + 15);
    }
}

#[test]
fn only_members_of_the_set_count_as_holders() {
    let mut world = World::new();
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
    assert_eq!(world.state.leases.get(&spec.model_root()).unwrap().holders.len(), 2);
    assert_eq!(world.refusal_of_job(spec.model), None);
}

#[test]
fn a_lease_that_has_never_been_ready_is_dropped_without_a_refund() {
    let mut world = World { block_ms: 60_000, ..World::new() };
    let once_ready = world.distribute(model("once ready", 100)).model;
    world.block(&["alice", "bob"].map(|name| world.loses(name, once_ready)));
    let missing = model("missing", 120 << 20);
    world.rent("rich", missing, 0);
    // It has 62 minutes. Neither a renewal nor too few holders add to them.
    world.rent("rich", missing, 3 * DAY_MS);
    world.block(&["alice", "bob"].map(|name| world.holds(name, missing)));
    world.blocks(59);
    let (mut in_time, balance) = (world.fork(), world.balance("rich"));
    in_time.block(&[world.holds("carol", missing)]);
    assert_eq!(in_time.refusal_of_job(missing), None);
    world.blocks(1);
    assert_eq!(world.refusal_of_job(missing), Some("model.not_registered"));
    assert_eq!(world.refusal_of_job(once_ready), Some("model.not_ready"));
    assert_eq!(
        (world.balance("rich"), world.state.registry_bytes()),
        (balance, 2 * LEASE_BYTES_MIN)
    );
}
