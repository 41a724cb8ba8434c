//! Matrix products, tensor contractions and the transforms that are built on them.

pub(crate) mod contraction;
pub(crate) mod distances;
pub(crate) mod einsum;
pub(crate) mod grouped_matmul;
pub(crate) mod matmul;
pub(crate) mod product_cost;
pub(crate) mod spectrum;
pub(crate) mod stacked;
