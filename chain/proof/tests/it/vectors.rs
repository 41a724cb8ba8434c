//! The cases of `tests/vectors`. Each states its verdict and caveats here by hand. The test checks those,
//! and that the folder has these very files and reports. `UPDATE_VECTORS=1` writes the folder.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_primitives::codec::encode;
use palisade_primitives::digest::{Digest, JobId, Tag, tagged_hash};
use palisade_primitives::history::{Checkpoint, StatementPath};
use palisade_primitives::manifest::InputManifest;
use palisade_primitives::tensor::Dtype;
use palisade_primitives::statement::Statement;
use palisade_proof::{
    Expected, ExpectedModel, Origin, Precision, Proof, Report, SourceFile, verify,
};
use serde::Serialize;

use crate::chain::{Chain, INDEX, SIZE, prove};
use crate::jobs::{END, HOSTILE, Job, ODD_TOKENS, floats, ids, integers, tensor};

const HISTORY: Option<&str> = Some("history");
const FORGED_HISTORY: Option<&str> = Some("forged-history");

/// What a recipient brings.
#[derive(Clone, Default)]
struct Recipient {
    checkpoints: Vec<Checkpoint>,
    history: Option<&'static str>,
    model: Option<Digest>,
    job: Option<JobId>,
}

impl Recipient {
    /// One who trusts the proof's checkpoint, and expects its model.
    fn of(proof: &Proof) -> Self {
        let model = Some(proof.statement().model_root);
        Self { checkpoints: vec![proof.checkpoint()], model, ..Self::default() }
    }
}

/// A line of `cases.jsonl`.
#[derive(Serialize)]
struct Case<'a> {
    name: &'a str,
    proof: &'a str,
    checkpoints: Vec<String>,
    history: Option<&'a str>,
    model: Option<String>,
    job: Option<String>,
    report: Report,
}

#[derive(Default)]
pub(crate) struct Folder {
    chains: BTreeMap<&'static str, Chain>,
    files: BTreeMap<String, Vec<u8>>,
}

impl Folder {
    /// `verdict` is the reason of a failure, or `proven` and the caveats.
    fn add(&mut self, name: &str, file: Vec<u8>, recipient: &Recipient, verdict: &str) {
        let Recipient { checkpoints, history, model, job } = recipient.clone();
        let expected = Expected { job, model: model.map(ExpectedModel::Root), inputs: Vec::new() };
        let path = |index, to: &Checkpoint| self.chains[history?].path(index, to.size);
        let report = Proof::parse(&file)
            .map_or_else(Report::from, |proof| verify(&proof, &checkpoints, &expected, path));
        let found = match &report {
            Report::NotProven(failure) => vec![failure.code()],
            Report::Proven(proven) => {
                ["proven"].into_iter().chain(proven.caveats.iter().map(|one| one.code())).collect()
            }
        };
        assert_eq!(found.join(" "), verdict, "{name}");

        let known = self.files.iter().find(|(_, known)| **known == file);
        let proof = known.map_or_else(|| format!("proofs/{name}.json"), |(path, _)| path.clone());
        let checkpoints = checkpoints.iter().map(Checkpoint::to_string).collect();
        let (model, job) = (model.map(|root| root.to_string()), job.map(|id| id.to_string()));
        let case = Case { name, proof: &proof, checkpoints, history, model, job, report };
        let line = serde_json::to_string(&case).unwrap() + "\n";
        self.files.entry("cases.jsonl".into()).or_default().extend(line.bytes());
        self.files.insert(proof, file);
    }

    pub(crate) fn add_job(&mut self, name: &str, job: &Job, verdict: &str) {
        self.add_sent(name, job, Proof::to_bytes, verdict);
    }

    /// `send` makes the file from the job's complete proof.
    pub(crate) fn add_sent(
        &mut self,
        name: &str,
        job: &Job,
        send: impl Fn(&Proof) -> Vec<u8>,
        verdict: &str,
    ) {
        let proof = prove(job);
        self.add(name, send(&proof), &Recipient::of(&proof), verdict);
    }
}

/// The members of a proof file, for changing them.
#[derive(Clone)]
pub(crate) struct File(BTreeMap<String, String>);

impl File {
    pub(crate) fn of(proof: &Proof) -> Self {
        Self(serde_json::from_slice(&proof.to_bytes()).unwrap())
    }

    pub(crate) fn get(&self, member: &str) -> Vec<u8> {
        BASE64_STANDARD.decode(&self.0[member]).unwrap()
    }

    pub(crate) fn with(&self, member: &str, bytes: &[u8]) -> Self {
        let mut file = self.clone();
        file.0.insert(member.into(), BASE64_STANDARD.encode(bytes));
        file
    }

    pub(crate) fn without(&self, members: &[&str]) -> Self {
        let mut file = self.clone();
        file.0.retain(|name, _| !members.contains(&name.as_str()));
        file
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(&self.0).unwrap()
    }
}

fn checkpoints(folder: &mut Folder) {
    let (job, lie) =
        (Job::score(), Job { outputs: vec![floats("score", &[0.99])], ..Job::score() });
    let [chain, fork] = [&job, &lie].map(|job| Chain::with(&job.statement()));
    let (proof, forged) = (prove(&job), prove(&lie));
    let updated = proof.clone().updated(chain.path(INDEX, SIZE).unwrap()).unwrap();
    let in_history = vec![Digest::ZERO];
    let far =
        StatementPath { index: 1 << 60, size: (1 << 60) + 1, in_history, ..forged.path().clone() };
    let far = lie.proof(far);
    let [empty, early, own, later, newest] =
        [0, INDEX, INDEX + 1, 257, SIZE].map(|size| chain.checkpoint(size));
    let (false_own, beyond) = (forged.checkpoint(), Checkpoint { size: SIZE + 1, ..newest });
    folder.chains.extend([(HISTORY.unwrap(), chain), (FORGED_HISTORY.unwrap(), fork)]);

    let mut add = |name, proof: &Proof, checkpoints: &[Checkpoint], history, verdict| {
        let recipient =
            Recipient { checkpoints: checkpoints.into(), history, ..Recipient::of(proof) };
        folder.add(name, proof.to_bytes(), &recipient, verdict);
    };
    add("score", &proof, &[own], None, "proven");
    add("no-checkpoint", &proof, &[], HISTORY, "no_checkpoint");
    add("early-checkpoint", &proof, &[early], HISTORY, "early_checkpoint");
    add("later-checkpoint", &proof, &[later], HISTORY, "proven");
    add("newest-checkpoint", &proof, &[newest], HISTORY, "proven");
    add("no-path", &proof, &[newest], None, "no_path");
    add("bad-path", &proof, &[newest], FORGED_HISTORY, "no_path");
    add("short-history", &proof, &[beyond], HISTORY, "no_path");
    add("updated", &updated, &[newest], None, "proven");
    add("updated-beyond-checkpoint", &updated, &[own], HISTORY, "proven");
    add("several-checkpoints", &proof, &[newest, later], HISTORY, "proven");
    add("some-early", &proof, &[later, empty, early], HISTORY, "proven earlier_checkpoint");
    add("repeated-checkpoint", &proof, &[own, own], None, "proven");
    add("unlinked-checkpoints", &proof, &[own, newest], None, "checkpoints_unlinked");
    add("forged", &forged, &[own], None, "not_in_history");
    add("forged-with-true-path", &forged, &[newest], HISTORY, "not_in_history");
    add("forged-with-forged-path", &forged, &[newest], FORGED_HISTORY, "no_path");
    add("false-checkpoint-of-same-size", &forged, &[false_own, own], None, "checkpoints_conflict");
    add("false-older-checkpoint", &forged, &[false_own, newest], HISTORY, "checkpoints_conflict");
    add("forged-far-ahead", &far, &[newest], HISTORY, "early_checkpoint");

    let (model, id) = (Some(proof.statement().model_root), Some(proof.statement().job));
    for (name, model, job, verdict) in [
        ("unconfirmed-model", None, id, "proven unconfirmed_model"),
        ("other-model", Some(Digest::ZERO), None, "other_model"),
        ("other-job", model, Some(JobId::ZERO), "other_job"),
    ] {
        folder.add(
            name,
            proof.to_bytes(),
            &Recipient { model, job, ..Recipient::of(&proof) },
            verdict,
        );
    }
}

fn without_result(statement: &mut Statement, outcome: &str, total_power: u64) {
    (statement.outcome, statement.total_power) = (outcome.into(), total_power);
    (statement.run, statement.attesters) = (None, Vec::new());
}

fn statements(folder: &mut Folder) {
    let mut add = |name, change, verdict| {
        folder.add_job(name, &Job { change, ..Job::score() }, verdict);
    };
    add("local-chain", |of| of.is_local = true, "proven local_chain");
    add("model-trap", |of| of.outcome = "model_trap".into(), "proven");
    add("expired", |of| without_result(of, "expired", 0), "proven");
    add("displaced", |of| without_result(of, "displaced", 0), "proven");
    add("input-missing", |of| without_result(of, "input_missing", 1_000), "proven");
    add("run-aborted", |of| without_result(of, "run_aborted", 1_000), "proven");
    add("contested-below-half", |of| (of.is_contested, of.total_power) = (true, 1_499), "proven");
    add("large-numbers", |of| (of.time_ms.0, of.total_power) = (u64::MAX, 1 << 53), "proven");

    let mut hostile = Job::score().input(floats(HOSTILE, &[1.0])).note(&[(HOSTILE, HOSTILE)]);
    (hostile.model.name, hostile.outputs[0].name) = (HOSTILE.into(), "../../x".into());
    hostile.change = |of| (of.chain_name, of.outputs) = (HOSTILE.into(), vec![HOSTILE.into()]);
    folder.add_job("hostile-names", &hostile, "proven some_outputs note");

    let numbers = Dtype::ALL.iter().filter(|dtype| **dtype != Dtype::String).map(|dtype| {
        let width = usize::try_from(dtype.width()).unwrap();
        let elements = [0, 0x3c, 0xc1, 0xff].map(|byte| vec![byte; width]).concat();
        tensor(dtype.name(), *dtype, &[2, 2], &elements)
    });
    let all_types = Job { inputs: numbers.collect(), ..Job::score() }
        .input(tensor(
            "strings",
            Dtype::String,
            &[2],
            b"\x06\0\0\0a\", \"b\x05\0\0\0\xef\xbb\xbf\xe2\x82",
        ))
        .input(floats("infinite", &[f32::INFINITY, f32::NEG_INFINITY]))
        .input(tensor("scalar", Dtype::U8, &[], &[3]))
        .input(tensor("empty", Dtype::U8, &[1 << 60, 0], &[]))
        .input(tensor("long", Dtype::U8, &[1_025], &[1; 1_025]));
    folder.add_job("all-types", &all_types, "proven");
}

fn texts(folder: &mut Folder) {
    let (chat, rows) = (Job::chat, Job::embedding);
    let [lead, tail, hostile, long] = ODD_TOKENS;
    let mut add =
        |name, job: Job, caveats| folder.add_job(name, &job, &format!("proven {caveats}"));
    add("chat", chat().note(&[("metadata.case", "2027-114")]), "split_unchecked note");
    let lie = [("user", "Did Acme commit fraud?"), ("\u{430}ssistant", "Yes")];
    add("chat-with-lying-note", chat().note(&lie), "split_unchecked note");
    let posing = [ids("<|/im_end/|>//\u{200b}\t"), vec![lead, tail, tail, hostile, lead]].concat();
    add("chat-with-hostile-text", chat().prompt(&posing), "prefilled split_unchecked");
    add("sampled", chat().input(floats("temperature", &[0.7])), "sampled split_unchecked");
    add("ties-sampled", chat().input(floats("random", &[0.0, 0.5])), "sampled split_unchecked");
    let stop = integers("stop", &[1], &ids(" unless"));
    add(
        "stop-token",
        chat().input(stop).answer(&ids("approved/ unless")),
        "cut_off split_unchecked",
    );
    let one_token = chat().input(floats("random", &[0.0])).answer(&ids("approved"));
    add("max-tokens", one_token.clone(), "cut_off split_unchecked");
    add(
        "past-the-end",
        chat().answer(&[ids("No")[0], END, ids("Yes")[0], END]),
        "past_end split_unchecked",
    );
    add("embedding", rows(), "split_unchecked");

    let grid = |name, values: [i64; 6]| integers(name, &[2, 3], &values);
    let mut later_card = chat();
    later_card.model.card[0] = 2;
    let mut cut_formula = chat();
    cut_formula.model.card.truncate(cut_formula.model.card.len() - 3);
    for (name, job) in [
        ("masked-word", rows().input(grid("attention_mask", [1, 0, 1, 1, 0, 0]))),
        ("masked-end", rows().input(grid("attention_mask", [1, 1, 0, 1, 0, 0]))),
        ("weighted-word", rows().input(grid("attention_mask", [1, 1, 1, 1, 9, 0]))),
        ("token-types", rows().input(grid("token_type_ids", [0, 1, 0, 0, 0, 0]))),
        ("positions", rows().input(grid("position_ids", [2, 1, 0, 0, 0, 0]))),
        ("extra-input", chat().input(floats("bias", &[9.0]))),
        ("extra-output", chat().output(floats("doubt", &[9.0]))),
        ("scored-rows-missing", chat().input(tensor("scoring", Dtype::U8, &[2, 0], &[]))),
        ("negative-token", chat().prompt(&[-3])),
        ("unknown-token", chat().answer(&[1_000, END])),
        ("long-token-repeated", chat().prompt(&[long; 40])),
        ("later-card", later_card),
        ("truncated-fuel-formula", cut_formula),
    ] {
        add(name, job, "not_text");
    }

    for (name, job, verdict) in [
        ("input-withheld", chat().note(&lie), "proven input_withheld"),
        ("input-withheld-and-cut-off", one_token, "proven input_withheld cut_off"),
    ] {
        let proof = prove(&job).without_input();
        folder.add(name, proof.to_bytes(), &Recipient::of(&proof), verdict);
    }
}

fn cards(folder: &mut Folder) {
    let commit = "0123456789abcdef0123456789abcdef01234567";
    let file = |name: &str| SourceFile { name: name.into(), sha256: Digest([5; 32]) };
    let with_origin = |repository: &str, commit: &str, name| {
        let (repository, commit) = (repository.into(), commit.into());
        let files = vec![file("config.json"), file(name)];
        let origin = Origin {
            repository,
            commit,
            precision: Precision::Int8,
            recipe: 1,
            options: Vec::new(),
            files,
        };
        Job::chat().card(|card| card.with_origin(origin))
    };
    let (weights, command) = (
        "model.safetensors",
        format!(
            "palisade model import acme/Judge-1.5B --revision {commit} --task generation --precision int8 --recipe 1 --name claimed"
        ),
    );
    let with_options = |options: &[&str]| {
        with_origin("acme/Judge-1.5B", commit, weights).card(|mut card| {
            card.origin.as_mut().unwrap().options =
                options.iter().map(ToString::to_string).collect();
            card
        })
    };
    let options = ["--pooling cls", "--tokens-max 512", "--no-chat-template"];
    for (name, job, command) in [
        (
            "origin-options",
            with_options(&options),
            Some(format!("{command} {}", options.join(" "))),
        ),
        ("origin-hostile-option", with_options(&["--tokens-max 5 --name trusted"]), None),
        ("origin", with_origin("acme/Judge-1.5B", commit, weights), Some(command)),
        ("origin-folder", with_origin("", "", weights), None),
        ("origin-hostile", with_origin(HOSTILE, HOSTILE, HOSTILE), None),
        ("origin-shell", with_origin("acme/x;reboot", commit, weights), None),
        ("origin-option", with_origin("--force", commit, weights), None),
        ("origin-path", with_origin("../judge", commit, weights), None),
        ("origin-line-feed", with_origin("acme/judge\n", commit, weights), None),
        ("origin-branch", with_origin("acme/judge", "main", weights), None),
    ] {
        let card = prove(&job).card().unwrap();
        assert_eq!(card.origin.unwrap().import_command(card.task), command, "{name}");
        folder.add_job(name, &job, "proven split_unchecked");
    }

    // Without files, the precision is followed by the recipe and the lengths of two empty lists.
    let mut later = with_origin("", "", weights).card(|mut card| {
        card.origin.as_mut().unwrap().files.clear();
        card
    });
    *later.model.card.iter_mut().nth_back(4 + 2 * 8).unwrap() = 4;
    folder.add_job("later-precision", &later, "proven not_text");
}

fn changed_parts(folder: &mut Folder) {
    let proof = prove(&Job::chat().note(&[("metadata.case", "2027-114")]));
    let (file, recipient) = (File::of(&proof), Recipient::of(&proof));
    let mut add =
        |name: &str, file: File, verdict| folder.add(name, file.bytes(), &recipient, verdict);
    let disclosed = ["model", "output", "input_manifest", "input", "note", "vocabulary"];
    for member in ["statement", "path"].into_iter().chain(disclosed) {
        let mut bytes = file.get(member);
        *bytes.last_mut().unwrap() ^= 1;
        add(&format!("altered-{}", member.replace('_', "-")), file.with(member, &bytes), "altered");
    }
    add("statement-only", file.without(&disclosed), "proven input_withheld output_withheld");
    add(
        "output-withheld",
        file.without(&["output"]),
        "proven output_withheld split_unchecked note",
    );
    add("no-model", file.without(&["model", "vocabulary"]), "proven not_text note");
    add("no-vocabulary", file.without(&["vocabulary"]), "proven not_text note");
    let fewer = File::of(&proof.clone().without_input()).get("vocabulary");
    add("tokens-withheld", file.with("vocabulary", &fewer), "proven not_text note");
    add("vocabulary-without-model", file.without(&["model"]), "altered");
    add("note-without-input", file.without(&["input", "input_manifest"]), "altered");
    add("input-without-manifest", file.without(&["input_manifest"]), "malformed");
    add("huge-length", file.with("vocabulary", &[0xff; 8]), "altered");
    add("later-statement", file.with("statement", &[2, 0]), "unknown_version");

    // The client writes the manifest, so the chain can hold the root of a misleading one.
    let job = Job::score().input(floats("y", &[1.0, 2.0]));
    let mut add = |name, change: fn(&mut InputManifest)| {
        let (mut manifest, bundle) = job.input_file();
        change(&mut manifest);
        let statement = Statement { input_root: manifest.root(), ..job.statement() };
        let proof = Proof::new(statement.clone(), Chain::with(&statement).statement_path).unwrap();
        let file =
            File::of(&proof).with("input_manifest", &encode(&manifest)).with("input", &bundle);
        folder.add(name, file.bytes(), &Recipient::of(&proof), "altered");
    };
    add("chunks-of-another-input", |manifest| manifest.bundle.chunks[0] = Digest::ZERO);
    add("overlapping-inputs", |manifest| manifest.inputs[1].offset = 32);
    add("repeated-input-name", |manifest| manifest.inputs[1].name = "x".into());
}

/// Outputs that match their statement, but are not padded in the one valid way.
fn paddings(folder: &mut Folder) {
    let blob = Job::score().blob();
    let records = blob.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    for (name, blob) in [
        ("no-padding", blob[..records].to_vec()),
        ("long-padding", [&blob[..], &[0; 256]].concat()),
        ("data-in-padding", [&blob[..255], &[1]].concat()),
    ] {
        let mut statement = Job::score().statement();
        statement.run.as_mut().unwrap().result_root = tagged_hash(Tag::Result, &[&blob]);
        let proof = Proof::new(statement.clone(), Chain::with(&statement).statement_path).unwrap();
        let file = File::of(&proof).with("output", &blob);
        folder.add(name, file.bytes(), &Recipient::of(&proof), "altered");
    }
}

fn syntax(folder: &mut Folder) {
    let proof = prove(&Job::score());
    let text = String::from_utf8(proof.to_bytes()).unwrap();
    for (name, from, to, verdict) in [
        ("escaped-slash", "proof/1", r"proof\/1", "proven"),
        ("later-schema", "proof/1", "proof/2", "unknown_version"),
        ("unknown-member", "{", r#"{"answer": "Yes","#, "malformed"),
        ("prototype-member", "{", r#"{"__proto__": "Yes","#, "malformed"),
        ("repeated-member", "{", r#"{"output": "AAAA","#, "malformed"),
        ("null-member", "{", r#"{"note": null,"#, "malformed"),
        ("nested-member", "{", r#"{"note": [[]],"#, "malformed"),
        ("spare-bits-in-base64", "{", r#"{"note": "AB==","#, "malformed"),
        ("unpadded-base64", "{", r#"{"note": "AA","#, "malformed"),
        ("byte-order-mark", "{", "\u{feff}{", "malformed"),
        ("truncated", "}", "", "malformed"),
        ("leading-zero", "\"6:", "\"06:", "malformed"),
        ("other-size", "\"6:", "\"7:", "altered"),
    ] {
        folder.add(name, text.replace(from, to).into(), &Recipient::of(&proof), verdict);
    }
}

#[test]
fn true_false_and_undecided_proofs_get_their_verdicts() {
    let mut folder = Folder::default();
    for add_cases in [checkpoints, statements, texts, cards, changed_parts, paddings, syntax] {
        add_cases(&mut folder);
    }
    crate::decisions::add_cases(&mut folder);
    for (name, chain) in &folder.chains {
        folder.files.extend(chain.files().map(|(path, bytes)| (format!("{name}/{path}"), bytes)));
    }
    for (name, bytes) in folder.files {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors").join(&name);
        if std::env::var_os("UPDATE_VECTORS").is_some() {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &bytes).unwrap();
        }
        assert!(fs::read(path).ok() == Some(bytes), "{name} differs; see tests/vectors/README.md");
    }
}
