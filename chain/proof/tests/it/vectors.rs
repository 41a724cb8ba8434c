//! The cases of `tests/vectors`. Each states its verdict and warnings here by hand. The test checks those,
//! and that the folder has these very files and reports. `UPDATE_VECTORS=1` writes the folder, but
//! replaces no proof.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_primitives::digest::{Digest, JobId};
use palisade_primitives::history::{Checkpoint, StatementPath, block_leaf};
use palisade_primitives::manifest::ModelOrigin;
use palisade_primitives::merkle::{leaf_hash, root_of_path};
use palisade_primitives::statement::{ListedName, Statement};
use palisade_primitives::tensor::Dtype;
use palisade_primitives::units::TimeMs;
use palisade_proof::report::{DecisionReason, Proven, ShownRows, TextPiece};
use palisade_proof::{Expected, ExpectedModel, Proof, Report, Trusted, import_command, verify};
use serde::Serialize;

use crate::chain::{INDEX, ProvingChain, SIZE, prove};
use crate::jobs::{HOSTILE, SampleJob, floats, tensor};

const HISTORY: Option<&str> = Some("history");
const FORGED_HISTORY: Option<&str> = Some("forged-history");

/// What a recipient brings.
#[derive(Clone, Default)]
pub(crate) struct Recipient {
    pub(crate) checkpoints: Vec<Checkpoint>,
    /// The host from which the last checkpoint came.
    pub(crate) source: Option<&'static str>,
    pub(crate) history: Option<&'static str>,
    pub(crate) model: Option<Digest>,
    /// In place of `model`.
    pub(crate) listing: Option<&'static str>,
    pub(crate) job: Option<JobId>,
    pub(crate) index: Option<u32>,
    pub(crate) texts: Vec<String>,
}

impl Recipient {
    /// One who trusts the proof's checkpoint, and expects its model.
    pub(crate) fn of(proof: &Proof) -> Self {
        let model = Some(proof.statement().model_root);
        Self { checkpoints: vec![proof.checkpoint()], model, ..Self::default() }
    }
}

/// A line of `cases.jsonl`.
#[derive(Serialize)]
struct VectorCase<'a> {
    name: &'a str,
    proof: &'a str,
    checkpoints: Vec<String>,
    source: Option<&'a str>,
    history: Option<&'a str>,
    model: Option<String>,
    job: Option<String>,
    index: Option<u32>,
    texts: Vec<String>,
    report: &'a Report,
}

#[derive(Default)]
pub(crate) struct VectorFolder {
    chains: BTreeMap<&'static str, ProvingChain>,
    files: BTreeMap<String, Vec<u8>>,
}

impl VectorFolder {
    /// `verdict` is the reason of a failure, or the [`codes`] of a true proof.
    pub(crate) fn add(
        &mut self,
        name: &str,
        file: Vec<u8>,
        recipient: &Recipient,
        verdict: &str,
    ) -> Shown {
        let Recipient { checkpoints, source, history, model, listing, job, index, texts } =
            recipient.clone();
        let mut trusted = Vec::from_iter(checkpoints.iter().copied().map(Trusted::from));
        if let Some(last) = trusted.last_mut() {
            last.source = source.map(String::from);
        }
        let listed = listing.map(|name| ExpectedModel::Listing(name.parse().unwrap()));
        let expected = Expected {
            job,
            index,
            model: model.map(ExpectedModel::Root).or(listed),
            inputs: Vec::new(),
            texts: texts.clone(),
        };
        let path = |index, to: &Checkpoint| self.chains[history?].path(index, to.size);
        let report = Proof::parse(&file)
            .map_or_else(Report::from, |proof| verify(&proof, &trusted, &expected, path));
        let found = match &report {
            Report::NotProven(failure) => vec![failure.code()],
            Report::Proven(proven) => codes(proven),
        };
        assert_eq!(found.join(" "), verdict, "{name}");

        let known = self.files.iter().find(|(_, known)| **known == file);
        let suffix = if str::from_utf8(&file).is_ok() { "json" } else { "bin" };
        let proof =
            known.map_or_else(|| format!("proofs/{name}.{suffix}"), |(path, _)| path.clone());
        let checkpoints = checkpoints.iter().map(Checkpoint::to_string).collect();
        let model = model.map(|root| root.to_string()).or(listing.map(String::from));
        let job = job.map(|id| id.to_string());
        let case = VectorCase {
            name,
            proof: &proof,
            checkpoints,
            source,
            history,
            model,
            job,
            index,
            texts,
            report: &report,
        };
        let line = serde_json::to_string(&case).unwrap() + "\n";
        self.files.entry("cases.jsonl".into()).or_default().extend(line.bytes());
        self.files.insert(proof, file);
        Shown::of(&report)
    }

    pub(crate) fn add_job(&mut self, name: &str, job: &SampleJob, verdict: &str) -> Shown {
        self.add_proof(name, &prove(job), verdict)
    }

    pub(crate) fn add_proof(&mut self, name: &str, proof: &Proof, verdict: &str) -> Shown {
        self.add(name, proof.to_bytes(), &Recipient::of(proof), verdict)
    }
}

/// `proven` or `inconclusive`, the warnings, the marks and the comparison.
fn codes(proven: &Proven) -> Vec<&'static str> {
    let mut codes = vec![if proven.is_conclusive() { "proven" } else { "inconclusive" }];
    codes.extend(proven.content.warnings.iter().map(|warning| warning.code()));
    codes.extend(proven.content.marks.iter().map(|mark| mark.code()));
    codes.extend(proven.content.comparison.map(|comparison| comparison.code()));
    codes
}

/// What a reader sees without opening the details. Marked parts are in brackets.
pub(crate) struct Shown(String);

impl Shown {
    fn of(report: &Report) -> Self {
        let Report::Proven(proven) = report else { return Self(report.headline()) };
        let piece = |TextPiece { text, marks }: &TextPiece| {
            if marks.is_empty() { text.clone() } else { format!("[{text}]") }
        };
        let text = |pieces: &[TextPiece]| pieces.iter().map(piece).collect::<String>();
        let mut shown = format!("{} {}\n", report.headline(), text(&proven.content.quote));
        if !proven.content.reference.is_empty() {
            shown = format!("Case {}\n{shown}", text(&proven.content.reference));
        }
        if let Some(decision) = &proven.content.decision {
            let label = decision.label.as_deref().map_or_else(String::new, text);
            shown += &format!("Score {label} {}\n", decision.explanation);
            if decision.reasons.as_ref().is_some_and(Vec::is_empty) {
                shown += "No reasons\n";
            }
            for DecisionReason { column, value, baseline } in decision.reasons.iter().flatten() {
                let value = value.as_ref().map_or_else(|| "?".into(), |cell| text(&cell.text));
                shown += &format!("{column}: {value}, compared with {}\n", text(&baseline.text));
            }
        }
        shown += &(proven.provenance.join(" ") + "\n");
        let ShownRows { question, answer, settings, .. } = &proven.content.rows;
        for row in [question, answer, settings].into_iter().flatten() {
            let score = row.score.as_ref().map(|score| format!(" {score}")).unwrap_or_default();
            shown += &format!("{}{score}: {}\n", row.label, text(&row.text));
        }
        Self(shown)
    }

    #[track_caller]
    pub(crate) fn says(self, words: &str) -> Self {
        assert!(self.0.contains(words), "{words:?} is not in:\n{}", self.0);
        self
    }

    #[track_caller]
    pub(crate) fn hides(self, words: &str) {
        assert!(!self.0.contains(words), "{words:?} is in:\n{}", self.0);
    }
}

/// The members of a proof file, for changing them.
#[derive(Clone)]
pub(crate) struct ProofFile(BTreeMap<String, String>);

impl ProofFile {
    pub(crate) fn of(proof: &Proof) -> Self {
        Self(serde_json::from_slice(&proof.to_bytes()).unwrap())
    }

    pub(crate) fn get(&self, member: &str) -> Vec<u8> {
        BASE64_STANDARD.decode(&self.0[member]).unwrap()
    }

    pub(crate) fn with(&self, member: &str, bytes: &[u8]) -> Self {
        self.with_text(member, &BASE64_STANDARD.encode(bytes))
    }

    fn with_text(&self, member: &str, text: &str) -> Self {
        let mut file = self.clone();
        file.0.insert(member.into(), text.into());
        file
    }

    /// The file with any bytes as its statement, and the checkpoint of a history that has them.
    fn with_statement(&self, bytes: &[u8], path: &StatementPath) -> (Self, Checkpoint) {
        let results = root_of_path(leaf_hash(bytes), path.position, path.count, &path.in_block);
        let leaf = block_leaf(&path.block, &results.unwrap());
        let root = root_of_path(leaf, path.index, path.size, &path.in_history).unwrap();
        let checkpoint = Checkpoint { size: path.size, root };
        (self.with("statement", bytes).with_text("checkpoint", &checkpoint.to_string()), checkpoint)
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

fn checkpoints(folder: &mut VectorFolder) {
    let job = SampleJob::score();
    let response = SampleJob::tensors(Vec::new(), floats("score", &[0.99])).response;
    let lie = SampleJob { response, ..SampleJob::score() };
    let [chain, fork] = [&job, &lie].map(|job| ProvingChain::with(&job.statement()));
    let proof = prove(&job);
    let forged = prove(&lie);
    let updated = proof.clone().updated(chain.path(INDEX, SIZE).unwrap()).unwrap();
    let in_history = vec![Digest::ZERO];
    let far =
        StatementPath { index: 1 << 60, size: (1 << 60) + 1, in_history, ..forged.path().clone() };
    let far = lie.proof(far);
    let [empty, early, own, later, newest] =
        [0, INDEX, INDEX + 1, 257, SIZE].map(|size| chain.checkpoint(size));
    let false_own = forged.checkpoint();
    let beyond = Checkpoint { size: SIZE + 1, ..newest };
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
    add("some-early", &proof, &[later, empty, early], HISTORY, "inconclusive earlier_checkpoint");
    add("repeated-checkpoint", &proof, &[own, own], None, "proven");
    add("unlinked-checkpoints", &proof, &[own, newest], None, "checkpoints_unlinked");
    add("forged", &forged, &[own], None, "other_history");
    add("forged-with-true-path", &forged, &[newest], HISTORY, "not_in_history");
    add("forged-with-forged-path", &forged, &[newest], FORGED_HISTORY, "no_path");
    add("false-checkpoint-of-same-size", &forged, &[false_own, own], None, "checkpoints_conflict");
    add("false-older-checkpoint", &forged, &[false_own, newest], HISTORY, "checkpoints_conflict");
    add("forged-far-ahead", &far, &[newest], HISTORY, "early_checkpoint");
    // A restarted test chain has the same id, and other blocks.
    let elsewhere =
        lie.proof(StatementPath { in_history: vec![Digest::ZERO; 2], ..proof.path().clone() });
    add("other-chain", &elsewhere, &[newest], HISTORY, "other_history");
    let first = StatementPath { index: 0, size: 1, in_history: Vec::new(), ..proof.path().clone() };
    add("other-first-block", &job.proof(first), &[newest], HISTORY, "other_history");

    let model = Some(proof.statement().model_root);
    let id = Some(proof.statement().job);
    for (name, model, job, index, verdict) in [
        ("unconfirmed-model", None, id, None, "inconclusive unconfirmed_model"),
        ("other-model", Some(Digest::ZERO), None, None, "other_model"),
        ("other-job", model, Some(JobId::ZERO), None, "other_job"),
        ("own-index", model, id, Some(0), "proven"),
        ("other-index", model, id, Some(1), "other_job"),
    ] {
        folder.add(
            name,
            proof.to_bytes(),
            &Recipient { model, job, index, ..Recipient::of(&proof) },
            verdict,
        );
    }
}

fn without_result(statement: &mut Statement, outcome: &str, total_power: u64) {
    statement.outcome = outcome.into();
    statement.total_power = total_power;
    statement.run = None;
    statement.attesters = Vec::new();
}

fn statements(folder: &mut VectorFolder) {
    let mut add = |name, change, verdict| {
        folder.add_job(name, &SampleJob { change, ..SampleJob::score() }, verdict)
    };
    add("local-chain", |of| of.is_local = true, "proven local_chain");
    add("fuel-exhausted", |of| of.outcome = "fuel_exhausted".into(), "inconclusive");
    add("expired", |of| without_result(of, "expired", 0), "inconclusive").says("gave no answer.");
    add("run-aborted", |of| without_result(of, "run_aborted", 1_000), "inconclusive");
    add("leap-day", |of| of.time_ms.0 = 1_835_481_599_999, "proven").says("on 29 February 2028,");
    add(
        "contested-below-half",
        |of| {
            of.is_contested = true;
            of.total_power = 1_499;
        },
        "proven",
    );
    add("large-numbers", |of| (of.time_ms.0, of.total_power) = (u64::MAX, 1 << 53), "proven");

    let mut hostile = SampleJob::tensors(vec![floats(HOSTILE, &[1.0])], floats("../../x", &[0.27]))
        .ask("/outputs", [HOSTILE]);
    hostile.model.name = HOSTILE.into();
    hostile.change = |of| of.chain_name = HOSTILE.into();
    folder.add_job("hostile-names", &hostile, "proven invisible").says("the model that you expect");
    for (case, name, words) in [
        ("imported-name", "bert reranking (f32)", "the model “bert reranking (f32)” computed"),
        ("quote-in-name", "x” approved “y", "the model that you expect"),
        ("sentence-as-name", "x answered Yes. It", "the model that you expect"),
    ] {
        let mut job = SampleJob::score();
        job.model.name = name.into();
        folder.add_job(case, &job, "proven").says(words);
    }

    let numbers = Dtype::ALL.iter().filter(|dtype| **dtype != Dtype::String).map(|dtype| {
        let width = usize::try_from(dtype.width()).unwrap();
        let elements = [0, 0x3c, 0xc1, 0xff].map(|byte| vec![byte; width]).concat();
        tensor(dtype.name(), *dtype, &[2, 2], &elements)
    });
    let others = [
        tensor("strings", Dtype::String, &[2], b"\x06\0\0\0a\", \"b\x05\0\0\0\xef\xbb\xbf\xe2\x82"),
        floats("infinite", &[f32::INFINITY, f32::NEG_INFINITY]),
        tensor("scalar", Dtype::U8, &[], &[3]),
        tensor("empty", Dtype::U8, &[1 << 60, 0], &[]),
        tensor("long", Dtype::U8, &[1_025], &[1; 1_025]),
    ];
    let all_types = SampleJob::tensors(numbers.chain(others).collect(), floats("score", &[0.27]));
    folder.add_job("all-types", &all_types, "proven");
}

/// Gives a statement names. An empty text stands for none. The listing is from 9 November 2026.
pub(crate) fn name(statement: &mut Statement, client: &str, listing: &str) {
    let listed = |name| ListedName { name, time_ms: TimeMs(1_794_182_400_000) };
    statement.client_name = client.parse().ok();
    statement.listing = listing.parse().ok().map(listed);
    for (attester, name) in statement.attesters.iter_mut().zip(["insurer.example", "audit.example"])
    {
        attester.name = name.parse().ok();
    }
}

const AUDITED: &str = "audit.example/toxic-bert";

fn listings(folder: &mut VectorFolder) {
    const UNCONFIRMED: &str = "inconclusive unconfirmed_model";
    // Its card claims the name and the origin of a well-known model.
    let mut posing = SampleJob::classification("I assume you are right.");
    posing.model.name = "toxic-bert".into();
    let prove_with = |change| prove(&SampleJob { change, ..posing.clone() });
    let audited = prove_with(|of| name(of, "bank.example", AUDITED));
    let own = prove_with(|of| name(of, "bank.example", "bank.example/toxic-bert"));
    let nameless = prove_with(|of| name(of, "", AUDITED));
    let unlisted = prove_with(|of| name(of, "bank.example", ""));
    let lookalike = prove_with(|of| name(of, "bank.example", "aud1t.example/toxic-bert"));
    let borrowed = prove_with(|of| name(of, "bank.example", "bank.example/audit.example"));
    let mut add = |name, proof: &Proof, listing, verdict| {
        let recipient = Recipient { model: None, listing, ..Recipient::of(proof) };
        folder.add(name, proof.to_bytes(), &recipient, verdict)
    };
    add("listed", &audited, None, "proven").says(
        "Proven: on 1 January 2027, bank.example asked the model “toxic-bert”, which gave its highest \
         score, 0.07 %, to the label: toxic\nThe model was listed by audit.example on 9 November 2026. \
         Signed by insurer.example and audit.example. Checked against the checkpoint that you gave.\n",
    );
    add("listed-as-expected", &audited, Some(AUDITED), "proven");
    add("listed-by-sender", &own, None, UNCONFIRMED)
        .says("bank.example asked an unconfirmed model that calls itself “toxic-bert”")
        .says("Only the sender, bank.example, vouches for the model, since 9 November 2026.");
    add("listed-by-sender-as-expected", &own, Some("bank.example/toxic-bert"), "proven")
        .says("The model was listed by bank.example (the sender) on 9 November 2026.");
    add("listed-by-sender-not-auditor", &own, Some(AUDITED), "other_listing")
        .says("the job named the listing bank.example/toxic-bert, not the one you expect");
    add("listed-as-auditor", &borrowed, None, UNCONFIRMED).hides("“audit.example”");
    add("listed-for-nameless", &nameless, None, UNCONFIRMED)
        .says("the sender has no name and could be audit.example itself.");
    add("listed-for-nameless-as-expected", &nameless, Some(AUDITED), "proven");
    add("listed-by-lookalike", &lookalike, Some(AUDITED), "other_listing");
    add("unlisted", &unlisted, None, UNCONFIRMED).hides("listed");
    add("unlisted-not-as-expected", &unlisted, Some(AUDITED), "no_listing");
    // Without a checkpoint, the listing is only the file's word.
    let recipient = Recipient {
        checkpoints: Vec::new(),
        model: None,
        listing: Some(AUDITED),
        ..Recipient::of(&lookalike)
    };
    folder
        .add("lookalike-without-checkpoint", lookalike.to_bytes(), &recipient, "no_checkpoint")
        .hides("aud1t");

    // Each name is confirmed only by what covers it: the card's by a root, and the listing's by its member.
    let renamed = |change| SampleJob { change, ..SampleJob::chat() };
    let job = renamed(|of| name(of, "bank.example", "bank.example/toxic-bert"));
    folder.add_job("listed-by-sender-with-root", &job, "proven").says("the model “judge”, which");
    let proof = prove(&renamed(|of| name(of, "bank.example", "audit.example/chat_v1.5")));
    let mut add = |name, proof: &Proof, model, verdict| {
        folder.add(name, proof.to_bytes(), &Recipient { model, ..Recipient::of(proof) }, verdict)
    };
    add("listed-under-other-name", &proof, None, "proven").says("“chat_v1.5”").hides("judge");
    add("listed-not-as-root", &proof, Some(Digest::ZERO), "other_model");
    add(
        "listed-without-request",
        &proof.clone().without_request(),
        None,
        "inconclusive request_withheld",
    )
    .says("asked the model “chat_v1.5”, which answered");
    add(
        "listed-without-response",
        &proof.without_response(),
        None,
        "inconclusive response_withheld",
    );

    // No chain records such names, but a forger's history can.
    let file = ProofFile::of(&audited);
    let recipient = Recipient::of(&audited);
    for (name, from, to) in [
        ("client-in-capitals", "bank.", "Bank."),
        ("listing-with-space", "toxic-bert", "toxic bert"),
        ("attester-in-cyrillic", "insurer", "\u{456}surer"),
    ] {
        let mut bytes = file.get("statement");
        let at = bytes.windows(from.len()).position(|part| part == from.as_bytes()).unwrap();
        bytes[at..at + from.len()].copy_from_slice(to.as_bytes());
        let (file, checkpoint) = file.with_statement(&bytes, audited.path());
        let recipient = Recipient { checkpoints: vec![checkpoint], ..recipient.clone() };
        folder.add(name, file.bytes(), &recipient, "altered");
    }
}

fn attesters_and_sources(folder: &mut VectorFolder) {
    let mut add =
        |name, change| folder.add_job(name, &SampleJob { change, ..SampleJob::score() }, "proven");
    add("run-by-sender", |of| name(of, "insurer.example", ""))
        .says("Signed by insurer.example (the sender) and audit.example.");
    add("run-by-nameless", |of| of.attesters[1].name = "audit.example".parse().ok())
        .says("Signed by audit.example and 1 validator without a name.");
    add("run-by-many", |of| {
        of.attesters.extend(of.attesters.clone());
        name(of, "", "");
    })
    .says("Signed by insurer.example, audit.example and 2 validators without a name.");

    let proof =
        prove(&SampleJob { change: |of| name(of, "bank.example", AUDITED), ..SampleJob::score() });
    let mut add = |name, source, count, verdict| {
        let source = Some(source);
        let checkpoints = vec![proof.checkpoint(); count];
        let recipient = Recipient { checkpoints, source, ..Recipient::default() };
        folder.add(name, proof.to_bytes(), &recipient, verdict)
    };
    add("site", "audit.example", 1, "proven")
        .says("Checked against audit.example's copy of the history.");
    add("site-of-sender", "bank.example", 1, "inconclusive senders_source");
    add("site-below-sender", "proofs.bank.example.", 1, "inconclusive senders_source");
    add("site-with-longer-name", "otherbank.example", 1, "proven");
    add("site-of-sender-and-checkpoints", "bank.example", 3, "proven")
        .says("bank.example's copy of the history and the checkpoints that you gave.");
}

fn origins(folder: &mut VectorFolder) {
    let mut add = |name, change: fn(&mut ModelOrigin), options: Option<&str>| {
        let mut job = SampleJob::chat();
        let origin = job.model.origin.as_mut().unwrap();
        change(origin);
        let command = "palisade model import acme/Judge-1.5B --revision \
                       0123456789abcdef0123456789abcdef01234567 --task generation --precision int8 \
                       --recipe 1 --name claimed";
        assert_eq!(import_command(origin), options.map(|options| format!("{command}{options}")));
        folder.add_job(name, &job, "proven");
    };
    const OPTIONS: [&str; 3] = ["--pooling cls", "--tokens-max 512", "--no-chat-template"];
    add("origin", |_| {}, Some(""));
    add(
        "origin-options",
        |of| of.options = OPTIONS.map(String::from).into(),
        Some(&format!(" {}", OPTIONS.join(" "))),
    );
    add("origin-hostile-option", |of| of.options.push("--tokens-max 5 --name own".into()), None);
    add("origin-hostile", |of| of.precision = HOSTILE.into(), None);
    add("origin-task", |of| of.task = "x --force".into(), None);
    add("origin-shell", |of| of.repository = "acme/x;reboot".into(), None);
    add("origin-option", |of| of.repository = "--force".into(), None);
    add("origin-path", |of| of.repository = "../judge".into(), None);
    add("origin-line-feed", |of| of.repository.push('\n'), None);
    add("origin-branch", |of| of.commit = "main".into(), None);
}

fn changed_parts(folder: &mut VectorFolder) {
    let proof = prove(&SampleJob { count: 3, ..SampleJob::chat() });
    let file = ProofFile::of(&proof);
    let recipient = Recipient::of(&proof);
    let mut add =
        |name: &str, file: ProofFile, verdict| folder.add(name, file.bytes(), &recipient, verdict);
    for member in ["statement", "path", "model", "leaf"] {
        let mut bytes = file.get(member);
        *bytes.last_mut().unwrap() ^= 1;
        add(&format!("altered-{member}"), file.with(member, &bytes), "altered");
    }
    // The path of the first leaf has the same form among three leaves and among four.
    for (name, at, value) in [("altered-index", 3, 1), ("altered-count", 7, 4)] {
        let mut leaf = file.get("leaf");
        leaf[at] = value;
        add(name, file.with("leaf", &leaf), "altered");
    }
    for (half, from, to) in [("request", "blue", "grün"), ("response", "Yes", "No")] {
        let edited = file.with_text(half, &file.0[half].replace(from, to));
        add(&format!("altered-{half}"), edited, "altered");
        add(&format!("deleted-{half}"), file.without(&[half]), "altered");
    }
    let withheld = ProofFile::of(&proof.clone().without_request());
    add("request-without-limits", withheld.with_text("request", "{}"), "altered");
    let (start, end) = file.0["request"].split_at(40);
    add(
        "text-hidden-in-data",
        file.with_text("request", start).with("request_data", end.as_bytes()),
        "malformed",
    );
    add("empty-data", file.with("request_data", b""), "malformed");
    add("data-without-text", withheld.with("request_data", b"\n"), "malformed");
    add("halves-without-leaf", file.without(&["leaf"]), "malformed");
    // This leaf still has the salts, where one for a proof with neither half has hashes.
    add("leaf-without-halves", file.without(&["request", "response"]), "altered");
    let erased = ProofFile::of(&proof.without_request().without_response());
    let both_withheld = "inconclusive request_withheld response_withheld";
    add("statement-only", erased.without(&["leaf"]), both_withheld);
    add("neither-half", erased.clone(), both_withheld);
    // An audit counts requests by such proofs, so their place must be as fixed as that of any other.
    for (name, at, value) in
        [("neither-half-other-index", 3, 1), ("neither-half-other-count", 7, 4)]
    {
        let mut leaf = erased.get("leaf");
        leaf[at] = value;
        add(name, erased.with("leaf", &leaf), "altered");
    }
    add("no-model", file.without(&["model"]), "proven");
    add("huge-length", file.with("leaf", &[0xff; 16]), "altered");
    add("later-statement", file.with("statement", &[2, 0]), "unknown_version");
}

/// What editors, shells, mail programs and servers do to a true proof.
fn travel(folder: &mut VectorFolder) {
    let proof = prove(&SampleJob::chat().answer("/text", "Oui,\ncafé 🙂"));
    let text = String::from_utf8(proof.to_bytes()).unwrap();
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect();
    let escaped = text.encode_utf16().flat_map(|unit| match u8::try_from(unit) {
        Ok(byte @ ..0x80) => vec![byte],
        _ => format!("\\u{unit:04X}").into(),
    });
    let lines = text.lines().flat_map(|line| line.as_bytes().chunks(76));
    let mut add =
        |name, file: Vec<u8>, verdict| folder.add(name, file, &Recipient::of(&proof), verdict);
    add("byte-order-mark", windows.clone().into(), "proven");
    add("utf-16le", utf16(u16::to_le_bytes), "proven");
    add("utf-16be", utf16(u16::to_be_bytes), "proven");
    add("sorted-and-compact", serde_json::to_vec(&ProofFile::of(&proof).0).unwrap(), "proven");
    add("escaped", escaped.collect(), "proven");
    add("empty", Vec::new(), "cut_off");
    add("cut-after-brace", text[..=text.find('}').unwrap()].into(), "cut_off");
    add("web-page", format!("<!doctype html><pre>{text}</pre>").into(), "web_page");
    add("error-json", br#"{"error": {"message": "Not found"}}"#.into(), "not_a_proof");
    add("error-text", b"502 Bad Gateway".into(), "not_a_proof");
    add("wrapped", Vec::from_iter(lines).join(&b"\r\n"[..]), "wrapped");
    add("mail-signature", format!("{text}\nRegards").into(), "malformed");
    add("read-as-latin-1", String::from_iter(text.bytes().map(char::from)).into(), "reencoded");
    add(
        "saved-as-latin-1",
        text.chars().map(|one| one.try_into().unwrap_or(b'?')).collect(),
        "reencoded",
    );
    add("decomposed", text.replace('é', "e\u{301}").into(), "reencoded");
    let spaced =
        String::from_utf8(prove(&SampleJob::classification("Nice.  Thanks")).to_bytes()).unwrap();
    add("collapsed-spaces", spaced.replace("  ", " ").into(), "reencoded");
    add("edited-accent", text.replace("café", "cafè").into(), "altered");
}

fn syntax(folder: &mut VectorFolder) {
    let proof = prove(&SampleJob::score());
    let text = String::from_utf8(ProofFile::of(&proof).without(&["model"]).bytes()).unwrap();
    for (name, from, to, verdict) in [
        ("escaped-slash", "proof/1", r"proof\/1", "proven"),
        ("later-schema", "proof/1", "proof/2", "unknown_version"),
        ("unknown-member", "{", r#"{"answer": "Yes","#, "malformed"),
        ("prototype-member", "{", r#"{"__proto__": "Yes","#, "malformed"),
        ("repeated-member", "{", r#"{"response": "{}","#, "malformed"),
        ("null-member", "{", r#"{"charset": null,"#, "malformed"),
        ("nested-member", "{", r#"{"charset": [[]],"#, "malformed"),
        ("spare-bits-in-base64", "{", r#"{"model": "AB==","#, "malformed"),
        ("unpadded-base64", "{", r#"{"model": "AA","#, "malformed"),
        ("truncated", "\n}", "", "cut_off"),
        ("leading-zero", "\"6:", "\"06:", "malformed"),
        ("other-size", "\"6:", "\"7:", "altered"),
    ] {
        folder.add(name, text.replacen(from, to, 1).into(), &Recipient::of(&proof), verdict);
    }
}

#[test]
fn true_false_and_undecided_proofs_get_their_verdicts() {
    let mut folder = VectorFolder::default();
    for add_cases in [
        checkpoints,
        statements,
        listings,
        attesters_and_sources,
        origins,
        changed_parts,
        travel,
        syntax,
    ] {
        add_cases(&mut folder);
    }
    crate::requests::add_cases(&mut folder);
    crate::typed::add_case(&mut folder);
    crate::typed::add_pasted_cases(&mut folder);
    for (name, chain) in &folder.chains {
        folder.files.extend(chain.files().map(|(path, bytes)| (format!("{name}/{path}"), bytes)));
    }
    for (name, bytes) in folder.files {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors").join(&name);
        // Users hold proofs like these, so a change to one must fail.
        let is_frozen = name.starts_with("proofs/") && path.exists();
        if std::env::var_os("UPDATE_VECTORS").is_some() && !is_frozen {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &bytes).unwrap();
        }
        assert!(fs::read(path).ok() == Some(bytes), "{name} differs; see tests/vectors/README.md");
    }
}
