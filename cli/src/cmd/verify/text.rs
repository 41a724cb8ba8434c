//! The verdict as text for people. It begins and ends with the verifier's own words.

use palisade_api::amount::format_pal;
use palisade_node::timestamp::rfc3339;
use palisade_protocol::statement::OUTCOME_OK;
use palisade_sdk::CheckpointSource;
use palisade_sdk::proof::report::{
    Caveat, ClaimedOrigin, Content, End, Integer, Job, Model, NoteEntry, Piece, Proven, Settings,
    ShownTensor,
};
use palisade_sdk::proof::{Failure, Report};

use super::Findings;
use super::page::Page;
use super::rerun::{REPRODUCED, Rerun};

pub(super) fn describe(
    mut page: Page,
    findings: &Findings,
    sources: &[CheckpointSource],
) -> String {
    match (&findings.report, &findings.rerun) {
        (_, Some(Rerun::NotReproduced(cause))) => page.line(&cause.headline()),
        (report, Some(Rerun::Reproduced(Some(reproduced)))) => {
            page.line(REPRODUCED);
            page.line("This does not show that any chain ran the job, or when, or for whom.");
            content(&mut page, &reproduced.content);
            caveats(&mut page, &reproduced.caveats);
            page.heading(&report.headline());
        }
        (report @ Report::Proven(proven), rerun) => {
            page.line(&report.headline());
            if rerun.is_some() {
                page.line(REPRODUCED);
            }
            content(&mut page, &proven.content);
            if let Some(entries) = &proven.note {
                note(&mut page, entries);
            }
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

fn content(page: &mut Page, content: &Content) {
    let text = content.text.as_ref();
    page.line(match text {
        Some(_) => "Text after | is quoted from the file, and # marks a control token.",
        None => "Text after | is quoted from the file.",
    });
    match text.and_then(|text| text.read.as_deref()) {
        Some(rows) => read(page, rows, content.inputs.as_deref().unwrap_or_default()),
        None => tensors(page, "Input", content.inputs.as_deref()),
    }
    match text.and_then(|text| text.written.as_deref()) {
        Some(written) => pieces(page, "The model wrote", written),
        None => tensors(page, "Output", content.outputs.as_deref()),
    }
    if let Some(text) = text.filter(|text| text.end.is_some() || text.settings.is_some()) {
        generation(page, text.end, text.settings.as_ref());
    }
    model(page, &content.model);
}

fn read(page: &mut Page, rows: &[Vec<Piece>], inputs: &[ShownTensor]) {
    for (index, row) in rows.iter().enumerate() {
        pieces(page, &numbered("The model read", index, rows.len()), row);
    }
    for input in inputs.iter().filter(|input| input.compared) {
        page.heading("This input tensor is equal to your --input");
        page.quoted_field("name", &input.name);
    }
}

fn pieces(page: &mut Page, heading: &str, pieces: &[Piece]) {
    page.heading(heading);
    for piece in pieces {
        match piece {
            Piece::Text(text) => page.quote(text),
            Piece::Control(token) => page.control_token(token),
        }
    }
    if pieces.is_empty() {
        page.line("  no tokens");
    }
}

fn generation(page: &mut Page, end: Option<End>, settings: Option<&Settings>) {
    page.heading("Generation");
    if let Some(end) = end {
        let reason = match end {
            End::EndToken => "by the model, with its end token",
            End::StopToken => "at a stop token that the client chose",
            End::MaxTokens => "at the client's limit of tokens",
            End::Unknown => "without an end token; the file does not show why",
        };
        page.field("ended", reason);
    }
    let Some(Settings { max_tokens, temperature, top_p, sampled, stop_tokens }) = settings else {
        return page.field("settings", "withheld with the input");
    };
    page.field("max tokens", max_tokens);
    page.field("temperature", format!("{temperature:?}"));
    page.field("top_p", format!("{top_p:?}"));
    page.field("sampled", if *sampled { "yes, with the client's random numbers" } else { "no" });
    page.field("stop tokens", format!("[{}]", joined(stop_tokens, ", ")));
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
    page.field("payer", &job.payer);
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

fn numbered(heading: &str, index: usize, count: usize) -> String {
    if count == 1 { heading.to_owned() } else { format!("{heading} ({} of {count})", index + 1) }
}

fn joined(items: &[impl ToString], separator: &str) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

/// The numbers of a statement all have 64 bits.
fn unsigned(number: Integer) -> u64 {
    u64::try_from(number.0).unwrap_or(u64::MAX)
}
