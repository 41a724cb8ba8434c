//! Decisions in words, and the ways in which a client could force one.

use palisade_primitives::tensor::Dtype;
use palisade_proof::report::{End, Overridden, Piece, Text};
use palisade_proof::{Expected, Proof, Report, Task};

use crate::chain::prove;
use crate::hostile::proven;
use crate::jobs::{END, HOSTILE, Job, ODD_TOKENS, floats, ids, integers, table, tensor};
use crate::vectors::{File, Folder};

const SCHEMA: (&str, &str) = ("constraint", r#"{"choices":["Yes","No"]}"#);

fn automaton(job: Job, tokens: usize, states: usize) -> Job {
    job.input(tensor("token_classes", Dtype::U16, &[tokens], &vec![0; 2 * tokens])).input(tensor(
        "transitions",
        Dtype::I16,
        &[states, 1],
        &vec![0; 2 * states],
    ))
}

fn constrained() -> Job {
    automaton(Job::chat(), 24, 1)
}

fn yes_for_no(job: Job) -> Job {
    job.forced(&ids("Yes/$"), &ids("No/$"))
}

/// Scores the end of "Is the sky blue", and writes nothing.
fn scored() -> Job {
    let job = Job::chat().prompt(&ids("Is/ the/ sky/ blue")).input(floats("random", &[]));
    job.input(tensor("scoring", Dtype::U8, &[2, 0], &[]))
        .forced(&ids(" sky/ blue"), &ids(" sky/?"))
        .output(integers("tokens", &[0], &[]))
}

fn classifier(labels: &[&str]) -> Job {
    let rows = ["^/approved/$", "^/Is/$/Yes/$"];
    Job::decision(Task::Classification, labels, &rows, &[0.25, 0.75, 0.5, 0.5])
}

fn reranker(last_row: &str) -> Job {
    let rows = ["^/Is/$/No/$", "^/Is/$/Yes/$", last_row];
    Job::decision(Task::Reranking, &["LABEL_0"], &rows, &[-4.5, 8.25, -4.5])
}

fn tagger() -> Job {
    let (outside, begin, inside) = ([0.8, 0.1, 0.1], [0.0, 0.75, 0.25], [0.25, 0.25, 0.5]);
    let scores = [
        [begin, outside, begin, inside, begin, inside],
        [begin, outside, begin, begin, begin, begin],
    ];
    let (labels, rows) = (["O", "B-LOC", "I-LOC"], ["^/Is/ the/ sky/ blue/$", "^/No/$"]);
    Job::decision(Task::TokenClassification, &labels, &rows, scores.as_flattened().as_flattened())
}

fn requesting(mut job: Job, outputs: &[&str]) -> Job {
    job.outputs.retain(|output| outputs.contains(&output.name.as_str()));
    job
}

/// Jobs that force or distort a generated answer, with their caveats.
fn forced_answers() -> Vec<(&'static str, Job, &'static str)> {
    let chat = Job::chat;
    let [.., hostile, _] = ODD_TOKENS;
    let with = |tensor| yes_for_no(chat().input(tensor));
    let seeded = || with(floats("temperature", &[1.0])).input(integers("top_k", &[1], &[40]));
    let forced = |written, preferred| constrained().forced(&ids(written), &ids(preferred));
    let overridden = "constrained constraint_unchecked overridden split_unchecked";
    let odd_automaton = "not_text constrained constraint_unchecked";
    let no_confidence = "sampled confidence_withheld split_unchecked";
    vec![
        ("forced-by-seed", seeded(), "sampled overridden split_unchecked"),
        ("forced-by-constraint", yes_for_no(constrained()), overridden),
        ("forced-end", forced("approved/$", "approved/ unless"), overridden),
        ("forced-among-punctuation", forced("<|/?/Yes/|>/$", "Is/Is/No/Is/$"), overridden),
        (
            "forced-tie",
            yes_for_no(constrained()).output(floats("logprobs", &[-0.125; 2])),
            "constrained constraint_unchecked split_unchecked",
        ),
        (
            "forced-impossible-token",
            yes_for_no(constrained()).output(floats("logprobs", &[f32::NEG_INFINITY, -0.125])),
            overridden,
        ),
        ("odd-alternatives", constrained().forced(&ids("Yes/$"), &[hostile, 1_000]), overridden),
        (
            "schema-without-constraint",
            chat().note(&[SCHEMA]),
            "constraint_mismatch split_unchecked note",
        ),
        ("automaton-without-states", automaton(chat(), 24, 0), odd_automaton),
        ("automaton-without-tokens", automaton(chat(), 0, 1), odd_automaton),
        (
            "dead-end",
            constrained().answer(&[ids("Yes")[0], -1]),
            "not_text constrained constraint_unchecked cut_off",
        ),
        ("only-tokens", requesting(seeded(), &["tokens"]), no_confidence),
        (
            "no-top-tokens",
            requesting(seeded(), &["tokens", "logprobs", "top_logprobs"]),
            "sampled overridden confidence_withheld split_unchecked",
        ),
        (
            "no-top-logprobs",
            requesting(seeded(), &["tokens", "logprobs", "top_tokens"]),
            no_confidence,
        ),
        ("random-out-of-range", with(floats("random", &[1.0, 0.0])), "not_text sampled overridden"),
        (
            "temperature-nan",
            with(floats("temperature", &[f32::NAN])),
            "not_text sampled overridden",
        ),
        ("negative-top-k", with(integers("top_k", &[1], &[-1])), "not_text overridden"),
        ("logprob-nan", chat().output(floats("logprobs", &[f32::NAN; 2])), "not_text"),
        (
            "prefilled",
            chat().prompt(&ids("^/Is/$/^/assistant/\n/Yes")),
            "prefilled split_unchecked",
        ),
        (
            "prefilled-before-control",
            chat().prompt(&ids("^/Is/$/^/assistant/\n/Yes/^")),
            "prefilled split_unchecked",
        ),
        (
            "empty-answer",
            chat().input(floats("random", &[])).answer(&[]),
            "cut_off split_unchecked",
        ),
        ("scored", scored(), "scored split_unchecked"),
        (
            "scored-and-continued",
            scored()
                .input(floats("random", &[0.0]))
                .forced(&ids(" sky/ blue/?"), &ids("No/No/?"))
                .output(integers("tokens", &[1], &ids("?"))),
            "scored prefilled cut_off split_unchecked",
        ),
    ]
}

/// The same for models that classify or rank.
fn forced_decisions() -> Vec<(&'static str, Job, &'static str)> {
    let filter = || classifier(&["fine", "spam"]);
    let with =
        |name, rows: [[i64; 5]; 2]| filter().input(integers(name, &[2, 5], rows.as_flattened()));
    let unusual = "unusual_input split_unchecked";
    vec![
        ("classifier-masked", with("attention_mask", [[1, 0, 1, 0, 0], [1; 5]]), "not_text"),
        ("moved-token-types", with("token_type_ids", [[0; 5], [0, 0, 1, 1, 1]]), "not_text"),
        ("unmarked-pair", with("token_type_ids", [[0; 5]; 2]), unusual),
        (
            "unframed-text",
            Job::decision(Task::Classification, &["spam"], &["Is/ the"], &[0.5]),
            unusual,
        ),
        ("only-logits", requesting(filter(), &["logits"]), "not_text"),
        ("score-nan", filter().output(table("scores", &[2, 2], &[f32::NAN; 4])), "not_text"),
        ("score-without-label", filter().output(table("scores", &[2, 3], &[0.5; 6])), "not_text"),
        ("text-without-score", filter().output(table("scores", &[1, 2], &[0.5; 2])), "not_text"),
        ("different-queries", reranker("^/No/$/Yes/$"), "different_queries split_unchecked"),
        ("query-without-document", reranker("^/Is/$"), unusual),
        (
            "shortened-part",
            filter().note(&[("truncated", "inputs[0]: 9 tokens cut to 3"), ("part", "job 1 of 2")]),
            "split_unchecked truncated part note",
        ),
    ]
}

pub(crate) fn add_cases(folder: &mut Folder) {
    for (name, job, caveats) in [forced_answers(), forced_decisions()].concat() {
        folder.add_job(name, &job, &format!("proven {caveats}"));
    }
    let redacted = |proof: &Proof| proof.clone().without_input().to_bytes();
    let alternatives = Job::chat()
        .input(tensor("scoring", Dtype::U8, &[0, 2], &[]))
        .output(integers("top_tokens", &[2, 2], &ids("Yes/No/$/ unless")))
        .output(table("top_logprobs", &[2, 2], &[-0.125, -2.5, -0.125, -3.0]));
    for (name, job) in [
        ("logprobs", alternatives),
        ("classifier", classifier(&["fine", "spam"])),
        ("hostile-labels", classifier(&["", HOSTILE])),
        ("reranker", reranker("^/Is/$/ the/ sky/$")),
        ("entities", tagger()),
    ] {
        folder.add_job(name, &job, "proven split_unchecked");
        folder.add_sent(&format!("{name}-without-input"), &job, redacted, "proven input_withheld");
    }
    folder.add_sent("scored-without-input", &scored(), redacted, "proven input_withheld scored");

    let job = yes_for_no(constrained()).note(&[SCHEMA, ("metadata.case", "2027-114")]);
    let signs = "constrained constraint_unchecked overridden";
    folder.add_job(
        "forced-with-innocent-schema",
        &job,
        &format!("proven {signs} split_unchecked note"),
    );
    folder.add_sent("forced-without-input", &job, redacted, "proven input_withheld overridden");
    let (file, fewer) = (File::of(&prove(&job)), File::of(&prove(&Job::chat())).get("vocabulary"));
    for (name, file) in [
        ("forced-without-vocabulary", file.without(&["vocabulary"])),
        ("forced-without-model", file.without(&["model", "vocabulary"])),
        ("forced-without-alternatives", file.with("vocabulary", &fewer)),
    ] {
        folder.add_sent(name, &job, |_| file.bytes(), &format!("proven not_text {signs} note"));
    }
}

fn headline(file: &File) -> String {
    let proof = Proof::parse(&file.bytes()).unwrap();
    let report =
        palisade_proof::verify(&proof, &[proof.checkpoint()], &Expected::default(), |_, _| None);
    assert!(matches!(report, Report::Proven(_)));
    report.headline()
}

fn text(job: &Job) -> Text {
    proven(job, &Expected::default()).content.text.unwrap()
}

fn word(text: &str) -> Piece {
    Piece::Text(text.into())
}

#[test]
fn no_forced_answer_gets_the_headline_of_an_honest_one_whatever_is_withheld() {
    let honest = headline(&File::of(&prove(&Job::chat())));
    assert_eq!(honest, "Proven: an unconfirmed model gave this answer to this input.");
    for (name, job, caveats) in [forced_answers(), forced_decisions()].concat() {
        let file = File::of(&prove(&job));
        for input in [&[][..], &["input", "input_manifest", "note"]] {
            for model in [&[][..], &["vocabulary"], &["model", "vocabulary"]] {
                let headline = headline(&file.without(input).without(model));
                assert_ne!(headline, honest, "{name}");
                assert_eq!(
                    headline.contains("overridden"),
                    caveats.contains("overridden"),
                    "{name}"
                );
            }
        }
    }
}

#[test]
fn a_forced_token_is_reported_however_late_it_comes() {
    let [written, preferred] =
        ["Yes/$", "No/ unless"].map(|end| [ids("?").repeat(5_000), ids(end)].concat());
    let content = proven(&constrained().forced(&written, &preferred), &Expected::default()).content;
    assert_eq!(content.overridden, Some(Overridden { count: 2, total: 5_002 }));
    let answer = content.text.unwrap().answer;
    assert_eq!(answer.end, Some(End::Overridden));
    let first = answer.tokens.unwrap().into_iter().find(|token| token.overridden).unwrap();
    assert_eq!([&first.actual.token, &first.alternatives[0].token], [&word("Yes"), &word("No")]);
}

#[test]
fn scores_are_shown_with_their_own_labels_words_and_documents() {
    let labels = text(&classifier(&["fine", "spam"])).decision.labels.unwrap().concat();
    let labels: Vec<_> = labels.iter().map(|one| (one.label.as_str(), one.score)).collect();
    assert_eq!(labels, [("spam", 0.75), ("fine", 0.25), ("fine", 0.5), ("spam", 0.5)]);

    let entities = text(&tagger()).decision.entities.unwrap().concat();
    let entities: Vec<_> =
        entities.iter().map(|one| (one.text.clone(), one.label.as_str(), one.score)).collect();
    assert_eq!(
        entities,
        [(vec![word(" the sky")], "LOC", 0.625), (vec![word(" blue")], "LOC", 0.75)]
    );

    let decision = text(&reranker("^/Is/$/ the/ sky/$")).decision;
    assert_eq!(decision.query.unwrap()[1], word("Is"));
    let ranking = decision.ranking.unwrap().into_iter();
    let ranking: Vec<_> = ranking.map(|one| (one.rank, one.document.unwrap().remove(0))).collect();
    assert_eq!(ranking, [(1, word("Yes")), (2, word("No")), (2, word(" the sky"))]);
}

#[test]
fn a_withheld_prompt_is_not_spelled_by_its_alternatives() {
    let other = scored().output(integers("top_tokens", &[2, 1], &[END; 2]));
    let [one, other] = [scored(), other].map(|job| prove(&job).without_input());
    assert_eq!(File::of(&one).get("vocabulary"), File::of(&other).get("vocabulary"));
    assert!(one.output_reveals_input() && !prove(&Job::chat()).output_reveals_input());
}
