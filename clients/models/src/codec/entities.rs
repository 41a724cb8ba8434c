//! Groups classified tokens into entities, by the rules of the pipeline of `transformers`.
//!
//! ```text
//! tokens    Angela  Me     ##rkel  visited  Paris
//! words     B-PER   I-PER--------  O        B-LOC
//! entities  PER------------------  O        LOC
//! ```

use std::ops::Range;

use palisade_sdk::Result;
use palisade_text::Span;
use serde::Deserialize;

use super::{Label, TextCodec, refused};

/// Hugging Face's `aggregation_strategy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Aggregation {
    /// Each token is reported by itself.
    None,
    /// Each token keeps its label, so an entity may end inside a word.
    #[default]
    Simple,
    /// A word has the scores of its first token.
    First,
    /// A word has the mean scores of its tokens.
    Average,
    /// A word has the scores of its most confident token.
    Max,
}

/// A part of a text with its label.
#[derive(Debug)]
pub struct Entity<'a> {
    pub label: Label<'a>,
    /// As the tokenizer decodes it, so case and spaces may differ from the text.
    pub word: String,
    pub characters: Range<usize>,
    /// The position of its first token in the row.
    pub index: usize,
}

/// Adjacent tokens, at least one, with a common label.
struct Group<'a, 'b> {
    label: Label<'a>,
    spans: Vec<&'b Span>,
}

impl TextCodec {
    /// The entities of a text, including those labelled `O`. `scores` is its row of
    /// [`Self::encoder_output`].
    pub fn entities(
        &self,
        spans: &[Span],
        scores: &[f32],
        aggregation: Aggregation,
    ) -> Result<Vec<Entity<'_>>> {
        let by_word = !matches!(aggregation, Aggregation::None | Aggregation::Simple);
        let words = spans.chunk_by(|_, next| by_word && next.continues_word).map(|word| {
            let label = self.label_of(word, scores, aggregation)?;
            Some(Group { label, spans: word.iter().collect() })
        });
        let words: Option<Vec<_>> = words.collect();
        let words = words.ok_or_else(|| refused("the model gives no scores for a token"))?;
        let (texts, groups) = if aggregation == Aggregation::None {
            (spans.iter().map(|span| span.piece.clone()).collect(), words)
        } else {
            let groups: Vec<_> = words.chunk_by(is_continued).map(merge).collect();
            let pieces = |group: &Group| group.spans.iter().map(|one| one.piece.clone()).collect();
            (self.tokenizer.join(groups.iter().map(pieces).collect())?, groups)
        };
        let entities = groups.into_iter().zip(texts).map(|(Group { label, spans }, word)| {
            let characters = spans[0].characters.start..spans[spans.len() - 1].characters.end;
            Entity { label, word, characters, index: spans[0].index }
        });
        Ok(entities.collect())
    }

    fn label_of(&self, word: &[Span], row: &[f32], aggregation: Aggregation) -> Option<Label<'_>> {
        let count = self.labels().len();
        let tokens = word.iter().map(|span| row.chunks_exact(count.max(1)).nth(span.index));
        let tokens: Vec<&[f32]> = tokens.collect::<Option<_>>()?;
        let best = |scores: &[f32]| self.ranked_labels(scores).first().copied();
        match aggregation {
            Aggregation::None | Aggregation::Simple | Aggregation::First => best(tokens[0]),
            Aggregation::Average => {
                let means = (0..count).map(|label| mean(tokens.iter().map(|token| token[label])));
                best(&means.collect::<Vec<_>>())
            }
            Aggregation::Max => {
                let labels = tokens.into_iter().filter_map(best);
                labels.reduce(|one, next| if next.score > one.score { next } else { one })
            }
        }
    }
}

/// `B-PER` begins an entity; `I-PER` and `PER` continue one.
fn is_continued(word: &Group, next: &Group) -> bool {
    let [kind, next_kind] = [word.label.label, next.label.label]
        .map(|label| label.strip_prefix("B-").or(label.strip_prefix("I-")).unwrap_or(label));
    kind == next_kind && !next.label.label.starts_with("B-")
}

fn merge<'a, 'b>(words: &[Group<'a, 'b>]) -> Group<'a, 'b> {
    let first = words[0].label.label;
    let label = Label {
        label: first.split_once('-').map_or(first, |(_, kind)| kind),
        score: mean(words.iter().map(|word| word.label.score)),
    };
    Group { label, spans: words.iter().flat_map(|word| &word.spans).copied().collect() }
}

fn mean(numbers: impl ExactSizeIterator<Item = f32>) -> f32 {
    let count = numbers.len() as f32;
    numbers.sum::<f32>() / count
}
