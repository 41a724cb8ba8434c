//! The bytes of requests and responses: a line of JSON, and then the elements of its tensors.

use palisade_primitives::tensor::TENSOR_RANK_MAX;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Decision, Probability, Reason, Request, RequestBody, Response, Tensor};

/// Maximum length of the JSON of a request.
pub const JSON_BYTES_MAX: usize = 2 << 20;
/// What serde writes around the row of a request, up to the value of its reference.
pub(crate) const BEFORE_ROW: &[u8] = br#"{"task":"table","row":"#;
pub(crate) const AFTER_ROW: &[u8] = br#","reference":"#;
const ROW_RESPONSE_START: &[u8] = br#"{"type":"table","#;

/// [`Response::Table`] without its tag. To read an enum with a tag, serde first builds a tree of all values.
#[derive(Deserialize)]
struct RowResponse {
    decision: Option<Decision>,
    reasons: Option<Vec<Reason>>,
    labels: Vec<Probability>,
    value: Option<f32>,
}

/// Why bytes are not a request or a response.
#[derive(Debug, Error)]
pub enum DecodeError {
    #[error("{0} bytes of JSON, at most {JSON_BYTES_MAX} allowed")]
    TooLong(usize),
    #[error("{0}")]
    Json(#[from] serde_json::Error),
    #[error("at byte {0}, a member is missing, repeated or not written in its shortest form")]
    NotCanonical(usize),
    #[error("the bytes after the JSON are not the elements of its tensors")]
    Elements,
}

impl Request {
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        if let RequestBody::Table { row } = &self.body {
            return [BEFORE_ROW, row.json(), AFTER_ROW, &to_json(&self.reference), b"}"].concat();
        }
        append_elements(to_json(self), self.tensors())
    }

    /// The length of [`Self::to_bytes`]. A row is not copied for that.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let RequestBody::Table { row } = &self.body else { return self.to_bytes().len() };
        BEFORE_ROW.len() + row.json().len() + AFTER_ROW.len() + to_json(&self.reference).len() + 1
    }

    /// # Errors
    /// For anything that [`Self::to_bytes`] does not write.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (json, rest) = split(bytes);
        if json.len() > JSON_BYTES_MAX {
            return Err(DecodeError::TooLong(json.len()));
        }
        let mut request: Self = serde_json::from_slice(json)?;
        let canonical = to_json(&request);
        if canonical != json {
            let equal = canonical.iter().zip(json).take_while(|(left, right)| left == right);
            return Err(DecodeError::NotCanonical(equal.count()));
        }
        match &mut request.body {
            RequestBody::Tensors { tensors, .. } => read_elements(rest, tensors),
            _ => read_elements(rest, &mut []),
        }?;
        Ok(request)
    }

    /// The length of the JSON with which an encoded request begins.
    #[must_use]
    pub fn json_len(bytes: &[u8]) -> usize {
        split(bytes).0.len()
    }

    /// The reference of an encoded row, without reading its values. `None` if the bytes do not begin and end as
    /// [`Self::to_bytes`] writes a row that has one.
    #[must_use]
    pub fn reference_of_row(bytes: &[u8]) -> Option<String> {
        let members = bytes.strip_prefix(BEFORE_ROW)?.strip_suffix(b"}")?;
        // No string can contain these bytes, because its quotation marks are escaped.
        let start = members.windows(AFTER_ROW.len()).rposition(|it| it == AFTER_ROW)?;
        serde_json::from_slice(&members[start + AFTER_ROW.len()..]).ok()
    }

    /// Empty for a text task.
    #[must_use]
    pub fn tensors(&self) -> &[Tensor] {
        if let RequestBody::Tensors { tensors, .. } = &self.body { tensors } else { &[] }
    }
}

impl Response {
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        append_elements(to_json(self), self.tensors())
    }

    /// # Errors
    /// If the bytes are not a response that this release knows.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (json, rest) = split(bytes);
        let mut response = if json.starts_with(ROW_RESPONSE_START) {
            let RowResponse { decision, reasons, labels, value } = serde_json::from_slice(json)?;
            Self::Table { decision, reasons, labels, value }
        } else {
            serde_json::from_slice(json)?
        };
        match &mut response {
            Self::Tensors { tensors, .. } | Self::Embedding { tensors, .. } => {
                read_elements(rest, tensors)
            }
            _ => read_elements(rest, &mut []),
        }?;
        Ok(response)
    }

    /// The outputs of the graph, or the embedding. Empty for all other responses.
    #[must_use]
    pub fn tensors(&self) -> &[Tensor] {
        match self {
            Self::Tensors { tensors, .. } | Self::Embedding { tensors, .. } => tensors,
            _ => &[],
        }
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys are strings")
}

/// Splits before the first line feed. Compact JSON has none.
fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    // Only tensors have one, and `contains` compares many bytes at a time.
    if !bytes.contains(&b'\n') {
        return (bytes, &[]);
    }
    bytes.split_at(bytes.iter().take_while(|byte| **byte != b'\n').count())
}

fn append_elements(mut bytes: Vec<u8>, tensors: &[Tensor]) -> Vec<u8> {
    bytes.extend(tensors.first().map(|_| b'\n'));
    for tensor in tensors {
        bytes.extend_from_slice(&tensor.elements);
    }
    bytes
}

fn read_elements(mut rest: &[u8], tensors: &mut [Tensor]) -> Result<(), DecodeError> {
    if !tensors.is_empty() {
        rest = rest.strip_prefix(b"\n").ok_or(DecodeError::Elements)?;
    }
    for Tensor { dtype, dims, elements, .. } in tensors {
        let length = dtype.elements_len(dims, rest).filter(|_| dims.len() <= TENSOR_RANK_MAX);
        let taken = length.and_then(|length| rest.split_off(..length));
        *elements = taken.ok_or(DecodeError::Elements)?.to_vec();
    }
    if rest.is_empty() { Ok(()) } else { Err(DecodeError::Elements) }
}

/// Tensors in JSON, without their elements: `[{"name":"x","dtype":"f32","shape":[1,3]}]`.
pub(crate) mod tensor_headers {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::{Dtype, Tensor};

    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Header {
        name: String,
        dtype: String,
        shape: Vec<u64>,
    }

    pub(crate) fn serialize<S: Serializer>(tensors: &[Tensor], out: S) -> Result<S::Ok, S::Error> {
        out.collect_seq(tensors.iter().map(|tensor| Header {
            name: tensor.name.clone(),
            dtype: tensor.dtype.to_string(),
            shape: tensor.dims.clone(),
        }))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<Tensor>, D::Error> {
        let tensor = |Header { name, dtype, shape }| {
            let known = Dtype::ALL.iter().copied().find(|known| known.name() == dtype);
            let dtype = known.ok_or_else(|| D::Error::custom("unknown dtype"))?;
            Ok(Tensor { name, dtype, dims: shape, elements: Vec::new() })
        };
        Vec::deserialize(json)?.into_iter().map(tensor).collect()
    }
}
