//! [`Image`]: a loaded model as bytes, from which another process runs it without decoding, copying
//! or packing its weights again, or building its decision trees.
//!
//! ```text
//! weights       the elements of constants, packed weights and trees, each list aligned to a cache line
//! description   the checked graph; it refers to the weights by position
//! footer        the length of the description, and the fuel for opening the image
//! ```
//! An image is a cache, and not a file format: only the build that wrote it can read it. Its length
//! and its fuel are the same on every processor. Reading checks bounds and alignment, but not the
//! graph, so a run of a damaged image can panic or give any result.

mod graph;

use std::any::Any;
use std::collections::HashMap;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use zerocopy::{Immutable, IntoBytes, TryFromBytes};

use crate::error::{ModelError, Result, bad_model};
use crate::{Buffer, Dtype, Model, TensorData};

/// Fuel per byte of the description, for decoding it and for preparing the nodes.
const FUEL_PER_DESCRIPTION_BYTE: u64 = 6;
/// Bytes of weights per unit of fuel, for the page faults of a process that has just mapped them.
const WEIGHT_BYTES_PER_FUEL: u64 = 16;
/// Booleans are the only elements that are read when an image is opened, to check them.
const FUEL_PER_BOOLEAN: u64 = 1;
const FOOTER_BYTES: usize = 16;

/// The bytes that [`Model::write_image`] has written, typically a mapped file.
#[derive(Clone, Copy)]
pub struct Image {
    weights: &'static [u8],
    description: &'static [u8],
    fuel: u64,
}

impl Image {
    /// The address of an image must be a multiple of this.
    pub const ALIGNMENT: usize = 64;

    /// Finds the parts of an image, in constant time.
    ///
    /// # Errors
    /// If the bytes are not aligned, or do not end like an image.
    pub fn new(bytes: &'static [u8]) -> Result<Self> {
        let (body, footer) = bytes.split_last_chunk::<FOOTER_BYTES>().ok_or_else(damaged)?;
        let (length, fuel) = ImageReader::new(&[], footer).read::<(usize, u64)>()?;
        let start = body.len().checked_sub(length).ok_or_else(damaged)?;
        if !bytes.as_ptr().addr().is_multiple_of(Self::ALIGNMENT) {
            return Err(bad_model("the image is not aligned"));
        }
        let (weights, description) = body.split_at(start);
        Ok(Self { weights, description, fuel })
    }

    /// Copies bytes to aligned memory that is never freed, for a program that maps no file.
    #[must_use]
    pub fn leak(bytes: &[u8]) -> &'static [u8] {
        let memory = vec![0; bytes.len() + Self::ALIGNMENT].leak();
        let start = memory.as_ptr().addr().wrapping_neg() % Self::ALIGNMENT;
        let aligned = &mut memory[start..][..bytes.len()];
        aligned.copy_from_slice(bytes);
        aligned
    }

    /// The work of [`Image::open`], and of mapping the weights, in fuel (see [`Budget`](crate::Budget)).
    #[must_use]
    pub fn fuel(&self) -> u64 {
        self.fuel
    }

    /// The model. Its runs give the same outputs, samples, fuel and errors as those of the model
    /// that wrote the image.
    ///
    /// # Errors
    /// If the image is damaged.
    pub fn open(&self) -> Result<Model> {
        ImageReader::new(self.weights, self.description).read()
    }
}

impl std::fmt::Debug for Image {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Image({} + {} bytes)", self.weights.len(), self.description.len())
    }
}

impl Model {
    /// Writes the model as an [`Image`]. Weights are freed as they are written, so that model and image
    /// together take little more memory than one of them.
    ///
    /// # Errors
    /// If `out` fails.
    pub fn write_image(self, out: &mut dyn Write) -> io::Result<()> {
        let mut weights = Vec::new();
        let (description, _) = self.describe(&mut weights)?;
        drop(self);
        weights.into_iter().try_for_each(|write| write(out))?;
        out.write_all(&description)
    }

    /// The [`Image::fuel`] of this model's image, which is not written.
    ///
    /// # Errors
    /// Only if the table of operators contradicts itself.
    pub fn image_fuel(&self) -> io::Result<u64> {
        self.describe(&mut Vec::new()).map(|(_, fuel)| fuel)
    }

    /// Returns the description with the footer, and the fuel.
    fn describe(&self, weights: &mut Vec<WriteWeights>) -> io::Result<(Vec<u8>, u64)> {
        let mut image = ImageWriter {
            weights,
            weight_bytes: 0,
            booleans: 0,
            description: Vec::new(),
            numbers: HashMap::new(),
            shared: HashMap::new(),
        };
        image.write(self)?;
        let length = image.description.len();
        let fuel = length as u64 * FUEL_PER_DESCRIPTION_BYTE
            + image.weight_bytes as u64 / WEIGHT_BYTES_PER_FUEL
            + image.booleans as u64 * FUEL_PER_BOOLEAN;
        image.write(&(length, fuel))?;
        Ok((image.description, fuel))
    }
}

pub(crate) fn damaged() -> ModelError {
    bad_model("the image is damaged")
}

/// Writes and frees one list of weights.
type WriteWeights = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()>>;

/// Collects the description, and the weights in their order.
pub(crate) struct ImageWriter<'a> {
    weights: &'a mut Vec<WriteWeights>,
    weight_bytes: usize,
    booleans: usize,
    description: Vec<u8>,
    /// The number of each tensor's elements that were written, by address, type and length. Many
    /// subgraphs can capture one constant.
    numbers: HashMap<(usize, Dtype, usize), usize>,
    /// The number of each value that `write_shared` has written, by address.
    shared: HashMap<usize, usize>,
}

impl ImageWriter<'_> {
    pub(crate) fn write<T: Stored>(&mut self, value: &T) -> io::Result<()> {
        value.write(self)
    }

    /// Writes a value that many nodes can refer to, unless it has been written.
    pub(crate) fn write_shared<T: Stored>(&mut self, value: &T) -> io::Result<()> {
        let count = self.shared.len();
        let number = *self.shared.entry(std::ptr::from_ref(value).addr()).or_insert(count);
        self.write(&number)?;
        if number == count { self.write(value) } else { Ok(()) }
    }

    fn write_text(&mut self, text: &str) -> io::Result<()> {
        self.write(&text.len())?;
        self.description.write_all(text.as_bytes())
    }

    fn write_list<T: Stored>(&mut self, list: &[T]) -> io::Result<()> {
        self.write(&list.len())?;
        list.iter().try_for_each(|item| self.write(item))
    }

    /// Writes a part of a buffer, which is read as a whole [`Buffer`].
    pub(crate) fn write_weights<T: IntoBytes + Immutable>(
        &mut self,
        buffer: &Buffer<T>,
        mut part: Range<usize>,
    ) -> io::Result<()> {
        let start = self.weight_bytes.next_multiple_of(Image::ALIGNMENT);
        let padding = start - self.weight_bytes;
        let bytes = size_of_val(&buffer[part.clone()]);
        let buffer = buffer.clone();
        self.weights.push(Box::new(move |out| {
            let mut written = out.write_all(&[0; Image::ALIGNMENT][..padding]);
            buffer.drain(1, |piece| {
                let from = part.start.min(piece.len());
                let to = part.end.min(piece.len());
                part = part.start - from..part.end - to;
                if written.is_ok() {
                    written = out.write_all(piece[from..to].as_bytes());
                }
            });
            written
        }));
        self.weight_bytes = start + bytes;
        self.write(&(start, bytes))
    }
}

/// Reads the description from start to end.
pub(crate) struct ImageReader {
    weights: &'static [u8],
    rest: &'static [u8],
    /// The elements of the tensors that were read, by their number.
    elements: Vec<TensorData>,
    /// The values that `read_shared` has read, by their number.
    shared: Vec<Arc<dyn Any + Send + Sync>>,
}

impl ImageReader {
    fn new(weights: &'static [u8], rest: &'static [u8]) -> Self {
        Self { weights, rest, elements: Vec::new(), shared: Vec::new() }
    }

    pub(crate) fn read<T: Stored>(&mut self) -> Result<T> {
        T::read(self)
    }

    /// Reads what [`ImageWriter::write_shared`] has written.
    pub(crate) fn read_shared<T: Stored + Send + Sync + 'static>(
        &mut self,
    ) -> Result<Arc<dyn Any + Send + Sync>> {
        let number: usize = self.read()?;
        if number == self.shared.len() {
            let value = self.read::<T>()?;
            self.shared.push(Arc::new(value));
        }
        self.shared.get(number).cloned().ok_or_else(damaged)
    }

    fn read_text(&mut self) -> Result<&'static str> {
        let length = self.read()?;
        let text = self.rest.split_off(..length).ok_or_else(damaged)?;
        std::str::from_utf8(text).map_err(|_| damaged())
    }
}

/// A part of a model that an image holds.
pub(crate) trait Stored: Sized {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()>;
    fn read(image: &mut ImageReader) -> Result<Self>;
}

/// Implements [`Stored`] for a struct, given all its fields, or for an enum whose variants have one
/// field each, given a tag for each variant. Variants without fields are listed in square brackets.
macro_rules! stored {
    ($type:ty { $($field:ident),+ $(,)? }) => {
        impl $crate::image::Stored for $type {
            fn write(&self, image: &mut $crate::image::ImageWriter<'_>) -> std::io::Result<()> {
                $(image.write(&self.$field)?;)+
                Ok(())
            }

            fn read(image: &mut $crate::image::ImageReader) -> $crate::error::Result<Self> {
                Ok(Self { $($field: image.read()?),+ })
            }
        }
    };
    ($type:ty { $($tag:literal: $variant:ident),+ $(,)? }) => {
        impl $crate::image::Stored for $type {
            fn write(&self, image: &mut $crate::image::ImageWriter<'_>) -> std::io::Result<()> {
                match self {
                    $(Self::$variant(value) => {
                        image.write::<u8>(&$tag)?;
                        image.write(value)
                    })+
                }
            }

            fn read(image: &mut $crate::image::ImageReader) -> $crate::error::Result<Self> {
                match image.read::<u8>()? {
                    $($tag => image.read().map(Self::$variant),)+
                    _ => Err($crate::image::damaged()),
                }
            }
        }
    };
    ($type:ty [$($tag:literal: $variant:ident),+ $(,)?]) => {
        impl $crate::image::Stored for $type {
            fn write(&self, image: &mut $crate::image::ImageWriter<'_>) -> std::io::Result<()> {
                match self {
                    $(Self::$variant => image.write::<u8>(&$tag),)+
                }
            }

            fn read(image: &mut $crate::image::ImageReader) -> $crate::error::Result<Self> {
                match image.read::<u8>()? {
                    $($tag => Ok(Self::$variant),)+
                    _ => Err($crate::image::damaged()),
                }
            }
        }
    };
}
pub(crate) use stored;

macro_rules! stored_numbers {
    ($($type:ty)+) => {
        $(impl Stored for $type {
            fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
                image.description.write_all(&self.to_le_bytes())
            }

            fn read(image: &mut ImageReader) -> Result<Self> {
                let (bytes, rest) = image.rest.split_first_chunk().ok_or_else(damaged)?;
                image.rest = rest;
                Ok(Self::from_le_bytes(*bytes))
            }
        })+
    };
}
stored_numbers!(u8 i32 i64 u64 usize f32 f64);
const _: () = assert!(size_of::<usize>() == 8, "the fuel of an image counts its bytes");

impl Stored for bool {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&u8::from(*self))
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        Ok(image.read::<u8>()? != 0)
    }
}

impl Stored for String {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write_text(self)
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        image.read_text().map(str::to_owned)
    }
}

impl<A: Stored, B: Stored> Stored for (A, B) {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&self.0)?;
        image.write(&self.1)
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        Ok((image.read()?, image.read()?))
    }
}

impl<T: Stored> Stored for Option<T> {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&self.is_some())?;
        self.iter().try_for_each(|value| image.write(value))
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        image.read::<bool>()?.then(|| image.read()).transpose()
    }
}

impl<T: Stored> Stored for Box<T> {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write::<T>(self)
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        image.read().map(Self::new)
    }
}

impl<T: Stored> Stored for Vec<T> {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write_list(self)
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let length: usize = image.read()?;
        // Every item takes at least a byte.
        let mut list = Vec::with_capacity(length.min(image.rest.len()));
        for _ in 0..length {
            list.push(image.read()?);
        }
        Ok(list)
    }
}

impl<T: Stored, const N: usize> Stored for [T; N] {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write_list(self)
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        image.read::<Vec<T>>()?.try_into().map_err(|_| damaged())
    }
}

impl<T: IntoBytes + TryFromBytes + Immutable> Stored for Buffer<T> {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write_weights(self, 0..self.len())
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let (start, length): (usize, usize) = image.read()?;
        let bytes = image.weights.get(start..).and_then(|rest| rest.get(..length));
        let elements = <[T]>::try_ref_from_bytes(bytes.ok_or_else(damaged)?);
        elements.map(Self::in_image).map_err(|_| damaged())
    }
}
