//! [`Content`]: the model, input and output of a proof, ready to be shown.

use std::fmt;

use half::{bf16, f16};
use palisade_primitives::tensor::{Dtype, string_elements};
use serde::{Serialize, Serializer};

use crate::card::Card;
use crate::escape::escape;
use crate::failure::Failure;
use crate::proof::{Proof, Tensor};
use crate::steering::{Overridden, Steering};
use crate::text::{Text, TokenIds};
use crate::verify::Expected;

/// The most values of one tensor that a report has.
const VALUES_MAX: usize = 1_024;

/// What a model read and wrote according to a proof. It says nothing of chain, time or client, so
/// somebody who runs the model again can show it without a checkpoint.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct Content {
    pub model: Model,
    /// `None` if withheld.
    pub inputs: Option<Vec<ShownTensor>>,
    /// `None` if withheld, or if the job has no answer.
    pub outputs: Option<Vec<ShownTensor>>,
    /// The same tensors as text, if the model has a card and they have its canonical form.
    pub text: Option<Text>,
    /// `None` unless the outputs are generated tokens with their log-probabilities.
    pub overridden: Option<Overridden>,
}

/// The model that ran.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Model {
    pub root: String,
    /// Whether it is the model that the recipient expects.
    pub confirmed: bool,
    pub name: Option<String>,
    /// Whether the expected model has this name too. Otherwise the name is only somebody's word.
    pub name_confirmed: bool,
    pub claimed_origin: Option<ClaimedOrigin>,
}

/// The [`Origin`](crate::Origin) in a model's card. The proof shows only that its author wrote it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ClaimedOrigin {
    pub precision: &'static str,
    pub recipe: u32,
    /// This, the commit and the command are `None` unless the card names a well-formed public source.
    pub repository: Option<String>,
    pub commit: Option<String>,
    /// If the claim is true, this command prints the model's root.
    pub command: Option<String>,
    pub files: Vec<ClaimedFile>,
}

/// A source file of a [`ClaimedOrigin`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ClaimedFile {
    pub name: String,
    pub sha256: String,
}

/// An entry of the client's note.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct NoteEntry {
    pub name: String,
    pub value: String,
}

/// A tensor with its first values.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ShownTensor {
    pub name: String,
    pub dtype: &'static str,
    pub shape: Vec<Integer>,
    /// The number of its elements. `values` has the first 1,024 of them, in row-major order.
    pub count: u64,
    pub values: Vec<Value>,
    /// Whether all of it was compared with the recipient's own tensor.
    pub compared: bool,
}

/// An element of a tensor. A bool is its byte, and a 16-bit float is widened.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    Integer(Integer),
    Single(f32),
    Double(f64),
    String(String),
}

/// A number that is a string in JSON from 2⁵³ on, where readers that use doubles would change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Integer(pub i128);

impl Content {
    /// The content of a proof that may be forged.
    ///
    /// # Errors
    /// As [`Expected::check`].
    pub fn unverified(proof: &Proof, expected: &Expected) -> Result<Self, Failure> {
        expected.check(proof).map(|()| Self::checked(proof, expected))
    }

    /// The content of a proof that has passed [`Expected::check`].
    pub(crate) fn checked(proof: &Proof, expected: &Expected) -> Self {
        let root = proof.statement().model_root;
        let show = |tensors: &[Tensor], own: &[Tensor]| {
            tensors.iter().map(|tensor| ShownTensor::of(tensor, own)).collect()
        };
        let text = || TokenIds::of(proof)?.into_text(&proof.card()?, proof.excerpt()?);
        Self {
            model: Model {
                root: root.to_string(),
                confirmed: expected.model.is_some(),
                name: proof.model().map(|model| escape(&model.name)),
                name_confirmed: expected.model.as_ref().is_some_and(|model| model.root() == root),
                claimed_origin: proof.card().as_ref().and_then(ClaimedOrigin::of),
            },
            inputs: proof.inputs().map(|inputs| show(inputs, &expected.inputs)),
            outputs: proof.outputs().map(|outputs| show(outputs, &[])),
            text: text(),
            overridden: Steering::of(proof).overridden(),
        }
    }
}

impl ClaimedOrigin {
    /// The origin of a card in a form that is safe to print; `None` if it has none.
    #[must_use]
    pub fn of(card: &Card) -> Option<Self> {
        let origin = card.origin.as_ref()?;
        let command = origin.import_command(card.task);
        let files = origin
            .files
            .iter()
            .map(|file| ClaimedFile { name: escape(&file.name), sha256: file.sha256.to_string() });
        Some(Self {
            precision: origin.precision.name(),
            recipe: origin.recipe,
            repository: command.as_ref().map(|_| origin.repository.clone()),
            commit: command.as_ref().map(|_| origin.commit.clone()),
            command,
            files: files.collect(),
        })
    }
}

impl ShownTensor {
    fn of(tensor: &Tensor, expected: &[Tensor]) -> Self {
        Self {
            name: escape(&tensor.name),
            dtype: tensor.dtype.name(),
            shape: tensor.dims.iter().copied().map(Integer::from).collect(),
            count: tensor.dims.iter().copied().fold(1, u64::saturating_mul),
            values: first_values(tensor),
            compared: expected.contains(tensor),
        }
    }
}

fn first_values(tensor: &Tensor) -> Vec<Value> {
    fn each<const N: usize>(tensor: &Tensor, read: impl Fn([u8; N]) -> Value) -> Vec<Value> {
        tensor.elements.as_chunks().0.iter().take(VALUES_MAX).copied().map(read).collect()
    }
    fn integers<const N: usize, T: Into<i128>>(of: &Tensor, read: fn([u8; N]) -> T) -> Vec<Value> {
        each(of, |bytes| Value::Integer(Integer(read(bytes).into())))
    }
    match tensor.dtype {
        Dtype::U8 | Dtype::Bool => integers(tensor, u8::from_le_bytes),
        Dtype::I8 => integers(tensor, i8::from_le_bytes),
        Dtype::U16 => integers(tensor, u16::from_le_bytes),
        Dtype::I16 => integers(tensor, i16::from_le_bytes),
        Dtype::U32 => integers(tensor, u32::from_le_bytes),
        Dtype::I32 => integers(tensor, i32::from_le_bytes),
        Dtype::U64 => integers(tensor, u64::from_le_bytes),
        Dtype::I64 => integers(tensor, i64::from_le_bytes),
        Dtype::F16 => each(tensor, |bytes| Value::Single(f16::from_le_bytes(bytes).into())),
        Dtype::Bf16 => each(tensor, |bytes| Value::Single(bf16::from_le_bytes(bytes).into())),
        Dtype::F32 => each(tensor, |bytes| Value::Single(f32::from_le_bytes(bytes))),
        Dtype::F64 => each(tensor, |bytes| Value::Double(f64::from_le_bytes(bytes))),
        Dtype::String => {
            let strings = string_elements(&tensor.elements).take(VALUES_MAX);
            strings.map(|text| Value::String(escape(text))).collect()
        }
    }
}

impl Value {
    pub(crate) fn serialize_single<S: Serializer>(number: &f32, to: S) -> Result<S::Ok, S::Error> {
        Self::Single(*number).serialize(to)
    }
}

/// A float has the fewest digits that identify it. A string is quoted, so that it cannot pose as two.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(number) => number.fmt(f),
            Self::Single(number) => write!(f, "{number:?}"),
            Self::Double(number) => write!(f, "{number:?}"),
            Self::String(text) => write!(f, "\"{}\"", text.replace('"', "\\\"")),
        }
    }
}

/// JSON has no numbers for `NaN`, `inf` and `-inf`, so they are strings.
impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Integer(number) => number.serialize(to),
            Self::Single(number) if number.is_finite() => to.serialize_f32(*number),
            Self::Double(number) if number.is_finite() => to.serialize_f64(*number),
            Self::Single(_) | Self::Double(_) => to.collect_str(self),
            Self::String(text) => to.serialize_str(text),
        }
    }
}

impl From<u64> for Integer {
    fn from(number: u64) -> Self {
        Self(number.into())
    }
}

impl fmt::Display for Integer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for Integer {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match i64::try_from(self.0) {
            Ok(number) if number.unsigned_abs() < 1 << 53 => to.serialize_i64(number),
            _ => to.collect_str(self),
        }
    }
}
