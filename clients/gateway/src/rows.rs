//! [`Rows`]: the texts of a request for a model that embeds, classifies or ranks, in any protocol.
//!
//! ```text
//! texts -> rows of tokens -> batches, one job each -> numbers for each row, in the request's order
//! ```

mod batches;
mod overflow;

use palisade_models::TextCodec;
use palisade_proof::{Activation, Note, Task};
use palisade_protocol::digest::JobId;
use palisade_text::{Row, Span};

pub(crate) use self::overflow::Overflow;
use crate::Gateway;
use crate::catalog::Served;
use crate::error::{Code, Refusal, Result};
use crate::metadata::NoteEntries;
use crate::openai::job_of;
use crate::request::Request;

/// The most texts of a request, as at OpenAI.
const TEXTS_MAX: usize = 2048;
/// Memory for a token of a job: three tensors of i64, which are copied on their way to the node.
const INPUT_TOKEN_BYTES: usize = 72;
/// Memory for a number of an output, from the job's tensor to the response's JSON.
const NUMBER_BYTES: usize = 40;
/// Memory for a label or an entity in the response.
const ITEM_BYTES: usize = 384;
/// Assumed for an embedding model that does not declare its dimensions.
const DIMENSIONS_ASSUMED: usize = 4096;

/// What becomes one row.
#[derive(Clone, Copy)]
pub(crate) enum Text<'a> {
    Single(&'a str),
    Pair(&'a str, &'a str),
    /// A pair whose first text is the same in all rows, so the note has it only once.
    Document {
        query: &'a str,
        text: &'a str,
    },
}

pub(crate) struct Rows<'a> {
    request: &'a Request,
    codec: &'a TextCodec,
    /// The field of the request that lists the texts.
    param: &'static str,
    overflow: Overflow,
    rows: Vec<Encoded<'a>>,
}

struct Encoded<'a> {
    text: Text<'a>,
    tokens: Row,
    is_truncated: bool,
}

/// What a request asks for besides its texts.
pub(crate) struct RunOptions {
    /// `None` for the model's own.
    pub(crate) activation: Option<Activation>,
    pub(crate) note: NoteEntries,
    pub(crate) store: Option<bool>,
}

/// The verified answer.
pub(crate) struct Computed {
    /// Never empty.
    pub(crate) jobs: Vec<JobId>,
    /// For each text its job, and its row of [`TextCodec::encoder_output`].
    pub(crate) rows: Vec<(JobId, Vec<f32>)>,
}

impl<'a> Rows<'a> {
    pub(crate) fn encode(
        request: &'a Request,
        codec: &'a TextCodec,
        param: &'static str,
        texts: Vec<Text<'a>>,
        overflow: Overflow,
    ) -> Result<Self> {
        if !(1..=TEXTS_MAX).contains(&texts.len()) {
            let why = format!("must have 1 to {TEXTS_MAX} texts, not {}", texts.len());
            return Err(Refusal::invalid(param, why));
        }
        let encode = |(at, text)| {
            let row = overflow.encode(codec, &format!("{param}[{at}]"), text)?;
            request.reserve(2 * row.tokens.ids.capacity() * size_of::<u32>())?;
            Ok(row)
        };
        let rows = texts.into_iter().enumerate().map(encode).collect::<Result<_>>()?;
        Ok(Self { request, codec, param, overflow, rows })
    }

    pub(crate) fn tokens(&self) -> usize {
        self.rows.iter().map(|row| row.tokens.ids.len()).sum()
    }

    /// A sentence for each text that was truncated.
    pub(crate) fn truncations(&self) -> Vec<String> {
        (0..self.rows.len()).filter_map(|at| self.truncation(at)).collect()
    }

    /// Where the tokens of each row are in its text.
    pub(crate) fn spans(&self) -> Result<Vec<Vec<Span>>> {
        self.request.reserve(self.tokens() * ITEM_BYTES)?;
        let spans = |row: &Encoded| match row.text {
            Text::Single(text) => self.overflow.spans(self.codec, text),
            _ => Err(Refusal::invalid(self.param, "this model takes strings, not pairs")),
        };
        self.rows.iter().map(spans).collect()
    }

    /// Pays for the jobs, and waits for their proofs.
    pub(crate) fn run(
        &self,
        gateway: &Gateway,
        served: &Served,
        options: &RunOptions,
    ) -> Result<Computed> {
        let (codec, params) = (self.codec, gateway.payer.params()?);
        let lengths: Vec<usize> = self.rows.iter().map(|row| row.tokens.ids.len()).collect();
        if let Some(at) = lengths.iter().position(|length| !codec.fits_rows(1, *length, &params)) {
            let why = format!(
                "{} tokens exceed this chain's limits for a job; shorten the text",
                lengths[at]
            );
            return Err(Refusal::too_long(&self.name(at), why));
        }
        let batches = batches::split(&lengths, codec.card.task, |rows, length| {
            codec.fits_rows(rows, length, &params)
        });
        self.request
            .reserve(batches.iter().map(|batch| self.memory_bytes(batch, options)).sum())?;
        let proven = gateway.payer.run(self.request.attempt(), served, options.store, |salt| {
            let job = |part: usize| {
                let input = codec.encoder_input(&self.tokens_of(&batches[part]))?;
                let note = [options.note.clone(), self.note(&batches, part)].concat();
                Ok(job_of(&input, note, salt, part))
            };
            (0..batches.len()).map(job).collect()
        })?;

        let mut rows = vec![(JobId::ZERO, Vec::new()); lengths.len()];
        for (job, batch) in proven.iter().zip(&batches) {
            let read =
                codec.encoder_output(&self.tokens_of(batch), &job.outputs, options.activation);
            let read = read.map_err(|problem| unusable(job.id, &problem.detail))?;
            for (at, numbers) in batch.iter().zip(read) {
                rows[*at] = (job.id, numbers);
            }
        }
        Ok(Computed { jobs: proven.iter().map(|job| job.id).collect(), rows })
    }

    fn name(&self, at: usize) -> String {
        format!("{}[{at}]", self.param)
    }

    fn tokens_of(&self, batch: &[usize]) -> Vec<&Row> {
        batch.iter().map(|at| &self.rows[*at].tokens).collect()
    }

    fn truncation(&self, at: usize) -> Option<String> {
        let Encoded { tokens, is_truncated, .. } = &self.rows[at];
        is_truncated
            .then(|| format!("{} was truncated to {} tokens", self.name(at), tokens.ids.len()))
    }

    /// Tokens lose case and accents, so the note has the texts as they were sent.
    fn note(&self, batches: &[Vec<usize>], part: usize) -> NoteEntries {
        let (batch, mut note) = (&batches[part], NoteEntries::new());
        if batches.len() > 1 {
            let (number, jobs, texts) = (part + 1, batches.len(), self.rows.len());
            let text = format!("job {number} of {jobs}, with {}{batch:?} of {texts}", self.param);
            note.push((Note::PART.to_owned(), text));
        }
        let truncations: Vec<_> = batch.iter().filter_map(|at| self.truncation(*at)).collect();
        if !truncations.is_empty() {
            note.push((Note::TRUNCATED.to_owned(), truncations.join("; ")));
        }
        for &at in batch {
            let (Text::Single(text) | Text::Pair(text, _) | Text::Document { text, .. }) =
                self.rows[at].text;
            note.push((self.name(at), text.to_owned()));
            if let Text::Pair(_, second) = self.rows[at].text {
                note.push((self.name(at) + ".text_pair", second.to_owned()));
            }
        }
        note
    }

    /// What a job needs beyond a multiple of the request's size.
    fn memory_bytes(&self, batch: &[usize], options: &RunOptions) -> usize {
        let length = self.tokens_of(batch).iter().map(|row| row.ids.len()).max().unwrap_or(0);
        let labels = self.codec.labels();
        let output = match self.codec.card.task {
            Task::Embedding => {
                let declared = self.codec.config.dimensions.and_then(|all| all.try_into().ok());
                declared.unwrap_or(DIMENSIONS_ASSUMED) * NUMBER_BYTES
            }
            Task::TokenClassification => length * labels.len() * NUMBER_BYTES,
            _ => labels.iter().map(|label| ITEM_BYTES + label.len()).sum(),
        };
        let note: usize = options.note.iter().map(|(name, value)| name.len() + value.len()).sum();
        batch.len() * (length * INPUT_TOKEN_BYTES + output) + 2 * note
    }
}

/// For a job that was paid, but whose outputs are not an answer.
pub(crate) fn unusable(job: JobId, why: &str) -> Refusal {
    let text = format!("{why}; the same text will fail again, so change it or the model");
    Refusal::new(Code::JobFailed, text).of_job(job)
}
