//! Command line front end of the engine, for the Python tests and benchmarks in `tests/suite`.
//! Inputs and outputs are packed tensors, a binary format that `palisade_onnx_fixtures::unpack` describes.
//!
//! ```text
//! run MODEL.onnx INPUTS OUTPUTS   one model; exit code 3 if it fails to load or run
//! run --cases [THREADS]           many models: cases on standard input, results on standard output (`cases`)
//! run --timed-cases FUEL          the same with a limit, to compare time and fuel
//! run --repeat MODEL.onnx INPUTS [THREADS]   one model, once for each line of standard input (`repeat`)
//! run --operators                 prints the operator table (`palisade_onnx::operators`)
//! ```

mod cases;
mod pack;
mod repeat;

use std::error::Error;
use std::process::ExitCode;

use cases::{CaseOutcome, FUEL, Freed, budget, run_case};

/// Exit code if the model fails to load or run.
const MODEL_FAILED: u8 = 3;

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["--operators"] => print!("{}", palisade_onnx::operators()),
        ["--cases"] => cases::serve(1, FUEL, Freed::ByTheRun)?,
        ["--cases", threads] => cases::serve(threads.parse()?, FUEL, Freed::ByTheRun)?,
        ["--timed-cases", fuel] => cases::serve(1, fuel.parse()?, Freed::Afterwards)?,
        ["--repeat", model, inputs] => repeat::serve(model, inputs, 1)?,
        ["--repeat", model, inputs, threads] => repeat::serve(model, inputs, threads.parse()?)?,
        [model, inputs, outputs] => {
            let model = std::fs::read(model)?;
            let inputs = std::fs::read(inputs)?;
            match run_case(model, &inputs, budget(1, FUEL), Freed::ByTheRun)?.outcome {
                CaseOutcome::Completed(packed) => std::fs::write(outputs, packed)?,
                CaseOutcome::Failed(error) => {
                    eprintln!("{:?}: {error}", error.kind);
                    return Ok(ExitCode::from(MODEL_FAILED));
                }
            }
        }
        _ => {
            return Err(
                "usage: run MODEL.onnx INPUTS OUTPUTS | --cases [THREADS] | --timed-cases FUEL | --repeat MODEL.onnx INPUTS [THREADS] | --operators".into(),
            );
        }
    }
    Ok(ExitCode::SUCCESS)
}
