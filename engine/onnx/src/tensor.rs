//! [`Tensor`], the value that models take and return and that nodes pass to each other, and macros
//! that dispatch on its element type. Elements are reference-counted and copied on write.

use std::sync::Arc;

use half::{bf16, f16};

use crate::error::{Result, trap, unsupported_type};
use crate::shape::volume;
use crate::{Buffer, Dtype, Sequence};

/// A Rust type that can be the element type of a [`Tensor`].
pub trait Element: Clone + Default + PartialEq + Send + Sync + 'static {
    const DTYPE: Dtype;
    /// Wraps elements in the matching variant of [`TensorData`].
    fn wrap(elements: Buffer<Self>) -> TensorData;
    /// Borrows the elements of `data`, if they have this type.
    fn shared(data: &TensorData) -> Option<&Buffer<Self>>;
    /// Takes the elements out of `data`.
    ///
    /// # Errors
    /// Returns `data` unchanged if its elements have another type.
    fn owned(data: TensorData) -> std::result::Result<Buffer<Self>, TensorData>;
}

macro_rules! elements {
    ($($(#[$doc:meta])* $variant:ident($type:ty)),+ $(,)?) => {
        /// The elements of a tensor in row-major order.
        #[derive(Clone, PartialEq, Debug)]
        pub enum TensorData {
            $($(#[$doc])* $variant(Buffer<$type>),)+
            /// An ONNX sequence. It has one axis, and its elements are tensors.
            Sequence(Arc<Sequence>),
        }

        impl TensorData {
            /// The type of the elements.
            #[must_use]
            pub fn dtype(&self) -> Dtype {
                match self {
                    $(Self::$variant(_) => Dtype::$variant,)+
                    Self::Sequence(_) => Dtype::Sequence,
                }
            }

            /// `len` zeros, false values or empty texts; a sequence is always empty.
            pub(crate) fn zeros(dtype: Dtype, len: usize) -> Self {
                match dtype {
                    $(Dtype::$variant => Self::$variant(vec![<$type>::default(); len].into()),)+
                    Dtype::Sequence => Self::Sequence(Arc::default()),
                }
            }

            /// Whether another tensor shares these elements.
            pub(crate) fn is_shared(&self) -> bool {
                match self {
                    $(Self::$variant(elements) => elements.is_shared(),)+
                    Self::Sequence(sequence) => Arc::strong_count(sequence) > 1,
                }
            }

            /// Identifies the elements: it is equal for tensors that share them.
            pub(crate) fn address(&self) -> usize {
                match self {
                    $(Self::$variant(elements) => elements.address(),)+
                    Self::Sequence(sequence) => Arc::as_ptr(sequence).addr(),
                }
            }

            /// The number of elements.
            #[must_use]
            pub fn len(&self) -> usize {
                match self {
                    $(Self::$variant(elements) => elements.len(),)+
                    Self::Sequence(sequence) => sequence.tensors().len(),
                }
            }

            /// Whether there are no elements.
            #[must_use]
            pub fn is_empty(&self) -> bool {
                self.len() == 0
            }
        }

        $(impl Element for $type {
            const DTYPE: Dtype = Dtype::$variant;
            fn wrap(elements: Buffer<Self>) -> TensorData {
                TensorData::$variant(elements)
            }
            fn shared(data: &TensorData) -> Option<&Buffer<Self>> {
                if let TensorData::$variant(elements) = data { Some(elements) } else { None }
            }
            fn owned(data: TensorData) -> std::result::Result<Buffer<Self>, TensorData> {
                if let TensorData::$variant(elements) = data { Ok(elements) } else { Err(data) }
            }
        })+
    };
}

elements! {
    F32(f32),
    F64(f64),
    F16(f16),
    /// bfloat16: the upper 16 bits of an f32.
    BF16(bf16),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    Bool(bool),
    String(String),
}

/// Evaluates `$body` with `$elements` bound to the typed elements of `$data`, for the listed variants
/// of [`TensorData`]. For any other variant, the enclosing function returns an `UnsupportedType` error.
/// `numbers` stands for all numeric variants, and `any` for all but `Sequence`.
macro_rules! by_type {
    ($data:expr, [$($variant:ident)+], $elements:ident => $body:expr) => {
        match $data {
            $($crate::tensor::TensorData::$variant($elements) => $body,)+
            other => return Err($crate::error::unsupported_type(other.dtype())),
        }
    };
    ($data:expr, numbers, $elements:ident => $body:expr) => {
        $crate::tensor::by_type!($data, [F32 F64 F16 BF16 I8 I16 I32 I64 U8 U16 U32 U64], $elements => $body)
    };
    ($data:expr, any, $elements:ident => $body:expr) => {
        $crate::tensor::by_type!($data, [F32 F64 F16 BF16 I8 I16 I32 I64 U8 U16 U32 U64 Bool String], $elements => $body)
    };
}
pub(crate) use by_type;

/// Evaluates `$body` with `$type` as an alias of the Rust type of a numeric [`Dtype`]. For any
/// other `Dtype`, the enclosing function returns an `UnsupportedType` error.
macro_rules! by_dtype {
    ($dtype:expr, numbers, $type:ident => $body:expr) => {
        $crate::tensor::by_dtype!($dtype, $type => $body, F32: f32, F64: f64, F16: $crate::f16,
            BF16: $crate::bf16, I8: i8, I16: i16, I32: i32, I64: i64, U8: u8, U16: u16, U32: u32, U64: u64)
    };
    ($dtype:expr, $type:ident => $body:expr, $($variant:ident: $element:ty),+) => {
        match $dtype {
            $($crate::Dtype::$variant => {
                type $type = $element;
                $body
            })+
            other => return Err($crate::error::unsupported_type(other)),
        }
    };
}
pub(crate) use by_dtype;

/// A tensor: dimensions and elements. Clones share the elements.
#[derive(Clone, PartialEq, Debug)]
pub struct Tensor {
    dims: Vec<usize>,
    data: TensorData,
}

impl Tensor {
    /// A tensor of typed elements in row-major order.
    ///
    /// # Errors
    /// If `dims` do not multiply to the number of elements.
    pub fn new<T: Element>(dims: impl Into<Vec<usize>>, elements: Vec<T>) -> Result<Self> {
        Self::from_data(dims, T::wrap(elements.into()))
    }

    /// A tensor of elements whose type is known only at run time.
    ///
    /// # Errors
    /// If `dims` do not multiply to the number of elements.
    pub fn from_data(dims: impl Into<Vec<usize>>, data: TensorData) -> Result<Self> {
        let dims = dims.into();
        if volume(&dims)? != data.len() {
            let elements = data.len();
            return Err(trap(format!("{elements} elements do not match the shape {dims:?}")));
        }
        Ok(Self { dims, data })
    }

    /// A scalar: a tensor without axes.
    #[must_use]
    pub fn scalar<T: Element>(value: T) -> Self {
        let data = T::wrap(vec![value].into());
        Self { dims: Vec::new(), data }
    }

    /// The lengths of its axes.
    #[must_use]
    pub fn dims(&self) -> &[usize] {
        &self.dims
    }

    /// The number of axes.
    #[must_use]
    pub fn rank(&self) -> usize {
        self.dims.len()
    }

    /// The number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.data.len()
    }

    /// Whether it has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.data.is_empty()
    }

    /// The type of the elements.
    #[must_use]
    pub fn dtype(&self) -> Dtype {
        self.data.dtype()
    }

    /// The elements in row-major order.
    #[must_use]
    pub fn data(&self) -> &TensorData {
        &self.data
    }

    /// Takes the tensor apart into its dimensions and elements.
    #[must_use]
    pub fn into_parts(self) -> (Vec<usize>, TensorData) {
        (self.dims, self.data)
    }

    /// Changes the dimensions without copying the elements.
    ///
    /// # Errors
    /// If the number of elements changes.
    pub fn reshaped(self, dims: impl Into<Vec<usize>>) -> Result<Self> {
        Self::from_data(dims, self.data)
    }

    /// Borrows the elements as a slice of `T`.
    ///
    /// # Errors
    /// If the element type is not `T`.
    pub fn elements<T: Element>(&self) -> Result<&[T]> {
        let elements = T::shared(&self.data).ok_or_else(|| unsupported_type(self.dtype()))?;
        Ok(elements)
    }

    /// Takes the elements as a vector of `T`. They are copied only if another tensor shares them.
    ///
    /// # Errors
    /// If the element type is not `T`.
    pub fn into_elements<T: Element>(self) -> Result<Vec<T>> {
        let elements = T::owned(self.data);
        Ok(unshared(elements.map_err(|data| unsupported_type(data.dtype()))?))
    }

    /// Bytes of memory that the elements take, including the contents of strings and sequences.
    /// Shared elements count in full.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let contents = match &self.data {
            TensorData::String(texts) => texts.iter().map(String::len).sum::<usize>() as u64,
            TensorData::Sequence(sequence) => sequence.bytes(),
            _ => 0,
        };
        (self.len() * self.dtype().width()) as u64 + contents
    }
}

/// The elements as an owned vector: copied only if another tensor shares them.
pub(crate) fn unshared<T: Clone>(elements: Buffer<T>) -> Vec<T> {
    elements.try_unwrap().unwrap_or_else(|shared| shared.to_vec())
}
