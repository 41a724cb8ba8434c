//! `run --repeat`: runs one model repeatedly, for benchmarks.
//!
//! Prints one line with the peak memory of the process before loading, in bytes, and one with the
//! load time in nanoseconds. Then it runs the model once for each line of standard input, and
//! prints the run time in nanoseconds and the fuel used.

use std::error::Error;
use std::io::{self, BufRead, Write};
use std::time::Instant;

use palisade_onnx::{Limits, Model};
use palisade_onnx_fixtures::unpack::unpack;

use crate::cases::{FUEL, budget, order_inputs, through_image};

/// Fuel for constant folding, about ten seconds of work. It is generous because the benchmarks
/// compare with onnxruntime, which folds constants without a limit.
const FOLDING_FUEL: u64 = 10_000_000_000;

pub(crate) fn serve(file: &str, inputs: &str, threads: usize) -> Result<(), Box<dyn Error>> {
    let mut out = io::stdout().lock();
    writeln!(out, "{}", peak_memory()?)?;
    let file = std::fs::read(file)?;
    let started = now();
    let limits = Limits { folding_fuel: FOLDING_FUEL, ..Limits::default() };
    let model = Model::load(file, &limits)?;
    let loading = started.elapsed();
    let model = through_image(model)?;
    writeln!(out, "{}", loading.as_nanos())?;
    let inputs = order_inputs(&model, unpack(&mut std::fs::read(inputs)?.as_slice())?)?;
    for line in io::stdin().lock().lines() {
        line?;
        let inputs = inputs.clone();
        let mut budget = budget(threads, FUEL);
        let started = now();
        let outputs = model.run(inputs, &mut budget)?;
        let elapsed = started.elapsed().as_nanos();
        writeln!(out, "{elapsed} {}", budget.fuel_used())?;
        drop(outputs);
    }
    Ok(())
}

/// The peak resident memory of this process, in bytes.
fn peak_memory() -> io::Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = peak.and_then(|peak| peak.trim_end_matches("kB").trim().parse::<u64>().ok());
    kilobytes.map(|peak| peak * 1024).ok_or_else(|| io::Error::other("no VmHWM"))
}

#[expect(clippy::disallowed_methods, reason = "a measurement looks at the clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}
