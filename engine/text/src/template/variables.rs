//! Turns a chat into the variables of `apply_chat_template`, and gives its characters their origins.

use palisade_requests::{Chat, Function, Json, Message, MessageRole, ToolCall};

use super::render::{FUNCTIONS, Renderer};
use super::value::{Arguments, Items, NESTING_MAX, Value, Values};
use super::{ChatSettings, Ending};
use crate::CallSyntax;
use crate::meter::{Result, TextError};
use crate::origin::Segment::{Index, Key, Path};
use crate::origin::{Chars, OWN, Origin, ReadKind, Segment};
use crate::prices;
use crate::row::invalid;

fn parse_date(text: &str) -> Option<time::Date> {
    let number = |start, end| text.get(start..end)?.parse::<u8>().ok();
    let year = text.get(..4)?.parse().ok()?;
    let month = number(5, 7)?.try_into().ok()?;
    time::Date::from_calendar_date(year, month, number(8, 10)?)
        .ok()
        .filter(|date| date.to_string() == text)
}

impl<'a> Renderer<'a> {
    pub(super) fn define_variables(
        &mut self,
        settings: &'a ChatSettings,
        chat: &'a Chat,
        ending: Ending,
    ) -> Result<()> {
        let meter = self.meter;
        let mut messages = Values::new(meter);
        let mut tools = Values::new(meter);
        let list = self.sources.add(None, Path("/prompt/chat/messages"))?;
        for (at, message) in chat.messages.iter().enumerate() {
            let source = self.sources.add(Some(list), Index(at))?;
            messages.push(self.message(source, message)?)?;
        }
        let list = self.sources.add(None, Path("/prompt/chat/tools/functions"))?;
        for (at, function) in chat.tools.iter().flat_map(|tools| &tools.functions).enumerate() {
            let source = self.sources.add(Some(list), Index(at))?;
            tools.push(self.tool(source, function)?)?;
        }
        let uses_tools =
            |one: &Message| one.role == MessageRole::Tool || !one.tool_calls.is_empty();
        if let Some(role) = settings.describes_tools_as
            && (!tools.is_empty() || chat.messages.iter().any(uses_tools))
        {
            messages = self.write_tools_as_text(chat, &messages, &tools, role)?;
            tools.truncate(0);
        }
        self.define_settings(chat)?;
        for (name, token) in &settings.special_tokens {
            self.globals.push((name, Value::own(meter, token)?))?;
        }
        self.globals.append(&[
            ("messages", Value::list(messages)?),
            ("tools", if tools.is_empty() { Value::None } else { Value::list(tools)? }),
            ("documents", Value::None),
            ("add_generation_prompt", Value::Bool(ending == Ending::GenerationPrompt)),
            ("enable_thinking", Value::Bool(chat.thinking)),
        ])
    }

    fn define_settings(&mut self, chat: &'a Chat) -> Result<()> {
        let root = self.sources.add(None, Path("/prompt/chat"))?;
        if let Some(date) = &chat.date {
            let date = parse_date(date).ok_or_else(|| self.refuse(invalid("/prompt/chat/date")))?;
            self.date = Some((date, self.atom(root, Path("/date"))?));
        }
        let source = self.sources.add(Some(root), Path("/variables"))?;
        self.variables = self.members(source, &mut chat.variables.iter(), 0)?;
        let is_function = |name: &String| FUNCTIONS.contains(&name.as_str());
        if chat.reserved_variable().is_some() || chat.variables.keys().any(is_function) {
            return Err(self.refuse(invalid("/prompt/chat/variables")));
        }
        Ok(())
    }

    /// Templates test for members with `in`, so empty ones are left out.
    fn message(&mut self, source: usize, message: &'a Message) -> Result<Value<'a>> {
        let content = self.string(source, "/content", Some(&message.content))?;
        let name = self.string(source, "/name", message.name.as_ref())?;
        let reasoning =
            self.string(source, "/reasoning_content", message.reasoning_content.as_ref())?;
        let list = self.sources.add(Some(source), Path("/tool_calls"))?;
        let mut calls = Values::new(self.meter);
        for (at, call) in message.tool_calls.iter().enumerate() {
            let source = self.sources.add(Some(list), Index(at))?;
            calls.push(self.tool_call(source, call)?)?;
        }
        Value::object(
            self.meter,
            &[
                ("role", Value::own(self.meter, &message.role.to_string())?),
                ("content", content),
                ("name", name),
                ("reasoning_content", reasoning),
                (
                    "tool_calls",
                    if calls.is_empty() { Value::Undefined } else { Value::list(calls)? },
                ),
                (
                    "tool_call_id",
                    self.string(source, "/tool_call_id", message.tool_call_id.as_ref())?,
                ),
            ],
        )
    }

    fn tool_call(&mut self, source: usize, call: &'a ToolCall) -> Result<Value<'a>> {
        let id = self.string(source, "/id", Some(&call.id))?;
        let function = Value::object(
            self.meter,
            &[
                ("name", self.string(source, "/name", Some(&call.name))?),
                ("arguments", self.json(source, Path("/arguments"), &call.arguments, 0)?),
            ],
        )?;
        let kind = Value::own(self.meter, "function")?;
        Value::object(self.meter, &[("type", kind), ("id", id), ("function", function)])
    }

    fn tool(&mut self, source: usize, function: &'a Function) -> Result<Value<'a>> {
        let name = self.string(source, "/name", Some(&function.name))?;
        let description = self.string(source, "/description", function.description.as_ref())?;
        let parameters = match &function.parameters {
            Some(schema) => self.json(source, Path("/parameters"), schema, 0)?,
            None => Value::Undefined,
        };
        // Parameters are always an object, so a template need not say it. Comparing counts as reading.
        if function.parameters.as_ref().and_then(|schema| schema.get("type")?.as_str())
            == Some("object")
        {
            let kind = self.attribute(&parameters, "type")?;
            self.equals(&kind, &Value::own(self.meter, "object")?)?;
        }
        let members = [("name", name), ("description", description), ("parameters", parameters)];
        let kind = Value::own(self.meter, "function")?;
        let function = Value::object(self.meter, &members)?;
        Value::object(self.meter, &[("type", kind), ("function", function)])
    }

    fn trace_member(
        &mut self,
        parent: usize,
        segment: Segment<'a>,
        text: &'a str,
        kind: ReadKind,
    ) -> Result<Chars<'a>> {
        let source = self.sources.add(Some(parent), segment)?;
        self.sources.trace(source, text, kind)
    }

    fn string(
        &mut self,
        parent: usize,
        path: &'a str,
        text: Option<&'a String>,
    ) -> Result<Value<'a>> {
        let Some(text) = text else { return Ok(Value::Undefined) };
        Value::text(self.trace_member(parent, Path(path), text, ReadKind::Text)?)
    }

    /// One origin for all the characters of a number or date.
    fn atom(&mut self, parent: usize, segment: Segment<'a>) -> Result<Origin> {
        Ok(self.trace_member(parent, segment, "0", ReadKind::Whole)?[0].origin)
    }

    fn json(
        &mut self,
        parent: usize,
        segment: Segment<'a>,
        json: &'a Json,
        depth: u8,
    ) -> Result<Value<'a>> {
        self.meter.charge(prices::JSON_VALUE_FUEL)?;
        match json {
            _ if depth > NESTING_MAX => Err(TextError::Failed),
            Json::Null => Ok(Value::None),
            Json::Bool(truth) => Ok(Value::Bool(*truth)),
            Json::Number(number) => {
                let origin = self.atom(parent, segment)?;
                let float = number.as_f64().map(|number| Value::Float(number, origin));
                number
                    .as_i128()
                    .map(|number| Value::Integer(number, origin))
                    .or(float)
                    .ok_or(TextError::Failed)
            }
            Json::String(text) => {
                Value::text(self.trace_member(parent, segment, text, ReadKind::Setting)?)
            }
            Json::Array(items) => {
                let source = self.sources.add(Some(parent), segment)?;
                let mut values = Values::new(self.meter);
                for (at, item) in items.iter().enumerate() {
                    values.push(self.json(source, Index(at), item, depth + 1)?)?;
                }
                Value::list(values)
            }
            Json::Object(members) => {
                let source = self.sources.add(Some(parent), segment)?;
                self.members(source, &mut members.iter(), depth + 1)
            }
        }
    }

    fn members(
        &mut self,
        parent: usize,
        members: &mut dyn Iterator<Item = (&'a String, &'a Json)>,
        depth: u8,
    ) -> Result<Value<'a>> {
        let mut values = Values::new(self.meter);
        for (key, value) in members {
            let source = self.sources.add(Some(parent), Key(key))?;
            values.push(Value::text(self.sources.trace(source, key, ReadKind::Whole)?)?)?;
            values.push(self.json(source, Path(""), value, depth)?)?;
        }
        Items::new(values).map(Value::Map)
    }

    /// Writes tools, calls and results into plain messages, in the syntax of Hermes. The tools are described
    /// in the first message, which has the role `first`.
    fn write_tools_as_text(
        &mut self,
        chat: &Chat,
        messages: &[Value<'a>],
        tools: &[Value<'a>],
        first: MessageRole,
    ) -> Result<Values<'a>> {
        let mut turns = Vec::<(MessageRole, Chars<'a>, &Value<'a>)>::new();
        let mut previous = None;
        let none = Value::None;
        for (&Message { role, .. }, message) in chat.messages.iter().zip(messages) {
            let content = self.content_with_calls(role, message)?;
            match (turns.last_mut(), previous.replace(role), role) {
                // Many templates insist that user and assistant take turns.
                (
                    Some((_, text, _)),
                    Some(MessageRole::Tool),
                    MessageRole::Tool | MessageRole::User,
                ) => {
                    text.write("\n", OWN)?;
                    text.append(&content)?;
                }
                (.., MessageRole::Tool) => turns.push((MessageRole::User, content, &none)),
                _ => turns.push((role, content, message)),
            }
        }
        if !tools.is_empty() {
            match turns.first_mut() {
                Some((role, text, _)) if *role == first => text.write("\n\n", OWN)?,
                _ => turns.insert(0, (first, Chars::new(self.meter), &none)),
            }
            let text = &mut turns[0].1;
            text.write("You can call these functions:\n<tools>\n", OWN)?;
            for tool in tools {
                self.tojson(tool, &Arguments::new(self.meter, &[])?)?.print(text)?;
                text.write("\n", OWN)?;
            }
            text.write("</tools>\nTo call one, write:\n", OWN)?;
            text.write(&CallSyntax::hermes().write(&[("...", "{...}")]), OWN)?;
        }
        let mut plain = Values::new(self.meter);
        for (role, content, message) in turns {
            plain.push(Value::object(
                self.meter,
                &[
                    ("role", Value::own(self.meter, &role.to_string())?),
                    ("content", Value::text(content)?),
                    ("name", self.attribute(message, "name")?),
                    ("reasoning_content", self.attribute(message, "reasoning_content")?),
                ],
            )?)?;
        }
        Ok(plain)
    }

    fn content_with_calls(&mut self, role: MessageRole, message: &Value<'a>) -> Result<Chars<'a>> {
        let mut text = Chars::own(
            self.meter,
            if role == MessageRole::Tool { "<tool_response>\n" } else { "" },
        )?;
        self.attribute(message, "content")?.print(&mut text)?;
        text.write(if role == MessageRole::Tool { "\n</tool_response>" } else { "" }, OWN)?;
        for call in self.attribute(message, "tool_calls")?.items(self.meter)?.values.iter() {
            let function = self.attribute(call, "function")?;
            let syntax = CallSyntax::hermes();
            let gap = if text.is_empty() { "" } else { "\n" };
            text.write(&[gap, &syntax.start, &syntax.before_name].concat(), OWN)?;
            self.attribute(&function, "name")?.print(&mut text)?;
            text.write(&syntax.before_arguments, OWN)?;
            let arguments = self.attribute(&function, "arguments")?;
            self.tojson(&arguments, &Arguments::new(self.meter, &[])?)?.print(&mut text)?;
            text.write(&(syntax.after_arguments + &syntax.end), OWN)?;
        }
        Ok(text)
    }
}
