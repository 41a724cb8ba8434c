//! [`Checkpoint`]: the tensors of a model's safetensors files, which are read a few rows at a time.
//!
//! The format is specified at <https://github.com/huggingface/safetensors#format>.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use half::{bf16, f16};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_sdk::{ModelFile, Result};
use safetensors::Dtype;
use safetensors::tensor::Metadata;

use super::config::Config;
use super::json::{self, SETTINGS_MEMORY_MAX};
use super::{ImportSource, other_ways};

const WEIGHTS: &str = "model.safetensors";
const INDEX: &str = "model.safetensors.index.json";
/// For the headers of all shards together. A tensor takes about 100 bytes.
const HEADER_BYTES_MAX: u64 = 4 << 20;
/// For a module of sentence-transformers, which has two tensors. A source can list many modules.
const MODULE_HEADER_BYTES_MAX: u64 = 64 << 10;
const SHARDS_MAX: usize = 256;
/// How many elements are read at once, and how many are held to transpose a matrix.
const PIECE_ELEMENTS: usize = 1 << 18;
const BAND_ELEMENTS: usize = 1 << 24;

/// Tensors by their names without the prefix of the base model.
pub(super) struct Checkpoint {
    tensors: BTreeMap<String, StoredTensor>,
    unexplained: BTreeSet<String>,
}

/// The place of a tensor in a file.
#[derive(Clone, Debug)]
pub(super) struct StoredTensor {
    /// As the file has it.
    name: String,
    file: ModelFile,
    offset: u64,
    dtype: Dtype,
    shape: Vec<usize>,
}

impl Checkpoint {
    /// Whether a folder of the source has one. `folder` is empty or ends with a slash.
    pub(super) fn exists(source: &ImportSource, folder: &str) -> bool {
        [WEIGHTS, INDEX].iter().any(|file| source.has(&format!("{folder}{file}")))
    }

    /// Reads the headers. `prefix`, such as `bert.`, is what a model with a head puts before the names
    /// of its base model.
    pub(super) fn open(source: &ImportSource, folder: &str, prefix: &str) -> Result<Self> {
        let mut tensors = BTreeMap::new();
        let mut header_bytes_left =
            if folder.is_empty() { HEADER_BYTES_MAX } else { MODULE_HEADER_BYTES_MAX };
        for shard in shards(source, folder)? {
            let found = read_header(&source.file(&shard)?, &mut header_bytes_left);
            for tensor in found.map_err(|error| damaged(format!("{shard}: {error}")))? {
                let name = tensor.name.strip_prefix(prefix).unwrap_or(&tensor.name);
                // Checkpoints that were converted from TensorFlow have these names.
                let name = name
                    .replace("LayerNorm.gamma", "LayerNorm.weight")
                    .replace("LayerNorm.beta", "LayerNorm.bias");
                if let Some(first) = tensors.insert(name, tensor) {
                    return Err(damaged(format!("the tensor {} occurs twice", first.name)));
                }
            }
        }
        Ok(Self { unexplained: tensors.keys().cloned().collect(), tensors })
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.tensors.contains_key(name)
    }

    /// A tensor of floating-point numbers, which must have this shape.
    pub(super) fn take(&mut self, name: &str, shape: &[usize]) -> Result<StoredTensor> {
        let Some(tensor) = self.tensors.get(name) else {
            return Err(damaged(format!("the weights lack the tensor {name}")));
        };
        self.unexplained.remove(name);
        let StoredTensor { name, dtype, shape: found, .. } = tensor;
        if !matches!(dtype, Dtype::F32 | Dtype::F16 | Dtype::BF16) {
            let text = format!("the tensor {name} has the type {dtype}, not F32, F16 or BF16");
            return Err(damaged(text).hint("Import the model that this one was converted from."));
        }
        if found != shape {
            return Err(damaged(format!(
                "the tensor {name} should have the shape {shape:?} by config.json, but has {found:?}"
            )));
        }
        Ok(tensor.clone())
    }

    /// Declares that the model's task does not need these tensors.
    pub(super) fn ignore(&mut self, is_unused: impl Fn(&str) -> bool) {
        self.unexplained.retain(|name| !is_unused(name));
    }

    /// Refuses tensors that were neither taken nor ignored, because the graph would lack their part.
    pub(super) fn finish(self) -> Result<()> {
        let Some(first) = self.unexplained.first() else { return Ok(()) };
        let name = &self.tensors[first].name;
        let count = self.unexplained.len();
        let text = format!(
            "the weights have tensors that config.json does not account for ({count} in all), such \
             as {name:.200}"
        );
        Err(Problem::new(ErrorCode::ModelRefused, printable(&text)))
    }
}

/// The files of a checkpoint. As in `transformers`, a single file is preferred to an index.
fn shards(source: &ImportSource, folder: &str) -> Result<BTreeSet<String>> {
    let single = format!("{folder}{WEIGHTS}");
    let index = format!("{folder}{INDEX}");
    if source.has(&single) {
        return Ok([single].into());
    }
    if !source.has(&index) {
        return Err(other_ways::no_safetensors(source, folder, ""));
    }
    let weight_map: BTreeMap<String, String> =
        Config::read(source, &index)?.require("weight_map")?;
    let files: BTreeSet<String> =
        weight_map.values().map(|file| format!("{folder}{file}")).collect();
    if files.len() > SHARDS_MAX {
        return Err(damaged(format!("{index} names more than {SHARDS_MAX} files")));
    }
    let is_shard = |file: &str| {
        file.ends_with(".safetensors") && !file[folder.len()..].contains('/') && source.has(file)
    };
    match files.iter().find(|file| !is_shard(file)) {
        Some(file) => {
            Err(damaged(format!("{index} names {file}, which is not a safetensors file beside it")))
        }
        None => Ok(files),
    }
}

fn read_header(file: &ModelFile, bytes_left: &mut u64) -> std::io::Result<Vec<StoredTensor>> {
    let invalid = std::io::Error::other::<String>;
    let size = file.len();
    let length = file.read_at(0, 8)?.try_into().map_or(u64::MAX, u64::from_le_bytes);
    if length > *bytes_left || 8 + length > size {
        return Err(invalid("it has no safetensors header, or too large a one".into()));
    }
    *bytes_left -= length;
    let header = file.read_at(8, usize::try_from(length).unwrap_or_default())?;
    // This checks that the tensors fill the data without gaps or overlaps.
    let metadata: Metadata = json::parse(&header, SETTINGS_MEMORY_MAX)?;
    let start = 8 + length;
    let expected = start.saturating_add(metadata.data_len() as u64);
    if size != expected {
        return Err(invalid(format!("it has {size} bytes, but its header describes {expected}")));
    }
    let tensors = metadata.tensors().into_iter().map(|(name, info)| StoredTensor {
        name,
        file: file.clone(),
        offset: start + info.data_offsets.0 as u64,
        dtype: info.dtype,
        shape: info.shape.clone(),
    });
    Ok(tensors.collect())
}

impl StoredTensor {
    pub(super) fn shape(&self) -> &[usize] {
        &self.shape
    }

    fn row_elements(&self) -> usize {
        self.shape.iter().skip(1).product()
    }

    fn row_bytes(&self) -> usize {
        self.row_elements() * self.dtype.bitsize() / 8
    }

    /// A part along the first axis.
    pub(super) fn rows(&self, range: Range<usize>) -> Self {
        assert!(range.end <= self.shape[0], "callers have checked the shape");
        let mut part = self.clone();
        part.offset += (range.start * self.row_bytes()) as u64;
        part.shape[0] = range.len();
        part
    }

    /// Reads all elements at once. NaN and infinity are errors.
    pub(super) fn to_vec(&self) -> Result<Vec<f32>> {
        let failed = |why: &dyn Display| damaged(format!("the tensor {}: {why}", self.name));
        let length = self.shape[0] * self.row_bytes();
        let bytes = self.file.read_at(self.offset, length).map_err(|error| failed(&error))?;
        if bytes.len() < length {
            return Err(failed(&"its file has become shorter"));
        }
        let halves = bytes.as_chunks().0.iter();
        let values: Vec<f32> = match self.dtype {
            Dtype::F16 => halves.map(|bits| f16::from_le_bytes(*bits).to_f32()).collect(),
            Dtype::BF16 => halves.map(|bits| bf16::from_le_bytes(*bits).to_f32()).collect(),
            _ => bytes.as_chunks().0.iter().map(|bits| f32::from_le_bytes(*bits)).collect(),
        };
        // Without an early exit, the loop is vectorised.
        let is_finite = values.iter().fold(true, |all, value| all & value.is_finite());
        if is_finite { Ok(values) } else { Err(failed(&"it contains NaN or infinity")) }
    }

    /// Gives all elements to `visit`, in whole rows and about 1 MiB at a time.
    pub(super) fn for_each_rows(&self, mut visit: impl FnMut(&[f32]) -> Result<()>) -> Result<()> {
        let rows = self.shape[0];
        let step = PIECE_ELEMENTS.div_ceil(self.row_elements().max(1));
        let piece = |first: usize| self.rows(first..rows.min(first + step)).to_vec();
        (0..rows).step_by(step).try_for_each(|first| visit(&piece(first)?))
    }

    /// Gives the elements of a transposed matrix to `visit`. A large one is read several times.
    pub(super) fn for_each_columns(&self, visit: impl FnMut(&[f32]) -> Result<()>) -> Result<()> {
        self.for_each_band((BAND_ELEMENTS / self.shape[0].max(1)).max(1), visit)
    }

    fn for_each_band(
        &self,
        width: usize,
        mut visit: impl FnMut(&[f32]) -> Result<()>,
    ) -> Result<()> {
        let rows = self.shape[0];
        let columns = self.row_elements();
        for first in (0..columns).step_by(width) {
            let mut band = vec![0.0; rows * width.min(columns - first)];
            let mut done = 0;
            self.for_each_rows(|piece| {
                for (column, target) in (first..).zip(band.chunks_exact_mut(rows)) {
                    for (element, row) in target[done..].iter_mut().zip(piece.chunks_exact(columns))
                    {
                        *element = row[column];
                    }
                }
                done += piece.len() / columns;
                Ok(())
            })?;
            visit(&band)?;
        }
        Ok(())
    }
}

fn damaged(why: String) -> Problem {
    Problem::new(ErrorCode::ModelRefused, printable(&format!("{why:.400}")))
        .hint("Check that config.json and the weights belong together and are complete.")
}

#[cfg(test)]
mod tests;
