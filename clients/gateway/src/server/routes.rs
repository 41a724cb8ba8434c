//! All routes, each with its handler.

use std::sync::Arc;

use crate::apis::gateway::Gateway;
use crate::apis::protocol::Protocol::{Client, Cohere, HuggingFace, Inference, OpenAi};
use crate::apis::{client_api, cohere, huggingface, inference, openai, proofs, register, tables};
use crate::calls::request::HttpRequest;
use crate::server::route::{Handler, Route};
use crate::server::{health, openapi};
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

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
        Route::tensors("/client/jobs/check", "client", Client, client_api::check::check_requests),
        Route::post("/client/results", "client", Client, client_api::jobs::fetch_result),
        Route::post("/client/fault", "client", Client, client_api::fault::set_fault),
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
        Route::get("/metrics", "metrics", OpenAi, health::metrics),
        Route::get("/openapi.json", "openapi", OpenAi, openapi_document),
    ]
}

/// The label of each route in metrics.
pub(crate) fn names() -> Vec<&'static str> {
    all().iter().map(|route| route.name).collect()
}

async fn openapi_document(_: &Arc<Gateway>, _: &HttpRequest) -> Result<HttpResponse> {
    openapi::openapi(all).await
}

#[cfg(test)]
mod tests {
    use super::openapi::{document, operation_of};
    use super::*;

    #[test]
    fn the_document_has_exactly_the_routes() {
        let routes = all();
        let mut document = document(&routes);
        for route in &routes {
            assert!(operation_of(&mut document, route).is_some(), "{}", route.pattern);
        }
        let all = document.paths.paths.values().flat_map(|it| [&it.get, &it.post, &it.delete]);
        assert_eq!(all.flatten().count(), routes.len());
    }

    #[test]
    fn the_book_has_the_current_document() {
        let path = "../../docs/reference/gateway-openapi.json";
        let current = document(&all()).to_pretty_json().unwrap() + "\n";
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, &current).unwrap();
        }
        let is_current = std::fs::read_to_string(path).unwrap() == current;
        assert!(is_current, "run UPDATE_DOCS=1 cargo test --workspace --lib the_book");
    }
}
