//! [`ConstraintError`]: why a constraint is refused.

pub(crate) type Result<T, E = ConstraintError> = std::result::Result<T, E>;

/// Why a constraint is refused. Messages quote the constraint, so escape them for a terminal.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConstraintError {
    /// `pointer` is the JSON pointer of the schema that has the keyword.
    #[error("`{keyword:.100}` at {pointer:.500} {reason}")]
    Keyword { keyword: String, pointer: String, reason: String },
    #[error("the regular expression is not supported: {0}")]
    Regex(String),
    #[error(
        "the constraint needs more than {limit} {unit}; remove or lower `maxLength` and `maxItems`, \
         give every value a `type`, or use fewer properties and options"
    )]
    TooLarge { limit: usize, unit: &'static str },
    #[error("no answer satisfies the constraint; look for rules that contradict each other")]
    Unsatisfiable,
    #[error("`parameters` of the function {0:.100} must be a schema of type object")]
    Parameters(String),
    #[error("the constraint needs more fuel or memory than the request has left")]
    OverBudget,
}
