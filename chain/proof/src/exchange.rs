//! [`DisclosedExchange`]: the request and the response in a proof, as far as they can be read.

use palisade_primitives::limits::{INPUT_BYTES_MAX, OUTPUT_BYTES_MAX};
use palisade_primitives::tensor::{Dtype, TENSOR_RANK_MAX, Tensor};

use crate::json::RawJson;
use crate::proof::Proof;

/// The longest first line that is read as JSON. A longer one is treated as binary data. These limits decide
/// how a proof file divides its halves, so they are part of its format.
const REQUEST_LINE_BYTES_MAX: usize = 2 << 20;
const RESPONSE_LINE_BYTES_MAX: usize = 16 << 20;

/// One of the two halves of a leaf. Each is a line of JSON, and then the elements of its tensors.
#[derive(Clone, Copy)]
pub(crate) struct LeafHalf {
    pub(crate) name: &'static str,
    line_bytes_max: usize,
    pub(crate) bytes_max: u64,
}

impl LeafHalf {
    pub(crate) const REQUEST: Self = Self {
        name: "request",
        line_bytes_max: REQUEST_LINE_BYTES_MAX,
        bytes_max: INPUT_BYTES_MAX,
    };
    pub(crate) const RESPONSE: Self = Self {
        name: "response",
        line_bytes_max: RESPONSE_LINE_BYTES_MAX,
        bytes_max: OUTPUT_BYTES_MAX,
    };

    /// The first line and the rest. A client can send any bytes, so there may be no such line.
    pub(crate) fn split(self, bytes: &[u8]) -> (&str, &[u8]) {
        let line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let line = str::from_utf8(line).ok().filter(|line| line.len() <= self.line_bytes_max);
        let line = line.unwrap_or_default();
        (line, bytes.split_at(line.len()).1)
    }

    /// `None` unless the JSON and its tensors account for every byte.
    pub(crate) fn read(self, bytes: &[u8]) -> Option<(RawJson<'_>, Vec<Tensor>)> {
        let (line, mut rest) = self.split(bytes);
        RawJson(line).object()?;
        let headers = RawJson(line).get("tensors");
        let mut tensors = Vec::new();
        if !headers.is_empty() {
            rest = rest.strip_prefix(b"\n")?;
            for header in headers.list()? {
                tensors.push(take_tensor(header, &mut rest)?);
            }
        }
        rest.is_empty().then_some((RawJson(line), tensors))
    }
}

fn take_tensor(header: RawJson<'_>, rest: &mut &[u8]) -> Option<Tensor> {
    // A member besides name, type and shape would appear in no row of the report.
    header.object().filter(|members| members.len() == 3)?;
    let name = header.get("name").string()?;
    let dtype = header.get("dtype").string()?;
    let dtype = *Dtype::ALL.iter().find(|known| known.name() == dtype)?;
    let shape = header.get("shape").list().filter(|shape| shape.len() <= TENSOR_RANK_MAX)?;
    let dims: Vec<u64> = shape.into_iter().map(RawJson::integer).collect::<Option<_>>()?;
    let elements = rest.split_off(..dtype.elements_len(&dims, rest)?)?.to_vec();
    Some(Tensor { name, dtype, dims, elements })
}

pub(crate) struct DisclosedExchange<'a> {
    /// Absent if it is withheld or unreadable, or if validators may have refused it.
    pub(crate) request: RawJson<'a>,
    pub(crate) inputs: Vec<Tensor>,
    /// The response; absent if it is withheld, unreadable or an error.
    pub(crate) answer: RawJson<'a>,
    pub(crate) outputs: Vec<Tensor>,
    /// The `code` of a response that is an error.
    pub(crate) error: RawJson<'a>,
    /// The disclosed halves, also if they are unreadable.
    pub(crate) request_bytes: Option<&'a [u8]>,
    pub(crate) response_bytes: Option<&'a [u8]>,
}

impl<'a> DisclosedExchange<'a> {
    pub(crate) fn of(proof: &'a Proof) -> Self {
        Self::new(proof.request().map(|request| request.bytes), proof.response(), LeafHalf::read)
    }

    /// For halves that are known to be well-formed. It does not copy the elements of their tensors.
    pub(crate) fn without_tensors(request: Option<&'a [u8]>, response: &'a [u8]) -> Self {
        Self::new(request, Some(response), |half, bytes| {
            Some((RawJson(half.split(bytes).0), Vec::new()))
        })
    }

    fn new(
        request_bytes: Option<&'a [u8]>,
        response_bytes: Option<&'a [u8]>,
        read: impl Fn(LeafHalf, &'a [u8]) -> Option<(RawJson<'a>, Vec<Tensor>)>,
    ) -> Self {
        let response = response_bytes.and_then(|bytes| read(LeafHalf::RESPONSE, bytes));
        let error = response.as_ref().filter(|(json, _)| json.get("type").is("error"));
        let error = error.map(|(json, _)| json.get("code")).unwrap_or_default();
        let (answer, outputs) = response
            .filter(|(json, _)| json.get("type").string().is_some_and(|kind| kind != "error"))
            .unwrap_or_default();
        // After an error the request may be any bytes, and must not be shown as if a model had read it.
        let (request, inputs) = request_bytes
            .filter(|_| answer.is_present() || response_bytes.is_none())
            .and_then(|bytes| read(LeafHalf::REQUEST, bytes))
            .unwrap_or_default();
        Self { request, inputs, answer, outputs, error, request_bytes, response_bytes }
    }

    /// Whether the model has only scored the prompt, and was not asked to continue it.
    pub(crate) fn is_scoring(&self) -> bool {
        self.answer.get("tokens").integer() == Some(0)
            && !self.answer.get("logprobs/prompt").is_empty()
    }
}
