//! Tensors of the inference protocol. In binary, their elements are encoded as those of a job.

use palisade_protocol::tensor::{Dtype, Tensor, string_elements};
use palisade_sdk::npy::Array;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::datatype::{Datatype, name_of};
use super::elements::{self, Elements};
use crate::shared::error::{HttpRefusal, Result};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RequestInput<'a> {
    name: String,
    shape: Vec<u64>,
    datatype: Datatype,
    #[serde(default)]
    parameters: TensorParameters,
    /// The elements in row-major order, flat or nested.
    #[serde(borrow)]
    #[schema(value_type = Option<Vec<Value>>)]
    data: Option<&'a RawValue>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ResponseOutput<'a> {
    name: &'a str,
    shape: &'a [u64],
    datatype: Datatype,
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<TensorParameters>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub(super) data: Option<Elements<'a>>,
}

#[derive(Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TensorParameters {
    /// The bytes of this tensor that follow the JSON, in place of `data`.
    binary_data_size: Option<usize>,
}

impl RequestInput<'_> {
    /// An upper bound on the size of `data` once it is encoded for a job.
    pub(super) fn data_bytes_max(&self) -> usize {
        self.data.map_or(0, |data| elements::encoded_bytes_max(self.datatype.0, data))
    }

    /// Reads the input with this index. If its elements are binary, they are taken from `binary`.
    pub(super) fn read(self, at: usize, binary: &mut &[u8]) -> Result<(Option<String>, Array)> {
        let Self { name, shape: dims, datatype: Datatype(dtype), parameters, data } = self;
        let param = format!("inputs[{at}].data");
        let elements = match (parameters.binary_data_size, data) {
            (Some(size), None) => {
                let short =
                    || HttpRefusal::invalid(&param, "the body ends before binary_data_size");
                binary.split_off(..size).ok_or_else(short)?.to_vec()
            }
            (None, Some(data)) => elements::encode(dtype, data).ok_or_else(|| {
                HttpRefusal::invalid(
                    &param,
                    format!("has an element that is not {}", name_of(dtype)),
                )
            })?,
            _ => return Err(HttpRefusal::invalid(&param, "give either this or binary_data_size")),
        };
        if dtype.elements_len(&dims, &elements) != Some(elements.len()) {
            return Err(HttpRefusal::invalid(
                &param,
                "does not have as many elements as the shape",
            ));
        }
        let is_valid = match dtype {
            Dtype::Bool => elements.iter().all(|byte| *byte <= 1),
            Dtype::String => string_elements(&elements).all(|text| str::from_utf8(text).is_ok()),
            _ => true,
        };
        if !is_valid {
            return Err(HttpRefusal::invalid(&param, "BOOL is 0 or 1, and BYTES are UTF-8"));
        }
        Ok((Some(name), Array { dtype, dims, elements }))
    }
}

impl<'a> ResponseOutput<'a> {
    pub(super) fn json(tensor: &'a Tensor) -> Self {
        let Tensor { name, dims, dtype, elements } = tensor;
        let data = Some(Elements(*dtype, elements));
        Self { name, shape: dims, datatype: Datatype(*dtype), parameters: None, data }
    }

    pub(super) fn binary(tensor: &'a Tensor) -> Self {
        let parameters = Some(TensorParameters { binary_data_size: Some(tensor.elements.len()) });
        Self { parameters, data: None, ..Self::json(tensor) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elements(datatype: &str, shape: &[u64], data: &str) -> Result<Array> {
        let text =
            format!(r#"{{"name":"x","datatype":"{datatype}","shape":{shape:?},"data":{data}}}"#);
        crate::shared::json::decode::<RequestInput<'_>>(text.as_bytes())?
            .read(0, &mut &[][..])
            .map(|(_, array)| array)
    }

    #[test]
    fn elements_survive_json() {
        for (datatype, data) in [
            ("BOOL", "[true,false]"),
            ("UINT8", "[0,255]"),
            ("UINT64", "[0,18446744073709551615]"),
            ("INT16", "[-32768,-1]"),
            ("INT64", "[-9223372036854775808,9223372036854775807]"),
            ("FP16", r#"[65504.0,"NaN"]"#),
            ("BF16", r#"[-1.5,"Infinity"]"#),
            ("FP32", r#"[0.10000000149011612,"-Infinity"]"#),
            ("FP64", "[5e-324,0.12345678901234566]"),
            ("BYTES", r#"["","ä"]"#),
        ] {
            let array = elements(datatype, &[1, 2], &format!("[{data}]")).unwrap();
            assert_eq!(
                serde_json::to_string(&Elements(array.dtype, &array.elements)).unwrap(),
                data
            );
        }
    }

    #[test]
    fn elements_that_do_not_fit_are_refused() {
        for (datatype, shape, data) in [
            ("UINT8", &[1][..], "[256]"),
            ("INT32", &[1], "[1.5]"),
            ("FP32", &[1], r#"["1"]"#),
            ("FP32", &[2], "[1]"),
            ("FP32", &[u64::MAX, 2], "[]"),
            ("BYTES", &[1], r#"["a", "b"]"#),
            ("FP8", &[1], "[1]"),
        ] {
            assert_eq!(elements(datatype, shape, data).unwrap_err().status(), 400, "{data}");
        }
    }
}
