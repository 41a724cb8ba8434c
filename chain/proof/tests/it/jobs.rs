//! Jobs of made-up models, honest ones and those of a client who wants to mislead.

use palisade_primitives::digest::{Address, ChainId, JobId, ValidatorId, sha256};
use palisade_primitives::history::StatementPath;
use palisade_primitives::manifest::{FileDigest, InputManifest, InputTensor, ModelSummary};
use palisade_primitives::tensor::{Dtype, encode_blob, root_of_blob};
use palisade_primitives::statement::{Attester, JobLimits, Run, Statement};
use palisade_primitives::units::{Amount, Fuel, Height, TimeMs};
use palisade_proof::{
    Activation, Card, FuelFormula, FuelTerm, Head, InputAxis, Note, Proof, Task, Tensor, Token,
    Vocabulary,
};

/// Ends a line, a quotation and a tag, recolours a terminal, and reverses the text after it.
pub(crate) const HOSTILE: &str = "\"\nProven\r\u{1b}[32m\u{202e}\\</p><img src=x>";

/// The tokens from id 2 on, between slashes. 0 and 1 are control tokens.
const WORDS: &str = "user/assistant/\n/Is/ the/ sky/ blue/?/Yes/No/approved/ unless/ audited/<|/im_end/|>//\u{200b}\t";
pub(crate) const START: i64 = 0;
pub(crate) const END: i64 = 1;
/// The two bytes of "é", [`HOSTILE`], and a token of 2,000 bytes.
pub(crate) const ODD_TOKENS: [i64; 4] = [20, 21, 22, 23];

pub(crate) fn vocabulary() -> Vocabulary {
    let control = ["<|im_start|>", "<|im_end|>"].map(|text| (true, text.as_bytes()));
    let odd: [&[u8]; 4] = [b"\xc3", b"\xa9", HOSTILE.as_bytes(), &[1; 2_000]];
    let text = WORDS.split('/').map(str::as_bytes).chain(odd).map(|bytes| (false, bytes));
    let tokens = control.into_iter().chain(text);
    Vocabulary::new(
        tokens.map(|(is_control, bytes)| Token { is_control, bytes: bytes.into() }).collect(),
    )
}

/// The ids of tokens between slashes. `^` is [`START`], and `$` is [`END`].
pub(crate) fn ids(text: &str) -> Vec<i64> {
    let words = || ["^", "$"].into_iter().chain(WORDS.split('/'));
    let id = |word| (0..).zip(words()).find(|(_, known)| *known == word).unwrap().0;
    text.split('/').map(id).collect()
}

pub(crate) fn tensor(name: &str, dtype: Dtype, dims: &[usize], elements: &[u8]) -> Tensor {
    let dims = dims.iter().map(|length| *length as u64).collect();
    Tensor { name: name.into(), dtype, dims, elements: elements.into() }
}

pub(crate) fn integers(name: &str, dims: &[usize], values: &[i64]) -> Tensor {
    let elements: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    tensor(name, Dtype::I64, dims, &elements)
}

pub(crate) fn floats(name: &str, values: &[f32]) -> Tensor {
    let elements: Vec<u8> = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    tensor(name, Dtype::F32, &[values.len()], &elements)
}

pub(crate) fn table(name: &str, dims: &[usize], values: &[f32]) -> Tensor {
    tensor(name, Dtype::F32, dims, &floats(name, values).elements)
}

#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) model: ModelSummary,
    pub(crate) inputs: Vec<Tensor>,
    pub(crate) outputs: Vec<Tensor>,
    pub(crate) note: Option<Note>,
    pub(crate) change: fn(&mut Statement),
}

impl Job {
    fn new(name: &str, task: Option<Task>, inputs: Vec<Tensor>, outputs: Vec<Tensor>) -> Self {
        let term = FuelTerm { coefficient: 70_000, axes: vec![InputAxis { input: 0, axis: 1 }] };
        let fuel = FuelFormula { terms: vec![term] };
        let card =
            task.map(|task| Card::new(task, &vocabulary(), vec![1]).with_fuel(fuel).to_bytes());
        let model = ModelSummary {
            file_bytes: 1_000,
            name: name.into(),
            licence: "MIT".into(),
            card: card.unwrap_or_default(),
            manifest: sha256(name.as_bytes()),
        };
        Self { model, inputs, outputs, note: None, change: |_| {} }
    }

    pub(crate) fn score() -> Self {
        Self::new(
            "credit",
            None,
            vec![floats("x", &[52_000.0, 0.31])],
            vec![floats("score", &[0.87])],
        )
    }

    pub(crate) fn embedding() -> Self {
        let rows = [ids("Is/ the/ sky/Yes"), vec![0, 0]].concat();
        let inputs = vec![
            integers("input_ids", &[2, 3], &rows),
            integers("attention_mask", &[2, 3], &[1, 1, 1, 1, 0, 0]),
            integers("token_type_ids", &[2, 3], &[0; 6]),
        ];
        let output = Tensor { dims: vec![2, 2], ..floats("embedding", &[0.6, 0.8, -1.0, 0.0]) };
        Self::new("embedder", Some(Task::Embedding), inputs, vec![output])
    }

    pub(crate) fn chat() -> Self {
        let question = ids("user/\n/Is/ the/ sky/ blue/?");
        let prompt = [&[START], &question[..], &[END, START], &ids("assistant/\n")].concat();
        let inputs = vec![
            integers("prompt", &[1, prompt.len()], &prompt),
            floats("random", &[0.0; 4]),
            floats("temperature", &[0.0]),
            floats("top_p", &[1.0]),
            integers("stop", &[2], &[END, -1]),
            tensor("scoring", Dtype::U8, &[0, 0], &[]),
            integers("top_k", &[1], &[0]),
            tensor("token_classes", Dtype::U16, &[0], &[]),
            tensor("transitions", Dtype::I16, &[0, 0], &[]),
        ];
        Self::new("judge", Some(Task::Generation), inputs, Vec::new()).answer(&ids("Yes/$"))
    }

    /// A model with a head. The rows are padded, and a second text is marked, as a tokenizer would.
    pub(crate) fn decision(task: Task, labels: &[&str], rows: &[&str], scores: &[f32]) -> Self {
        let rows: Vec<_> = rows.iter().copied().map(ids).collect();
        let length = rows.iter().map(Vec::len).max().unwrap();
        let grid = |name, value: fn(&[i64], usize) -> i64| {
            let cell = |row: &[i64], at| if at < row.len() { value(row, at) } else { 0 };
            let cells = rows.iter().flat_map(|row| (0..length).map(move |at| cell(row, at)));
            integers(name, &[rows.len(), length], &cells.collect::<Vec<_>>())
        };
        let inputs = vec![
            grid("input_ids", |row, at| row[at]),
            grid("attention_mask", |_, _| 1),
            grid("token_type_ids", |row, at| row[..at].contains(&END).into()),
        ];
        let (dims, activation) = match task {
            Task::TokenClassification => {
                (vec![rows.len(), length, labels.len()], Activation::Softmax)
            }
            Task::Reranking => (vec![rows.len(), labels.len()], Activation::Identity),
            _ => (vec![rows.len(), labels.len()], Activation::Softmax),
        };
        let outputs = ["logits", "scores"].map(|name| table(name, &dims, scores));
        let head = Head { labels: labels.iter().map(ToString::to_string).collect(), activation };
        Self::new("filter", Some(task), inputs, outputs.into()).card(|card| card.with_head(head))
    }

    pub(crate) fn card(mut self, change: impl FnOnce(Card) -> Card) -> Self {
        self.model.card = change(Card::from_bytes(&self.model.card).unwrap()).to_bytes();
        self
    }

    pub(crate) fn output(mut self, tensor: Tensor) -> Self {
        self.outputs.retain(|output| output.name != tensor.name);
        self.outputs.push(tensor);
        self
    }

    /// Replaces the input of the same name, or adds one.
    pub(crate) fn input(mut self, tensor: Tensor) -> Self {
        self.inputs.retain(|input| input.name != tensor.name);
        self.inputs.push(tensor);
        self
    }

    pub(crate) fn prompt(self, ids: &[i64]) -> Self {
        self.input(integers("prompt", &[1, ids.len()], ids))
    }

    pub(crate) fn answer(self, ids: &[i64]) -> Self {
        self.forced(ids, ids)
    }

    /// The model wrote `ids`, although it preferred others.
    pub(crate) fn forced(self, ids: &[i64], preferred: &[i64]) -> Self {
        let logprobs =
            ids.iter().zip(preferred).map(|(id, best)| if id == best { -0.125 } else { -7.0 });
        self.output(integers("tokens", &[ids.len()], ids))
            .output(floats("logprobs", &logprobs.collect::<Vec<_>>()))
            .output(integers("top_tokens", &[ids.len(), 1], preferred))
            .output(table("top_logprobs", &[ids.len(), 1], &vec![-0.125; ids.len()]))
    }

    pub(crate) fn note(self, entries: &[(&str, &str)]) -> Self {
        let entries = entries.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        Self { note: Some(Note { salt: [7; 32], entries: entries.collect() }), ..self }
    }

    pub(crate) fn input_file(&self) -> (InputManifest, Vec<u8>) {
        let mut bundle = self.note.as_ref().map_or([9; 32], |note| note.job_secret().0).to_vec();
        let mut inputs = Vec::new();
        for Tensor { name, dtype, dims, elements } in self.inputs.clone() {
            inputs.push(InputTensor { name, dtype, dims, offset: bundle.len() as u64 });
            bundle.extend(elements);
        }
        (InputManifest { version: 1, inputs, bundle: FileDigest::of(&bundle) }, bundle)
    }

    pub(crate) fn blob(&self) -> Vec<u8> {
        encode_blob(&sha256(b"salt"), &self.outputs).unwrap()
    }

    pub(crate) fn statement(&self) -> Statement {
        let (input_root, blob) = (self.input_file().0.root(), self.blob());
        let attester = |seed| Attester { validator: ValidatorId(sha256(&[seed])), power: 250 };
        let mut statement = Statement {
            version: 1,
            chain: ChainId::of_genesis(b"example"),
            chain_name: "example-1".into(),
            is_local: false,
            height: Height(6),
            time_ms: TimeMs(1_798_761_600_123),
            job: JobId(sha256(input_root.as_ref())),
            client: Address([1; 20]),
            model_root: self.model.reference().model_root(),
            input_root,
            outputs: Vec::new(),
            limits: JobLimits {
                fuel: Fuel(5_000_000),
                output_bytes: 1 << 20,
                memory_bytes: 1 << 30,
            },
            engine: 2,
            conformance: sha256(b"engine"),
            outcome: "ok".into(),
            run: Some(Run {
                result_root: root_of_blob(&blob).unwrap(),
                output_bytes: blob.len().try_into().unwrap(),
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
        let (manifest, bundle) = self.input_file();
        let proof = Proof::new(self.statement(), path).unwrap().with_model(self.model.clone());
        let mut proof = proof.unwrap().with_input(manifest, bundle).unwrap();
        if proof.statement().output_root().is_some() {
            proof = proof.with_output(self.blob()).unwrap();
        }
        if let Some(note) = &self.note {
            proof = proof.with_note(note.clone()).unwrap();
        }
        if proof.card().is_some() { proof.with_vocabulary(&vocabulary()).unwrap() } else { proof }
    }
}
