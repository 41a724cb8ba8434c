//! The OpenAPI document of the public listener, generated from [`endpoints`] and their types.
//!
//! Nodes serve it at `/openapi.json`. `docs/reference/openapi.json` is a copy, which a test keeps
//! equal; `UPDATE_DOCS=1` makes the test rewrite it.

mod examples;
pub(crate) mod operation;
pub(crate) mod parameters;

use std::sync::LazyLock;

use utoipa::openapi::security::{ApiKey, ApiKeyValue, SecurityScheme};
use utoipa::openapi::{Components, Info, License, OpenApi, Paths, Server};

use crate::endpoints::{self, Method};
pub use examples::add_examples;
use operation::{Operation, SIGNATURE_SCHEME, Tag, external_docs};

/// A route as the document lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteSummary {
    pub method: Method,
    /// The path, with `{name}` for each parameter.
    pub path: &'static str,
    /// What the route returns or does, in a few words.
    pub summary: String,
}

/// All routes of the document, ordered by path.
#[must_use]
pub fn routes() -> Vec<RouteSummary> {
    let mut routes: Vec<_> = endpoints::operations().iter().map(Operation::summary).collect();
    routes.sort_by_key(|route| (route.path, route.method.as_str()));
    routes
}

/// The document as JSON.
///
/// # Panics
/// If two different types have the same name, which a test of this crate rules out.
#[must_use]
pub fn json() -> &'static str {
    static JSON: LazyLock<String> = LazyLock::new(|| {
        document().to_pretty_json().expect("all keys of the document are strings") + "\n"
    });
    &JSON
}

fn document() -> OpenApi {
    let mut paths = Paths::new();
    let mut components = Components::new();
    for operation in endpoints::operations() {
        operation.add_to(&mut paths, &mut components);
    }
    operation::add_common_errors(&mut components);
    let signature = include_str!("openapi/request_signature.md").trim_end();
    let signature = ApiKey::Header(ApiKeyValue::with_description("Signature", signature));
    components.add_security_scheme(SIGNATURE_SCHEME, SecurityScheme::ApiKey(signature));

    let mut license = License::new(env!("CARGO_PKG_LICENSE"));
    license.identifier = Some(license.name.clone());
    let mut info = Info::new("Palisade node API", "1");
    info.description = Some(include_str!("openapi/introduction.md").trim_end().to_owned());
    info.license = Some(license);
    let mut server = Server::new("http://127.0.0.1:8645");
    server.description = Some("A node on this machine".to_owned());
    let encodings = "Encodings, ids and signatures, for clients in any language";

    let mut document = OpenApi::new(info, paths);
    document.components = Some(components);
    document.servers = Some(vec![server]);
    document.tags = Some(Tag::ALL.map(Tag::describe).into());
    document.external_docs = Some(external_docs("transactions.md", encodings));
    add_examples(&mut document, include_str!("openapi/examples.json"));
    document
}
