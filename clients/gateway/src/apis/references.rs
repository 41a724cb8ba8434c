//! [`References`]: gives each request of a call the reference of its case.

use palisade_requests::{Request, RequestBody};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::apis::cases::{CaseChecker, may_share_reference};
use crate::apis::metadata::Metadata;
use crate::apis::refused::refuse_any;
use crate::calls::REFERENCE_HEADER;
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::TEXT_COPIES;

const LIST: &str = "references";

/// Your own label for one text or row, such as a case number. A JSON number is taken as it is written.
#[derive(Clone, ToSchema)]
pub(crate) struct Reference(pub(crate) String);

/// The fields of a body that give references.
#[derive(Clone, Default)]
pub(crate) struct References {
    /// One for the whole call.
    pub(crate) metadata: Metadata,
    /// One for each item.
    pub(crate) list: Option<Vec<Reference>>,
}

impl<'de> Deserialize<'de> for Reference {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = Box::<RawValue>::deserialize(deserializer)?;
        match value.get().as_bytes() {
            [b'-' | b'0'..=b'9', ..] => Ok(Self(value.get().to_owned())),
            _ => serde_json::from_str(value.get())
                .map(Self)
                .map_err(|_| D::Error::custom("must be a string or a number")),
        }
    }
}

impl References {
    pub(crate) fn new(metadata: Metadata, list: Option<Vec<Reference>>) -> Self {
        Self { metadata, list }
    }

    /// A request for each item in the field `param`.
    pub(crate) async fn label(
        &self,
        http: &HttpRequest,
        served: &ServedModel,
        param: &str,
        bodies: Vec<RequestBody>,
    ) -> Result<Vec<Request>> {
        let references = self.of_items(http, served, bodies.len()).await?;
        let name = |at| format!("{param}[{at}]");
        let mut checker = CaseChecker::new(served, &name);
        let labelled = bodies.into_iter().zip(references).enumerate();
        let check = |(at, (body, reference))| checker.request(at, Request { body, reference });
        refuse_any(labelled.map(check), name)
    }

    /// The reference that the call gives each of `count` items. It has yet to pass a [`CaseChecker`].
    pub(crate) async fn of_items(
        &self,
        http: &HttpRequest,
        served: &ServedModel,
        count: usize,
    ) -> Result<Vec<Option<String>>> {
        let Some(list) = &self.list else {
            if let Some((param, _)) = self.of_call(http)?
                && count > 1
                && !may_share_reference(served)
            {
                let why = format!(
                    "is one reference for {count} decisions, so each of their proofs would be handed \
                     out for that case; give each its own in the list `{LIST}`"
                );
                return Err(HttpRefusal::invalid(param, why));
            }
            return self.shared(http, count).await;
        };
        if let Some((param, _)) = self.of_call(http)? {
            return Err(HttpRefusal::invalid(LIST, format!("replaces {param}; omit one of them")));
        }
        if list.len() != count {
            let why = format!("must have one entry for each of {count} inputs, not {}", list.len());
            return Err(HttpRefusal::invalid(LIST, why));
        }
        Ok(list.iter().map(|reference| Some(reference.0.clone())).collect())
    }

    /// The reference of the whole call for each of its `count` parts, whose memory this reserves.
    pub(crate) async fn shared(
        &self,
        http: &HttpRequest,
        count: usize,
    ) -> Result<Vec<Option<String>>> {
        let reference = self.of_call(http)?.map(|(_, reference)| reference);
        let bytes = serde_json::to_vec(&reference).map_or(0, |json| json.len());
        http.reserve(count * TEXT_COPIES * bytes).await?;
        Ok(vec![reference; count])
    }

    /// With the name of the field or header that has it.
    fn of_call(&self, http: &HttpRequest) -> Result<Option<(&'static str, String)>> {
        match (http.header(REFERENCE_HEADER), self.metadata.reference()) {
            (None, reference) => Ok(reference.map(|reference| ("metadata", reference))),
            (Some(header), None) if !header.is_empty() => {
                Ok(Some((REFERENCE_HEADER, header.to_owned())))
            }
            (Some(_), _) => {
                let why = "must be a text in UTF-8, and the body must not give a reference too";
                Err(HttpRefusal::invalid(REFERENCE_HEADER, why))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::json::decode_at;

    #[test]
    fn a_number_keeps_its_digits() {
        let decode = |json| decode_at::<Vec<Reference>>(LIST, serde_json::from_str(json).unwrap());
        let list = decode(r#"[20270000000000000000001, 1E5, 1.10, "00123"]"#).unwrap();
        let texts = Vec::from_iter(list.iter().map(|reference| &reference.0));
        assert_eq!(texts, ["20270000000000000000001", "1E5", "1.10", "00123"]);
        let refusal = decode(r#"["a", null]"#).err().unwrap();
        assert_eq!(refusal.message, "references[1]: must be a string or a number");
    }
}
