//! An example model that is included in the binary, so that the demo needs no download.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::files::write_atomically;

/// A model with one example input.
#[derive(Debug, Clone, Copy)]
pub struct ExampleModel {
    /// Name of its files, without their extensions.
    stem: &'static str,
    onnx: &'static [u8],
    input: &'static [u8],
}

/// A classifier of handwritten digits, from `examples/`.
pub const DIGITS: ExampleModel = ExampleModel {
    stem: "digits",
    onnx: include_bytes!("../../examples/digits/digits.onnx"),
    input: include_bytes!("../../examples/digits/samples/digit-00.npy"),
};

impl ExampleModel {
    /// Writes model and input to a folder and returns their paths.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self, dir: &Path) -> Result<(PathBuf, Vec<PathBuf>)> {
        let stem = self.stem;
        let model = dir.join(format!("{stem}.onnx"));
        let input = dir.join(format!("{stem}.npy"));
        write_atomically(&model, self.onnx)?;
        write_atomically(&input, self.input)?;
        Ok((model, vec![input]))
    }
}
