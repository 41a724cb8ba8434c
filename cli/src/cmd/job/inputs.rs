//! Reads the `.npy` files of `--input` as the tensors of a request.

use std::path::{Path, PathBuf};

use palisade_api::Problem;
use palisade_protocol::tensor::Tensor;
use palisade_sdk::{Model, read_array};

/// Reads the `[NAME=]FILE` arguments and checks them against the model's inputs.
pub(in crate::cmd) fn read(model: &Model, files: &[String]) -> Result<Vec<Tensor>, Problem> {
    let mut arrays = Vec::new();
    for text in files {
        let (name, path) = name_and_path(text);
        arrays.push((name, read_array(&path)?));
    }
    let lacks_names =
        model.manifest.inputs.len() > 1 && arrays.iter().any(|(name, _)| name.is_none());
    model.tensors(arrays).map_err(|mut problem| {
        if lacks_names {
            problem
                .detail
                .push_str("; with several inputs, each needs its name: --input NAME=FILE");
        }
        problem
    })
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

#[cfg(test)]
mod tests {
    use palisade_protocol::manifest::{DimSpec, InputSpec};

    use super::*;
    use crate::cmd::job::probe;

    #[test]
    fn several_inputs_need_names() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.npy").display().to_string();
        let header = "{'descr': '|u1', 'fortran_order': False, 'shape': (1,), }";
        let length = u8::try_from(header.len()).unwrap();
        let file = [&b"\x93NUMPY\x01\0"[..], &[length, 0], header.as_bytes(), &[7]].concat();
        std::fs::write(&path, file).unwrap();
        let mut model = probe::model("spin");
        model.manifest.inputs = ["x", "y"]
            .map(|name| InputSpec {
                name: name.to_owned(),
                dtype: palisade_protocol::tensor::Dtype::U8,
                dims: vec![DimSpec::Fixed(1)],
            })
            .to_vec();
        let refused = read(&model, &[path.clone(), path.clone()]).unwrap_err();
        assert!(refused.detail.ends_with("--input NAME=FILE"), "{}", refused.detail);
        assert!(read(&model, &[format!("x={path}"), format!("y={path}")]).is_ok());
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
