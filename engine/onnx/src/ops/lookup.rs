//! A hash map from tensor elements to their index in a fixed list, such as the keys of
//! `LabelEncoder` or the vocabulary of `TfIdfVectorizer`.

use std::collections::HashMap;

use crate::convert::Number;
use crate::error::{Result, unsupported_type};
use crate::tensor::by_type;
use crate::{Dtype, Tensor, TensorData};

/// A map from elements to their index in a list. Duplicates map to the last index; all NaNs are equal.
pub(super) struct Lookup {
    dtype: Dtype,
    /// Keyed by [`key`]; empty for a list of strings.
    numbers: HashMap<i64, usize>,
    /// Empty for a list of numbers.
    texts: HashMap<String, usize>,
}

impl Lookup {
    pub(super) fn new(list: &Tensor) -> Result<Self> {
        let mut numbers = HashMap::new();
        let mut texts = HashMap::new();
        if let TensorData::String(list) = list.data() {
            texts = list.iter().cloned().zip(0..).collect();
        } else {
            by_type!(list.data(), [F32 F64 I16 I32 I64], list => {
                numbers = list.iter().map(|element| key(*element)).zip(0..).collect();
            });
        }
        let dtype = list.dtype();
        Ok(Self { dtype, numbers, texts })
    }

    pub(super) fn dtype(&self) -> Dtype {
        self.dtype
    }

    /// Returns the list index of each element, or `None` for an element that is not in the list.
    /// Fails if `elements` has a different type than the list.
    pub(super) fn indices_of(&self, elements: &Tensor) -> Result<Vec<Option<usize>>> {
        if elements.dtype() != self.dtype {
            return Err(unsupported_type(elements.dtype()));
        }
        if let TensorData::String(elements) = elements.data() {
            let indices = elements.iter().map(|text| self.texts.get(text).copied());
            return Ok(indices.collect());
        }
        by_type!(elements.data(), [F32 F64 I16 I32 I64], elements => {
            let indices = elements.iter().map(|element| self.numbers.get(&key(*element)).copied());
            Ok(indices.collect())
        })
    }
}

/// The hash key: an integer itself, or the bits of a float as f64, with -0 mapped to 0 and all NaNs to the same NaN.
fn key<T: Number>(element: T) -> i64 {
    if !T::IS_FLOAT {
        return element.to_i64();
    }
    // Adding 0.0 turns -0.0 into 0.0.
    let number = if element.is_nan() { f64::NAN } else { element.to_f64() + 0.0 };
    number.to_bits().cast_signed()
}
