//! Reads the `.npy` files of `--input` and encodes them as the input of a job, for
//! `palisade job submit`, `job estimate` and `model run`.

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::{ErrorCode, Problem, printable};
use keystore::file::read_user_file;
use protocol::limits::INPUT_BYTES_MAX;
use protocol::manifest::{InputManifest, InputSpec, ModelManifest};
use runner::npy;

/// Maximum size of an input file: the elements and a header.
const NPY_BYTES_MAX: u64 = INPUT_BYTES_MAX + (64 << 10);

/// Reads the `[NAME=]FILE` arguments and checks them against the model's inputs. Returns the input
/// manifest and the bundle, which holds the encoded tensors.
pub(in crate::cmd) fn read(
    model: &ModelManifest,
    files: &[String],
) -> Result<(InputManifest, Vec<u8>)> {
    let arrays = files.iter().map(|text| read_array(text));
    let arrays = arrays.collect::<Result<Vec<_>>>()?;
    let lacks_names = model.inputs.len() > 1 && arrays.iter().any(|(name, _)| name.is_none());
    npy::bundle(model, arrays).map_err(|error| {
        let mut text = format!("{error}; the model takes {}", describe_inputs(model));
        if lacks_names {
            text.push_str("; with several inputs, each needs its name: --input NAME=FILE");
        }
        Problem::new(ErrorCode::InputRefused, printable(&text)).into()
    })
}

/// Describes the inputs of a model for an error message.
fn describe_inputs(model: &ModelManifest) -> String {
    let input = |input: &InputSpec| {
        let dims: Vec<String> = input.dims.iter().map(ToString::to_string).collect();
        format!("{:?} {}[{}]", input.name, input.dtype, dims.join(", "))
    };
    let inputs: Vec<String> = model.inputs.iter().map(input).collect();
    if inputs.is_empty() { "no input".to_owned() } else { inputs.join(", ") }
}

/// Parses `FILE` or `NAME=FILE`. Both parts can contain `=`, so the file system decides: a text
/// that is an existing path has no name. Any other is split at the first `=` that is followed by
/// an existing path, or else at the first `=`.
fn name_and_path(text: &str) -> (Option<String>, PathBuf) {
    let whole = PathBuf::from(text);
    if whole.exists() {
        return (None, whole);
    }
    let mut splits = text.match_indices('=').map(|(at, _)| (&text[..at], &text[at + 1..]));
    let named = splits.find(|(_, path)| Path::new(path).exists());
    match named.or_else(|| text.split_once('=')) {
        Some((name, path)) => (Some(name.to_owned()), PathBuf::from(path)),
        None => (None, whole),
    }
}

fn read_array(text: &str) -> Result<(Option<String>, npy::Array)> {
    let (name, path) = name_and_path(text);
    let bytes = read_user_file(&path, NPY_BYTES_MAX, ErrorCode::InputRefused)?;
    let array = npy::read(&bytes).map_err(|error| {
        Problem::new(ErrorCode::InputRefused, format!("{}: {error}", path.display()))
    })?;
    Ok((name, array))
}

#[cfg(test)]
mod tests {
    use protocol::manifest::DimSpec;

    use super::super::super::model;
    use super::*;
    use api::Exit;

    #[test]
    fn invalid_npy_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.npy");
        let refused = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            let refused = read_array(&format!("x={}", path.display())).unwrap_err();
            let refused = refused.downcast::<Problem>().unwrap();
            assert!(refused.detail.contains("x.npy"), "{}", refused.detail);
            (refused.code, refused.exit_code)
        };
        // Magic, version 1.0, header length as a little-endian u16, header, and no elements.
        let file = |header: &str| {
            let length = u8::try_from(header.len()).unwrap();
            [&b"\x93NUMPY\x01\0"[..], &[length, 0], header.as_bytes()].concat()
        };
        let expected = (ErrorCode::InputRefused.to_owned(), Exit::Rejected.code());
        let longest = usize::try_from(NPY_BYTES_MAX).unwrap();
        for bad in [
            Vec::new(),
            b"\x80\x04a pickle".to_vec(),
            file("{'descr': '<c8', 'fortran_order': False, 'shape': (0,), }"),
            file("{'descr': '|O', 'fortran_order': False, 'shape': (0,), }"),
            file("{'descr': '<f4', 'fortran_order': True, 'shape': (0,), }"),
            file("{'descr': '<f4', 'fortran_order': False, 'shape': (2,), }"),
            vec![0; longest + 1],
        ] {
            assert_eq!(refused(&bad), expected);
        }
        let missing = read_array("x=nowhere.npy").unwrap_err();
        let missing = missing.downcast::<Problem>().unwrap();
        assert_eq!(missing.code, ErrorCode::FileUnreadable);
        assert!(missing.detail.contains("nowhere.npy"), "{}", missing.detail);
    }

    #[test]
    fn several_inputs_need_names() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.npy").display().to_string();
        let header = "{'descr': '|u1', 'fortran_order': False, 'shape': (1,), }";
        let length = u8::try_from(header.len()).unwrap();
        let file = [&b"\x93NUMPY\x01\0"[..], &[length, 0], header.as_bytes(), &[7]].concat();
        std::fs::write(&path, file).unwrap();
        let (mut model, _) = model::attack_model("spin");
        model.inputs = ["x", "y"]
            .map(|name| InputSpec {
                name: name.to_owned(),
                dtype: protocol::result::Dtype::U8,
                dims: vec![DimSpec::Fixed(1)],
            })
            .to_vec();
        let refused = read(&model, &[path.clone(), path.clone()]).unwrap_err();
        let refused = refused.downcast::<Problem>().unwrap();
        assert!(refused.detail.ends_with("--input NAME=FILE"), "{}", refused.detail);
        assert!(read(&model, &[format!("x={path}"), format!("y={path}")]).is_ok());
    }

    #[test]
    fn inputs_are_described_with_type_and_shape() {
        let (mut model, _) = model::attack_model("spin");
        assert_eq!(describe_inputs(&model), "no input");
        let input = |name: &str, dims| InputSpec {
            name: name.to_owned(),
            dtype: protocol::result::Dtype::F32,
            dims,
        };
        model.inputs =
            vec![input("x", vec![DimSpec::UpTo(16), DimSpec::Fixed(8)]), input("\x1b[2J", vec![])];
        assert_eq!(describe_inputs(&model), r#""x" f32[0..16, 8], "\u{1b}[2J" f32[]"#);
    }

    #[test]
    fn names_and_paths_may_contain_an_equals_sign() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name).display().to_string();
        for name in ["a.npy", "b=c.npy"] {
            std::fs::write(path(name), b"").unwrap();
        }
        let parse = |text: String| {
            let (name, path) = name_and_path(&text);
            (name.unwrap_or_default(), path.display().to_string())
        };
        let plain = |text: &str| (String::new(), text.to_owned());
        let named = |name: &str, path: String| (name.to_owned(), path);
        assert_eq!(parse(path("a.npy")), plain(&path("a.npy")));
        assert_eq!(parse(path("b=c.npy")), plain(&path("b=c.npy")));
        assert_eq!(parse(format!("x={}", path("a.npy"))), named("x", path("a.npy")));
        assert_eq!(parse(format!("x=1={}", path("b=c.npy"))), named("x=1", path("b=c.npy")));
        assert_eq!(parse("x=missing".to_owned()), named("x", "missing".to_owned()));
        assert_eq!(parse("missing".to_owned()), plain("missing"));
    }
}
