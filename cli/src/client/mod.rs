//! Client of the HTTP API, used by commands that talk to a node over TCP.
//!
//! [`ApiClient`] sends and signs single requests. [`node_client::NodeClient`] builds on it: it adds
//! the local chain and keys, fails over to a node that is in sync (`readiness`), and follows
//! transactions until a block includes them (`transact`).

mod decisions;
pub(crate) mod discovery;
mod known_nodes;
pub(crate) mod node_client;
mod nonce_spender;
mod readiness;
mod response;
mod sent_txs;
pub(crate) mod signed_tx;
#[cfg(test)]
mod tests;
mod transact;
mod trust;
mod tx_errors;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use api::{ErrorCode, Problem, auth};
use keystore::format::random;
use node::clock;
use node::home::Home;
use node::problem::from_error;
use protocol::digest::ChainId;
use protocol::keys::SecretKey;
use serde_json::Value;
use ureq::Agent;

use self::known_nodes::KnownNodes;
use self::response::{Response, parse_json, parse_problem, read_body};
use crate::global_options::Global;

/// HTTP client for the API of nodes. It signs requests if it has a key. Clones share the choice of
/// the current node.
#[derive(Clone, Debug)]
pub(crate) struct ApiClient {
    nodes: Arc<KnownNodes>,
    agent: Agent,
    signer: Option<(Arc<SecretKey>, ChainId)>,
}

/// How long a rate-limited request is retried.
const RATE_LIMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of requests that transfer files, and of `POST` requests except in `send_tx`.
const FILE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of other requests: twice the node's own timeout for a handler. The connect timeout is
/// not enough, because a testnet's supervisor keeps the port of a killed node open.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of health checks, which a node answers within 5 s.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(6);

type Headers = Vec<(&'static str, String)>;

impl ApiClient {
    /// Creates a client for nodes with URLs such as `http://host:port` or `https://host:port`. For
    /// HTTPS, the trusted certificate authorities come from `--ca`, or else from the node's home
    /// directory and the system.
    pub(crate) fn new(nodes: &[String], global: &Global, home: &Home) -> Result<Self> {
        let nodes = KnownNodes::new(nodes)?;
        let mut config = Agent::config_builder();
        if nodes.any_uses_tls() {
            config = config.tls_config(trust::tls_config(global, home)?);
        }
        // Only the named node gets signed requests: there are no redirects, and no proxy from the
        // environment is used.
        let config = config
            .http_status_as_error(false)
            .timeout_connect(Some(Duration::from_secs(3)))
            .timeout_global(Some(FILE_TIMEOUT))
            .max_redirects(0)
            .proxy(None)
            .build();
        Ok(Self { nodes: Arc::new(nodes), agent: config.new_agent(), signer: None })
    }

    /// Returns a clone of this client that signs its requests with `key`.
    pub(crate) fn with_signer(&self, key: Arc<SecretKey>, chain: ChainId) -> Self {
        Self { signer: Some((key, chain)), ..self.clone() }
    }

    /// Host and port of the URL, which signatures cover.
    fn authority(&self) -> &str {
        let after_scheme = self.base().split_once("://");
        after_scheme.map_or("", |(_, authority)| authority)
    }

    /// The signature headers of a request; none without a key.
    fn signature_headers(&self, method: &str, path: &str, body: &[u8]) -> Result<Headers> {
        let Some((key, chain)) = &self.signer else {
            return Ok(Vec::new());
        };
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let authority = self.authority().to_ascii_lowercase();
        let digest = auth::content_digest(body);
        let request =
            auth::CoveredComponents { method, authority: &authority, path, query, digest: &digest };
        let now = clock::unix_seconds();
        let headers = auth::sign(&request, key, chain, now, random()?);
        Ok(vec![
            ("content-digest", digest),
            ("signature-input", headers.input),
            ("signature", headers.signature),
        ])
    }

    /// URL of the current node.
    pub(crate) fn base(&self) -> &str {
        self.nodes.current()
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base())
    }

    /// Sends a `GET` request and parses the JSON response.
    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        parse_json(&self.fetch(path, "application/json", ANSWER_TIMEOUT)?)
    }

    /// Sends a `GET` request for the canonical binary encoding of an object instead of its JSON.
    fn get_canonical(&self, path: &str) -> Result<Vec<u8>> {
        self.fetch(path, "application/octet-stream", ANSWER_TIMEOUT)
    }

    /// Sends a `GET` request for the contents of a file.
    pub(crate) fn get_bytes(&self, path: &str) -> Result<Vec<u8>> {
        self.fetch(path, "*/*", FILE_TIMEOUT)
    }

    /// Sends a `GET` request; retries when rate-limited.
    fn fetch(&self, path: &str, accept: &str, timeout: Duration) -> Result<Vec<u8>> {
        retry_while_rate_limited(|| {
            let request = self.agent.get(self.url(path)).config();
            let request = request.timeout_global(Some(timeout)).build();
            let mut request = request.header("accept", accept);
            for (name, value) in self.signature_headers("GET", path, &[])? {
                request = request.header(name, value);
            }
            read_body(self.check_status(request.call())?)
        })
    }

    /// Sends a `GET` request and parses the JSON response; `None` for status 404.
    pub(crate) fn get_optional(&self, path: &str) -> Result<Option<Value>> {
        match self.get(path) {
            Ok(value) => Ok(Some(value)),
            Err(error) => match error.downcast_ref::<Problem>() {
                Some(problem) if problem.status == 404 => Ok(None),
                _ => Err(error),
            },
        }
    }

    /// Sends an unsigned `GET` request to a health route. Returns the status and the body, even if
    /// the status is an error.
    pub(crate) fn get_any_status(&self, path: &str) -> Result<(u16, Vec<u8>)> {
        let request = self.agent.get(self.url(path)).config();
        let request = request.timeout_global(Some(HEALTH_TIMEOUT)).build();
        let response = request.call();
        let response = response.map_err(|error| self.transport_problem(&error))?;
        let status = response.status().as_u16();
        Ok((status, read_body(response)?))
    }

    /// Sends a signed transaction. Sending the same bytes again has no further effect.
    pub(crate) fn send_tx(&self, bytes: &[u8]) -> Result<Value> {
        let answer = self.post_within(ANSWER_TIMEOUT, "/v1/tx", bytes)?;
        // A response that is not JSON does not mean a rejection: it may come from a proxy, and the
        // node may have accepted the transaction.
        let to_unreachable = |error: anyhow::Error| {
            Problem::new(ErrorCode::ApiUnreachable, from_error(&error).detail)
        };
        Ok(parse_json(&answer).map_err(to_unreachable)?)
    }

    /// Sends a `POST` request with a binary body.
    pub(crate) fn post(&self, path: &str, body: &[u8]) -> Result<Value> {
        parse_json(&self.post_within(FILE_TIMEOUT, path, body)?)
    }

    /// Sends a `POST` request with a binary body and returns the body of the response; retries when
    /// rate-limited.
    fn post_within(&self, timeout: Duration, path: &str, body: &[u8]) -> Result<Vec<u8>> {
        retry_while_rate_limited(|| {
            let request = self.agent.post(self.url(path)).config();
            let request = request.timeout_global(Some(timeout)).build();
            let mut request = request.header("content-type", "application/octet-stream");
            for (name, value) in self.signature_headers("POST", path, body)? {
                request = request.header(name, value);
            }
            read_body(self.check_status(request.send(body))?)
        })
    }

    /// Sends an unsigned `POST` request with a JSON body; retries when rate-limited.
    pub(crate) fn post_json(&self, path: &str, body: &Value) -> Result<Value> {
        retry_while_rate_limited(|| {
            let request = self.agent.post(self.url(path));
            let request = request.header("content-type", "application/json");
            let response = self.check_status(request.send(body.to_string()))?;
            parse_json(&read_body(response)?)
        })
    }

    /// Sends a `PUT` request with a binary body; retries when rate-limited.
    pub(crate) fn put(&self, path: &str, body: &[u8]) -> Result<()> {
        retry_while_rate_limited(|| {
            let mut request =
                self.agent.put(self.url(path)).header("content-type", "application/octet-stream");
            for (name, value) in self.signature_headers("PUT", path, body)? {
                request = request.header(name, value);
            }
            self.check_status(request.send(body)).map(drop)
        })
    }

    /// Distinguishes a wrong URL scheme and an untrusted certificate from an unreachable node.
    fn transport_problem(&self, error: &ureq::Error) -> anyhow::Error {
        let text = format!("{}: {error}", self.base());
        let is_https = self.base().starts_with("https://");
        // A plain HTTP request to a TLS port fails as a protocol error; TLS to a plain port fails
        // with rustls's `InvalidContentType`.
        let code = match error {
            ureq::Error::Protocol(_) if !is_https => ErrorCode::ApiScheme,
            _ if is_https && text.contains("certificate") => ErrorCode::ApiUntrusted,
            _ if is_https && text.contains("InvalidContentType") => ErrorCode::ApiScheme,
            _ => ErrorCode::ApiUnreachable,
        };
        Problem::new(code, text).into()
    }

    /// Converts a response with an error status to a [`Problem`].
    fn check_status(&self, response: Result<Response, ureq::Error>) -> Result<Response> {
        let response = response.map_err(|error| self.transport_problem(&error))?;
        let status = response.status().as_u16();
        if status < 400 {
            return Ok(response);
        }
        Err(parse_problem(status, &read_body(response)?, self.base()).into())
    }
}

/// Retries a request while it is rate-limited, for up to [`RATE_LIMIT_TIMEOUT`].
fn retry_while_rate_limited<T>(request: impl Fn() -> Result<T>) -> Result<T> {
    let start = clock::instant();
    loop {
        match request() {
            Err(error) if is_rate_limited(&error) && start.elapsed() < RATE_LIMIT_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(250));
            }
            other => return other,
        }
    }
}

fn is_rate_limited(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Problem>().is_some_and(|problem| problem.code == ErrorCode::ApiRate)
}

/// Whether an error means that something does not exist or is not accessible to this client.
pub(crate) fn is_withheld(error: &anyhow::Error) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| matches!(problem.status, 401 | 403 | 404))
}

/// The string field `key` of a JSON object; empty if there is none.
pub(crate) fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// The field `key` of a JSON object, given as a number or a decimal string; 0 if there is none.
pub(crate) fn number(value: &Value, key: &str) -> u64 {
    match value.get(key) {
        Some(Value::String(text)) => text.parse().unwrap_or_default(),
        Some(other) => other.as_u64().unwrap_or_default(),
        None => 0,
    }
}
