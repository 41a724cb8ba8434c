//! `POST /v1/chat/completions` and `/v1/completions`. One job generates the whole answer.
//!
//! A stream begins only when that job is verified, so that its status says whether there is an answer.

use palisade_api::ErrorCode;
use palisade_models::{Answer, Sampling, TextCodec};
use palisade_proof::{Task, ports};
use palisade_protocol::limits::LONG_FUEL_MAX;
use palisade_protocol::units::Fuel;
use palisade_text::{Chat, Message, Role};
use serde_json::{Value, json};

use super::{NoteEntries, check_length, job_of, read_metadata, texts_of};
use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::fields::Fields;
use crate::payer::Job;
use crate::server::{Request, Response};

/// The most tokens of an answer if a request does not say. That for completions is OpenAI's.
const CHAT_TOKENS: u32 = 512;
const COMPLETION_TOKENS: u32 = 16;
const STOPS_MAX: usize = 16;

enum Question {
    Chat(Vec<Message>),
    Completion(String),
}

/// The fields that both routes have.
struct Settings {
    model: String,
    max_tokens: Option<u32>,
    temperature: f32,
    top_p: f32,
    seed: Option<i64>,
    stop: Vec<String>,
    metadata: NoteEntries,
    is_stream: bool,
    streams_usage: bool,
}

pub(crate) fn chat(gateway: &Gateway, request: &Request) -> Result<Response> {
    let mut fields = Fields::parse(&request.body)?;
    let messages = fields.objects("messages")?.into_iter().map(read_message);
    let messages = messages.collect::<Result<Vec<_>>>()?;
    if messages.is_empty() {
        return Err(Refusal::invalid("messages", "needs at least one message"));
    }
    fields.allow("logprobs", &json!(false));
    fields.allow("response_format", &json!({ "type": "text" }));
    fields.allow("store", &json!(false));
    fields.allow("tools", &json!([]));
    fields.allow("tool_choice", &json!("none"));
    generate(gateway, request, &Question::Chat(messages), &read_settings(fields)?)
}

pub(crate) fn completions(gateway: &Gateway, request: &Request) -> Result<Response> {
    let mut fields = Fields::parse(&request.body)?;
    let Some(Ok([prompt])) = texts_of(fields.required("prompt")?).map(<[String; 1]>::try_from)
    else {
        return Err(Refusal::unsupported("prompt", "must be one text"));
    };
    fields.allow("best_of", &json!(1));
    fields.allow("echo", &json!(false));
    generate(gateway, request, &Question::Completion(prompt), &read_settings(fields)?)
}

fn read_message(mut fields: Fields) -> Result<Message> {
    let role = match fields.required::<String>("role")?.as_str() {
        "developer" | "system" => Role::System,
        "user" => Role::User,
        "assistant" => Role::Assistant,
        _ => {
            return Err(Refusal::unsupported(&fields.path("role"), "is system, user or assistant"));
        }
    };
    let content = fields.optional::<Value>("content")?;
    let param = fields.path("content");
    fields.allow("annotations", &json!([]));
    fields.allow("tool_calls", &json!([]));
    fields.finish()?;
    let part =
        |part: &Value| part["text"].as_str().filter(|_| part["type"] == "text").map(str::to_owned);
    let content = match content {
        Some(Value::String(text)) => Some(text),
        Some(Value::Array(parts)) => parts.iter().map(part).collect(),
        _ => None,
    };
    Ok(Message {
        role,
        content: content.ok_or_else(|| Refusal::unsupported(&param, "must be text"))?,
    })
}

fn read_settings(mut fields: Fields) -> Result<Settings> {
    let mut number = |name: &str, max: f32| match fields.optional::<f32>(name)?.unwrap_or(1.0) {
        value if (0.0..=max).contains(&value) => Ok(value),
        _ => Err(Refusal::invalid(name, format!("is between 0 and {max}"))),
    };
    let (temperature, top_p) = (number("temperature", 2.0)?, number("top_p", 1.0)?);
    let limits = [fields.optional::<u32>("max_tokens")?, fields.optional("max_completion_tokens")?];
    if matches!(limits, [Some(one), Some(other)] if one != other) {
        return Err(Refusal::invalid("max_tokens", "differs from max_completion_tokens"));
    }
    let stop = texts_of(fields.optional("stop")?.unwrap_or(json!([])))
        .filter(|stop| stop.len() <= STOPS_MAX && !stop.iter().any(String::is_empty))
        .ok_or_else(|| {
            Refusal::invalid("stop", format!("is up to {STOPS_MAX} texts, none empty"))
        })?;
    let mut stream = fields.object("stream_options")?;
    let settings = Settings {
        model: fields.required("model")?,
        max_tokens: limits[0].or(limits[1]),
        temperature,
        top_p,
        seed: fields.optional("seed")?,
        stop,
        metadata: read_metadata(&mut fields)?,
        is_stream: fields.optional("stream")?.unwrap_or(false),
        streams_usage: stream.optional("include_usage")?.unwrap_or(false),
    };
    if settings.max_tokens == Some(0) {
        return Err(Refusal::invalid("max_tokens", "is at least 1"));
    }
    fields.optional::<String>("user")?;
    fields.allow("n", &json!(1));
    fields.allow("frequency_penalty", &json!(0));
    fields.allow("presence_penalty", &json!(0));
    fields.allow("logit_bias", &json!({}));
    stream.finish().and(fields.finish()).map(|()| settings)
}

fn generate(
    gateway: &Gateway,
    request: &Request,
    question: &Question,
    settings: &Settings,
) -> Result<Response> {
    let served = gateway.catalog.get(&settings.model)?;
    let text = served.text.as_ref().filter(|codec| codec.card.task == Task::Generation);
    let codec = text.ok_or_else(|| Refusal::invalid("model", "does not generate text"))?;
    let mut prompt = Vec::new();
    let proven = gateway.payer.run(&request.key, &served, |salt| {
        prompt = question.encode(codec, salt.unix_seconds)?;
        let fuel_max = gateway.payer.params()?.job_fuel_max;
        let max_tokens = token_limit(codec, question, prompt.len(), settings.max_tokens, fuel_max)?;
        // A seed of 32 bits survives every reader of JSON.
        let [a, b, c, d, ..] = salt.derive("seed");
        let seed = settings.seed.unwrap_or(u32::from_le_bytes([a, b, c, d]).into());
        let Settings { temperature, top_p, .. } = *settings;
        let sampling = Sampling { max_tokens, temperature, top_p, seed };
        let input = codec.generation_input(&prompt, &sampling)?;
        let note = note_entries(question, settings, seed);
        Ok(vec![Job { outputs: vec![ports::TOKENS.to_owned()], ..job_of(&input, note, salt, 0) }])
    })?;
    let (id, prompt_tokens) = (proven[0].id, prompt.len());
    let context = if matches!(question, Question::Completion(_)) { &prompt[..] } else { &[] };
    let answer = codec.answer(context, &settings.stop, &proven[0].outputs).map_err(|problem| {
        let refusal = match problem.code {
            ErrorCode::Internal => problem.into(),
            _ => Refusal::new(422, "job_failed", problem.detail),
        };
        Refusal { job: Some(id), ..refusal }
    })?;
    let head = json!({
        "id": id.to_string(),
        "created": palisade_clock::unix_seconds(),
        "model": settings.model,
        "system_fingerprint": served.model.root().to_string(),
    });
    let usage = json!({
        "prompt_tokens": prompt_tokens,
        "completion_tokens": answer.tokens,
        "total_tokens": prompt_tokens + answer.tokens,
    });
    Ok(respond(question, settings, &head, &answer, usage).of_job(id))
}

/// The most tokens of the answer: as many as the request wants, or else a default that fits.
fn token_limit(
    codec: &TextCodec,
    question: &Question,
    prompt_tokens: usize,
    wanted: Option<u32>,
    fuel_max: Fuel,
) -> Result<u32> {
    let room = (codec.config.tokens_max as usize).saturating_sub(prompt_tokens);
    let limit = wanted.unwrap_or(question.default_tokens());
    let most_within = |fuel| {
        let counts = (1..=limit).take(room);
        counts.take_while(|new| codec.fits(*new as usize, prompt_tokens, fuel)).last().unwrap_or(0)
    };
    let most = most_within(fuel_max);
    if most < wanted.unwrap_or(1) {
        let why = format!(
            "after these {prompt_tokens} tokens, the model's context of {} and the fuel of a job leave \
             room for {most}, not for {}",
            codec.config.tokens_max,
            wanted.unwrap_or(1)
        );
        return Err(Refusal::too_long(
            if most == 0 { question.param() } else { "max_tokens" },
            why,
        ));
    }
    // A job with more fuel may wait behind jobs of many minutes. Up to half of the default is given up
    // to avoid that.
    let modest =
        Some(most_within(Fuel(LONG_FUEL_MAX).min(fuel_max))).filter(|modest| *modest > most / 2);
    Ok(wanted.or(modest).unwrap_or(most))
}

/// What the job's tensors do not say about a request.
fn note_entries(question: &Question, settings: &Settings, seed: i64) -> NoteEntries {
    let mut entries = settings.metadata.clone();
    match question {
        Question::Chat(messages) => {
            entries.extend(messages.iter().enumerate().map(|(at, message)| {
                (format!("messages[{at}] ({})", message.role), message.content.clone())
            }))
        }
        Question::Completion(prompt) => entries.push(("prompt".to_owned(), prompt.clone())),
    }
    let stops = settings.stop.iter().enumerate();
    entries.extend(stops.map(|(at, stop)| (format!("stop[{at}]"), stop.clone())));
    entries.extend((settings.temperature > 0.0).then(|| ("seed".to_owned(), seed.to_string())));
    entries
}

fn respond(
    question: &Question,
    settings: &Settings,
    head: &Value,
    answer: &Answer,
    usage: Value,
) -> Response {
    let reason = if answer.is_complete { "stop" } else { "length" };
    let message = json!({ "role": "assistant", "content": answer.text });
    let (object, member, whole, nothing) = match (question, settings.is_stream) {
        (Question::Chat(_), false) => ("chat.completion", "message", message, json!({})),
        (Question::Chat(_), true) => ("chat.completion.chunk", "delta", message, json!({})),
        (Question::Completion(_), _) => ("text_completion", "text", json!(answer.text), json!("")),
    };
    let choice = |content, reason: Option<&str>| json!([{ "index": 0, member: content, "logprobs": null, "finish_reason": reason }]);
    let chunk = |choices: Value, usage: Value| {
        let mut chunk = head.clone();
        (chunk["object"], chunk["choices"], chunk["usage"]) = (object.into(), choices, usage);
        chunk
    };
    if !settings.is_stream {
        return Response::json(&chunk(choice(whole, Some(reason)), usage));
    }
    let chunks =
        [choice(whole, None), choice(nothing, Some(reason))].map(|one| chunk(one, Value::Null));
    let chunks = chunks.into_iter().chain(settings.streams_usage.then(|| chunk(json!([]), usage)));
    let events: String = chunks.map(|chunk| format!("data: {chunk}\n\n")).collect();
    Response::new("text/event-stream", format!("{events}data: [DONE]\n\n").into_bytes())
}

impl Question {
    fn param(&self) -> &'static str {
        match self {
            Self::Chat(_) => "messages",
            Self::Completion(_) => "prompt",
        }
    }

    fn default_tokens(&self) -> u32 {
        match self {
            Self::Chat(_) => CHAT_TOKENS,
            Self::Completion(_) => COMPLETION_TOKENS,
        }
    }

    fn encode(&self, codec: &TextCodec, unix_seconds: u64) -> Result<Vec<u32>> {
        let tokens = match self {
            Self::Chat(messages) => {
                check_length(
                    codec,
                    self.param(),
                    messages.iter().map(|message| message.content.len()).sum(),
                )?;
                codec.tokenizer.encode_chat(Chat { messages: messages.clone(), unix_seconds })?
            }
            Self::Completion(prompt) => {
                check_length(codec, self.param(), prompt.len())?;
                codec.tokenizer.encode(prompt)?
            }
        };
        if tokens.is_empty() {
            return Err(Refusal::invalid(self.param(), "has no tokens"));
        }
        Ok(tokens)
    }
}
