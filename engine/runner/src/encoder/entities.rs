//! Groups classified tokens into entities, by the rules of the pipeline of `transformers`.
//!
//! ```text
//! tokens    Angela  Me     ##rkel  visited  Paris
//! words     B-PER   I-PER--------  O        B-LOC
//! entities  PER------------------  O        LOC
//! ```

use palisade_requests::Aggregation;
use palisade_text::Span;

/// Adjacent tokens, at least one, with a common label.
pub(super) struct Group<'a> {
    pub(super) label: &'a str,
    pub(super) score: f32,
    pub(super) spans: Vec<&'a Span>,
}

/// Labels each word, or each token if the aggregation ignores words. `scores` has a finite number for
/// each token and label, and there is at least one label.
pub(super) fn words<'a>(
    spans: &'a [Span],
    labels: &'a [String],
    scores: &[f32],
    aggregation: Aggregation,
) -> Vec<Group<'a>> {
    let scores_of = |span: &Span| &scores[span.index * labels.len()..][..labels.len()];
    let best_of = |span: &Span| best(scores_of(span).iter().copied().enumerate());
    let by_word = !matches!(aggregation, Aggregation::None | Aggregation::Simple);
    let words = spans.chunk_by(|_, next| by_word && next.continues_word).map(|word| {
        let (label, score) = match aggregation {
            Aggregation::None | Aggregation::Simple | Aggregation::First => best_of(&word[0]),
            Aggregation::Average => {
                let mean_of = |label: usize| mean(word.iter().map(|span| scores_of(span)[label]));
                best((0..labels.len()).map(mean_of).enumerate())
            }
            Aggregation::Max => best(word.iter().map(best_of)),
        };
        Group { label: &labels[label], score, spans: word.iter().collect() }
    });
    words.collect()
}

/// Joins adjacent words of one entity.
pub(super) fn merge<'a>(words: &[Group<'a>]) -> Vec<Group<'a>> {
    let entities = words.chunk_by(is_continued).map(|words| Group {
        label: words[0].label.split_once('-').map_or(words[0].label, |(_, kind)| kind),
        score: mean(words.iter().map(|word| word.score)),
        spans: words.iter().flat_map(|word| &word.spans).copied().collect(),
    });
    entities.collect()
}

/// `B-PER` begins an entity; `I-PER` and `PER` continue one.
fn is_continued(word: &Group, next: &Group) -> bool {
    let [kind, next_kind] = [word.label, next.label]
        .map(|label| label.strip_prefix("B-").or(label.strip_prefix("I-")).unwrap_or(label));
    kind == next_kind && !next.label.starts_with("B-")
}

/// The first of the labels with the highest score.
fn best(labels: impl Iterator<Item = (usize, f32)>) -> (usize, f32) {
    labels.reduce(|best, next| if next.1 > best.1 { next } else { best }).unwrap_or_default()
}

/// The sum is an `f64`, so that it stays finite.
#[expect(clippy::cast_possible_truncation, reason = "a mean is within the range of its numbers")]
fn mean(numbers: impl ExactSizeIterator<Item = f32>) -> f32 {
    let count = numbers.len() as f64;
    (numbers.map(f64::from).sum::<f64>() / count) as f32
}
