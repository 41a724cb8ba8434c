//! Continues and scores a prompt. The graph of a decoder is one step, and the loop around it is here.
//!
//! ```text
//! read the prompt in pieces
//! repeat:  logits ─▶ the best or a random token that the format allows ─▶ answer ─▶ one more step
//! split the answer into reasoning, text and tool calls
//! go back to each choice, and score the other allowed values
//! ```
//! Graph, card and vocabulary may be hostile and may contradict each other. All work is charged by counts,
//! and `palisade_requests::cost` has the upper bounds from which clients derive a limit.

mod answer;
mod choices;
mod decoder;
mod logits;
mod scalars;
mod spelling;
mod tools;

use palisade_constraint::{Automaton, Constraint, ConstraintBudget, ConstraintError};
use palisade_requests::{
    End, FunctionCall, Generated, Generation, InputUsage, Prompt, Request, RequestError,
    ScoredToken, ScoredTokens,
};
use palisade_text::{CallSyntax, TokenLimit};

use self::answer::{AnswerWriter, Start, THINKING_CLOSE, THINKING_OPEN};
use self::decoder::Decoder;
use self::logits::Logits;
use self::tools::CallRanges;
use crate::context::{RequestContext, RequestFailure, TextModel};

/// How many of a prompt's last tokens are searched for [`THINKING_OPEN`] and the white space after it.
const OPENING_TOKENS_MAX: usize = 16;
/// Memory for a token of the prompt, in bytes. The decoder has a copy, and so has the scoring of
/// choices.
const PROMPT_TOKEN_MEMORY: u64 = 16;

/// Answers a request that has passed `Request::check`.
pub(crate) async fn respond(
    context: &mut RequestContext<'_>,
    model: TextModel<'_>,
    request: &Request,
    generation: &Generation,
) -> Result<Generated, RequestFailure> {
    let (prompt, input, start) = prepare_prompt(context, model, generation)?;
    context.require_fuel(request, model.card, &[input.tokens])?;
    let automaton = compile(context, model, generation)?;
    let mut run = Generator {
        model,
        generation,
        decoder: Decoder::new(context)?,
        answer: AnswerWriter::new(model, automaton.as_ref(), &generation.stop, start),
        scores: ScoredTokens { prompt: Vec::new(), answer: Vec::new() },
        prompt,
    };
    // `prepare_prompt` has refused a prompt that is longer than the context.
    let max_tokens = generation.max_tokens.min(model.card.tokens_max - input.tokens);
    let logits = run.read_prompt(context, max_tokens).await?;
    let end = match run.write(context, logits, max_tokens).await? {
        Some(end) => end,
        None if max_tokens == generation.max_tokens => End::MaxTokens,
        None => End::ContextFull,
    };
    run.finish(context, input, end).await
}

/// The tokens that the model reads, and what its answer begins with.
fn prepare_prompt(
    context: &mut RequestContext<'_>,
    model: TextModel<'_>,
    generation: &Generation,
) -> Result<(Vec<u32>, InputUsage, Start), RequestFailure> {
    let tokens_max = model.card.tokens_max;
    let vocabulary = model.text.vocabulary();
    let limit = TokenLimit { tokens_max, truncate: generation.truncate, second_tokens: None };
    let row =
        context.metered(|meter| model.text.encode_prompt(&generation.prompt, limit, meter))?;
    let mut ids = row.ids;
    let mut input = row.usage;
    let (start, suffix) = match &generation.prompt {
        Prompt::Chat(chat) if model.card.chat.is_some_and(|features| features.thinks) => {
            let tail = &ids[ids.len().saturating_sub(OPENING_TOKENS_MAX)..];
            let is_open =
                spelling::join(vocabulary, tail).trim_ascii_end().ends_with(THINKING_OPEN);
            match (is_open, chat.thinking, generation.is_constrained()) {
                (true, true, _) => (Start::Thinking, &[][..]),
                // Some templates have no switch, so the model gets a thought that is empty.
                (true, false, _) => (Start::Message, &["\n", THINKING_CLOSE, "\n\n"][..]),
                // The format would not allow the tag. Nor can it then spell one, and dictate a thought.
                (false, true, true) => (Start::Thinking, &[THINKING_OPEN][..]),
                (false, false, true) => (Start::Message, &[][..]),
                (false, _, false) => (Start::MessageOrThinking, &[][..]),
            }
        }
        Prompt::Chat(_) => (Start::Message, &[][..]),
        Prompt::Text(_) | Prompt::Tokens(_) => (Start::Continuation, &[][..]),
    };
    for part in suffix {
        let tokens = match vocabulary.added_id(part) {
            Some(id) => Some(vec![id]),
            None => spelling::longest_tokens(context, vocabulary, part.as_bytes())?,
        };
        ids.extend(tokens.ok_or(RequestError::TokenizerFailed)?);
    }
    // The suffix was added after truncation, so the length is checked again.
    input.tokens = count(ids.len());
    if input.tokens > tokens_max {
        let member = "/prompt".to_owned();
        return Err(RequestError::TooLong { member, tokens: input.tokens, tokens_max }.into());
    }
    context.reserve(PROMPT_TOKEN_MEMORY * ids.len() as u64)?;
    Ok((ids, input, start))
}

/// `None` if the model may write anything.
fn compile(
    context: &mut RequestContext<'_>,
    model: TextModel<'_>,
    generation: &Generation,
) -> Result<Option<Automaton>, RequestFailure> {
    let format = generation.format.as_ref().map(Constraint::from);
    let constraint = match (generation.tools(), format) {
        (Some(tools), format) if generation.is_constrained() => {
            let mut syntax = call_syntax(model)?.clone();
            // To a constraint, a token that the vocabulary shows as text is text.
            let vocabulary = model.text.vocabulary();
            syntax.tokens.retain(|id, name| vocabulary.is_control(*id) && !name.is_empty());
            tools::constraint(tools, &syntax, format)
        }
        (_, Some(format)) => Ok(format),
        (_, None) => return Ok(None),
    };
    within_budget(context, |budget| constraint?.compile(budget)).map(Some)
}

/// Does work of the crate `constraint` at the request's expense.
fn within_budget<T>(
    context: &mut RequestContext<'_>,
    work: impl FnOnce(&ConstraintBudget) -> Result<T, ConstraintError>,
) -> Result<T, RequestFailure> {
    let budget = ConstraintBudget::new(context.fuel_left(), context.memory_left());
    let result = work(&budget);
    // Charged before the result is looked at: a refused format pays for its work, and one that has
    // exceeded the budget fails for lack of fuel or memory.
    context.charge(budget.fuel_used())?;
    context.reserve(budget.bytes_used())?;
    result.map_err(|error| RequestFailure::new(RequestError::FormatRefused, error.to_string()))
}

fn call_syntax(model: TextModel<'_>) -> Result<&CallSyntax, RequestError> {
    let unsupported = || RequestError::Invalid { member: "/prompt/chat/tools".to_owned() };
    model.text.call_syntax().ok_or_else(unsupported)
}

fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// The state of one request.
struct Generator<'a> {
    model: TextModel<'a>,
    generation: &'a Generation,
    prompt: Vec<u32>,
    decoder: Decoder,
    answer: AnswerWriter<'a>,
    /// Empty unless the request asks for them. They get their offsets at the end.
    scores: ScoredTokens,
}

impl Generator<'_> {
    /// Returns the logits for the first new token, if there is to be one.
    async fn read_prompt(
        &mut self,
        context: &mut RequestContext<'_>,
        max_tokens: u32,
    ) -> Result<Option<Logits>, RequestFailure> {
        let prompt = &self.prompt;
        let vocabulary = self.model.text.vocabulary();
        let scoring = self.generation.logprobs.filter(|logprobs| logprobs.prompt);
        // Nothing precedes the first token, so it is listed without a probability.
        if scoring.is_some()
            && let Some(first) = prompt.first()
        {
            let token = spelling::token(context, vocabulary, *first, None)?;
            self.scores.prompt.push(ScoredToken { token, offset: 0, alternatives: Vec::new() });
        }
        let length = match (max_tokens, scoring) {
            (0, None) => 0,
            (0, Some(_)) => prompt.len().saturating_sub(1),
            _ => prompt.len(),
        };
        let mut read = 0;
        let mut last = None;
        for piece in prompt[..length].rchunks(self.decoder.piece_tokens).rev() {
            read += piece.len();
            let rows = if scoring.is_some() { piece.len() } else { usize::from(read == length) };
            let mut following = prompt.iter().skip(read + 1 - rows);
            self.decoder
                .read(context, piece, rows, |context, mut logits| {
                    match following.next().zip(scoring) {
                        Some((id, wanted)) => {
                            self.scores
                                .prompt
                                .push(logits.score(context, vocabulary, *id, wanted)?);
                        }
                        None => last = Some(logits),
                    }
                    Ok(())
                })
                .await?;
        }
        Ok(last)
    }

    /// Generates the answer. `None` if it has not ended after `max_tokens`.
    async fn write(
        &mut self,
        context: &mut RequestContext<'_>,
        mut next: Option<Logits>,
        max_tokens: u32,
    ) -> Result<Option<End>, RequestFailure> {
        let Generation { sampling, logprobs, .. } = *self.generation;
        while let Some(mut logits) = next.take() {
            let step = count(self.answer.tokens.len());
            let id = match sampling {
                Some(sampling) => logits.sample(context, &self.answer, sampling, step)?,
                None => logits.best(context, &self.answer)?,
            };
            let longer = self.longer_token(context, id)?;
            let id = longer.filter(|longer| logits.is_possible(*longer)).unwrap_or(id);
            if let Some(wanted) = logprobs {
                let vocabulary = self.model.text.vocabulary();
                self.scores.answer.push(logits.score(context, vocabulary, id, wanted)?);
            }
            let is_needed = self.answer.automaton.is_some();
            let logprob = if is_needed { logits.logprob(context, id)? } else { 0.0 };
            if let Some(end) = self.answer.push(context, id, logprob)? {
                return Ok(Some(end));
            }
            // No step follows the last token, since nobody would read its logits.
            if step + 1 < max_tokens {
                next = Some(self.decoder.step(context, id).await?);
            }
        }
        Ok(None)
    }

    /// The token that usually spells this one together with text that the format forces after it. A model
    /// that must write `answer` prefers `a`, which begins many words. It would go on with `ns`, `w` and
    /// `er`, and then decide differently than after the word that it knows.
    fn longer_token(
        &self,
        context: &mut RequestContext<'_>,
        id: u32,
    ) -> Result<Option<u32>, RequestFailure> {
        let Some(bytes) = self.answer.with_forced(id) else { return Ok(None) };
        let length = |id| self.model.text.vocabulary().bytes(id).len();
        Ok(match spelling::usual_tokens(context, self.model, &bytes)?.as_deref() {
            Some(&[first, ..]) if length(first) > length(id) => {
                self.answer.allows(context, first)?.then_some(first)
            }
            _ => None,
        })
    }

    async fn finish(
        mut self,
        context: &mut RequestContext<'_>,
        input: InputUsage,
        end: End,
    ) -> Result<Generated, RequestFailure> {
        let written = self.answer.text();
        let (text, calls) = match self.generation.tools() {
            // Text that only the format allows is no call, however much it looks like one.
            Some(tools)
                if !tools::has_format(tools, self.generation) || self.answer.is_marked() =>
            {
                tools::split(call_syntax(self.model)?, tools, &written)
            }
            _ => (written.clone(), Vec::new()),
        };
        let (choices, restricted) = self.choices(context, &written, &calls, &end).await?;
        let call = |CallRanges { name, arguments }| FunctionCall {
            name: written[name].to_owned(),
            arguments: written[arguments].to_owned(),
        };
        Ok(Generated {
            text,
            reasoning_content: self.answer.reasoning(),
            tool_calls: calls.into_iter().map(call).collect(),
            tokens: count(self.answer.tokens.len()),
            logprobs: self.generation.logprobs.map(|_| self.into_scores(&written, &input, &end)),
            choices,
            restricted,
            input,
            end,
        })
    }

    fn into_scores(mut self, written: &str, input: &InputUsage, end: &End) -> ScoredTokens {
        let vocabulary = self.model.text.vocabulary();
        let prompt = &self.generation.prompt;
        if !self.scores.prompt.is_empty() {
            let text = match prompt {
                Prompt::Text(text) if !input.truncated => text,
                _ => &spelling::join(vocabulary, &self.prompt),
            };
            spelling::set_offsets(vocabulary, &mut self.scores.prompt, text);
        }
        // Evaluation tools continue a prompt by one token and drop the last item, so it must be there
        // even if it is the end token.
        if matches!(end, End::Stop(_)) || matches!(prompt, Prompt::Chat(_)) {
            self.scores.answer.truncate(self.answer.tokens_before(self.answer.bytes.len()));
        }
        let first = self.answer.token_at(self.answer.text_start).min(self.scores.answer.len());
        spelling::set_offsets(vocabulary, &mut self.scores.answer[first..], written);
        self.scores
    }
}
