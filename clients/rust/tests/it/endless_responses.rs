//! Goal: a response that never ends costs a client bounded time and memory.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use palisade_sdk::{ErrorCode, Problem, Timeouts, Transport, TransportOptions};

const HEAD: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n";

/// Asks a node that sends `start`, and then `piece` every 10 ms until the client leaves.
fn ask(start: &'static str, piece: String, timeout: Duration) -> Problem {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let mut sent = stream.write_all(start.as_bytes());
            while sent.is_ok() {
                sent = stream.write_all(piece.as_bytes());
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    });
    let timeouts = Timeouts { answer: timeout, ..Timeouts::default() };
    let transport =
        Transport::new(&[&url], TransportOptions { timeouts, ..TransportOptions::default() })
            .unwrap();
    transport.tx(&"0".repeat(64)).unwrap_err()
}

#[test]
fn an_endless_body_is_cut_off() {
    let problem = ask(HEAD, " ".repeat(4 << 20), Duration::from_secs(120));
    assert!(problem.detail.contains("the response has more than"), "{problem:?}");
}

#[test]
fn a_response_that_trickles_is_given_up() {
    let ways =
        [("", "HTTP/1.1 100 Continue\r\n\r\n"), ("HTTP/1.1 200 OK\r\nA: ", "a"), (HEAD, " ")];
    for (start, piece) in ways {
        let problem = ask(start, piece.to_owned(), Duration::from_millis(300));
        assert_eq!(problem.code, ErrorCode::ApiUnreachable, "{start}{piece}: {problem:?}");
    }
}
