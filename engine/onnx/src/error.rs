//! Errors of loading and running a model.

use palisade_onnx_format::FormatError;
use thiserror::Error;

/// The class of a [`ModelError`]. It depends on model, limits, inputs and budget, never on the host.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ErrorKind {
    /// The file does not decode, or contradicts itself.
    BadModel,
    /// An operator, domain, operator set or attribute that the engine does not support.
    UnsupportedOperator,
    /// An element type that the engine, or the node's operator, does not support; or external data.
    UnsupportedType,
    /// The file needs too much memory, or exceeds a limit on nodes, axes, nesting, or the size of a list or axis.
    LimitExceeded,
    /// The inputs are truncated, have too many axes, or do not match the model in number or type.
    BadInput,
    /// A node fails on its inputs: mismatched shapes, an index out of range.
    Trap,
    /// The live tensors would exceed the budget's memory limit, or one would exceed 2³⁴ elements.
    MemoryExceeded,
    /// The computation would exceed the budget's fuel limit.
    FuelExhausted,
}

/// Why a model failed to load or to run.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{}{why}", node.as_ref().map(|node| format!("{node}: ")).unwrap_or_default())]
pub struct ModelError {
    pub kind: ErrorKind,
    /// The node that raised the error, as `Operator "name"`.
    pub node: Option<String>,
    /// Human-readable reason, without the node.
    pub why: String,
}

impl ModelError {
    pub(crate) fn new(kind: ErrorKind, why: impl Into<String>) -> Self {
        let node = None;
        let why = why.into();
        Self { kind, node, why }
    }

    /// Records the node that raised the error. If an inner node of a subgraph or function is
    /// already recorded, the error keeps that node.
    pub(crate) fn at(mut self, node: impl FnOnce() -> String) -> Self {
        self.node.get_or_insert_with(node);
        self
    }
}

impl From<FormatError> for ModelError {
    fn from(error: FormatError) -> Self {
        match error {
            FormatError::Malformed(why) => Self::new(ErrorKind::BadModel, why),
            FormatError::LimitExceeded(why) => Self::new(ErrorKind::LimitExceeded, why),
        }
    }
}

pub(crate) type Result<T, E = ModelError> = std::result::Result<T, E>;

/// An error of the class [`ErrorKind::Trap`].
pub(crate) fn trap(why: impl Into<String>) -> ModelError {
    ModelError::new(ErrorKind::Trap, why)
}

/// An error of the class [`ErrorKind::BadModel`].
pub(crate) fn bad_model(why: impl Into<String>) -> ModelError {
    ModelError::new(ErrorKind::BadModel, why)
}

/// An error of the class [`ErrorKind::UnsupportedOperator`]: "`what` is not supported".
pub(crate) fn unsupported(what: impl std::fmt::Display) -> ModelError {
    let why = format!("{what} is not supported");
    ModelError::new(ErrorKind::UnsupportedOperator, why)
}

/// An error of the class [`ErrorKind::UnsupportedType`].
pub(crate) fn unsupported_type(dtype: crate::Dtype) -> ModelError {
    let why = format!("does not take elements of type {dtype}");
    ModelError::new(ErrorKind::UnsupportedType, why)
}
