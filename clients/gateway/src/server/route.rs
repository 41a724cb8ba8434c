//! [`Route`]: a method and a pattern, with a handler of any of the kinds that there are.

use std::sync::Arc;

use futures::future::BoxFuture;
use palisade_http::Method;
use serde::de::DeserializeOwned;

use crate::apis::gateway::Gateway;
use crate::apis::inference;
use crate::apis::protocol::Protocol::{self, Inference};
use crate::calls::request::HttpRequest;
use crate::shared::error::Result;
use crate::shared::json;
use crate::shared::response::HttpResponse;

/// A handler that takes the bytes of the request's body. It must not block: see [`crate::shared::blocking`].
pub(crate) type HandlerFn =
    dyn for<'a> Fn(&'a Arc<Gateway>, &'a HttpRequest, Vec<u8>) -> HandlerFuture<'a> + Send + Sync;

pub(crate) enum Handler {
    Live,
    Ready,
    Task {
        run: Arc<HandlerFn>,
        body_bytes_max: usize,
    },
    /// It takes an HTML form, whose field `token` replaces the header `Authorization`.
    Form(Arc<HandlerFn>),
}

/// An `async fn(&Arc<Gateway>, &HttpRequest)`. Unlike `AsyncFn`, this can say that its future is `Send`.
pub(super) trait WithoutBody<'a>: Copy + Send + Sync + 'static {
    fn call(self, gateway: &'a Arc<Gateway>, http: &'a HttpRequest) -> HandlerFuture<'a>;
}

/// An `async fn(&Arc<Gateway>, &HttpRequest, T)`.
pub(super) trait WithBody<'a, T>: Copy + Send + Sync + 'static {
    fn call(self, gateway: &'a Arc<Gateway>, http: &'a HttpRequest, body: T) -> HandlerFuture<'a>;
}

pub(super) type HandlerFuture<'a> = BoxFuture<'a, Result<HttpResponse>>;

impl<'a, F, A> WithoutBody<'a> for F
where
    F: Fn(&'a Arc<Gateway>, &'a HttpRequest) -> A + Copy + Send + Sync + 'static,
    A: Future<Output = Result<HttpResponse>> + Send + 'a,
{
    fn call(self, gateway: &'a Arc<Gateway>, http: &'a HttpRequest) -> HandlerFuture<'a> {
        Box::pin(self(gateway, http))
    }
}

impl<'a, F, T, A> WithBody<'a, T> for F
where
    F: Fn(&'a Arc<Gateway>, &'a HttpRequest, T) -> A + Copy + Send + Sync + 'static,
    A: Future<Output = Result<HttpResponse>> + Send + 'a,
{
    fn call(self, gateway: &'a Arc<Gateway>, http: &'a HttpRequest, body: T) -> HandlerFuture<'a> {
        Box::pin(self(gateway, http, body))
    }
}

pub(crate) struct Route {
    pub(crate) method: Method,
    /// It has at most one parameter. `{name}` matches one segment of the path, and `{model:.+}` several.
    pub(crate) pattern: &'static str,
    /// The label in metrics.
    pub(crate) name: &'static str,
    /// Decides the form of errors.
    pub(crate) protocol: Protocol,
    pub(crate) handler: Handler,
}

impl Route {
    pub(super) fn parameter_name(&self) -> Option<&'static str> {
        self.pattern.split_once('{')?.1.split([':', '}']).next()
    }

    /// Whether it needs no token.
    pub(crate) fn is_public(&self) -> bool {
        matches!(self.handler, Handler::Live | Handler::Ready)
    }

    /// Whether it reads or erases records. Such a route never pays.
    pub(crate) fn is_about_records(&self) -> bool {
        matches!(self.name, "proofs" | "register")
    }

    pub(crate) fn may_pay(&self) -> bool {
        self.method == Method::POST && !self.is_about_records()
    }

    /// The methods that it answers. Load balancers probe with HEAD, for which the listener leaves the body out.
    pub(crate) fn methods(&self) -> impl Iterator<Item = &str> {
        let is_probed =
            self.is_public() || self.pattern == "/metrics" || self.pattern.ends_with("/ready");
        std::iter::once(self.method.as_str()).chain(is_probed.then_some("HEAD"))
    }

    pub(super) fn probe(pattern: &'static str, handler: Handler) -> Self {
        Self { method: Method::GET, pattern, name: "health", protocol: Inference, handler }
    }

    pub(super) fn get(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithoutBody<'a>,
    ) -> Self {
        let run: Arc<HandlerFn> = Arc::new(move |gateway, http, _| run.call(gateway, http));
        let handler = Handler::Task { run, body_bytes_max: 0 };
        Self { method: Method::GET, pattern, name, protocol, handler }
    }

    pub(super) fn delete(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithoutBody<'a>,
    ) -> Self {
        Self { method: Method::DELETE, ..Self::get(pattern, name, protocol, run) }
    }

    /// A route whose body is the JSON of a `T`.
    pub(super) fn post<T: DeserializeOwned + Send + 'static>(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithBody<'a, T>,
    ) -> Self {
        let run: Arc<HandlerFn> = Arc::new(move |gateway, http, bytes| {
            Box::pin(async move {
                http.reserve(json::decoded_bytes_max(&bytes, None)?).await?;
                let body = json::decode(&bytes)?;
                drop(bytes);
                run.call(gateway, http, body).await
            })
        });
        let handler = Handler::Task { run, body_bytes_max: json::BYTES_MAX };
        Self { method: Method::POST, pattern, name, protocol, handler }
    }

    pub(super) fn form(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithBody<'a, Vec<u8>>,
    ) -> Self {
        let run: Arc<HandlerFn> =
            Arc::new(move |gateway, http, bytes| run.call(gateway, http, bytes));
        Self { method: Method::POST, pattern, name, protocol, handler: Handler::Form(run) }
    }

    /// A route whose body may have binary tensors after its JSON.
    pub(super) fn tensors(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithBody<'a, Vec<u8>>,
    ) -> Self {
        let run: Arc<HandlerFn> =
            Arc::new(move |gateway, http, bytes| run.call(gateway, http, bytes));
        let handler = Handler::Task { run, body_bytes_max: inference::body_bytes_max() };
        Self { method: Method::POST, pattern, name, protocol, handler }
    }
}
