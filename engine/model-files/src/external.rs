//! Inlines the external data of an ONNX model, on the client before it uploads the model.
//!
//! Exporters write large constants to separate files, but a job has only one model file. The model
//! says which files those are, and the result is public. So they must be named like the model:
//! otherwise a downloaded model could publish any file that lies beside it.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use palisade_onnx_format::{ExternalData, FormatError, InlinedPart, plan_inlining};
use palisade_protocol::limits::MODEL_BYTES_MAX;
use thiserror::Error;

use crate::folder::{Folder, FolderError, Links, open_named};
use crate::{FileKind, ModelFile};

/// Why a model cannot be made into one file.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ExternalDataError {
    /// The model file itself cannot be opened.
    #[error(transparent)]
    Open(FolderError),
    #[error("the file is {0}, not an ONNX model")]
    OtherFormat(FileKind),
    #[error("external data {0:?} is a Git LFS pointer")]
    LfsPointer(String),
    /// The model is malformed.
    #[error(transparent)]
    Model(#[from] FormatError),
    #[error(
        "external data {0:?} is not named like the model: NAME.onnx may only use NAME.onnx.data or \
         NAME.onnx_data in its own folder"
    )]
    Name(String),
    #[error("external data {location:?}: {error}")]
    Unreadable { location: String, error: FolderError },
    #[error("external data {0:?} is shorter than the model says")]
    TooShort(String),
    #[error("the model has more than {MODEL_BYTES_MAX} bytes")]
    TooLong,
    #[error("cannot copy the model to a temporary file: {0}")]
    Io(#[from] io::Error),
}

impl ExternalDataError {
    /// What the user can do about it, where the error does not say.
    #[must_use]
    pub const fn hint(&self) -> Option<&'static str> {
        match self {
            Self::OtherFormat(kind) => Some(kind.hint()),
            Self::LfsPointer(_) => Some(FileKind::LfsPointer.hint()),
            Self::Name(_) => Some(
                "Every validator gets a model's files. \
                 If that file does hold weights, save the model again: \
                 onnx.save(onnx.load(PATH), 'NAME.onnx', save_as_external_data=True, \
                 location='NAME.onnx.data')",
            ),
            Self::Unreadable { .. } | Self::TooShort(_) => {
                Some("Put the complete data file beside the model, as a file and not as a link.")
            }
            Self::Model(_) => Some(
                "Give a complete .onnx file, or the folder that has config.json and the weights. \
                 docs/reference/models.md says how to export other models.",
            ),
            Self::Io(_) => Some("Set TMPDIR to a folder with enough free space for the model."),
            _ => None,
        }
    }
}

/// Opens the ONNX file at `path`. If it has external data, the result is a temporary file.
pub fn read_model(path: &Path) -> Result<ModelFile, ExternalDataError> {
    let model = ModelFile::from_file(open_named(path).map_err(ExternalDataError::Open)?)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    inline_external_data(model, &name, |data| {
        let open = || Folder::around(path)?.open(data, Links::None);
        let unreadable = |error| ExternalDataError::Unreadable { location: data.to_owned(), error };
        Ok(ModelFile::from_file(open().map_err(unreadable)?)?)
    })
}

/// Returns `model`, whose file name is `name`, or a temporary file with its external data inlined.
/// `open` is called once for each data file, with a file name that is checked against `name`.
pub fn inline_external_data<E: From<ExternalDataError> + From<FormatError> + From<io::Error>>(
    model: ModelFile,
    name: &str,
    mut open: impl FnMut(&str) -> Result<ModelFile, E>,
) -> Result<ModelFile, E> {
    if let Some(kind) = FileKind::of(&model)? {
        return Err(ExternalDataError::OtherFormat(kind).into());
    }
    check_length(model.len())?;
    let mut files = BTreeMap::new();
    let locate = |external: &ExternalData| -> Result<_, E> {
        let location = external.location.trim_start_matches("./");
        if !is_named_like(name, location) {
            return Err(ExternalDataError::Name(external.location.clone()).into());
        }
        if !files.contains_key(location) {
            let data = open(location)?;
            // Weights can start with any bytes, so the short signatures mean nothing here.
            if FileKind::of(&data)? == Some(FileKind::LfsPointer) {
                return Err(ExternalDataError::LfsPointer(location.to_owned()).into());
            }
            files.insert(location.to_owned(), data);
        }
        let file = &files[location];
        let start = external.offset;
        let end = external.length.map_or(file.len(), |length| start.saturating_add(length));
        if start.max(end) > file.len() {
            return Err(ExternalDataError::TooShort(location.to_owned()).into());
        }
        Ok((file.clone(), start..end))
    };
    let Some(parts) = plan_inlining(model.reader(), model.len(), locate)? else {
        return Ok(model);
    };
    check_length(parts.iter().map(InlinedPart::bytes).fold(0, u64::saturating_add))?;
    Ok(concatenate(&model, &parts)?)
}

const fn check_length(bytes: u64) -> Result<(), ExternalDataError> {
    if bytes > MODEL_BYTES_MAX { Err(ExternalDataError::TooLong) } else { Ok(()) }
}

/// Exporters write `model.onnx.data`, `model.onnx_data` and `model.onnx_data_1`. A shared stem is
/// not enough, because the model's author chooses its name, too: `wallet.onnx` and `wallet.data`.
fn is_named_like(model: &str, location: &str) -> bool {
    let suffix = location.strip_prefix(model).and_then(|rest| rest.strip_prefix(['.', '_']));
    let number = suffix.and_then(|suffix| suffix.strip_prefix("data"));
    let is_number = |text: &str| text.chars().all(|c| c.is_ascii_digit() || "._-".contains(c));
    model.ends_with(".onnx") && number.is_some_and(is_number)
}

fn concatenate(model: &ModelFile, parts: &[InlinedPart<ModelFile>]) -> io::Result<ModelFile> {
    let mut output = BufWriter::with_capacity(1 << 20, tempfile::tempfile()?);
    for part in parts {
        let (mut input, start) = match part {
            InlinedPart::Header(header) => {
                output.write_all(header)?;
                continue;
            }
            InlinedPart::Model(range) => (model.reader(), range.start),
            InlinedPart::Data(file, range) => (file.reader(), range.start),
        };
        input.seek(SeekFrom::Start(start))?;
        if io::copy(&mut input.take(part.bytes()), &mut output)? != part.bytes() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    ModelFile::from_file(output.into_inner()?)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use tempfile::TempDir;

    use super::*;

    /// The field numbers from a model down to an initializer of its graph.
    const INITIALIZER: &[u32] = &[7, 5];

    /// `content` within length-delimited fields, of which the first is the outermost.
    fn within(fields: &[u32], content: &[u8]) -> Vec<u8> {
        fields.iter().rfold(content.to_vec(), |content, field| {
            let mut outer = Vec::new();
            prost::encoding::bytes::encode(*field, &content, &mut outer);
            outer
        })
    }

    /// A `TensorProto` whose external data has these entries, such as `location=a offset=8`.
    fn tensor(entries: &str) -> Vec<u8> {
        let entries = entries.split(' ').flat_map(|entry| {
            let (key, value) = entry.split_once('=').unwrap();
            within(&[13], &[within(&[1], key.as_bytes()), within(&[2], value.as_bytes())].concat())
        });
        entries.chain([14 << 3, 1]).collect()
    }

    fn folder(files: &[&str]) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        for path in files.iter().map(|file| folder.path().join(file)) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "0123456789").unwrap();
        }
        folder
    }

    fn read(folder: &TempDir, model: &[u8]) -> Result<Vec<u8>, ExternalDataError> {
        let path = folder.path().join("m.onnx");
        fs::write(&path, model)?;
        Ok(read_model(&path)?.to_vec()?)
    }

    #[test]
    fn constants_are_inlined_in_graphs_attributes_and_functions() {
        let folder = folder(&["m.onnx.data", "m.onnx_data_1"]);
        let producer = within(&[2], b"exporter");
        let note = within(&[6], b"/home/alice");
        for place in [INITIALIZER, &[7, 1, 5, 5], &[7, 1, 5, 6, 5], &[25, 7, 5, 5], &[25, 11, 5]] {
            for (entries, data) in [
                ("location=m.onnx.data offset=2 length=3", "234"),
                ("location=./m.onnx_data_1 offset=8", "89"),
            ] {
                let model = [&note[..], &within(place, &tensor(entries)), &producer].concat();
                let inlined = within(place, &within(&[9], data.as_bytes()));
                assert_eq!(read(&folder, &model).unwrap(), [&inlined[..], &producer].concat());
                let whole = [&note[..], &inlined].concat();
                assert_eq!(read(&folder, &whole).unwrap(), whole);
            }
        }
    }

    #[test]
    fn external_data_comes_only_from_files_named_like_the_model() {
        let others =
            ["secrets/password", "m.data", "m.onnx.key", "m.onnx_data/1", "a/m.onnx.data", ".env"];
        let folder = folder(&others);
        let refused = |location: &str| {
            let model = within(INITIALIZER, &tensor(&format!("location={location}")));
            read(&folder, &model).unwrap_err()
        };
        for location in others.into_iter().chain(["../m.onnx.data", "/etc/passwd"]) {
            assert!(matches!(refused(location), ExternalDataError::Name(_)), "{location}");
        }
        assert!(!is_named_like("customer", "customer_data"));
        symlink("m.data", folder.path().join("m.onnx.data")).unwrap();
        assert!(refused("m.onnx.data").to_string().contains("symbolic link"));
    }

    #[test]
    fn malformed_and_oversized_models_are_refused() {
        let folder = folder(&["m.onnx.data"]);
        let sparse = File::create(folder.path().join("m.onnx_data")).unwrap();
        sparse.set_len(MODEL_BYTES_MAX / 64).unwrap();
        let model = |entries| within(INITIALIZER, &tensor(entries));
        for (model, why) in [
            (model("offset=1"), "no location"),
            (model("location=m.onnx.data offset=-1"), "not a number"),
            (model("location=m.onnx.data offset=11"), "shorter"),
            (model("location=m.onnx.data offset=8 length=18446744073709551615"), "shorter"),
            (model("location=m.onnx.data1"), "No such file"),
            (model("location=m.onnx_data").repeat(64), "more than"),
            (model("location=m.onnx.data")[..9].to_vec(), "truncated"),
            (within(&[7], &within(&[1, 5, 6].repeat(40), &[])), "nested"),
        ] {
            let error = read(&folder, &model).unwrap_err().to_string();
            assert!(error.contains(why), "{why}: {error}");
        }
    }

    #[test]
    fn an_inlined_model_may_exceed_4_gib() {
        let model = within(INITIALIZER, &tensor("location=a"));
        let locate = |_: &_| Ok::<_, ExternalDataError>(((), 0..1 << 32));
        let parts = plan_inlining(io::Cursor::new(&model), model.len() as u64, locate).unwrap();
        let header = |field: u8, rest: u8| {
            InlinedPart::Header(vec![field << 3 | 2, 128 + rest, 128, 128, 128, 16])
        };
        let data = InlinedPart::Data((), 0..1 << 32);
        assert_eq!(parts.unwrap(), [header(7, 12), header(5, 6), header(9, 0), data]);
    }
}
