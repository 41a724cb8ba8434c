//! [`Texts`]: a call for a model that embeds or classifies, in any protocol. Each text is a request
//! of its own, so its proof shows no other text.

use std::sync::Arc;

use palisade_requests::{Card, RequestBody, Side, Truncate};

use crate::apis::gateway::Gateway;
use crate::apis::references::References;
use crate::calls::request::HttpRequest;
use crate::calls::{Call, CallAnswer};
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;

/// The most texts of a call, as at OpenAI.
const TEXTS_MAX: usize = 2048;

/// The settings that apply to all texts of a call.
pub(crate) struct Texts {
    /// The field that lists them.
    pub(crate) param: &'static str,
    /// As [`Fields::truncation`].
    pub(crate) truncation: &'static str,
    pub(crate) references: References,
    pub(crate) store: Option<bool>,
}

impl Texts {
    /// Returns an answer for each text, in the same order.
    pub(crate) async fn run(
        &self,
        gateway: &Arc<Gateway>,
        http: &HttpRequest,
        served: &Arc<ServedModel>,
        bodies: Vec<RequestBody>,
    ) -> Result<Vec<CallAnswer>> {
        self.check_count(bodies.len())?;
        let requests = self.references.label(http, served, self.param, bodies).await?;
        let name = |at, _: &str| format!("{}[{at}]", self.param);
        let fields = Fields { name: &name, truncation: self.truncation };
        Call::begin(&gateway.payer, http, served, self.store, fields).await?.run(requests).await
    }

    pub(crate) fn check_count(&self, count: usize) -> Result<()> {
        if !(1..=TEXTS_MAX).contains(&count) {
            let why = format!("must have 1 to {TEXTS_MAX} texts, not {count}");
            return Err(HttpRefusal::invalid(self.param, why));
        }
        Ok(())
    }
}

/// Truncation to the length in the field `param`. As in vLLM, -1 stands for the model's context.
pub(crate) fn truncate_to(card: &Card, param: &str, tokens: i64, side: Side) -> Result<Truncate> {
    let max = card.tokens_max;
    match u32::try_from(tokens) {
        _ if tokens == -1 => Ok(Truncate { tokens: max, side }),
        Ok(tokens) if (1..=max).contains(&tokens) => Ok(Truncate { tokens, side }),
        _ => Err(HttpRefusal::invalid(param, format!("must be -1, or from 1 to {max}"))),
    }
}
