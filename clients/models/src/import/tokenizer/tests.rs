//! What needs no Python. `test_tokenizers.py` compares token ids with `transformers`.

use std::sync::Arc;

use palisade_protocol::digest::sha256;
use palisade_sdk::ProgressCallback;
use palisade_text::{TextFiles, TextSettings};

use super::*;
use crate::import::fixture::FROZEN;

type File = (&'static str, &'static str);

const WORDS: File = ("vocab.txt", "[UNK]\n[CLS]\r\n[SEP]\n<s>\n</s>\na\n##b\n");
const BYTES: File = ("vocab.json", r#"{"<s>": 0, "</s>": 1, "a": 2, "Ġ": 3, "Ġa": 4}"#);
const MERGES: File = ("merges.txt", "#version: 0.2\nĠ a\n");

fn tokenizer(class: &str, files: &[File]) -> Result<String> {
    let folder = tempfile::tempdir().unwrap();
    let config = format!(r#"{{"tokenizer_class": "{class}Tokenizer"}}"#);
    for (name, text) in files.iter().chain(&[("config.json", config.as_str())]) {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let quiet: ProgressCallback = Arc::new(|_| ());
    let source = ImportSource::open(folder.path().to_str().unwrap(), None, &quiet)?;
    read(&source).map(|bytes| String::from_utf8(bytes).unwrap())
}

/// Other bytes would give published models other roots, which needs a new recipe.
#[test]
fn every_class_keeps_its_bytes_and_has_a_vocabulary() {
    let classes: [(_, &[File]); 5] = [
        ("Bert", &[WORDS]),
        ("MPNet", &[WORDS]),
        ("Roberta", &[BYTES, MERGES]),
        ("GPT2", &[BYTES, MERGES]),
        ("Qwen2", &[BYTES, MERGES]),
    ];
    let all = classes.map(|(class, files)| tokenizer(class, files).unwrap());
    for file in &all {
        TextFiles { tokenizer: file.clone().into(), settings: TextSettings::default() }
            .compile()
            .unwrap();
    }
    let golden = "2d29559516db45722b38eaa5ab2c7ce1b4bccd1e3f6025d26b30ae667604d207";
    assert_eq!(sha256(all.concat().as_bytes()).to_string(), golden, "{FROZEN}");
}

/// SmolLM2 names the class of GPT-2, which would drop its step for digits.
#[test]
fn a_published_file_is_unchanged() {
    let file =
        r#" {"pre_tokenizer": {"type": "Digits"}, "model": {"vocab": {"1": 0}, "merges": []}} "#;
    assert_eq!(tokenizer("GPT2", &[(FILE, file), BYTES, MERGES]).unwrap(), file);
}

#[test]
fn paths_and_credentials_in_the_configuration_stay_out() {
    let config =
        r#"{"name_or_path": "/home/alice", "use_auth_token": "hf_alice", "pad_token": "<i>"}"#;
    let file = tokenizer("Bert", &[WORDS, ("tokenizer_config.json", config)]).unwrap();
    assert!(file.contains(r#"{"content":"<i>","id":7,"#) && !file.contains("alice"), "{file}");
}

#[test]
fn what_cannot_be_built_is_refused_by_name() {
    let cases: [(_, &[File], _); 7] = [
        ("Bert", &[], "no vocab.txt"),
        ("Bert", &[("vocab.txt", "a\n")], "unk_token"),
        ("Bert", &[("vocab.txt", "[UNK]\n")], "cls_token"),
        ("GPT2", &[BYTES], "no merges.txt"),
        ("GPT2", &[BYTES, ("merges.txt", "a\n")], "not a pair"),
        ("Llama", &[("tokenizer.model", "")], "no tokenizer.json, which LlamaTokenizer"),
        ("BertJapanese", &[WORDS], "BertJapaneseTokenizer"),
    ];
    for (class, files, named) in cases {
        let refused = tokenizer(class, files).unwrap_err();
        assert!(refused.detail.contains(named), "{named}: {}", refused.detail);
    }
}
