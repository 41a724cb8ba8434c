//! [`Transport`]: single HTTP requests to a list of nodes.
//!
//! `routes` has a typed method for each route, and `readiness` fails over to a node that is in sync. `watch`
//! leaves a node that has stopped answering.

mod event_stream;
mod in_flight;
mod known_nodes;
mod readiness;
mod response;
mod routes;
mod watch;

use std::fmt;
use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem, auth};
use palisade_clock::Deadline;
use palisade_keystore::format::random;
use palisade_protocol::digest::ChainId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::{Agent, RequestBuilder};

use self::in_flight::InFlight;
use self::known_nodes::KnownNodes;
pub(crate) use self::readiness::{POLL_INTERVAL, most_informative};
pub(crate) use self::response::{FAULTY_NODE_HINT, decode_hex};
use self::response::{RESPONSE_BYTES_MAX, Response, parse_json, parse_problem, read_body};
pub use self::response::{faulty_node, parse_response};
pub(crate) use self::routes::EncodedStatement;
use self::watch::NodeWatch;
pub(crate) use self::watch::Watching;
use crate::error::Result;
use crate::http::{self, ConnectError, Proxies, Tls};
use crate::wallet::Wallet;

const JSON: &str = "application/json";
const BINARY: &str = "application/octet-stream";
/// Connections to one node that stay open between requests. A node allows an address 16.
const IDLE_CONNECTIONS: usize = 10;
/// A connection is not used again after this time without a request. Nodes close it after 15 s, and
/// a request must not be on its way then.
const IDLE_AGE_MAX: Duration = Duration::from_secs(10);
/// The pause before a rate-limited request is sent again.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(250);

/// Time limits of a [`Transport`].
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For opening a connection.
    pub connect: Duration,
    /// For a request that transfers no file. The connect timeout is not enough, because a testnet's
    /// supervisor keeps the port of a killed node open.
    pub answer: Duration,
    /// For a request that transfers a file.
    pub file: Duration,
    /// For a health check.
    pub health: Duration,
    /// How long a rate-limited request is retried.
    pub rate_limit: Duration,
    /// For each wait of several requests: for a node that is in sync, for the inclusion of a
    /// transaction, and for the statement of an ended job.
    pub retry: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(3),
            // Twice the node's own timeout for a handler.
            answer: Duration::from_secs(20),
            file: Duration::from_secs(60),
            // A node answers health checks within 5 s.
            health: Duration::from_secs(6),
            rate_limit: Duration::from_secs(60),
            // Long enough for all nodes to restart, and to wait a minute in their doppelganger check.
            retry: Duration::from_secs(180),
        }
    }
}

impl Timeouts {
    /// The same limit for everything, at most a second to connect, and no retries of rate-limited
    /// requests. It suits callers that poll nodes on the same machine.
    #[must_use]
    pub fn within(limit: Duration) -> Self {
        Self {
            connect: limit.min(Duration::from_secs(1)),
            answer: limit,
            file: limit,
            health: limit,
            rate_limit: Duration::ZERO,
            retry: limit,
        }
    }
}

/// Receives messages for people about slow operations, and the ids of what is about to be sent.
pub type ProgressCallback = Arc<dyn Fn(&str) + Send + Sync>;
/// Rejects a node by its status, such as another node that has taken over the expected one's port.
pub type StatusCheck = Arc<dyn Fn(&Status) -> Result<()> + Send + Sync>;

/// Settings of a [`Transport`].
#[derive(Clone, Default)]
pub struct TransportOptions {
    pub timeouts: Timeouts,
    pub tls: Tls,
    pub progress: Option<ProgressCallback>,
    /// Applied to every status that a node reports.
    pub status_check: Option<StatusCheck>,
}

impl fmt::Debug for TransportOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut options = f.debug_struct("Options");
        options.field("timeouts", &self.timeouts).field("tls", &self.tls).finish_non_exhaustive()
    }
}

/// HTTP client for the API of nodes. Clones share the open connections and the choice of the
/// current node.
///
/// **Its results come from one node, and are not verified.** A response is checked only for its
/// form, and for being about what was requested. [`Client`](crate::Client) verifies results.
///
/// Of several nodes, one that answers nothing for about a second is left for one that does, and is not used until
/// it answers again. `HTTPS_PROXY` is tried first for `https://`, and `PALISADE_PROXY` is the only way to any node,
/// except for loopback and the hosts in `NO_PROXY`.
///
/// Every request fails with the problem that the node reports, with `api.unreachable` if there is
/// no answer, and with `api.bad_request` if the answer is malformed or lacks a field.
#[derive(Clone, Debug)]
pub struct Transport {
    nodes: Arc<KnownNodes>,
    /// Position of the only node that this clone talks to; `None` for the current node.
    pinned: Option<usize>,
    /// The greatest height at which a node has reported a transaction of this client as included.
    max_known_height: Arc<AtomicU64>,
    watch: Arc<NodeWatch>,
    /// For each known node.
    in_flight: Arc<[InFlight]>,
    options: TransportOptions,
    response_bytes_max: u64,
    signer: Option<(Wallet, ChainId)>,
}

impl Transport {
    /// Creates a transport for nodes with URLs such as `http://host:port` or `https://host:port`.
    /// The first is used until it fails. Nothing is sent yet.
    ///
    /// # Errors
    /// If there is no URL, or a URL, `PALISADE_PROXY` or a file of [`Tls`] is invalid.
    pub fn new(urls: &[impl AsRef<str>], options: TransportOptions) -> Result<Self> {
        let nodes = Arc::new(KnownNodes::new(urls)?);
        let proxies = Proxies::for_nodes()?;
        let mut config = Agent::config_builder();
        if nodes.any_uses_tls() {
            config = config.tls_config(options.tls.for_ureq()?);
        }
        // There are no redirects, so that only the named node gets signed requests.
        let config = config
            .http_status_as_error(false)
            .max_idle_connections(IDLE_CONNECTIONS)
            .max_idle_connections_per_host(IDLE_CONNECTIONS)
            .max_idle_age(IDLE_AGE_MAX)
            .max_redirects(0)
            .proxy(None)
            .build();
        let connect_timeout = options.timeouts.connect;
        let new_agent = move || http::agent(config.clone(), proxies.clone(), connect_timeout);
        Ok(Self {
            watch: Arc::new(NodeWatch::new(Arc::clone(&nodes), new_agent)),
            in_flight: (0..nodes.count()).map(|_| InFlight::default()).collect(),
            nodes,
            pinned: None,
            max_known_height: Arc::default(),
            options,
            response_bytes_max: RESPONSE_BYTES_MAX,
            signer: None,
        })
    }

    /// Returns a clone that signs its requests with `wallet`, as uploads require.
    #[must_use]
    pub fn signed_by(&self, wallet: &Wallet, chain: ChainId) -> Self {
        Self { signer: Some((wallet.clone(), chain)), ..self.clone() }
    }

    /// URL of the current node.
    #[must_use]
    pub fn url(&self) -> &str {
        self.nodes.url(self.position())
    }

    fn position(&self) -> usize {
        self.pinned.unwrap_or_else(|| self.nodes.current())
    }

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.count()
    }

    /// A clone that stays with the current node, even if another thread fails over.
    pub(crate) fn pinned(&self) -> Self {
        self.node_after(0)
    }

    /// A clone that stays with the node that is `steps` after this one in the list.
    pub(crate) fn node_after(&self, steps: usize) -> Self {
        Self { pinned: Some((self.position() + steps) % self.node_count()), ..self.clone() }
    }

    /// A pinned clone for each known node, beginning with this one.
    pub fn each_node(&self) -> impl Iterator<Item = Self> + use<> {
        let first = self.pinned();
        (0..self.node_count()).map(move |steps| first.node_after(steps))
    }

    /// Makes this node the current one of all clones.
    pub(crate) fn select(&self) {
        self.nodes.select(self.position());
    }

    /// Fails over to the next known node, unless this one has been left already.
    pub fn fail_over(&self) {
        self.nodes.fail_over(self.position());
    }

    /// Has this node left if it stops answering, while the caller waits for something else than a request.
    pub(crate) fn watch(&self) -> Watching {
        self.watch.begin(self.position())
    }

    /// Whether this node was left because it has stopped answering.
    pub(crate) fn is_left(&self) -> bool {
        self.nodes.is_left(self.position())
    }

    /// A clone that waits for an answer only as long as for a health check.
    pub(crate) fn with_short_timeout(mut self) -> Self {
        let timeouts = &mut self.options.timeouts;
        timeouts.answer = timeouts.health;
        timeouts.rate_limit = Duration::ZERO;
        self
    }

    /// As [`Self::with_short_timeout`], for the download of a file that has at most this length.
    pub(crate) fn for_small_file(mut self, bytes_max: u64) -> Self {
        self.options.timeouts.file = self.options.timeouts.health;
        self.response_bytes_max = bytes_max;
        self.with_short_timeout()
    }

    pub(crate) fn timeouts(&self) -> &Timeouts {
        &self.options.timeouts
    }

    pub(crate) fn progress(&self, text: &str) {
        if let Some(progress) = &self.options.progress {
            progress(text);
        }
    }

    /// Sends a `GET` request for a path that has no method of its own, and parses the response.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        parse_json(&self.fetch(path, JSON, self.timeouts().answer)?)
    }

    /// Sends a `GET` request for a text, such as `/metrics`.
    pub fn get_text(&self, path: &str) -> Result<String> {
        let bytes = self.fetch(path, "*/*", self.timeouts().answer)?;
        String::from_utf8(bytes).map_err(|error| Problem::new(ErrorCode::ApiBadRequest, error))
    }

    /// Sends a `GET` request for the contents of a file.
    pub fn get_bytes(&self, path: &str) -> Result<Vec<u8>> {
        self.fetch(path, "*/*", self.timeouts().file)
    }

    /// Sends an unsigned `GET` request to a health route. Returns the status and the body, even if
    /// the status is an error.
    pub fn get_any_status(&self, path: &str) -> Result<(u16, Vec<u8>)> {
        self.following_choice(|position| {
            let _watching = self.watch.begin(position);
            let url = format!("{}{path}", self.nodes.url(position));
            let deadline = Deadline::after(self.timeouts().health);
            let response = self.get_unsigned(position, &url, deadline)?;
            self.watch.note_answer(position);
            Ok((response.status().as_u16(), read_body(response, self.response_bytes_max)?))
        })
    }

    /// Downloads a file from a server that need not be a node. `None` if the file is longer than
    /// `bytes_max`, or the status is not 200.
    pub(crate) fn get_small(
        &self,
        name: &str,
        bytes_max: u64,
        deadline: Deadline,
    ) -> Result<Option<Vec<u8>>> {
        let position = self.position();
        let failure = |error: ureq::Error| self.transport_problem(position, &error);
        while !deadline.passed() {
            let response =
                self.get_unsigned(position, &format!("{}/{name}", self.url()), deadline)?;
            let status = response.status().as_u16();
            let mut bytes = Vec::new();
            // One byte more than the limit tells a file that is too long from one that just fits.
            let mut body = response.into_body().into_reader().take(bytes_max + 1);
            body.read_to_end(&mut bytes).map_err(|error| failure(error.into()))?;
            if status != 429 {
                return Ok((status == 200 && body.limit() > 0).then_some(bytes));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(Problem::new(ErrorCode::ApiTimeout, format!("{} took too long", self.url())))
    }

    /// Sends a `POST` request with a JSON body, and parses the response.
    pub fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        let body =
            serde_json::to_vec(body).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
        parse_json(&self.post_bytes(path, JSON, &body, self.timeouts().file)?)
    }

    fn fetch(&self, path: &str, accept: &str, timeout: Duration) -> Result<Vec<u8>> {
        self.fetch_with(path, ("accept", accept), timeout)
    }

    fn fetch_with(&self, path: &str, header: (&str, &str), timeout: Duration) -> Result<Vec<u8>> {
        self.following_choice(|position| {
            self.exchange(position, |url| {
                self.send_idempotent(position, || {
                    let request = self.watch.agent(position).get(format!("{url}{path}"));
                    let request = request.header(header.0, header.1);
                    Ok(self.prepare(request, "GET", url, path, &[], timeout)?.call())
                })
            })
        })
    }

    /// Reads from the node at a position, and again from the current node if that has changed while no answer came.
    fn following_choice<T>(&self, read: impl Fn(usize) -> Result<T>) -> Result<T> {
        for _ in 1..self.node_count() {
            let position = self.position();
            match read(position) {
                Err(problem)
                    if problem.code == ErrorCode::ApiUnreachable && self.position() != position => {
                }
                answer => return answer,
            }
        }
        read(self.position())
    }

    /// The agent for a request that may change something, such as one to the faucet. Only a caller that has chosen
    /// the node knows whether another may be asked, so other requests are not ended early.
    fn writing_agent(&self, position: usize) -> Agent {
        match self.pinned {
            Some(_) => self.watch.agent(position),
            None => self.watch.patient_agent(position),
        }
    }

    fn post_bytes(
        &self,
        path: &str,
        kind: &str,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>> {
        let position = self.position();
        self.exchange(position, |url| {
            let request = self
                .writing_agent(position)
                .post(format!("{url}{path}"))
                .header("content-type", kind);
            Ok(self.prepare(request, "POST", url, path, body, timeout)?.send(body))
        })
    }

    fn put_bytes(&self, path: &str, body: &[u8]) -> Result<Vec<u8>> {
        let position = self.position();
        self.exchange(position, |url| {
            self.send_idempotent(position, || {
                let request = self.writing_agent(position).put(format!("{url}{path}"));
                let request = request.header("content-type", BINARY);
                Ok(self.prepare(request, "PUT", url, path, body, self.timeouts().file)?.send(body))
            })
        })
    }

    /// Sets the timeout of a request, and signs it if this transport has a wallet.
    fn prepare<B>(
        &self,
        request: RequestBuilder<B>,
        method: &str,
        url: &str,
        path: &str,
        body: &[u8],
        timeout: Duration,
    ) -> Result<RequestBuilder<B>> {
        let request = request.config().timeout_global(Some(timeout)).build();
        let Some((wallet, chain)) = &self.signer else {
            return Ok(request);
        };
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let authority = url.split_once("://").map_or("", |(_, authority)| authority);
        let authority = authority.to_ascii_lowercase();
        let digest = auth::content_digest(body);
        let node = self.nodes.id(url);
        let covered = auth::CoveredComponents {
            method,
            authority: &authority,
            path,
            query,
            digest: &digest,
            node: &node,
        };
        let headers =
            auth::sign(&covered, &wallet.key, chain, palisade_clock::unix_seconds(), random()?);
        Ok(request
            .header("content-digest", digest)
            .header(auth::NODE_HEADER, node)
            .header("signature-input", headers.input)
            .header("signature", headers.signature))
    }

    /// Sends an idempotent request, and once more if its connection ends without an answer (RFC 9110, 9.2.2).
    /// A node or proxy may close an idle connection just as it is used again.
    fn send_idempotent(
        &self,
        position: usize,
        send: impl Fn() -> Result<Result<Response, ureq::Error>>,
    ) -> Result<Result<Response, ureq::Error>> {
        match send()? {
            Err(error) if is_closed_by_peer(&error) && !self.nodes.is_left(position) => send(),
            answer => Ok(answer),
        }
    }

    /// Sends a `GET` request without a signature.
    fn get_unsigned(&self, position: usize, url: &str, deadline: Deadline) -> Result<Response> {
        let response = self.send_idempotent(position, || {
            let request = self.watch.agent(position).get(url).config();
            Ok(request.timeout_global(Some(deadline.remaining())).build().call())
        })?;
        response.map_err(|error| self.transport_problem(position, &error))
    }

    /// Calls `send` with the URL of the node at `position`, and returns the body of the response. Converts
    /// an error status to a [`Problem`], and retries while the request is rate-limited. A request that
    /// was signed before the node's id was known is repeated once.
    fn exchange(
        &self,
        position: usize,
        send: impl Fn(&str) -> Result<Result<Response, ureq::Error>>,
    ) -> Result<Vec<u8>> {
        let deadline = Deadline::after(self.timeouts().rate_limit);
        let mut may_sign_again = true;
        let url = self.nodes.url(position);
        loop {
            let watching = self.watch.begin(position);
            let permit = self.in_flight[position].admit(self.timeouts().connect);
            // `send` signs anew each time, because a node accepts each signature only once.
            let response = send(url)?.map_err(|error| self.transport_problem(position, &error))?;
            self.watch.note_answer(position);
            if let Some(Ok(id)) = response.headers().get(auth::NODE_HEADER).map(|id| id.to_str()) {
                self.nodes.set_id(url, id);
            }
            let status = response.status().as_u16();
            let body = read_body(response, self.response_bytes_max)?;
            permit.answered();
            drop(watching);
            if status < 400 {
                return Ok(body);
            }
            let problem = parse_problem(status, &body, url);
            if problem.code == ErrorCode::AuthNode && may_sign_again {
                may_sign_again = false;
                continue;
            }
            if problem.code != ErrorCode::ApiRate || deadline.passed() {
                return Err(problem);
            }
            std::thread::sleep(RATE_LIMIT_PAUSE);
        }
    }

    /// Distinguishes a wrong URL scheme and an untrusted certificate from an unreachable node.
    fn transport_problem(&self, position: usize, error: &ureq::Error) -> Problem {
        let url = self.nodes.url(position);
        let text = if matches!(error, ureq::Error::Timeout(_)) || self.nodes.is_left(position) {
            format!("{url} did not answer in time, and may be frozen or cut off")
        } else {
            format!("{url}: {}", http::describe(error))
        };
        let is_https = url.starts_with("https://");
        let code = match error {
            // This is how a plain HTTP request to a TLS port fails.
            ureq::Error::Protocol(_) if !is_https => ErrorCode::ApiScheme,
            _ if is_https && http::has_tls_error(error, is_untrusted) => ErrorCode::ApiUntrusted,
            _ if is_https && http::has_tls_error(error, is_plain_port) => ErrorCode::ApiScheme,
            _ => ErrorCode::ApiUnreachable,
        };
        let problem = Problem::new(code, text);
        match http::connect_error(error) {
            Some(error) if code == ErrorCode::ApiUnreachable => problem.hint(connect_hint(error)),
            _ => problem,
        }
    }
}

fn is_closed_by_peer(error: &ureq::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error, ureq::Error::Io(it) if matches!(it.kind(), BrokenPipe | ConnectionReset | UnexpectedEof))
}

const fn is_untrusted(error: &rustls::Error) -> bool {
    matches!(error, rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)
}

const fn is_plain_port(error: &rustls::Error) -> bool {
    matches!(error, rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType))
}

const fn connect_hint(error: &ConnectError) -> &'static str {
    match error {
        ConnectError::Name(_) => {
            "Check the name in palisade --api URL. If only a proxy can reach the node, set PALISADE_PROXY to its URL."
        }
        _ => {
            "Check that the node runs, and that the proxy allows CONNECT to its port. NO_PROXY lists the hosts that \
              are reached directly."
        }
    }
}

/// Turns an error with status 404 into `None`.
pub fn optional<T>(answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(problem) if problem.status == 404 => Ok(None),
        other => other.map(Some),
    }
}

/// Whether an error means that something does not exist or is not accessible to this client.
#[must_use]
pub fn is_withheld(problem: &Problem) -> bool {
    matches!(problem.status, 401 | 403 | 404)
}
