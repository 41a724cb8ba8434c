//! [`FileKind`]: recognises, by their first bytes, the files that are often given in place of another.
//!
//! A parser would only report the first byte that it does not understand. This is for error messages,
//! and proves nothing about a file.

use std::{fmt, io};

use crate::ModelFile;

/// Enough for every signature, after some white space.
const HEAD_BYTES: usize = 64;

/// A format other than ONNX, which has no signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// What a Git clone has in place of a large file that was not downloaded.
    LfsPointer,
    /// `torch.save` has written these since PyTorch 1.6.
    Zip,
    Pickle,
    Safetensors,
    Gguf,
    Hdf5,
    Npy,
    Compressed,
    Html,
    Json,
}

impl FileKind {
    /// `None` for a file without a known signature.
    ///
    /// # Errors
    /// If reading fails.
    pub fn of(file: &ModelFile) -> io::Result<Option<Self>> {
        let head = file.read_at(0, HEAD_BYTES)?;
        let text = head.trim_ascii_start().to_ascii_lowercase();
        Ok(Some(match head[..] {
            // It starts with the length of its header, whose low bytes can look like any signature.
            [_, _, _, _, 0, 0, 0, 0, b'{', ..] => Self::Safetensors,
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            // The opcode PROTO and a version.
            [0x80, 2..=5, ..] => Self::Pickle,
            [b'G', b'G', b'U', b'F', ..] => Self::Gguf,
            [0x89, b'H', b'D', b'F', ..] => Self::Hdf5,
            [0x93, b'N', b'U', b'M', b'P', b'Y', ..] => Self::Npy,
            // gzip, zlib as joblib writes it, bzip2, xz and Zstandard.
            [0x1f, 0x8b, ..]
            | [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..]
            | [b'B', b'Z', b'h', ..]
            | [0xfd, b'7', b'z', b'X', b'Z', ..]
            | [0x28, 0xb5, 0x2f, 0xfd, ..] => Self::Compressed,
            [b'{', ..] => Self::Json,
            _ if head.starts_with(b"version https://git-lfs.github.com/spec/") => Self::LfsPointer,
            _ if text.starts_with(b"<!doctype html") || text.starts_with(b"<html") => Self::Html,
            _ => return Ok(None),
        }))
    }

    /// What to do with such a file if another was expected.
    #[must_use]
    pub const fn hint(self) -> &'static str {
        match self {
            Self::LfsPointer => "Download the file itself: run git lfs pull in the clone.",
            Self::Zip => {
                "Export a PyTorch model with torch.onnx.export, as docs/reference/models.md describes, \
                 or save a model of transformers with save_pretrained and import that folder. Unpack \
                 any other archive."
            }
            Self::Pickle => {
                "Loading a pickle runs its code, so load it yourself if you trust it. Then give a model \
                 of scikit-learn, XGBoost or LightGBM to palisade.import_model in Python, or export a \
                 PyTorch model with torch.onnx.export."
            }
            Self::Safetensors => {
                "It has only weights. Import the folder that has config.json and the tokenizer too."
            }
            Self::Gguf => {
                "Import the repository that it was converted from; --precision sets the bits."
            }
            Self::Hdf5 => "Export the model to ONNX with the library that saved it.",
            Self::Npy => "An array is an input. Give an .onnx file as the model.",
            Self::Compressed => {
                "Unpack it. If joblib wrote it, load it in Python and call palisade.import_model."
            }
            Self::Html => {
                "The download gave a page instead of the file. Download it again; on Hugging Face, its \
                 address has /resolve/ and not /blob/."
            }
            Self::Json => {
                "Give an .onnx file, or the folder that has config.json and the weights. For a model of \
                 XGBoost, load it in Python and call palisade.import_model."
            }
        }
    }
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LfsPointer => "a Git LFS pointer",
            Self::Zip => "a PyTorch file or another zip archive",
            Self::Pickle => "a Python pickle",
            Self::Safetensors => "a safetensors file",
            Self::Gguf => "a GGUF file",
            Self::Hdf5 => "an HDF5 file",
            Self::Npy => "a NumPy array",
            Self::Compressed => "a compressed file",
            Self::Html => "a web page",
            Self::Json => "JSON text",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::external::{ExternalDataError, inline_external_data};

    #[test]
    fn another_format_in_place_of_onnx_is_named() {
        let cases: [(&[u8], FileKind); 11] = [
            (b"version https://git-lfs.github.com/spec/v1\noid sha256:", FileKind::LfsPointer),
            (b"PK\x03\x04\0\0\x08\x08", FileKind::Zip),
            (b"\x80\x04\x95\x10\0\0\0\0\0\0\0", FileKind::Pickle),
            (b"\x48\0\0\0\0\0\0\0{\"a\":", FileKind::Safetensors),
            // A header of 640 bytes starts like a pickle.
            (b"\x80\x02\0\0\0\0\0\0{\"a\":", FileKind::Safetensors),
            (b"GGUF\x03\0\0\0", FileKind::Gguf),
            (b"\x89HDF\r\n", FileKind::Hdf5),
            (b"\x93NUMPY\x01\0", FileKind::Npy),
            (b"\x1f\x8b\x08\0", FileKind::Compressed),
            (b"\n<!DOCTYPE html>", FileKind::Html),
            (b"{\"learner\":", FileKind::Json),
        ];
        for (bytes, kind) in cases {
            let open = |_: &str| Err(ExternalDataError::TooLong);
            let error = inline_external_data(bytes.to_vec().into(), "a.onnx", open).unwrap_err();
            assert_eq!(error.to_string(), format!("the file is {kind}, not an ONNX model"));
            assert_eq!(error.hint(), Some(kind.hint()));
        }
    }

    #[test]
    fn onnx_and_an_empty_file_have_no_signature() {
        let digits = ModelFile::open("../../examples/digits/digits.onnx").unwrap();
        assert_eq!(FileKind::of(&digits).unwrap(), None);
        assert_eq!(FileKind::of(&Vec::new().into()).unwrap(), None);
    }
}
