//! Evaluates expressions on the state of a testnet, in three-valued logic.

use super::parser::{ComparisonOperator, Expr, Term};

/// The value of a term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TermValue {
    /// A count, an amount in upal or a duration in milliseconds. The unit is not kept, so any two
    /// numbers can be compared.
    Number(u64),
    Bool(bool),
    Text(String),
    /// A node did not answer, or does not have the value, such as a misspelt metric.
    Unknown,
}

impl From<Option<u64>> for TermValue {
    fn from(value: Option<u64>) -> Self {
        value.map_or(Self::Unknown, Self::Number)
    }
}

impl From<Option<bool>> for TermValue {
    fn from(value: Option<bool>) -> Self {
        value.map_or(Self::Unknown, Self::Bool)
    }
}

/// Truth value of an expression in Kleene's strong three-valued logic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Truth {
    True,
    False,
    /// A term is unknown, or the types of the terms do not fit. Does not count as true.
    Unknown,
}

impl From<bool> for Truth {
    fn from(value: bool) -> Self {
        if value { Self::True } else { Self::False }
    }
}

impl Truth {
    fn not(self) -> Self {
        match self {
            Self::True => Self::False,
            Self::False => Self::True,
            Self::Unknown => Self::Unknown,
        }
    }

    /// Computes the OR of `parts` if `decisive` is `True`, and their AND if it is `False`.
    ///
    /// The first part that equals `decisive` determines the result. Without such a part, any
    /// unknown part makes the result unknown.
    fn fold(parts: impl Iterator<Item = Self>, decisive: Self) -> Self {
        let mut result = decisive.not();
        for part in parts {
            if part == decisive {
                return decisive;
            }
            if part == Self::Unknown {
                result = Self::Unknown;
            }
        }
        result
    }
}

/// State of a testnet, which expressions refer to.
pub trait NetView {
    /// Evaluates a function call that the parser has checked.
    fn call(&self, name: &str, arguments: &[String]) -> TermValue;
    /// The nodes in the set `honest` or `validators`; `None` for any other name.
    fn set(&self, name: &str) -> Option<Vec<String>>;
}

/// Evaluates an expression on the state of a testnet.
pub(crate) fn evaluate(expression: &Expr, view: &dyn NetView) -> Truth {
    match expression {
        Expr::Or(parts) => Truth::fold(parts.iter().map(|part| evaluate(part, view)), Truth::True),
        Expr::And(parts) => {
            Truth::fold(parts.iter().map(|part| evaluate(part, view)), Truth::False)
        }
        Expr::Not(inner) => evaluate(inner, view).not(),
        Expr::Term(term) => match value(term, view) {
            TermValue::Bool(value) => value.into(),
            TermValue::Number(number) => (number > 0).into(),
            TermValue::Text(_) | TermValue::Unknown => Truth::Unknown,
        },
        Expr::Compare(left, operator, right) => {
            compare(&value(left, view), *operator, &value(right, view))
        }
    }
}

fn value(term: &Term, view: &dyn NetView) -> TermValue {
    match term {
        Term::Integer(number) | Term::Amount(number) | Term::Duration(number) => {
            TermValue::Number(*number)
        }
        Term::Text(text) => TermValue::Text(text.clone()),
        Term::Call { name, arguments } => view.call(name, arguments),
        Term::Quantified { quantifier, predicate, nodes } => {
            match evaluate_quantified(quantifier, predicate, nodes, view) {
                Truth::True => TermValue::Bool(true),
                Truth::False => TermValue::Bool(false),
                Truth::Unknown => TermValue::Unknown,
            }
        }
    }
}

fn evaluate_quantified(
    quantifier: &str,
    predicate: &str,
    nodes: &[String],
    view: &dyn NetView,
) -> Truth {
    let members = nodes.iter().flat_map(|name| view.set(name).unwrap_or(vec![name.clone()]));
    let truths = members.map(|node| match view.call(predicate, &[node]) {
        TermValue::Bool(value) => value.into(),
        _ => Truth::Unknown,
    });
    match quantifier {
        "all" => Truth::fold(truths, Truth::False),
        "any" => Truth::fold(truths, Truth::True),
        // The parser accepts only one other quantifier, `none`.
        _ => Truth::fold(truths, Truth::True).not(),
    }
}

fn compare(left: &TermValue, operator: ComparisonOperator, right: &TermValue) -> Truth {
    let ordering = match (left, right) {
        (TermValue::Number(a), TermValue::Number(b)) => a.cmp(b),
        (TermValue::Text(a), TermValue::Text(b)) => a.cmp(b),
        (TermValue::Bool(a), TermValue::Bool(b)) => a.cmp(b),
        _ => return Truth::Unknown,
    };
    match operator {
        ComparisonOperator::Equal => ordering.is_eq(),
        ComparisonOperator::NotEqual => ordering.is_ne(),
        ComparisonOperator::Less => ordering.is_lt(),
        ComparisonOperator::LessOrEqual => ordering.is_le(),
        ComparisonOperator::Greater => ordering.is_gt(),
        ComparisonOperator::GreaterOrEqual => ordering.is_ge(),
    }
    .into()
}

#[cfg(test)]
mod tests {
    use super::super::{KnownNames, parse};
    use super::*;

    /// A testnet in which alice is up, and bob is down and does not answer.
    struct BobIsDown;

    impl NetView for BobIsDown {
        fn call(&self, name: &str, arguments: &[String]) -> TermValue {
            let alice = arguments.first().is_none_or(|node| node == "alice");
            match name {
                "up" => TermValue::Bool(alice),
                "height" if alice => TermValue::Number(7),
                "agree" => TermValue::Bool(true),
                "finality_p95" => TermValue::Number(1_500),
                _ => TermValue::Unknown,
            }
        }

        fn set(&self, name: &str) -> Option<Vec<String>> {
            (name == "honest").then(|| vec!["alice".into(), "bob".into()])
        }
    }

    fn truth(text: &str) -> Truth {
        let names = KnownNames { nodes: vec!["alice".into(), "bob".into()] };
        evaluate(&parse(text, &names).unwrap(), &BobIsDown)
    }

    #[test]
    fn three_valued_logic() {
        for (text, expected) in [
            ("height > 3", Truth::True),
            ("height(bob) > 3", Truth::Unknown),
            ("!(height(bob) > 3)", Truth::Unknown),
            ("height(bob) > 3 || agree", Truth::True),
            ("height(bob) > 3 && !agree", Truth::False),
            ("height(bob) > 3 && agree", Truth::Unknown),
            ("all(up, honest)", Truth::False),
            ("any(up, honest)", Truth::True),
            ("none(up, bob)", Truth::True),
            ("all(synced, honest)", Truth::Unknown),
            ("height == \"seven\"", Truth::Unknown),
            ("finality_p95 < 2s", Truth::True),
            ("finality_p95 < 1500ms", Truth::False),
            ("2s > finality_p95 && finality_p95 >= 1500ms", Truth::True),
            ("commit_interval_p95 < 2s", Truth::Unknown),
            ("!(commit_interval_p95 < 2s)", Truth::Unknown),
        ] {
            assert_eq!(truth(text), expected, "{text}");
        }
    }
}
