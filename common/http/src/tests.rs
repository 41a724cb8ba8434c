//! Tests of a listener on real sockets. The floods are among the tests of the node and the gateway.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use super::*;

const WAIT_MAX: Duration = Duration::from_secs(60);
/// More than the kernel buffers for a client that does not read.
const LARGE_BYTES: usize = 32 << 20;

/// Reports the end of a handler or of a response.
struct DropSignal(Sender<&'static str>);

impl Drop for DropSignal {
    fn drop(&mut self) {
        self.0.send("dropped").ok();
    }
}

struct TestServer {
    address: SocketAddr,
    events: Receiver<&'static str>,
    server: Server,
}

async fn answer(request: RequestHead, events: Sender<&'static str>) -> Response {
    events.send("started").unwrap();
    let signal = DropSignal(events);
    match request.uri.path() {
        "/hang" => std::future::pending().await,
        "/panic" => panic!("as planned"),
        "/large" => {
            let on_last_piece = move || signal.0.send("delivered").unwrap();
            Response::new(Body::notifying(vec![b'~'; LARGE_BYTES], Box::new(on_last_piece)))
        }
        _ => Response::new(Body::new("ok")),
    }
}

impl TestServer {
    fn start(limits: Limits) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let (sender, events) = channel();
        let server = Listener::new(Socket::Tcp(socket, None), Connections::new(limits))
            .start(Arc::new(move |request, _| Box::pin(answer(request, sender.clone()))));
        Self { address, events, server: server.unwrap() }
    }

    fn send(&self, text: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        stream.write_all(text.as_bytes()).unwrap();
        stream
    }

    /// Returns when the handler has started.
    fn get(&self, path: &str) -> TcpStream {
        let stream = self.send(&format!("GET {path} HTTP/1.1\r\nConnection: close\r\n\r\n"));
        assert_eq!(self.next_event(), "started");
        stream
    }

    fn next_event(&self) -> &'static str {
        self.events.recv_timeout(WAIT_MAX).unwrap()
    }
}

fn read_all(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn refused_connections_are_answered() {
    let admission =
        Admission::ByNetwork { per_network_max: CONNECTIONS_PER_NETWORK, trusted_proxies: vec![] };
    let server = TestServer::start(Limits { admission, ..Limits::default() });
    let _busy = ["/hang"; CONNECTIONS_PER_NETWORK].map(|path| server.get(path));
    let refusal = read_all(server.send(""));
    assert!(refusal.starts_with("HTTP/1.1 503") && refusal.contains("api.overloaded"), "{refusal}");
}

#[test]
fn nothing_is_served_after_an_unread_body() {
    let server = TestServer::start(Limits::default());
    let get = "GET / HTTP/1.1\r\n\r\n";
    let put = "PUT / HTTP/1.1\r\nContent-Length: 1\r\n\r\na";
    assert_eq!(read_all(server.send(&[get, put, get].concat())).matches("200 OK").count(), 2);
}

#[test]
fn an_idle_connection_is_closed() {
    let idle_timeout = Duration::from_secs(3);
    let server = TestServer::start(Limits { idle_timeout, ..Limits::default() });
    assert!(read_all(server.send("GET / HTTP/1.1\r\n\r\nGET / HT")).ends_with("ok"));
}

#[test]
fn a_client_that_leaves_cancels_its_handler() {
    let limits =
        Limits { allows_half_close: false, handler_timeout: Duration::MAX, ..Limits::default() };
    let server = TestServer::start(limits);
    drop(server.get("/hang"));
    assert_eq!(server.next_event(), "dropped");
}

#[test]
fn a_response_is_delivered_only_to_a_client_that_reads_it() {
    let server = TestServer::start(Limits::default());
    let text = read_all(server.get("/large"));
    assert_eq!(text.split_once("\r\n\r\n").unwrap().1.len(), LARGE_BYTES);
    assert_eq!(server.next_event(), "delivered");

    let server = TestServer::start(Limits { stall_timeout: Duration::ZERO, ..Limits::default() });
    let _unread = server.get("/large");
    assert_eq!(server.next_event(), "dropped");
}

#[test]
fn a_panic_closes_only_its_connection() {
    let server = TestServer::start(Limits::default());
    assert_eq!(read_all(server.get("/panic")), "");
    assert_eq!(server.next_event(), "dropped");
    assert!(read_all(server.get("/")).ends_with("ok"));
}

#[test]
fn a_handler_that_hangs_does_not_prevent_the_stop() {
    let limits = Limits {
        stop_timeout: Duration::ZERO,
        handler_timeout: Duration::MAX,
        ..Limits::default()
    };
    let server = TestServer::start(limits);
    let _open = server.get("/hang");
    server.server.stop();
    assert_eq!(server.next_event(), "dropped");
    server.server.join();
}

/// This is the signer's only HTTP server, and that of the gateway's `--metrics`.
#[test]
fn the_metrics_server_answers_head_without_a_body() {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut stream = TcpStream::connect(socket.local_addr().unwrap()).unwrap();
    metrics::serve(socket, || "up 1\n".to_owned()).unwrap();
    stream.write_all(b"HEAD /metrics HTTP/1.1\r\nConnection: close\r\n\r\n").unwrap();
    let response = read_all(stream).to_lowercase();
    assert!(response.starts_with("http/1.1 200"), "{response}");
    assert!(response.contains("content-length: 5\r\n"), "{response}");
    assert!(response.ends_with("\r\n\r\n"), "{response}");
}
