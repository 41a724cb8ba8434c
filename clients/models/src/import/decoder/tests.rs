//! What holds without a reference. `tests/suite/test_decoders.py` compares with `transformers`.

use palisade_api::ErrorCode;
use palisade_onnx::{Budget, Element, ErrorKind, Limits, Model, Tensor};
use palisade_proof::FuelFormula;
use serde_json::{Value, json};

use super::family::FAMILIES;
use super::*;
use crate::import::fixture::Fixture;
use crate::{ImportOptions, ImportedModel, Kind};

const VOCABULARY: usize = 21;
const PRECISIONS: [Precision; 3] = [Precision::F32, Precision::Int8, Precision::Int4];
const GENERATION: Task = Task::Generation;

/// No width is a multiple of the block of quantisation.
fn config(family: &str, changes: Value) -> Value {
    let mut config = json!({
        "model_type": family, "vocab_size": VOCABULARY, "hidden_size": 36, "intermediate_size": 41,
        "num_hidden_layers": 2, "num_attention_heads": 4, "num_key_value_heads": 2, "head_dim": 12,
        "max_position_embeddings": 2_048, "sliding_window": 19, "use_sliding_window": true,
        "max_window_layers": 1, "sliding_window_pattern": 2,
    });
    config.as_object_mut().unwrap().extend(changes.as_object().cloned().unwrap_or_default());
    config
}

fn read(config: &Value) -> Result<Architecture> {
    Architecture::read(&Config::new("config.json", config.clone()))
}

fn tensors(config: &Value) -> Vec<(String, Vec<usize>)> {
    let model = read(config).unwrap();
    let Architecture { family, vocabulary, width, mlp_width, head_size, .. } = model;
    let (queries, keys) = (model.heads * head_size, model.key_value_heads * head_size);
    let is_fused = family.fuses_projections;
    let modules = [
        ("self_attn.qkv_proj", vec![queries + 2 * keys, width], is_fused),
        ("self_attn.q_proj", vec![queries, width], !is_fused),
        ("self_attn.k_proj self_attn.v_proj", vec![keys, width], !is_fused),
        ("self_attn.o_proj", vec![width, queries], true),
        ("self_attn.q_norm self_attn.k_norm", vec![head_size], family.normalises_heads),
        ("mlp.gate_up_proj", vec![2 * mlp_width, width], is_fused),
        ("mlp.gate_proj mlp.up_proj", vec![mlp_width, width], !is_fused),
        ("mlp.down_proj", vec![width, mlp_width], true),
        ("input_layernorm post_attention_layernorm", vec![width], true),
        ("pre_feedforward_layernorm post_feedforward_layernorm", vec![width], family.is_gemma),
    ];
    let mut tensors = vec![
        (format!("model.{EMBEDDINGS}"), vec![vocabulary, width]),
        ("model.norm.weight".to_owned(), vec![width]),
    ];
    tensors
        .extend((!model.ties_embeddings).then(|| (OUTPUT_MATRIX.into(), vec![vocabulary, width])));
    for layer in 0..model.windows.len() {
        for (names, shape, exists) in &modules {
            for name in names.split(' ').filter(|_| *exists) {
                tensors.push((format!("model.layers.{layer}.{name}.weight"), shape.clone()));
                if model.biased.iter().any(|biased| name.ends_with(biased)) {
                    tensors.push((format!("model.layers.{layer}.{name}.bias"), vec![shape[0]]));
                }
            }
        }
    }
    tensors
}

fn imported(config: &Value, task: Task, precision: Precision) -> ImportedModel {
    let (kind, precision) = (Some(Kind::Text(task)), Some(precision));
    let options = ImportOptions { kind, precision, ..ImportOptions::default() };
    Fixture::new(config.clone(), &tensors(config)).import(&options).unwrap()
}

struct Loaded {
    model: Model,
    formula: FuelFormula,
}

impl Loaded {
    fn new(config: &Value, task: Task, precision: Precision) -> Self {
        let imported = imported(config, task, precision);
        let model = Model::load(imported.model.file.to_vec().unwrap(), &Limits::default()).unwrap();
        Self { model, formula: imported.card().unwrap().fuel }
    }

    fn run(
        &self,
        inputs: Vec<Tensor>,
        threads: usize,
    ) -> std::result::Result<Vec<Tensor>, ErrorKind> {
        let budget = &mut Budget::new(1 << 40, 1 << 30).on_threads(threads);
        self.model.run(inputs, budget).map_err(|error| error.kind)
    }

    /// The formula's limit, in percent of the fuel that the job uses.
    fn limit_percent(&self, inputs: Vec<Tensor>) -> u64 {
        let limit = self.formula.limit_with(|at| {
            Some(inputs[usize::from(at.input)].dims()[usize::from(at.axis)] as u64)
        });
        let budget = &mut Budget::new(1 << 40, 1 << 30);
        let bytes: u64 = self.model.run(inputs, budget).unwrap().iter().map(Tensor::bytes).sum();
        100 * limit.unwrap().0 / (self.model.image_fuel().unwrap() + budget.fuel_used() + 2 * bytes)
    }
}

fn tensor<T: Element>(dims: &[usize], elements: Vec<T>) -> Tensor {
    Tensor::new(dims, elements).unwrap()
}

fn text(length: usize) -> Vec<i64> {
    (0..length).map(|at| (at * at / 3 % VOCABULARY) as i64).collect()
}

/// The inputs of a job that samples with `top_p`, and has no stop token.
fn job(prompt: &[i64], limit: usize, scoring: [usize; 2]) -> Vec<Tensor> {
    vec![
        tensor(&[1, prompt.len()], prompt.to_vec()),
        tensor(&[limit], (0..limit).map(|at| (at as f32 * 0.618).fract()).collect()),
        tensor(&[1], vec![3.0_f32]),
        tensor(&[1], vec![0.99_f32]),
        tensor(&[1], vec![-1_i64]),
        tensor(&scoring, vec![0_u8; scoring[0] * scoring[1]]),
        tensor(&[1], vec![0_i64]),
        tensor::<u16>(&[0], Vec::new()),
        tensor::<i16>(&[0, 0], Vec::new()),
    ]
}

/// Adds a constraint for the first `tokens` ids. The class of each is its remainder by the length of a row.
fn constrained(mut job: Vec<Tensor>, tokens: u16, rows: &[&[i16]]) -> Vec<Tensor> {
    let classes = u16::try_from(rows[0].len()).unwrap();
    job[7] = tensor(&[tokens.into()], (0..tokens).map(|id| id % classes).collect());
    job[8] = tensor(&[rows.len(), classes.into()], rows.concat());
    job
}

fn ids(tensor: &Tensor) -> &[i64] {
    tensor.elements().unwrap()
}

/// The inputs of an embedding job.
fn batch(lengths: &[usize]) -> Vec<Tensor> {
    let longest = *lengths.iter().max().unwrap();
    let padded = |row: Vec<i64>| {
        let rows = lengths
            .iter()
            .flat_map(|length| [&row[..*length], &vec![0; longest - length]].concat());
        tensor(&[lengths.len(), longest], rows.collect())
    };
    vec![padded(text(longest)), padded(vec![1; longest])]
}

fn bits(tensor: &Tensor) -> Vec<u32> {
    let elements = tensor.elements::<f32>().unwrap();
    assert!(elements.iter().all(|value| value.is_finite()));
    elements.iter().map(|value| value.to_bits()).collect()
}

/// A root that changes needs a new recipe.
#[test]
fn each_family_has_its_golden_roots() {
    let scalings = [
        json!({"type": "llama3", "factor": 8, "low_freq_factor": 1, "high_freq_factor": 4}),
        Value::Null,
        json!({"type": "yarn", "factor": 4}),
        json!({"type": "dynamic", "factor": 2}),
        json!({"type": "su", "factor": 4, "short_factor": [1, 2, 3, 4, 5, 6]}),
        Value::Null,
        json!({"type": "linear", "factor": 8}),
    ];
    let mut roots = String::new();
    for (family, scaling) in FAMILIES.iter().map(|family| family.model_type).zip(scalings) {
        let config = config(family, json!({"rope_scaling": scaling}));
        let generators = PRECISIONS.map(|precision| (GENERATION, precision));
        for (task, precision) in generators.into_iter().chain([(Task::Embedding, Precision::Int8)])
        {
            let root = imported(&config, task, precision).model.root();
            roots += &format!("{root} {family} {} {precision}\n", task.name());
        }
    }
    assert!(roots == include_str!("roots.txt"), "the roots are now:\n{roots}");
}

#[test]
fn scores_have_the_same_bits_in_one_pass_in_pieces_and_token_by_token() {
    for (family, precision) in
        FAMILIES.iter().flat_map(|family| PRECISIONS.map(|one| (family.model_type, one)))
    {
        let model = Loaded::new(&config(family, Value::Null), GENERATION, precision);
        let alone = model.run(job(&[1], 170, [0, VOCABULARY]), 1).unwrap();
        let text = [&[1], alone[0].elements::<i64>().unwrap()].concat();
        for (length, scored, threads) in [(128, 127, 1), (129, 128, 2), (171, 170, 3), (171, 2, 1)]
        {
            let read = model.run(job(&text[..length], 0, [scored, VOCABULARY]), threads).unwrap();
            for (output, width) in [(1, 1), (3, VOCABULARY)] {
                let expected =
                    &bits(&alone[output])[(length - 1 - scored) * width..][..scored * width];
                assert!(bits(&read[output]) == expected, "{family} {precision} {length}");
            }
        }
    }
}

#[test]
fn an_embedding_does_not_depend_on_its_batch() {
    for (family, precision) in FAMILIES.iter().zip(PRECISIONS.into_iter().cycle()) {
        let model =
            Loaded::new(&config(family.model_type, Value::Null), Task::Embedding, precision);
        let embed = |lengths: &[usize]| bits(&model.run(batch(lengths), lengths.len()).unwrap()[0]);
        assert_eq!(embed(&[1, 50, 23]), [embed(&[1]), embed(&[50]), embed(&[23])].concat());
    }
}

#[test]
fn scoring_changes_no_token_and_only_a_new_token_stops_the_answer() {
    let model = Loaded::new(&config("llama", Value::Null), GENERATION, Precision::Int8);
    let run = |scoring, stop: &[i64]| {
        let mut inputs = job(&text(140), 5, scoring);
        inputs[4] = tensor(&[stop.len()], stop.to_vec());
        model.run(inputs, 1).unwrap()
    };
    let (plain, scored) = (run([0, 0], &[]), run([135, 2], &[]));
    assert_eq!(
        plain.iter().map(Tensor::dims).collect::<Vec<_>>(),
        [&[5][..], &[5], &[5, 1], &[5, 1]]
    );
    assert_eq!((&plain[0], &bits(&plain[1])[..]), (&scored[0], &bits(&scored[1])[135..]));
    let all: Vec<i64> = (0..VOCABULARY as i64).collect();
    assert_eq!(
        run([139, 0], &all)[0].elements::<i64>().unwrap(),
        &plain[0].elements::<i64>().unwrap()[..1]
    );
}

#[test]
fn a_constraint_changes_the_tokens_but_not_their_scores() {
    let model = Loaded::new(&config("llama", Value::Null), GENERATION, Precision::Int8);
    let in_turn: [&[i16]; 3] = [&[1, -1, -1], &[-1, 2, -1], &[-1, -1, 0]];
    // The list of classes may be shorter or longer than the logits.
    for (temperature, tokens) in [(0.0_f32, 21), (0.0, 7), (3.0, 7), (3.0, 30)] {
        let mut inputs = constrained(job(&text(140), 30, [0, VOCABULARY]), tokens, &in_turn);
        inputs[2] = tensor(&[1], vec![temperature]);
        let answer = model.run(inputs, 1).unwrap();
        assert_eq!(answer[0].len(), 30);
        let steps = ids(&answer[0]).iter().zip(ids(&answer[2]).chunks(VOCABULARY));
        for ((token, ranking), step) in steps.zip(0..) {
            let is_allowed = |id: &&i64| **id % 3 == step % 3 && **id < tokens.into();
            assert!(is_allowed(&token));
            assert!(temperature > 0.0 || ranking.iter().find(is_allowed) == Some(token));
        }
        let whole = [&text(140), ids(&answer[0])].concat();
        assert_eq!(model.run(job(&whole, 0, [30, VOCABULARY]), 1).unwrap()[1..], answer[1..]);
    }
}

#[test]
fn no_input_makes_a_job_write_a_forbidden_token() {
    let model = Loaded::new(&config("llama", Value::Null), GENERATION, Precision::F32);
    let run = |temperature: f32, random: f32, rows: &[&[i16]]| {
        let mut inputs = constrained(job(&text(9), 3, [0, 0]), 2, rows);
        (inputs[1], inputs[2]) = (tensor(&[3], vec![random; 3]), tensor(&[1], vec![temperature]));
        inputs[3] = tensor(&[1], vec![1.0_f32]);
        model.run(inputs, 1).map(|outputs| ids(&outputs[0]).to_vec())
    };
    for temperature in [0.0, 1.0] {
        assert_eq!(run(temperature, 0.0, &[&[-1, 1], &[-1, -1]]), Ok(vec![1, -1]));
    }
    for (temperature, random) in [(1.0, 2.0), (1.0, -1.0), (1.0, f32::NAN), (f32::INFINITY, 0.5)] {
        assert_eq!(run(temperature, random, &[&[-1, 0]]), Ok(vec![-1]));
    }
    assert_eq!(run(0.0, 0.0, &[&[-1, 1]]), Err(ErrorKind::Trap));
}

#[test]
fn top_k_samples_from_the_most_likely_tokens() {
    let model = Loaded::new(&config("llama", Value::Null), GENERATION, Precision::F32);
    for (top_k, expected) in [(1_i64, 1), (3, 3), (0, VOCABULARY), (1_000, VOCABULARY)] {
        let mut inputs = job(&[1], 200, [0, VOCABULARY]);
        (inputs[2], inputs[3]) = (tensor(&[1], vec![1e30_f32]), tensor(&[1], vec![1.0_f32]));
        inputs[6] = tensor(&[1], vec![top_k]);
        let answer = model.run(inputs, 1).unwrap();
        let steps = ids(&answer[0]).iter().zip(ids(&answer[2]).chunks(VOCABULARY));
        let ranks = steps.filter_map(|(token, ranking)| ranking.iter().position(|id| id == token));
        assert_eq!(ranks.max(), Some(expected - 1));
    }
}

#[test]
fn the_formula_covers_a_constraint() {
    let model = Loaded::new(&config("llama", Value::Null), GENERATION, Precision::Int8);
    for (tokens, classes, limit) in [(21, 1, 50), (60_000, 2, 1), (60_000, 2, 50), (21, 60_000, 50)]
    {
        let inputs = constrained(job(&[1], limit, [0, 0]), tokens, &[&vec![0; classes]]);
        let percent = model.limit_percent(inputs);
        assert!(percent >= 100, "{tokens} {classes} {limit}: {percent}");
    }
}

#[test]
fn a_job_beyond_its_prompt_or_the_context_traps() {
    let scaling = json!({"type": "longrope", "short_factor": [1, 1, 1, 1, 1, 1]});
    let config =
        config("phi3", json!({"rope_scaling": scaling, "original_max_position_embeddings": 30}));
    let model = Loaded::new(&config, GENERATION, Precision::F32);
    let run = |length, limit, scoring| {
        model.run(job(&text(length), limit, scoring), 1).map(|outputs| outputs[0].len())
    };
    assert_eq!([run(28, 3, [0, 0]), run(1, 0, [0, 0])], [Ok(3), Ok(0)]);
    let beyond = [run(28, 4, [0, 0]), run(0, 1, [0, 0]), run(3, 1, [3, 0]), run(3, 1, [0, 22])];
    assert_eq!(beyond, [Err(ErrorKind::Trap); 4]);
}

#[test]
fn logits_that_are_not_numbers_end_the_answer_without_a_token() {
    // The attention scores overflow.
    let scaling = json!({"type": "yarn", "factor": 2, "attention_factor": 1e30});
    let model =
        Loaded::new(&config("llama", json!({"rope_scaling": scaling})), GENERATION, Precision::F32);
    for temperature in [0.0_f32, 1.0] {
        let mut inputs = job(&text(9), 5, [0, 0]);
        (inputs[2], inputs[4]) = (tensor(&[1], vec![temperature]), tensor(&[1], vec![2_i64]));
        assert_eq!(model.run(inputs, 1).unwrap()[0].elements::<i64>().unwrap(), [-1]);
    }
}

#[test]
fn the_formula_covers_the_fuel() {
    let sizes = [
        (1, 1, [0, 0]),
        (3, 1, [2, 1]),
        (131, 0, [130, 20]),
        (700, 3, [0, 1]),
        (1, 200, [0, 1]),
        (200, 30, [199, 20]),
    ];
    for (family, precision) in FAMILIES.iter().zip(PRECISIONS.into_iter().cycle()) {
        let config = config(family.model_type, json!({"attention_bias": true, "mlp_bias": true}));
        let [generator, embedder] =
            [GENERATION, Task::Embedding].map(|task| Loaded::new(&config, task, precision));
        let jobs = sizes.map(|(length, limit, scoring)| {
            generator.limit_percent(job(&text(length), limit, scoring))
        });
        let batches = [&[1][..], &[1; 200], &[9; 30], &[400]]
            .map(|lengths| embedder.limit_percent(batch(lengths)));
        let is_covered = jobs.iter().chain(&batches).all(|percent| *percent >= 100);
        assert!(is_covered, "{} {precision}: {jobs:?} {batches:?}", family.model_type);
    }
}

#[test]
fn a_long_context_does_not_enlarge_the_file() {
    let [short, long] = [64, 1 << 20].map(|positions| {
        let config = config("llama", json!({"max_position_embeddings": positions}));
        imported(&config, GENERATION, Precision::Int8).model.file.len()
    });
    assert!(long < short + 16);
}

#[test]
fn settings_that_are_not_implemented_are_refused_by_name() {
    for (family, key, value) in [
        ("llama", "hidden_act", json!("relu2")),
        ("llama", "is_causal", json!(false)),
        ("llama", "partial_rotary_factor", json!(0.5)),
        ("llama", "rope_theta", json!(-1)),
        ("llama", "rope_theta", json!(1e300)),
        ("llama", "rope_scaling", json!("linear")),
        ("llama", "rope_scaling", json!({"type": "linear"})),
        ("llama", "rope_parameters", json!({"rope_type": "proportional"})),
        ("llama", "num_key_value_heads", json!(3)),
        ("llama", "num_hidden_layers", json!(1 << 24)),
        ("llama", "head_dim", json!(7)),
        ("llama", "per_layer_config", json!({"1": {"rms_norm_eps": 1}})),
        ("llama", "layer_types", json!(["sliding_attention", "full_attention"])),
        ("mistral", "sliding_window", json!(0)),
        ("qwen2", "rope_parameters", json!({"full_attention": {"rope_theta": 5}})),
        ("qwen3", "layer_types", json!(["linear_attention", "full_attention"])),
        ("qwen3", "layer_types", json!(["full_attention"])),
        ("phi3", "rope_scaling", json!({"type": "longrope", "short_factor": [1]})),
        ("phi3", "rope_scaling", json!({"type": "longrope", "short_factor": [1, 1, 1, 1, 1, 0]})),
        ("gemma2", "final_logit_softcapping", json!(0)),
        ("gemma3_text", "attn_logit_softcapping", json!(50)),
        ("gemma3_text", "use_bidirectional_attention", json!(true)),
    ] {
        let problem = read(&config(family, json!({key: value}))).err().expect(key);
        assert!(
            problem.code == ErrorCode::ModelRefused && problem.detail.contains(key),
            "{problem:?}"
        );
    }
}
