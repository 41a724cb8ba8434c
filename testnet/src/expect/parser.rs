//! Recursive descent parser for the grammar in [`super`], with one method for each rule. It also
//! checks the names of functions and their arguments.

use super::ExpectError;
use super::lexer::{ExprToken, tokens};
use super::names::{
    Argument, EVIDENCE_OUTCOMES, FUNCTIONS, FunctionSignature, JOB_STATUSES, KnownNames, OFFENCES,
    SETS, function, nearest,
};

/// Operator of a comparison, such as `<=`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ComparisonOperator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// A constant, or a call that reads the state of the testnet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Term {
    Integer(u64),
    /// An amount in upal.
    Amount(u64),
    /// A duration, in milliseconds.
    Duration(u64),
    Text(String),
    /// A function, such as `height(alice)`.
    Call {
        name: &'static str,
        arguments: Vec<String>,
    },
    /// A predicate over several nodes, such as `none(slashed, honest)`.
    Quantified {
        /// `all`, `any` or `none`.
        quantifier: &'static str,
        /// Function that is called with each node.
        predicate: &'static str,
        /// Node names and names of sets.
        nodes: Vec<String>,
    },
}

/// Syntax tree of an expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expr {
    Or(Vec<Expr>),
    And(Vec<Expr>),
    Not(Box<Expr>),
    Compare(Term, ComparisonOperator, Term),
    /// A term without comparison, such as `agree`. A number counts as true if it is not 0.
    Term(Term),
}

/// Maximum nesting depth of parentheses and `!`, so that the recursion cannot overflow the stack.
const DEPTH_MAX: usize = 32;

/// Parses an expression and checks its names.
///
/// # Errors
/// [`ExpectError`] with the column of the first mistake.
pub(crate) fn parse(text: &str, names: &KnownNames) -> Result<Expr, ExpectError> {
    let tokens = tokens(text)?;
    let mut parser = Parser { tokens: &tokens, position: 0, end_column: text.len() + 1, names };
    let expression = parser.or(0)?;
    match parser.peek() {
        None => Ok(expression),
        Some(_) => Err(parser.error("expected `&&`, `||` or the end")),
    }
}

struct Parser<'a> {
    /// The tokens, each with its column.
    tokens: &'a [(usize, ExprToken)],
    /// Index of the next token.
    position: usize,
    /// Column that errors at the end of the input report.
    end_column: usize,
    names: &'a KnownNames,
}

impl<'a> Parser<'a> {
    fn peek(&self) -> Option<&'a ExprToken> {
        self.tokens.get(self.position).map(|(_, token)| token)
    }

    fn column(&self) -> usize {
        self.tokens.get(self.position).map_or(self.end_column, |(column, _)| *column)
    }

    fn error(&self, problem: impl Into<String>) -> ExpectError {
        ExpectError::at(self.column(), problem)
    }

    /// Skips the next token if it is `symbol`, and returns whether it was.
    fn consume(&mut self, symbol: &str) -> bool {
        let found = matches!(self.peek(), Some(ExprToken::Symbol(found)) if *found == symbol);
        self.position += usize::from(found);
        found
    }

    fn expect(&mut self, symbol: &str) -> Result<(), ExpectError> {
        if self.consume(symbol) { Ok(()) } else { Err(self.error(format!("expected `{symbol}`"))) }
    }

    fn or(&mut self, depth: usize) -> Result<Expr, ExpectError> {
        let mut parts = vec![self.and(depth)?];
        while self.consume("||") {
            parts.push(self.and(depth)?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expr::Or(parts) })
    }

    fn and(&mut self, depth: usize) -> Result<Expr, ExpectError> {
        let mut parts = vec![self.not(depth)?];
        while self.consume("&&") {
            parts.push(self.not(depth)?);
        }
        Ok(if parts.len() == 1 { parts.remove(0) } else { Expr::And(parts) })
    }

    fn not(&mut self, depth: usize) -> Result<Expr, ExpectError> {
        if depth > DEPTH_MAX {
            return Err(self.error("nested too deeply"));
        }
        if self.consume("!") {
            return Ok(Expr::Not(Box::new(self.not(depth + 1)?)));
        }
        if self.consume("(") {
            let inner = self.or(depth + 1)?;
            self.expect(")")?;
            return Ok(inner);
        }
        self.compare()
    }

    fn compare(&mut self) -> Result<Expr, ExpectError> {
        let column = self.column();
        let left = self.term()?;
        let operators = [
            ("==", ComparisonOperator::Equal),
            ("!=", ComparisonOperator::NotEqual),
            ("<=", ComparisonOperator::LessOrEqual),
            (">=", ComparisonOperator::GreaterOrEqual),
            ("<", ComparisonOperator::Less),
            (">", ComparisonOperator::Greater),
        ];
        for (symbol, operator) in operators {
            if self.consume(symbol) {
                return Ok(Expr::Compare(left, operator, self.term()?));
            }
        }
        match left {
            Term::Call { .. } | Term::Quantified { .. } => Ok(Expr::Term(left)),
            _ => Err(ExpectError::at(column, "a constant alone is neither true nor false")),
        }
    }

    fn term(&mut self) -> Result<Term, ExpectError> {
        let column = self.column();
        let token = self.peek().ok_or_else(|| self.error("expected a value"))?;
        self.position += 1;
        Ok(match token {
            ExprToken::Integer(value) => Term::Integer(*value),
            ExprToken::Amount(value) => Term::Amount(*value),
            ExprToken::Duration(value) => Term::Duration(*value),
            ExprToken::Text(text) => Term::Text(text.clone()),
            ExprToken::Name(name) => return self.call(name, column),
            ExprToken::Symbol(symbol) => {
                return Err(ExpectError::at(column, format!("expected a value, found `{symbol}`")));
            }
        })
    }

    fn call(&mut self, name: &str, column: usize) -> Result<Term, ExpectError> {
        for quantifier in ["all", "any", "none"] {
            if name == quantifier {
                return self.quantified(quantifier);
            }
        }
        let function = known_function(name, column)?;
        let arguments = self.arguments()?;
        check_arity(function, &arguments, column)?;
        for ((argument_column, argument), kind) in arguments.iter().zip(function.arguments) {
            self.check_argument(*kind, argument, *argument_column)?;
        }
        let arguments = arguments.into_iter().map(|(_, argument)| argument).collect();
        Ok(Term::Call { name: function.name, arguments })
    }

    fn quantified(&mut self, quantifier: &'static str) -> Result<Term, ExpectError> {
        let column = self.column();
        let mut arguments = self.arguments()?;
        if arguments.len() < 2 {
            let problem = format!("`{quantifier}` takes a predicate and at least one name");
            return Err(ExpectError::at(column, problem));
        }
        let (argument_column, predicate) = arguments.remove(0);
        let predicate = known_function(&predicate, argument_column)?;
        if !predicate.predicate {
            let problem = format!("`{}` is not a predicate of one node", predicate.name);
            return Err(ExpectError::at(argument_column, problem));
        }
        for (argument_column, name) in &arguments {
            if !SETS.contains(&name.as_str()) {
                self.check_argument(Argument::Node, name, *argument_column)?;
            }
        }
        let nodes = arguments.into_iter().map(|(_, name)| name).collect();
        Ok(Term::Quantified { quantifier, predicate: predicate.name, nodes })
    }

    /// Parses an optional argument list in parentheses. Returns each argument with its column.
    fn arguments(&mut self) -> Result<Vec<(usize, String)>, ExpectError> {
        let mut arguments = Vec::new();
        if !self.consume("(") {
            return Ok(arguments);
        }
        if self.consume(")") {
            return Ok(arguments);
        }
        loop {
            let column = self.column();
            match self.peek() {
                Some(ExprToken::Name(text) | ExprToken::Text(text)) => {
                    arguments.push((column, text.clone()));
                }
                _ => return Err(self.error("expected a name or a quoted string")),
            }
            self.position += 1;
            if self.consume(")") {
                return Ok(arguments);
            }
            self.expect(",")?;
        }
    }

    fn check_argument(&self, kind: Argument, text: &str, column: usize) -> Result<(), ExpectError> {
        let nodes: Vec<&str> = self.names.nodes.iter().map(String::as_str).collect();
        let (category, known): (&str, &[&str]) = match kind {
            Argument::Node => ("node", &nodes),
            Argument::Offence => ("offence", &OFFENCES),
            Argument::EvidenceOutcome => ("outcome", &EVIDENCE_OUTCOMES),
            Argument::JobStatus => ("status", &JOB_STATUSES),
            // These can be any address, peer id or text, so a misspelt name is not detected.
            Argument::Account | Argument::Peer | Argument::Text => return Ok(()),
        };
        if known.contains(&text) {
            return Ok(());
        }
        Err(ExpectError::at(column, unknown_name_message(category, text, known.iter().copied())))
    }
}

fn known_function(name: &str, column: usize) -> Result<&'static FunctionSignature, ExpectError> {
    function(name).ok_or_else(|| {
        let names = FUNCTIONS.iter().map(|function| function.name);
        ExpectError::at(
            column,
            unknown_name_message("function", name, names.chain(["all", "any", "none"])),
        )
    })
}

fn check_arity(
    function: &FunctionSignature,
    arguments: &[(usize, String)],
    column: usize,
) -> Result<(), ExpectError> {
    let min = function.required;
    let max = function.arguments.len();
    if (min..=max).contains(&arguments.len()) {
        return Ok(());
    }
    let expected = if min == max { min.to_string() } else { format!("{min} to {max}") };
    let problem =
        format!("`{}` takes {expected} arguments, found {}", function.name, arguments.len());
    Err(ExpectError::at(column, problem))
}

fn unknown_name_message<'a>(
    category: &str,
    word: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> String {
    match nearest(word, known) {
        Some(near) => format!("unknown {category} `{word}`, did you mean `{near}`?"),
        None => format!("unknown {category} `{word}`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> KnownNames {
        KnownNames { nodes: vec!["alice".into(), "mallory".into()] }
    }

    #[test]
    fn the_manifest_example_parses() {
        let text = "slashed(mallory, wrong_result) && none(slashed, honest) && agree \
                    && supply_conserved";
        let Expr::And(parts) = parse(text, &names()).unwrap() else { panic!("not a conjunction") };
        assert_eq!(parts.len(), 4);
    }

    #[test]
    fn every_mistake_has_its_column() {
        for (text, column, word) in [
            ("heigth > 3", 1, "did you mean `height`"),
            ("agree && slashed(malory)", 18, "did you mean `mallory`"),
            ("slashed(alice, mallory)", 16, "unknown offence"),
            ("5", 1, "constant"),
            ("(agree", 7, "expected `)`"),
            ("agree agree", 7, "expected `&&`"),
            ("height > ", 10, "expected a value"),
            ("stake(alice) > 5 POL", 18, "unknown unit"),
            ("all(height, honest)", 5, "not a predicate"),
            ("all(up)", 4, "at least one name"),
            ("log(alice, \"x", 12, "closing quote"),
            ("height @ 3", 8, "unexpected `@`"),
            ("stake()", 1, "takes 1 arguments"),
            ("finality_p95(alice) < 2s", 1, "takes 0 arguments"),
            ("finalty_p95 < 2s", 1, "did you mean `finality_p95`"),
            ("finality_p95 < 2h", 17, "unknown unit"),
            ("99999999999999999999", 1, "too large"),
        ] {
            let error = parse(text, &names()).unwrap_err();
            assert!(error.problem.contains(word), "{text}: {error}");
            assert_eq!(error.column, column, "{text}: {error}");
        }
    }

    #[test]
    fn deep_nesting_is_rejected_without_stack_overflow() {
        let text = "(".repeat(2000);
        assert!(parse(&text, &names()).unwrap_err().problem.contains("nested"));
    }
}
