//! `LabelEncoder`, `CategoryMapper` and `OneHotEncoder`: map labels to other labels or to one-hot rows.

use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{STRING, Types};
use crate::error::{Result, bad_model, trap, unsupported_type};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::ops::lookup::Lookup;
use crate::ops::ml::NUMBERS;
use crate::tensor::by_type;
use crate::{Dtype, Tensor, TensorData};

const LABELS: Types = Types::of(&[Dtype::I64, Dtype::String]);
const KEYS: Types = LABELS.union(Types::of(&[Dtype::F32]));

pub(in crate::ops) const OPERATORS: &[Operator] = &[
    operator("LabelEncoder", encode)
        .ml()
        .until(1)
        .types(LABELS)
        .attributes(&[
            attribute("classes_strings", Kind::Strings),
            attribute("default_int64", Kind::Int),
            attribute("default_string", Kind::String),
        ])
        .prepare(prepare_class_list)
        .millifuel_per_read(LOOKUP_MILLIFUEL)
        .millifuel_per_write(1_000),
    operator("LabelEncoder", encode)
        .ml()
        .since(2)
        .types(KEYS.union(Types::of(&[Dtype::F64, Dtype::I16, Dtype::I32])))
        .attributes(&[
            attribute("keys_floats", Kind::Floats),
            attribute("keys_int64s", Kind::Ints),
            attribute("keys_strings", Kind::Strings),
            attribute("keys_tensor", Kind::Tensor).since(4),
            attribute("values_floats", Kind::Floats),
            attribute("values_int64s", Kind::Ints),
            attribute("values_strings", Kind::Strings),
            attribute("values_tensor", Kind::Tensor).since(4),
            attribute("default_float", Kind::Float),
            attribute("default_int64", Kind::Int),
            attribute("default_string", Kind::String),
            attribute("default_tensor", Kind::Tensor).since(4),
        ])
        .prepare(prepare_key_values)
        .millifuel_per_read(LOOKUP_MILLIFUEL)
        .millifuel_per_write(1_000),
    operator("CategoryMapper", encode)
        .ml()
        .types(LABELS)
        .attributes(&[
            attribute("cats_int64s", Kind::Ints),
            attribute("cats_strings", Kind::Strings),
            attribute("default_int64", Kind::Int),
            attribute("default_string", Kind::String),
        ])
        .prepare(prepare_category_mapper)
        .millifuel_per_read(LOOKUP_MILLIFUEL)
        .millifuel_per_write(1_000),
    operator("OneHotEncoder", one_hot)
        .ml()
        .types(NUMBERS.union(STRING))
        .attributes(&[
            attribute("cats_int64s", Kind::Ints),
            attribute("cats_strings", Kind::Strings),
            attribute("zeros", Kind::Int),
        ])
        .prepare(prepare_one_hot)
        .millifuel_per_read(LOOKUP_MILLIFUEL)
        .millifuel_per_write(250),
];

/// Fuel price of looking up a number or a short text.
const LOOKUP_MILLIFUEL: u64 = 30_000;
/// Fuel price per byte of the input elements that are looked up.
const BYTE_MILLIFUEL: u64 = 1_000;

/// A map from keys of one type to values.
struct Encoding {
    keys: Lookup,
    /// Values in the order of the keys, then the default value.
    values: Tensor,
}

impl Encoding {
    fn new(keys: &Tensor, values: &Tensor, default_value: &Tensor) -> Result<Self> {
        let key_count = keys.len();
        let value_count = values.len();
        if key_count != value_count {
            return Err(bad_model(format!("there are {key_count} keys but {value_count} values")));
        }
        if default_value.len() != 1 {
            return Err(bad_model("the default is not a single value"));
        }
        let values = by_type!(values.data(), any, values => {
            let all = [values, default_value.elements()?].concat();
            Tensor::new([all.len()], all)?
        });
        let keys = Lookup::new(keys)?;
        Ok(Self { keys, values })
    }
}

/// `LabelEncoder` of operator set 1: maps between texts and their indices in a list.
fn prepare_class_list(node: &GraphNode) -> Result<Prepared> {
    let texts = list(&node.attributes, "classes_strings")?;
    let indices = (0..).take(texts.len()).collect::<Vec<i64>>();
    bidirectional(&node.attributes, &texts, &Tensor::new([texts.len()], indices)?)
}

/// `CategoryMapper`: maps between the texts and the integers of two parallel lists.
fn prepare_category_mapper(node: &GraphNode) -> Result<Prepared> {
    let texts = list(&node.attributes, "cats_strings")?;
    let numbers = list(&node.attributes, "cats_int64s")?;
    bidirectional(&node.attributes, &texts, &numbers)
}

/// Builds one [`Encoding`] for each direction; [`encode`] picks one by the type of its input.
fn bidirectional(attributes: &Attributes, texts: &Tensor, numbers: &Tensor) -> Result<Prepared> {
    Ok(Some(Arc::new(vec![
        Encoding::new(texts, numbers, &read_default(attributes, Dtype::I64)?)?,
        Encoding::new(numbers, texts, &read_default(attributes, Dtype::String)?)?,
    ])))
}

/// `LabelEncoder` from operator set 2 on: maps a list of keys to a parallel list of values.
fn prepare_key_values(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let one_of = |names: [&str; 4]| {
        let lists = names.iter().filter_map(|name| list(attributes, name).ok());
        // Some converters also write the unused attributes, as empty lists.
        let mut lists = lists.filter(|list| !list.is_empty());
        match (lists.next(), lists.next()) {
            (Some(list), None) => Ok(list),
            _ => Err(bad_model(format!("exactly one of {names:?} is needed"))),
        }
    };
    let keys = one_of(["keys_floats", "keys_int64s", "keys_strings", "keys_tensor"])?;
    let values = one_of(["values_floats", "values_int64s", "values_strings", "values_tensor"])?;
    let default_value = match attributes.tensor("default_tensor") {
        Some(default_value) => default_value.clone(),
        None => read_default(attributes, values.dtype())?,
    };
    let encoding = Encoding::new(&keys, &values, &default_value)?;
    Ok(Some(Arc::new(vec![encoding])))
}

/// Reads a list attribute of any type as a tensor.
fn list(attributes: &Attributes, name: &str) -> Result<Tensor> {
    if let Some(list) = attributes.float_list(name) {
        return Tensor::new([list.len()], list.to_vec());
    }
    if let Some(list) = attributes.int_list(name) {
        return Tensor::new([list.len()], list.to_vec());
    }
    if let Some(list) = attributes.text_list(name) {
        return Tensor::new([list.len()], list.to_vec());
    }
    let tensor = attributes.tensor(name).cloned();
    tensor.ok_or_else(|| bad_model(format!("{name} is missing")))
}

/// Reads the value for elements that are not among the keys from the `default_*` attribute for
/// `dtype`. The fallbacks for absent attributes are those of the standard.
fn read_default(attributes: &Attributes, dtype: Dtype) -> Result<Tensor> {
    let number = attributes.int("default_int64").unwrap_or(-1);
    let float = attributes.float("default_float").unwrap_or(-0.0);
    let text = attributes.text("default_string").unwrap_or("_Unused");
    Ok(match dtype {
        Dtype::String => Tensor::scalar(text.to_owned()),
        Dtype::F32 => Tensor::scalar(float),
        Dtype::F64 => Tensor::scalar(f64::from(float)),
        Dtype::I64 => Tensor::scalar(number),
        Dtype::I32 => Tensor::scalar(<i32 as Number>::from_i64(number)),
        Dtype::I16 => Tensor::scalar(<i16 as Number>::from_i64(number)),
        _ => return Err(unsupported_type(dtype)),
    })
}

/// Looks up each element among the keys and replaces it by that key's value, or by the default.
fn encode(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let encodings = call.prepared::<Vec<Encoding>>()?;
    let fits = |encoding: &&Encoding| encoding.keys.dtype() == input.dtype();
    let Encoding { keys, values } =
        encodings.iter().find(fits).ok_or_else(|| unsupported_type(input.dtype()))?;
    call.budget().charge(input.bytes(), BYTE_MILLIFUEL)?;
    call.reserve_copies(input.dims(), values)?;
    call.reserve_list::<Option<usize>>(input.len())?;
    let indices = keys.indices_of(input)?;
    by_type!(values.data(), any, values => {
        // The default value is the last one.
        let value = |index: Option<usize>| Clone::clone(&values[index.unwrap_or(values.len() - 1)]);
        // With `into_iter`, `collect` would reuse and keep the larger allocation of `indices`.
        let encoded = indices.iter().copied().map(value).collect::<Vec<_>>();
        Ok(vec![Tensor::new(input.dims(), encoded)?])
    })
}

/// Prepares a pair of the categories' lookup table and the number of categories.
fn prepare_one_hot(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let lists = [list(attributes, "cats_int64s"), list(attributes, "cats_strings")];
    let mut lists = lists.into_iter().flatten().filter(|list| !list.is_empty());
    match (lists.next(), lists.next()) {
        (Some(list), None) => Ok(Some(Arc::new((Lookup::new(&list)?, list.len())))),
        _ => Err(bad_model("either cats_int64s or cats_strings is needed")),
    }
}

/// Adds an axis with a 1 at the element's category. Numbers are truncated to integers. An element
/// in no category gives a row of zeros, or an error if the attribute `zeros` is 0.
fn one_hot(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let (keys, count) = call.prepared::<(Lookup, usize)>()?;
    let mut dims = input.dims().to_vec();
    dims.push(*count);
    call.budget().charge(input.bytes(), BYTE_MILLIFUEL)?;
    let len = call.reserve_output(&dims, Dtype::F32)?;
    // Three 8-byte words per element: two for its `Option<usize>` index, one for its value as i64.
    call.reserve_scratch(input.len().saturating_mul(3), Dtype::I64)?;
    let categories = match input.data() {
        TensorData::String(_) => keys.indices_of(input)?,
        _ => by_type!(input.data(), [F32 F64 I32 I64], numbers => {
            let integers = numbers.iter().map(|x| x.to_i64()).collect::<Vec<_>>();
            keys.indices_of(&Tensor::new(input.dims(), integers)?)?
        }),
    };
    if !call.flag("zeros", true) && categories.contains(&None) {
        return Err(trap("unknown category in the input, and zeros is 0"));
    }
    let mut out = vec![0.0_f32; len];
    for (row, category) in out.chunks_mut(*count).zip(categories) {
        category.into_iter().for_each(|category| row[category] = 1.0);
    }
    Ok(vec![Tensor::new(dims, out)?])
}

#[cfg(test)]
mod tests;
