//! Goal: a connection that ends without an answer fails no read, and repeats no request that may change something.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use palisade_sdk::{ErrorCode, Transport, TransportOptions};
use serde_json::{Value, json};

/// A node that leaves its first `unanswered` requests without an answer, and reports each that arrives.
fn node(unanswered: usize) -> (Transport, Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (arrived, requests) = channel();
    std::thread::spawn(move || {
        for (count, mut stream) in listener.incoming().map(Result::unwrap).enumerate() {
            let mut reader = BufReader::new(&stream);
            reader.by_ref().lines().map_while(Result::ok).find(String::is_empty);
            arrived.send(()).unwrap();
            if count >= unanswered {
                let answer = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n7";
                stream.write_all(answer.as_bytes()).unwrap();
            }
        }
    });
    (Transport::new(&[&url], TransportOptions::default()).unwrap(), requests)
}

#[test]
fn a_read_is_repeated_once() {
    for (unanswered, expected) in [(1, Ok(7)), (2, Err(ErrorCode::ApiUnreachable))] {
        let (transport, requests) = node(unanswered);
        assert_eq!(transport.get::<u8>("/v1/status").map_err(|problem| problem.code), expected);
        assert_eq!(requests.try_iter().count(), 2);
    }
}

#[test]
fn a_health_check_is_repeated() {
    let (transport, requests) = node(1);
    assert_eq!(transport.get_any_status("/readyz").unwrap(), (200, b"7".to_vec()));
    assert_eq!(requests.try_iter().count(), 2);
}

#[test]
fn a_post_is_not_repeated() {
    let (transport, requests) = node(1);
    let problem = transport.post::<Value>("/v1/faucet", &json!({})).unwrap_err();
    assert_eq!(problem.code, ErrorCode::ApiUnreachable);
    assert_eq!(requests.try_iter().count(), 1);
}
