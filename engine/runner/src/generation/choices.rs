//! Finds the places of an answer at which only listed values were allowed, and how sure the model was.
//!
//! The probability of a first token says little: `approved` and `appealed` may share it, and `p` begins
//! many words besides `positive`. So the decoder goes back to each place, and scores the allowed values
//! whole, in the tokens that the tokenizer gives them.
//!
//! Each token takes a step of the model, so unlikely values are only scored in part. The probability of
//! their first tokens is then counted in full against the chosen value, which can only lower the result.

use std::collections::BTreeMap;
use std::ops::Range;

use palisade_constraint::ValueKind;
use palisade_requests::cost::{CHOICE_STEPS, ENTRY_FUEL, LABEL_BYTE_FUEL};
use palisade_requests::{Choice, End, Format, RequestError, ToolChoice};

use super::logits::narrow;
use super::scalars::Scalars;
use super::tools::CallRanges;
use super::{Generator, count, spelling, within_budget};
use crate::context::{RequestContext, RequestFailure};

/// Scoring ends when the values that are only scored in part have at most this share of the probability.
const TOLERANCE: f64 = 0.005;
/// For updating and ranking one allowed value after a step.
const VALUE_FUEL: u64 = 300;
/// In addition, for comparing each token of that value that is scored already.
const SCORED_TOKEN_FUEL: u64 = 4;
/// Estimated memory of a choice, or of a value's entry in [`Spellings`], in bytes and without its
/// text.
const ENTRY_MEMORY: u64 = 256;
/// For each byte of a choice's pointer, which is also copied into the response.
const POINTER_BYTE_MEMORY: u64 = 2;
/// For each byte of an allowed value, which can become a token of its own and is held twice.
const VALUE_BYTE_MEMORY: u64 = 16;

/// A choice without its probabilities, and the position of its value in the bytes of the answer.
struct ChoiceSite {
    choice: Choice,
    kind: ValueKind,
    range: Range<usize>,
}

/// The values of an answer that the model was not free to write.
#[derive(Default)]
struct ChoiceSites {
    listed: Vec<ChoiceSite>,
    /// Pointers to those whose alternatives cannot be listed.
    restricted: Vec<String>,
}

/// An allowed value, of whose tokens the first `scored` have the log-probability `logprob`.
struct AllowedValue {
    tokens: Vec<u32>,
    scored: usize,
    logprob: f64,
}

impl AllowedValue {
    fn prefix(&self) -> &[u32] {
        &self.tokens[..self.scored]
    }

    fn next(&self) -> Option<u32> {
        self.tokens.get(self.scored).copied()
    }
}

/// How sure the model was of a chosen value.
struct Confidence {
    among_allowed: f64,
    among_all: f64,
    /// Whether the steps have run out before `among_allowed` was within [`TOLERANCE`].
    is_lower_bound: bool,
}

/// The tokens of the values so far. The items of a list all allow the same ones.
type Spellings = BTreeMap<Vec<u8>, Vec<u32>>;

impl Generator<'_> {
    /// The members `choices` and `restricted` of a response. `text` is that of the answer, and contains
    /// `calls`.
    pub(super) async fn choices(
        &mut self,
        context: &mut RequestContext<'_>,
        text: &str,
        calls: &[CallRanges],
        end: &End,
    ) -> Result<(Vec<Choice>, Vec<String>), RequestFailure> {
        let ChoiceSites { listed: mut sites, restricted } =
            self.sites(context, text, calls, end)?;
        let max_tokens = self.generation.max_tokens.min(self.model.card.tokens_max) as usize;
        let mut steps_left = CHOICE_STEPS as usize + max_tokens - self.answer.tokens.len();
        let mut sites_left = sites.iter().filter(|site| site.choice.allowed.len() > 1).count();
        let spellings = &mut Spellings::new();
        // From the last to the first, because going back discards the later part of the cache.
        for site in sites.iter_mut().rev() {
            // Each choice gets an equal share of the steps, and leaves what it does not use to the
            // rest.
            let share = steps_left.div_ceil(sites_left.max(1)).min(CHOICE_STEPS as usize);
            let mut unused = share;
            let confidence =
                self.estimate_confidence(context, site, spellings, &mut unused).await?;
            site.choice.probability = narrow(confidence.among_allowed);
            site.choice.at_least = confidence.is_lower_bound;
            site.choice.unconstrained_probability = narrow(confidence.among_all);
            steps_left -= share - unused;
            sites_left -= usize::from(site.choice.allowed.len() > 1);
        }
        Ok((sites.into_iter().map(|site| site.choice).collect(), restricted))
    }

    fn sites(
        &self,
        context: &mut RequestContext<'_>,
        text: &str,
        calls: &[CallRanges],
        end: &End,
    ) -> Result<ChoiceSites, RequestFailure> {
        let mut sites = ChoiceSites::default();
        let mut documents = Vec::new();
        let mut add = |kind, range: Range<usize>, member: &dyn Fn() -> String| {
            // A cut-off `1` may have been the beginning of `10`.
            let is_closed = kind == ValueKind::Scalar && text.ends_with(['"', ']', '}']);
            if *end == End::Complete || range.end < text.len() || is_closed {
                self.add_site(context, &mut sites, kind, range, member)?;
            }
            Ok::<_, RequestFailure>(())
        };
        let must_call = self.generation.tools().is_some_and(|one| one.choice != ToolChoice::Auto);
        match &self.generation.format {
            _ if must_call || !calls.is_empty() => {}
            Some(Format::Choices(_) | Format::Regex(_)) => {
                add(ValueKind::Answer, 0..text.len(), &String::new)?;
            }
            Some(Format::JsonSchema(_)) => documents.push((String::new(), 0..text.len())),
            Some(Format::JsonObject) | None => {}
        }
        for (index, CallRanges { name, arguments }) in calls.iter().enumerate() {
            // Otherwise the model could also have written any text.
            if must_call || self.generation.format.is_some() {
                add(ValueKind::Name, name.clone(), &|| format!("/tool_calls/{index}/name"))?;
            }
            // A tool may have no parameters. Then the model decides by calling it, or by its name.
            if &text[arguments.clone()] != "{}" {
                documents.push((format!("/tool_calls/{index}/arguments"), arguments.clone()));
            }
        }
        for (root, range) in documents {
            let mut scalars = Scalars::new(text, range);
            while let Some(range) = scalars.next() {
                add(ValueKind::Scalar, range, &|| format!("{root}{}", scalars.pointer()))?;
            }
        }
        sites.listed.sort_by_key(|site| site.range.start);
        Ok(sites)
    }

    /// Adds the value at this range of the text, unless the model was free there.
    fn add_site(
        &self,
        context: &mut RequestContext<'_>,
        sites: &mut ChoiceSites,
        kind: ValueKind,
        range: Range<usize>,
        member: &dyn Fn() -> String,
    ) -> Result<(), RequestFailure> {
        let answer = &self.answer;
        let range = answer.text_start + range.start..answer.text_start + range.end;
        let Some((automaton, value)) = answer.automaton.zip(answer.bytes.get(range.clone())) else {
            return Ok(());
        };
        let state = answer.state_at(range.start);
        let value = String::from_utf8_lossy(value);
        let listed =
            within_budget(context, |budget| automaton.values(state, kind, &value, budget))?;
        if listed.is_none()
            && kind == ValueKind::Scalar
            && within_budget(context, |budget| automaton.is_free(state, &value, budget))?
        {
            return Ok(());
        }
        let member = member();
        context.charge(ENTRY_FUEL + LABEL_BYTE_FUEL * member.len() as u64)?;
        context.reserve(ENTRY_MEMORY + POINTER_BYTE_MEMORY * member.len() as u64)?;
        let Some((allowed, chosen)) = listed else {
            sites.restricted.push(member);
            return Ok(());
        };
        let chosen = count(chosen);
        let probability = 0.0;
        let unconstrained_probability = 0.0;
        let choice = Choice {
            member,
            allowed,
            chosen,
            probability,
            at_least: false,
            unconstrained_probability,
        };
        sites.listed.push(ChoiceSite { choice, kind, range });
        Ok(())
    }

    async fn estimate_confidence(
        &mut self,
        context: &mut RequestContext<'_>,
        site: &ChoiceSite,
        spellings: &mut Spellings,
        steps_left: &mut usize,
    ) -> Result<Confidence, RequestFailure> {
        let (tokens, texts) = self.continuations(site);
        let written = self.answer.tokens[tokens.clone()].iter();
        let as_written = libm::exp(written.map(|token| f64::from(token.logprob)).sum());
        if site.choice.allowed.len() == 1 {
            return Ok(Confidence {
                among_allowed: 1.0,
                among_all: as_written,
                is_lower_bound: false,
            });
        }
        let values = texts.map(|text| self.spell(context, text, spellings));
        let mut values = values.collect::<Result<Vec<_>, _>>()?;
        let chosen = site.choice.chosen as usize;
        let mut next = Some(chosen);
        while let Some(current) = next
            && self.score_token(context, tokens.start, &mut values, current, steps_left).await?
        {
            next = next_to_score(&values, chosen, current);
        }
        let chosen = &values[chosen];
        let is_lower_bound = next.is_some();
        if chosen.next().is_some() {
            return Ok(Confidence {
                among_allowed: as_written,
                among_all: as_written,
                is_lower_bound,
            });
        }
        // The tokens of `1` also begin `10`.
        let longer = values.iter().filter(|other| {
            other.tokens.len() > chosen.tokens.len() && other.tokens.starts_with(&chosen.tokens)
        });
        let own = 1.0 - mass(longer, chosen.logprob).min(1.0);
        Ok(Confidence {
            among_allowed: own / mass(&values, chosen.logprob),
            among_all: own * libm::exp(chosen.logprob),
            is_lower_bound,
        })
    }

    /// The tokens of the answer that have the chosen value, and the bytes with which each allowed value
    /// would replace them. Closing quotes are left out, because their tokens also hold what follows.
    fn continuations<'a>(
        &self,
        ChoiceSite { choice, kind, range }: &'a ChoiceSite,
    ) -> (Range<usize>, impl Iterator<Item = Vec<u8>> + use<'a>) {
        let is_string = |value: &String| *kind == ValueKind::Scalar && value.starts_with('"');
        let closing = move |value: &String| usize::from(is_string(value) && value != r#""""#);
        let answer = &self.answer;
        let opening = usize::from(choice.allowed.iter().all(is_string));
        let before = &answer.bytes[..range.start + opening];
        // A space usually belongs to the token of the word after it.
        let first = answer.token_at(before.strip_suffix(b" ").unwrap_or(before).len());
        let lead = match before {
            [] if answer.has_first_space => b" ".to_vec(),
            _ => before[answer.tokens[first].start..].to_vec(),
        };
        let end =
            answer.tokens_before(range.end - closing(&choice.allowed[choice.chosen as usize]));
        let text = move |value: &String| {
            [&lead, &value.as_bytes()[opening..value.len() - closing(value)]].concat()
        };
        (first..end.max(first + 1), choice.allowed.iter().map(text))
    }

    fn spell(
        &self,
        context: &mut RequestContext<'_>,
        text: Vec<u8>,
        spellings: &mut Spellings,
    ) -> Result<AllowedValue, RequestFailure> {
        context.charge(VALUE_FUEL + text.len() as u64)?;
        if let Some(tokens) = spellings.get(&text) {
            return Ok(AllowedValue { tokens: tokens.clone(), scored: 0, logprob: 0.0 });
        }
        context.reserve(ENTRY_MEMORY + VALUE_BYTE_MEMORY * text.len() as u64)?;
        let tokens = match &text[..] {
            [] => self.model.card.end_tokens.last().map(|id| vec![*id]),
            _ => spelling::usual_tokens(context, self.model, &text)?,
        };
        // The model would seem to have decided against a value that it cannot write.
        let tokens = tokens.ok_or_else(|| {
            let remark =
                format!("the model has no tokens for {:.100}", String::from_utf8_lossy(&text));
            RequestFailure::new(RequestError::FormatRefused, remark)
        })?;
        spellings.insert(text, tokens.clone());
        Ok(AllowedValue { tokens, scored: 0, logprob: 0.0 })
    }

    /// Scores the next token of one value, and of all that have the same tokens before it. They begin
    /// at the answer's token `first`. Returns whether there were enough steps and context for that.
    async fn score_token(
        &mut self,
        context: &mut RequestContext<'_>,
        first: usize,
        values: &mut [AllowedValue],
        current: usize,
        steps_left: &mut usize,
    ) -> Result<bool, RequestFailure> {
        context.charge(
            values.iter().map(|value| VALUE_FUEL + SCORED_TOKEN_FUEL * value.scored as u64).sum(),
        )?;
        let prefix = values[current].prefix().to_vec();
        let alike = values.iter_mut().filter(|value| value.prefix() == prefix);
        let alike: Vec<_> = alike.filter_map(|value| Some((value.next()?, value))).collect();
        let (before, after) = self.answer.tokens.split_at(first);
        // A token that the model has written there needs no further step.
        let written = after.get(prefix.len()).filter(|written| {
            after.iter().zip(&prefix).all(|(token, id)| token.id == *id)
                && alike.iter().all(|(id, _)| *id == written.id)
        });
        let logprobs = if let Some(written) = written {
            vec![written.logprob; alike.len()]
        } else {
            let mut tokens = self.prompt.clone();
            tokens.extend(before.iter().map(|token| token.id).chain(prefix));
            if count(tokens.len()) > self.model.card.tokens_max {
                return Ok(false);
            }
            let Some(mut logits) = self.decoder.seek(context, &tokens, steps_left).await? else {
                return Ok(false);
            };
            alike.iter().map(|(id, _)| logits.logprob(context, *id)).collect::<Result<_, _>>()?
        };
        for ((_, value), logprob) in alike.into_iter().zip(logprobs) {
            value.scored += 1;
            value.logprob += f64::from(logprob);
        }
        Ok(true)
    }
}

/// The value whose next token matters most, or `None` if the result is exact enough. It stays with
/// `current` while that matters, because changing to another takes more steps.
fn next_to_score(values: &[AllowedValue], chosen: usize, current: usize) -> Option<usize> {
    if values[chosen].next().is_some() {
        return Some(chosen);
    }
    let open = || values.iter().enumerate().filter(|(_, value)| value.next().is_some());
    let (best, &AllowedValue { logprob: unit, .. }) =
        open().max_by(|(_, left), (_, right)| left.logprob.total_cmp(&right.logprob))?;
    let negligible = TOLERANCE * mass(values, unit);
    let stays = values[current].next().is_some() && mass([&values[current]], unit) > negligible;
    (mass(open().map(|(_, value)| value), unit) > negligible).then_some(if stays {
        current
    } else {
        best
    })
}

/// The probability that the model writes the scored tokens of any of these values. It is divided by
/// `exp(unit)`, so that very unlikely values can be compared too.
fn mass<'a>(values: impl IntoIterator<Item = &'a AllowedValue>, unit: f64) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by_key(|value| value.prefix());
    values.dedup_by(|longer, shorter| longer.prefix().starts_with(shorter.prefix()));
    values.iter().map(|value| libm::exp(value.logprob - unit)).sum()
}
