//! Goal: where only members may use the chain, money gives no access, weights reach only validators, and a
//! validator that is expelled gets nothing more.
//!
//! Method: peers that the test controls ask real nodes. Each refusal has a control, in which a peer with
//! the right to the same piece gets it from the same node.

use std::collections::BTreeSet;

use palisade_api::ErrorCode;
use palisade_api::chain::Chain;
use palisade_api::jobs::{Job, SeatState};
use palisade_api::registry::ModelState;
use palisade_fixtures::cli::{arg, list, parse, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles, JsonResponse, digit_batch, get};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll, seat_of};
use palisade_fixtures::paths::example;
use palisade_fixtures::route_table;
use palisade_net::{
    BlobRequest, Clock, FetchFailure, NetConfig, OwnPasses, PassKey, PeerProof, Role,
};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, chain, consensus_key, next, node_key, session_key, set_chain, unstaked,
};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::governance::Action;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::tx::{Bond, HostKeys, ListModel, Propose, Registrant, TxBody, Vote};
use palisade_protocol::units::Amount;
use palisade_sdk::ModelHandle;
use palisade_testnet::home::{KeySource, NodeKeys};

use super::network::{FULL, PASS_WALLET, SENTRY, Topology};
use super::requests::{CallerKind, fetch};
use super::search::ByteSearch;
use crate::evidence::SEED;
use crate::extra_node::ExtraNode;
use crate::joining::MAKE_HOMES;
use crate::member_commands::{at, succeeds};

/// No vote, and no right to validate, expires on a busy machine.
const LONG_VOTES: &str =
    "voting_ms = 600_000\nslash_hold_ms = 1_200_000\nunbonding_ms = 3_600_000\n";
/// The account with nine tenths of all money outside the treasury. It belongs to no member.
const OUTSIDER: &str = "faucet";
/// A node of each role that outsiders can reach.
const REACHABLE: [&str; 3] = ["alice", SENTRY, FULL];

/// A peer that sends requests for blobs. It has the pass of a member that does not validate.
struct BlobRequester<'a> {
    net: &'a Cluster,
    node: TestPeer,
}

impl<'a> BlobRequester<'a> {
    /// Connects to `hosts` as a sentry. With `proof`, it claims to be that of the named validator, by a
    /// signature of the key.
    fn connect(
        net: &'a Cluster,
        seed: u8,
        hosts: &[&str],
        proof: Option<(&str, &SecretKey)>,
    ) -> Self {
        set_chain(net.endpoints().chain_id.parse().unwrap());
        let peer = node_key(seed).peer_id();
        let now = Clock::system().unix_ms();
        let sign = |(name, key): (&str, &SecretKey)| {
            let validator = net.validators("alice")[name].id;
            PeerProof::sign(key, &chain(), Role::Sentry, validator, peer, now)
        };
        let wallet = palisade_keystore::dev::wallet(PASS_WALLET).unwrap();
        let pass = PassKey::of_member(wallet.into()).sign(&chain(), peer, now);
        let mut node = TestPeer::start(NetConfig {
            role: Role::Sentry,
            proof: proof.map(sign),
            passes: OwnPasses { own: vec![pass], ..OwnPasses::default() },
            listen: vec![format!("/ip4/127.186.{seed}.1/udp/0/quic-v1").parse().unwrap()],
            static_peers: hosts.iter().map(|it| net.endpoint(it).p2p.parse().unwrap()).collect(),
            ..unstaked(seed, TestTransport::Quic)
        });
        node.ignore_deliveries();
        node.wait_for_peers(hosts.len());
        Self { net, node }
    }

    fn ask(&mut self, host: &str, request: BlobRequest) -> Result<Vec<u8>, FetchFailure> {
        let peer = self.net.endpoint(host).p2p.rsplit('/').next().unwrap().parse().unwrap();
        self.node.handle.fetch_chunk(peer, request).unwrap();
        next(&mut self.node.events.bulk, "a response", Some).outcome.map(|chunk| chunk.bytes)
    }

    /// Whether `host` is connected to this peer, and counts it as that of no validator.
    fn is_unproven_at(&self, host: &str) -> bool {
        let peers = get(&self.net.api(host), "/v1/peers").body;
        let id = self.node.handle.peer_id();
        let mut rows = list(&peers["peers"]).iter();
        rows.any(|row| row["peer_id"] == id.to_string() && row["validator"].is_null())
    }

    fn assert_gets(&mut self, host: &str, request: BlobRequest, expected: &[u8]) {
        let net = self.net;
        net.wait_until(&format!("{host} sends {request:?}"), || {
            self.ask(host, request).is_ok_and(|bytes| bytes == expected)
        });
    }

    /// A request that meets a limit shows nothing, and is sent again.
    fn assert_refused(&mut self, host: &str, request: BlobRequest) {
        let net = self.net;
        net.wait_until(&format!("{host} refuses {request:?}"), || {
            let outcome = self.ask(host, request);
            assert!(outcome.is_err(), "{host} has sent {request:?}");
            outcome == Err(FetchFailure::NotHeld)
        });
    }
}

/// The first session key of a validator, which follows from the seed of the testnet.
fn session_key_of(name: &str) -> SecretKey {
    NodeKeys::make(KeySource::Dev(SEED), name, session_key(0)).unwrap().session
}

/// The model `digits` with a random mark as its `doc_string` (field 6). Its file is one chunk.
fn marked_digits() -> (JobFiles, Vec<u8>) {
    let digits = JobFiles::read("digits/digits.onnx", digit_batch(1));
    let mark = hex::encode(palisade_keystore::format::random::<16>().unwrap()).into_bytes();
    (digits.with_model_file([&digits.file[..], &[6 << 3 | 2, 32], &mark].concat()), mark)
}

const fn weights(files: &JobFiles) -> BlobRequest {
    BlobRequest { key: files.model.file.sha256, offset: 0 }
}

/// Uploads and registers a model at one node, and waits until all validators hold it.
fn push(net: &Cluster, account: &str, node: &str, files: &JobFiles) {
    let client = Client::at(net, account, node);
    assert_eq!(client.put("model", &encode(&files.model), &files.file).status, 200);
    assert_eq!(client.register(&files.model, &files.file).status, 202);
    net.wait_for_holders(&files.model.root());
}

fn send(client: &Client, body: TxBody) -> JsonResponse {
    client.send(&client.sign(client.tx(body)))
}

/// Makes the chain's first proposal, and lets these validators vote for it.
fn pass(net: &Cluster, action: Action, voters: &[&str]) {
    let operators: Vec<_> =
        voters.iter().map(|name| Client::new(net, &format!("operator-{name}"))).collect();
    let proposed =
        send(&operators[0], TxBody::Propose(Propose { action, text_hash: Digest::ZERO }));
    assert_eq!(proposed.status, 202, "{proposed:?}");
    net.wait_until("the proposal", || operators[0].get("/v1/proposals/1").status == 200);
    for operator in &operators {
        let voted = send(operator, TxBody::Vote(Vote { proposal: 1, yes: true }));
        assert_eq!(voted.status, 202, "{voted:?}");
    }
}

#[test]
fn a_non_member_with_nine_tenths_of_all_money_gets_no_vote_no_job_and_no_weights() {
    let public = &["alice", "bob"];
    let hidden = &["carol"];
    let net =
        Topology { access: "members", genesis: LONG_VOTES, public, hidden }.start(|_, _, _| ());
    let supply = parse::<Chain>(&net.ask("alice", &["chain", "show"])).genesis_supply;
    let outside_treasury = supply.saturating_sub(net.genesis().treasury);
    assert!(net.balance("alice", &net.account(OUTSIDER).address) > outside_treasury.share(9, 10).0);

    // The sentry stores the second model, and must relay the first.
    let (files, mark) = marked_digits();
    let (stored, other_mark) = marked_digits();
    push(&net, "client-0", FULL, &files);
    push(&net, "operator-alice", SENTRY, &stored);
    let (unused, _) = marked_digits();
    push(&net, "client-0", "alice", &unused);
    let root = files.model.root();
    let input = example("digits/samples/digit-00.npy");

    // Each of the two nodes takes a job for the model that it does not store.
    let member = Client::new(&net, "operator-alice");
    let listing = "alice.example/digits";
    let listed = ListModel { name: listing.parse().unwrap(), model: stored.model.root() };
    assert_eq!(send(&member, TxBody::ListModel(listed)).status, 202);
    net.wait_until("both nodes know the listing", || {
        let knows = |node| get(&net.api(node), "/v1/listings").body.to_string().contains(listing);
        knows(FULL) && knows(SENTRY)
    });
    let jobs = [(FULL, listing), (SENTRY, &root.to_string())].map(|(node, model)| {
        let submit = ["run", "--no-wait", model, "--input", arg(&input)];
        text(&net.ask(node, &submit)["job"]).to_owned()
    });

    let search = ByteSearch::new([((), mark), ((), other_mark)]);
    assert!(!search.in_bytes(&files.file).is_empty());
    for (node, held) in [("alice", &files), (SENTRY, &stored), (FULL, &files)] {
        assert_outsider_is_refused(&net, node, held);
        assert_no_route_has_weights(&net, node, held, &search);
    }
    for (node, absent) in [(SENTRY, &files), (FULL, &stored)] {
        assert_no_route_has_weights(&net, node, absent, &search);
        let models = get(&net.api(node), "/v1/models").body.to_string();
        assert!(!models.contains(&absent.model.root().to_string()), "{node}: {models}");
    }
    let download = ModelHandle::download(net.sdk().transport(), &root);
    assert_eq!(download.err().map(|problem| problem.code), Some(ErrorCode::ModelPrivate));
    net.wait_until_settled(&jobs);

    let pieces = [("alice", &files), (SENTRY, &files), (SENTRY, &stored), (FULL, &files)];
    for (seed, proof) in [(51, None), (52, Some(("bob", &session_key(52))))] {
        let mut outsider = BlobRequester::connect(&net, seed, &REACHABLE, proof);
        for host in REACHABLE {
            // No client has asked for the third, so the sentry and the full node fetch it for this peer.
            for model in [&files.model, &stored.model, &unused.model] {
                let request = BlobRequest { key: model.root(), offset: 0 };
                outsider.assert_gets(host, request, &encode(model));
            }
        }
        for (host, files) in pieces {
            outsider.assert_refused(host, weights(files));
            for key in [files.model.file.sha256, files.model.root()] {
                outsider.assert_refused(host, BlobRequest::input(JobId(key), 1));
            }
        }
    }

    // The control. It is a thief from the moment at which bob has replaced the key.
    let mut sentry =
        BlobRequester::connect(&net, 53, &REACHABLE, Some(("bob", &session_key_of("bob"))));
    for (host, files) in pieces {
        sentry.assert_gets(host, weights(files), &files.file);
    }
    let home = net.file("nodes/bob");
    net.cli.json(&["--home", arg(&home), "--api", &net.api("bob"), "validator", "rotate"]);
    for (host, files) in pieces {
        net.wait_until("the old key is no longer accepted", || sentry.is_unproven_at(host));
        sentry.assert_refused(host, weights(files));
    }
}

fn assert_outsider_is_refused(net: &Cluster, node: &str, files: &JobFiles) {
    let mut client = Client::at(net, OUTSIDER, node);
    let operator = client.key.public().address();
    let amount = Amount::pal(900_000);
    let keys = HostKeys { consensus: &consensus_key(50), session: &session_key(50) };
    let registrant = Registrant { chain: client.chain, operator, nonce: client.nonce() };
    let peer = node_key(50).peer_id().to_string();
    let registration = registrant.register("alice.example".to_owned(), peer, amount, keys);
    let name = "outsider.example".parse().unwrap();
    let action = Action::Admit { name, account: operator, may_validate: true, grant: amount };
    for (body, code) in [
        (TxBody::RegisterValidator(registration), "member.may_not_validate"),
        (TxBody::Bond(Bond { amount }), "staking.not_operator"),
        (TxBody::Propose(Propose { action, text_hash: Digest::ZERO }), "staking.not_operator"),
    ] {
        assert_eq!(send(&client, body).body["code"], code, "{node}");
    }
    let spec = client.spec_of(files, DIGITS_FUEL);
    let root = files.model.root();
    let mut responses = vec![
        client.register(&files.model, &files.file),
        client.submit_job(&spec).unwrap_err(),
        client.post_job(&spec, files).unwrap_err(),
        client.upload(&files.bundle),
        client.upload_model_chunk(&root, &files.file),
        client.post("/v1/blobs/manifests", &encode(&files.input)),
        client.post(&format!("/v1/blobs/manifests?model={root}"), &encode(&files.model)),
    ];
    // On an open chain, this key may upload without an account.
    client.key = session_key_of("alice");
    responses.push(client.upload(&files.bundle));
    for response in responses {
        assert_eq!(response.body["code"], "member.required", "{node}: {response:?}");
    }
}

/// Requests every route and page that can be read, with each hash of a model.
fn assert_no_route_has_weights(
    net: &Cluster,
    node: &str,
    files: &JobFiles,
    search: &ByteSearch<()>,
) {
    let root = files.model.root();
    let hash = files.model.file.sha256;
    let request = |caller, path: &str| {
        let (status, response) = fetch(net, node, caller, path, "");
        assert!(search.in_bytes(&response).is_empty(), "{node} {path}");
        (status, String::from_utf8_lossy(&response).into_owned())
    };
    let rows = route_table::rows();
    for caller in [CallerKind::Anonymous, CallerKind::Operator, CallerKind::Monitor] {
        let rows = rows.iter().filter(|row| {
            row.method == "GET" && row.listener == caller.listener() && row.path != "/v1/events"
        });
        let paths = rows.flat_map(|row| {
            let query = if row.path.ends_with("search") { "?q={}" } else { "" };
            [root, hash].map(|key| format!("{}{query}", row.path).replace("{}", &key.to_string()))
        });
        for path in paths.collect::<BTreeSet<_>>() {
            request(caller, &path);
        }
    }
    let accounts = [OUTSIDER, "client-0", "operator-alice"].map(|it| Client::at(net, it, node));
    for caller in accounts.iter().map(CallerKind::Account).chain([CallerKind::Anonymous]) {
        let (status, response) = request(caller, &format!("/v1/blobs/{hash}"));
        assert!(status == 403 && response.contains("model.private"), "{node}: {response}");
        let (status, response) = request(caller, &format!("/v1/models/{root}"));
        assert!(status == 200 && response.contains(&hex::encode(encode(&files.model))), "{node}");
    }
}

/// Method: dave shares its sentry with carol, so the sentry stays entitled to all models. Two peers have
/// proofs from dave: one behind the sentry, and one outside. All seats withhold their reports during the
/// vote, so that the job is still running.
#[test]
fn an_expelled_validator_gets_nothing_more_and_its_job_finishes_elsewhere() {
    const INSIDE: u8 = 54;
    let public = &["alice", "bob"];
    let hidden = &["carol", "dave"];
    let topology = Topology { access: "members", genesis: LONG_VOTES, public, hidden };
    let net = topology.start(|_, name, config| {
        let inside = node_key(INSIDE).peer_id().to_string();
        config.net.private_peer_ids.extend((name == SENTRY).then_some(inside));
    });
    let (model, _) = marked_digits();
    push(&net, "client-0", "alice", &model);
    let client = Client::new(&net, "client-0");
    let submit = || {
        let files = model.clone().with_new_secret();
        (net.wait_for_start(&client.submit_with_input(&files, DIGITS_FUEL)), files.bundle)
    };
    let state_of_dave = |job: &Job| seat_of(job, "dave").map(|seat| seat.state);

    let attested = poll(WAIT_TIMEOUT, || {
        let job = net.wait_for_job(&submit().0.id.to_string());
        (state_of_dave(&job) == Some(SeatState::Attested)).then(|| job.id.to_string())
    });
    let attested = attested.unwrap_or_else(|| panic!("dave attests no job\n{}", net.logs()));
    let save_proof = ["job", "watch", &attested, "--proof", "before.json"];
    net.wait_until("a proof", || net.try_ask("alice", &save_proof).code == 0);

    topology.set_profile(&net, "silent-seat");
    let with_dave = || Some(submit()).filter(|(job, _)| state_of_dave(job).is_some());
    let (job, bundle) = poll(WAIT_TIMEOUT, with_dave).expect("dave gets a seat");
    let key = session_key_of("dave");
    let mut inside = BlobRequester::connect(&net, INSIDE, &[SENTRY], Some(("dave", &key)));
    let mut outside = BlobRequester::connect(&net, 55, &["alice", SENTRY], Some(("dave", &key)));
    let input = BlobRequest::input(job.id, 1);
    for (request, bytes) in [(weights(&model), &model.file), (input, &bundle)] {
        inside.assert_gets(SENTRY, request, bytes);
        outside.assert_gets(SENTRY, request, bytes);
        outside.assert_gets("alice", request, bytes);
    }

    let name = "dave.example".parse().unwrap();
    pass(&net, Action::Expel { name }, &["alice", "bob", "carol"]);
    for node in ["alice", SENTRY] {
        net.wait_until(&format!("{node} has dropped the seat"), || {
            let job = parse(&get(&net.api(node), &format!("/v1/jobs/{}", job.id)).body);
            state_of_dave(&job) == Some(SeatState::Dropped)
        });
    }
    let (later, _) = submit();
    for request in [weights(&model), input, BlobRequest::input(later.id, 1)] {
        inside.assert_refused(SENTRY, request);
        outside.assert_refused(SENTRY, request);
        outside.assert_refused("alice", request);
    }
    net.wait_until("dave's peers have no privileges", || outside.is_unproven_at("alice"));
    net.wait_until("dave's node tells its operator", || {
        let log = std::fs::read_to_string(net.file("nodes/dave/log.jsonl")).unwrap();
        // A node that lags a few blocks is refused before it gets the one with its expulsion.
        let status = get(&net.api("dave"), "/v1/status").body;
        log.contains("validator_removed") || status["reason"] == "check.refused"
    });

    topology.set_profile(&net, "off");
    let jobs = net.wait_until_settled(&[job.id, later.id].map(|id| id.to_string()));
    assert_eq!([&jobs[0], &jobs[1]].map(state_of_dave), [Some(SeatState::Dropped), None]);
    let root = model.model.root().to_string();
    let verify = ["verify", "before.json", "--model", &root, "--checkpoint", &net.api("alice")];
    // The proof is still true. It lacks its request, because the command line has not sent the job.
    let why = net.cli.run(&verify).assert_error(10, "proof.inconclusive");
    assert!(why.contains("inconclusive: request withheld Read"), "{why}");
}

#[test]
fn a_validator_that_is_admitted_later_gets_the_models() {
    let manifest = format!(
        "chain_name = \"palisade-local-1\"\naccess = \"members\"\n\
         [genesis]\nblock_time = \"500ms\"\n{LONG_VOTES}[node.alice]\n"
    );
    let net = Cluster::of_manifest("admitted-later", &manifest);
    let (files, _) = marked_digits();
    push(&net, "client-0", "alice", &files);
    let invited = succeeds(at(&net, "alice", &["member", "invite"])).document;
    let script = format!(
        "{MAKE_HOMES}palisade --home host join {} --pass-only",
        text(&invited["invitation"])
    );
    let _node = ExtraNode::start(&net, &script);
    let as_operator = |args: &[&str]| {
        net.cli.json(&[&["--home", "desk", "--password-file", "password"], args].concat())
    };
    let account = text(&as_operator(&["keys", "list"])["keys"][0]["address"]).to_owned();
    let admission = Action::Admit {
        name: "eve.example".parse().unwrap(),
        account: account.parse().unwrap(),
        may_validate: true,
        grant: Amount::pal(200),
    };
    pass(&net, admission, &["alice"]);
    let client = Client::new(&net, "client-0");
    net.wait_until("the new node knows of the grant", || {
        as_operator(&["account", "show", &account])["balance"] == "200000000"
    });
    as_operator(&["join", "--self-bond", "100PAL", "--yes"]);
    net.wait_until("both validators hold the model", || {
        let entry = client.registry_entry(&files.model.root());
        entry.state == ModelState::Ready && entry.holders.len() == 2
    });
}
