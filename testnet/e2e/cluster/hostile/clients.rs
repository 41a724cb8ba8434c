//! Attacks of clients on the limited resources of an API: connections, streams, and memory for
//! requests and responses.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use palisade_clock::poll;
use palisade_fixtures::client::Client;
use palisade_fixtures::cluster::WAIT_TIMEOUT;
use palisade_fixtures::http::{connect_from, http_exchange};
use palisade_fixtures::manifests;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest, ModelKind};

use super::honest::HonestNet;
use super::witness::{ResponseTimes, get, head, run_attack};

/// Whether the node has closed a connection. Discards the data that it sent before.
fn is_closed(stream: &mut TcpStream) -> bool {
    let mut bytes = [0; 4096];
    loop {
        match stream.read(&mut bytes) {
            Ok(0) => return true,
            Ok(_) => {}
            Err(error) => return error.kind() != std::io::ErrorKind::WouldBlock,
        }
    }
}

fn wait_until_closed(mut streams: Vec<TcpStream>) {
    for stream in &streams {
        stream.set_nonblocking(true).unwrap();
    }
    let all_closed = poll(WAIT_TIMEOUT, || {
        streams.retain_mut(|stream| !is_closed(stream));
        streams.is_empty().then_some(())
    });
    all_closed.unwrap_or_else(|| panic!("{} connections stay open", streams.len()));
}

/// Opens `count` connections from the IP address `source`, each of which sends only `text`.
fn open_connections(api: &str, source: &str, count: usize, text: &str) -> Vec<TcpStream> {
    let open = || {
        let mut stream = connect_from(source, api);
        stream.write_all(text.as_bytes()).unwrap();
        stream
    };
    std::iter::repeat_with(open).take(count).collect()
}

#[test]
fn silent_and_slow_clients_are_disconnected() {
    stay_silent_or_slow(&HonestNet::start());
}

fn stay_silent_or_slow(net: &HonestNet) -> ResponseTimes {
    let api = net.api("alice");
    run_attack(net, "127.4.0.1", || {
        let unfinished = head(&api, "POST", "/v1/tx", 30_000) + "abc";
        for streams in [
            open_connections(&api, "127.4.0.2", 300, ""),
            open_connections(&api, "127.4.0.3", 40, "GET /v1/status HTT"),
            open_connections(&api, "127.4.0.4", 40, &unfinished),
        ] {
            wait_until_closed(streams);
        }
    })
}

#[test]
fn event_streams_are_limited_per_address() {
    open_many_event_streams(&HonestNet::start());
}

fn open_many_event_streams(net: &HonestNet) -> ResponseTimes {
    let api = net.api("alice");
    run_attack(net, "127.4.1.1", || {
        let open = |source: &str| {
            let mut stream = connect_from(source, &api);
            let request = format!("GET /v1/events HTTP/1.1\r\nHost: {api}\r\n\r\n");
            stream.write_all(request.as_bytes()).unwrap();
            let mut status = [0; 12];
            stream.read_exact(&mut status).unwrap();
            (stream, status.ends_with(b"200"))
        };
        // One address may have at most four event streams.
        let greedy: Vec<_> = (0..12).map(|_| open("127.4.1.2")).collect();
        assert_eq!(greedy.iter().filter(|(_, open)| *open).count(), 4);
        // Sixteen addresses with four streams each use up all 64 event streams of the node. A new
        // address still gets a stream.
        let many: Vec<_> =
            (0..64).map(|number| open(&format!("127.4.2.{}", 1 + number / 4))).collect();
        assert!(many.iter().filter(|(_, open)| *open).count() >= 60);
        let newcomers: Vec<_> =
            (0..8).map(|number| open(&format!("127.4.1.{}", 10 + number))).collect();
        assert!(newcomers.iter().all(|(_, open)| *open));
        (greedy, many, newcomers)
    })
}

/// Uploads a file as a model, because everyone may download models.
pub(crate) fn upload_public_file(net: &HonestNet, account: &str, file: &[u8]) -> Digest {
    let manifest = manifests::model("public", ModelKind::Probe, FileDigest::of(file));
    let put = Client::new(&net.cluster, account).put("model", &encode(&manifest), file);
    assert_eq!(put.status, 200, "{put:?}");
    sha256(file)
}

#[test]
#[ignore = "needs a core of its own"]
fn clients_that_never_read_cost_bounded_memory() {
    never_read(&HonestNet::start());
}

fn never_read(net: &HonestNet) -> ResponseTimes {
    let api = net.api("alice");
    let path = format!("/v1/blobs/{}", upload_public_file(net, "faucet", &[7; CHUNK_BYTES]));
    run_attack(net, "127.4.4.1", || {
        let requests = format!("GET {path} HTTP/1.1\r\nHost: {api}\r\n\r\n").repeat(16);
        let mut unread = Vec::new();
        for number in 0..1_000 {
            let mut stream = connect_from(&format!("127.4.5.{}", 1 + number / 50), &api);
            // The write can fail, because the node closes connections beyond an address's limit.
            let _rejected = stream.write_all(requests.as_bytes()).is_err();
            unread.push(stream);
        }
        // A client that reads its responses can still download the file. On a busy machine it may
        // have to repeat the request.
        let answer = poll(WAIT_TIMEOUT, || {
            let answer = http_exchange(connect_from("127.4.4.2", &api), &get(&api, &path));
            (answer.0 != 503).then_some(answer)
        });
        let (status, text) = answer.expect("a response other than 503");
        assert!(status == 200 && text.len() > CHUNK_BYTES, "{status}");
        unread
    })
}

/// Requests whose body never arrives use up the memory budget for request bodies. A client that
/// sends its body is still served.
#[test]
#[ignore = "needs a core of its own"]
fn unfinished_requests_do_not_block_other_clients() {
    leave_requests_unfinished(&HonestNet::start());
}

fn leave_requests_unfinished(net: &HonestNet) -> ResponseTimes {
    let api = net.api("alice");
    run_attack(net, "127.4.10.1", || {
        let head_only = head(&api, "POST", "/v1/tx", 33_000);
        let unfinished: Vec<_> = (0..800)
            .map(|number| {
                let mut stream = connect_from(&format!("127.4.11.{}", 1 + number / 50), &api);
                let _rejected = stream.write_all(head_only.as_bytes()).is_err();
                stream
            })
            .collect();
        let whole = head(&api, "POST", "/v1/tx", 3) + "abc";
        let (status, text) = http_exchange(connect_from("127.4.10.2", &api), whole.as_bytes());
        assert!(status == 400 && text.contains("tx.malformed"), "{text}");
        unfinished
    })
}

#[test]
#[ignore = "speed: a p95 of 300 ms for another client"]
fn speed_attacks_on_connections_do_not_slow_down_other_clients() {
    let net = HonestNet::start();
    open_many_event_streams(&net).assert_meet_target();
    stay_silent_or_slow(&net).assert_meet_target();
    leave_requests_unfinished(&net).assert_meet_target();
    never_read(&net).assert_meet_target();
}
