//! [`Reply`]: the assistant's next message with its tool calls, for chat completions and responses.

use palisade_text::Chat;

use super::tools::{Called, ToolCall, Tools};
use crate::error::Result;
use crate::generation::{Generated, Generator, Settings};
use crate::request::Request;

pub(super) struct Reply {
    pub(super) generated: Generated,
    /// `None` if the message has only calls.
    pub(super) content: Option<String>,
    pub(super) calls: Vec<ToolCall>,
}

impl Reply {
    /// The constraint of `settings` applies to a message without calls.
    pub(super) fn generate(
        model: &Generator<'_>,
        request: &Request,
        chat: Chat,
        tools: &Tools,
        mut settings: Settings,
    ) -> Result<Self> {
        let (param, format) = settings.constraint.take().unzip();
        let mut plan = tools.plan(model.codec(), &model.vocabulary, format)?;
        settings.constraint = plan.constraint.take().map(|one| (param.unwrap_or("tools"), one));
        let generated =
            model.chat(request, Chat { tools: tools.definitions(), ..chat }, &settings)?;
        let ids = generated.continuation.text_ids();
        Ok(match plan.calls(&model.vocabulary, &ids, &settings.stop, generated.job) {
            Some(Called { content, calls }) => Self { generated, content, calls },
            None => Self { content: Some(generated.text.clone()), generated, calls: Vec::new() },
        })
    }
}
