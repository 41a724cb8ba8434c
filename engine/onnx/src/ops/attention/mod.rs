//! Attention and the position encodings that go with it.

mod by_head;
pub(crate) mod fused;
pub(crate) mod grouped;
pub(crate) mod heads;
pub(crate) mod linear;
pub(crate) mod rotary;
pub(crate) mod standard;
mod tiled;
pub(crate) mod visible_keys;
