//! Goal: on a chain of members, a deposit counts only if its member has the file, a removed model leaves the
//! disks, a newcomer is ready for jobs before it gets voting power, and a disagreement names its sides.

use std::fs;
use std::path::PathBuf;

use palisade_actors::blob_fetch::may_read_models;
use palisade_actors::jobs::view::ChainView;
use palisade_actors::staking::workflow::{HostReport, OwnValidatorStatus};
use palisade_ledger::registry::DepositState;
use palisade_protocol::digest::{ValidatorId, sha256};
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::tx::{HostStatus, RemoveModel, Report, TxBody, UnavailableReason};
use palisade_protocol::units::{Amount, Height};
use palisade_storage::paths::BLOBS;

use crate::cluster::{InProcessCluster, genesis, members_genesis, operator, wallet};
use crate::joined::joiner_registration;
use crate::mempool::MempoolChain;
use crate::node::{JOINER, JOINER_SEED};
use crate::paid_job::{is_job_end, model, model_file, push_model, registration, submit};
use crate::wrong_result::FaultySeat;

const BOND: Amount = Amount::pal(1_000);

fn model_path(cluster: &InProcessCluster, index: usize) -> PathBuf {
    let models = cluster.home(index).join("data").join(BLOBS).join("models");
    models.join(sha256(&model_file()).to_string())
}

/// Registers the joiner, and commits the blocks of the activation delay.
fn register_joiner(chain: &mut MempoolChain) -> ValidatorId {
    let chain_id = chain.state().chain_id();
    chain.send(&operator(JOINER_SEED), joiner_registration(chain_id, BOND));
    for _ in 0..chain.state().params().activation_blocks {
        chain.commit();
    }
    ValidatorId::derive(&chain_id, &operator(JOINER_SEED).public().address(), 0)
}

/// Method: one validator of four is down, so the three others must all confirm. One of them has restarted,
/// one has a damaged copy, and one is drained.
#[test]
fn only_a_true_claim_is_confirmed_despite_a_restart_a_damaged_copy_and_a_drain() {
    let mut cluster = InProcessCluster::start_members(4);
    push_model(&cluster, 0);
    let model = model(&model_file());
    let [copier, honest] = [2, 3].map(wallet);
    cluster.submit(0, &copier, registration(model.reference(), 1));
    for index in 0..4 {
        cluster.wait(index, "the copier's deposit", |now| {
            now.state.deposit_of(copier.public().address(), model.root()).is_some()
        });
    }

    cluster.stop_node(3);
    cluster.node(2).set_host_problem(UnavailableReason::Drained, true);
    cluster.stop_node(1);
    let mut damaged = model_file();
    damaged[7] ^= 1;
    fs::write(model_path(&cluster, 1), damaged).unwrap();
    cluster.start_node(1);
    cluster.submit(0, &honest, registration(model.reference(), 3));
    let confirmed = cluster.wait(0, "the honest deposit", |now| {
        now.state.check_right_to_run(honest.public().address(), model.root()).is_ok()
    });

    let copied =
        &confirmed.state.deposit_of(copier.public().address(), model.root()).unwrap().state;
    assert!(
        matches!(copied, DepositState::Unconfirmed { confirmed_by, .. } if confirmed_by.is_empty()),
        "{copied:?}"
    );
    assert_eq!(fs::read(model_path(&cluster, 1)).unwrap(), model_file());
}

#[test]
fn a_removed_model_leaves_the_disk_of_each_validator_even_if_that_was_down() {
    let mut cluster = InProcessCluster::start_members(4);
    push_model(&cluster, 0);
    assert!((0..4).all(|index| model_path(&cluster, index).exists()));
    cluster.stop_node(3);
    let model = model(&model_file()).root();
    cluster.submit(0, &wallet(1), TxBody::RemoveModel(RemoveModel { model }));
    cluster.wait(0, "the drop", |now| !now.state.models.contains(&model));
    cluster.start_node(3);
    for index in 0..4 {
        cluster.wait(index, "the deletion", |_| !model_path(&cluster, index).exists());
    }
}

/// Method: the third validator joins, after which a job needs all three.
#[test]
fn a_newcomer_fetches_the_models_before_its_activation_and_serves_the_next_job() {
    let mut cluster = InProcessCluster::start_members(2);
    push_model(&cluster, 0);
    cluster.memory_bytes = 1 << 30;
    cluster.start_node(JOINER);
    let chain = cluster.genesis.chain_id;
    cluster.submit(0, &operator(JOINER_SEED), joiner_registration(chain, BOND));
    let joiner = ValidatorId::derive(&chain, &operator(JOINER_SEED).public().address(), 0);
    let joined = cluster.wait(0, "the new set", |now| now.state.is_member(&joiner));
    assert!(joined.state.is_ready(&model(&model_file()).root()));
    assert!(!joined.state.has_memory_for(&joiner, u64::MAX));
    submit(&cluster);
    let (_, end) = cluster.wait_event(0, "the end of the job", is_job_end);
    let Event::Settled { job, .. } = end else { panic!("{end:?}") };
    assert_eq!(cluster.node(0).snapshot().state.jobs.get(&job).unwrap().attesters().count(), 3);
}

#[test]
fn a_newcomer_sends_no_heartbeat_until_the_chain_shows_its_host_and_its_models() {
    let mut chain = MempoolChain::of(members_genesis(1));
    let model = model(&model_file());
    chain.make_ready(model.reference());
    let joiner = register_joiner(&mut chain);
    assert!(may_read_models(chain.state(), &[joiner]));
    let model_bytes_max = 1 << 20;
    let host = HostReport { status: HostStatus::Available, model_bytes_max };
    let is_due = |chain: &MempoolChain, host| {
        OwnValidatorStatus::of(chain.state(), Some(joiner), host).awaits_heartbeat
    };
    let as_registered = HostReport { model_bytes_max: u64::MAX, ..host };
    assert!(!is_due(&chain, Some(as_registered)), "it lacks the model");

    let view = ChainView::of(chain.state(), joiner, |_| true)
        .with_memory(chain.state(), model_bytes_max)
        .with_hosts(chain.state(), 2);
    assert_eq!(view.availability, Some(Availability::Available));
    assert_eq!(view.hosts, Some(2));
    chain.commit_report(JOINER_SEED, Report { models_held: view.models.held, ..Report::default() });
    assert!(chain.state().awaits_heartbeat(&joiner));
    assert!(!is_due(&chain, Some(host)), "the chain lacks its memory");

    let memory = Report { model_bytes_max: view.models.bytes_max, ..Report::default() };
    chain.commit_report(JOINER_SEED, memory);
    assert!(is_due(&chain, Some(host)));
    let status = HostStatus::Unavailable(UnavailableReason::SandboxFailed);
    assert!(!is_due(&chain, Some(HostReport { status, ..host })), "its sandbox has just failed");
    assert!(!is_due(&chain, None), "the host is not checked yet");
    assert!(OwnValidatorStatus::of(chain.state(), Some(joiner), None).needs_ready_host);

    chain.commit_report(JOINER_SEED, Report { availability: Some(status), ..Report::default() });
    assert!(!is_due(&chain, Some(HostReport { status, ..host })), "it would stop all jobs");
    assert!(!is_due(&chain, Some(host)), "the chain does not know that it is mended");
}

#[test]
fn on_an_open_chain_a_newcomer_reports_nothing_before_its_heartbeat() {
    let mut chain = MempoolChain::of(genesis(1));
    chain.make_ready(model(&model_file()).reference());
    let joiner = register_joiner(&mut chain);
    let view = ChainView::of(chain.state(), joiner, |_| true).with_memory(chain.state(), 1);
    assert!(view.availability.is_none() && view.models.held.is_empty(), "{view:?}");
    assert!(OwnValidatorStatus::of(chain.state(), Some(joiner), None).awaits_heartbeat);
    assert!(!OwnValidatorStatus::of(chain.state(), Some(joiner), None).needs_ready_host);
}

/// Method: two of four attest the same wrong answer, so neither side has more than two thirds.
#[test]
fn a_disagreement_is_counted_with_the_names_of_both_sides() {
    let mut cluster = InProcessCluster::new(4).with_profile(FaultySeat);
    cluster.genesis = members_genesis(4);
    let cluster = cluster.start_all();
    for index in [2, 3] {
        cluster.node(index).set_byzantine_profile(Some(("faulty", Height(0)))).unwrap();
    }
    submit(&cluster);
    let counted = || -> Vec<String> {
        let metrics = cluster.nodes[0].as_ref().unwrap().registry.gather();
        let family = metrics.iter().find(|it| it.name() == "palisade_job_disagreements_total");
        let series = family.unwrap().get_metric().iter();
        let counted = series.filter(|it| it.get_counter().get_value() > 0.0);
        counted.map(|it| it.get_label()[0].value().to_owned()).collect()
    };
    cluster.wait(0, "the disagreement", |_| !counted().is_empty());
    assert_eq!(counted(), ["node-1.example, node-2.example vs node-3.example, node-4.example"]);
}
