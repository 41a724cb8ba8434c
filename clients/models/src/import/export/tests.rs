use palisade_requests::{Activation, RequestBody, Response};
use serde_json::{Value, json};

use super::*;
use crate::import::fixture::{Fixture, ask};
use crate::import::graph::{Builder, F32, I64, Port, int};

const SEQUENCE: &str = "NovelForSequenceClassification";
const TOKEN: &str = "NovelForTokenClassification";

fn config(class: &str, labels: &[&str]) -> Value {
    let labels = labels.iter().enumerate().map(|(id, label)| (id.to_string(), json!(label)));
    json!({
        "model_type": "novel", "architectures": [class], "max_position_embeddings": 40,
        "id2label": Value::Object(labels.collect()),
    })
}

/// An export whose logits are the id of a token, once for the first label, twice for the second, and so
/// on. For a whole text, they are those of its first token.
fn export(config: Value, labels: i64) -> Fixture {
    let mut builder = Builder::default();
    let ids = builder.reshape(ports::INPUT_IDS, &[1, -1, 1]);
    let factors = builder.ints(&Vec::from_iter(1..=labels));
    let mut logits = builder.apply("Mul", &[&ids, &factors]);
    let mut dims = vec![None, None, Some(labels)];
    if config["architectures"][0] != TOKEN {
        logits = builder.pick(&logits, 1, 0);
        dims.remove(0);
    }
    // The import needs this name for an output.
    builder.node("Identity", &[&logits], &[ports::SCORES], &[]);
    builder.node("Cast", &[ports::SCORES], &[ports::LOGITS], &[int("to", F32)]);
    let inputs = vec![Port::new(ports::INPUT_IDS, I64, &[None, None])];
    let outputs = vec![Port::new(ports::LOGITS, F32, &dims)];
    fixture_of(config, builder.into_model("export", inputs, outputs))
}

fn fixture_of(config: Value, model: ModelProto) -> Fixture {
    let mut file = Vec::new();
    let mut write = |bytes: &[u8]| {
        file.extend_from_slice(bytes);
        Ok(())
    };
    model.write(&mut write).unwrap();
    let fixture = Fixture::new(config, &[]);
    fixture.write("model.onnx", file);
    fixture
}

fn with_policy(policy: &str) -> ImportOptions {
    ImportOptions { policy: Some(policy.parse().unwrap()), ..ImportOptions::default() }
}

#[test]
fn an_export_gets_the_task_and_activation_of_its_class() {
    let two = &["fine", "toxic"][..];
    let one = &two[..1];
    for (class, labels, problem_type, task, activation) in [
        (SEQUENCE, two, None, Task::Classification, Activation::Softmax),
        (
            SEQUENCE,
            two,
            Some("multi_label_classification"),
            Task::Classification,
            Activation::Sigmoid,
        ),
        (SEQUENCE, one, Some("regression"), Task::Classification, Activation::Identity),
        (SEQUENCE, one, None, Task::Reranking, Activation::Sigmoid),
        (TOKEN, two, None, Task::TokenClassification, Activation::Softmax),
    ] {
        let mut config = config(class, labels);
        config["problem_type"] = json!(problem_type);
        let fixture = export(config, labels.len().try_into().unwrap());
        let model = fixture.import(&ImportOptions::default()).unwrap();
        let card = model.card().unwrap();
        assert_eq!(card.task, task);
        assert_eq!(card.tokens_max, 40);
        assert_eq!(card.head.unwrap().activation, activation);
        crate::trial_answer(&model, &*crate::InProcess.load(&model).unwrap()).unwrap();
    }
    let other = export(config("NovelForMaskedLM", two), 2);
    assert_eq!(other.import(&ImportOptions::default()).unwrap().card(), None);
}

#[test]
fn an_export_decides_by_its_policy() {
    let fixture = export(config(SEQUENCE, &["fine", "toxic"]), 2);
    let model = fixture.import(&with_policy("toxic:keep=0,remove=0.8")).unwrap();
    // The softmax of the logits 1 and 2, and of 2 and 4.
    for (text, score, band) in [("a", 0.731_06, "keep"), ("b", 0.880_8, "remove")] {
        let request = RequestBody::Classification { text: text.into(), pair: None, truncate: None };
        let (response, _) = ask(&model, request).unwrap();
        let Response::Classification { decision: Some(decision), .. } = response else {
            panic!("no decision for {text}")
        };
        assert_eq!(decision.band, band);
        assert!((decision.score - score).abs() < 1e-4, "{}", decision.score);
    }
}

#[test]
fn a_policy_needs_a_classifier_and_one_of_its_labels() {
    let labels = ["fine", "toxic"];
    for (class, policy, reason) in [
        (SEQUENCE, "rude:keep=0,remove=0.8", r#"labels: "fine", "toxic""#),
        (SEQUENCE, "keep=0,remove=0.8", r#"labels: "fine", "toxic""#),
        (TOKEN, "toxic:keep=0,remove=0.8", "is imported for token-classification"),
        ("NovelForMaskedLM", "toxic:keep=0,remove=0.8", "is imported for tensors"),
    ] {
        let refused = export(config(class, &labels), 2).import(&with_policy(policy)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::Usage);
        assert!(refused.detail.contains(reason), "{}", refused.detail);
    }
}

#[test]
fn limits_without_an_effect_are_refused() {
    const VALUE: Option<&str> = Some("regression");
    for (problem_type, limits, reason) in [
        (None, "approved=.15,referred=.3,declined=1", Some("no band for scores below 0.15")),
        (None, "approved=1,referred=.85,declined=.7", Some("no band for scores below 0.7")),
        (None, "approved=0,referred=.3,declined=1", Some(r#""declined" at a probability of 1"#)),
        (None, "approved=0,referred=.15,declined=.3", None),
        (None, "approved=.7,declined=-1", None),
        (VALUE, "low=-.3,middle=.3,high=1", Some("no band for scores below -0.3")),
        (VALUE, "low=-inf,middle=-.3,high=1", None),
        (VALUE, "high=3,low=0", None),
    ] {
        let mut config = config(SEQUENCE, &["good", "bad"]);
        config["problem_type"] = json!(problem_type);
        let refused = export(config, 2).import(&with_policy(&format!("bad:{limits}"))).err();
        let detail = refused.map(|problem| problem.detail).unwrap_or_default();
        assert!(reason.map_or(detail.is_empty(), |why| detail.contains(why)), "{limits}: {detail}");
    }
}

#[test]
fn an_export_with_all_modules_keeps_only_the_saved_dimensions() {
    let mut builder = Builder::default();
    let ids = builder.reshape(ports::INPUT_IDS, &[1, -1, 1]);
    let factors = builder.ints(&[1, 2, 3]);
    let states = builder.apply("Mul", &[&ids, &factors]);
    builder.node("Cast", &[&states], &[HIDDEN_STATES[1]], &[int("to", F32)]);
    let first = builder.pick(HIDDEN_STATES[1], 1, 0);
    builder.node("Identity", &[&first], &[POOLED], &[]);
    let inputs = INPUTS[..2].iter().map(|name| Port::new(name, I64, &[None, None])).collect();
    let outputs = vec![
        Port::new(HIDDEN_STATES[1], F32, &[None, None, Some(3)]),
        Port::new(POOLED, F32, &[None, Some(3)]),
    ];
    let fixture = fixture_of(config("NovelModel", &[]), builder.into_model("all", inputs, outputs));
    let module =
        |kind| json!({"path": kind, "type": format!("sentence_transformers.models.{kind}")});
    fixture.write(modules::LIST, json!(["Transformer", "Pooling"].map(module)).to_string());
    fixture.write("Pooling/config.json", r#"{"pooling_mode": "cls"}"#);
    for (kept, dimensions) in [(None, 3), (Some(9), 3), (Some(2), 2)] {
        fixture.write(modules::GENERAL, json!({"truncate_dim": kept}).to_string());
        let card = fixture.import(&ImportOptions::default()).unwrap().card().unwrap();
        assert_eq!(card.dimensions, Some(dimensions));
    }
    fixture.write("sentence_bert_config.json", r#"{"modality_config": {"message": {}}}"#);
    assert!(
        fixture.import(&ImportOptions::default()).unwrap_err().detail.contains("chat template")
    );
}

#[test]
fn an_export_has_as_many_logits_as_labels() {
    let fixture = export(config(SEQUENCE, &["fine", "toxic"]), 3);
    let detail = fixture.import(&ImportOptions::default()).unwrap_err().detail;
    assert!(detail.contains("gives 3 logits, but config.json has 2 labels"), "{detail}");
}

#[test]
fn a_file_that_is_not_what_its_name_says_is_recognised() {
    let pointer = &b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 9\n"[..];
    for (file, contents, kind) in [
        ("config.json", pointer, "a Git LFS pointer"),
        ("tokenizer.json", pointer, "a Git LFS pointer"),
        ("model.onnx", pointer, "a Git LFS pointer"),
        ("tokenizer.json", &b"<html>"[..], "a web page"),
        ("model.onnx", &b"PK\x03\x04"[..], "a PyTorch file"),
    ] {
        let fixture = export(config(SEQUENCE, &["fine", "toxic"]), 2);
        fixture.write(file, contents);
        let detail = fixture.import(&ImportOptions::default()).unwrap_err().detail;
        assert!(detail.contains(kind), "{file}: {detail}");
    }
    let fixture = Fixture::new(json!({"model_type": "llama"}), &[]);
    fixture.write("model.safetensors", b"\x80\x02}q");
    let detail = fixture.source().file("model.safetensors").unwrap_err().detail;
    assert!(detail.contains("is a Python pickle"), "{detail}");
}
