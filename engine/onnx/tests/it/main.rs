//! Integration tests of the engine through its public interface: malformed and hostile files,
//! memory accounting, constant folding, images, samples, and models with known outputs.

mod files;
mod folding;
mod image;
mod loading;
mod malformed;
mod mutations;
mod samples;
mod scratch;
mod size;
mod together;
mod vectors;

use palisade_onnx_fixtures::allocation::CountingAllocator;
use palisade_onnx_format::proto;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
