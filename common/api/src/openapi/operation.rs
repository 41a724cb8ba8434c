//! [`Operation`]: what the OpenAPI document says about one route.

use std::collections::BTreeMap;

use utoipa::openapi::extensions::Extensions;
use utoipa::openapi::header::Header;
use utoipa::openapi::link::LinkBuilder;
use utoipa::openapi::path::{self, ParameterBuilder};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{
    Components, Content, ExternalDocs, HttpMethod, Paths, Ref, RefOr, Required, Response, Schema,
    SecurityRequirement, tag,
};
use utoipa::{PartialSchema, ToSchema};

use super::RouteSummary;
use super::parameters::{EVENT_ID, text};
use crate::endpoints::{Endpoint, Method, UNAUTHORIZED};
use crate::error_code::ErrorCode;
use crate::events::Event;
use crate::problem::ProblemResponse;

/// Name of the security scheme of signed requests.
pub(super) const SIGNATURE_SCHEME: &str = "requestSignature";
/// Name of the response for the errors that all routes have in common.
const COMMON_ERRORS: &str = "Error";
const JSON: &str = "application/json";
const BYTES: &str = "application/octet-stream";

/// The group in which the document lists a route.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tag {
    Transactions,
    Jobs,
    Files,
    Events,
    Chain,
    History,
    Validators,
    Governance,
    Node,
    Health,
}

impl Tag {
    pub(super) const ALL: [Self; 10] = [
        Self::Transactions,
        Self::Jobs,
        Self::Files,
        Self::Events,
        Self::Chain,
        Self::History,
        Self::Validators,
        Self::Governance,
        Self::Node,
        Self::Health,
    ];

    pub(super) fn describe(self) -> tag::Tag {
        let (name, description) = match self {
            Self::Transactions => ("transactions", "Accounts and transactions"),
            Self::Jobs => ("jobs", "Jobs and their results"),
            Self::Files => ("files", "Models and inputs"),
            Self::Events => ("events", "Events as they happen"),
            Self::Chain => ("chain", "Blocks and parameters"),
            Self::History => ("history", "Checkpoints, and the hashes that link proofs to them"),
            Self::Validators => ("validators", "Validators, their seats and offences"),
            Self::Governance => ("governance", "Proposals, upgrades and the pause"),
            Self::Node => ("node", "This node and its peers"),
            Self::Health => ("health", "Probes, also served by the metrics port"),
        };
        tag::TagBuilder::new().name(name).description(Some(description)).build()
    }
}

/// The description of a route, while it is built.
pub(crate) struct Operation {
    method: Method,
    path: &'static str,
    operation: path::Operation,
    /// Content and links of the responses that are not errors.
    success: Response,
    /// The statuses of those responses, with their descriptions; 200 if there are none.
    statuses: Vec<(u16, &'static str)>,
    errors: Vec<ErrorCode>,
    /// The named schemas that the operation refers to.
    schemas: Vec<(String, RefOr<Schema>)>,
}

impl Operation {
    /// `name` is the name of the endpoint's type, and `comment` has the lines of its doc comment.
    pub(crate) fn of<E: Endpoint>(name: &str, tag: Tag, comment: &[&str]) -> Self {
        let mut paragraphs =
            comment.split(|line| line.is_empty()).map(|lines| lines.concat().trim().to_owned());
        let (initial, rest) = name.split_at(1);
        let operation = path::OperationBuilder::new()
            .operation_id(Some(initial.to_lowercase() + rest))
            .tag(tag.describe().name)
            .summary(paragraphs.next().map(|text| text.trim_end_matches('.').to_owned()))
            .description(paragraphs.next());
        Self {
            method: E::METHOD,
            path: E::PATH,
            operation: operation.build(),
            success: Response::default(),
            statuses: Vec::new(),
            errors: Vec::new(),
            schemas: Vec::new(),
        }
    }

    /// Links to a page of the reference.
    pub(crate) fn see(mut self, page: &str, description: &str) -> Self {
        self.operation.external_docs = Some(external_docs(page, description));
        self
    }

    pub(crate) fn must_be_signed(mut self) -> Self {
        let signed = SecurityRequirement::new(SIGNATURE_SCHEME, [""; 0]);
        self.operation.security.get_or_insert_default().push(signed);
        self
    }

    /// A signed request can get more than one without a signature.
    pub(crate) fn may_be_signed(mut self) -> Self {
        self.operation.security = Some(vec![SecurityRequirement::default()]);
        self.must_be_signed()
    }

    pub(crate) fn parameter(mut self, parameter: ParameterBuilder) -> Self {
        self.operation.parameters.get_or_insert_default().push(RefOr::T(parameter.build()));
        self
    }

    pub(crate) fn json_body<T: ToSchema>(mut self) -> Self {
        let content = content_of::<T>(&mut self.schemas);
        self.body(RequestBodyBuilder::new().content(JSON, content))
    }

    pub(crate) fn bytes_body(self, description: &str) -> Self {
        self.body(RequestBodyBuilder::new().description(Some(description)).content(BYTES, binary()))
    }

    fn body(mut self, body: RequestBodyBuilder) -> Self {
        self.operation.request_body = Some(RefOr::T(body.required(Some(Required::True)).build()));
        self
    }

    /// The response is this document.
    pub(crate) fn json<T: ToSchema>(mut self) -> Self {
        let content = content_of::<T>(&mut self.schemas);
        self.returns(JSON, content)
    }

    /// The response is a JSON object that the document does not describe.
    pub(crate) fn any_json(self) -> Self {
        self.returns(JSON, Content::new(Some(ObjectBuilder::new())))
    }

    /// The response is, or can be, binary data.
    pub(crate) fn bytes(self) -> Self {
        self.returns(BYTES, binary())
    }

    /// The response is text.
    pub(crate) fn plain_text(self) -> Self {
        self.returns("text/plain", Content::new(Some(text())))
    }

    /// The response is a stream of server-sent events.
    pub(crate) fn event_stream(mut self) -> Self {
        let member = |description| text().description(Some(description));
        let frame = ObjectBuilder::new()
            .property("id", member("`<height>-<index>`").pattern(Some(EVENT_ID)))
            .property("event", member("The domain, `gap` or `behind`."))
            .property("data", member("An `Event` as JSON."))
            .required("event")
            .required("data");
        content_of::<Event>(&mut self.schemas);
        self.returns("text/event-stream", Content::new(Some(frame))).status(
            200,
            "Server-sent events; the schema describes one of them. In place of events that the \
             node no longer has, there is an event `gap` with `from` and `to`; a node that has \
             not reached the given id begins with an event `behind` with `newest`. These two \
             have no `id`.",
        )
    }

    fn returns(mut self, content_type: &str, content: Content) -> Self {
        self.success.content.insert(content_type.to_owned(), RefOr::T(content));
        self
    }

    /// A status with which the route returns its response.
    pub(crate) fn status(mut self, status: u16, description: &'static str) -> Self {
        self.statuses.push((status, description));
        self
    }

    /// Says that `member` of the response is the parameter of that name of another operation.
    pub(crate) fn link(mut self, name: &str, operation_id: &str, member: &str) -> Self {
        let link = LinkBuilder::new().operation_id(operation_id);
        let link = link.parameter(member, format!("$response.body#/{member}"));
        self.success.links.insert(name.to_owned(), RefOr::T(link.build()));
        self
    }

    /// Errors of this route. The document lists each under the status that its code has.
    pub(crate) fn errors(mut self, codes: &[ErrorCode]) -> Self {
        self.errors.extend_from_slice(codes);
        self
    }

    pub(super) fn summary(&self) -> RouteSummary {
        let summary = self.operation.summary.clone().unwrap_or_default();
        RouteSummary { method: self.method, path: self.path, summary }
    }

    pub(super) fn add_to(mut self, paths: &mut Paths, components: &mut Components) {
        if self.statuses.is_empty() {
            self.statuses.push((200, "OK"));
        }
        let mut responses = BTreeMap::new();
        for (status, description) in self.statuses {
            let mut response = self.success.clone();
            description.clone_into(&mut response.description);
            responses.insert(status, response);
        }
        for code in self.errors.iter().chain(&[ErrorCode::ApiRate, ErrorCode::ApiOverloaded]) {
            let status = code.info().status;
            let response = responses.entry(status).or_insert_with(|| error_headers(status));
            add_error(response, code, &mut self.schemas);
        }
        let all = &mut self.operation.responses.responses;
        all.extend(responses.into_iter().map(|(status, one)| (status.to_string(), RefOr::T(one))));
        all.insert("default".to_owned(), Ref::from_response_name(COMMON_ERRORS).into());
        let method = match self.method {
            Method::GET => HttpMethod::Get,
            Method::POST => HttpMethod::Post,
            Method::PUT => HttpMethod::Put,
            Method::DELETE => HttpMethod::Delete,
        };
        paths.add_path_operation(self.path, vec![method], self.operation);
        add_schemas(components, self.schemas);
    }
}

/// Adds the response for the errors of the checks that precede every handler.
pub(super) fn add_common_errors(components: &mut Components) {
    use ErrorCode::*;
    let mut response = Response::new(
        "Any request can also fail in the checks that all routes have in common, with 400, 401, \
         403, 404, 405, 411, 413, 415, 421, 431, 500, 503 or 504.",
    );
    let others = [
        ApiBadRequest,
        AuthRole,
        ApiCrossSite,
        ApiNotFound,
        ApiMethod,
        ApiLengthRequired,
        ApiBodyTooLarge,
        ApiContentType,
        ApiHost,
        ApiHeadTooLarge,
        Internal,
        ApiOverloaded,
        ApiTimeout,
    ];
    let mut schemas = Vec::new();
    for code in UNAUTHORIZED.iter().chain(&others) {
        add_error(&mut response, code, &mut schemas);
    }
    components.responses.insert(COMMON_ERRORS.to_owned(), RefOr::T(response));
    add_schemas(components, schemas);
}

/// Makes a problem with this code one of the forms of a response.
fn add_error(
    response: &mut Response,
    code: &ErrorCode,
    schemas: &mut Vec<(String, RefOr<Schema>)>,
) {
    let description = format!("{}\n- `{code}`: {}", response.description, code.info().title);
    description.trim_start().clone_into(&mut response.description);
    let problem = RefOr::T(content_of::<ProblemResponse>(schemas));
    response.content.insert("application/problem+json".to_owned(), problem);
}

/// A response with nothing but the headers of errors with this status.
fn error_headers(status: u16) -> Response {
    let headers = match status {
        401 => vec![
            ("Accept-Signature", "The expected form of a signature.", String::schema()),
            ("WWW-Authenticate", "The scheme.", crate::wire::one_of(&["Signature"], "")),
        ],
        429 => {
            let seconds = ObjectBuilder::new().schema_type(Type::Integer).minimum(Some(1));
            vec![("Retry-After", "Seconds to wait.", seconds.into())]
        }
        _ => Vec::new(),
    };
    let mut response = Response::default();
    for (name, description, schema) in headers {
        let mut header = Header::new(schema);
        header.description = Some(description.to_owned());
        // `Header` has no field for this member of the specification.
        header
            .extensions
            .get_or_insert_with(Extensions::default)
            .insert("required".into(), true.into());
        response.headers.insert(name.to_owned(), RefOr::T(header));
    }
    response
}

fn add_schemas(components: &mut Components, schemas: Vec<(String, RefOr<Schema>)>) {
    for (name, schema) in schemas {
        let known = components.schemas.entry(name.clone()).or_insert_with(|| schema.clone());
        assert!(*known == schema, "two types are named {name}");
    }
}

/// A reference to the schema of `T`, which is added to `schemas` with all that it refers to.
fn content_of<T: ToSchema>(schemas: &mut Vec<(String, RefOr<Schema>)>) -> Content {
    schemas.push((T::name().into(), T::schema()));
    T::schemas(schemas);
    Content::new(Some(Ref::from_schema_name(T::name())))
}

fn binary() -> Content {
    Content::new(Some(text().format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)))))
}

pub(super) fn external_docs(page: &str, description: &str) -> ExternalDocs {
    let mut docs = ExternalDocs::new(page);
    docs.description = Some(description.to_owned());
    docs
}
