//! Example models that are included in the binary, so that a first job needs no download.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::files::write_atomically;

/// A model with one example input.
#[derive(Debug, Clone, Copy)]
pub struct ExampleModel {
    /// Name on the command line, such as `demo/digits`.
    pub name: &'static str,
    onnx: &'static [u8],
    input: &'static [u8],
}

/// All included models, from `examples/`. `digits` classifies an image of a digit, `echo` returns
/// its input, and `spin` computes for about a second.
const MODELS: [ExampleModel; 3] = [
    ExampleModel {
        name: "demo/digits",
        onnx: include_bytes!("../../examples/digits/digits.onnx"),
        input: include_bytes!("../../examples/digits/samples/digit-00.npy"),
    },
    ExampleModel {
        name: "demo/echo",
        onnx: include_bytes!("../../examples/demo/echo.onnx"),
        input: include_bytes!("../../examples/demo/echo-x.npy"),
    },
    ExampleModel {
        name: "demo/spin",
        onnx: include_bytes!("../../examples/demo/spin.onnx"),
        input: include_bytes!("../../examples/demo/spin-x.npy"),
    },
];

impl ExampleModel {
    /// The model with this name.
    #[must_use]
    pub fn by_name(name: &str) -> Option<&'static Self> {
        MODELS.iter().find(|model| model.name == name)
    }

    /// Writes model and input to a folder and returns their paths.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self, dir: &Path) -> Result<(PathBuf, Vec<PathBuf>)> {
        let stem = self.name.trim_start_matches("demo/");
        let model = dir.join(format!("{stem}.onnx"));
        let input = dir.join(format!("{stem}.npy"));
        write_atomically(&model, self.onnx)?;
        write_atomically(&input, self.input)?;
        Ok((model, vec![input]))
    }
}
