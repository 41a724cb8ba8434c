//! [`HttpRequest`]: what a handler knows about an HTTP request besides its body.

use std::sync::{Arc, OnceLock};

use palisade_http::ConnectionHandle;
use palisade_http::header::HeaderMap;
use palisade_records::Persistence;
use palisade_records::access_log::Principal;
use palisade_records::tokens::TokenRole;
use serde::de::DeserializeOwned;

use crate::calls::faults::Fault;
use crate::calls::{Attempt, Delivery};
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::memory::Reservation;
use crate::shared::roles::Caller;
use crate::shared::timing::OrderTiming;

/// A call's field `store`, and what the gateway has made of it.
#[derive(Clone, Copy)]
pub(crate) struct CallStorage {
    pub(crate) asked: Option<bool>,
    pub(crate) actual: Persistence,
}

impl CallStorage {
    pub(crate) fn is_stored(self) -> bool {
        self.actual == Persistence::Stored
    }

    pub(crate) fn is_overruled(self) -> bool {
        self.asked == Some(false) && self.is_stored()
    }
}

pub(crate) struct HttpRequest {
    /// The fault that a test has injected, once the request is about to be paid.
    pub(crate) fault: OnceLock<Option<Fault>>,
    /// The header about the warnings of its answers, once it has these.
    pub(crate) warnings: OnceLock<Option<String>>,
    /// Set once its call has begun.
    pub(crate) storage: OnceLock<CallStorage>,
    pub(crate) connection: ConnectionHandle,
    /// As in [`palisade_http::RequestHead`].
    pub(crate) takes_chunks: bool,
    caller: Caller,
    headers: HeaderMap,
    /// The model or id in the path; empty if the route has none.
    pub(crate) parameter: String,
    query: String,
    attempt: Option<Attempt>,
    memory: Arc<Reservation>,
}

impl HttpRequest {
    pub(crate) fn new(
        http: &palisade_http::RequestHead,
        caller: Caller,
        parameter: String,
        attempt: Option<Attempt>,
        memory: Arc<Reservation>,
    ) -> Self {
        Self {
            fault: OnceLock::new(),
            warnings: OnceLock::new(),
            storage: OnceLock::new(),
            connection: http.connection.clone(),
            takes_chunks: http.takes_chunks,
            caller,
            headers: http.headers.clone(),
            parameter,
            query: http.uri.query().unwrap_or_default().to_owned(),
            attempt,
            memory,
        }
    }

    pub(crate) fn role(&self) -> TokenRole {
        self.caller.role
    }

    /// Who the access log names.
    pub(crate) fn actor(&self) -> Principal {
        self.caller.actor.clone()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| str::from_utf8(value.as_bytes()).unwrap_or_default())
    }

    pub(crate) fn query<T: DeserializeOwned>(&self) -> Result<T> {
        decode_query(&self.query)
    }

    /// The parameters with these `names`, and all others.
    pub(crate) fn split_query<T: DeserializeOwned, U: DeserializeOwned>(
        &self,
        names: &[&str],
    ) -> Result<(T, U)> {
        let is_named = |pair: &&str| pair.split('=').next().is_some_and(|it| names.contains(&it));
        let (named, others): (Vec<&str>, Vec<&str>) = self.query.split('&').partition(is_named);
        Ok((decode_query(&named.join("&"))?, decode_query(&others.join("&"))?))
    }

    /// What lets the payer recognise a retry.
    pub(crate) fn attempt(&self) -> &Attempt {
        self.attempt.as_ref().expect("only routes that may pay ask")
    }

    /// `None` unless the request has signed a job or waited for one.
    pub(crate) fn timing(&self) -> Option<OrderTiming> {
        self.attempt.as_ref()?.timing()
    }

    /// How many of its answers another call has recorded.
    pub(crate) fn earlier_answers(&self) -> usize {
        self.attempt.as_ref().map_or(0, Attempt::earlier_answers)
    }

    /// The request's share of the memory budget, for work on other threads.
    pub(crate) fn memory(&self) -> &Arc<Reservation> {
        &self.memory
    }

    /// Takes memory from the budget until the handler returns. This may wait for other requests.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<()> {
        self.memory.add(bytes).await
    }

    /// Reports the handler's error to the payer, and returns what the response must keep.
    pub(crate) fn finish(self, refusal: Option<&HttpRefusal>) -> Delivery {
        self.attempt.map(|attempt| attempt.finish(refusal)).unwrap_or_default()
    }
}

/// Decodes the body of an HTML form.
pub(crate) fn decode_form<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    let decoded = serde_urlencoded::from_bytes(body);
    decoded.map_err(|error| HttpRefusal::invalid("form", format!("{:.300}", error.to_string())))
}

fn decode_query<T: DeserializeOwned>(query: &str) -> Result<T> {
    let decoded = serde_urlencoded::from_str(query);
    decoded.map_err(|error| HttpRefusal::invalid("query", format!("{:.300}", error.to_string())))
}
