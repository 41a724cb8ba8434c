//! Writes tools, calls and results into plain messages, for a template that would drop them.

use minijinja::Error;

use super::json::dumps;
use crate::{CallSyntax, Chat, Message, Role, Tool};

/// The tools are described in the first message, which has the role `first`.
pub(super) fn rewrite(chat: &Chat, first: Role) -> Result<Chat, Error> {
    let mut messages = Vec::new();
    // Many templates insist that user and assistant take turns.
    for turn in chat.messages.chunk_by(|one, next| {
        one.role == Role::Tool && matches!(next.role, Role::Tool | Role::User)
    }) {
        let content = turn.iter().map(content_of).collect::<Result<Vec<_>, _>>()?.join("\n");
        messages.push(match turn[0].role {
            Role::Tool => Message::new(Role::User, content),
            role => Message { name: turn[0].name.clone(), ..Message::new(role, content) },
        });
    }
    if !chat.tools.is_empty() {
        let description = describe(&chat.tools)?;
        match messages.first_mut().filter(|message| message.role == first) {
            Some(message) => message.content.extend(["\n\n", &description]),
            None => messages.insert(0, Message::new(first, description)),
        }
    }
    Ok(Chat { messages, tools: Vec::new(), variables: chat.variables.clone(), ..*chat })
}

fn describe(tools: &[Tool]) -> Result<String, Error> {
    let lines = tools.iter().map(dumps).collect::<Result<Vec<_>, _>>()?.join("\n");
    let example = CallSyntax::hermes().write(&[("...", "{...}")]);
    Ok(format!(
        "You can call these functions:\n<tools>\n{lines}\n</tools>\nTo call one, write:\n{example}"
    ))
}

fn content_of(Message { role, content, tool_calls, .. }: &Message) -> Result<String, Error> {
    if *role == Role::Tool {
        return Ok(format!("<tool_response>\n{content}\n</tool_response>"));
    }
    if tool_calls.is_empty() {
        return Ok(content.clone());
    }
    let calls =
        tool_calls.iter().map(|call| Ok((&*call.function.name, dumps(&call.function.arguments)?)));
    let calls = CallSyntax::hermes().write(&calls.collect::<Result<Vec<_>, Error>>()?);
    Ok(if content.is_empty() { calls } else { format!("{content}\n{calls}") })
}
