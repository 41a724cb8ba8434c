//! Downloads from a fake hub on the loopback interface.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::mpsc;

use palisade_protocol::digest::sha256;
use serde_json::json;
use tempfile::TempDir;

use super::settings::tests::settings;
use super::*;
use crate::import::fixture::{FROZEN, quiet, safetensors_of};
use crate::{ImportOptions, ImportSource, InProcess, Pooling, import};

const COMMIT: &str = "0123456789abcdef0123456789abcdef01234567";
/// The contents of both files, and what `git hash-object` prints for them.
const CONTENTS: &str = "hello world\n";
const BLOB: &str = "3b18e512dba79e4c8300dd08aeb37f8e728b8dad";
const FILES: [&str; 2] = ["small", "onnx/large"];

struct FakeHub {
    url: String,
    requests: mpsc::Receiver<String>,
    cache: TempDir,
}

/// `head` is a status, which headers may follow.
fn reply(head: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
}

fn honest(request: &str) -> String {
    match request.split_once("range: bytes=").and_then(|(_, rest)| rest.split_once('-')) {
        Some((from, _)) => reply("206 Partial", &CONTENTS[from.parse().unwrap()..]),
        None => reply("200 OK", CONTENTS),
    }
}

/// Answers every revision with [`COMMIT`], and lists its files on two pages.
fn api(request: &str) -> String {
    let file = |path: &str, lfs: &str| {
        format!(
            r#"{{"type": "file", "path": "{path}", "size": 12, "oid": "{BLOB}", "lfs": {lfs}}}"#
        )
    };
    if request.contains("/revision/") {
        reply("200 OK", &format!(r#"{{"sha": "{COMMIT}"}}"#))
    } else if request.contains("/refs ") {
        reply("200 OK", r#"{"branches": [{"name": "decade"}], "tags": [{"name": "2024a"}]}"#)
    } else if request.contains("/a/whole/") {
        let large = file("onnx/large", &format!(r#"{{"oid": "{}"}}"#, sha256(CONTENTS.as_bytes())));
        reply("200 OK", &format!("[{large}, {}]", file("small", "null")))
    } else if request.contains("cursor=2") {
        let large = file("onnx/large", &format!(r#"{{"oid": "{}"}}"#, sha256(CONTENTS.as_bytes())));
        reply("200 OK", &format!("[{large}, {}]", file("masked", r#"{"oid": "****"}"#)))
    } else {
        let files = ["small", "../out", "/out", "a/../../out"].map(|path| file(path, "null"));
        let head = "200 OK\r\nlink: <https://elsewhere.invalid/?cursor=2>; rel=\"next\"";
        reply(head, &format!("[{}]", files.join(",")))
    }
}

impl FakeHub {
    /// `download` answers the requests for files, which are recorded.
    fn new(download: impl Fn(&str) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (record, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let request = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
                let answer = if request.starts_with("GET /api/") {
                    api(&request)
                } else {
                    record.send(request.clone()).unwrap();
                    download(&request)
                };
                stream.write_all(answer.as_bytes()).unwrap();
            }
        });
        Self { url, requests, cache: tempfile::tempdir().unwrap() }
    }

    fn client(&self, environment: &str) -> Hub {
        let cache = self.cache.path().display();
        let usual = format!("HF_ENDPOINT={};HF_HUB_CACHE={cache};HF_TOKEN=secret", self.url);
        Hub::new(settings(&format!("{usual};{environment}"))).unwrap()
    }

    fn open(&self, revision: &str) -> Result<ImportSource> {
        Ok(ImportSource::of(Repository::open(self.client(""), "a/b", revision)?, &quiet()))
    }

    fn read(&self, name: &str) -> Result<String> {
        Ok(String::from_utf8(self.open("main")?.read(name)?.unwrap()).unwrap())
    }

    fn cached(&self, name: &str) -> PathBuf {
        self.cache.path().join(format!("models--a--b/snapshots/{COMMIT}/{name}"))
    }

    /// For each download since the last call, whether its request contained `text`.
    fn saw(&self, text: &str) -> Vec<bool> {
        self.requests.try_iter().map(|request| request.contains(text)).collect()
    }
}

#[test]
fn another_commit_than_the_requested_one_is_refused() {
    let other = "f".repeat(40);
    let head = format!("200 OK\r\nx-repo-commit: {other}");
    let hub = FakeHub::new(move |_| reply(&head, CONTENTS));
    for revision in [
        "main",
        "v1.0",
        "20240101",
        "2024a",
        "decade",
        COMMIT,
        &COMMIT[..7],
        &COMMIT.to_uppercase(),
    ] {
        assert_eq!(hub.open(revision).unwrap().commit(), Some(COMMIT));
    }
    for revision in [&other, &other[..7], &other.to_uppercase(), &"1".repeat(40)] {
        assert_eq!(hub.open(revision).unwrap_err().code, ErrorCode::ModelRefused);
    }
    assert!(hub.read("small").unwrap_err().detail.contains("another commit"));
}

#[test]
fn a_listing_names_no_file_outside_the_snapshot() {
    let source = FakeHub::new(honest).open("main").unwrap();
    assert_eq!(Vec::from_iter(source.names()), ["masked", "onnx/large", "small"]);
    assert!(source.file("../out").unwrap_err().detail.contains("no such file"));
}

#[test]
fn a_download_with_other_contents_is_refused_and_not_kept() {
    for contents in ["HELLO WORLD\n", "hello", "hello world\n and more"] {
        let hub = FakeHub::new(|_| reply("200 OK", contents));
        for name in FILES {
            assert!(hub.read(name).unwrap_err().detail.contains("whose hash"), "{contents}");
            assert!(!hub.cached(name).exists());
        }
    }
}

#[test]
fn a_cached_file_is_used_only_if_it_has_the_listed_hash() {
    let hub = FakeHub::new(honest);
    let key = hub.cache.path().join("key");
    fs::write(&key, "private key\n").unwrap();
    for name in FILES {
        let downloads = || {
            assert_eq!(hub.read(name).unwrap(), CONTENTS);
            hub.saw(COMMIT).len()
        };
        assert_eq!([downloads(), downloads()], [1, 0]);
        fs::write(hub.cached(name), CONTENTS.to_uppercase()).unwrap();
        assert_eq!(downloads(), 1);
        fs::remove_file(hub.cached(name)).unwrap();
        std::os::unix::fs::symlink(&key, hub.cached(name)).unwrap();
        assert_eq!(downloads(), 1);
    }
    assert_eq!(fs::read_to_string(key).unwrap(), "private key\n");
}

#[test]
fn a_download_continues_where_the_connection_broke() {
    let hub = FakeHub::new(|request| honest(request).replace(CONTENTS, "hello"));
    assert_eq!(hub.read("small").unwrap(), CONTENTS);
    assert_eq!(hub.saw("bytes=5-"), [false, true]);

    let stuck = FakeHub::new(|_| honest("").replace(CONTENTS, "hello"));
    assert_eq!(stuck.read("small").unwrap_err().code, ErrorCode::ApiUnreachable);
    assert_eq!(stuck.saw(COMMIT).len(), 1 + ATTEMPTS);
}

#[test]
fn what_an_earlier_import_left_is_completed_or_replaced() {
    for (hub, left, ranges) in [
        (FakeHub::new(honest), "hello", &[true][..]),
        (FakeHub::new(honest), "wrong", &[true, false]),
        (FakeHub::new(honest), CONTENTS, &[]),
        (FakeHub::new(|_| honest("")), "hello", &[true]),
    ] {
        let partial = hub.cache.path().join(format!("models--a--b/blobs/{BLOB}.incomplete"));
        open_to_append(&partial).unwrap().write_all(left.as_bytes()).unwrap();
        assert_eq!(hub.read("small").unwrap(), CONTENTS);
        assert_eq!(hub.saw("bytes=5-"), ranges, "{left}");
    }
}

#[test]
fn the_token_goes_only_to_the_endpoint() {
    let redirect = |to: &str| reply(&format!("302 Found\r\nlocation: {to}"), "");
    let after_a_redirect = |answer: String| {
        FakeHub::new(move |request| match request.contains("/moved") {
            true => answer.clone(),
            false => redirect("/moved"),
        })
    };
    let storage = after_a_redirect(honest(""));
    let hub = after_a_redirect(redirect(&storage.url));
    assert_eq!(hub.read("small").unwrap(), CONTENTS);
    assert_eq!([hub.saw("secret"), storage.saw("secret")], [[true; 2], [false; 2]]);
}

#[test]
fn a_gated_repository_says_how_to_get_access() {
    let hub = FakeHub::new(|_| reply("401 Unauthorized\r\nx-error-code: GatedRepo", ""));
    for name in ["small", "masked"] {
        assert!(hub.read(name).unwrap_err().detail.contains("must grant you access"));
    }
}

#[test]
fn no_token_is_sent_if_that_is_disabled() {
    let hub = FakeHub::new(|_| reply("401 Unauthorized", ""));
    let client = hub.client("HF_HUB_DISABLE_IMPLICIT_TOKEN=true");
    assert!(client.get("file", 0).unwrap_err().hint.contains("HF_HUB_DISABLE_IMPLICIT_TOKEN"));
    assert_eq!(hub.saw("authorization"), [false]);
}

#[test]
fn a_limited_request_is_repeated_after_the_time_that_the_hub_names() {
    let first = std::sync::OnceLock::new();
    let hub = FakeHub::new(move |request| {
        match first.get_or_init(palisade_clock::Stopwatch::start).elapsed().as_secs() {
            0..2 => reply("429 Too Many Requests\r\nretry-after: 2", ""),
            _ => honest(request),
        }
    });
    assert_eq!(hub.read("small").unwrap(), CONTENTS);
    assert_eq!(hub.saw(COMMIT).len(), 2);

    let closed =
        FakeHub::new(|_| reply("429 Too Many Requests\r\nratelimit: \"api\";r=0;t=3599", ""));
    let problem = closed.read("small").unwrap_err();
    assert_eq!((problem.code, closed.saw(COMMIT).len()), (ErrorCode::ApiRate, 1));
    assert!(problem.hint.starts_with("Try again in 3600 s"), "{}", problem.hint);
}

#[test]
fn offline_only_the_cache_is_read() {
    let hub = FakeHub::new(honest);
    let unasked = TcpListener::bind("127.0.0.1:0").unwrap();
    let offline = format!("HF_HUB_OFFLINE=1;HF_ENDPOINT=http://{}", unasked.local_addr().unwrap());
    let read = |environment: &str, revision: &str, name: &str| {
        let repository = Repository::open(hub.client(environment), "a/whole", revision)?;
        ImportSource::of(repository, &quiet()).read(name)
    };
    let refusal = |revision, name| read(&offline, revision, name).unwrap_err().detail;
    assert!(refusal("main", "small").ends_with("the list of the files of a/whole at main"));
    read("", "main", "onnx/large").unwrap();
    for revision in ["main", COMMIT] {
        assert_eq!(read(&offline, revision, "onnx/large").unwrap().unwrap(), CONTENTS.as_bytes());
    }
    // A file that was never downloaded must not seem absent from the repository.
    assert!(refusal("main", "small").ends_with("an intact small of a/whole"));
    assert_eq!(read(&offline, "main", "absent").unwrap(), None);
    assert!(refusal("../refs/main", "small").contains("the list of the files"));
    let cached = hub.cache.path().join(format!("models--a--whole/snapshots/{COMMIT}/onnx/large"));
    fs::write(cached, CONTENTS.to_uppercase()).unwrap();
    assert!(refusal("main", "onnx/large").contains("an intact"));
    unasked.set_nonblocking(true).unwrap();
    assert!(unasked.accept().is_err());
}

/// The files of a tiny chat model with a licence.
fn chat_model() -> [(&'static str, Vec<u8>); 6] {
    let config = json!({
        "model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": 4,
        "hidden_size": 4, "intermediate_size": 4, "num_hidden_layers": 1, "num_attention_heads": 1,
        "max_position_embeddings": 64, "tie_word_embeddings": true,
    });
    let attention = ["q", "k", "v", "o"].map(|name| format!("layers.0.self_attn.{name}_proj"));
    let mlp = ["gate", "up", "down"].map(|name| format!("layers.0.mlp.{name}_proj"));
    let matrices = attention.into_iter().chain(mlp).chain(["embed_tokens".to_owned()]);
    let mut tensors =
        Vec::from_iter(matrices.map(|name| (format!("model.{name}.weight"), vec![4, 4])));
    let norms = ["norm", "layers.0.input_layernorm", "layers.0.post_attention_layernorm"];
    tensors.extend(norms.map(|name| (format!("model.{name}.weight"), vec![4])));
    let tokenizer = r#"{"added_tokens": [{"id": 3, "content": "</s>", "special": true,
        "single_word": false, "lstrip": false, "rstrip": false, "normalized": false}],
        "decoder": {"type": "ByteLevel"},
        "model": {"type": "BPE", "vocab": {"a": 0, "b": 1, "c": 2}, "merges": []}}"#;
    let settings = r#"{"eos_token": "</s>",
        "chat_template": "{% for m in messages %}{{ m.content }}{{ eos_token }}{% endfor %}"}"#;
    [
        ("README.md", "---\nlicense: apache-2.0\n---\n".into()),
        ("config.json", config.to_string().into()),
        ("generation_config.json", r#"{"eos_token_id": [3]}"#.into()),
        ("model.safetensors", safetensors_of(&tensors)),
        ("tokenizer.json", tokenizer.into()),
        ("tokenizer_config.json", settings.into()),
    ]
}

/// The tests of the families import bare folders. The root of a published model also covers its
/// repository, commit, licence, chat template and end tokens, and the options of the import.
#[test]
fn recipe_1_keeps_the_roots_of_a_published_model() {
    let fake = FakeHub::new(honest);
    std::fs::create_dir_all(fake.cached("")).unwrap();
    let usual = || ImportOptions { recipe: Some(1), ..ImportOptions::default() };
    let roots = [
        usual(),
        ImportOptions { no_chat_template: true, tokens_max: Some(9), ..usual() },
        ImportOptions { pooling: Some(Pooling::Mean), tokens_max: Some(9), ..usual() },
    ]
    .map(|options| {
        let files = BTreeMap::from(chat_model().map(|(path, bytes)| {
            std::fs::write(fake.cached(path), &bytes).unwrap();
            let lfs = json!({"oid": sha256(&bytes).to_string()});
            let file =
                json!({"type": "file", "path": path, "size": bytes.len(), "oid": "", "lfs": lfs});
            (path.to_owned(), serde_json::from_value(file).unwrap())
        }));
        let hub = fake.client("");
        let repository = Repository { name: "a/b".into(), commit: COMMIT.into(), files, hub };
        let source = ImportSource::of(repository, &quiet());
        let store = ModelStore::at(fake.cache.path());
        import(&source, &options, &store, &InProcess, &quiet()).unwrap().model.root().to_string()
    });
    let expected = [
        "6bbaea270331bbe7c79e529a3243a007ba7e5f70e47b9fc7f8e242eb9c820840",
        "a024cdbfa8b8e4af0034982063e13be0b22bfbc4003ff2a28aafaabd196bb239",
        "95bc5d64e388784d045d90eab74e523e2979344012371be0a5929bde939efb2e",
    ];
    assert_eq!(roots, expected, "{FROZEN}");
}
