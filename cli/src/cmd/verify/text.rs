//! The verdict as text for people. It begins and ends with the verifier's own words.

use palisade_api::amount::format_pal;
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::statement::OUTCOME_OK;
use palisade_sdk::CheckpointSource;
use palisade_sdk::proof::report::{
    Caveat, ClaimedOrigin, Content, Integer, Job, Model, NoteEntry, Proven, ShownTensor,
};
use palisade_sdk::proof::{Failure, Note, Report};

use super::Findings;
use super::page::Page;
use super::rerun::{REPRODUCED, Rerun};
use super::words;

pub(super) const LEGEND: &str =
    "Text after | is quoted from the file, and # marks a control token.";

pub(super) fn describe(
    mut page: Page,
    findings: &Findings,
    sources: &[CheckpointSource],
) -> String {
    match (&findings.report, &findings.rerun) {
        (_, Some(Rerun::NotReproduced(cause))) => page.line(&cause.headline()),
        (report, Some(Rerun::Reproduced(Some(reproduced)))) => {
            page.line(REPRODUCED);
            for warning in
                reproduced.caveats.iter().filter_map(|one| one.warning(&reproduced.content))
            {
                page.line(&warning);
            }
            page.line("This does not show that any chain ran the job, or when, or for whom.");
            content(&mut page, &reproduced.content, None);
            caveats(&mut page, &reproduced.caveats);
            page.heading(&report.headline());
        }
        (report @ Report::Proven(proven), rerun) => {
            page.line(&report.headline());
            if rerun.is_some() {
                page.line(REPRODUCED);
            }
            content(&mut page, &proven.content, proven.note.as_deref());
            job(&mut page, &proven.job);
            chain(&mut page, proven, sources);
            caveats(&mut page, &proven.caveats);
        }
        (report @ Report::NotProven(_), _) => page.line(&report.headline()),
    }
    if let Some(problem) = findings.problem() {
        page.line(&format!("next: {}", problem.hint));
    }
    page.finish()
}

/// What to do about a file that is not proven. `FILE` stands for its name, which the sender chose.
pub(super) fn next_step(failure: Failure) -> String {
    match failure {
        Failure::NoCheckpoint { size } | Failure::EarlyCheckpoint { size } => {
            return format!(
                "palisade verify FILE --checkpoint URL, with the address of a node that you trust. \
                 Offline: --checkpoint {size}:ROOT, which your source gets from palisade chain \
                 checkpoint --size {size}"
            );
        }
        Failure::NoPath { .. } => {
            "Add any node, mirror or folder of tiles: palisade verify FILE --checkpoint SIZE:ROOT \
             --history URL|DIR. Or give the sender your checkpoint for palisade proof update."
        }
        Failure::CheckpointsUnlinked => {
            "Add any node, mirror or folder of tiles: palisade verify FILE --history URL|DIR, with the \
             same checkpoints."
        }
        Failure::CheckpointsConflict => {
            "Check that your sources follow the same chain, or derive your own checkpoint: palisade \
             chain checkpoint"
        }
        Failure::UnknownVersion => "Install a newer release, and repeat palisade verify FILE.",
        Failure::InputWithheld => "To check the rest, run palisade verify FILE without --input.",
        Failure::Malformed | Failure::Altered(_) => {
            "Do not rely on this file. Ask the sender for the original, and run palisade verify on that."
        }
        Failure::NotInHistory => {
            "Do not rely on this file. If your checkpoint is of the wrong chain, repeat palisade verify \
             FILE with the right one, but never with one from the sender."
        }
        Failure::OtherJob => "Do not rely on this file. palisade proof fetch JOB gets your job's proof.",
        Failure::OtherModel => {
            "Do not rely on this file. A root also covers the model's name; --model FILE.onnx accepts any \
             name. For a text model, --model needs the name of your import: palisade model names"
        }
        Failure::OtherInput => {
            "Do not rely on this file for your input. Name, type, shape and values must all be equal; \
             palisade verify FILE without --input shows those of a true proof."
        }
    }
    .to_owned()
}

/// The decision comes first, then what it was about, then the details.
fn content(page: &mut Page, content: &Content, entries: Option<&[NoteEntry]>) {
    let text = content.text.as_ref();
    page.line(if text.is_some() { LEGEND } else { "Text after | is quoted from the file." });
    if let Some(text) = text {
        words::outcome(page, text);
    }
    input(page, content);
    if !text.is_some_and(words::has_outcome) {
        tensors(page, "Output", content.outputs.as_deref());
    }
    if let Some(entries) = entries {
        note(page, entries);
    }
    if let Some(text) = text {
        words::details(page, &text.answer);
    }
    model(page, &content.model);
}

fn input(page: &mut Page, Content { text, inputs, .. }: &Content) {
    let Some((text, rows)) = text.as_ref().and_then(|text| Some((text, text.read.as_ref()?)))
    else {
        return tensors(page, "Input", inputs.as_deref());
    };
    // A ranking has shown every token already.
    if text.decision.ranking.is_none() {
        for (index, row) in rows.iter().enumerate() {
            words::pieces(page, &numbered("The model read", index, rows.len()), row);
        }
    }
    for input in inputs.iter().flatten().filter(|input| input.compared) {
        page.heading("This input tensor is equal to your --input");
        page.quoted_field("name", &input.name);
    }
}

fn tensors(page: &mut Page, kind: &str, tensors: Option<&[ShownTensor]>) {
    let Some(tensors) = tensors.filter(|tensors| !tensors.is_empty()) else {
        page.heading(kind);
        return page.line(if tensors.is_some() { "  none" } else { "  not in the file" });
    };
    for (index, tensor) in tensors.iter().enumerate() {
        page.heading(&numbered(kind, index, tensors.len()));
        page.quoted_field("name", &tensor.name);
        page.field("type", format!("{} [{}]", tensor.dtype, joined(&tensor.shape, ", ")));
        page.quoted_field("values", &joined(&tensor.values, " "));
        let (shown, count) = (tensor.values.len() as u64, tensor.count);
        if shown < count {
            page.field("cut", format!("after {shown} of {count} values; --extract DIR writes all"));
        }
        if tensor.compared {
            page.field("compared", "equal to your --input, bit for bit");
        }
    }
}

fn model(page: &mut Page, model: &Model) {
    page.heading(match model.confirmed {
        true => "Model, confirmed by your --model",
        false => "Model, not confirmed: add --model NAME|FILE|ROOT",
    });
    page.field("root", &model.root);
    if let Some(name) = &model.name {
        page.quoted_field("name", name);
        if !model.name_confirmed {
            page.field("", "(only the word of whoever published it)");
        }
    }
    if let Some(claimed) = &model.claimed_origin {
        origin(page, claimed);
    }
}

fn origin(page: &mut Page, origin: &ClaimedOrigin) {
    page.heading("Origin of the model, as its author claims");
    page.field("precision", origin.precision);
    match origin.repository.as_ref().zip(origin.command.as_ref()) {
        Some((repository, command)) => {
            page.quoted_field("repository", repository);
            page.field("to check", "this command must print the model's root:");
            // Without a gutter, so that it can be copied. The sender chooses only one plain word of it.
            page.line(&format!("    {}", command.replace(" --", " \\\n      --")));
        }
        None => page.field("source", "not public; --output json lists the hashes of its files"),
    }
}

fn note(page: &mut Page, entries: &[NoteEntry]) {
    page.heading("The client's note, which the model did not read");
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|one| {
        (!one.name.starts_with(Note::METADATA_PREFIX), one.name != Note::CONSTRAINT)
    });
    for entry in entries {
        page.quoted_field("name", &entry.name);
        page.quoted_field("value", &entry.value);
    }
}

fn job(page: &mut Page, job: &Job) {
    page.heading("Job");
    page.field("id", &job.id);
    let time = rfc3339(unsigned(job.time_ms) / 1_000).replace('T', " ").replace('Z', " UTC");
    page.field("time", format!("{time}, in block {}", job.height));
    page.field("client", &job.client);
    page.field("cost", format!("at most {}", format_pal(unsigned(job.cost_max_upal))));
    if job.outcome != OUTCOME_OK {
        page.quoted_field("outcome", &job.outcome);
    }
    for name in &job.requested_outputs {
        page.quoted_field("requested", name);
    }
    page.field(
        "engine",
        format!("{}, with the conformance digest {}", job.engine, job.conformance),
    );
    if let Some(fuel) = job.fuel {
        page.field("fuel used", fuel);
    }
    let (fuel, output, memory) = (job.fuel_limit, job.output_bytes_limit, job.memory_bytes_limit);
    page.field(
        "limits",
        format!("{fuel} fuel, {output} bytes of output, {memory} bytes of memory"),
    );
    if !job.attesters.is_empty() {
        let power: i128 = job.attesters.iter().map(|attester| attester.power.0).sum();
        let tenths = power * 1_000 / job.total_power.0.max(1);
        page.field(
            "attested",
            format!("with {}.{} % of the voting power, by", tenths / 10, tenths % 10),
        );
    }
    for attester in &job.attesters {
        page.field("", &attester.validator);
    }
    if job.contested {
        page.field("contested", "validators attested different results");
    }
}

fn chain(page: &mut Page, proven: &Proven, sources: &[CheckpointSource]) {
    page.heading("Chain");
    page.field("id", &proven.chain.id);
    page.quoted_field("name", &proven.chain.name);
    page.field("", "(only the word of its founders)");
    page.field("checkpoint", &proven.checkpoint);
    if sources.len() > 1 {
        page.field("", format!("the newest of {}, which are consistent", sources.len()));
    }
    for source in sources {
        match source.literal() {
            Some(given) => {
                page.field("from", format!("your command line, with size {}", given.size))
            }
            None => page.field("from", palisade_api::printable(&source.to_string())),
        }
    }
    page.field("", "(a checkpoint from the sender would prove nothing)");
}

fn caveats(page: &mut Page, caveats: &[Caveat]) {
    if !caveats.is_empty() {
        page.heading("Before you rely on this");
    }
    for caveat in caveats {
        page.paragraph("  - ", caveat.text());
    }
}

pub(super) fn numbered(heading: &str, index: usize, count: usize) -> String {
    if count == 1 { heading.to_owned() } else { format!("{heading} ({} of {count})", index + 1) }
}

pub(super) fn joined(items: &[impl ToString], separator: &str) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

/// The numbers of a statement all have 64 bits.
fn unsigned(number: Integer) -> u64 {
    u64::try_from(number.0).unwrap_or(u64::MAX)
}
