//! The two files of a job: the input with its requests, and the output with their responses.
//!
//! ```text
//! input   secret ‖ count ‖ (limits ‖ length ‖ request)*                       ‖ padding
//! output           count ‖ (request hash ‖ response salt ‖ length ‖ response)* ‖ padding
//! ```
//! Counts and lengths are big-endian `u32`. The length of both files is public, so zeros pad them to a
//! multiple of [`PADDING_STEP_BYTES`]: the next one, or a [later one](pad_to) if even that would tell too much.
//! Here a request or a response is only bytes; the crate `requests` defines what they say.
//!
//! Validators attest the *result root*, which commits to a Merkle tree with one [`leaf`] for each request.
//! The output alone gives that root. A proof discloses one leaf or half of it, and the salts keep its
//! reader from confirming a guess about anything else.

use bincode::{Decode, Encode};
use thiserror::Error;

use crate::digest::{Digest, JobId, Tag, tagged_hash};
use crate::job_secret::JobSecret;
use crate::limits::{INPUT_BYTES_MAX, OUTPUT_BYTES_MAX, PADDING_STEP_BYTES, REQUESTS_MAX};
use crate::merkle::{leaf_hash, root_of};
use crate::statement::JobLimits;
use crate::units::Fuel;

/// The smallest limit for a response. Every error fits.
pub const RESPONSE_BYTES_MIN: u64 = 512;
const LENGTH_BYTES: u64 = 4;
/// The secret and the count.
const INPUT_HEADER_BYTES: u64 = 32 + LENGTH_BYTES;
/// What the input holds for each request besides its bytes.
const REQUEST_HEADER_BYTES: u64 = 3 * 8 + LENGTH_BYTES;
/// What the output holds for each response besides its bytes.
const RESPONSE_HEADER_BYTES: u64 = 32 + 32 + LENGTH_BYTES;

/// What one request may use. A limit can turn an answer into an error, but never into another answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RequestLimits {
    pub fuel: Fuel,
    /// The memory in use at one time, without the model's weights.
    pub memory_bytes: u64,
    /// At least [`RESPONSE_BYTES_MIN`].
    pub response_bytes: u64,
}

/// A request in the input of a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestRecord<'a> {
    pub limits: RequestLimits,
    pub bytes: &'a [u8],
}

/// A response in the output of a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseRecord<'a> {
    pub request_hash: Digest,
    pub salt: Digest,
    pub bytes: &'a [u8],
}

/// Why bytes are not the input or output of a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum JobFileError {
    #[error("{0} requests, 1 to {REQUESTS_MAX} allowed")]
    Count(u32),
    #[error("{bytes} bytes, at most {max} allowed")]
    TooLong { bytes: u64, max: u64 },
    #[error("the file ends inside a record")]
    Truncated,
    #[error("the file is not padded with zeros to a multiple of {PADDING_STEP_BYTES} bytes")]
    Padding,
}

impl RequestLimits {
    /// The largest equal limits with which `count` requests fit a job.
    #[must_use]
    pub fn share_of(job: JobLimits, count: u32) -> Self {
        let share = |total: u64| total.checked_div(count.into()).unwrap_or(0);
        let padded = (job.output_bytes / PADDING_STEP_BYTES).saturating_mul(PADDING_STEP_BYTES);
        let record = share(padded.saturating_sub(LENGTH_BYTES));
        Self {
            fuel: Fuel(share(job.fuel.0)),
            memory_bytes: job.memory_bytes,
            response_bytes: record.saturating_sub(RESPONSE_HEADER_BYTES),
        }
    }

    /// The smallest limits of a job with such requests, without the fuel for opening the model.
    pub fn total(requests: impl IntoIterator<Item = Self>) -> JobLimits {
        let empty = JobLimits { fuel: Fuel(0), output_bytes: LENGTH_BYTES, memory_bytes: 0 };
        let sum = requests.into_iter().fold(empty, |sum, request| JobLimits {
            fuel: sum.fuel.saturating_add(request.fuel),
            output_bytes: (sum.output_bytes.saturating_add(RESPONSE_HEADER_BYTES))
                .saturating_add(request.response_bytes),
            memory_bytes: sum.memory_bytes.max(request.memory_bytes),
        });
        JobLimits { output_bytes: padded_len(sum.output_bytes), ..sum }
    }

    /// Its encoding, without an allocation for each request.
    fn to_bytes(self) -> [[u8; 8]; 3] {
        [self.fuel.0, self.memory_bytes, self.response_bytes].map(u64::to_be_bytes)
    }
}

impl RequestRecord<'_> {
    /// `TH("palisade/request/v1", salt ‖ limits ‖ request)`.
    #[must_use]
    pub fn hash(&self, salt: &Digest) -> Digest {
        tagged_hash(
            Tag::Request,
            &[salt.as_ref(), self.limits.to_bytes().as_flattened(), self.bytes],
        )
    }

    /// The record of the response to this request, which is number `index` of its job.
    #[must_use]
    pub fn respond<'a>(
        &self,
        secret: &JobSecret,
        job: &JobId,
        index: u32,
        bytes: &'a [u8],
    ) -> ResponseRecord<'a> {
        let request_hash = self.hash(&secret.request_salt(job, index));
        ResponseRecord { request_hash, salt: secret.response_salt(job, index), bytes }
    }
}

impl ResponseRecord<'_> {
    /// The [`leaf`] of this response and its request.
    #[must_use]
    pub fn leaf(&self) -> Digest {
        leaf(&self.request_hash, &response_hash(&self.salt, self.bytes))
    }
}

/// `TH("palisade/response/v1", salt ‖ response)`.
#[must_use]
pub fn response_hash(salt: &Digest, response: &[u8]) -> Digest {
    tagged_hash(Tag::Response, &[salt.as_ref(), response])
}

/// The leaf hash of `request hash ‖ response hash`.
#[must_use]
pub fn leaf(request_hash: &Digest, response_hash: &Digest) -> Digest {
    leaf_hash([request_hash.0, response_hash.0].as_flattened())
}

/// `TH("palisade/result/v1", count ‖ root of the leaves)`. Without the count, a path would also fit
/// other indices in trees of other sizes.
#[must_use]
pub fn result_root(count: u32, tree_root: &Digest) -> Digest {
    tagged_hash(Tag::Result, &[&count.to_be_bytes(), tree_root.as_ref()])
}

/// The result root of an output.
///
/// # Errors
/// As [`decode_output`].
pub fn root_of_output(output: &[u8]) -> Result<Digest, JobFileError> {
    let responses = decode_output(output)?;
    Ok(result_root(len_u32(&responses), &root_of(responses.iter().map(ResponseRecord::leaf))))
}

/// The input of a job, which is also called its bundle.
///
/// # Errors
/// If there is no request, or if they are more or longer than any chain allows.
pub fn encode_input(
    secret: &JobSecret,
    requests: &[RequestRecord<'_>],
) -> Result<Vec<u8>, JobFileError> {
    write(&secret.0, INPUT_BYTES_MAX, requests, |one| (one.limits.to_bytes(), one.bytes))
}

/// The length of an input with `count` requests that have `request_bytes` together.
#[must_use]
pub fn input_len(count: u32, request_bytes: u64) -> u64 {
    let headers = REQUEST_HEADER_BYTES.saturating_mul(count.into());
    padded_len(INPUT_HEADER_BYTES.saturating_add(headers).saturating_add(request_bytes))
}

/// The length of an output with `count` responses that have `response_bytes` together.
#[must_use]
pub fn output_len(count: usize, response_bytes: u64) -> u64 {
    let headers = RESPONSE_HEADER_BYTES.saturating_mul(u64::try_from(count).unwrap_or(u64::MAX));
    padded_len(LENGTH_BYTES.saturating_add(headers).saturating_add(response_bytes))
}

/// Appends zeros to an input or an output that is shorter than `bytes`, which is an [`input_len`] or an
/// [`output_len`]. The padding is in no leaf, so no proof has it.
pub fn pad_to(file: &mut Vec<u8>, bytes: u64) {
    let present = u64::from(len_u32(file));
    file.extend((present..bytes).map(|_| 0));
}

/// The output of a job.
///
/// # Errors
/// If there is no response, or if they are more or longer than any chain allows.
pub fn encode_output(responses: &[ResponseRecord<'_>]) -> Result<Vec<u8>, JobFileError> {
    write(&[], OUTPUT_BYTES_MAX, responses, |one| ([one.request_hash.0, one.salt.0], one.bytes))
}

/// The requests in an input.
///
/// # Errors
/// For anything that [`encode_input`] and [`pad_to`] do not write.
pub fn decode_input(input: &[u8]) -> Result<Vec<RequestRecord<'_>>, JobFileError> {
    read(input, JobSecret::LEN, INPUT_BYTES_MAX, |rest| {
        let mut number = || take(rest).map(u64::from_be_bytes);
        let fuel = Fuel(number()?);
        let memory_bytes = number()?;
        let response_bytes = number()?;
        let limits = RequestLimits { fuel, memory_bytes, response_bytes };
        Some(RequestRecord { limits, bytes: take_bytes(rest)? })
    })
}

/// The responses in an output.
///
/// # Errors
/// For anything that [`encode_output`] and [`pad_to`] do not write.
pub fn decode_output(output: &[u8]) -> Result<Vec<ResponseRecord<'_>>, JobFileError> {
    read(output, 0, OUTPUT_BYTES_MAX, |rest| {
        let request_hash = Digest(take(rest)?);
        let salt = Digest(take(rest)?);
        Some(ResponseRecord { request_hash, salt, bytes: take_bytes(rest)? })
    })
}

/// Writes `start`, the count, the records and the padding. `parts` gives a record's header and bytes.
fn write<T, const FIELDS: usize, const WIDTH: usize>(
    start: &[u8],
    bytes_max: u64,
    records: &[T],
    parts: impl Fn(&T) -> ([[u8; WIDTH]; FIELDS], &[u8]),
) -> Result<Vec<u8>, JobFileError> {
    let count = checked_count(len_u32(records))?.to_be_bytes();
    let record_bytes = |(header, bytes): ([[u8; WIDTH]; FIELDS], &[u8])| {
        [size_of_val(&header), size_of::<u32>(), bytes.len()]
    };
    let lengths = records.iter().map(&parts).flat_map(record_bytes);
    let length = lengths.chain([start.len(), count.len()]).fold(0, usize::saturating_add);
    // Growing would copy megabytes several times.
    let capacity = u64::try_from(length).map_or(bytes_max, padded_len).min(bytes_max);
    let mut file = Vec::with_capacity(usize::try_from(capacity).unwrap_or(0));
    file.extend_from_slice(start);
    file.extend(count);
    for (header, bytes) in records.iter().map(parts) {
        file.extend_from_slice(header.as_flattened());
        file.extend(len_u32(bytes).to_be_bytes());
        file.extend_from_slice(bytes);
    }
    let bytes = checked_len(&file, bytes_max)?;
    pad_to(&mut file, padded_len(bytes));
    Ok(file)
}

/// Reads the count at `start`, the records and the padding.
fn read<'a, T>(
    file: &'a [u8],
    start: usize,
    bytes_max: u64,
    record: impl Fn(&mut &'a [u8]) -> Option<T>,
) -> Result<Vec<T>, JobFileError> {
    let bytes = checked_len(file, bytes_max)?;
    let mut rest = file.get(start..).unwrap_or_default();
    let count = take(&mut rest).map(u32::from_be_bytes).ok_or(JobFileError::Truncated)?;
    let records: Option<Vec<T>> = (0..checked_count(count)?).map(|_| record(&mut rest)).collect();
    let records = records.ok_or(JobFileError::Truncated)?;
    if bytes != padded_len(bytes) || rest.iter().any(|byte| *byte != 0) {
        return Err(JobFileError::Padding);
    }
    Ok(records)
}

fn checked_count(count: u32) -> Result<u32, JobFileError> {
    if (1..=REQUESTS_MAX).contains(&count) { Ok(count) } else { Err(JobFileError::Count(count)) }
}

fn checked_len(file: &[u8], max: u64) -> Result<u64, JobFileError> {
    let bytes = len_u32(file).into();
    if bytes <= max { Ok(bytes) } else { Err(JobFileError::TooLong { bytes, max }) }
}

/// Saturates, at a value far above all limits.
fn len_u32<T>(items: &[T]) -> u32 {
    u32::try_from(items.len()).unwrap_or(u32::MAX)
}

fn padded_len(bytes: u64) -> u64 {
    bytes.checked_next_multiple_of(PADDING_STEP_BYTES).unwrap_or(u64::MAX)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(u32::from_be_bytes(take(rest)?)).ok()?;
    rest.split_off(..length)
}

#[cfg(test)]
mod tests;
