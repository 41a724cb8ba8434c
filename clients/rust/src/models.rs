//! Models and inputs: reading them from files, and uploading and downloading them.
//!
//! A model is its ONNX file plus a manifest, which lists the hashes of the file and the model's
//! name, licence, inputs and outputs. Its root, a hash derived from the manifest, identifies the
//! model, so the same file under another name is another model. Inputs have manifests and roots too.

use std::fmt;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use palisade_api::registry::ModelState;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_clock::Deadline;
use palisade_keystore::file::read_user_file;
use palisade_model_files::{ModelFile, describe, external, npy};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{RequestLimits, RequestRecord, encode_input, pad_to};
use palisade_protocol::limits::{INPUT_BYTES_MAX, SMALL_INPUT_BYTES_MAX};
use palisade_protocol::manifest::{
    CHUNK_BYTES, FileDigest, InputManifest, InputSpec, ModelManifest,
};
use palisade_protocol::names::ListingName;
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_requests::{Card, JSON_BYTES_MAX, OUTPUTS_MAX, Request, RequestBody, Tensor};
use palisade_terminal::Task;

use crate::error::Result;
use crate::transport::Transport;
use crate::upload::Upload;

/// SPDX's expression for a licence that is not stated.
pub const LICENCE_UNKNOWN: &str = "NOASSERTION";
/// Maximum size of an input file: the elements and a header.
const NPY_BYTES_MAX: u64 = INPUT_BYTES_MAX + (64 << 10);
/// How long a node may take to get the manifest of a ready model, and the interval at which it is asked.
const MANIFEST_WAIT: Duration = Duration::from_secs(10);
const MANIFEST_POLL: Duration = Duration::from_millis(500);

/// A model with its file, which stays on the disk.
#[derive(Clone, Debug)]
pub struct ModelHandle {
    pub manifest: ModelManifest,
    /// The ONNX file, with its external data inlined. Empty after [`Self::registered`].
    pub file: ModelFile,
    /// The listing that its jobs name, and their proofs show. See [`Self::listed`].
    pub listing: Option<ListingName>,
}

/// The requests of one job with their limits, and a job secret that keeps others from guessing them.
#[derive(Clone, PartialEq, Eq)]
pub struct JobInput {
    pub manifest: InputManifest,
    /// The file, as [`encode_input`] writes it.
    pub bundle: Vec<u8>,
}

impl fmt::Debug for JobInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobInput").field("manifest", &self.manifest).finish_non_exhaustive()
    }
}

impl ModelHandle {
    /// Reads an ONNX file with its external data. The model is named after the file.
    ///
    /// This does not check that validators can run the model; `palisade run --local` does.
    ///
    /// # Errors
    /// `model.refused` if the file is malformed or too large, or a job cannot supply its inputs.
    pub fn read(path: impl AsRef<Path>) -> Result<Self> {
        Self::read_as(path.as_ref(), None, LICENCE_UNKNOWN)
    }

    /// As [`Self::read`], with a name and an SPDX licence expression, which are part of the root.
    pub fn read_as(path: &Path, name: Option<&str>, licence: &str) -> Result<Self> {
        Self::read_checked(path, name, licence, |_| Ok(()))
    }

    /// As [`Self::read_as`], for programs that contain the engine. `check` gets the file with its
    /// external data inlined, and can reject it before the manifest is created.
    pub fn read_checked(
        path: &Path,
        name: Option<&str>,
        licence: &str,
        check: impl FnOnce(&ModelFile) -> Result<()>,
    ) -> Result<Self> {
        let file = external::read_model(path).map_err(|error| {
            let code = match error {
                external::ExternalDataError::Open(_) => ErrorCode::FileUnreadable,
                _ => ErrorCode::ModelRefused,
            };
            let problem = Problem::new(code, printable(&format!("{}: {error}", path.display())));
            error.hint().into_iter().fold(problem, Problem::hint)
        })?;
        check(&file)?;
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        Self::from_file(file, name.unwrap_or(&stem), licence)
    }

    /// As [`Self::read_as`], for an ONNX file without external data.
    pub fn from_file(file: impl Into<ModelFile>, name: &str, licence: &str) -> Result<Self> {
        let file = file.into();
        let manifest = describe::create_manifest(&file, name, licence, describe::FREE_AXIS_MAX)
            .map_err(|error| {
                Problem::new(ErrorCode::ModelRefused, printable(&error.to_string()))
            })?;
        if !manifest.card.is_empty() {
            check_own_card(&manifest.card).map_err(|why| {
                let text = format!("the entry {} of the file: {why:.300}", describe::CARD_KEY);
                Problem::new(ErrorCode::ModelRefused, printable(&text))
                    .hint("In Python, palisade.import_model writes such a file.")
            })?;
        }
        Ok(Self { manifest, file, listing: None })
    }

    /// The same model with an encoded [`Card`], which names its task. The card is part of the root.
    ///
    /// # Errors
    /// `model.refused` if the card is too large.
    pub fn with_card(mut self, card: Vec<u8>) -> Result<Self> {
        self.manifest.card = card;
        self.manifest.check().map_err(|error| Problem::new(ErrorCode::ModelRefused, error))?;
        Ok(self)
    }

    /// The model's task and what it needs; `None` if it only takes tensors.
    #[must_use]
    pub fn card(&self) -> Option<Card> {
        Card::from_bytes(&self.manifest.card)
    }

    /// Turns arrays into the model's input tensors, of which `into` makes a request. The name can be
    /// omitted if the model has only one input.
    ///
    /// # Errors
    /// `input.refused` if names, types or shapes do not fit the model.
    pub fn tensors(&self, arrays: Vec<(Option<String>, npy::Array)>) -> Result<Vec<Tensor>> {
        npy::tensors(&self.manifest, arrays).map_err(|error| {
            let text = format!("{error}; the model takes {}", describe_inputs(&self.manifest));
            Problem::new(ErrorCode::InputRefused, printable(&text))
        })
    }

    /// Reads a `.npy` file as a request for all outputs of a model that has only one input.
    pub fn read_request(&self, path: impl AsRef<Path>) -> Result<Request> {
        self.tensors(vec![(None, read_array(path.as_ref())?)]).map(Request::from)
    }

    /// Applies those of the validators' checks that need only the manifest. Whether a text is too long or a
    /// schema is supported shows only in the job.
    ///
    /// # Errors
    /// `input.refused` or `output.refused` for the first request that the model does not take.
    pub fn check_requests(&self, requests: &[Request]) -> Result<()> {
        if requests.is_empty() {
            refuse!(ErrorCode::InputRefused, "a job needs at least one request");
        }
        let card = self.card();
        for (index, request) in requests.iter().enumerate() {
            self.check_request(request, card.as_ref()).map_err(|mut problem| {
                if requests.len() > 1 {
                    problem.detail = format!("request {index}: {}", problem.detail);
                }
                problem
            })?;
        }
        Ok(())
    }

    /// As [`Self::check_requests`], for a caller that checks many one by one. `card` is [`Self::card`].
    ///
    /// # Errors
    /// `input.refused` or `output.refused`.
    pub fn check_request(&self, request: &Request, card: Option<&Card>) -> Result<()> {
        let refused = |text: String| {
            let problem = Problem::new(ErrorCode::InputRefused, printable(&text));
            match request.body {
                // The code's own hint is about files of tensors.
                RequestBody::Tensors { .. } => problem,
                _ => problem.hint("`palisade model show MODEL` shows what the model takes."),
            }
        };
        if let RequestBody::Tensors { outputs, .. } = &request.body {
            self.check_outputs(outputs)?;
        }
        request.check(&self.manifest, card).map_err(|refusal| refused(refusal.message))?;
        // The check has seen each value of a row.
        if matches!(request.body, RequestBody::Table { .. })
            && request.encoded_len() <= JSON_BYTES_MAX
        {
            return Ok(());
        }
        // This finds too much JSON, numbers that are not finite, and elements that do not match a shape.
        Request::from_bytes(&request.to_bytes())
            .map(drop)
            .map_err(|error| refused(error.to_string()))
    }

    /// Downloads the manifest of a stored or registered model, and verifies it against the root. There is no search
    /// by the name in a manifest, because anybody can upload a model under any name.
    pub fn find(transport: &Transport, root: &Digest) -> Result<ModelManifest> {
        let manifest: ModelManifest =
            decode_canonical(&transport.model(root)?.manifest).map_err(|error| {
                Problem::new(ErrorCode::ApiBadRequest, format!("manifest: {error}"))
            })?;
        // The manifest has the hashes of the file, so this check makes a download from any node safe.
        if manifest.root() != *root {
            refuse!(ErrorCode::ApiBadRequest, "the node sent the wrong manifest for {root}");
        }
        Ok(manifest)
    }

    /// A model that the network holds, without its file. That is all that jobs need, except that a member
    /// needs the file once, for its deposit, and that a model which was dropped cannot be pushed again.
    pub fn registered(transport: &Transport, root: &Digest) -> Result<Self> {
        // A node that does not store a ready model is asking its peers for the manifest.
        let is_on_its_way = |problem: &Problem| {
            problem.code == ErrorCode::ModelUnknown
                && transport.registry_entry(root).is_ok_and(|it| it.state == ModelState::Ready)
        };
        let deadline = Deadline::after(MANIFEST_WAIT.min(transport.timeouts().retry));
        let mut is_reported = false;
        let manifest = loop {
            match transport.on_any_node(|node| Self::find(node, root)) {
                Err(problem) if !deadline.passed() && is_on_its_way(&problem) => {
                    if !std::mem::replace(&mut is_reported, true) {
                        transport.progress("waiting for the node to fetch the model's manifest");
                    }
                    std::thread::sleep(MANIFEST_POLL);
                }
                found => break found?,
            }
        };
        Ok(Self { manifest, file: Vec::new().into(), listing: None })
    }

    /// Whether the known nodes have only the manifest. Otherwise this selects a node with the file, for
    /// [`Self::download`].
    #[must_use]
    pub fn is_file_missing_at(&self, transport: &Transport) -> bool {
        let start = transport.on_any_node(|node| node.blob(&self.manifest.file.sha256, 0));
        start.is_err_and(|problem| problem.code == ErrorCode::BlobMissing)
    }

    /// Downloads a stored model to a temporary file, and verifies it against the root. If only members may
    /// use the chain, nodes refuse that with `model.private`.
    pub fn download(transport: &Transport, root: &Digest) -> Result<Self> {
        let manifest = Self::find(transport, root)?;
        manifest.check().map_err(|error| Problem::new(ErrorCode::ModelRefused, error))?;
        let FileDigest { sha256: hash, size, ref chunks } = manifest.file;
        let wrong = || {
            Problem::new(ErrorCode::BlobDigest, format!("the node sent the wrong file for {hash}"))
        };
        let not_written = |error: io::Error| {
            Problem::new(ErrorCode::StorageFailed, format!("temporary file of the model: {error}"))
                .hint(format!("Set TMPDIR to a folder with {size} bytes of free space."))
        };
        let mut file = tempfile::tempfile().map_err(not_written)?;
        let task = Task::bytes("downloading the model", size);
        for (offset, expected) in (0..size).step_by(CHUNK_BYTES).zip(chunks) {
            let chunk = transport.blob(&hash, offset)?;
            if chunk.is_empty() {
                refuse!(ErrorCode::BlobMissing, "the node sent {offset} of {size} bytes of {hash}");
            }
            // Each chunk is checked before it is written, so a node cannot fill the disk with other bytes.
            if chunk.len() > CHUNK_BYTES || sha256(&chunk) != *expected {
                return Err(wrong());
            }
            file.write_all(&chunk).map_err(not_written)?;
            task.set(offset);
        }
        let file = ModelFile::from_file(file).map_err(not_written)?;
        if file.digest(drop).map_err(not_written)? != manifest.file {
            return Err(wrong());
        }
        Ok(Self { manifest, file, listing: None })
    }

    /// The hash that identifies the model.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.manifest.root()
    }

    /// Rejects a model that is larger than a chain allows.
    pub fn check_size(&self, params: &Params) -> Result<()> {
        let bytes = self.manifest.file.size;
        let max = params.model_bytes_max;
        if bytes > max {
            let text = format!("a file of {bytes} bytes, but model_bytes_max is {max}");
            return Err(Problem::new(ErrorCode::ModelRefused, text).hint(
                "Quantise the model, or ask the validators to raise the parameter, up to 16 GiB: \
                 palisade gov propose --help.",
            ));
        }
        Ok(())
    }

    /// Checks that a job can return the outputs with these names. No name means all outputs.
    ///
    /// # Errors
    /// `output.refused` if a name is unknown or repeated, or the names are too many.
    pub fn check_outputs(&self, names: &[String]) -> Result<()> {
        let known = || self.manifest.outputs.iter().map(|output| &output.name);
        let count = if names.is_empty() { known().len() } else { names.len() };
        let is_repeated = |name: &&String| names.iter().filter(|other| other == name).count() > 1;
        let reason = if count > OUTPUTS_MAX {
            format!("{count} outputs, but a job returns at most {OUTPUTS_MAX}")
        } else if let Some(name) = names.iter().find(|name| !known().any(|known| known == *name)) {
            format!("unknown output {name:?}")
        } else if let Some(name) = names.iter().find(is_repeated) {
            format!("output {name:?} is chosen twice")
        } else {
            return Ok(());
        };
        let known: Vec<String> = known().map(|name| format!("{name:?}")).collect();
        refuse!(ErrorCode::OutputRefused, "{reason}; the model has {}", known.join(", "))
    }

    /// Lists the outputs with the lengths that the file declares. Decodes its graph again.
    pub(crate) fn describe_output_sizes(&self) -> Option<String> {
        let sizes = describe::declared_output_bytes(&self.file).ok()?;
        let sizes = sizes.iter().map(|(name, bytes)| (name.as_str(), *bytes));
        Some(describe::list_output_sizes(sizes)).filter(|list| !list.is_empty())
    }

    /// The upload of this model. On an open chain, anybody can download it afterwards.
    pub(crate) fn upload(&self) -> Upload<'_> {
        Upload::new(self.root(), encode(&self.manifest), &self.manifest.file, self.file.clone())
    }
}

/// The card of a text model comes from its import, and is not in the file.
fn check_own_card(bytes: &[u8]) -> Result<(), String> {
    let card: Card = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    card.check()?;
    card.table.map(drop).ok_or_else(|| "only the card of a table can be there".to_owned())
}

impl JobInput {
    /// The input of a job whose requests get equal shares of its limits. Orders build their own inputs;
    /// this is for running a job by other means.
    ///
    /// # Errors
    /// `input.refused` if the requests are more or longer than any chain allows.
    pub fn new(secret: &JobSecret, requests: &[Request], job: JobLimits) -> Result<Self> {
        let share = RequestLimits::share_of(job, count_of(requests));
        Self::with_limits(secret, requests, std::iter::repeat(share), 0)
    }

    /// The file is padded to at least `bytes_min`.
    pub(crate) fn with_limits(
        secret: &JobSecret,
        requests: &[Request],
        limits: impl Iterator<Item = RequestLimits>,
        bytes_min: u64,
    ) -> Result<Self> {
        let encoded: Vec<_> = requests.iter().map(Request::to_bytes).collect();
        let records: Vec<_> = encoded
            .iter()
            .zip(limits)
            .map(|(bytes, limits)| RequestRecord { limits, bytes })
            .collect();
        let mut bundle = encode_input(secret, &records)
            .map_err(|error| Problem::new(ErrorCode::InputRefused, error))?;
        pad_to(&mut bundle, bytes_min);
        Ok(Self::from_bundle(bundle))
    }

    /// The input with this file, which is not checked.
    #[must_use]
    pub fn from_bundle(bundle: Vec<u8>) -> Self {
        Self { manifest: InputManifest::of(&bundle), bundle }
    }

    /// The job secret; `None` if the bundle is too short to be valid.
    #[must_use]
    pub fn secret(&self) -> Option<JobSecret> {
        JobSecret::of_bundle(&self.bundle)
    }

    /// Whether it is sent together with its job, instead of being uploaded before.
    pub(crate) fn is_small(&self) -> bool {
        encode(&self.manifest).len() + self.bundle.len() <= SMALL_INPUT_BYTES_MAX
    }

    /// The hash that identifies the input. It depends on the secret.
    #[must_use]
    pub fn root(&self) -> Digest {
        self.manifest.root()
    }

    pub(crate) fn upload(&self, transport: &Transport) -> Result<()> {
        let manifest = encode(&self.manifest);
        let file = self.bundle.clone().into();
        Upload::new(self.root(), manifest, &self.manifest.bundle, file).send(transport)
    }
}

/// Reads a `.npy` file.
///
/// # Errors
/// `input.refused` if it is malformed, too large, or of a type that models cannot take.
pub fn read_array(path: &Path) -> Result<npy::Array> {
    npy::read(&read_user_file(path, NPY_BYTES_MAX, ErrorCode::InputRefused)?).map_err(|error| {
        Problem::new(ErrorCode::InputRefused, format!("{}: {error}", path.display()))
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

pub(crate) fn count_of(requests: &[Request]) -> u32 {
    u32::try_from(requests.len()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use palisade_api::Exit;
    use palisade_protocol::manifest::{DimSpec, OutputSpec};
    use palisade_protocol::tensor::Dtype;

    use super::*;

    #[test]
    fn invalid_npy_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.npy");
        // Magic, version 1.0, header length as a little-endian u16, header, and no elements.
        let file = |header: &str| {
            let length = u8::try_from(header.len()).unwrap();
            [&b"\x93NUMPY\x01\0"[..], &[length, 0], header.as_bytes()].concat()
        };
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
            std::fs::write(&path, bad).unwrap();
            let refused = read_array(&path).unwrap_err();
            assert!(refused.detail.contains("x.npy"), "{}", refused.detail);
            assert_eq!(refused.code, ErrorCode::InputRefused);
            assert_eq!(refused.exit_code, Exit::Rejected.code());
        }
        let missing = read_array(Path::new("nowhere.npy")).unwrap_err();
        assert_eq!(missing.code, ErrorCode::FileUnreadable);
        assert!(missing.detail.contains("nowhere.npy"), "{}", missing.detail);
    }

    #[test]
    fn a_model_that_is_too_large_names_the_parameter() {
        let mut model = ModelHandle::read("../../examples/demo/echo.onnx").unwrap();
        for params in [Params::local(), Params::network()] {
            model.manifest.file.size = 8 << 30;
            model.check_size(&params).unwrap();
            model.manifest.file.size += 1;
            let detail = model.check_size(&params).unwrap_err().detail;
            assert_eq!(detail, "a file of 8589934593 bytes, but model_bytes_max is 8589934592");
        }
    }

    #[test]
    fn a_choice_of_outputs_is_checked() {
        let mut model = ModelHandle::read("../../examples/digits/digits.onnx").unwrap();
        assert_eq!(model.describe_output_sizes().unwrap(), r#""probs" 40, "label" 8"#);
        let check = |model: &ModelHandle, names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            model.check_outputs(&names).map_err(|problem| problem.detail)
        };
        assert_eq!((check(&model, &[]), check(&model, &["label", "probs"])), (Ok(()), Ok(())));
        let unknown = check(&model, &["label", "lable"]).unwrap_err();
        assert_eq!(unknown, r#"unknown output "lable"; the model has "probs", "label""#);
        assert!(check(&model, &["label"; 2]).unwrap_err().contains("chosen twice"));
        let output = |number| OutputSpec { name: format!("y{number}"), dtype: None, rank: None };
        model.manifest.outputs = (1..=65).map(output).collect();
        let all = check(&model, &[]).unwrap_err();
        assert!(all.starts_with("65 outputs, but a job returns at most 64"), "{all}");
        assert_eq!(check(&model, &["y65"]), Ok(()));
        model.manifest.outputs.pop();
        assert_eq!(check(&model, &[]), Ok(()));
    }

    #[test]
    fn inputs_are_described_with_type_and_shape() {
        let mut model = ModelHandle::read("../../examples/demo/echo.onnx").unwrap().manifest;
        model.inputs.clear();
        assert_eq!(describe_inputs(&model), "no input");
        let input = |name: &str, dims| InputSpec { name: name.to_owned(), dtype: Dtype::F32, dims };
        model.inputs =
            vec![input("x", vec![DimSpec::UpTo(16), DimSpec::Fixed(8)]), input("\x1b[2J", vec![])];
        assert_eq!(describe_inputs(&model), r#""x" f32[0..16, 8], "\u{1b}[2J" f32[]"#);
    }
}
