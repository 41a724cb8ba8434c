//! [`Metadata`]: the caller's own labels for a request, such as a case number.

use std::collections::BTreeMap;

use palisade_requests::{Request, RequestBody};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error::{HttpRefusal, Result};
use crate::json::TEXT_COPIES;
use crate::request::HttpRequest;

/// Sets the reference for a caller whose framework passes on headers, but not `metadata`.
pub(crate) const REFERENCE_HEADER: &str = "Palisade-Reference";

/// OpenAI's limits.
const ENTRIES_MAX: usize = 16;
const KEY_CHARS_MAX: usize = 64;
const VALUE_CHARS_MAX: usize = 512;
// A character has up to four bytes.
const _: () = assert!(
    ENTRIES_MAX * 4 * (KEY_CHARS_MAX + VALUE_CHARS_MAX + 1)
        <= palisade_requests::REFERENCE_BYTES_MAX
);

/// Up to 16 labels. They become the `reference` of each request, which its proof shows.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(try_from = "BTreeMap<String, String>")]
pub(crate) struct Metadata(BTreeMap<String, String>);

impl Metadata {
    /// A line `key: value` for each entry, or only the value if the one key is `reference`.
    pub(crate) fn reference(&self) -> Option<String> {
        let lines = self.0.iter().map(|(key, value)| format!("{key}: {value}"));
        match (self.0.len(), self.0.get("reference")) {
            (0, _) => None,
            (1, Some(value)) => Some(value.clone()),
            _ => Some(lines.collect::<Vec<_>>().join("\n")),
        }
    }

    pub(crate) fn label(&self, body: RequestBody) -> Request {
        Request { body, reference: self.reference() }
    }

    /// Also reserves the memory for a copy of the reference in each request.
    pub(crate) async fn label_all(
        &self,
        http: &HttpRequest,
        bodies: Vec<RequestBody>,
    ) -> Result<Vec<Request>> {
        let reference = self.reference();
        let bytes = serde_json::to_vec(&reference).map_or(0, |json| json.len());
        http.reserve(bodies.len() * TEXT_COPIES * bytes).await?;
        Ok(bodies.into_iter().map(|body| Request { body, reference: reference.clone() }).collect())
    }
}

/// The requests of a call, with the reference in its [`REFERENCE_HEADER`].
pub(crate) async fn with_header_reference(
    http: &HttpRequest,
    mut requests: Vec<Request>,
) -> Result<Vec<Request>> {
    let Some(reference) = http.header(REFERENCE_HEADER) else { return Ok(requests) };
    if reference.is_empty() || requests.iter().any(|request| request.reference.is_some()) {
        let why = "must be a text in UTF-8, and the body must not give a reference too";
        return Err(HttpRefusal::invalid(REFERENCE_HEADER, why));
    }
    http.reserve(requests.len() * TEXT_COPIES * reference.len()).await?;
    for request in &mut requests {
        request.reference = Some(reference.to_owned());
    }
    Ok(requests)
}

impl TryFrom<BTreeMap<String, String>> for Metadata {
    type Error = String;

    fn try_from(entries: BTreeMap<String, String>) -> Result<Self, String> {
        let fits = |(key, value): (&String, &String)| {
            key.chars().count() <= KEY_CHARS_MAX && value.chars().count() <= VALUE_CHARS_MAX
        };
        if entries.len() > ENTRIES_MAX || !entries.iter().all(fits) {
            return Err(format!(
                "must have at most {ENTRIES_MAX} entries, with keys of up to {KEY_CHARS_MAX} \
                 characters and values of up to {VALUE_CHARS_MAX}"
            ));
        }
        Ok(Self(entries))
    }
}
