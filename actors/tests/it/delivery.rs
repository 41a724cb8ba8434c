//! Goal: inputs reach the seats and nobody else, and are deleted afterwards; outputs reach their
//! client through any node, and nobody else.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use palisade_actors::blob_fetch::SmallInputError;
use palisade_actors::byzantine::ByzantineProfile;
use palisade_actors::mempool::AdmissionResult;
use palisade_actors::network::output_channel::{
    OutputAnswer, OutputChannel, OutputHolders, OutputQuestion,
};
use palisade_actors::node::{OutputError, SubmitJobError};
use palisade_clock::wall;
use palisade_ledger::jobs::{JobHead, JobPhase, SeatState};
use palisade_net::{
    BlobRequest, EventQueues, FetchFailure, InputMessage, InputPush, InputWant, JsonPeerStore,
    NetHandle, NodeInterface, OutputRequest, PeerProof, Role,
};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::events::{Availability, Event, FailCode};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::{JobParams, JobSpec, input_proof};
use palisade_protocol::job_files::root_of_output;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::manifest::InputManifest;
use palisade_protocol::output_grant::{GrantError, OutputGrant};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{SubmitJob, Tx, TxBody, UnavailableReason};
use palisade_protocol::units::{Amount, Fuel, TimeMs};
use palisade_storage::blobs::BlobClass;

use crate::cluster::{InProcessCluster, TIMEOUT, members_genesis, wallet};
use crate::fake::LONG_OUTPUT_BYTE;
use crate::node::{JOINER, OBSERVER, key, node_key};
use crate::paid_job::{model, model_file, push_model, upload};

/// A signed job with its input.
#[derive(Clone)]
struct SignedJob {
    id: JobId,
    tx: Signed<Tx>,
    manifest: InputManifest,
    bundle: Vec<u8>,
}

impl SignedJob {
    /// The first job of wallet `client`.
    fn new(cluster: &InProcessCluster, client: u8, tensor: &[u8]) -> Self {
        let bundle = [&[client; 32][..], tensor].concat();
        let proof = input_proof(&wallet(client).public().address(), &bundle);
        Self::signed(cluster, &wallet(client), 0, bundle, proof)
    }

    fn signed(
        cluster: &InProcessCluster,
        key: &SecretKey,
        nonce: u64,
        bundle: Vec<u8>,
        proof: Digest,
    ) -> Self {
        let chain = cluster.genesis.chain_id;
        let height = cluster.node(0).snapshot().height;
        let manifest = InputManifest::of(&bundle);
        let spec = JobSpec {
            model: model(&model_file()).reference(),
            engine: ENGINE_ONNX,
            input: manifest.reference(),
            input_proof: proof,
            params: JobParams::default(),
            fuel_limit: Fuel(2_000_000),
            max_price: Amount::pal(2),
            priority_fee: Amount::ZERO,
            // On a busy machine, a queued job must outlast the restart of a node.
            expiry: height.plus(5_000),
            listing: None,
        };
        let id = spec.job_id(&chain, &key.public().address(), nonce);
        let body = TxBody::SubmitJob(SubmitJob { spec });
        let expiry = height.plus(100);
        let tx = Tx { fee: Amount(100_000), ..Tx::of_account(key.public(), nonce, expiry, body) };
        Self { id, tx: Signed::sign(tx, key, &chain), manifest, bundle }
    }

    fn post(
        &self,
        cluster: &InProcessCluster,
        index: usize,
    ) -> Result<AdmissionResult, SubmitJobError> {
        let tx = self.tx.clone();
        let manifest = encode(&self.manifest);
        cluster.runtime.block_on(cluster.node(index).submit_job(tx, manifest, self.bundle.clone()))
    }

    /// Submits only the transaction.
    fn submit(&self, cluster: &InProcessCluster, index: usize) {
        let result = cluster.runtime.block_on(cluster.node(index).submit(self.tx.clone()));
        assert!(matches!(result, Ok(AdmissionResult::Admitted(_))), "{result:?}");
    }

    fn wait(
        &self,
        cluster: &InProcessCluster,
        index: usize,
        phase: impl Fn(JobPhase) -> bool,
    ) -> JobHead {
        let snapshot = cluster.wait(index, "the phase of the job", |snapshot| {
            snapshot.state.jobs.get(&self.id).is_some_and(|head| phase(head.phase))
        });
        snapshot.state.jobs.get(&self.id).unwrap().clone()
    }

    /// Waits for the result, and asserts that no seat has failed.
    fn wait_final(&self, cluster: &InProcessCluster, index: usize) -> JobHead {
        let head = self.wait(cluster, index, JobPhase::is_decided);
        let has_attested = |state| matches!(state, SeatState::Attested(_));
        assert!(
            head.answer.is_some() && head.seats.iter().all(|seat| has_attested(seat.state)),
            "{head:?}"
        );
        head
    }

    /// Waits until the job is settled, and returns how many blocks that took.
    fn blocks_to_settle(&self, cluster: &InProcessCluster) -> u64 {
        let is_settled =
            |event: &Event| matches!(event, Event::Settled { job, .. } if *job == self.id);
        let (settled, _) = cluster.wait_event(0, "the settlement", is_settled);
        settled.0 - self.wait_final(cluster, 0).submitted.0
    }

    fn push(&self, cluster: &InProcessCluster, to: usize) -> InputPush {
        InputPush {
            job: self.id,
            validator: cluster.validator(to),
            tx: self.tx.to_bytes(),
            manifest: encode(&self.manifest),
            bundle: self.bundle.clone(),
        }
    }

    fn grant(&self, cluster: &InProcessCluster, client: u8) -> OutputGrant {
        OutputGrant::sign(&cluster.genesis.chain_id, self.id, wall(), &wallet(client))
    }
}

fn seats(cluster: &InProcessCluster, head: &JobHead) -> Vec<usize> {
    let index = |id| (0..4).find(|index| cluster.validator(*index) == id).unwrap();
    head.seats.iter().map(|seat| index(seat.validator)).collect()
}

fn output(
    cluster: &InProcessCluster,
    index: usize,
    grant: OutputGrant,
) -> Result<Digest, OutputError> {
    let blob = cluster.runtime.block_on(cluster.node(index).output(grant))?;
    Ok(root_of_output(&blob).unwrap())
}

/// Asks a validator for the first chunk of an output, without the checks of an honest node.
fn ask_directly(
    cluster: &InProcessCluster,
    index: usize,
    job: JobId,
    grant: OutputGrant,
) -> OutputAnswer {
    let session = session_key(index).public();
    let question = OutputQuestion::Chunk { grant, index: 0 };
    let (channel, question) = OutputChannel::ask(&job, &session, &question).unwrap();
    let request = OutputRequest { job, validator: cluster.validator(index), hops: 0, question };
    let attester = cluster.node(index).net().peer_id();
    let response = cluster.node(OBSERVER).net().fetch_output(attester, request);
    channel.read_reply(cluster.runtime.block_on(response).unwrap()).unwrap()
}

fn session_key(index: usize) -> SecretKey {
    key(u8::try_from(index + 1).unwrap(), "session")
}

fn is_on_disk(cluster: &InProcessCluster, index: usize, job: &SignedJob) -> bool {
    cluster.node(index).storage().blobs().contains(BlobClass::Input, job.manifest.root())
}

/// Waits until node `index` has verified proofs of this many validators.
fn wait_for_validators(cluster: &InProcessCluster, index: usize, count: usize) {
    cluster.wait(index, "the validators among its peers", |_| {
        let view = cluster.node(index).network();
        let is_peer =
            |other| view.peers.iter().any(|row| row.belongs_to(&cluster.validator(other)));
        (0..4).filter(|other| is_peer(*other)).count() == count
    });
}

/// Four validators, and a full node that has the model.
fn with_full_node() -> InProcessCluster {
    add_full_node(InProcessCluster::start(4))
}

fn add_full_node(mut cluster: InProcessCluster) -> InProcessCluster {
    cluster.configure =
        |index, config| config.role = if index == OBSERVER { Role::Full } else { config.role };
    cluster.start_node(OBSERVER);
    cluster.wait_height(2);
    wait_for_validators(&cluster, OBSERVER, 4);
    push_model(&cluster, OBSERVER);
    cluster
}

/// A peer without a chain that is connected to one node.
struct Intruder {
    net: NetHandle,
    events: EventQueues,
    host: palisade_net::PeerId,
}

impl Intruder {
    /// With `validator`, it proves to be a sentry of that validator.
    fn connect(
        cluster: &InProcessCluster,
        seed: u8,
        host: usize,
        validator: Option<usize>,
    ) -> Self {
        // A seed dials only its static peers.
        Self::connect_as(Role::Seed, cluster, seed, host, validator)
    }

    fn connect_as(
        role: Role,
        cluster: &InProcessCluster,
        seed: u8,
        host: usize,
        validator: Option<usize>,
    ) -> Self {
        let chain = cluster.genesis.chain_id;
        let peer = node_key(seed).peer_id();
        let mut config = palisade_net::NetConfig::new(chain, node_key(seed), role);
        config.static_peers = vec![cluster.nodes[host].as_ref().unwrap().address()];
        config.proof = validator.map(|index| {
            let session = session_key(index);
            PeerProof::sign(
                &session,
                &chain,
                Role::Sentry,
                cluster.validator(index),
                peer,
                wall().0,
            )
        });
        let home = cluster.home(seed.into());
        std::fs::create_dir_all(&home).unwrap();
        let interface = NodeInterface::without_chain(Arc::new(JsonPeerStore::new(&home)));
        let metrics = palisade_net::Metrics::new(&palisade_metrics::Registry::new()).unwrap();
        let (net, events) = palisade_net::start(config, interface, metrics).unwrap();
        let mut views = net.watch_view();
        let connected =
            async { drop(views.wait_for(|view| !view.peers.is_empty()).await.unwrap()) };
        cluster.runtime.block_on(async { tokio::time::timeout(TIMEOUT, connected).await }).unwrap();
        Self { net, events, host: cluster.node(host).net().peer_id() }
    }

    fn fetch(&mut self, request: BlobRequest) -> Result<Vec<u8>, FetchFailure> {
        self.net.fetch_chunk(self.host, request).unwrap();
        self.events.bulk.blocking_recv().unwrap().outcome.map(|chunk| chunk.bytes)
    }
}

#[test]
fn the_input_of_a_queued_job_survives_a_restart_of_its_node() {
    // Each validator has capacity for one seat, so two jobs fill the network.
    let mut cluster = InProcessCluster::new(4);
    let params = &mut cluster.genesis.params;
    let work = params.work(Fuel(2_000_000), 0);
    params.short_work_max = Fuel(work.0 * 3 / 2);
    params.short_capacity = params.short_work_max;
    cluster.genesis = Genesis::parse(cluster.genesis.to_toml().as_bytes()).unwrap();
    (0..4).for_each(|index| cluster.start_node(index));
    let mut cluster = add_full_node(cluster);
    cluster.gates.iter().for_each(|gate| gate.close());
    push_model(&cluster, 0);
    for client in [1, 2] {
        let job = SignedJob::new(&cluster, client, &[1; 4]);
        job.post(&cluster, 0).unwrap();
        job.wait(&cluster, OBSERVER, |phase| phase == JobPhase::Running);
    }
    let dir = cluster.home(OBSERVER).join("data/inputs");
    let files = || std::fs::read_dir(&dir).map_or(0, Iterator::count);

    // The first input is saved while the node runs, the second at the latest when it stops.
    let jobs = [3, 4].map(|client| SignedJob::new(&cluster, client, &[1; 4]));
    jobs[0].post(&cluster, OBSERVER).unwrap();
    cluster.wait(OBSERVER, "the file", |_| files() == 1);
    jobs[1].post(&cluster, OBSERVER).unwrap();
    jobs[1].wait(&cluster, 0, |phase| phase == JobPhase::Queued);
    cluster.stop_node(OBSERVER);
    assert_eq!(files(), 2);
    std::fs::write(dir.join("7"), [7; 100]).unwrap();
    for index in 0..4 {
        let is_dropped = |job: &SignedJob| !cluster.node(index).holds_input(&job.id);
        cluster.wait(index, "the end of the pushes", |_| jobs.iter().all(is_dropped));
    }

    cluster.start_node(OBSERVER);
    wait_for_validators(&cluster, OBSERVER, 4);
    cluster.gates.iter().for_each(|gate| gate.open());
    for job in &jobs {
        assert_eq!(job.wait_final(&cluster, OBSERVER).answer.unwrap().failure_code(), None);
    }
    cluster.wait(OBSERVER, "the deletion of the files", |_| files() == 0);
    cluster.assert_no_faults();
}

#[test]
fn a_small_job_through_a_full_node_leaves_nothing_behind() {
    let cluster = with_full_node();
    let job = SignedJob::new(&cluster, 1, &[LONG_OUTPUT_BYTE, 2, 3, 4]);
    let other = SignedJob { bundle: SignedJob::new(&cluster, 1, &[1; 4]).bundle, ..job.clone() };
    assert_eq!(other.post(&cluster, OBSERVER), Err(SmallInputError::NotOfJob.into()));
    let unproven = SignedJob::signed(&cluster, &wallet(2), 0, job.bundle.clone(), Digest::ZERO);
    assert_eq!(unproven.post(&cluster, OBSERVER), Err(SmallInputError::Proof.into()));

    cluster.gates.iter().for_each(|gate| gate.close());
    assert!(matches!(job.post(&cluster, OBSERVER), Ok(AdmissionResult::Admitted(_))));
    let seats = seats(&cluster, &job.wait(&cluster, OBSERVER, |phase| phase == JobPhase::Running));
    assert!(matches!(job.post(&cluster, OBSERVER), Ok(AdmissionResult::Known(_))));
    for index in [0, 1, 2, 3] {
        let node = cluster.node(index);
        cluster.wait(index, "the input", |_| node.holds_input(&job.id) == seats.contains(&index));
        assert!(!is_on_disk(&cluster, index, &job));
    }
    cluster.gates.iter().for_each(|gate| gate.open());
    let root = job.wait_final(&cluster, OBSERVER).answer.unwrap().result_root;
    for index in [0, 1, 2, 3, OBSERVER] {
        job.wait_final(&cluster, index);
        assert_eq!(output(&cluster, index, job.grant(&cluster, 1)), Ok(root), "node {index}");
        cluster.wait(index, "the deletion", |_| !cluster.node(index).holds_input(&job.id));
    }

    // Neither a node nor the attester itself accepts these grants.
    let valid = job.grant(&cluster, 1);
    let expired = OutputGrant::sign(&cluster.genesis.chain_id, job.id, TimeMs(1), &wallet(1));
    let forged = OutputGrant { key: valid.key, ..job.grant(&cluster, 2) };
    let of_other_job = OutputGrant { job: job.id, ..unproven.grant(&cluster, 1) };
    let ask_attester = |grant: &OutputGrant| ask_directly(&cluster, seats[0], job.id, *grant);
    assert!(matches!(ask_attester(&valid), OutputAnswer::Chunk(_)));
    for (grant, error) in [
        (job.grant(&cluster, 2), OutputError::NotClient),
        (expired, GrantError::Time.into()),
        (forged, GrantError::Signature.into()),
        (of_other_job, GrantError::Signature.into()),
    ] {
        assert_eq!(output(&cluster, OBSERVER, grant), Err(error));
        assert!(matches!(ask_attester(&grant), OutputAnswer::NotHeld), "{error}");
    }
}

/// Goal: a seat that has the client's grant cannot complete its trace with the output of another seat.
#[test]
fn an_attester_serves_no_output_before_the_job_is_final() {
    let cluster = with_full_node();
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    cluster.gates.iter().for_each(|gate| gate.close());
    job.post(&cluster, OBSERVER).unwrap();
    let first =
        seats(&cluster, &job.wait(&cluster, OBSERVER, |phase| phase == JobPhase::Running))[0];
    cluster.gates[first].open();
    cluster.wait_event(first, "the attestation", |event| matches!(event, Event::Attested { .. }));
    let ask = |named| ask_directly(&cluster, first, named, job.grant(&cluster, 1));
    let early = [job.id, JobId::ZERO].map(ask);
    cluster.gates.iter().for_each(|gate| gate.open());
    assert!(matches!(early, [OutputAnswer::NotFinal, OutputAnswer::NotFinal]));
    job.wait(&cluster, first, JobPhase::is_decided);
    assert!(matches!(ask(job.id), OutputAnswer::Chunk(_)));
}

/// Method: the only peer of a full node is an unstaked peer, who relays its requests and records
/// them. The node gets no blocks, so it has no record of the job and asks all validators. One of
/// them, which has no seat, works with the unstaked peer and claims to be the attester. Another
/// client's job runs meanwhile.
#[test]
fn neither_a_relay_nor_a_validator_without_a_seat_sees_grant_or_output() {
    fetch_through_a_hostile_relay();
}

#[test]
#[ignore = "speed: a job takes at most ten more blocks"]
fn speed_a_hostile_relay_delays_no_job() {
    let delay_blocks = fetch_through_a_hostile_relay();
    assert!(delay_blocks <= 10, "{delay_blocks}");
}

/// Returns the blocks by which the other client's job was delayed.
fn fetch_through_a_hostile_relay() -> u64 {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    push_model(&cluster, 0);
    let job = SignedJob::new(&cluster, 1, &[LONG_OUTPUT_BYTE, 2, 3, 4]);
    job.post(&cluster, 0).unwrap();
    let [head, ..] = [0, 1, 2, 3].map(|index| job.wait_final(&cluster, index));
    let usual_blocks = job.blocks_to_settle(&cluster);
    let seats = seats(&cluster, &head);
    let answer = head.answer.unwrap();
    let impostor = (0..4).find(|index| !seats.contains(index)).unwrap();
    let false_claim = OutputAnswer::Holders(OutputHolders {
        client: head.client,
        result_root: answer.result_root,
        output_bytes: answer.output_bytes,
        attesters: vec![cluster.validator(impostor)],
    });
    cluster.configure = |_, config| (config.role, config.static_peers) = (Role::Full, Vec::new());
    cluster.start_node(OBSERVER);
    let mut unstaked = Intruder::connect_as(Role::Full, &cluster, 50, OBSERVER, None);
    wait_for_peers(&cluster, OBSERVER, 1);
    let exits: Vec<_> =
        (0..4).map(|index| Intruder::connect(&cluster, 51 + index, index.into(), None)).collect();

    let mut seen = Vec::new();
    let mut granted = HashSet::new();
    let relay = async {
        while let Some(event) = unstaked.events.output.recv().await {
            let request = event.request;
            let index =
                (0..4).find(|index| cluster.validator(*index) == request.validator).unwrap();
            let (channel, question) =
                OutputChannel::accept(&job.id, &session_key(index), &request.question).unwrap();
            if matches!(question, OutputQuestion::Chunk { .. }) {
                granted.insert(index);
            }
            seen.extend_from_slice(&request.question);
            let response = match index == impostor {
                true => channel.reply(&false_claim),
                false => exits[index].net.fetch_output(exits[index].host, request).await.ok(),
            };
            if let Some(response) = response {
                seen.extend_from_slice(&response);
                let _is_no_longer_awaited = event.reply.send(response);
            }
        }
    };
    let grant = job.grant(&cluster, 1);
    // A client repeats its request if validators are slow.
    let fetch = async {
        loop {
            match cluster.node(OBSERVER).output(grant).await {
                Err(OutputError::Unreachable) => tokio::time::sleep(TIMEOUT / 1_000).await,
                outcome => return outcome.unwrap(),
            }
        }
    };
    let other_job = SignedJob::new(&cluster, 2, &[1; 4]);
    other_job.post(&cluster, 0).unwrap();
    let blob = cluster.runtime.block_on(async {
        tokio::select! {
            blob = tokio::time::timeout(TIMEOUT, fetch) => blob.unwrap(),
            () = relay => unreachable!("the unstaked peer's network has ended"),
        }
    });
    assert_eq!(root_of_output(&blob), Ok(answer.result_root));
    assert!(seen.len() > blob.len(), "the output did not pass the unstaked peer");
    for private in [&grant.signature.0[..16], &blob[..16], &blob[blob.len() - 16..]] {
        assert!(!seen.windows(16).any(|part| part == private));
    }
    assert!(
        !granted.is_empty() && granted.iter().all(|index| seats.contains(index)),
        "{granted:?}"
    );
    let blocks = other_job.blocks_to_settle(&cluster);
    println!("usual: {usual_blocks} blocks; a job during the attack: {blocks}");
    blocks.saturating_sub(usual_blocks)
}

/// Method: both seats are down when the job is accepted, so that only the full node has the input.
#[test]
fn seats_that_missed_the_push_get_it_from_the_accepting_node() {
    let mut cluster = add_full_node(InProcessCluster::new(4).waiting_for_proposers().start_all());
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    let likely =
        cluster.node(0).snapshot().state.likely_seats(&job.id, &model(&model_file()).root());
    let seats: Vec<usize> =
        (0..4).filter(|index| likely.contains(&cluster.validator(*index))).collect();
    seats.iter().for_each(|seat| cluster.stop_node(*seat));
    wait_for_peers(&cluster, OBSERVER, 2);
    job.post(&cluster, OBSERVER).unwrap();
    seats.iter().for_each(|seat| cluster.start_node(*seat));
    // The input comes as a push, or as a download if the push is late. Either is right.
    let head = job.wait_final(&cluster, OBSERVER);
    for seat in seats {
        assert!(head.seat(&cluster.validator(seat)).is_some(), "{head:?}");
    }
}

/// Method: the nodes of a seat and of another validator are down, and their sentries ask the accepting
/// node for the input. The sentry of the other validator and an unstaked peer also ask in the
/// seat's name.
#[test]
fn a_request_for_a_small_input_is_answered_only_to_a_seat() {
    let mut cluster = add_full_node(InProcessCluster::new(4).waiting_for_proposers().start_all());
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    let likely =
        cluster.node(0).snapshot().state.likely_seats(&job.id, &model(&model_file()).root());
    let [seat, other] = [true, false].map(|has_seat| {
        (0..4).find(|index| likely.contains(&cluster.validator(*index)) == has_seat).unwrap()
    });
    cluster.gates[seat].close();
    job.post(&cluster, OBSERVER).unwrap();
    job.wait(&cluster, OBSERVER, |phase| phase == JobPhase::Running);
    cluster.stop_node(seat);
    cluster.stop_node(other);
    wait_for_peers(&cluster, OBSERVER, 2);

    let mut peers = [(50, None), (51, Some(other)), (52, Some(seat))]
        .map(|(seed, validator)| Intruder::connect(&cluster, seed, OBSERVER, validator));
    wait_for_peers(&cluster, OBSERVER, 5);
    for peer in &peers {
        let want =
            |index| InputWant { job: job.id, validator: cluster.validator(index), holder: None };
        let wants = [other, seat].map(|index| InputMessage::Want(want(index)));
        peer.net.send_inputs(peer.host, wants.into()).unwrap();
    }
    let pushed = async { tokio::time::timeout(TIMEOUT, peers[2].events.input.recv()).await };
    let pushed = cluster.runtime.block_on(pushed).unwrap().unwrap().messages;
    assert_eq!(
        pushed,
        [InputMessage::Push(InputPush { tx: Vec::new(), ..job.push(&cluster, seat) })]
    );
    // A push to the others would have left before the response to this request.
    for peer in &mut peers[..2] {
        assert_eq!(peer.fetch(BlobRequest::input(job.id, 1)), Err(FetchFailure::NotHeld));
        assert!(peer.events.input.is_empty());
    }
}

/// Waits until a node has this many peers, without waiting for blocks.
fn wait_for_peers(cluster: &InProcessCluster, index: usize, count: usize) {
    let mut views = cluster.node(index).net().watch_view();
    let seen = async { drop(views.wait_for(|view| view.peers.len() == count).await.unwrap()) };
    cluster.runtime.block_on(async { tokio::time::timeout(TIMEOUT, seen).await }).unwrap();
}

#[test]
fn a_push_without_proof_is_not_held() {
    let cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    push_model(&cluster, 0);
    let job = |client| SignedJob::new(&cluster, client, &[1; 4]);
    let with_proof = |key: &SecretKey, nonce| {
        let proof = input_proof(&key.public().address(), &[7; 36]);
        SignedJob::signed(&cluster, key, nonce, vec![7; 36], proof).push(&cluster, 0)
    };
    let mut badly_signed = job(4).push(&cluster, 0);
    *badly_signed.tx.last_mut().unwrap() ^= 1;
    let hostile = [
        InputPush { tx: Vec::new(), ..job(1).push(&cluster, 0) },
        InputPush { bundle: vec![9; 36], ..job(2).push(&cluster, 0) },
        InputPush { job: JobId::ZERO, ..job(3).push(&cluster, 0) },
        badly_signed,
        SignedJob::signed(&cluster, &wallet(5), 0, vec![7; 36], Digest::ZERO).push(&cluster, 0),
        with_proof(&key(1, "no money"), 0),
        with_proof(&wallet(6), 1 << 40),
        job(7).push(&cluster, 1),
    ];
    for ((push, is_forged), client) in
        hostile.iter().zip([false, true, true, true, true, false, false, false]).zip(20..)
    {
        // A node bans a peer after a few forgeries.
        let intruder = Intruder::connect(&cluster, client + 30, 0, None);
        let send = |push: &InputPush| {
            intruder
                .net
                .send_inputs(intruder.host, vec![InputMessage::Push(push.clone())])
                .unwrap();
        };
        send(push);
        // A valid push that follows shows that the first was handled. It is repeated, because the
        // rest of a batch is dropped after a forgery.
        let valid = job(client).push(&cluster, 0);
        cluster.wait(0, "the valid push", |_| {
            send(&valid);
            cluster.node(0).holds_input(&valid.job)
        });
        assert!(cluster.running().all(|node| !node.holds_input(&push.job)), "push {}", client - 20);
        cluster.wait(0, "a penalty only for a forgery", |_| {
            let view = cluster.node(0).network();
            let row = view.peers.iter().find(|row| row.peer == intruder.net.peer_id());
            row.is_some_and(|row| (row.score < 0.0) == is_forged)
        });
    }
}

/// Method: the input is uploaded only after its job has started. A second job names it without the
/// proof of possession.
#[test]
fn a_large_input_goes_only_to_the_seats_of_its_job_and_is_deleted() {
    let cluster = with_full_node();
    let job = SignedJob::new(&cluster, 1, &[3; 300_000]);
    assert!(matches!(
        job.post(&cluster, OBSERVER),
        Err(SubmitJobError::Input(SmallInputError::TooLong(_)))
    ));
    let thief = SignedJob::signed(&cluster, &wallet(2), 0, job.bundle.clone(), Digest::ZERO);
    let state = cluster.node(0).snapshot().state.clone();
    let holder = |job: &SignedJob, has_seat: bool| {
        let likely = state.likely_seats(&job.id, &model(&model_file()).root());
        (0..4).find(|index| likely.contains(&cluster.validator(*index)) == has_seat)
    };
    cluster.gates.iter().for_each(|gate| gate.close());
    job.submit(&cluster, OBSERVER);
    let head = job.wait(&cluster, OBSERVER, |phase| phase == JobPhase::Running);
    cluster.wait_height(head.submitted.0 + 2);
    upload(&cluster, OBSERVER, &job.bundle, encode(&job.manifest));
    for (seed, validator, has_seat) in
        [(50, None, false), (51, holder(&job, false), false), (52, holder(&job, true), true)]
    {
        let mut intruder = Intruder::connect(&cluster, seed, OBSERVER, validator);
        let manifest = has_seat.then(|| encode(&job.manifest)).ok_or(FetchFailure::NotHeld);
        assert_eq!(intruder.fetch(BlobRequest::input(job.id, 0)), manifest);
        for key in [job.manifest.root(), job.manifest.bundle.sha256] {
            assert_eq!(intruder.fetch(BlobRequest { key, offset: 0 }), Err(FetchFailure::NotHeld));
        }
    }
    thief.submit(&cluster, OBSERVER);
    thief.wait(&cluster, OBSERVER, |phase| phase == JobPhase::Running);
    let mut thief_seat = Intruder::connect(&cluster, 53, OBSERVER, holder(&thief, true));
    assert_eq!(thief_seat.fetch(BlobRequest::input(thief.id, 1)), Err(FetchFailure::NotHeld));
    drop(thief_seat);
    cluster.gates.iter().for_each(|gate| gate.open());
    job.wait_final(&cluster, OBSERVER);
    let end = thief.wait(&cluster, OBSERVER, JobPhase::is_decided);
    assert!(end.answer.is_none_or(|answer| answer.output_bytes == 0), "{end:?}");
    for index in [0, 1, 2, 3, OBSERVER] {
        cluster.wait(index, "the deletion", |_| !is_on_disk(&cluster, index, &job));
    }
}

/// Puts the first two validators behind the observer.
fn behind_a_shared_sentry(index: usize, config: &mut palisade_net::NetConfig) {
    let peer = |index: usize| node_key(u8::try_from(index + 1).unwrap()).peer_id();
    if index == OBSERVER {
        config.role = Role::Sentry;
        config.private_peers = HashSet::from([peer(0), peer(1)]);
    } else if index < 2 {
        config.sentries = HashSet::from([peer(OBSERVER)]);
        config
            .static_peers
            .retain(|address| address.to_string().ends_with(&peer(OBSERVER).to_string()));
    }
}

/// Method: two validators share a sentry. Small and large inputs cross it in each direction.
#[test]
fn inputs_and_outputs_pass_a_shared_sentry() {
    let mut cluster = InProcessCluster::new(4);
    cluster.configure = behind_a_shared_sentry;
    for index in [2, 3, OBSERVER, 0, 1] {
        cluster.start_node(index);
    }
    cluster.wait_height(2);
    for index in [2, 3] {
        wait_for_validators(&cluster, index, 3);
    }
    push_model(&cluster, 0);
    let state = cluster.node(0).snapshot().state.clone();
    for (seat, accepting, bytes) in
        [(1, 0, 4), (2, 0, 4), (1, 2, 4), (3, 0, 70_000), (1, 3, 70_000)]
    {
        let client = u8::try_from(seat + 4 * accepting + bytes / 4_000).unwrap();
        let jobs =
            (0..=u8::MAX).map(|byte| SignedJob::new(&cluster, client, &vec![byte / 2; bytes]));
        let mut jobs = jobs.filter(|job| {
            state
                .likely_seats(&job.id, &model(&model_file()).root())
                .contains(&cluster.validator(seat))
        });
        let job = jobs.next().unwrap();
        if job.post(&cluster, accepting).is_err() {
            upload(&cluster, accepting, &job.bundle, encode(&job.manifest));
            job.submit(&cluster, accepting);
        }
        let root = job.wait_final(&cluster, accepting).answer.unwrap().result_root;
        for index in [0, 1, 2, 3, OBSERVER] {
            // A node that is some blocks behind does not know yet that the job is final.
            job.wait_final(&cluster, index);
            assert_eq!(output(&cluster, index, job.grant(&cluster, client)), Ok(root), "{index}");
        }
    }
}

/// Method: both seats are behind a sentry, to which the only holder of the files is an unstaked peer.
#[test]
fn a_large_input_comes_from_a_full_node_through_a_sentry() {
    let mut cluster = InProcessCluster::new(4);
    cluster.configure = |index, config| {
        behind_a_shared_sentry(index, config);
        config.role = if index == JOINER { Role::Full } else { config.role };
    };
    for index in [2, 3, OBSERVER, JOINER, 0, 1] {
        cluster.start_node(index);
    }
    cluster.wait_height(2);
    wait_for_validators(&cluster, JOINER, 4);
    push_model(&cluster, JOINER);
    let state = cluster.node(0).snapshot().state.clone();
    let is_hidden = |seat: &_| [cluster.validator(0), cluster.validator(1)].contains(seat);
    let mut jobs = (0..=u8::MAX).map(|byte| SignedJob::new(&cluster, 1, &vec![byte; 4 << 20]));
    let job = jobs
        .find(|job| state.likely_seats(&job.id, &model(&model_file()).root()).iter().all(is_hidden))
        .unwrap();
    upload(&cluster, JOINER, &job.bundle, encode(&job.manifest));
    job.submit(&cluster, JOINER);
    assert_eq!(job.wait_final(&cluster, JOINER).answer.unwrap().failure_code(), None);
}

/// Byzantine profile that falsifies outputs, or answers only after the request has timed out.
#[derive(Debug)]
struct BadOutputs {
    is_silent: bool,
}

impl ByzantineProfile for BadOutputs {
    fn name(&self) -> &'static str {
        "bad-outputs"
    }

    fn output_chunk(&self, mut chunk: Vec<u8>) -> (Vec<u8>, Duration) {
        chunk[0] ^= 1;
        (chunk, if self.is_silent { TIMEOUT } else { Duration::ZERO })
    }
}

/// Method: the first attester of each job is faulty.
#[test]
fn an_output_arrives_despite_a_lying_or_silent_attester() {
    for is_silent in [false, true] {
        let cluster = InProcessCluster::start_byzantine(1, BadOutputs { is_silent });
        push_model(&cluster, 0);
        let state = cluster.node(0).snapshot().state.clone();
        for (client, first_byte) in [(1, 0), (2, LONG_OUTPUT_BYTE)] {
            let mut jobs = (0..=u8::MAX)
                .map(|byte| SignedJob::new(&cluster, client, &[first_byte, byte, 0, 0]));
            let job = jobs
                .find(|job| {
                    state.likely_seats(&job.id, &model(&model_file()).root())[0]
                        == cluster.validator(3)
                })
                .unwrap();
            job.post(&cluster, 0).unwrap();
            let head = job.wait_final(&cluster, 0);
            let asked = (0..4).find(|index| !seats(&cluster, &head).contains(index)).unwrap();
            let root = head.answer.unwrap().result_root;
            job.wait_final(&cluster, asked);
            assert_eq!(output(&cluster, asked, job.grant(&cluster, client)), Ok(root));
        }
    }
}

#[test]
fn an_output_outlives_the_record_of_its_job_and_a_missing_input_fails_its_job() {
    let mut cluster = InProcessCluster::new(4);
    cluster.genesis.params.reveal_blocks = 15;
    cluster.genesis.params.job_record_blocks = 15;
    cluster.genesis.params.file_wait_blocks = 8;
    cluster.genesis =
        palisade_protocol::genesis::Genesis::parse(cluster.genesis.to_toml().as_bytes()).unwrap();
    (0..4).for_each(|index| cluster.start_node(index));
    cluster.wait_height(2);
    push_model(&cluster, 0);
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    let withheld = SignedJob::new(&cluster, 2, &[1; 4]);
    withheld.submit(&cluster, 0);
    job.post(&cluster, 0).unwrap();
    let is_final = |event: &Event| matches!(event, Event::Final { .. });
    let (_, Event::Final { answer, .. }) = cluster.wait_event(0, "the result", is_final) else {
        unreachable!()
    };
    for index in 0..4 {
        let is_failed =
            |event: &Event| matches!(event, Event::Failed { code: FailCode::InputMissing, .. });
        cluster.wait_event(index, "the failure", is_failed);
        cluster.wait(index, "the end of the record", |snapshot| {
            !snapshot.state.jobs.contains(&job.id)
        });
        assert_eq!(output(&cluster, index, job.grant(&cluster, 1)), Ok(answer.result_root));
        assert_eq!(output(&cluster, index, job.grant(&cluster, 2)), Err(OutputError::NotClient));
    }
}

/// Method: the node without a seat accepts the job, and later gets its output with one attester down.
#[test]
fn three_seats_of_four_members_get_the_input_and_any_of_them_serves_the_output() {
    let mut cluster = InProcessCluster::start_members(4);
    push_model(&cluster, 0);
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    let likely =
        cluster.node(0).snapshot().state.likely_seats(&job.id, &model(&model_file()).root());
    let spare = (0..4).find(|index| !likely.contains(&cluster.validator(*index))).unwrap();
    job.post(&cluster, spare).unwrap();
    let head = job.wait_final(&cluster, spare);
    let attesters = seats(&cluster, &head);
    assert!(attesters.len() == 3 && !attesters.contains(&spare), "{head:?}");
    cluster.stop_node(attesters[0]);
    let fetched = output(&cluster, spare, job.grant(&cluster, 1));
    assert_eq!(fetched, Ok(head.answer.unwrap().result_root));
}

/// Only the first node accepts connections: the others announce no address, and know only that of the first.
fn dialling_only_the_first(index: usize, config: &mut palisade_net::NetConfig) {
    if index > 0 {
        let first = node_key(1).peer_id().to_string();
        config.announce = Some(Vec::new());
        config.static_peers.retain(|address| address.to_string().ends_with(&first));
    }
}

/// Method: the only node that accepts connections is drained, so it has no seat, and can replace nobody.
fn run_a_job_where_members_only_dial_out(accepting: usize) {
    let mut cluster = InProcessCluster::new(4);
    cluster.genesis = members_genesis(4);
    cluster.configure = dialling_only_the_first;
    let mut cluster = cluster.waiting_for_proposers().start_all();
    wait_for_validators(&cluster, 0, 3);
    cluster.start_node(JOINER);
    push_model(&cluster, 0);
    cluster.node(0).set_host_problem(UnavailableReason::Drained, true);
    let drained = Availability::Unavailable(UnavailableReason::Drained);
    cluster.wait(accepting, "the drain", |snapshot| {
        let row = snapshot.state.validators.get(&cluster.validator(0));
        row.is_some_and(|row| row.availability == drained)
    });
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    job.post(&cluster, accepting).unwrap();
    assert!(!seats(&cluster, &job.wait_final(&cluster, accepting)).contains(&0));
    assert_eq!(cluster.node(accepting).network().peers.len(), 1);
}

#[test]
fn an_input_reaches_members_that_can_only_dial_out() {
    run_a_job_where_members_only_dial_out(1);
}

/// Method: the accepting node is no validator, so its first push is not passed on.
#[test]
fn seats_that_can_only_dial_out_ask_for_an_input_through_another_validator() {
    run_a_job_where_members_only_dial_out(JOINER);
}

/// Method: two validators are down, so no block is built. A sentry stands in for one of them, which has a
/// seat. A member's full node sends a false push for that seat through a third validator, and then the true
/// one three times.
#[test]
fn a_validator_relays_one_true_push_in_a_block_even_after_a_false_one() {
    let mut cluster = InProcessCluster::new(4);
    cluster.genesis = members_genesis(4);
    let mut cluster = cluster.waiting_for_proposers().start_all();
    cluster.start_node(JOINER);
    push_model(&cluster, 0);
    wait_for_validators(&cluster, JOINER, 4);
    cluster.gates.iter().for_each(|gate| gate.close());
    let job = SignedJob::new(&cluster, 1, &[1; 4]);
    let likely =
        cluster.node(0).snapshot().state.likely_seats(&job.id, &model(&model_file()).root());
    let seat = (0..4).find(|index| likely.contains(&cluster.validator(*index))).unwrap();
    let relay = (seat + 1) % 4;
    job.post(&cluster, seat).unwrap();
    // A seat without its input would keep asking the sentry for it.
    for index in seats(&cluster, &job.wait(&cluster, relay, |phase| phase == JobPhase::Running)) {
        cluster.wait(index, "the input", |_| cluster.node(index).holds_input(&job.id));
    }
    cluster.stop_node(seat);
    cluster.stop_node((seat + 2) % 4);
    wait_for_peers(&cluster, relay, 2);
    let mut sentry = Intruder::connect(&cluster, 50, relay, Some(seat));
    wait_for_peers(&cluster, relay, 3);

    let sender = cluster.node(JOINER).net();
    let send = |pushes: Vec<InputPush>| {
        let messages = pushes.into_iter().map(InputMessage::Push).collect();
        sender.send_inputs(cluster.node(relay).net().peer_id(), messages).unwrap();
    };
    let push = job.push(&cluster, seat);
    send(vec![InputPush { bundle: vec![9; 36], ..push.clone() }]);
    let mut views = cluster.node(relay).net().watch_view();
    let penalty = views.wait_for(|view| {
        view.peers.iter().any(|row| row.peer == sender.peer_id() && row.score < 0.0)
    });
    cluster.runtime.block_on(async { drop(tokio::time::timeout(TIMEOUT, penalty).await.unwrap()) });
    send(vec![push.clone(); 3]);
    let relayed = async { tokio::time::timeout(TIMEOUT, sentry.events.input.recv()).await };
    let relayed = cluster.runtime.block_on(relayed).unwrap().unwrap().messages;
    assert_eq!(relayed, [InputMessage::Push(push)]);
}
