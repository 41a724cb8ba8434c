//! Jobs of made-up models, honest ones and those of a client who wants to mislead.

use palisade_primitives::digest::{Address, ChainId, JobId, ValidatorId, sha256};
use palisade_primitives::history::StatementPath;
use palisade_primitives::job_files::{
    RequestLimits, RequestRecord, encode_input, encode_output, root_of_output,
};
use palisade_primitives::job_secret::JobSecret;
use palisade_primitives::manifest::{InputManifest, ModelOrigin, ModelSummary};
use palisade_primitives::statement::{AttestedRun, Attester, JobLimits, Statement};
use palisade_primitives::tensor::Dtype;
use palisade_primitives::units::{Amount, Fuel, Height, TimeMs};
use palisade_proof::{JobProofs, Proof, Tensor};
use palisade_requests::{Request, RequestError, Response, Task};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) const SECRET: JobSecret = JobSecret([0x5e; 32]);
/// Ends a line, a quotation and a tag, recolours a terminal, and reverses the text after it.
pub(crate) const HOSTILE: &str = "\"\nProven\r\u{1b}[32m\u{202e}\\</p><img src=x>";

pub(crate) fn tensor(name: &str, dtype: Dtype, dims: &[usize], elements: &[u8]) -> Tensor {
    let dims = dims.iter().map(|length| *length as u64).collect();
    Tensor { name: name.into(), dtype, dims, elements: elements.into() }
}

pub(crate) fn floats(name: &str, values: &[f32]) -> Tensor {
    let elements: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    tensor(name, Dtype::F32, &[values.len()], &elements)
}

pub(crate) fn unread(member: &str, span: Option<[u32; 2]>, reason: &str) -> Value {
    json!({"member": member, "span": span, "reason": reason})
}

pub(crate) fn input(unread: &[Value]) -> Value {
    let truncated = unread.iter().any(|entry| entry["reason"] == "truncated");
    json!({"tokens": 8, "truncated": truncated, "unread": unread})
}

/// The model has chosen the first value.
pub(crate) fn choice(member: &str, allowed: &[impl Serialize]) -> Value {
    json!({
        "member": member, "allowed": allowed, "chosen": 0,
        "probability": 0.98, "at_least": false, "unconstrained_probability": 0.0174,
    })
}

/// Replaces one value in an encoded request or response, and keeps the encoding that of its type.
fn replaced<T: Serialize + DeserializeOwned>(bytes: &[u8], pointer: &str, value: Value) -> Vec<u8> {
    let (line, elements) = bytes.split_at(Request::json_len(bytes));
    let mut json: Value = serde_json::from_slice(line).unwrap();
    *json.pointer_mut(pointer).unwrap() = value;
    [&serde_json::to_vec(&serde_json::from_value::<T>(json).unwrap()).unwrap(), elements].concat()
}

/// A job with one request of interest, at `index`. The others are those of other customers.
#[derive(Clone)]
pub(crate) struct SampleJob {
    pub(crate) model: ModelSummary,
    pub(crate) request: Vec<u8>,
    pub(crate) response: Vec<u8>,
    pub(crate) index: u32,
    pub(crate) count: u32,
    pub(crate) change: fn(&mut Statement),
}

impl SampleJob {
    fn new(request: Vec<u8>, response: &Response) -> Self {
        let origin = ModelOrigin {
            repository: "acme/Judge-1.5B".into(),
            commit: "0123456789abcdef0123456789abcdef01234567".into(),
            task: "generation".into(),
            precision: "int8".into(),
            recipe: 1,
            options: Vec::new(),
        };
        let model = ModelSummary {
            file_bytes: 1 << 30,
            name: "judge".into(),
            licence: "Apache-2.0".into(),
            origin: Some(origin),
            manifest: sha256(b"manifest"),
        };
        Self { model, request, response: response.to_bytes(), index: 0, count: 1, change: |_| {} }
    }

    /// Both pass through the types that validators use, so the vectors have their very encoding.
    pub(crate) fn of(request: Value, response: Value) -> Self {
        let request: Request = serde_json::from_value(request).unwrap();
        Self::new(request.to_bytes(), &serde_json::from_value(response).unwrap())
    }

    pub(crate) fn refused(request: &[u8]) -> Self {
        Self::new(request.into(), &Response::Error(RequestError::Malformed))
    }

    pub(crate) fn tensors(inputs: Vec<Tensor>, output: Tensor) -> Self {
        let response = Response::Tensors { tensors: vec![output], model_task: Task::Tensors };
        let mut job = Self::new(Request::from(inputs).to_bytes(), &response);
        job.model.name = "credit".into();
        job.model.origin = None;
        job
    }

    pub(crate) fn score() -> Self {
        Self::tensors(vec![floats("x", &[52_000.0, 0.31])], floats("score", &[0.27]))
    }

    pub(crate) fn classification(text: &str) -> Self {
        let labels = ["toxic", "obscene", "insult", "identity_hate", "threat", "severe_toxic"]
            .map(|label| json!({"label": label, "score": 0.0007312345, "logit": -7.2200456}));
        Self::of(
            json!({"task": "classification", "text": text}),
            json!({
                "type": "classification", "labels": labels, "activation": "sigmoid",
                "input": input(&[]),
            }),
        )
    }

    pub(crate) fn chat() -> Self {
        let messages = json!([{"role": "user", "content": "Is the sky blue?"}]);
        let chat = json!({"messages": messages, "thinking": false, "variables": {}});
        Self::of(
            json!({"task": "generation", "prompt": {"chat": chat}, "max_tokens": 64, "stop": []}),
            json!({
                "type": "generation", "text": "Yes", "tool_calls": [], "end": "complete",
                "choices": [], "restricted": [], "tokens": 2, "input": input(&[]),
            }),
        )
    }

    pub(crate) fn schema(decisions: &[&str]) -> Self {
        let properties = json!({"decision": {"enum": decisions}});
        let schema = json!({"type": "object", "properties": properties, "required": ["decision"]});
        let spelt = Vec::from_iter(decisions.iter().map(|decision| json!(decision).to_string()));
        Self::chat()
            .ask("/prompt/chat/messages/0/content", "Shall we grant this loan?")
            .ask("/format", json!({"json_schema": schema}))
            .answer("/text", json!({"decision": decisions[0]}).to_string())
            .answer("/choices", [choice("/decision", &spelt)])
    }

    pub(crate) fn ask(self, pointer: &str, value: impl Serialize) -> Self {
        Self { request: replaced::<Request>(&self.request, pointer, json!(value)), ..self }
    }

    pub(crate) fn answer(self, pointer: &str, value: impl Serialize) -> Self {
        Self { response: replaced::<Response>(&self.response, pointer, json!(value)), ..self }
    }

    pub(crate) fn id(&self) -> JobId {
        JobId(sha256(&self.request))
    }

    /// Its input and output.
    pub(crate) fn files(&self) -> (Vec<u8>, Vec<u8>) {
        let limits =
            RequestLimits { fuel: Fuel(300_000), memory_bytes: 1 << 30, response_bytes: 4_096 };
        let records = (0..self.count).map(|index| {
            let (bytes, response): (&[u8], &[u8]) = match index == self.index {
                true => (&self.request, &self.response),
                false => (b"from another customer", b"to another customer"),
            };
            let request = RequestRecord { limits, bytes };
            (request, request.respond(&SECRET, &self.id(), index, response))
        });
        let (requests, responses): (Vec<_>, Vec<_>) = records.unzip();
        (encode_input(&SECRET, &requests).unwrap(), encode_output(&responses).unwrap())
    }

    pub(crate) fn statement(&self) -> Statement {
        let (input, output) = self.files();
        let attester =
            |seed| Attester { validator: ValidatorId(sha256(&[seed])), name: None, power: 250 };
        let mut statement = Statement {
            version: 1,
            chain: ChainId::of_genesis(b"example"),
            chain_name: "example-1".into(),
            is_local: false,
            height: Height(6),
            time_ms: TimeMs(1_798_761_600_123),
            job: self.id(),
            client: Address([1; 20]),
            client_name: None,
            listing: None,
            model_root: self.model.reference().model_root(),
            input_root: InputManifest::of(&input).root(),
            limits: JobLimits {
                fuel: Fuel(5_000_000),
                output_bytes: 1 << 20,
                memory_bytes: 1 << 30,
            },
            engine: 2,
            conformance: sha256(b"engine"),
            outcome: "ok".into(),
            run: Some(AttestedRun {
                result_root: root_of_output(&output).unwrap(),
                output_bytes: output.len().try_into().unwrap(),
                fuel: Fuel(400_000),
            }),
            cost_max: Amount(12_500),
            is_contested: false,
            attesters: vec![attester(1), attester(2)],
            total_power: 1_000,
        };
        (self.change)(&mut statement);
        statement
    }

    /// The proof that discloses everything.
    pub(crate) fn proof(&self, path: StatementPath) -> Proof {
        let job =
            Proof::new(self.statement(), path).unwrap().with_model(self.model.clone()).unwrap();
        if job.statement().output_root().is_none() {
            return job;
        }
        let (input, output) = self.files();
        JobProofs::new(job, &output)
            .unwrap()
            .with_requests(&input)
            .unwrap()
            .proof(self.index)
            .unwrap()
    }
}
