//! Samples of a run: a few elements of every value that it computes. They show that somebody has
//! run the model and not only copied its outputs, at a small part of the cost of hashing all values.
//! The README defines them.

use crate::budget::Budget;
use crate::error::Result;
use crate::nan::CanonicalNan;
use crate::{Tensor, TensorData};

/// Maximum number of elements that are taken from one output.
const SAMPLES_MAX: usize = 64;
/// Price of collecting and hashing one byte.
const BYTE_MILLIFUEL: u64 = 500;

/// Receives the samples of a run in pieces; `None` if the caller does not want them.
pub(crate) type SampleSink<'a> = Option<&'a dyn Fn(&[u8])>;

/// Charges for the samples of a node's output, and passes them to the sink.
pub(crate) fn sample(output: &Tensor, budget: &Budget, sink: SampleSink<'_>) -> Result<()> {
    let bytes = match output.data() {
        TensorData::Sequence(_) => 0,
        TensorData::String(texts) => chosen(texts).map(|text| size_of::<u32>() + text.len()).sum(),
        _ => output.len().min(SAMPLES_MAX) * output.dtype().width(),
    };
    budget.charge(bytes as u64, BYTE_MILLIFUEL)?;
    if let Some(sink) = sink {
        sample_rows(output, 1, sink);
    }
    Ok(())
}

/// Divides a tensor into `rows` equal parts, and passes on the samples of each as if it were a whole output.
pub(crate) fn sample_rows(output: &Tensor, rows: usize, sink: &dyn Fn(&[u8])) {
    let length = (output.len() / rows).max(1);
    macro_rules! numbers {
        ($elements:expr, $encode:expr) => {
            $elements.chunks(length).for_each(|row| numbers(row, sink, $encode))
        };
    }
    match output.data() {
        TensorData::F32(elements) => numbers!(elements, |x| x.canonical().to_le_bytes()),
        TensorData::F64(elements) => numbers!(elements, |x| x.canonical().to_le_bytes()),
        TensorData::F16(elements) => numbers!(elements, |x| x.canonical().to_le_bytes()),
        TensorData::BF16(elements) => numbers!(elements, |x| x.canonical().to_le_bytes()),
        TensorData::I8(elements) => numbers!(elements, i8::to_le_bytes),
        TensorData::I16(elements) => numbers!(elements, i16::to_le_bytes),
        TensorData::I32(elements) => numbers!(elements, i32::to_le_bytes),
        TensorData::I64(elements) => numbers!(elements, i64::to_le_bytes),
        TensorData::U8(elements) => numbers!(elements, u8::to_le_bytes),
        TensorData::U16(elements) => numbers!(elements, u16::to_le_bytes),
        TensorData::U32(elements) => numbers!(elements, u32::to_le_bytes),
        TensorData::U64(elements) => numbers!(elements, u64::to_le_bytes),
        TensorData::Bool(elements) => numbers!(elements, |x| [u8::from(x)]),
        TensorData::String(texts) => {
            for text in texts.chunks(length).flat_map(chosen) {
                sink(&u32::try_from(text.len()).unwrap_or(u32::MAX).to_le_bytes());
                sink(text.as_bytes());
            }
        }
        TensorData::Sequence(_) => {}
    }
}

/// The elements that are taken.
fn chosen<T>(elements: &[T]) -> impl Iterator<Item = &T> {
    // With this length, the formula for long outputs gives every index of a short one.
    let length = elements.len().max(SAMPLES_MAX);
    (0..elements.len().min(SAMPLES_MAX)).map(move |i| &elements[i * length / SAMPLES_MAX])
}

/// Passes the chosen numbers to the sink in one piece.
fn numbers<T: Copy, const WIDTH: usize>(
    elements: &[T],
    sink: &dyn Fn(&[u8]),
    encode: impl Fn(T) -> [u8; WIDTH],
) {
    let mut samples = [[0; WIDTH]; SAMPLES_MAX];
    for (sample, element) in samples.iter_mut().zip(chosen(elements)) {
        *sample = encode(*element);
    }
    sink(samples[..elements.len().min(SAMPLES_MAX)].as_flattened());
}
