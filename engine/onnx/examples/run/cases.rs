//! `run --cases`: runs many models in one process, for the Python test suite in `tests/suite`.
//!
//! Each case on standard input is a model followed by its packed inputs (see `unpack`), each
//! prefixed with its u32 length. Each result on standard output is a status byte, the fuel used as
//! a u64, a hash of the samples as a u64, the nanoseconds of the run as a u64, and a payload prefixed with its u32 length. The payload is
//! the packed outputs for status 0, or a message for status 1 (the model failed to load or run) and
//! 2 (a panic). Integers are little-endian.

use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use palisade_onnx::{Budget, Image, Limits, Model, Tensor, ValueInfo};
use palisade_onnx_fixtures::unpack::{read_u32, unpack};

use crate::pack::{pack, u32_bytes};
use crate::repeat::now;

pub(crate) const FUEL: u64 = 1_000_000_000_000;
const MEMORY: u64 = 4 << 30;

/// Status bytes of a result.
const COMPLETED: u8 = 0;
const FAILED: u8 = 1;
const PANICKED: u8 = 2;

/// The outcome of a case, the fuel that it used, and a hash of its samples.
pub(crate) struct CaseResult {
    pub(crate) outcome: CaseOutcome,
    pub(crate) fuel: u64,
    pub(crate) samples: u64,
    /// The time of the run, without loading.
    pub(crate) nanoseconds: u64,
}

pub(crate) enum CaseOutcome {
    /// The outputs of the run, packed as `unpack` reads them.
    Completed(Vec<u8>),
    /// The model failed to load or to run.
    Failed(palisade_onnx::ModelError),
}

/// The budget of a run.
pub(crate) fn budget(threads: usize, fuel: u64) -> Budget {
    Budget::new(fuel, MEMORY).on_threads(threads)
}

/// Sorts named inputs into the order in which the model takes them.
pub(crate) fn order_inputs(
    model: &Model,
    mut named_inputs: Vec<(String, Tensor)>,
) -> io::Result<Vec<Tensor>> {
    let input = |declared: &ValueInfo| {
        let index = named_inputs
            .iter()
            .position(|(name, _)| *name == declared.name)
            .ok_or_else(|| io::Error::other(format!("no input {}", declared.name)))?;
        Ok(named_inputs.swap_remove(index).1)
    };
    model.inputs().iter().map(input).collect()
}

/// The model as validators run it: opened from its image. The image is never freed.
pub(crate) fn through_image(model: Model) -> io::Result<Model> {
    let mut bytes = Vec::new();
    model.write_image(&mut bytes)?;
    Image::new(Image::leak(&bytes)).and_then(|image| image.open()).map_err(io::Error::other)
}

/// When the inputs of a case are freed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freed {
    /// As in a job. Operators can then work in place.
    ByTheRun,
    /// After the time was taken: a job pays for that with the price of its input, not with fuel.
    Afterwards,
}

/// Runs one model on packed inputs, which may come in any order.
pub(crate) fn run_case(
    file: Vec<u8>,
    mut inputs: &[u8],
    mut budget: Budget,
    freed: Freed,
) -> io::Result<CaseResult> {
    let named_inputs = unpack(&mut inputs)?;
    let model = match Model::load(file, &Limits::default()) {
        Ok(model) => model,
        Err(error) => {
            return Ok(CaseResult {
                outcome: CaseOutcome::Failed(error),
                fuel: 0,
                samples: 0,
                nanoseconds: 0,
            });
        }
    };
    let model = through_image(model)?;
    let inputs = order_inputs(&model, named_inputs)?;
    let _kept = (freed == Freed::Afterwards).then(|| inputs.clone());
    let mut samples = DefaultHasher::new();
    let started = now();
    let outputs = model.run_sampled(inputs, &mut budget, &mut |bytes| samples.write(bytes));
    let nanoseconds = u64::try_from(started.elapsed().as_nanos()).map_err(io::Error::other)?;
    let outcome = match outputs {
        Ok(outputs) => {
            let names = model.outputs().iter().map(|output| output.name.as_str());
            CaseOutcome::Completed(pack(names.zip(&outputs))?)
        }
        Err(error) => CaseOutcome::Failed(error),
    };
    let fuel = budget.fuel_used();
    Ok(CaseResult { outcome, fuel, samples: samples.finish(), nanoseconds })
}

/// Runs cases from standard input until it ends, and writes their results to standard output.
pub(crate) fn serve(threads: usize, fuel: u64, freed: Freed) -> io::Result<()> {
    static LAST_PANIC: Mutex<String> = Mutex::new(String::new());
    std::panic::set_hook(Box::new(|panic| {
        if let Ok(mut last) = LAST_PANIC.lock() {
            *last = panic.to_string();
        }
    }));
    let mut cases = io::stdin().lock();
    let mut results = io::stdout().lock();
    loop {
        let model = match read_bytes(&mut cases) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            model => model?,
        };
        let inputs = read_bytes(&mut cases)?;
        let (status, numbers, bytes) = match catch_unwind(AssertUnwindSafe(|| {
            run_case(model, &inputs, budget(threads, fuel), freed)
        })) {
            Ok(result) => {
                let CaseResult { outcome, fuel, samples, nanoseconds } = result?;
                let numbers = [fuel, samples, nanoseconds];
                match outcome {
                    CaseOutcome::Completed(packed) => (COMPLETED, numbers, packed),
                    CaseOutcome::Failed(error) => {
                        (FAILED, numbers, format!("{:?}: {error}", error.kind).into_bytes())
                    }
                }
            }
            Err(_) => {
                let panic = LAST_PANIC.lock().map(|last| last.clone());
                (PANICKED, [0; 3], panic.unwrap_or_default().into_bytes())
            }
        };
        results.write_all(&[status])?;
        results.write_all(numbers.map(u64::to_le_bytes).as_flattened())?;
        results.write_all(&u32_bytes(bytes.len())?)?;
        results.write_all(&bytes)?;
        results.flush()?;
    }
}

fn read_bytes(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; read_u32(from)?];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}
