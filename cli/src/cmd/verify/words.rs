//! The parts of a verdict that show a text model's job in words.

use palisade_sdk::proof::Activation;
use palisade_sdk::proof::report::{Answer, Candidate, Decision, End, Piece, ScoredToken, Text};

use super::page::Page;
use super::text::{joined, numbered};

/// So many tokens before an overridden one show where in the answer it is.
const CONTEXT_TOKENS: usize = 6;

/// Whether [`outcome`] replaces the output tensors.
pub(super) fn has_outcome(Text { answer, decision, .. }: &Text) -> bool {
    let Decision { labels, entities, ranking, .. } = decision;
    answer.end.is_some()
        || answer.scored.is_some()
        || labels.is_some()
        || entities.is_some()
        || ranking.is_some()
}

/// What the model decided, wrote or scored.
pub(super) fn outcome(page: &mut Page, text: &Text) {
    decision(page, &text.decision);
    let Answer { written, end, tokens, scored, .. } = &text.answer;
    if let Some(scored) = scored.as_ref().filter(|scored| !scored.is_empty()) {
        page.heading("The model scored this text, which the client wrote");
        quote(page, &text_of(scored));
        probability(page, scored);
    }
    if let Some(written) = written.as_ref().filter(|_| end.is_some()) {
        pieces(page, "The model wrote", written);
    }
    if let Some(tokens) = tokens.as_ref().filter(|tokens| !tokens.is_empty()) {
        probability(page, tokens);
        overridden(page, tokens);
    }
}

fn decision(page: &mut Page, decision: &Decision) {
    let is_raw = decision.activation == Some(Activation::Identity.name());
    let score = |score: f32| if is_raw { format!("{score:?}") } else { percent(score.into()) };
    let rows = decision.labels.as_deref().unwrap_or_default();
    for (index, labels) in rows.iter().enumerate() {
        page.heading(&numbered("The model's scores for its labels", index, rows.len()));
        for label in labels {
            page.quoted_field(&score(label.score), &label.label);
        }
    }
    let rows = decision.entities.as_deref().unwrap_or_default();
    for (index, entities) in rows.iter().enumerate() {
        page.heading(&numbered("The model labelled these words", index, rows.len()));
        for entity in entities {
            quote(page, &entity.text);
            page.quoted_field(&score(entity.score), &entity.label);
        }
        if entities.is_empty() {
            page.line("  none");
        }
    }
    if let Some(query) = &decision.query {
        pieces(page, "The model ranked documents for this query", query);
    }
    for ranked in decision.ranking.iter().flatten() {
        // The gateway's rerank routes return the sigmoid of a raw score.
        let sigmoid = 1.0 / (1.0 + (-f64::from(ranked.score)).exp());
        let relevance =
            if is_raw { format!(" (relevance {})", percent(sigmoid)) } else { String::new() };
        let (rank, number, score) = (ranked.rank, ranked.index + 1, score(ranked.score));
        page.heading(&format!("Rank {rank}: document {number}, with the score {score}{relevance}"));
        quote(page, ranked.document.as_deref().unwrap_or_default());
    }
}

fn probability(page: &mut Page, tokens: &[ScoredToken]) {
    let sum: f64 = tokens.iter().map(|token| f64::from(token.actual.logprob)).sum();
    let text =
        format!("{} for exactly these tokens (log-probability {sum:.4})", percent(sum.exp()));
    page.field("probability", text);
}

/// Lists all of them, words and numbers first, so that none is lost among the braces of a schema.
fn overridden(page: &mut Page, tokens: &[ScoredToken]) {
    let mut overridden: Vec<_> =
        tokens.iter().enumerate().filter(|(_, one)| one.overridden).collect();
    overridden.sort_by_key(|(_, one)| {
        !matches!(&one.actual.token, Piece::Text(text) if text.contains(char::is_alphanumeric))
    });
    for (index, token) in overridden {
        page.heading(&format!("Overridden: token {} was not the model's own choice", index + 1));
        let before = text_of(&tokens[index.saturating_sub(CONTEXT_TOKENS)..index]);
        if let Some(before) = before.last() {
            page.piece(&format!("  {:<21}", "after"), before);
        }
        candidate(page, "written", &token.actual);
        if let Some(preferred) = token.alternatives.first() {
            candidate(page, "preferred", preferred);
        }
    }
}

/// The probability of each token and of its alternatives, and the client's settings.
pub(super) fn details(page: &mut Page, answer: &Answer) {
    for (kind, tokens) in [("scored", &answer.scored), ("written", &answer.tokens)] {
        let Some(tokens) = tokens.as_ref().filter(|tokens| !tokens.is_empty()) else { continue };
        page.heading(&format!("The model's confidence in each {kind} token"));
        for (index, token) in tokens.iter().enumerate() {
            candidate(page, &format!("token {}", index + 1), &token.actual);
            for other in token.alternatives.iter().filter(|other| **other != token.actual) {
                candidate(page, "  or", other);
            }
        }
    }
    if answer.end.is_some() || answer.settings.is_some() {
        generation(page, answer);
    }
}

fn generation(page: &mut Page, answer: &Answer) {
    page.heading("Generation");
    if let Some(end) = answer.end {
        let reason = match end {
            End::EndToken => "by the model, with its end token",
            End::Overridden => "with an end token, although the model preferred another token",
            End::StopToken => "at a stop token that the client chose",
            End::MaxTokens => "at the client's limit of tokens",
            End::Unknown => "without an end token; the file does not show why",
        };
        page.field("ended", reason);
    }
    let Some(settings) = &answer.settings else {
        return page.field("settings", "withheld with the input");
    };
    page.field("max tokens", settings.max_tokens);
    page.field("temperature", format!("{:?}", settings.temperature));
    page.field("top_p", format!("{:?}", settings.top_p));
    if settings.top_k.0 > 0 {
        page.field("top_k", settings.top_k);
    }
    page.field(
        "sampled",
        if settings.sampled { "yes, with the client's random numbers" } else { "no" },
    );
    page.field("stop tokens", format!("[{}]", joined(&settings.stop_tokens, ", ")));
    if settings.constrained {
        page.field("constraint", "the client limited what the model could write");
    }
}

pub(super) fn pieces(page: &mut Page, heading: &str, pieces: &[Piece]) {
    page.heading(heading);
    quote(page, pieces);
    if pieces.is_empty() {
        page.line("  no tokens");
    }
}

fn quote(page: &mut Page, pieces: &[Piece]) {
    for piece in pieces {
        page.piece("  ", piece);
    }
}

fn candidate(page: &mut Page, label: &str, Candidate { token, logprob }: &Candidate) {
    page.piece(&format!("  {label:<11}{:>9} ", percent(f64::from(*logprob).exp())), token);
}

fn text_of(tokens: &[ScoredToken]) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for token in tokens {
        match (pieces.last_mut(), &token.actual.token) {
            (Some(Piece::Text(text)), Piece::Text(more)) => text.push_str(more),
            (_, piece) => pieces.push(piece.clone()),
        }
    }
    pieces
}

/// Never rounds to "impossible" or "certain".
fn percent(probability: f64) -> String {
    match probability * 100.0 {
        percent if percent < 0.01 => "< 0.01 %".to_owned(),
        percent if percent > 99.99 => "> 99.99 %".to_owned(),
        percent => format!("{percent:.2} %"),
    }
}
