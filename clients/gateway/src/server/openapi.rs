//! The OpenAPI document, generated from the types that the handlers read and write.

use palisade_http::Method;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{self, Content, HeaderBuilder, Ref, RefOr, Required, ResponseBuilder};
use utoipa::{OpenApi, PartialSchema as _};

use crate::apis::protocol::{
    ClientError, CohereError, HuggingFaceError, InferenceError, OpenAiError, Protocol,
};
use crate::calls::{AGAIN_HEADER, REFERENCE_HEADER, STORE_HEADER};
use crate::server::route::Route;
use crate::shared::blocking::on_cpu;
use crate::shared::error::Result;
use crate::shared::response::{EARLIER, HttpResponse, JOBS, REQUEST_ID};
use crate::shared::timing::SERVER_TIMING;
use crate::shared::warning::WARNINGS;

#[derive(OpenApi)]
#[openapi(paths(
    crate::apis::openai::models::models,
    crate::apis::openai::models::model,
    crate::apis::openai::chat::chat,
    crate::apis::openai::responses::responses,
    crate::apis::openai::completions::completions,
    crate::apis::openai::embeddings::embeddings,
    crate::apis::huggingface::pipeline::pipeline,
    crate::apis::huggingface::tei::model_predict,
    crate::apis::huggingface::tei::model_rerank,
    crate::apis::huggingface::tei::predict,
    crate::apis::huggingface::tei::rerank,
    crate::apis::cohere::rerank_v1,
    crate::apis::cohere::rerank_v2,
    crate::apis::inference::describe::server_metadata,
    crate::apis::inference::describe::model_metadata,
    crate::apis::inference::describe::model_ready,
    crate::apis::inference::infer,
    crate::apis::tables::predict_rows,
    crate::apis::client_api::account,
    crate::apis::client_api::status,
    crate::apis::client_api::models::open_model,
    crate::apis::client_api::models::push_model,
    crate::apis::client_api::models::remove_model,
    crate::apis::client_api::jobs::submit_or_run,
    crate::apis::client_api::check::check_requests,
    crate::apis::client_api::jobs::fetch_result,
    crate::apis::client_api::fault::set_fault,
    crate::apis::proofs::list_proofs,
    crate::apis::proofs::get_proof,
    crate::apis::proofs::export_proofs,
    crate::apis::proofs::erase_proof,
    crate::apis::proofs::erase_proofs,
    crate::apis::proofs::get_checkpoint,
    crate::apis::register::register_session,
    crate::apis::register::totals::register_overview,
    crate::apis::register::totals::register_totals,
    crate::apis::register::search::register_search,
    crate::apis::register::table::register_table,
    crate::apis::register::download::register_download,
    crate::apis::register::register_erase,
    crate::server::health::live,
    crate::server::health::ready,
    crate::server::health::metrics,
    openapi,
))]
struct Handlers;

#[derive(OpenApi)]
#[openapi(
    info(title = "Palisade gateway", version = "1"),
    security(("token" = [])),
    tags(
        (name = "OpenAI", description = "Chats, completions and embeddings"),
        (name = "Hugging Face", description = "Labels, entities and rankings"),
        (name = "Cohere", description = "Rankings"),
        (name = "Inference protocol", description = "Tensors, and rows of a table"),
        (name = "Gateway", description = "Records and metrics"),
        (name = "Register", description = "What the page at /register asks for"),
        (name = "Python package", description = "For the Python client of the same release"),
    ),
    components(schemas(OpenAiError, InferenceError, HuggingFaceError, CohereError, ClientError)),
)]
struct Common;

/// Read this document
#[utoipa::path(get, path = "/openapi.json", tag = "Gateway",
    responses((status = 200, description = "OpenAPI 3.1", body = Object)))]
pub(super) async fn openapi(routes: fn() -> Vec<Route>) -> Result<HttpResponse> {
    on_cpu(move || HttpResponse::json(&document(&routes()))).await
}

pub(super) fn document(routes: &[Route]) -> openapi::OpenApi {
    let mut document = Common::openapi().merge_from(Handlers::openapi());
    let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    document.components.get_or_insert_default().add_security_scheme("token", bearer);
    for route in routes {
        if let Some(operation) = operation_of(&mut document, route) {
            complete(operation, route);
        }
    }
    palisade_api::openapi::add_examples(&mut document, include_str!("openapi/examples.json"));
    document
}

pub(super) fn operation_of<'a>(
    document: &'a mut openapi::OpenApi,
    route: &Route,
) -> Option<&'a mut Operation> {
    let item = document.paths.paths.get_mut(&route.pattern.replace(":.+", ""))?;
    match route.method {
        Method::POST => item.post.as_mut(),
        Method::DELETE => item.delete.as_mut(),
        _ => item.get.as_mut(),
    }
}

/// Adds what follows from the route: its errors, the parameters in its path, and the headers of payment.
fn complete(operation: &mut Operation, route: &Route) {
    let error = Content::new(Some(Ref::from_schema_name(route.protocol.error_schema())));
    let error = ResponseBuilder::new().description("An error").content("application/json", error);
    operation.responses.responses.insert("default".to_owned(), error.into());
    let mut add = |parameter: ParameterBuilder| {
        let parameter = parameter.schema(Some(String::schema())).build();
        operation.parameters.get_or_insert_default().push(parameter.into());
    };
    if let Some(name) = route.parameter_name() {
        add(ParameterBuilder::new()
            .name(name)
            .parameter_in(ParameterIn::Path)
            .required(Required::True));
    }
    // The routes for Palisade's own clients describe their headers themselves.
    if !route.may_pay() || matches!(route.protocol, Protocol::Client) {
        return;
    }
    let key = ParameterBuilder::new().name("Idempotency-Key").parameter_in(ParameterIn::Header);
    add(key.description(Some("Requests with the same key are paid once")));
    let reference =
        ParameterBuilder::new().name(REFERENCE_HEADER).parameter_in(ParameterIn::Header);
    add(reference.description(Some("Your own label for the request, in place of metadata")));
    let again = ParameterBuilder::new().name(AGAIN_HEADER).parameter_in(ParameterIn::Header);
    add(again.description(Some(
        "Whether requests with a recorded answer are decided again; by default only with a new Idempotency-Key",
    )));
    if let Some(RefOr::T(answer)) = operation.responses.responses.get_mut("200") {
        for (name, text) in [
            (EARLIER, "How many answers were recorded earlier, if any"),
            (REQUEST_ID, "The first request"),
            (JOBS, "All jobs, if at most 48"),
            (WARNINGS, "The codes of all warnings, each with the positions of its proofs"),
            (STORE_HEADER, "`overruled` if the request is recorded in spite of `store: false`"),
            (SERVER_TIMING, "The milliseconds of each phase"),
        ] {
            answer.headers.insert(
                name.to_owned(),
                HeaderBuilder::new().description(Some(text)).build().into(),
            );
        }
    }
}
