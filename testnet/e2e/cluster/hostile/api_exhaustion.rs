//! Attacks on a node's memory through all the connections of its API, and on its table of nonces.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use palisade_fixtures::cli::number;
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::flood::{FloodConnection, GROWTH_MIB_MAX, fill_listener};
use palisade_fixtures::http::{connect_from, http_exchange};
use palisade_fixtures::memory::MemoryPeak;
use palisade_fixtures::signing::{SignedParts, node_id_in};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::sha256;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::tensor::Dtype;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::npy;

use super::honest::HonestNet;
use super::honest_jobs::settle_during;
use super::witness::{ResponseTimes, get, head, response_time};

/// Responses that the witness measures during each attack, and the pause between them.
const SAMPLES: usize = 40;
const SAMPLE_PAUSE: Duration = Duration::from_millis(25);
/// Pause of the attackers, who share the processor with the nodes.
const STEP_PAUSE: Duration = Duration::from_millis(50);
const WITNESS: &str = "127.4.20.1";

/// What every connection of an attack does.
struct ConnectionAttack {
    name: &'static str,
    /// The text of a connection. Those of several are used in turn.
    texts: Vec<Vec<u8>>,
    /// Bytes that it reads in each step.
    read: usize,
}

fn node_id(api: &str) -> String {
    node_id_in(&http_exchange(connect_from(WITNESS, api), &get(api, "/v1/status")).1)
}

/// The head of a signed request.
fn signed(client: &Client, key: &SecretKey, signing: &SignedParts, body: &[u8]) -> String {
    let headers = signing.headers(key, &client.chain, body);
    let headers = headers.map(|(name, value)| format!("{name}: {value}\r\n")).concat();
    let SignedParts { method, target, host, .. } = signing;
    format!(
        "{method} {target} HTTP/1.1\r\nHost: {host}\r\n{headers}\
         Content-Type: application/octet-stream\r\nContent-Length: {}\r\n\r\n",
        body.len()
    )
}

/// Runs a job with an output of 3 MiB, and returns the request for that.
fn request_for_long_output(net: &HonestNet, client: &Client) -> String {
    let zeros = npy::Array { dtype: Dtype::F32, dims: vec![3 << 18], elements: vec![0; 3 << 20] };
    let fuel = Fuel(100_000_000);
    let files = JobFiles::read_with_fuel("demo/echo.onnx", zeros, fuel);
    net.cluster.register(&files.model, &files.file);
    let id = client.upload_and_submit(&files, fuel).unwrap();
    net.cluster.wait_until_settled(std::slice::from_ref(&id));
    let grant =
        OutputGrant::sign(&client.chain, id.parse().unwrap(), palisade_clock::wall(), &client.key);
    let api = net.api("alice");
    let grant = hex::encode(encode(&grant));
    let request = format!(
        "GET /v1/jobs/{id}/output HTTP/1.1\r\nHost: {api}\r\nPalisade-Output-Grant: {grant}\r\n\r\n"
    );
    let (status, response) = http_exchange(connect_from(WITNESS, &api), request.as_bytes());
    assert!(status == 200 && response.len() > 3 << 20, "{status}");
    request
}

fn attacks(net: &HonestNet) -> Vec<ConnectionAttack> {
    let api = net.api("alice");
    let client = Client::new(&net.cluster, "client-1");
    let output = request_for_long_output(net, &client);
    let request =
        |path: &str, more: &str| format!("GET {path} HTTP/1.1\r\nHost: {api}\r\n{more}\r\n");
    let pipelined = |request: String| request.repeat((1 << 20) / request.len()).into_bytes();
    let attack = |name, texts, read| ConnectionAttack { name, texts, read };
    let many_headers: String = (0..46).map(|n| format!("X-{n}: {}\r\n", "a".repeat(120))).collect();
    let large_head = request(&format!("/v1/blocks?x={}", "a".repeat(1_900)), &many_headers);
    let unfinished = |head: String, bytes: usize| (head + &"0".repeat(bytes - 1)).into_bytes();
    let node = node_id(&api);
    let uploads = (0..416).map(|_| {
        let signing = SignedParts::for_node(&node, "POST", &api, "/v1/jobs");
        let signing = SignedParts { expires: signing.created + 60, ..signing };
        unfinished(signed(&client, &client.key, &signing, &vec![0; 190_000]), 190_000)
    });
    let mut uploads: Vec<_> = uploads.collect();
    uploads.iter_mut().step_by(2).for_each(|upload| {
        *upload = unfinished(head(&api, "POST", "/v1/jobs", 190_000), 190_000);
    });
    let events = request("/v1/events", "Last-Event-ID: 0-0\r\n");
    let mut attacks = vec![
        attack("unfinished uploads", uploads, 0),
        attack("pipelined 404s", vec![pipelined(request("/x", ""))], 0),
        attack("pipelined 404s that are read", vec![pipelined(request("/x", ""))], 64 << 10),
        attack("slow readers", vec![pipelined(request("/openapi.json", ""))], 1 << 10),
        attack("unread outputs", vec![pipelined(output)], 0),
        attack("unread event streams", vec![pipelined(events)], 0),
        attack("large heads", vec![pipelined(large_head)], 0),
        attack("endless heads", vec![pipelined("X".to_owned()), vec![b'X'; 8_000]], 0),
    ];
    // All budgets are in use at the same time.
    let mixed = attacks.iter().map(|attack| attack.texts[0].clone()).collect();
    attacks.push(attack("all at once", mixed, 0));
    attacks
}

/// Runs an attack while the witness measures the attacked node and another one.
fn response_times_during(
    net: &HonestNet,
    attack: &ConnectionAttack,
    subnet: &str,
) -> ResponseTimes {
    let apis = ["alice", "bob"].map(|name| net.api(name));
    let flooders = fill_listener(subnet, &apis[0]).zip(attack.texts.iter().cycle());
    let flooders = flooders.map(|(stream, text)| {
        stream.set_nonblocking(true).unwrap();
        FloodConnection::new(stream, text)
    });
    let mut flooders: Vec<FloodConnection<'_, TcpStream>> = flooders.collect();
    std::thread::scope(|scope| {
        // The sender is dropped when the witness has finished or panicked.
        let (_is_measuring, ended) = channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(STEP_PAUSE) == Err(RecvTimeoutError::Timeout) {
                flooders.retain_mut(|flooder| flooder.step(attack.read));
            }
        });
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..SAMPLES {
            std::thread::sleep(SAMPLE_PAUSE);
            for (api, times) in apis.iter().zip(&mut times) {
                times.push(response_time(api, WITNESS));
            }
        }
        ResponseTimes::of(times)
    })
}

/// Returns the response times during each attack.
fn memory_is_bounded(net: &HonestNet, attacks: &[ConnectionAttack]) -> Vec<ResponseTimes> {
    let status = net.cluster.testnet("status", &[]);
    let memory = MemoryPeak::watch(number(&status["nodes"][0]["pid"]));
    let mut all_times = Vec::new();
    for (index, attack) in attacks.iter().enumerate() {
        let times = response_times_during(net, attack, &format!("127.4.{}", 21 + index));
        let name = attack.name;
        let grown = memory.growth_mib();
        println!("{name}: peak +{grown} MiB, {times:?}");
        assert!(grown < GROWTH_MIB_MAX, "{name}: {grown} MiB");
        all_times.push(times);
    }
    all_times
}

/// A hundred keys with an account.
fn funded_keys(net: &HonestNet, payer: &Client) -> Vec<SecretKey> {
    let key = |number: u8| SecretKey::from_bytes(sha256(&[number]).as_bytes()).unwrap();
    let keys: Vec<_> = (0..100).map(key).collect();
    let first = payer.transfer();
    for (nonce, key) in (first.nonce..).zip(&keys) {
        let body =
            TxBody::Transfer(Transfer { to: key.public().address(), amount: Amount(10_000) });
        let tx = Tx::of_account(payer.key.public(), nonce, first.valid_until, body);
        let sent = payer.send(&payer.sign(tx));
        assert_eq!(sent.status, 202, "{sent:?}");
    }
    net.cluster.wait_until("the transfers", || {
        let last = format!("/v1/accounts/{}", keys[99].public().address());
        payer.get(&last).body["balance"] == "10000"
    });
    keys
}

/// A hundred accounts crowd the table of nonces, and then go on until each must forget some.
fn a_flood_of_nonces_refuses_nobody_else(api: &str, honest: &Client, keys: &[SecretKey]) {
    let node = node_id(api);
    let request = |key: &SecretKey, age: u64| {
        let signing = SignedParts::for_node(&node, "GET", api, "/v1/problems/usage");
        signed(honest, key, &SignedParts { created: signing.created - age, ..signing }, b"")
    };
    let send = |request: &str| http_exchange(connect_from(WITNESS, api), request.as_bytes());
    let flood = |(number, key): (usize, &SecretKey)| {
        // They are spread over five seconds, so that all stay within the key's own share.
        let requests: Vec<String> = (0..110).rev().map(|left| request(key, left / 22)).collect();
        let mut stream = connect_from(&format!("127.4.40.{}", 1 + number), api);
        stream.write_all(&[requests.concat().as_bytes(), &get(api, "/x")].concat()).unwrap();
        let mut responses = String::new();
        stream.read_to_string(&mut responses).unwrap();
        (responses.matches("HTTP/1.1 200").count(), requests[0].clone())
    };
    let (accepted, firsts): (Vec<usize>, Vec<String>) = keys.iter().enumerate().map(flood).unzip();
    let accepted: usize = accepted.iter().sum();
    assert_eq!(accepted, 11_000);
    for _ in 0..50 {
        assert_eq!(send(&request(&honest.key, 0)).0, 200);
    }
    // The nonce of the first is still known, that of the last was forgotten.
    let replays = [&firsts[0], &firsts[99]].map(|request| send(request).0);
    assert_eq!(replays, [401, 429]);
}

/// Both nodes answer to `127.0.0.1:8645`, as those of two hosts do.
fn a_signed_request_is_accepted_by_one_node(net: &HonestNet, client: &Client) {
    let [alice, bob] = ["alice", "bob"].map(|name| net.api(name));
    let port = |api: &str| api.rsplit(':').next().unwrap().to_owned();
    let send =
        |api: &str, request: &str| http_exchange(connect_from(WITNESS, api), request.as_bytes());
    let sign = |id_of: &str, host: &str| {
        let signing = SignedParts::for_node(&node_id(id_of), "GET", host, "/v1/problems/usage");
        signed(client, &client.key, &signing, b"")
    };
    let for_alice = sign(&alice, &format!("127.0.0.1:{}", port(&bob)));
    assert!(send(&bob, &for_alice).1.contains("auth.node"));
    let renamed = for_alice.replace(&node_id(&alice), &node_id(&bob));
    assert!(send(&bob, &renamed).1.contains("auth.bad_signature"));
    assert_eq!(send(&alice, &sign(&alice, &format!("127.0.0.1:{}", port(&alice)))).0, 200);
    // Alice announces the id of bob, and passes on what her client signs. The client knows her by name,
    // because a local chain takes any IP address for that of a forwarded port.
    let name = "alice.example:8645";
    let obtained = sign(&bob, name);
    assert!(send(&bob, &obtained).1.contains("api.host"));
    assert!(send(&bob, &obtained.replace(name, &bob)).1.contains("auth.bad_signature"));
}

#[test]
#[ignore = "needs a core of its own"]
fn all_attacks_at_once_cost_bounded_memory() {
    let net = HonestNet::start();
    a_signed_request_is_accepted_by_one_node(&net, &Client::new(&net.cluster, "client-2"));
    let all_at_once = attacks(&net).pop().unwrap();
    settle_during(&net.cluster, || memory_is_bounded(&net, &[all_at_once]));
    net.check_unharmed();
}

#[test]
#[ignore = "long: nine attacks, one after the other"]
fn long_each_attack_costs_bounded_memory() {
    let net = HonestNet::start();
    let attacks = attacks(&net);
    settle_during(&net.cluster, || memory_is_bounded(&net, &attacks));
    net.check_unharmed();
}

/// Nonces expire, so only a machine that is fast enough can crowd their table.
#[test]
#[ignore = "speed: a p95 of 300 ms, and 11,000 requests in a minute"]
fn speed_clients_cannot_exhaust_memory_or_nonces() {
    let net = HonestNet::start();
    let client = Client::new(&net.cluster, "client-2");
    let keys = funded_keys(&net, &client);
    // The signatures of the first attack are valid for a minute.
    let attacks = attacks(&net);
    let times = settle_during(&net.cluster, || {
        let times = memory_is_bounded(&net, &attacks);
        a_flood_of_nonces_refuses_nobody_else(&net.api("alice"), &client, &keys);
        times
    });
    times.iter().for_each(ResponseTimes::assert_meet_target);
    net.check_unharmed();
}
