//! What holds without a reference. `tests/suite/test_decoders.py` compares with `transformers`.

use palisade_api::ErrorCode;
use palisade_requests::{
    Format, Generated, Generation, Logprobs, Prompt, Request, Response, Sampling, ScoredToken,
};
use palisade_sdk::ModelHandle;
use serde_json::{Value, json};

use super::family::FAMILIES;
use super::*;
use crate::import::fixture::{FROZEN, Fixture, ask, ints, quiet};
use crate::{ImportOptions, InProcess, ModelStore, import};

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
    let queries = model.heads * head_size;
    let keys = model.key_value_heads * head_size;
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

/// Its tokens are the first letters, and none ends an answer.
fn fixture(config: &Value) -> Fixture {
    let fixture = Fixture::new(config.clone(), &tensors(config));
    let letters = ('a'..).zip(0..VOCABULARY).map(|(letter, id)| (letter.to_string(), id));
    let model = json!({"type": "BPE", "vocab": Value::from_iter(letters), "merges": []});
    let tokenizer = json!({"added_tokens": [], "decoder": {"type": "ByteLevel"}, "model": model});
    fixture.write("tokenizer.json", tokenizer.to_string());
    fixture
}

fn imported(config: &Value, task: Task, precision: Precision) -> ModelHandle {
    let task = Some(task);
    let precision = Some(precision);
    let recipe = Some(1);
    let options = ImportOptions { task, precision, recipe, ..ImportOptions::default() };
    fixture(config).import(&options).unwrap()
}

fn text(length: usize) -> String {
    (0..length).map(|at| ('a'..).nth(at * at / 3 % VOCABULARY).unwrap()).collect()
}

fn greedy(text: &str, max_tokens: u32) -> Generation {
    Generation::new(Prompt::Text(text.to_owned()), max_tokens)
}

/// Samples with `top_p`, and scores all tokens.
fn scoring(text: &str, max_tokens: u32) -> Generation {
    let sampling = Some(Sampling { temperature: 2.0, top_k: 0, top_p: 0.99, seed: 1 });
    let logprobs = Some(Logprobs { alternatives: 20, prompt: true });
    Generation { sampling, logprobs, ..greedy(text, max_tokens) }
}

fn generate(model: &ModelHandle, generation: Generation) -> Generated {
    let Response::Generation(generated) = ask(model, generation).unwrap().0 else { panic!() };
    *generated
}

/// Those of prompt and answer, without their offsets.
fn scores(generated: Generated) -> Vec<ScoredToken> {
    let scores = generated.logprobs.unwrap();
    scores
        .prompt
        .into_iter()
        .chain(scores.answer)
        .map(|one| ScoredToken { offset: 0, ..one })
        .collect()
}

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
    assert_eq!(scalings.len(), FAMILIES.len(), "every family needs pinned roots");
    let mut roots = String::new();
    for (family, scaling) in FAMILIES.iter().map(|family| family.model_type).zip(scalings) {
        let config = config(family, json!({"rope_scaling": scaling}));
        let generators = PRECISIONS.map(|precision| (GENERATION, precision));
        for (task, precision) in generators.into_iter().chain([(Task::Embedding, Precision::Int8)])
        {
            let root = imported(&config, task, precision).root();
            roots += &format!("{root} {family} {task} {precision}\n");
        }
    }
    assert!(roots == include_str!("roots.txt"), "{FROZEN} The roots are now:\n{roots}");
}

#[test]
fn scores_have_the_same_bits_in_one_pass_in_pieces_and_token_by_token() {
    for (family, precision) in
        FAMILIES.iter().flat_map(|family| PRECISIONS.map(|one| (family.model_type, one)))
    {
        let model = imported(&config(family, Value::Null), GENERATION, precision);
        let alone = generate(&model, scoring("b", 170));
        let text = format!("b{}", alone.text);
        let expected = scores(alone);
        for length in [1, 129, 130, 171] {
            let found = scores(generate(&model, scoring(&text[..length], 0)));
            assert!(found == expected[..length], "{family} {precision} {length}");
        }
    }
}

#[test]
fn scoring_changes_no_token_and_a_format_no_score() {
    let model = imported(&config("llama", Value::Null), GENERATION, Precision::Int8);
    let format = Some(Format::Regex("([a-f][g-u]){15}".to_owned()));
    let request = Generation { format, ..scoring(&text(140), 30) };
    let answer = generate(&model, request.clone());
    assert_eq!(generate(&model, Generation { logprobs: None, ..request }).text, answer.text);
    assert!(answer.text.chars().map(|one| one < 'g').eq([true, false].repeat(15)));
    assert!(scores(generate(&model, scoring(&(text(140) + &answer.text), 0))) == scores(answer));
}

#[test]
fn going_back_in_the_cache_scores_a_choice_as_separate_requests_do() {
    let values = ["abc", "abd", "aec", "fgh", "fia"].map(String::from);
    for family in ["llama", "gemma3_text"] {
        let model = imported(&config(family, Value::Null), GENERATION, Precision::F32);
        let expected = values.each_ref().map(|value| {
            let scores = scores(generate(&model, scoring(&(text(140) + value), 0)));
            scores[140..].iter().map(|one| one.token.logprob.unwrap()).sum::<f32>().exp()
        });
        let format = Some(Format::Choices(values.to_vec()));
        let choice = &generate(&model, Generation { format, ..greedy(&text(140), 3) }).choices[0];
        let own = expected[choice.chosen as usize];
        let all = expected.iter().sum::<f32>();
        assert!((choice.unconstrained_probability / own - 1.0).abs() < 1e-4, "{choice:?}");
        assert!((0.995..1.0001).contains(&(choice.probability * all / own)), "{choice:?}");
    }
}

#[test]
fn an_answer_ends_with_the_context_and_the_graph_traps_beyond_it() {
    let scaling = json!({"type": "longrope", "short_factor": [1, 1, 1, 1, 1, 1]});
    let config =
        config("phi3", json!({"rope_scaling": scaling, "original_max_position_embeddings": 30}));
    let model = imported(&config, GENERATION, Precision::F32);
    assert_eq!(generate(&model, greedy(&text(28), 9)).tokens, 2);
    let embedder = imported(&config, Task::Embedding, Precision::F32);
    assert_eq!(
        [30, 31].map(|length| ask(&embedder, ones(&embedder, length)).is_ok()),
        [true, false]
    );
}

/// The tensors for an embedding model.
fn ones(model: &ModelHandle, length: usize) -> Request {
    let array = |name: &str| (Some(name.to_owned()), ints(&[1, length], &vec![1; length]));
    model.tensors([ports::INPUT_IDS, ports::ATTENTION_MASK].map(array).into()).unwrap().into()
}

#[test]
fn the_formula_covers_the_fuel() {
    let requests =
        [(1, 1), (3, 1), (131, 1), (700, 3), (1, 200), (200, 30)].map(|(length, limit)| {
            [greedy, scoring].map(|request| request(&text(length), limit).into())
        });
    for (family, precision) in FAMILIES.iter().zip(PRECISIONS.into_iter().cycle()) {
        let config = config(family.model_type, json!({"attention_bias": true, "mlp_bias": true}));
        let [generator, embedder] =
            [GENERATION, Task::Embedding].map(|task| imported(&config, task, precision));
        let check = |model: &ModelHandle, request: &Request| {
            let card = model.card().unwrap();
            let (response, fuel) = ask(model, request.clone()).unwrap();
            let limit =
                card.fuel.setup + request.fuel(&card, &[response.input().unwrap().tokens]).0;
            assert!(
                fuel <= limit,
                "{} {precision}: {fuel} > {limit}: {request:?}",
                family.model_type
            );
        };
        requests.as_flattened().iter().for_each(|request| check(&generator, request));
        for length in [1, 9, 400] {
            check(
                &embedder,
                &Request::of_text(&embedder.card().unwrap(), &text(length), 0).unwrap(),
            );
        }
    }
}

#[test]
fn the_import_names_the_settings_for_generation_that_it_does_not_apply() {
    let fixture = fixture(&config("llama", Value::Null));
    let folder = tempfile::tempdir().unwrap();
    let notices = |settings: Value| {
        fixture.write("generation_config.json", settings.to_string());
        let options = ImportOptions { task: Some(GENERATION), ..ImportOptions::default() };
        let staged = import(
            &fixture.source(),
            &options,
            &ModelStore::at(folder.path()),
            &InProcess,
            &quiet(),
        );
        staged.unwrap().notices.concat()
    };
    assert_eq!(notices(json!({"eos_token_id": 2, "_from_model_config": true, "top_p": 1.0})), "");
    fixture.write("config.json", config("llama", json!({"num_beams": 4})).to_string());
    let found = notices(json!({"repetition_penalty": 1.1, "do_sample": true, "unheard_of": 1}));
    assert!(
        found.contains("do_sample=true, num_beams=4, repetition_penalty=1.1, unheard_of=1."),
        "{found}"
    );
}

#[test]
fn a_long_context_does_not_enlarge_the_file() {
    let [short, long] = [64, 1 << 20].map(|positions| {
        let config = config("llama", json!({"max_position_embeddings": positions}));
        imported(&config, GENERATION, Precision::Int8).file.len()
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
