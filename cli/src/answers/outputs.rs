//! Formats output tensors as text, JSON or `.npy` files, for `palisade run` and `palisade job watch`.

use std::io::{self, Write as _};
use std::path::Path;
use std::{fmt, fs};

use anyhow::Result;
use half::{bf16, f16};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_fs::Access;
use palisade_protocol::digest::JobId;
use palisade_protocol::tensor::{Dtype, Tensor, string_elements};
use palisade_sdk::npy;
use serde::Serialize;

/// Maximum number of elements for which the values of an output are printed.
const PRINTED_ELEMENTS_MAX: u64 = 64;
/// Maximum number of characters of an output's name that go into its file name.
const NAME_CHARS_MAX: usize = 64;
/// Size of the file that tests whether a directory is writable. It is too large to be stored inline
/// in an inode, so the write fails on a full disk.
const TEST_FILE_BYTES: usize = 64 << 10;

/// An output in a JSON document. JSON cannot represent NaN and infinities, so they become null.
#[derive(Serialize)]
pub(crate) struct OutputDocument {
    name: String,
    dtype: String,
    dims: Vec<u64>,
    /// The elements, if they are few.
    values: Option<Vec<OutputElement>>,
}

impl OutputDocument {
    /// With all elements, however many they are.
    pub(crate) fn whole(output: &Tensor) -> Self {
        Self { values: Some(elements(output)), ..output.into() }
    }
}

impl From<&Tensor> for OutputDocument {
    fn from(output: &Tensor) -> Self {
        Self {
            name: output.name.clone(),
            dtype: output.dtype.to_string(),
            dims: output.dims.clone(),
            values: (!is_too_long(output)).then(|| elements(output)),
        }
    }
}

/// One element of an output.
#[derive(Serialize)]
#[serde(untagged)]
enum OutputElement {
    F32(f32),
    F64(f64),
    Signed(i64),
    Unsigned(u64),
    Bool(bool),
    Text(String),
}

impl fmt::Display for OutputElement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The shortest form that parses to the same number: 0.1, 1e-30, NaN, -inf.
            Self::F32(value) => write!(f, "{value:?}"),
            Self::F64(value) => write!(f, "{value:?}"),
            Self::Signed(value) => value.fmt(f),
            Self::Unsigned(value) => value.fmt(f),
            Self::Bool(value) => value.fmt(f),
            Self::Text(value) => write!(f, "{value:?}"),
        }
    }
}

fn elements(output: &Tensor) -> Vec<OutputElement> {
    let dtype = output.dtype;
    let data = &output.elements;
    if dtype == Dtype::String {
        let text = |text| OutputElement::Text(String::from_utf8_lossy(text).into_owned());
        return string_elements(data).map(text).collect();
    }
    let width = usize::try_from(dtype.width()).unwrap_or(1);
    data.chunks(width).map(|bytes| decode_number(dtype, bytes)).collect()
}

/// Decodes a number or boolean from its little-endian bytes.
fn decode_number(dtype: Dtype, bytes: &[u8]) -> OutputElement {
    let big_endian = bytes.iter().rev();
    let bits = big_endian.fold(0, |bits: u64, byte| bits << 8 | u64::from(*byte));
    let low_32 = u32::try_from(bits).unwrap_or_default();
    let low_16 = u16::try_from(bits).unwrap_or_default();
    match dtype {
        Dtype::F32 => OutputElement::F32(f32::from_bits(low_32)),
        Dtype::F64 => OutputElement::F64(f64::from_bits(bits)),
        Dtype::F16 => OutputElement::F32(f16::from_bits(low_16).to_f32()),
        Dtype::Bf16 => OutputElement::F32(bf16::from_bits(low_16).to_f32()),
        Dtype::Bool => OutputElement::Bool(bits == 1),
        Dtype::I8 | Dtype::I16 | Dtype::I32 | Dtype::I64 => {
            // Shifting left and back extends the sign.
            let unused = 64 - 8 * bytes.len();
            OutputElement::Signed((bits << unused).cast_signed() >> unused)
        }
        Dtype::U8 | Dtype::U16 | Dtype::U32 | Dtype::U64 | Dtype::String => {
            OutputElement::Unsigned(bits)
        }
    }
}

/// Formats an output as one line of text.
pub(crate) fn to_text(output: &Tensor) -> String {
    let name = printable(&output.name);
    let head = format!("{name} {} {:?}", output.dtype, output.dims);
    if is_too_long(output) {
        return format!("{head}, too long to print");
    }
    let elements: Vec<_> = elements(output).iter().map(OutputElement::to_string).collect();
    format!("{head} = {}", elements.join(" "))
}

/// As [`to_text`], for a command that has `--output-dir`. `file` is where the output was written.
pub(crate) fn to_text_with_file(output: &Tensor, file: Option<&str>) -> String {
    match file {
        Some(path) => format!("{}\n  written to {path}", to_text(output)),
        None => to_text_with_advice(output, "use --output-dir"),
    }
}

/// As [`to_text`], with advice on how to get an output that is too long to print.
pub(crate) fn to_text_with_advice(output: &Tensor, advice: &str) -> String {
    let text = to_text(output);
    if is_too_long(output) { format!("{text}: {advice}") } else { text }
}

/// All elements as a list, such as `[0.5, -1.0]`.
pub(crate) fn to_list(output: &Tensor) -> String {
    format!(
        "[{}]",
        Vec::from_iter(elements(output).iter().map(OutputElement::to_string)).join(", ")
    )
}

fn is_too_long(output: &Tensor) -> bool {
    output.dims.iter().copied().fold(1, u64::saturating_mul) > PRINTED_ELEMENTS_MAX
}

/// Returns a unique file stem for each output. The names come from the untrusted model, so they are
/// truncated and unsafe characters become `_`. A duplicate gets the index of its output appended.
pub(crate) fn file_names(outputs: &[Tensor]) -> Vec<String> {
    let sanitize = |c: char| {
        if c.is_ascii_alphanumeric() || c == '-' || c == '_' { c } else { '_' }
    };
    let mut names: Vec<String> = Vec::new();
    for (index, output) in outputs.iter().enumerate() {
        let mut name: String = output.name.chars().take(NAME_CHARS_MAX).map(sanitize).collect();
        while names.contains(&name) {
            name.push_str(&format!("-{index}"));
        }
        names.push(name);
    }
    names
}

/// Creates the output directory and tests that it is writable, so that a job is not paid for if its
/// outputs cannot be stored.
pub(crate) fn create_writable_dir(dir: &Path) -> Result<()> {
    let write = || -> io::Result<()> {
        fs::create_dir_all(dir)?;
        let mut file = tempfile::tempfile_in(dir)?;
        file.write_all(&[0; TEST_FILE_BYTES])?;
        // Some file systems report a full disk only when data is synced.
        file.sync_all()
    };
    write().map_err(|error| {
        let hint = "Free disk space, or choose another --output-dir or --proof; nothing was sent.";
        write_problem(dir, &error).hint(hint).into()
    })
}

/// Writes an output atomically as a `.npy` file and returns its path. `job` is named in the hint if
/// that fails.
pub(crate) fn write(dir: &Path, name: &str, output: &Tensor, job: Option<JobId>) -> Result<String> {
    let path = dir.join(format!("{name}.npy"));
    let file = npy::write(&npy::Array::from(output)).map_err(|error| {
        // A `.npy` file pads all strings to the length of the longest, which can make it too large.
        let hint =
            "palisade job watch JOB --proof DIR/ saves the outputs of a job without padding.";
        write_problem(&path, &error).hint(hint)
    })?;
    let written =
        fs::create_dir_all(dir).and_then(|()| palisade_fs::replace(&path, &file, Access::Shared));
    written.map_err(|error| {
        let problem = write_problem(&path, &error);
        match job {
            Some(job) => problem.hint(format!(
                "Nothing is lost: palisade job watch {job} --output-dir DIR writes the outputs elsewhere, \
                 and --proof DIR/ saves the proofs, which contain them."
            )),
            None => problem,
        }
    })?;
    Ok(path.display().to_string())
}

fn write_problem(path: &Path, error: &dyn fmt::Display) -> Problem {
    let text = format!("cannot write {}: {error}", path.display());
    Problem::new(ErrorCode::StorageFailed, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tensor() -> Tensor {
        Tensor { name: "a".to_owned(), dtype: Dtype::U8, dims: vec![1], elements: vec![7] }
    }

    fn to_json(output: &Tensor) -> serde_json::Value {
        serde_json::to_value(OutputDocument::from(output)).unwrap()
    }

    fn problem(error: anyhow::Error) -> Problem {
        error.downcast::<Problem>().unwrap()
    }

    #[test]
    fn the_output_directory_is_created_tested_and_left_empty() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("new/out");
        create_writable_dir(&dir).unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        let file = home.path().join("file");
        fs::write(&file, b"").unwrap();
        let refused = problem(create_writable_dir(&file.join("out")).unwrap_err());
        assert_eq!(refused.code, ErrorCode::StorageFailed);
        assert!(refused.detail.contains("file/out"), "{}", refused.detail);
        assert!(refused.hint.contains("nothing was sent"));
    }

    #[test]
    fn write_errors_name_the_path_and_the_command_to_repeat() {
        let home = tempfile::tempdir().unwrap();
        let written = write(home.path(), "a", &tensor(), Some(JobId::ZERO)).unwrap();
        let array = npy::read(&fs::read(&written).unwrap()).unwrap();
        assert_eq!(array, npy::Array::from(&tensor()));
        fs::create_dir(home.path().join("b.npy")).unwrap();
        let refused = problem(write(home.path(), "b", &tensor(), Some(JobId::ZERO)).unwrap_err());
        assert_eq!(refused.code, ErrorCode::StorageFailed);
        assert!(refused.detail.contains("b.npy"), "{}", refused.detail);
        let command = format!("job watch {} --output-dir", JobId::ZERO);
        assert!(refused.hint.contains(&command), "{}", refused.hint);
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 2);
    }

    #[test]
    fn output_dir_is_advised_only_if_it_was_not_given() {
        let long = Tensor { dims: vec![65], elements: vec![0; 65], ..tensor() };
        assert!(to_text_with_file(&long, None).ends_with("too long to print: use --output-dir"));
        assert!(to_text_with_file(&long, Some("a")).ends_with("too long to print\n  written to a"));
    }

    #[test]
    fn control_characters_in_output_names_are_escaped() {
        let mut output = tensor();
        output.name = "\x1b[2J\x1b[31mHACK\n".to_owned();
        assert_eq!(to_text(&output), "\\u{1b}[2J\\u{1b}[31mHACK\\n u8 [1] = 7");
    }

    #[test]
    fn nan_and_infinities_are_null_in_json() {
        let floats = [1.0, 0.1, -0.0, 1e-30, f32::NAN, f32::INFINITY, f32::NEG_INFINITY];
        let mut output = tensor();
        output.dtype = Dtype::F32;
        output.dims = vec![7];
        output.elements = floats.iter().flat_map(|float| float.to_le_bytes()).collect();
        assert_eq!(to_text(&output), "a f32 [7] = 1.0 0.1 -0.0 1e-30 NaN inf -inf");
        let values = &to_json(&output)["values"];
        assert_eq!(values[0], 1.0);
        assert!(values[4].is_null() && values[6].is_null(), "{values}");
    }

    #[test]
    fn elements_keep_their_value() {
        for (dtype, elements, shown) in [
            (Dtype::U8, vec![255], "255"),
            (Dtype::I8, vec![255], "-1"),
            (Dtype::I32, vec![254, 255, 255, 255], "-2"),
            (Dtype::I64, i64::MIN.to_le_bytes().to_vec(), "-9223372036854775808"),
            (Dtype::U64, vec![255; 8], "18446744073709551615"),
            (Dtype::Bool, vec![1], "true"),
            (Dtype::F64, 0.1_f64.to_le_bytes().to_vec(), "0.1"),
            (Dtype::Bf16, vec![0xc0, 0x3f], "1.5"),
            (Dtype::F16, vec![0x00, 0xbe], "-1.5"),
            (Dtype::String, b"\x02\0\0\0ab".to_vec(), "\"ab\""),
        ] {
            let output = Tensor { dtype, elements, ..tensor() };
            assert_eq!(to_text(&output), format!("a {dtype} [1] = {shown}"));
            assert_eq!(to_json(&output)["values"][0].to_string(), shown);
        }
    }

    #[test]
    fn no_output_overwrites_another() {
        let output = |name: &str| Tensor {
            name: name.to_owned(),
            dtype: Dtype::U8,
            dims: vec![1],
            elements: vec![0],
        };
        let outputs = ["a/b:0", "a:b/0", "a_b_0-1", "../x"].map(output);
        let names = file_names(&outputs);
        assert_eq!(names, ["a_b_0", "a_b_0-1", "a_b_0-1-2", "___x"]);
    }
}
