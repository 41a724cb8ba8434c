//! A small model with the work of real ones. The caller times its run, and so learns the host's time per fuel.

use palisade_onnx::{Budget, Limits, Model, ModelError};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::units::Fuel;

use crate::conformance::{FUEL_MAX, MEMORY_BYTES_MAX};
use crate::report::{RunnerReport, RunnerResult};

/// `vectors/build.py` creates it.
const MODEL: &[u8] = include_bytes!("../vectors/speed.onnx");

fn fuel_of_run() -> Result<Fuel, ModelError> {
    let mut budget = Budget::new(FUEL_MAX, MEMORY_BYTES_MAX);
    Model::load(MODEL, &Limits::default())?.run(Vec::new(), &mut budget)?;
    Ok(Fuel(budget.fuel_used()))
}

pub(crate) fn run(engine: u16) -> RunnerReport {
    match fuel_of_run() {
        Ok(fuel) => RunnerReport::new(engine, RunnerResult::Speed { fuel }, ""),
        Err(error) => {
            RunnerReport::declined(engine, DeclineReason::NotConforming, &error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    /// The start of a sandbox, which takes a few milliseconds, is timed too.
    #[test]
    fn the_run_outweighs_the_start_of_its_process() {
        let fuel = super::fuel_of_run().unwrap().0;
        assert!((10_000_000..50_000_000).contains(&fuel), "{fuel}");
    }
}
