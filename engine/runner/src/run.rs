//! Runs a job, and reports the result.
//!
//! A request that fails gets an error as its response. A failure of the whole job that depends only on
//! model and input is a [`RunFailure`], which validators sign like a result. A failure that this host may
//! have caused is reported as declined.
//!
//! The *bundle* is the job's [input file](palisade_protocol::job_files). [`Fuel`] meters computation,
//! like gas.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bincode::{Decode, Encode};
use palisade_onnx::{ErrorKind, Image, Model, ModelError};
use palisade_protocol::attestation::TraceHasher;
use palisade_protocol::job::{DeclineReason, JobSecret, Outcome};
use palisade_protocol::job_files::{
    RESPONSE_BYTES_MIN, RequestLimits, RequestRecord, decode_input, encode_output, output_len,
    pad_to,
};
use palisade_protocol::limits::OUTPUT_BYTES_MAX;
use palisade_protocol::manifest::{ModelKind, ModelManifest};
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_requests::Card;
use palisade_requests::cost::JSON_BYTE_FUEL;
use palisade_text::Text;

use crate::ENGINE_ONNX;
use crate::graph_runs::{CpuClock, GraphRuns};
use crate::report::{RefusalReason, RunnerReport, RunnerResult};
use crate::request::RunRequest;
use crate::responses::Responder;
use crate::row_runs::STACK_ROWS_MAX;
use crate::table::TableModel;
use crate::task::Description;
use crate::trace::RunningTrace;

/// A failed job. Outcome and code follow from the model and the input alone.
#[derive(Clone, Debug, Encode, Decode)]
pub(crate) struct RunFailure {
    pub(crate) outcome: Outcome,
    pub(crate) code: u32,
    pub(crate) remark: String,
}

impl RunFailure {
    pub(crate) fn refused(reason: RefusalReason, remark: impl ToString) -> Self {
        Self { outcome: Outcome::EngineRefused, code: reason.code(), remark: remark.to_string() }
    }

    /// A failure with an outcome that has no codes.
    pub(crate) fn without_code(outcome: Outcome, remark: impl ToString) -> Self {
        Self { outcome, code: 0, remark: remark.to_string() }
    }

    pub(crate) fn report(&self, fuel: Fuel) -> RunnerReport {
        let result = RunnerResult::Failed { outcome: self.outcome, code: self.code, fuel };
        RunnerReport::new(ENGINE_ONNX, result, &self.remark)
    }
}

/// For an error of loading a model.
impl From<ModelError> for RunFailure {
    fn from(error: ModelError) -> Self {
        let reason = match error.kind {
            ErrorKind::BadModel | ErrorKind::BadInput | ErrorKind::Trap => RefusalReason::BadModel,
            ErrorKind::UnsupportedOperator => RefusalReason::UnsupportedOp,
            ErrorKind::UnsupportedType => RefusalReason::UnsupportedType,
            ErrorKind::LimitExceeded | ErrorKind::MemoryExceeded | ErrorKind::FuelExhausted => {
                RefusalReason::LimitExceeded
            }
        };
        Self::refused(reason, error)
    }
}

/// A model that the loader has accepted.
pub(crate) struct AcceptedModel<'a> {
    pub(crate) graph: GraphForm<'a>,
    pub(crate) text: Option<Text<'a>>,
}

/// Both forms give the same reports.
#[derive(Clone, Copy)]
pub(crate) enum GraphForm<'a> {
    Image(Image),
    /// A graph in this process, and the fuel for opening its image.
    Model(&'a Model, u64),
}

impl GraphForm<'_> {
    pub(crate) fn opening_fuel(self) -> u64 {
        match self {
            Self::Image(image) => image.fuel(),
            Self::Model(_, fuel) => fuel,
        }
    }
}

/// Why a job has no output.
pub(crate) enum JobAbort {
    Failed(RunFailure),
    /// It has taken too much processor time outside the graph.
    TooSlow,
}

impl From<RunFailure> for JobAbort {
    fn from(failure: RunFailure) -> Self {
        Self::Failed(failure)
    }
}

/// A job while it runs.
pub(crate) struct JobExecution<'a> {
    request: &'a RunRequest,
    secret: JobSecret,
    clock: CpuClock,
    /// The most rows of a table that run together.
    pub(crate) stack_rows_max: usize,
    pub(crate) fuel_used: u64,
    /// The zeros that hide which decisions the output has.
    pub(crate) padding_bytes: u64,
    pub(crate) trace: RunningTrace,
    /// Explains the first error among the responses.
    pub(crate) remark: Option<String>,
}

/// Runs a loaded model on an input. Declines if the engine panics, or if the length or SHA-256 of the
/// bundle differs from that in its manifest: this host's copy may be damaged. Without a clock, time is
/// not limited.
pub(crate) fn run(
    request: &RunRequest,
    model: Result<AcceptedModel<'_>, RunFailure>,
    bundle: &[u8],
    clock: Option<CpuClock>,
) -> RunnerReport {
    run_in_stacks(request, model, bundle, clock, STACK_ROWS_MAX)
}

fn run_in_stacks(
    request: &RunRequest,
    model: Result<AcceptedModel<'_>, RunFailure>,
    bundle: &[u8],
    clock: Option<CpuClock>,
    stack_rows_max: usize,
) -> RunnerReport {
    let declined = |reason, remark: &str| RunnerReport::declined(ENGINE_ONNX, reason, remark);
    if !request.input.bundle.matches(bundle) {
        return declined(DeclineReason::Unavailable, "the input does not match its manifest");
    }
    // A shorter bundle is refused below.
    let secret = JobSecret::of_bundle(bundle).unwrap_or(JobSecret([0; JobSecret::LEN]));
    let has_text = model.as_ref().is_ok_and(|model| model.text.is_some());
    let hasher = TraceHasher::new(&request.job, &secret);
    let mut job = JobExecution {
        request,
        secret,
        // Reading the clock is a system call, which a model without text steps does not need.
        clock: clock.filter(|_| has_text).unwrap_or(Duration::default),
        stack_rows_max,
        fuel_used: 0,
        padding_bytes: 0,
        trace: match has_text {
            true => RunningTrace::of_texts(hasher, request.protocol),
            false => RunningTrace::flat(hasher),
        },
        remark: None,
    };
    let output = catch_unwind(AssertUnwindSafe(|| job.compute_output(&model?, bundle)));
    let fuel = Fuel(job.fuel_used);
    let report = match output {
        Ok(Ok(blob)) => {
            let remark = job.remark.unwrap_or_default();
            RunnerReport::new(ENGINE_ONNX, RunnerResult::Completed { fuel, blob }, &remark)
        }
        Ok(Err(JobAbort::Failed(failure))) => failure.report(fuel),
        // Time differs between hosts, so this is declined and never signed.
        Ok(Err(JobAbort::TooSlow)) => {
            let remark = "tokenizer, template or format take far more time than their fuel";
            return declined(DeclineReason::CpuLimit, remark);
        }
        // The host may have caused the panic, so it is no verdict on the model.
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| panic.downcast_ref::<&str>().copied());
            let remark = format!("the engine panicked: {}", text.unwrap_or("unknown reason"));
            return declined(DeclineReason::Crashed, &remark);
        }
    };
    RunnerReport { trace: Some(job.trace.finish(report.result.blob())), ..report }
}

impl JobExecution<'_> {
    fn compute_output(
        &mut self,
        model: &AcceptedModel<'_>,
        bundle: &[u8],
    ) -> Result<Vec<u8>, JobAbort> {
        let RunRequest { job, model: manifest, limits, protocol, threads, .. } = self.request;
        let setup = model.graph.opening_fuel()
            + model.text.as_ref().map_or(0, Text::setup_fuel)
            + manifest.card.len() as u64 * JSON_BYTE_FUEL;
        // Paid before the graph is opened, so that a low fuel limit does not buy that work.
        self.charge(setup, "opening the model")?;
        let graph = match model.graph {
            GraphForm::Image(image) => &image.open().map_err(RunFailure::from)?,
            GraphForm::Model(graph, _) => graph,
        };
        check_manifest(manifest, graph)?;
        let card = read_card(manifest, model, *protocol)?;
        let records = read_requests(bundle, *limits)?;

        let table = card.as_ref().and_then(TableModel::of);
        let text = model.text.as_ref();
        let description =
            Description { manifest, card: card.as_ref(), text, table: table.as_ref() };
        // The other half is for a tokenizer or a format, which takes its memory beside all requests.
        let stack_bytes = self.request.host_memory_bytes.min(limits.memory_bytes) / 2;
        let runs = GraphRuns::new(graph, (*threads).into(), stack_bytes, self.clock);
        let responses = Responder::new(self, &runs, &description).respond_to_all(&records)?;
        let response_bytes: u64 = responses.iter().map(|response| response.len() as u64).sum();
        let responses = records.iter().zip(&responses).zip(0..);
        let responses: Vec<_> = responses
            .map(|((record, response), index)| record.respond(&self.secret, job, index, response))
            .collect();
        let mut output = encode_output(&responses).expect("each response is within its limit");
        // The length of the output is public, and must not show which decisions it has.
        pad_to(&mut output, output_len(responses.len(), response_bytes + self.padding_bytes));
        Ok(output)
    }

    /// Work over the limit is not done, but uses up the remaining fuel.
    pub(crate) fn charge(&mut self, fuel: u64, work: &str) -> Result<(), RunFailure> {
        let left = self.fuel_left();
        self.fuel_used += fuel.min(left);
        if fuel <= left {
            return Ok(());
        }
        let remark = format!("{work} takes {fuel} fuel, and {left} is left");
        Err(RunFailure::without_code(Outcome::FuelExhausted, remark))
    }

    pub(crate) fn fuel_left(&self) -> u64 {
        self.request.limits.fuel.0 - self.fuel_used
    }
}

fn bad_model(remark: impl ToString) -> RunFailure {
    RunFailure::refused(RefusalReason::BadModel, remark)
}

/// Requests are checked against the manifest, so that must name the inputs and outputs of the graph.
fn check_manifest(manifest: &ModelManifest, graph: &Model) -> Result<(), RunFailure> {
    if manifest.kind != ModelKind::Onnx {
        return Err(bad_model("the manifest does not name an ONNX model"));
    }
    manifest.check().map_err(bad_model)?;
    let inputs = manifest.inputs.iter().map(|input| &input.name);
    let outputs = manifest.outputs.iter().map(|output| &output.name);
    if inputs.ne(graph.inputs().iter().map(|input| &input.name))
        || outputs.ne(graph.outputs().iter().map(|output| &output.name))
    {
        return Err(bad_model("the inputs and outputs in the manifest are not those of the model"));
    }
    Ok(())
}

/// `None` for a model that takes only tensors.
fn read_card(
    manifest: &ModelManifest,
    model: &AcceptedModel<'_>,
    protocol: u32,
) -> Result<Option<Card>, RunFailure> {
    if manifest.card.is_empty() {
        return Ok(None);
    }
    let card =
        Card::from_bytes(&manifest.card).ok_or_else(|| bad_model("the card is malformed"))?;
    // An earlier release finds such a card malformed. Outcome, code and fuel must be the same here, or
    // validators of two releases would contradict each other.
    if card.protocol() > protocol {
        return Err(bad_model(format!("the card needs protocol {}", card.protocol())));
    }
    card.check().map_err(bad_model)?;
    if model.text.is_none() && card.table.is_none() {
        return Err(bad_model("the model has a card, but no tokenizer"));
    }
    Ok(Some(card))
}

/// The requests of a bundle, if their limits fit those of the job.
fn read_requests(bundle: &[u8], job: JobLimits) -> Result<Vec<RequestRecord<'_>>, RunFailure> {
    let refused = |remark: String| RunFailure::without_code(Outcome::InputRefused, remark);
    let records = decode_input(bundle).map_err(|error| refused(format!("the input: {error}")))?;
    // Every request must have room for an error, which `task::encode_error` shortens to this.
    if records.iter().any(|record| record.limits.response_bytes < RESPONSE_BYTES_MIN) {
        return Err(refused(format!(
            "a request must allow a response of {RESPONSE_BYTES_MIN} bytes"
        )));
    }
    let total = RequestLimits::total(records.iter().map(|record| record.limits));
    for (unit, wanted, allowed) in [
        ("fuel", total.fuel.0, job.fuel.0),
        ("bytes of output", total.output_bytes, job.output_bytes.min(OUTPUT_BYTES_MAX)),
        ("bytes of memory", total.memory_bytes, job.memory_bytes),
    ] {
        if wanted > allowed {
            return Err(refused(format!("the requests allow {wanted} {unit}, the job {allowed}")));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use palisade_protocol::job_files::encode_input;
    use palisade_requests::{Request, RequestBody, Row, Task};
    use proptest::prelude::*;

    use super::*;
    use crate::conformance::{deciding_model, text_model};
    use crate::{LoadRequest, load};

    thread_local!(static READINGS: Cell<&'static [u64]> = const { Cell::new(&[]) });

    fn next_reading() -> Duration {
        let (seconds, later) = READINGS.get().split_first().unwrap();
        READINGS.set(later);
        Duration::from_secs(*seconds)
    }

    /// Method: the clock is read before the request, before and after the graph, and after the request.
    #[test]
    fn time_outside_the_graph_is_limited_by_the_fuel_that_is_used() {
        let (manifest, file) = text_model(Task::Embedding).unwrap();
        let parts = load::load(&LoadRequest::of(&manifest), &mut &file[..]).unwrap().unwrap();
        let limits =
            JobLimits { fuel: Fuel(1 << 39), output_bytes: 1 << 20, memory_bytes: 1 << 30 };
        let bytes =
            &Request::from(RequestBody::Embedding { text: "a".into(), truncate: None }).to_bytes();
        let record = RequestRecord { limits: RequestLimits::share_of(limits, 1), bytes };
        let bundle = encode_input(&JobSecret([0; JobSecret::LEN]), &[record]).unwrap();
        let run_with = |readings| {
            READINGS.set(readings);
            let model = load::open(GraphForm::Model(&parts.graph, 0), &parts.text).unwrap();
            run(
                &RunRequest::local(&manifest, &bundle, limits),
                Ok(model),
                &bundle,
                Some(next_reading),
            )
            .result
        };
        assert!(matches!(run_with(&[5, 5, 60, 60][..]), RunnerResult::Completed { .. }));
        for readings in [&[0, 1, 1, 1], &[0, 0, 0, 1]] {
            assert_eq!(
                run_with(readings),
                RunnerResult::Declined { reason: DeclineReason::CpuLimit }
            );
        }
    }

    /// A row of [`deciding_model`], with the thousandths that it gets of the fuel and the memory that suffice.
    fn random_row() -> impl Strategy<Value = (String, [u64; 2])> {
        let home = prop::sample::select(&["own", "rent", "other", "own", "rent", "unknown"][..]);
        let row =
            (18..60, home, any::<bool>(), 0..20).prop_map(
                |(age, home, known, order)| match order {
                    0 => format!(r#"{{"home":"{home}","age":{age},"known":{known}}}"#),
                    _ => format!(r#"{{"age":{age},"home":"{home}","known":{known}}}"#),
                },
            );
        let share = || prop_oneof![60 => Just(1_000), 1 => 0..1_000_u64];
        (row, [share(), share()])
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_job_has_the_same_report_however_its_rows_are_stacked(
            rows in prop::collection::vec(random_row(), 1..200),
            has_reasons: bool,
        ) {
            let (mut manifest, file) = deciding_model(Task::Table).unwrap();
            let mut card = Card::from_bytes(&manifest.card).unwrap();
            card.table.as_mut().unwrap().baseline.take_if(|_| !has_reasons);
            manifest.card = card.to_bytes();
            let parts = load::load(&LoadRequest::of(&manifest), &mut &file[..]).unwrap().unwrap();
            let matrix = palisade_onnx::Tensor::new([2, 3], vec![0.0; 6]).unwrap();
            assert!(parts.graph.run_stack(matrix).is_some());

            let encoded = rows.iter().map(|(row, [fuel, memory])| {
                let request = Request::from(serde_json::from_str::<Row>(row).unwrap());
                let limits = RequestLimits {
                    fuel: Fuel(request.fuel(&card, &[]).0 * fuel / 1_000),
                    memory_bytes: 32 * memory,
                    response_bytes: 2_048,
                };
                (limits, request.to_bytes())
            });
            let encoded = Vec::from_iter(encoded);
            let records = encoded.iter().map(|(limits, bytes)| RequestRecord { limits: *limits, bytes });
            let bundle = encode_input(&JobSecret([0; JobSecret::LEN]), &Vec::from_iter(records)).unwrap();
            let limits = JobLimits { fuel: Fuel(1 << 39), output_bytes: 1 << 20, memory_bytes: 1 << 30 };
            let request = RunRequest::local(&manifest, &bundle, limits);
            let [alone, stacked @ ..] = [1, 2, 7, STACK_ROWS_MAX].map(|stack_rows_max| {
                let model = load::open(GraphForm::Model(&parts.graph, 0), &parts.text).unwrap();
                run_in_stacks(&request, Ok(model), &bundle, None, stack_rows_max)
            });
            assert!(matches!(alone.result, RunnerResult::Completed { .. }));
            for report in stacked {
                assert_eq!(report, alone);
            }
        }
    }
}
