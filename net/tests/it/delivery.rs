//! Goal: input messages and requests for outputs reach the node, in any number between validators
//! and within a tight limit for unstaked peers.

use std::time::Duration;

use palisade_net::{
    FetchFailure, InputMessage, InputPush, NetConfig, OutputRequest, Rate, RateLimits,
    RequestProtocol,
};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame, list};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block_on, cluster, config, next, unstaked, validator,
};
use palisade_protocol::digest::{Digest, JobId, sha256};

fn push(number: u32) -> InputMessage {
    InputMessage::Push(InputPush {
        job: JobId(sha256(&number.to_be_bytes())),
        validator: validator(1),
        tx: vec![1; 300],
        manifest: vec![2; 100],
        bundle: vec![3; 300],
    })
}

#[test]
fn the_limits_allow_validators_a_thousand_jobs_a_second() {
    for protocol in [RequestProtocol::Input, RequestProtocol::Output] {
        let rate = RateLimits::default().validator_requests(protocol).for_sender();
        assert!(rate.per / rate.count <= Duration::from_millis(1), "{protocol:?}");
    }
}

/// Method: the limits do not refill, and the messages are four times the burst of an unstaked peer.
#[test]
fn a_validator_sends_many_inputs_in_few_requests() {
    let without_refill = |seed| {
        let mut config = config(seed, TestTransport::Quic);
        config.limits.input.requests.per *= 100_000;
        config
    };
    let mut host = TestPeer::start(without_refill(1));
    let guest = TestPeer::connect(without_refill(2), &host);
    host.wait("a validator", |view| view.peers.iter().any(|row| row.validator.is_some()));
    let sent: Vec<_> = (0..2_048).map(push).collect();
    guest.handle.send_inputs(host.handle.peer_id(), sent.clone()).unwrap();
    let mut received = Vec::new();
    let mut batches = 0;
    while received.len() < sent.len() {
        received.extend(next(&mut host.events.validator_input, "a batch", Some).messages);
        batches += 1;
    }
    assert_eq!(batches, 16);
    assert!(sent.iter().all(|message| received.contains(message)));
}

#[test]
fn each_message_of_an_unstaked_peer_counts_against_its_limit() {
    let mut config = config(1, TestTransport::Quic);
    config.limits.input.requests = Rate { count: 1, per: Duration::from_secs(3_600), burst: 150 };
    let mut host = TestPeer::start(config);
    host.ignore_deliveries();
    let want = [vec![0, 0, 0, 1], vec![0; 65]].concat();
    let batch = frame(&list(&vec![want; 100]));
    block_on(async {
        let mut raw = RawPeer::handshaked(host.address(), RequestProtocol::Input).await;
        assert!(matches!(raw.request(batch.clone()).await, RawReply::Answered(_)));
        assert_eq!(raw.request(batch).await, RawReply::Failed);
    });
    assert!(host.events.validator_input.is_empty());
}

#[test]
fn the_node_answers_or_refuses_requests_for_outputs() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let guest = nodes.pop().unwrap();
    let mut host = nodes.pop().unwrap();
    let job = JobId(Digest([1; 32]));
    let question = vec![7; 204];
    let request = OutputRequest { job, validator: validator(1), hops: 0, question };
    for (reply, expected) in
        [(Some(vec![2; 9]), Ok(vec![2; 9])), (None, Err(FetchFailure::NoAnswer))]
    {
        let fetch = guest.handle.fetch_output(host.handle.peer_id(), request.clone());
        let serve = async {
            let event = host.events.output.recv().await.unwrap();
            assert_eq!((&event.request, event.is_from_validator), (&request, true));
            if let Some(reply) = reply {
                event.reply.send(reply).unwrap();
            }
        };
        assert_eq!(block_on(async { tokio::join!(fetch, serve).0 }), expected);
    }
    let unknown = guest.handle.fetch_output(palisade_net::PeerId::random(), request);
    assert_eq!(block_on(unknown), Err(FetchFailure::NoAnswer));
}

/// Method: a seed dials nobody by itself, and knows the validator from an earlier run.
#[test]
fn a_node_connects_to_a_validator_on_demand() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let world = TestPeer::connect(unstaked(50, TestTransport::Quic), &host).stop();
    host.wait_for_peers(0);
    world.known.lock().iter_mut().for_each(|known| known.is_anchor = false);
    let config = NetConfig { role: palisade_net::Role::Seed, ..unstaked(50, TestTransport::Quic) };
    let guest = TestPeer::start_in(config, world);
    guest.handle.connect(host.handle.peer_id()).unwrap();
    guest.wait("the validator", |view| !view.peers.is_empty());
}
