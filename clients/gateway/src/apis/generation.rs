//! [`Generator`]: continues or scores prompts, with one job for each, whichever API has asked.

use std::sync::Arc;

use palisade_protocol::digest::Digest;
use palisade_protocol::limits::LONG_FUEL_MAX;
use palisade_records::RecordId;
use palisade_requests::{
    Card, Chat, End, Format, Generated, Generation, Json, Logprobs, Prompt, Request, RequestBody,
    Response, Sampling, Side, Task, ToolChoice, Truncate,
};

use crate::apis::gateway::Gateway;
use crate::apis::references::References;
use crate::calls::request::HttpRequest;
use crate::calls::{Call, CallAnswer, Salt};
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;
use crate::shared::json;
use crate::shared::warning::ProofWarning;

/// Default limits for the tokens of an answer. Completions have the same default as at OpenAI.
pub(crate) const CHAT_TOKENS: u32 = 512;
const COMPLETION_TOKENS: u32 = 16;

/// A model that generates text.
pub(crate) struct Generator<'a> {
    gateway: &'a Arc<Gateway>,
    http: &'a HttpRequest,
    served: Arc<ServedModel>,
    names: ParameterNames,
}

/// What an API calls its parameters, for errors.
#[derive(Clone, Copy)]
pub(crate) struct ParameterNames {
    pub(crate) prompt: &'static str,
    pub(crate) max_tokens: &'static str,
    pub(crate) alternatives: &'static str,
    pub(crate) reasoning: &'static str,
    /// As [`Fields::truncation`].
    pub(crate) truncation: &'static str,
}

/// The generation settings of an API call.
#[derive(Default)]
pub(crate) struct GenerationSettings {
    pub(crate) max_tokens: Option<u32>,
    /// 0 by default, because a client that samples can search for the seed of the answer that it wants.
    pub(crate) temperature: Option<f64>,
    pub(crate) top_p: Option<f64>,
    /// 0 allows all tokens.
    pub(crate) top_k: u32,
    pub(crate) seed: Option<i64>,
    pub(crate) stop: Vec<String>,
    pub(crate) logprobs: Option<Logprobs>,
    /// With the name of the parameter that it comes from.
    pub(crate) format: Option<(&'static str, Format)>,
    /// What the caller's reasoning effort asks for.
    pub(crate) thinking: Option<bool>,
    pub(crate) truncation: Option<Truncation>,
    pub(crate) references: References,
    pub(crate) store: Option<bool>,
}

/// How many of a prompt's last tokens are kept.
#[derive(Clone, Copy)]
pub(crate) enum Truncation {
    Last(u32),
    /// As many as fit in the model's context together with the answer.
    ToFit,
}

/// The verified answer to one prompt.
pub(crate) struct GeneratedReply {
    pub(crate) id: RecordId,
    pub(crate) generated: Generated,
    pub(crate) warnings: Vec<ProofWarning>,
}

impl<'a> Generator<'a> {
    pub(crate) async fn open(
        gateway: &'a Arc<Gateway>,
        http: &'a HttpRequest,
        model: &str,
        names: ParameterNames,
    ) -> Result<Self> {
        let served = gateway.catalog.get(model).await?;
        served.card_for(&[Task::Generation])?;
        Ok(Self { gateway, http, served, names })
    }

    pub(crate) fn root(&self) -> Digest {
        self.served.root
    }

    fn card(&self) -> &Card {
        self.served.card.as_ref().expect("checked when it was opened")
    }

    /// Generates the assistant's next message.
    pub(crate) async fn chat(
        &self,
        mut chat: Chat,
        settings: &GenerationSettings,
    ) -> Result<GeneratedReply> {
        chat.thinking = self.take_thinking(&mut chat, settings)?;
        Ok(self.generate(vec![Prompt::Chat(chat)], settings).await?.remove(0))
    }

    /// A model that can think does so by default, unless its answer must have a format or be a call.
    /// Such answers are short, and thinking would use up their tokens.
    fn take_thinking(&self, chat: &mut Chat, settings: &GenerationSettings) -> Result<bool> {
        let can_think = self.card().chat.is_some_and(|features| features.thinks);
        if settings.thinking == Some(true) && !can_think {
            return Err(HttpRefusal::unsupported(
                self.names.reasoning,
                "this model cannot think; omit it",
            ));
        }
        let wanted = match chat.variables.remove("enable_thinking") {
            None | Some(Json::Null) => settings.thinking,
            Some(Json::Bool(wanted)) if settings.thinking != Some(!wanted) => Some(wanted),
            Some(_) => {
                let why = format!("must be true or false, and agree with {}", self.names.reasoning);
                return Err(HttpRefusal::invalid("chat_template_kwargs.enable_thinking", why));
            }
        };
        let must_call = chat.tools.as_ref().is_some_and(|tools| tools.choice != ToolChoice::Auto);
        Ok(can_think && wanted.unwrap_or(settings.format.is_none() && !must_call))
    }

    /// Returns an answer for each prompt, in the same order.
    pub(crate) async fn generate(
        &self,
        prompts: Vec<Prompt>,
        settings: &GenerationSettings,
    ) -> Result<Vec<GeneratedReply>> {
        settings.check(self.names)?;
        if prompts.len() > 1 {
            let shared = serde_json::to_vec(&(&settings.format, &settings.stop));
            let bytes = json::decoded_bytes_max(&shared.expect("all keys are strings"), None)?;
            self.http.reserve(prompts.len() * bytes).await?;
        }
        let name = |_, member: &str| self.name_of(member, settings).to_owned();
        let fields = Fields { name: &name, truncation: self.names.truncation };
        let call =
            Call::begin(&self.gateway.payer, self.http, &self.served, settings.store, fields)
                .await?;
        let fuel_max = self.gateway.payer.params().await?.job_fuel_max.0;
        let mut bodies = Vec::new();
        for (at, prompt) in prompts.into_iter().enumerate() {
            let generation = self.generation(prompt, settings, &call.salt(), at, fuel_max)?;
            bodies.push(RequestBody::Generation(Box::new(generation)));
        }
        let requests =
            settings.references.label(self.http, &self.served, self.names.prompt, bodies).await?;
        let answers = call.run(requests).await?;
        let replies =
            answers.into_iter().map(|CallAnswer { id, response, warnings, .. }| match response {
                Response::Generation(generated) => {
                    Ok(GeneratedReply { id, generated: *generated, warnings })
                }
                _ => Err(HttpRefusal::unexpected(id)),
            });
        replies.collect()
    }

    fn generation(
        &self,
        prompt: Prompt,
        settings: &GenerationSettings,
        salt: &Salt,
        at: usize,
        fuel_max: u64,
    ) -> Result<Generation> {
        let context = self.card().tokens_max;
        if matches!(&prompt, Prompt::Text(text) if text.is_empty()) {
            return Err(HttpRefusal::invalid(self.names.prompt, "must have at least one token"));
        }
        let default =
            if matches!(prompt, Prompt::Chat(_)) { CHAT_TOKENS } else { COMPLETION_TOKENS };
        let answer = settings.max_tokens.unwrap_or(default.min(context / 2));
        let kept = settings.truncation.map(|truncation| match truncation {
            Truncation::Last(count) => count.min(context),
            Truncation::ToFit => context.saturating_sub(answer).max(1),
        });
        let generation = Generation {
            prompt,
            max_tokens: settings.max_tokens.unwrap_or(default),
            sampling: settings.sampling(salt, at),
            stop: settings.stop.clone(),
            format: settings.format.as_ref().map(|(_, format)| format.clone()),
            logprobs: settings.logprobs,
            truncate: kept.map(|tokens| Truncate { tokens, side: Side::Left }),
        };
        Ok(Generation {
            max_tokens: self.max_tokens(&generation, settings, fuel_max)?,
            ..generation
        })
    }

    /// Refuses a limit of the caller's that cannot fit, and lowers the default one until it does.
    fn max_tokens(
        &self,
        generation: &Generation,
        settings: &GenerationSettings,
        fuel_max: u64,
    ) -> Result<u32> {
        let card = self.card();
        let estimate: u32 = Request::from(generation.clone()).estimate_tokens(card).iter().sum();
        // Only token ids can be counted here.
        let least = if matches!(generation.prompt, Prompt::Tokens(_)) { estimate } else { 1 };
        let wanted = generation.max_tokens;
        let context = card.tokens_max;
        let most_within = |fuel_max: u64, prompt_tokens| {
            largest_up_to(wanted.min(context.saturating_sub(least)), |max_tokens| {
                let request = Request::from(Generation { max_tokens, ..generation.clone() });
                request.fuel(card, &[prompt_tokens]).0.saturating_add(card.fuel.setup) <= fuel_max
            })
        };
        let limits = format!("the model's context of {context} and the limits of a job");
        match (most_within(fuel_max, least), settings.max_tokens) {
            (0, _) if wanted > 0 => {
                let setting = self.names.truncation;
                let why = format!("is too long for {limits}; shorten it, or set {setting}");
                Err(HttpRefusal::too_long(self.names.prompt, why))
            }
            (most, Some(_)) if most < wanted => {
                let why = format!("{limits} allow at most {most}, not {wanted}");
                Err(HttpRefusal::too_long(self.names.max_tokens, why))
            }
            (_, Some(_)) => Ok(wanted),
            (possible, None) => {
                // The estimate is often too high, so it does not get to forbid an answer.
                let most = most_within(fuel_max, estimate).max(possible.div_ceil(8));
                // A job with more fuel may wait behind jobs of many minutes. Up to half of the
                // default is given up to avoid that.
                let modest = most_within(LONG_FUEL_MAX.min(fuel_max), estimate);
                Ok(if modest > most / 2 { modest } else { most })
            }
        }
    }

    fn name_of(&self, member: &str, settings: &GenerationSettings) -> &'static str {
        let names = [
            ("/prompt/chat/tools/choice", "tool_choice"),
            ("/prompt/chat/tools", "tools"),
            ("/prompt/chat/variables", "chat_template_kwargs"),
            ("/format", settings.format.as_ref().map_or("tools", |(param, _)| param)),
            ("/logprobs", self.names.alternatives),
            ("/max_tokens", self.names.max_tokens),
            ("/stop", "stop"),
        ];
        let found = names.into_iter().find(|(prefix, _)| member.starts_with(prefix));
        found.map_or(self.names.prompt, |(_, name)| name)
    }
}

/// The largest number that fits, or else 0. If one fits, all smaller ones must.
fn largest_up_to(max: u32, fits: impl Fn(u32) -> bool) -> u32 {
    let mut low = 0;
    let mut high = max;
    let mut next = max;
    while low < high {
        (low, high) = if fits(next) { (next, high) } else { (low, next - 1) };
        next = low + (high - low).div_ceil(2);
    }
    low
}

impl GenerationSettings {
    fn check(&self, names: ParameterNames) -> Result<()> {
        for (param, value, max) in
            [("temperature", self.temperature, 2.0), ("top_p", self.top_p, 1.0)]
        {
            if value.is_some_and(|value| !(0.0..=max).contains(&value)) {
                return Err(HttpRefusal::invalid(param, format!("must be between 0 and {max}")));
            }
        }
        if self.max_tokens == Some(0) && !self.logprobs.is_some_and(|logprobs| logprobs.prompt) {
            let why = "must be at least 1; to score a text, use /v1/completions with echo";
            return Err(HttpRefusal::invalid(names.max_tokens, why));
        }
        Ok(())
    }

    /// For the prompt at position `at`. A request's seed has 32 bits, so only the lowest are used.
    fn sampling(&self, salt: &Salt, at: usize) -> Option<Sampling> {
        let temperature = self.temperature.filter(|temperature| *temperature > 0.0)?;
        let seed = match (self.seed.map(i64::to_le_bytes), salt.derive(&format!("seed {at}"))) {
            (Some([a, b, c, d, ..]), _) | (None, [a, b, c, d, ..]) => {
                u32::from_le_bytes([a, b, c, d])
            }
        };
        Some(Sampling { temperature, top_k: self.top_k, top_p: self.top_p.unwrap_or(1.0), seed })
    }
}

impl GeneratedReply {
    /// Whether the model or a stop text has ended the answer, and not a limit.
    pub(crate) fn is_complete(&self) -> bool {
        matches!(self.generated.end, End::Complete | End::Stop(_))
    }

    /// `None` if the message has only calls.
    pub(crate) fn content(&self) -> Option<String> {
        let Generated { text, tool_calls, .. } = &self.generated;
        (tool_calls.is_empty() || !text.is_empty()).then(|| text.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_finds_the_largest_number_that_fits() {
        let edges = [0, 1, 2, 7, 8, u32::MAX];
        for max in edges {
            for limit in edges {
                assert_eq!(largest_up_to(max, |number| number <= limit), max.min(limit));
            }
        }
    }
}
