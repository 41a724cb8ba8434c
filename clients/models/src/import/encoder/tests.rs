//! What needs no reference. `tests/suite/test_encoders.py` compares the values with PyTorch's.

use palisade_protocol::digest::sha256;
use palisade_requests::cost::JSON_BYTE_FUEL;
use palisade_requests::{Request, RequestBody, Tensor, TokenCounts};
use palisade_sdk::ModelHandle;
use serde_json::{Value, json};

use super::family::FAMILIES;
use super::*;
use crate::import::fixture::{FROZEN, Fixture, ask, ints, run, safetensors_of};
use crate::{ImportEngine as _, ImportOptions, InProcess, Precision, trial_answer};

type Tensors = Vec<(String, Vec<usize>)>;

const TASKS: [Task; 4] =
    [Task::Embedding, Task::Classification, Task::Reranking, Task::TokenClassification];
const WIDTH: usize = 16;

fn checkpoint(family: &EncoderFamily, task: Task, width: usize) -> (Value, Tensors) {
    let (class, labels) = match task {
        Task::Classification => ("ForSequenceClassification", 3),
        Task::Reranking => ("ForSequenceClassification", 1),
        Task::TokenClassification => ("ForTokenClassification", 5),
        _ => ("Model", 2),
    };
    let EncoderFamily { keys, layer, prefix, .. } = family;
    let heads = (width / 32).max(2);
    let config = json!({
        "model_type": family.model_type, "architectures": [format!("Tiny{class}")], "num_labels": labels,
        "vocab_size": 16, "max_position_embeddings": 130,
        keys.width: width, keys.inner_width: 4 * width, keys.heads: heads, keys.layers: 2,
    });
    let mut modules = vec![("embeddings.LayerNorm".to_owned(), vec![width])];
    for number in 0..2 {
        let square = layer.query_key_value.into_iter().chain([layer.attention_output]);
        let all = square.map(|name| (name, vec![width, width])).chain([
            (layer.attention_norm, vec![width]),
            (layer.up, vec![4 * width, width]),
            (layer.down, vec![width, 4 * width]),
            (layer.output_norm, vec![width]),
        ]);
        modules.extend(
            all.map(|(name, shape)| (format!("{prefix}{}.{number}.{name}", layer.list), shape)),
        );
    }
    let [dense, _, output] = family.text_head.map(str::to_owned);
    match task {
        Task::Embedding => {}
        Task::TokenClassification => modules.push(("classifier".into(), vec![labels, width])),
        _ => modules.extend([(dense, vec![width, width]), (output, vec![labels, width])]),
    }
    let mut tensors = with_biases(modules);
    let types = family.has_token_types.then_some(("token_type", 2));
    for (table, rows) in [("word", 16), ("position", 130)].into_iter().chain(types) {
        tensors.push((format!("embeddings.{table}_embeddings.weight"), vec![rows, width]));
    }
    if family.positions == PositionNumbering::AfterPaddingAndRelative {
        tensors.push(("encoder.relative_attention_bias.weight".into(), vec![32, heads]));
    }
    (config, tensors)
}

fn with_biases(modules: Tensors) -> Tensors {
    let both = |(name, shape): (String, Vec<usize>)| {
        [(format!("{name}.bias"), vec![shape[0]]), (format!("{name}.weight"), shape)]
    };
    modules.into_iter().flat_map(both).collect()
}

fn fixture(family: &EncoderFamily, task: Task, width: usize) -> Fixture {
    let (config, tensors) = checkpoint(family, task, width);
    Fixture::new(config, &tensors)
}

pub(in crate::import) fn bert_with(task: Task, key: &str, value: Value) -> Fixture {
    let (mut config, tensors) = checkpoint(&FAMILIES[0], task, WIDTH);
    config[key] = value;
    Fixture::new(config, &tensors)
}

/// BERT with all modes of pooling, and then the given modules.
pub(in crate::import) fn bert_with_modules(kinds: &[&str]) -> Fixture {
    let fixture = fixture(&FAMILIES[0], Task::Embedding, WIDTH);
    let module =
        |kind| json!({"path": kind, "type": format!("sentence_transformers.models.{kind}")});
    let modules: Value = ["Transformer", "Pooling"].iter().chain(kinds).map(module).collect();
    let modes = ["cls", "max", "mean", "mean_sqrt_len_tokens", "weightedmean", "lasttoken"];
    fixture.write("modules.json", modules.to_string());
    fixture.write("sentence_bert_config.json", r#"{"max_seq_length": 99, "do_lower_case": true}"#);
    fixture.write("Pooling/config.json", json!({"pooling_mode": modes}).to_string());
    fixture.write("Dense/config.json", r#"{"in_features": 96, "out_features": 7}"#);
    let dense = with_biases(vec![("linear".into(), vec![7, 96])]);
    fixture.write("Dense/model.safetensors", safetensors_of(&dense));
    fixture
}

fn import(fixture: &Fixture) -> Result<ModelHandle> {
    fixture.import(&ImportOptions::default())
}

/// The first output for rows of these lengths, and the fuel. A row's tokens follow from its length.
fn run_rows(model: &ModelHandle, lengths: &[usize]) -> (Tensor, u64) {
    let manifest = &model.manifest;
    let longest = *lengths.iter().max().unwrap();
    let inputs = manifest.inputs.iter().map(|input| {
        let element = |length: usize, at: usize| match input.name.as_str() {
            _ if at >= length => 0,
            ports::INPUT_IDS => dim((length + 7 * at) % 16),
            ports::TOKEN_TYPE_IDS => i64::from(at > length / 2),
            _ => 1,
        };
        let rows = lengths.iter().flat_map(|length| (0..longest).map(|at| element(*length, at)));
        (input.name.as_str(), ints(&[lengths.len(), longest], &rows.collect::<Vec<_>>()))
    });
    let (mut outputs, fuel) = run(model, &inputs.collect::<Vec<_>>());
    (outputs.remove(&manifest.outputs[0].name).unwrap(), fuel)
}

/// Goal: auditors can derive the roots of released models for ever, and every processor computes the
/// same bits.
#[test]
fn recipe_1_keeps_the_roots_and_bits_of_encoders() {
    let options = ImportOptions { recipe: Some(1), ..ImportOptions::default() };
    let digests = |name: &str, fixtures: &[Fixture]| {
        let models: Vec<_> = fixtures.iter().map(|one| one.import(&options).unwrap()).collect();
        let roots: Vec<u8> = models.iter().flat_map(|one| one.root().0).collect();
        let bits: Vec<u8> =
            models.iter().flat_map(|one| run_rows(one, &[5, 19]).0.elements).collect();
        let [roots, bits] = [roots, bits].map(|bytes| sha256(&bytes).to_string());
        format!("{name}: roots {roots:.16}, bits {bits:.16}")
    };
    let of_family = |family: &EncoderFamily| {
        digests(family.model_type, &TASKS.map(|task| fixture(family, task, WIDTH)))
    };
    let mut found: Vec<String> = FAMILIES.iter().map(of_family).collect();
    found.push(digests("modules", &[bert_with_modules(&["Dense", "Normalize"])]));
    let expected = [
        "bert: roots aa59989de373b34a, bits a35596e2c2e034a8",
        "distilbert: roots 578a71fd8d6ef60a, bits b7dd3007f2706963",
        "roberta: roots fd2b6a29b6b7e53a, bits b8d4de1b11ef4a58",
        "xlm-roberta: roots fa16ff8feb1fc99a, bits b8d4de1b11ef4a58",
        "mpnet: roots 244203de6a5ff1a9, bits 754a0d9575278a55",
        "modules: roots b913f157fb012b35, bits 475c259cff50ec03",
    ];
    assert_eq!(found, expected, "{FROZEN} Other bits alone mean that the engine has changed.");
}

#[test]
fn a_row_has_the_same_bits_alone_and_in_a_padded_batch() {
    let fixtures =
        FAMILIES.iter().flat_map(|family| TASKS.map(|task| fixture(family, task, WIDTH)));
    for fixture in fixtures.chain([bert_with_modules(&["Dense", "Normalize"])]) {
        let model = import(&fixture).unwrap();
        let lengths = [1, 9, 70, 17];
        let batch = run_rows(&model, &lengths).0.elements;
        for (length, row) in lengths.into_iter().zip(batch.chunks(batch.len() / lengths.len())) {
            let alone = run_rows(&model, &[length]).0.elements;
            assert!(row.starts_with(&alone), "{}, {length} tokens", model.manifest.name);
        }
    }
}

#[test]
fn the_fuel_formula_bounds_the_fuel_of_encoders() {
    let tiny = FAMILIES
        .iter()
        .zip(TASKS.iter().cycle())
        .map(|(family, task)| fixture(family, *task, WIDTH));
    let tiny = tiny.chain([bert_with_modules(&["Dense"])]).map(|fixture| (fixture, 600));
    for (fixture, percent_max) in tiny.chain([(fixture(&FAMILIES[0], Task::Embedding, 256), 150)]) {
        let model = import(&fixture).unwrap();
        let card = model.card().unwrap();
        let name = &model.manifest.name;
        let facts = crate::engine::inspect(&*InProcess.load(&model).unwrap()).unwrap();
        let setup =
            facts.graph_fuel + facts.text_fuel + model.manifest.card.len() as u64 * JSON_BYTE_FUEL;
        assert!((setup..4 * setup).contains(&card.fuel.setup), "{name}: {setup}, {card:?}");
        for length in [1, 3, 17, 128] {
            let used = graph_fuel(&model, length);
            let limit = card.fuel.at(TokenCounts { input: length as u64, ..Default::default() });
            let percent = limit.0 * 100 / used;
            assert!(
                (100..=percent_max).contains(&percent),
                "{name}, {length}: {percent} % of {used}"
            );
        }
    }
}

fn graph_fuel(model: &ModelHandle, length: usize) -> u64 {
    let graph =
        palisade_onnx::Model::load(model.file.to_vec().unwrap(), &Default::default()).unwrap();
    let ones = palisade_onnx::Tensor::new([1, length], vec![1_i64; length]).unwrap();
    let mut budget = palisade_onnx::Budget::new(1 << 40, 1 << 30);
    graph.run_sampled(vec![ones; graph.inputs().len()], &mut budget, &mut |_| ()).unwrap();
    budget.fuel_used()
}

#[test]
fn each_task_answers_a_text_within_the_limits_that_its_card_gives() {
    for (task, trial) in
        TASKS.into_iter().zip(["embedding [16]: ", "LABEL_", "score 0.", "(LABEL_"])
    {
        let model = import(&fixture(&FAMILIES[0], task, WIDTH)).unwrap();
        let answer = trial_answer(&model, &*InProcess.load(&model).unwrap()).unwrap();
        assert!(answer.contains(trial), "{answer}");

        let card = model.card().unwrap();
        let text = "a b unknown c ".repeat(10);
        let request = Request::of_text(&card, &text, 0).unwrap_or_else(|| {
            let query = text.clone();
            let documents = vec![text; 9];
            RequestBody::Reranking { query, documents, truncate: None, document_tokens: None }
                .into()
        });
        let tokens = request.estimate_tokens(&card);
        let (response, fuel) = ask(&model, request.clone()).unwrap();
        assert!(response.input().unwrap().tokens <= tokens.iter().sum(), "{task}");
        assert!(fuel <= card.fuel.setup + request.fuel(&card, &tokens).0, "{task}");
        assert!(
            response.to_bytes().len() as u64 <= request.response_bytes(&card, &tokens),
            "{task}"
        );
    }
}

#[test]
fn the_same_files_and_options_give_the_same_root() {
    for task in TASKS {
        let [fixture, copy] = [(); 2].map(|()| fixture(&FAMILIES[2], task, WIDTH));
        copy.write("notes.txt", "not read");
        let first = import(&fixture).unwrap();
        let names = Vec::from_iter(first.card().unwrap().sources.into_keys());
        assert_eq!(names, ["config.json", "model.safetensors", "tokenizer.json"]);
        assert_eq!(first.manifest.name, format!("roberta {task} (f32)"));
        assert_eq!(first.manifest.origin, None, "a folder is not public");
        let task = Some(task);
        let precision = Some(Precision::F32);
        let recipe = Some(1);
        let options = ImportOptions { task, precision, recipe, ..ImportOptions::default() };
        assert_eq!(copy.import(&options).unwrap().root(), first.root());

        let shorter = copy.import(&ImportOptions { tokens_max: Some(9), ..options }).unwrap();
        assert_eq!(shorter.card().unwrap().tokens_max, 9);
    }
}

#[test]
fn settings_that_change_an_encoder_are_refused_by_name() {
    for (key, value) in [
        ("position_embedding_type", json!("relative_key")),
        ("is_decoder", json!(true)),
        ("add_cross_attention", json!(true)),
        ("pruned_heads", json!({"0": [1]})),
        ("hidden_act", json!("mish")),
        ("quantization_config", json!({"quant_method": "gptq"})),
        ("auto_map", json!({"AutoModel": "own_code.Model"})),
        ("architectures", json!(["BertForQuestionAnswering"])),
        ("model_type", json!("deberta-v2")),
        ("problem_type", json!("ordinal")),
        ("id2label", json!({"0": "a", "1": "b", "7": "c"})),
        ("num_labels", json!(1 << 24)),
        ("num_attention_heads", json!(0)),
        ("num_attention_heads", json!(3)),
        ("hidden_size", json!(u64::MAX)),
        ("vocab_size", json!(-1)),
        ("intermediate_size", Value::Null),
        ("layer_norm_eps", json!(1e300)),
    ] {
        let problem = import(&bert_with(Task::Classification, key, value)).unwrap_err();
        assert!(problem.detail.contains(key), "{key}: {}", problem.detail);
    }
    for (layers, tensor) in [(1, "encoder.layer.1."), (1 << 24, "encoder.layer.2.")] {
        let fixture = bert_with(Task::Embedding, "num_hidden_layers", json!(layers));
        assert!(import(&fixture).unwrap_err().detail.contains(tensor));
    }
}

#[test]
fn options_that_do_not_fit_the_model_are_refused() {
    let fixture = fixture(&FAMILIES[2], Task::Classification, WIDTH);
    let usual = ImportOptions::default;
    for (options, expected) in [
        (ImportOptions { recipe: Some(2), ..usual() }, "no recipe 2"),
        (ImportOptions { precision: Some(Precision::Int8), ..usual() }, "stays in f32"),
        (ImportOptions { tokens_max: Some(129), ..usual() }, "at most 128 tokens"),
        (ImportOptions { task: Some(Task::Generation), ..usual() }, "for generation"),
        (ImportOptions { task: Some(Task::Reranking), ..usual() }, "has 3 labels"),
        (ImportOptions { task: Some(Task::Tensors), ..usual() }, "no ONNX file"),
    ] {
        let detail = fixture.import(&options).unwrap_err().detail;
        assert!(detail.contains(expected), "{detail}");
    }
}

#[test]
fn a_named_recipe_derives_the_root_of_a_policy_that_new_models_cannot_have() {
    let fixture = fixture(&FAMILIES[0], Task::Classification, WIDTH);
    let policy = Some("LABEL_0:keep=0,remove=1".parse().unwrap());
    let new = ImportOptions { policy, ..ImportOptions::default() };
    assert!(fixture.import(&new).unwrap_err().detail.contains("probability of 1"));
    let derived = fixture.import(&ImportOptions { recipe: Some(1), ..new }).unwrap();
    assert_eq!(derived.card().unwrap().policy.unwrap().to_string(), "LABEL_0:keep=0,remove=1");
}

#[test]
fn a_refusal_names_another_way() {
    let fixture = bert_with(Task::Reranking, "hidden_act", json!("mish"));
    let hint = || import(&fixture).unwrap_err().hint;
    assert!(hint().contains("--task text-classification exported"), "{}", hint());
    fixture.write("onnx/model.onnx", "");
    assert!(hint().ends_with("--file onnx/model.onnx"), "{}", hint());
    fixture.remove("onnx/model.onnx");
    fixture.remove("model.safetensors");
    assert!(hint().contains("t.AutoModelForSequenceClassification"), "{}", hint());
}

#[test]
fn scores_follow_from_logits_as_the_publisher_says() {
    let identity = "torch.nn.modules.linear.Identity";
    for (task, key, value, expected) in [
        (Task::Classification, "problem_type", Value::Null, Activation::Softmax),
        (
            Task::Classification,
            "problem_type",
            json!("multi_label_classification"),
            Activation::Sigmoid,
        ),
        (Task::Classification, "problem_type", json!("regression"), Activation::Identity),
        (Task::Reranking, "problem_type", Value::Null, Activation::Sigmoid),
        (
            Task::Reranking,
            "sbert_ce_default_activation_function",
            json!(identity),
            Activation::Identity,
        ),
        (
            Task::Reranking,
            "sentence_transformers",
            json!({"activation_fn": identity}),
            Activation::Identity,
        ),
    ] {
        let card = import(&bert_with(task, key, value)).unwrap().card().unwrap();
        assert_eq!((card.task, card.head.unwrap().activation), (task, expected), "{key}");
    }
}

#[test]
fn modules_are_applied_or_refused() {
    let model = import(&bert_with_modules(&["Dense"])).unwrap();
    let card = model.card().unwrap();
    assert_eq!((card.tokens_max, card.dimensions), (99, Some(7)));
    let embed = |text| ask(&model, Request::of_text(&card, text, 0).unwrap()).unwrap().0;
    assert_eq!(embed("A B"), embed("a b"));
    for (kinds, expected) in [(["Dense", "LSTM"], "LSTM"), (["Dense", "Dense"], "in_features")] {
        assert!(import(&bert_with_modules(&kinds)).unwrap_err().detail.contains(expected));
    }
}
