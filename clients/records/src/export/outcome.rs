//! [`Outcome`]: what a list shows of a response.

use std::borrow::Cow;

use palisade_requests::{RequestError, Response};
use serde::Deserialize;

use crate::record::decode_response;
use crate::{RecordId, Result, damaged};

/// All members are empty for the answer of a model without a policy, and for a record without a response.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "it holds applicants' data")]
pub struct Outcome<'a> {
    /// The band that the model's policy chose.
    pub decision: Option<Cow<'a, str>>,
    pub score: Option<f32>,
    /// The columns that have counted against the request, the strongest first.
    pub reasons: Vec<Cow<'a, str>>,
    /// Why the request has no answer.
    pub error: Option<String>,
}

/// The members of a [`Response`] that are shown. Reading all of it would copy each value twice.
#[derive(Deserialize)]
struct ShownMembers<'a> {
    #[serde(borrow)]
    decision: Option<ShownDecision<'a>>,
    #[serde(borrow)]
    reasons: Option<Vec<ShownReason<'a>>>,
}

#[derive(Deserialize)]
struct ShownDecision<'a> {
    #[serde(borrow)]
    band: Cow<'a, str>,
    score: f32,
}

#[derive(Deserialize)]
struct ShownReason<'a> {
    #[serde(borrow)]
    column: Cow<'a, str>,
}

impl<'a> Outcome<'a> {
    /// Reads the encoded response of the record `id`.
    ///
    /// # Errors
    /// `records.damaged` if it is no response.
    pub fn of(id: RecordId, response: Option<&'a [u8]>) -> Result<Self> {
        let Some(response) = response else { return Ok(Self::default()) };
        if RequestError::code_of(response).is_some()
            && let Response::Error(error) = decode_response(id, response)?
        {
            return Ok(Self { error: Some(error.to_string()), ..Self::default() });
        }
        // This stops at the end of the JSON, which the elements of tensors may follow.
        let shown = ShownMembers::deserialize(&mut serde_json::Deserializer::from_slice(response));
        let shown = shown.map_err(|_| damaged(format!("the response of {id} is unreadable")))?;
        let (decision, score) = shown.decision.map(|it| (it.band, it.score)).unzip();
        let reasons = shown.reasons.unwrap_or_default().into_iter().map(|it| it.column).collect();
        Ok(Self { decision, score, reasons, error: None })
    }
}
