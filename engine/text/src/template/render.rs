//! [`Renderer`]: runs the statements of a template and evaluates its expressions.

use minijinja::machinery::ast::{
    BinOpKind, Call, CallArg, Compare, CompareOpKind, Expr, ForLoop, Macro, Stmt, UnaryOpKind,
};
use minijinja::value::ValueKind;
use palisade_requests::RequestError;

use super::value::{Arguments, Bindings, Items, Value, Values, name_fuel};
use crate::meter::{Buffer, Meter, Result, TextError};
use crate::origin::{Chars, OWN, Origin, Sources, plain};
use crate::prices;

pub(super) const FUNCTIONS: [&str; 5] =
    ["dict", "namespace", "raise_exception", "range", "strftime_now"];
/// Statements and expressions that are open at once, through all calls of macros.
const DEPTH_MAX: usize = 256;
/// The name of an argument `**members`, which only `dict` takes.
const SPLAT: &str = "**";
/// How much of the message of `raise_exception` gets into the response.
const MESSAGE_CHARACTERS_MAX: usize = 200;

/// How some statements have ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    Next,
    Continue,
    Break,
}

pub(super) struct Renderer<'a> {
    pub(super) meter: &'a Meter,
    pub(super) sources: Sources<'a>,
    /// The names of control tokens, which the template cannot find in a caller's text.
    pub(super) controls: &'a [String],
    /// The map of the request's own variables.
    pub(super) variables: Value<'a>,
    pub(super) date: Option<(time::Date, Origin)>,
    pub(super) globals: Bindings<'a>,
    locals: Bindings<'a>,
    /// The first local that the running macro can see.
    frame: usize,
    /// The first local of the innermost scope; `None` at the top level.
    scope: Option<usize>,
    pub(super) namespaces: Buffer<'a, Bindings<'a>, 48>,
    depth: usize,
    /// Why it has stopped, if the request is at fault.
    pub(super) refusal: Option<RequestError>,
    pub(super) failed_at: Option<u32>,
}

impl<'a> Bindings<'a> {
    /// Looks from the position `start` on.
    pub(super) fn find(&mut self, start: usize, name: &str) -> Result<Option<&mut Value<'a>>> {
        self.meter.charge((self.len() - start) * name_fuel(name))?;
        Ok(self[start..].iter_mut().rfind(|(known, _)| *known == name).map(|(_, value)| value))
    }

    fn set(&mut self, start: usize, name: &'a str, value: Value<'a>) -> Result<()> {
        match self.find(start, name)? {
            Some(known) => *known = value,
            None => self.push((name, value))?,
        }
        Ok(())
    }
}

impl<'a> Renderer<'a> {
    pub(super) fn new(meter: &'a Meter, controls: &'a [String]) -> Self {
        Self {
            meter,
            controls,
            sources: Sources::new(meter),
            variables: Value::None,
            date: None,
            globals: Bindings::new(meter),
            locals: Bindings::new(meter),
            frame: 0,
            scope: None,
            namespaces: Buffer::new(meter),
            depth: 0,
            refusal: None,
            failed_at: None,
        }
    }

    pub(super) fn refuse(&mut self, error: RequestError) -> TextError {
        self.refusal = Some(error);
        TextError::Failed
    }

    fn enter(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            Err(TextError::Failed)
        } else {
            self.meter.charge(prices::NODE_FUEL)
        }
    }

    fn scoped<T>(&mut self, body: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.meter.charge(prices::NODE_FUEL)?;
        let start = self.locals.len();
        let outer = (self.frame, self.scope);
        self.scope = Some(start);
        let result = body(self);
        self.locals.truncate(start);
        (self.frame, self.scope) = outer;
        result
    }

    pub(super) fn run(&mut self, statements: &'a [Stmt<'a>], out: &mut Chars<'a>) -> Result<Flow> {
        for statement in statements {
            self.enter()?;
            let flow = self.run_one(statement, out)?;
            self.depth -= 1;
            if flow != Flow::Next {
                return Ok(flow);
            }
        }
        Ok(Flow::Next)
    }

    fn run_one(&mut self, statement: &'a Stmt<'a>, out: &mut Chars<'a>) -> Result<Flow> {
        match statement {
            Stmt::Template(template) => return self.run(&template.children, out),
            Stmt::EmitRaw(text) => out.write(text.raw, OWN)?,
            Stmt::EmitExpr(emit) => self.evaluate(&emit.expr)?.print(out)?,
            Stmt::IfCond(branch) => {
                let holds = self.evaluate(&branch.expr)?.is_true();
                return self.run(if holds { &branch.true_body } else { &branch.false_body }, out);
            }
            Stmt::ForLoop(body) if !body.recursive => return self.run_loop(body, out),
            Stmt::Continue(_) => return Ok(Flow::Continue),
            Stmt::Break(_) => return Ok(Flow::Break),
            Stmt::WithBlock(block) => {
                return self.scoped(|this| {
                    for (target, expression) in &block.assignments {
                        let value = this.evaluate(expression)?;
                        this.assign(target, value)?;
                    }
                    this.run(&block.body, out)
                });
            }
            Stmt::Set(set) => {
                let value = self.evaluate(&set.expr)?;
                self.assign(&set.target, value)?;
            }
            Stmt::SetBlock(set) if set.filter.is_none() => {
                let value = self.scoped(|this| this.capture(&set.body))?;
                self.assign(&set.target, value)?;
            }
            // Anywhere else, a macro would have to capture local variables.
            Stmt::Macro(body) if self.scope.is_none() => {
                self.globals.set(0, body.name, Value::Macro(body))?
            }
            _ => return Err(TextError::Failed),
        }
        Ok(Flow::Next)
    }

    fn capture(&mut self, body: &'a [Stmt<'a>]) -> Result<Value<'a>> {
        let mut text = Chars::new(self.meter);
        if self.run(body, &mut text)? == Flow::Next {
            Value::text(text)
        } else {
            Err(TextError::Failed)
        }
    }

    fn run_loop(&mut self, body: &'a ForLoop<'a>, out: &mut Chars<'a>) -> Result<Flow> {
        let mut items = self.evaluate(&body.iter)?.items(self.meter)?;
        if let Some(condition) = &body.filter_expr {
            let mut kept = Values::new(self.meter);
            for item in items.values.iter() {
                self.scoped(|this| {
                    this.assign(&body.target, item.clone())?;
                    if this.evaluate(condition)?.is_true() {
                        kept.push(item.clone())
                    } else {
                        Ok(())
                    }
                })?;
            }
            items = Items::new(kept)?;
        }
        if items.values.is_empty() {
            return self.scoped(|this| this.run(&body.else_body, out));
        }
        for (at, item) in items.values.iter().enumerate() {
            let flow = self.scoped(|this| {
                this.assign(&body.target, item.clone())?;
                this.locals.push(("loop", Value::Loop(items.clone(), at)))?;
                this.run(&body.body, out)
            })?;
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::Next)
    }

    fn assign(&mut self, target: &'a Expr<'a>, value: Value<'a>) -> Result<()> {
        self.enter()?;
        match (target, self.scope) {
            (Expr::Var(variable), Some(scope)) => self.locals.set(scope, variable.id, value)?,
            (Expr::Var(variable), None) => self.globals.set(0, variable.id, value)?,
            (Expr::GetAttr(member), _) => {
                let Value::Namespace(at) = self.evaluate(&member.expr)? else {
                    return Err(TextError::Failed);
                };
                self.namespaces[at].set(0, member.name, value)?;
            }
            (Expr::List(targets), _) if value.length()? == targets.items.len() => {
                for (target, item) in
                    targets.items.iter().zip(value.items(self.meter)?.values.iter())
                {
                    self.assign(target, item.clone())?;
                }
            }
            _ => return Err(TextError::Failed),
        }
        self.depth -= 1;
        Ok(())
    }

    fn look_up(&mut self, name: &'a str) -> Result<Value<'a>> {
        if let Some(value) = self.locals.find(self.frame, name)? {
            Ok(value.clone())
        } else if let Some(value) = self.globals.find(0, name)? {
            Ok(value.clone())
        } else if FUNCTIONS.contains(&name) {
            Ok(Value::Function(name))
        } else {
            self.attribute(&self.variables.clone(), name)
        }
    }

    fn evaluate(&mut self, expression: &'a Expr<'a>) -> Result<Value<'a>> {
        self.enter()?;
        let result = self.evaluate_node(expression);
        self.depth -= 1;
        if result.is_err() {
            self.failed_at.get_or_insert(expression.span().start_offset);
        }
        result
    }

    fn evaluate_optional(&mut self, expression: &'a Option<Expr<'a>>) -> Result<Value<'a>> {
        expression.as_ref().map_or(Ok(Value::Undefined), |expression| self.evaluate(expression))
    }

    fn evaluate_all(&mut self, expressions: &'a [Expr<'a>]) -> Result<Values<'a>> {
        let mut values = Values::with_capacity(self.meter, expressions.len())?;
        expressions.iter().try_for_each(|expression| values.push(self.evaluate(expression)?))?;
        Ok(values)
    }

    fn evaluate_node(&mut self, expression: &'a Expr<'a>) -> Result<Value<'a>> {
        match expression {
            Expr::Var(variable) => self.look_up(variable.id),
            Expr::Const(constant) => self.constant(&constant.value),
            Expr::List(list) => Value::list(self.evaluate_all(&list.items)?),
            Expr::Tuple(tuple) => Items::new(self.evaluate_all(&tuple.items)?).map(Value::Tuple),
            Expr::Map(map) => {
                let mut members = Values::new(self.meter);
                for (key, value) in map.keys.iter().zip(&map.values) {
                    let member = [self.evaluate(key)?, self.evaluate(value)?];
                    self.insert(&mut members, member)?;
                }
                Items::new(members).map(Value::Map)
            }
            Expr::GetAttr(member) => {
                let value = self.evaluate(&member.expr)?;
                self.attribute(&value, member.name)
            }
            Expr::GetItem(item) => {
                let value = self.evaluate(&item.expr)?;
                let key = self.evaluate(&item.subscript_expr)?;
                self.item(&value, &key)
            }
            Expr::Slice(slice) => {
                let value = self.evaluate(&slice.expr)?;
                let start = self.evaluate_optional(&slice.start)?;
                let stop = self.evaluate_optional(&slice.stop)?;
                let step = self.evaluate_optional(&slice.step)?.integer_or(1)?;
                self.slice(&value, [&start, &stop], step)
            }
            Expr::UnaryOp(unary) => match (&unary.op, self.evaluate(&unary.expr)?) {
                (UnaryOpKind::Not, value) => Ok(Value::Bool(!value.is_true())),
                (UnaryOpKind::Neg, value) => self.operate(BinOpKind::Sub, &Value::count(0), &value),
            },
            Expr::BinOp(binary) => match (binary.op, self.evaluate(&binary.left)?) {
                (BinOpKind::ScAnd, left) if !left.is_true() => Ok(left),
                (BinOpKind::ScOr, left) if left.is_true() => Ok(left),
                (BinOpKind::ScAnd | BinOpKind::ScOr, _) => self.evaluate(&binary.right),
                (operator, left) => {
                    let right = self.evaluate(&binary.right)?;
                    self.operate(operator, &left, &right)
                }
            },
            Expr::Compare(chain) => self.compare_chain(chain).map(Value::Bool),
            Expr::IfExpr(choice) => match self.evaluate(&choice.test_expr)?.is_true() {
                true => self.evaluate(&choice.true_expr),
                false => self.evaluate_optional(&choice.false_expr),
            },
            Expr::Filter(filter) => {
                let value = self.evaluate_optional(&filter.expr)?;
                let arguments = self.arguments(&filter.args)?;
                self.filter(filter.name, &value, &arguments)
            }
            Expr::Test(test) => {
                let value = self.evaluate(&test.expr)?;
                let arguments = self.arguments(&test.args)?;
                self.test(test.name, &value, &arguments.positional).map(Value::Bool)
            }
            Expr::Call(call) => self.call(call),
        }
    }

    fn constant(&self, value: &minijinja::Value) -> Result<Value<'a>> {
        let number = match value.kind() {
            ValueKind::None => return Ok(Value::None),
            ValueKind::Bool => return Ok(Value::Bool(value.is_true())),
            ValueKind::String => return Value::own(self.meter, value.as_str().unwrap_or_default()),
            _ if value.is_integer() => {
                value.clone().try_into().map(|number| Value::Integer(number, OWN))
            }
            _ => value.clone().try_into().map(|number| Value::Float(number, OWN)),
        };
        number.map_err(|_| TextError::Failed)
    }

    /// `a < b <= c`.
    fn compare_chain(&mut self, chain: &'a Compare<'a>) -> Result<bool> {
        let mut left = self.evaluate(&chain.expr)?;
        for link in &chain.ops {
            let operator = match link.op {
                CompareOpKind::Eq => BinOpKind::Eq,
                CompareOpKind::Ne => BinOpKind::Ne,
                CompareOpKind::Lt => BinOpKind::Lt,
                CompareOpKind::Lte => BinOpKind::Lte,
                CompareOpKind::Gt => BinOpKind::Gt,
                CompareOpKind::Gte => BinOpKind::Gte,
                CompareOpKind::In | CompareOpKind::NotIn => BinOpKind::In,
            };
            let right = self.evaluate(&link.expr)?;
            if self.operate(operator, &left, &right)?.is_true()
                == matches!(link.op, CompareOpKind::NotIn)
            {
                return Ok(false);
            }
            left = right;
        }
        Ok(true)
    }

    fn arguments(&mut self, written: &'a [CallArg<'a>]) -> Result<Arguments<'a>> {
        let mut arguments = Arguments::new(self.meter, &[])?;
        for argument in written {
            match argument {
                CallArg::Pos(value) => arguments.positional.push(self.evaluate(value)?)?,
                CallArg::Kwarg(name, value) => {
                    arguments.named.push((name, self.evaluate(value)?))?
                }
                CallArg::KwargSplat(value) => {
                    arguments.named.push((SPLAT, self.evaluate(value)?))?
                }
                CallArg::PosSplat(_) => return Err(TextError::Failed),
            }
        }
        Ok(arguments)
    }

    fn call(&mut self, call: &'a Call<'a>) -> Result<Value<'a>> {
        if let Expr::GetAttr(method) = &call.expr {
            let value = self.evaluate(&method.expr)?;
            let arguments = self.arguments(&call.args)?;
            return self.method(method.name, &value, &arguments);
        }
        match (self.evaluate(&call.expr)?, self.arguments(&call.args)?) {
            (Value::Macro(body), arguments) => {
                self.scoped(|this| this.call_macro(body, &arguments))
            }
            (Value::Function(name), arguments) => self.function(name, arguments),
            _ => Err(TextError::Failed),
        }
    }

    fn call_macro(&mut self, body: &'a Macro<'a>, arguments: &Arguments<'a>) -> Result<Value<'a>> {
        // A macro cannot see its caller's local variables. `scoped` restores the frame.
        self.frame = self.locals.len();
        let mut values = Values::filled(self.meter, Value::Undefined, body.args.len())?;
        let names =
            body.args.iter().map(|name| if let Expr::Var(name) = name { name.id } else { "" });
        let names = Vec::from_iter(names);
        arguments.bind_into(&names, &mut values)?;
        for (at, name) in names.into_iter().enumerate() {
            let is_passed = at < arguments.positional.len() || values[at].is_defined();
            let value = match (at + body.defaults.len()).checked_sub(body.args.len()) {
                Some(default) if !is_passed => self.evaluate(&body.defaults[default])?,
                _ => values[at].clone(),
            };
            self.locals.push((name, value))?;
        }
        self.capture(&body.body)
    }

    fn function(&mut self, name: &str, arguments: Arguments<'a>) -> Result<Value<'a>> {
        let mut values = Values::new(self.meter);
        match (name, &arguments.positional[..]) {
            ("namespace", []) if arguments.named.iter().all(|(name, _)| *name != SPLAT) => {
                self.namespaces.push(arguments.named)?;
                Ok(Value::Namespace(self.namespaces.len() - 1))
            }
            ("dict", given @ ([] | [Value::Map(_)])) => {
                if let [Value::Map(members)] = given {
                    values.append(&members.values)?;
                }
                for (name, value) in arguments.named.iter() {
                    match (*name, value) {
                        (SPLAT, Value::Map(map)) => {
                            for pair in map.pairs() {
                                self.insert(&mut values, pair.clone())?;
                            }
                        }
                        (SPLAT, _) => return Err(TextError::Failed),
                        _ => self
                            .insert(&mut values, [Value::own(self.meter, name)?, value.clone()])?,
                    }
                }
                Items::new(values).map(Value::Map)
            }
            ("range", [_, ..]) => {
                let [first, second, step] = arguments.bind([""; 3])?;
                let (start, stop) =
                    if second.is_defined() { (first, second) } else { (second, first) };
                let mut at = start.integer_or(0)?;
                let stop = stop.integer_or(0)?;
                let step = step.integer_or(1)?;
                // Python raises an error too.
                if step == 0 {
                    return Err(TextError::Failed);
                }
                // No limit on the length is needed: each number costs fuel and memory.
                while (stop - at) * step.signum() > 0 {
                    values.push(Value::Integer(at, OWN))?;
                    at += step;
                }
                Value::list(values)
            }
            ("raise_exception", [message]) => {
                let message = message.to_text(self.meter)?;
                let message = plain(&message[..message.len().min(MESSAGE_CHARACTERS_MAX)]);
                let message = message.replace(char::is_control, " ");
                Err(self.refuse(RequestError::ChatRefused { message }))
            }
            ("strftime_now", [format]) => self.format_date(format.chars()?),
            _ => Err(TextError::Failed),
        }
    }
}
