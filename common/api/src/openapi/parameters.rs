//! The parameters of routes in the OpenAPI document, with their constraints.

use palisade_protocol::manifest::CHUNK_BYTES;
use utoipa::ToSchema;
use utoipa::openapi::path::{ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Required, Schema};

use crate::delivery::OUTPUT_GRANT_HEADER;
use crate::delivery::OnShortage;
use crate::jobs::JobStatus;
use crate::wire;

/// Pattern of the id of an event in the stream.
pub(super) const EVENT_ID: &str = "^[0-9]+-[0-9]+$";

pub(super) fn text() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn matching(pattern: &str) -> ObjectBuilder {
    text().pattern(Some(pattern))
}

fn integer() -> ObjectBuilder {
    let format = SchemaFormat::KnownFormat(KnownFormat::Int64);
    ObjectBuilder::new().schema_type(Type::Integer).format(Some(format)).minimum(Some(0))
}

fn path(name: &str, schema: impl Into<RefOr<Schema>>) -> ParameterBuilder {
    required(
        ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path).schema(Some(schema)),
    )
}

fn query(name: &str, schema: impl Into<RefOr<Schema>>, description: &str) -> ParameterBuilder {
    let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Query);
    parameter.schema(Some(schema)).description(Some(description))
}

pub(crate) fn required(parameter: ParameterBuilder) -> ParameterBuilder {
    parameter.required(Required::True)
}

/// A segment of the path with a schema that a response has, too.
pub(crate) fn in_path<T: ToSchema>(name: &str) -> ParameterBuilder {
    path(name, Ref::from_schema_name(T::name()))
}

pub(crate) fn id_prefix() -> ParameterBuilder {
    path("id", matching("^[0-9A-Fa-f]{8,64}$"))
        .description(Some("The id, or at least its first 8 digits."))
}

pub(crate) fn block() -> ParameterBuilder {
    path("block", matching("^([0-9]{1,20}|[0-9A-Fa-f]{8,64})$")).description(Some(
        "The height of the block, or its id, or at least the first 8 digits of the id. Digits \
         without a letter are a height.",
    ))
}

pub(crate) fn height_or_latest() -> ParameterBuilder {
    path("height", matching("^([0-9]{1,19}|latest)$"))
        .description(Some("The height of the block, or `latest`."))
}

pub(crate) fn tile_level() -> ParameterBuilder {
    path("level", integer().maximum(Some(7))).description(Some("0 for the hashes of leaves."))
}

pub(crate) fn tile_name() -> ParameterBuilder {
    path("tile", matching(r"^(x[0-9]{3}/){0,5}[0-9]{3}(\.p/[1-9][0-9]{0,2})?$"))
        .description(Some(
            "The rest of the path: the index in groups of three digits, as in `x001/234`, and the \
             width of a partial tile, as in `004.p/210`. Do not percent-encode the slashes.",
        ))
        .example(Some("000.p/1".into()))
}

pub(crate) fn proposal_id() -> ParameterBuilder {
    path("id", integer().minimum(Some(1)))
}

pub(crate) fn on_shortage() -> ParameterBuilder {
    let description = "What to do with a job while too few validators can run it: `refuse`, which is the \
                       default, or `wait`, to queue it until its expiry.";
    query(OnShortage::PARAMETER, matching("^(refuse|wait)$"), description)
}

pub(crate) fn depositor() -> ParameterBuilder {
    let description = "The account whose deposit, or whose member's, is returned as `own_deposit`.";
    query("account", Ref::from_schema_name(wire::Address::name()), description)
}

pub(crate) fn from_listing() -> ParameterBuilder {
    let description =
        "Only listings from this name on: `next` of the previous page, or a name to look up.";
    query("from", Ref::from_schema_name(wire::ListingName::name()), description)
}

pub(crate) fn validator_id() -> ParameterBuilder {
    path("id", matching("^(palval1[0-9a-z]{59}|[0-9A-Fa-f]{64})$"))
        .description(Some("`palval1…`, or 64 hexadecimal digits."))
}

pub(crate) fn error_code() -> ParameterBuilder {
    path("code", matching(r"^[a-z_]+(\.[a-z_]+)*$")).example(Some("tx.unknown".into()))
}

/// A number in the query.
pub(crate) fn number(name: &str, description: &str) -> ParameterBuilder {
    query(name, integer(), description)
}

pub(crate) fn limit() -> ParameterBuilder {
    let description = "The most rows to return. It is clamped to the range from 1 to 100.";
    query("limit", integer().default(Some(20.into())), description)
}

/// The cursor of a list that is paged by id. `rows` says which rows the page has.
pub(crate) fn after(rows: &str) -> ParameterBuilder {
    let description = format!("{rows}: `after` of the previous page.");
    query("after", Ref::from_schema_name(wire::Hash::name()), &description)
}

pub(crate) fn job_status() -> ParameterBuilder {
    let description = "Only jobs with this status. A page searches 500 jobs, so it can be empty.";
    query("status", Ref::from_schema_name(<JobStatus as ToSchema>::name()), description)
}

pub(crate) fn search_text() -> ParameterBuilder {
    required(query("q", text().min_length(Some(1)), "The text to look for."))
}

pub(crate) fn chunk_offset() -> ParameterBuilder {
    let offset = integer().default(Some(0.into())).multiple_of(Some(CHUNK_BYTES));
    query("offset", offset, "Where the chunk begins in the file.")
}

pub(crate) fn registered_model() -> ParameterBuilder {
    let description = "The root of the registered model that this is a part of.";
    query("model", Ref::from_schema_name(wire::Hash::name()), description)
}

pub(crate) fn topics() -> ParameterBuilder {
    let description = "Only events of these domains, separated by commas. The default is all.";
    query("topics", matching("^([a-z]+(,[a-z]+)*)?$"), description)
        .example(Some("jobs,chain".into()))
}

pub(crate) fn client() -> ParameterBuilder {
    let description = "Only the submission, the result and the end of this client's jobs.";
    query("client", Ref::from_schema_name(wire::Address::name()), description)
}

pub(crate) fn output_grant() -> ParameterBuilder {
    let description = "The client's grant for this job, in hexadecimal.";
    required(query(OUTPUT_GRANT_HEADER, matching("^[0-9A-Fa-f]{274}$"), description))
        .parameter_in(ParameterIn::Header)
}

pub(crate) fn last_event_id() -> ParameterBuilder {
    let description = "Begin after this event; `0-0` begins with the oldest. By default, the \
        stream begins with the next block.";
    query("Last-Event-ID", matching(EVENT_ID), description)
        .parameter_in(ParameterIn::Header)
        .example(Some("0-0".into()))
}
