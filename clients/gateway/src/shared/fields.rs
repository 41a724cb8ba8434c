//! [`Fields`]: explains what is wrong with a request in the terms of the caller's API.

use palisade_requests::RequestError;

use crate::shared::error::{HttpRefusal, RefusalCode};

#[derive(Clone, Copy)]
pub(crate) struct Fields<'a> {
    /// The caller's name for a member of a request. It gets the request's position in the call and a
    /// JSON pointer into it, which is empty for the input as a whole.
    pub(crate) name: &'a (dyn Fn(usize, &str) -> String + Sync),
    /// What the caller must set to allow truncation, such as "truncate to true".
    pub(crate) truncation: &'static str,
}

impl Fields<'_> {
    /// The same error has the same status and code whether the gateway or the validators found it.
    pub(crate) fn refuse(&self, at: usize, error: &RequestError, why: &str) -> HttpRefusal {
        let name = |member| (self.name)(at, member);
        match error {
            RequestError::TooLong { member, tokens, tokens_max } => {
                self.too_long(at, member, &format!("{tokens} tokens or more"), *tokens_max)
            }
            RequestError::Invalid { member } if member == "/truncate" => {
                let why =
                    format!("{why}; a limit that leaves no token for the text must be raised");
                HttpRefusal::invalid(&name(member), why)
            }
            RequestError::Invalid { member } => HttpRefusal::invalid(&name(member), why),
            RequestError::WrongTask { .. } => HttpRefusal::invalid("model", why),
            RequestError::FormatRefused => HttpRefusal::unsupported(&name("/format"), why),
            RequestError::Malformed
            | RequestError::ChatRefused { .. }
            | RequestError::TemplateFailed
            | RequestError::TokenizerFailed => HttpRefusal::invalid(&name(""), why),
            // The SDK has not resubmitted it, so no job may have the fuel for that many tokens.
            RequestError::FuelExhausted { needed: Some(fuel) } => {
                let why = format!(
                    "needs {fuel} fuel, which is more than its job may have; shorten the text or \
                     the answer"
                );
                HttpRefusal::too_long(&name(""), why)
            }
            _ => {
                let advice = "the same input will fail again, so change it or the model";
                HttpRefusal::new(
                    RefusalCode::RequestFailed,
                    format!("{}: {why}; {advice}", name("")),
                )
            }
        }
    }

    pub(crate) fn too_long(
        &self,
        at: usize,
        member: &str,
        size: &str,
        tokens_max: u32,
    ) -> HttpRefusal {
        let setting = self.truncation;
        let why = format!(
            "{size}; the model takes {tokens_max} tokens. Shorten the text, or set {setting}"
        );
        HttpRefusal::too_long(&(self.name)(at, member), why)
    }
}
