use palisade_requests::Task;
use palisade_sdk::ModelHandle;
use serde_json::json;

use super::*;
use crate::import::encoder::tests::{bert_with, bert_with_modules};
use crate::import::fixture::Fixture;

const TRANSFORMER: &str = "sentence_bert_config.json";

fn import(fixture: &Fixture) -> Result<ModelHandle> {
    fixture.import(&ImportOptions::default())
}

fn embedder_with(file: &str, settings: &Value) -> Fixture {
    let fixture = bert_with_modules(&["Dense", "Normalize"]);
    fixture.write(file, settings.to_string());
    fixture
}

fn text_as(output: impl Into<Value>) -> Value {
    json!({"method": "forward", "method_output_name": output.into()})
}

/// A classifier as `CrossEncoder` saves it.
fn cross_encoder(task: Task, activation: &str) -> Fixture {
    let fixture = bert_with(task, "problem_type", Value::Null);
    let class = "sentence_transformers.base.modules.transformer.Transformer";
    fixture.write(LIST, json!([{"idx": 0, "name": "0", "path": "", "type": class}]).to_string());
    let transformer = json!({
        "transformer_task": "sequence-classification", "module_output_name": "scores",
        "modality_config": {"text": text_as("logits")},
    });
    fixture.write(TRANSFORMER, transformer.to_string());
    let general = json!({
        "model_type": "CrossEncoder", "__version__": {}, "prompts": {}, "default_prompt_name": null,
        "activation_fn": format!("torch.nn.modules.{activation}"),
    });
    fixture.write(GENERAL, general.to_string());
    fixture
}

#[test]
fn pooling_modes_are_read_in_both_formats() {
    use Pooling::{Cls, LastToken, Max, Mean};
    for (config, expected) in [
        (json!({"pooling_mode_mean_tokens": true, "pooling_mode_max_tokens": false}), &[Mean][..]),
        (
            json!({"pooling_mode_lasttoken": true, "pooling_mode_max_tokens": true}),
            &[Max, LastToken],
        ),
        (json!({"pooling_mode": "cls"}), &[Cls]),
        (json!({"pooling_mode": ["mean", "cls"]}), &[Mean, Cls]),
        (json!({"pooling_mode": ["mean", "median"]}), &[]),
        (json!({"pooling_mode_mean_tokens": true, "pooling_mode_median": true}), &[]),
        (json!({"pooling_mode_mean_tokens": true, "pooling_mode_max_tokens": 1}), &[]),
        (Value::Null, &[]),
    ] {
        let found = poolings(&Config::new("config.json", config.clone())).ok();
        assert_eq!(found.as_deref(), Some(expected).filter(|all| !all.is_empty()), "{config}");
    }
}

#[test]
fn settings_without_an_effect_are_accepted() {
    let modes = MODES.map(|mode| mode.1);
    for (file, settings) in [
        (
            TRANSFORMER,
            json!({
                "transformer_task": "feature-extraction", "module_output_name": "token_embeddings",
                "modality_config": {"text": text_as("last_hidden_state")},
            }),
        ),
        (TRANSFORMER, json!({"unpad_inputs": false, "query_length": null, "tokenizer_args": {}})),
        (TRANSFORMER, json!({"model_args": {"torch_dtype": "auto", "trust_remote_code": true}})),
        (TRANSFORMER, json!({"processor_kwargs": {"padding_side": "left", "use_fast": true}})),
        (TRANSFORMER, json!({"max_seq_length": 64, "document_length": 64})),
        (
            GENERAL,
            json!({
                "model_type": "SentenceTransformer", "__version__": {"sentence_transformers": "6.3.0"},
                "prompts": {"query": "", "document": ""}, "default_prompt_name": null,
                "similarity_fn_name": "cosine",
            }),
        ),
        (
            "Pooling/config.json",
            json!({"embedding_dimension": 16, "pooling_mode": modes, "include_prompt": true}),
        ),
        (
            "Normalize/config.json",
            json!({"module_input_name": POOLED, "module_output_name": POOLED}),
        ),
    ] {
        let imported = import(&embedder_with(file, &settings));
        assert_eq!(imported.err().map(|problem| problem.detail), None, "{settings}");
    }
}

#[test]
fn other_settings_are_refused_by_name() {
    let text = text_as("last_hidden_state");
    let of_transformer = [
        ("modality_config.message", json!({"modality_config": {"text": text, "message": text}})),
        ("modality_config.smell", json!({"modality_config": {"text": text, "smell": text}})),
        ("modality_config.text", json!({"modality_config": {"text": text_as("pooler_output")}})),
        ("modality_config.text", json!({"modality_config": {}})),
        ("module_output_name", json!({"module_output_name": POOLED})),
        ("transformer_task", json!({"transformer_task": "fill-mask"})),
        ("tokenizer_args.do_lower_case", json!({"tokenizer_args": {"do_lower_case": false}})),
        ("tokenizer_args", json!({"tokenizer_args": ["do_lower_case"]})),
        ("processor_kwargs.add_eos_token", json!({"processor_kwargs": {"add_eos_token": true}})),
        ("truncation_side", json!({"processor_kwargs": {"truncation_side": "left"}})),
        ("processing_kwargs", json!({"processing_kwargs": {"text": {"max_length": 8}}})),
        ("model_kwargs.variant", json!({"model_kwargs": {"variant": "other"}})),
        ("config_args.hidden_act", json!({"config_args": {"hidden_act": "relu"}})),
        ("query_expansion", json!({"query_expansion": {"strategy": "fixed", "length": 32}})),
        ("tokenizer_name_or_path", json!({"tokenizer_name_or_path": "other/tokenizer"})),
        ("novel", json!({"novel": true})),
    ];
    let of_others = [
        (GENERAL, "model_type", json!({"model_type": "MultiVectorEncoder"})),
        (GENERAL, "query_prefix", json!({"query_prefix": "[Q] "})),
        ("Pooling/config.json", "novel", json!({"pooling_mode": "mean", "novel": true})),
        ("Dense/config.json", "novel", json!({"in_features": 96, "out_features": 7, "novel": 1})),
        ("Dense/config.json", "use_residual", json!({"use_residual": true})),
        ("Normalize/config.json", "order", json!({"order": 1})),
        ("Transformer/config.json", "in the folder", json!({})),
        ("adapter_config.json", "adapter", json!({})),
        (LIST, "Router", json!([{"path": "", "type": "sentence_transformers.models.Router"}])),
    ];
    let of_transformer = of_transformer.map(|(name, settings)| (TRANSFORMER, name, settings));
    for (file, name, settings) in of_transformer.into_iter().chain(of_others) {
        let problem = import(&embedder_with(file, &settings)).unwrap_err();
        assert_eq!(problem.code, ErrorCode::ModelRefused);
        assert!(problem.detail.contains(name), "{settings}: {}", problem.detail);
    }
}

#[test]
fn the_users_pooling_replaces_the_output_but_not_the_input() {
    let options = ImportOptions { pooling: Some(Pooling::Mean), ..ImportOptions::default() };
    let sparse = embedder_with(TRANSFORMER, &json!({"transformer_task": "fill-mask"}));
    assert_eq!(sparse.import(&options).unwrap().card().unwrap().dimensions, Some(16));
    let chat = embedder_with(TRANSFORMER, &json!({"modality_config": {"message": {}}}));
    assert!(chat.import(&options).unwrap_err().detail.contains("chat template"));
}

#[test]
fn the_user_chooses_among_several_limits() {
    let options = ImportOptions { tokens_max: Some(8), ..ImportOptions::default() };
    for (name, settings) in [
        ("query_length", json!({"query_length": 8})),
        ("document_length", json!({"max_seq_length": 64, "document_length": 8})),
        ("model_max_length", json!({"tokenizer_args": {"model_max_length": 8}})),
        ("model_max_length", json!({"processor_kwargs": {"model_max_length": 8}})),
    ] {
        let fixture = embedder_with(TRANSFORMER, &settings);
        let Problem { detail, hint, .. } = import(&fixture).unwrap_err();
        assert!(detail.contains(name) && hint.contains("--tokens-max"), "{detail}: {hint}");
        assert_eq!(fixture.import(&options).unwrap().card().unwrap().tokens_max, 8);
    }
}

#[test]
fn the_first_file_with_settings_counts() {
    for family in ["roberta", "distilbert", "camembert", "albert", "xlm-roberta", "xlnet"] {
        let fixture = embedder_with(TRANSFORMER, &json!({}));
        fixture.write(&format!("sentence_{family}_config.json"), r#"{"max_seq_length": 9}"#);
        assert_eq!(import(&fixture).unwrap().card().unwrap().tokens_max, 9, "{family}");
    }
}

#[test]
fn a_cross_encoder_keeps_its_scores_or_is_refused() {
    use palisade_requests::Activation::{Identity, Sigmoid, Softmax};
    for (task, saved, expected) in [
        (Task::Reranking, "linear.Identity", Some(Identity)),
        (Task::Reranking, "activation.Sigmoid", Some(Sigmoid)),
        (Task::Reranking, "activation.Tanh", None),
        (Task::Classification, "linear.Identity", Some(Softmax)),
        (Task::Classification, "activation.Softmax", Some(Softmax)),
        (Task::Classification, "activation.Sigmoid", None),
    ] {
        match import(&cross_encoder(task, saved)) {
            Ok(model) => assert_eq!(Some(model.card().unwrap().head.unwrap().activation), expected),
            Err(Problem { detail, .. }) => {
                assert!(expected.is_none() && detail.contains("activation_fn"), "{detail}");
            }
        }
    }
    let own_code = cross_encoder(Task::Reranking, "linear.Identity");
    own_code.write(LIST, r#"[{"path": "", "type": "own_code.Transformer"}]"#);
    assert!(import(&own_code).unwrap_err().detail.contains("own_code.Transformer"));
}
