//! All routes, each with its handler.

use std::sync::Arc;

use futures::future::BoxFuture;
use palisade_http::Method;
use serde::de::DeserializeOwned;

use crate::Gateway;
use crate::apis::protocol::Protocol::{self, Client, Cohere, HuggingFace, Inference, OpenAi};
use crate::apis::{client_api, cohere, huggingface, inference, openai, proofs, register, tables};
use crate::calls::faults;
use crate::calls::request::HttpRequest;
use crate::server::openapi;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;
use crate::shared::{json, metrics};

/// The first route that matches is taken. The name of a model may contain slashes.
#[rustfmt::skip]
pub(crate) fn all() -> Vec<Route> {
    vec![
        Route::get("/v1/models", "models", OpenAi, openai::models::models),
        Route::post("/v1/models/{model:.+}:predict", "rows", Inference, tables::predict_rows),
        Route::get("/v1/models/{model:.+}", "models", OpenAi, openai::models::model),
        Route::post("/v1/chat/completions", "chat", OpenAi, openai::chat::chat),
        Route::post("/v1/responses", "responses", OpenAi, openai::responses::responses),
        Route::post("/v1/completions", "completions", OpenAi, openai::completions::completions),
        Route::probe("/v2/health/live", Handler::Live),
        Route::probe("/v2/health/ready", Handler::Ready),
        Route::post("/v1/embeddings", "embeddings", OpenAi, openai::embeddings::embeddings),
        Route::post("/models/{model:.+}/predict", "predict", HuggingFace, huggingface::tei::model_predict),
        Route::post("/models/{model:.+}/rerank", "rerank", HuggingFace, huggingface::tei::model_rerank),
        Route::post("/models/{model:.+}", "classify", HuggingFace, huggingface::pipeline::pipeline),
        Route::post("/predict", "predict", HuggingFace, huggingface::tei::predict),
        Route::post("/rerank", "rerank", HuggingFace, huggingface::tei::rerank),
        Route::post("/v1/rerank", "rerank", Cohere, cohere::rerank_v1),
        Route::post("/v2/rerank", "rerank", Cohere, cohere::rerank_v2),
        Route::get("/v2", "metadata", Inference, inference::describe::server_metadata),
        Route::tensors("/v2/models/{model:.+}/infer", "infer", Inference, inference::infer),
        Route::get("/v2/models/{model:.+}/ready", "metadata", Inference, inference::describe::model_ready),
        Route::get("/v2/models/{model:.+}", "metadata", Inference, inference::describe::model_metadata),
        Route::get("/client/account", "client", Client, client_api::account),
        Route::get("/client/status", "client", Client, client_api::status),
        Route::post("/client/models", "client", Client, client_api::models::open_model),
        Route::post("/client/deposits", "client", Client, client_api::models::push_model),
        Route::post("/client/removals", "client", Client, client_api::models::remove_model),
        Route::tensors("/client/jobs", "jobs", Client, client_api::jobs::submit_or_run),
        Route::post("/client/jobs/check", "client", Client, client_api::check::check_requests),
        Route::post("/client/results", "client", Client, client_api::jobs::fetch_result),
        Route::post("/client/fault", "client", Client, faults::set_fault),
        Route::get("/v1/proofs", "proofs", OpenAi, proofs::list_proofs),
        Route::delete("/v1/proofs", "proofs", OpenAi, proofs::erase_proofs),
        Route::get("/v1/proofs/export", "proofs", OpenAi, proofs::export_proofs),
        Route::get("/v1/proofs/{id}", "proofs", OpenAi, proofs::get_proof),
        Route::delete("/v1/proofs/{id}", "proofs", OpenAi, proofs::erase_proof),
        Route::get("/v1/proofs/{id}/checkpoint", "proofs", OpenAi, proofs::get_checkpoint),
        Route::get("/v1/register/session", "register", OpenAi, register::register_session),
        Route::get("/v1/register/overview", "register", OpenAi, register::totals::register_overview),
        Route::post("/v1/register/totals", "register", OpenAi, register::totals::register_totals),
        Route::post("/v1/register/search", "register", OpenAi, register::search::register_search),
        Route::post("/v1/register/table", "register", OpenAi, register::table::register_table),
        Route::form("/v1/register/download", "register", OpenAi, register::download::register_download),
        Route::post("/v1/register/erase", "register", OpenAi, register::register_erase),
        Route::get("/metrics", "metrics", OpenAi, metrics::metrics),
        Route::get("/openapi.json", "openapi", OpenAi, openapi::openapi),
    ]
}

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
trait WithoutBody<'a>: Copy + Send + Sync + 'static {
    fn call(self, gateway: &'a Arc<Gateway>, http: &'a HttpRequest) -> HandlerFuture<'a>;
}

/// An `async fn(&Arc<Gateway>, &HttpRequest, T)`.
trait WithBody<'a, T>: Copy + Send + Sync + 'static {
    fn call(self, gateway: &'a Arc<Gateway>, http: &'a HttpRequest, body: T) -> HandlerFuture<'a>;
}

type HandlerFuture<'a> = BoxFuture<'a, Result<HttpResponse>>;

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
    /// `{name}` matches one segment of the path. One `{name:.+}` may match several.
    pub(crate) pattern: &'static str,
    /// The label in metrics.
    pub(crate) name: &'static str,
    /// Decides the form of errors.
    pub(crate) protocol: Protocol,
    pub(crate) handler: Handler,
}

impl Route {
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

    fn probe(pattern: &'static str, handler: Handler) -> Self {
        Self { method: Method::GET, pattern, name: "health", protocol: Inference, handler }
    }

    fn get(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithoutBody<'a>,
    ) -> Self {
        let run: Arc<HandlerFn> = Arc::new(move |gateway, http, _| run.call(gateway, http));
        let handler = Handler::Task { run, body_bytes_max: 0 };
        Self { method: Method::GET, pattern, name, protocol, handler }
    }

    fn delete(
        pattern: &'static str,
        name: &'static str,
        protocol: Protocol,
        run: impl for<'a> WithoutBody<'a>,
    ) -> Self {
        Self { method: Method::DELETE, ..Self::get(pattern, name, protocol, run) }
    }

    /// A route whose body is the JSON of a `T`.
    fn post<T: DeserializeOwned + Send + 'static>(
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

    fn form(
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
    fn tensors(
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
