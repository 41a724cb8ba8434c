//! Loads a model once for all jobs that use it.
//!
//! The *loader* is a sandboxed process that gets the ONNX file and no input. Its result depends on the
//! file alone, and is the same on every host: the images of graph and tokenizer, or the reason why the
//! file is refused. A last byte tells which. The node keeps these bytes in a sealed file without reading
//! them, and every runner maps that, so a model that was loaded long ago runs exactly as a new one.
//!
//! ```text
//! file     [tokenizer, settings and template] ‖ graph
//! result   image of the graph ‖ [image of the text files] ‖ length of the latter ‖ 0
//! ```

use std::io::{self, Read, Seek, SeekFrom, Write};

use palisade_onnx::{Image, Limits, Model, ModelError};
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::engine::loaded_bytes_max;
use palisade_text::{HEAD_PREFIX_BYTES, Text, TextFiles, head_bytes};
use sha2::{Digest as _, Sha256};

use crate::report::{REMARK_BYTES_MAX, RefusalReason, truncated};
use crate::request::LoadRequest;
use crate::run::{AcceptedModel, GraphForm, RunFailure};

const IMAGE: u8 = 0;
const FAILURE: u8 = 1;

/// Fuel for constant folding per byte of the file: enough to transpose or dequantise all weights.
const FOLDING_FUEL_PER_BYTE: u64 = 4;
/// Memory for constant folding per byte of the file: an 8-bit weight, and the same in f32.
const FOLDING_BYTES_PER_BYTE: u64 = 5;
/// Further memory for folding, which a file of any length gets.
const FOLDING_BYTES_BASE: u64 = 16 << 20;
/// Folding may grow a model to this size, and a larger one by a quarter of it.
const FOLDED_BYTES_MAX: u64 = 1 << 30;

impl Canonical for RunFailure {
    const BYTES_MAX: usize = REMARK_BYTES_MAX + 64;
}

/// The limits with which validators load a file of this length.
fn limits(file_bytes: u64) -> Limits {
    let folded_max = FOLDED_BYTES_MAX.max(file_bytes.saturating_add(FOLDED_BYTES_MAX / 4));
    Limits {
        memory: loaded_bytes_max(file_bytes),
        folding_fuel: file_bytes.saturating_mul(FOLDING_FUEL_PER_BYTE),
        folding_memory: file_bytes
            .saturating_mul(FOLDING_BYTES_PER_BYTE)
            .saturating_add(FOLDING_BYTES_BASE)
            .min(folded_max),
        ..Limits::default()
    }
}

/// Runs all checks of the engine that need no input, in the calling process. Neither weights nor
/// a tokenizer are read.
///
/// # Errors
/// The outer error if the file cannot be read, and the inner one if validators would refuse it.
pub fn check_model(mut file: impl Read + Seek) -> io::Result<Result<(), ModelError>> {
    let limits = limits(file.seek(SeekFrom::End(0))?);
    Model::check(file, &limits)
}

/// Passes a file to `consume`, and returns the result only if the whole file is that of the request. So a
/// damaged copy is always an error of this host, and never a verdict on the model.
pub(crate) fn verified<T>(
    request: &LoadRequest,
    file: &mut dyn Read,
    consume: impl FnOnce(&mut dyn Read) -> io::Result<T>,
) -> io::Result<T> {
    let mut file = HashingReader { file, hasher: Sha256::new() }.take(request.file_bytes);
    let result = consume(&mut file)?;
    // `consume` stops early if it refuses the model, and the hash needs the whole file.
    io::copy(&mut file, &mut io::sink())?;
    let is_complete = file.limit() == 0;
    if !is_complete || file.into_inner().hasher.finalize()[..] != request.sha256.0 {
        return Err(io::Error::other("the model does not match its manifest"));
    }
    Ok(result)
}

struct HashingReader<'a> {
    file: &'a mut dyn Read,
    hasher: Sha256,
}

impl Read for HashingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        self.hasher.update(&buffer[..length]);
        Ok(length)
    }
}

/// A model in the memory of the process that has read its file.
pub(crate) struct ModelParts {
    pub(crate) graph: Model,
    /// The image of tokenizer and template; empty if the model has none.
    pub(crate) text: Vec<u8>,
}

/// Loads a model's file in one pass. The errors are those of [`check_model`].
pub(crate) fn load(
    request: &LoadRequest,
    file: &mut dyn Read,
) -> io::Result<Result<ModelParts, RunFailure>> {
    verified(request, file, |file| {
        let mut head = Vec::new();
        file.take(HEAD_PREFIX_BYTES as u64).read_to_end(&mut head)?;
        let length = head_bytes(&head).unwrap_or(0);
        file.take(length.saturating_sub(head.len()) as u64).read_to_end(&mut head)?;
        // In a file without a head, the bytes that were read belong to the graph.
        let read_ahead = head.split_off(length.min(head.len()));
        let mut rest = read_ahead.as_slice().chain(file);
        let rest_bytes = request.file_bytes - head.len() as u64;
        let text = match compile_text(head) {
            Ok(text) => text,
            Err(failure) => return Ok(Err(failure)),
        };
        let graph = Model::read(&mut rest, rest_bytes, &limits(request.file_bytes))?;
        Ok(graph.map(|graph| ModelParts { graph, text }).map_err(RunFailure::from))
    })
}

fn compile_text(head: Vec<u8>) -> Result<Vec<u8>, RunFailure> {
    if head.is_empty() {
        return Ok(Vec::new());
    }
    let image = TextFiles::from_head(&head).and_then(|files| files.compile());
    image.map_err(|refusal| RunFailure::refused(RefusalReason::UnsupportedText, refusal))
}

/// Writes what [`read`] reads.
pub(crate) fn write(model: Result<ModelParts, RunFailure>, out: &mut dyn Write) -> io::Result<()> {
    match model {
        Ok(ModelParts { graph, text }) => {
            graph.write_image(out)?;
            out.write_all(&text)?;
            out.write_all(&text.len().to_le_bytes())?;
            out.write_all(&[IMAGE])
        }
        Err(mut failure) => {
            // It can quote the file, and a longer one would exceed the limit with which `read`
            // decodes it.
            failure.remark = truncated(&failure.remark);
            out.write_all(&encode(&failure))?;
            out.write_all(&[FAILURE])
        }
    }
}

/// The result of loading; `None` if the bytes are not those of a loader.
pub(crate) fn read(loaded: &'static [u8]) -> Option<Result<AcceptedModel<'static>, RunFailure>> {
    match loaded.split_last()? {
        (&IMAGE, rest) => {
            let (images, length) = rest.split_last_chunk()?;
            let (graph, text) =
                images.split_at(images.len().checked_sub(usize::from_le_bytes(*length))?);
            open(GraphForm::Image(Image::new(graph).ok()?), text).map(Ok)
        }
        (&FAILURE, failure) => decode_canonical(failure).ok().map(Err),
        _ => None,
    }
}

/// `None` if the image of the text files is damaged.
pub(crate) fn open<'a>(graph: GraphForm<'a>, text: &'a [u8]) -> Option<AcceptedModel<'a>> {
    let text = if text.is_empty() { None } else { Some(Text::open(text)?) };
    Some(AcceptedModel { graph, text })
}
