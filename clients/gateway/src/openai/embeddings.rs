//! `POST /v1/embeddings`. Texts of similar length share a job, unless that would change their vectors.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_models::{Batching, TextCodec};
use palisade_proof::{Task, ports};
use palisade_protocol::result::blob_len;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{check_length, job_of, read_metadata, texts_of};
use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::fields::Fields;
use crate::server::{Request, Response};

/// The most texts of a request, as at OpenAI.
const TEXTS_MAX: usize = 2048;
/// The most tokens of a job with several texts, and the most of them that are padding. Larger jobs
/// would save base fees, but their activations leave the processor's caches.
const JOB_TOKENS_MAX: usize = 1024;
const PADDING_MAX: usize = 64;

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Encoding {
    #[default]
    Float,
    /// Of the f32 in little-endian.
    Base64,
}

pub(crate) fn embeddings(gateway: &Gateway, request: &Request) -> Result<Response> {
    let mut fields = Fields::parse(&request.body)?;
    let name: String = fields.required("model")?;
    let texts = read_texts(fields.required("input")?)?;
    let encoding: Encoding = fields.optional("encoding_format")?.unwrap_or_default();
    fields.optional::<String>("user")?;
    let dimensions: Option<u64> = fields.optional("dimensions")?;
    let metadata = read_metadata(&mut fields)?;
    fields.finish()?;

    let served = gateway.catalog.get(&name)?;
    let text = served.text.as_ref().filter(|codec| codec.card.task == Task::Embedding);
    let codec = text.ok_or_else(|| Refusal::invalid("model", "is not an embedding model"))?;
    let width = codec.config.dimensions;
    if dimensions.is_some() && dimensions != width {
        let why = width.map_or("the model does not declare them".to_owned(), |width| {
            format!("the model has {width}")
        });
        return Err(Refusal::unsupported("dimensions", why));
    }
    let (ids, params) = (encode_texts(codec, &texts)?, gateway.payer.params()?);
    let lengths: Vec<usize> = ids.iter().map(Vec::len).collect();
    let batches = split(&lengths, |rows, length| {
        let output_fits = |width: u64| {
            blob_len([(ports::EMBEDDING, 2, width.saturating_mul(4 * rows as u64))])
                <= params.output_bytes_max
        };
        let may_share = codec.config.batching == Batching::Shared && width.is_some();
        (rows == 1 || may_share)
            && width.is_none_or(output_fits)
            && codec.fits(rows, length, params.job_fuel_max)
    })?;
    let proven = gateway.payer.run(&request.key, &served, |salt| {
        let job = |(part, rows): (usize, &Vec<usize>)| {
            let input = codec
                .encoder_input(&rows.iter().map(|row| ids[*row].clone()).collect::<Vec<_>>())?;
            let originals = rows.iter().map(|row| (format!("input[{row}]"), texts[*row].clone()));
            let note = metadata.iter().cloned().chain(originals).collect();
            Ok(job_of(&input, note, salt, part))
        };
        batches.iter().enumerate().map(job).collect()
    })?;

    let mut data = vec![Value::Null; texts.len()];
    for (job, rows) in proven.iter().zip(&batches) {
        let vectors =
            job.outputs.first().filter(|all| all.dims.first() == Some(&(rows.len() as u64)));
        let vectors = vectors.filter(|all| !all.elements.is_empty()).ok_or_else(|| {
            let text = "the model does not give one vector for each text";
            Refusal { job: Some(job.id), ..Refusal::new(422, "job_failed", text) }
        })?;
        for (index, vector) in
            rows.iter().zip(vectors.elements.chunks(vectors.elements.len() / rows.len()))
        {
            let (embedding, job) = (encode(vector, encoding), job.id.to_string());
            data[*index] = json!({ "object": "embedding", "index": index, "job": job });
            data[*index]["embedding"] = embedding;
        }
    }
    let (id, tokens) = (proven[0].id, lengths.iter().sum::<usize>());
    let mut answer = json!({
        "id": id.to_string(),
        "object": "list",
        "model": name,
        "system_fingerprint": served.model.root().to_string(),
        "usage": { "prompt_tokens": tokens, "total_tokens": tokens },
    });
    answer["data"] = data.into();
    Ok(Response::json(&answer).of_job(id))
}

fn read_texts(input: Value) -> Result<Vec<String>> {
    if input[0].is_number() || input[0][0].is_number() {
        let why = "token ids are those of another tokenizer; send text. In LangChain, set \
                   check_embedding_ctx_length=False";
        return Err(Refusal::unsupported("input", why));
    }
    let texts = texts_of(input).filter(|texts| (1..=TEXTS_MAX).contains(&texts.len()));
    texts
        .ok_or_else(|| Refusal::invalid("input", format!("is a text, or 1 to {TEXTS_MAX} of them")))
}

fn encode_texts(codec: &TextCodec, texts: &[String]) -> Result<Vec<Vec<u32>>> {
    let encode_text = |(at, text): (usize, &String)| {
        let (param, max) = (format!("input[{at}]"), codec.config.tokens_max as usize);
        check_length(codec, &param, text.len())?;
        let ids = codec.tokenizer.encode(text)?;
        match ids.len() {
            0 => Err(Refusal::invalid(&param, "has no tokens")),
            length if length <= max => Ok(ids),
            length => {
                Err(Refusal::too_long(&param, format!("{length} tokens; the model takes {max}")))
            }
        }
    };
    texts.iter().enumerate().map(encode_text).collect()
}

/// Groups the positions of texts with these lengths into jobs. `fits` says whether the chain allows a job
/// with so many rows of some length.
fn split(lengths: &[usize], fits: impl Fn(usize, usize) -> bool) -> Result<Vec<Vec<usize>>> {
    let mut order: Vec<usize> = (0..lengths.len()).collect();
    order.sort_by_key(|at| lengths[*at]);
    let (mut batches, mut tokens): (Vec<Vec<usize>>, _) = (Vec::new(), 0);
    for at in order {
        let length = lengths[at];
        if !fits(1, length) {
            let why = format!("{length} tokens take more fuel than a job may have on this chain");
            return Err(Refusal::too_long(&format!("input[{at}]"), why));
        }
        let has_room = |batch: &&mut Vec<usize>| {
            let (rows, padded) = (batch.len() + 1, (batch.len() + 1) * length);
            padded <= JOB_TOKENS_MAX
                && padded - tokens - length <= PADDING_MAX
                && fits(rows, length)
        };
        if let Some(batch) = batches.last_mut().filter(has_room) {
            batch.push(at);
            tokens += length;
        } else {
            batches.push(vec![at]);
            tokens = length;
        }
    }
    Ok(batches)
}

fn encode(vector: &[u8], encoding: Encoding) -> Value {
    match encoding {
        Encoding::Base64 => BASE64_STANDARD.encode(vector).into(),
        Encoding::Float => {
            vector.as_chunks().0.iter().map(|one| f32::from_le_bytes(*one)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_grouped_by_length_within_the_limits() {
        let batches = split(&[500, 3, 499, 4, 3000], |_, _| true).unwrap();
        assert_eq!(batches, [vec![1, 3], vec![2, 0], vec![4]]);
        let sizes = |batches: Vec<Vec<usize>>| batches.iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes(split(&[16; 300], |_, _| true).unwrap()), [64, 64, 64, 64, 44]);
        assert_eq!(sizes(split(&[16; 5], |rows, _| rows <= 2).unwrap()), [2, 2, 1]);
        let refused = split(&[3, 9], |_, length| length < 9).unwrap_err();
        assert_eq!(refused.param.unwrap(), "input[1]");
    }
}
