//! [`HttpRequest`]: what a handler knows about an HTTP request besides its body.

use std::net::IpAddr;
use std::sync::OnceLock;

use palisade_http::header::HeaderMap;
use serde::de::DeserializeOwned;

use crate::access::Role;
use crate::error::{Refusal, Result};
use crate::faults::Fault;
use crate::memory::Reservation;
use crate::payer::{Attempt, Delivery};
use crate::timing::Timing;

pub(crate) struct HttpRequest {
    pub(crate) role: Role,
    pub(crate) address: Option<IpAddr>,
    /// The fault that a test has injected, once the request is about to be paid.
    pub(crate) fault: OnceLock<Option<Fault>>,
    headers: HeaderMap,
    /// The parameters in the route's pattern, with their values.
    path: Vec<(String, String)>,
    query: String,
    attempt: Option<Attempt>,
    memory: Reservation,
}

impl HttpRequest {
    pub(crate) fn new(
        http: &palisade_http::Request,
        role: Role,
        path: Vec<(String, String)>,
        attempt: Option<Attempt>,
        memory: Reservation,
    ) -> Self {
        let (headers, query) =
            (http.headers.clone(), http.uri.query().unwrap_or_default().to_owned());
        let address = http.peer.address.map(|address| address.ip());
        Self { role, address, fault: OnceLock::new(), headers, path, query, attempt, memory }
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default())
    }

    /// A parameter of the path; empty if the route has none of this name.
    pub(crate) fn path(&self, name: &str) -> &str {
        self.path.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    pub(crate) fn query<T: DeserializeOwned>(&self) -> Result<T> {
        let query = serde_urlencoded::from_str(&self.query);
        query.map_err(|error| Refusal::invalid("query", format!("{:.300}", error.to_string())))
    }

    /// What lets the payer recognise a retry.
    pub(crate) fn attempt(&self) -> &Attempt {
        self.attempt.as_ref().expect("only POST routes pay")
    }

    /// `None` unless the request has signed a job or waited for one.
    pub(crate) fn timing(&self) -> Option<Timing> {
        self.attempt.as_ref()?.timing()
    }

    /// Takes memory from the budget until the handler returns. This may wait for other requests.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<()> {
        self.memory.add(bytes)
    }

    /// Returns all reserved memory but this much.
    pub(crate) fn hold_only(&self, bytes: usize) {
        self.memory.set(bytes);
    }

    /// Reports the handler's error to the payer, and returns what the response must keep.
    pub(crate) fn finish(self, refusal: Option<&Refusal>) -> (Delivery, Reservation) {
        (self.attempt.map(|attempt| attempt.finish(refusal)).unwrap_or_default(), self.memory)
    }
}
