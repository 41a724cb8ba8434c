//! Vectorised loops for matrix products, convolutions and sums. Each kernel specifies the order of
//! its operations, so its results are bit-identical on every host.
//!
//! In matrix products, each vector lane holds a different output element. Reductions use eight
//! accumulators on every processor (`sum`). So neither the vector width nor the number of threads
//! changes a result. The compiler vectorises plain loops: on x86-64 for AVX2, and those that
//! compute most also for AVX-512. Only quantised products and transposing use intrinsics. All `unsafe` code of the
//! crate is in `instructions`, `blockwise_avx2` and `pool`.
//!
//! Terms, for `out[i][j] = Σ left[i][k] · right[k][j]`: a step is one index k of the inner dimension, a strip is a few
//! adjacent rows of `left`, a panel is 16 adjacent columns of `right`, and a tile is the block of `out` that one strip
//! and a few panels produce.

mod attention;
mod blockwise;
#[cfg(target_arch = "x86_64")]
mod blockwise_avx2;
mod byte_panels;
mod byte_product;
mod byte_strips;
mod filters;
mod head;
mod instructions;
mod lines;
mod matrix;
mod matrix_element;
mod packed;
mod pool;
mod product;
mod sum;
#[cfg(test)]
mod tests;
mod threads;
mod tile;
mod transpose;
mod windows;

pub(crate) use attention::{QUERIES_PER_TILE, Query, QueryTile};
pub(crate) use blockwise::{BlockPanels, BlockShape};
pub(crate) use byte_panels::{Byte, BytePanels, ByteRow, byte_rows, pack_bytes, scratch_rows};
pub(crate) use byte_product::{ByteProduct, ConvertSums};
pub(crate) use byte_strips::{ByteStrips, subtract_zero_point};
pub(crate) use filters::{Filters, Lanes, convolve};
pub(crate) use head::Head;
pub(crate) use instructions::{Instructions, vectorised, vectorised_widest, vectorised_with};
pub(crate) use lines::{change_lines, read_lines};
pub(crate) use matrix::Matrix;
pub(crate) use matrix_element::{MatrixElement, multiply};
pub(crate) use packed::{AlignedRows, Panels};
pub(crate) use product::{multiply_columns, multiply_stack};
pub(crate) use sum::{fold, fold_lines, sum, sum_of};
pub(crate) use threads::{share_pieces, threads_for};
pub(crate) use windows::{SLACK, Windows, slide};
