//! Functions: operators that a model defines itself. Every call is inlined when the model is loaded.
//!
//! A function takes precedence over an operator of the engine with the same domain and name.

use std::collections::{HashMap, HashSet};
use std::iter::repeat;
use std::mem::replace;

use prost::Message;

use crate::error::{ErrorKind, ModelError, Result, bad_model, unsupported};
use crate::graph::{Builder, Scope, inputs_within};
use crate::model::opsets_of;
use crate::names::count_names;
use crate::proto;

/// Most nested calls of functions. It also stops functions that call themselves.
const DEPTH_MAX: usize = 64;
/// Copying this many bytes of a function costs as much as visiting one name, see [`count_names`].
const NAME_BYTES: usize = 16;

/// The functions of a model by domain, name and overload.
pub(crate) struct Functions<'m> {
    by_name: HashMap<[&'m str; 3], Function<'m>>,
    /// Length of the chain of functions that is being inlined.
    depth: usize,
}

/// The definition of a function in the file.
#[derive(Clone, Copy)]
pub(crate) struct Function<'m> {
    proto: &'m proto::Function,
    /// Its length in the file, counted against the memory limit for every call.
    bytes: u64,
    /// The cost of inlining one call, in units of `NAME_BYTES`. Raw tensor data is shared, so it does not count.
    names: usize,
}

impl<'m> Function<'m> {
    pub(crate) fn new(proto: &'m proto::Function) -> Self {
        let attributes = proto.node.iter().flat_map(|node| &node.attribute);
        let constants = attributes.filter_map(|attribute| attribute.t.as_ref());
        let shared: usize = constants.map(|constant| constant.raw_data.len()).sum();
        let bytes = proto.encoded_len();
        Self {
            proto,
            bytes: bytes as u64,
            names: (bytes - shared) / NAME_BYTES,
        }
    }
}

impl<'m> Functions<'m> {
    pub(crate) fn new(functions: &'m [proto::Function]) -> Result<Self> {
        let mut by_name = HashMap::new();
        for proto in functions {
            let name = [&proto.domain, &proto.name, &proto.overload].map(String::as_str);
            if by_name.insert(name, Function::new(proto)).is_some() {
                let name = &proto.name;
                return Err(bad_model(format!("the function {name} is defined twice")));
            }
        }
        Ok(Self { by_name, depth: 0 })
    }

    /// The function that a node calls, if the model defines one of its name.
    pub(crate) fn find(&self, node: &proto::Node) -> Option<Function<'m>> {
        let name = [&node.domain, &node.op_type, &node.overload];
        self.by_name.get(&name.map(String::as_str)).copied()
    }
}

impl Builder<'_> {
    /// Adds the nodes of a function to the graph in place of the node that calls it. They are resolved with
    /// the function's own names and operator sets.
    pub(crate) fn inline(
        &mut self,
        scope: &mut Scope,
        node: &proto::Node,
        Function {
            proto: function,
            bytes,
            names,
        }: Function<'_>,
        depth: usize,
    ) -> Result<()> {
        self.claim(bytes)?;
        count_names(&mut self.names, names)?;
        let body = FunctionCall::new(node, function)?;
        if self.functions.depth == DEPTH_MAX {
            let why = format!("calls of functions are nested more than {DEPTH_MAX} deep");
            return Err(ModelError::new(ErrorKind::LimitExceeded, why));
        }
        self.functions.depth += 1;
        let inputs = body.inputs.iter();
        let inputs = inputs.map(|(name, input)| Ok(((*name).to_owned(), scope.resolve(input)?)));
        let inputs = inputs.collect::<Result<_>>()?;
        let outer = replace(&mut scope.names, inputs);
        let opsets = replace(&mut self.opsets, opsets_of(&function.opset_import)?);
        for node in &function.node {
            let describe = || format!("{} {:?}", node.op_type, node.name);
            self.add_node(scope, &body.substituted(node), depth)
                .map_err(|error| error.at(describe))?;
        }
        let outputs = function.output.iter().zip(&node.output);
        let outputs = outputs.filter(|(_, output)| !output.is_empty());
        let outputs = outputs.map(|(name, output)| Ok((output, scope.resolve(name)?)));
        let outputs = outputs.collect::<Result<Vec<_>>>()?;
        self.functions.depth -= 1;
        self.opsets = opsets;
        scope.names = outer;
        for (name, source) in outputs {
            scope.define(name, source)?;
        }
        Ok(())
    }
}

/// The arguments with which a node calls a function.
struct FunctionCall<'a> {
    /// Pairs of a function input's name and the caller's name for its value.
    inputs: Vec<(&'a str, &'a str)>,
    /// Function inputs that the node omits.
    absent: HashSet<&'a str>,
    /// Attributes by name: the node's own, else the function's defaults.
    attributes: HashMap<&'a str, &'a proto::Attribute>,
}

impl<'a> FunctionCall<'a> {
    /// Fails if the node does not match the function's definition.
    fn new(node: &'a proto::Node, function: &'a proto::Function) -> Result<Self> {
        let inputs = inputs_within(node, function.input.len()).len();
        let outputs = node.output.len();
        if inputs > function.input.len() || outputs > function.output.len() {
            let why = format!("the function does not take {inputs} inputs for {outputs} outputs");
            return Err(bad_model(why));
        }
        let defaults = &function.attribute_proto;
        let by_name = |attribute: &'a proto::Attribute| (attribute.name.as_str(), attribute);
        let mut attributes: HashMap<_, _> = defaults.iter().map(by_name).collect();
        let mut known: HashSet<_> = function.attribute.iter().map(String::as_str).collect();
        known.extend(attributes.keys());
        for (name, attribute) in node.attribute.iter().map(by_name) {
            if !known.contains(name) {
                return Err(unsupported(format!("the undeclared attribute {name}")));
            }
            attributes.insert(name, attribute);
        }
        let names = function.input.iter().map(String::as_str);
        let given = node.input.iter().map(String::as_str).chain(repeat(""));
        let (absent, inputs): (Vec<_>, _) =
            names.zip(given).partition(|(_, given)| given.is_empty());
        Ok(Self {
            inputs,
            absent: absent.into_iter().map(|(name, _)| name).collect(),
            attributes,
        })
    }

    /// A node of the function's body with omitted inputs cleared and references to the function's attributes
    /// replaced by their values. A reference to an attribute without a value is dropped.
    fn substituted(&self, node: &proto::Node) -> proto::Node {
        let mut node = node.clone();
        let absent = |input: &&mut String| self.absent.contains(input.as_str());
        node.input.iter_mut().filter(absent).for_each(String::clear);
        let attributes = node.attribute.into_iter().filter_map(|mut attribute| {
            if let Some(graph) = &mut attribute.g {
                graph.node = graph
                    .node
                    .iter()
                    .map(|node| self.substituted(node))
                    .collect();
            }
            if attribute.ref_attr_name.is_empty() {
                return Some(attribute);
            }
            let value = *self.attributes.get(attribute.ref_attr_name.as_str())?;
            let name = attribute.name;
            Some(proto::Attribute {
                name,
                ..value.clone()
            })
        });
        node.attribute = attributes.collect();
        node
    }
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::operator::{ML_OPSETS, OPSETS};
    use crate::testing::{graph, model, node, opsets, tensor};
    use crate::{Budget, Tensor, proto};

    fn function(
        name: &str,
        inputs: &[&str],
        node: Vec<proto::Node>,
        outputs: &[&str],
    ) -> proto::Function {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        proto::Function {
            name: name.to_owned(),
            domain: "local".to_owned(),
            input: names(inputs),
            output: names(outputs),
            node,
            opset_import: opsets(OPSETS.1, ML_OPSETS.1),
            ..Default::default()
        }
    }

    fn outcome(
        node: proto::Node,
        functions: Vec<proto::Function>,
        inputs: Vec<Tensor>,
    ) -> Result<Tensor, ErrorKind> {
        let names = node.input.iter().filter(|name| !name.is_empty());
        let names: Vec<_> = names.cloned().collect();
        let graph = graph(&names.join(" "), vec![node], "out");
        let run = |model: crate::Model| model.run(inputs, &mut Budget::new(1 << 30, 1 << 30));
        let outputs = model(graph, functions).and_then(run);
        outputs
            .map(|mut outputs| outputs.remove(0))
            .map_err(|error| error.kind)
    }

    /// A function that joins two tensors along its attribute `along`, which is 0 unless a node gives it.
    fn join() -> proto::Function {
        let concat = node("Concat")
            .reference("axis", "along")
            .wired("a b", "joined");
        let mut join = function("Join", &["a", "b"], vec![concat], &["joined"]);
        let along = node("").int("along", 0).wired("", "");
        join.attribute_proto = along.attribute;
        join
    }

    #[test]
    fn attributes_come_from_the_node_or_the_function() {
        let given = || vec![tensor(&[1, 2], [1.0, 2.0]), tensor(&[1, 2], [3.0, 4.0])];
        let call = || node("Join").domain("local");
        let joined = outcome(call().wired("x y", "out"), vec![join()], given());
        assert_eq!(joined.unwrap().dims(), [2, 2]);
        let joined = outcome(
            call().int("along", 1).wired("x y", "out"),
            vec![join()],
            given(),
        );
        assert_eq!(joined.unwrap().dims(), [1, 4]);
        let unknown = call().int("axis", 1).wired("x y", "out");
        let refused = outcome(unknown, vec![join()], given());
        assert_eq!(refused, Err(ErrorKind::UnsupportedOperator));
    }

    #[test]
    fn functions_use_functions_with_names_of_their_own() {
        // Inside, `a` is the outer function's second input, `b` its first, and `joined` another tensor.
        let inner = node("Join").domain("local").wired("b a", "joined");
        let relu = node("Relu").wired("joined", "result");
        let outer = function("Outer", &["a", "b"], vec![inner, relu], &["result"]);
        let call = node("Outer").domain("local").wired("a joined", "out");
        let given = vec![tensor(&[1], [1.0]), tensor(&[1], [2.0])];
        let output = outcome(call, vec![outer, join()], given).unwrap();
        assert_eq!(output, tensor(&[2], [2.0, 1.0]));
    }

    #[test]
    fn inputs_can_be_left_out() {
        let slice = node("Slice").wired("x starts ends axes", "y");
        let inputs = ["x", "starts", "ends", "axes"];
        let cut = function("Cut", &inputs, vec![slice], &["y", "x"]);
        let ends = [tensor(&[1], [1_i64]), tensor(&[1], [2_i64])];
        let given = [vec![tensor(&[2, 1], [5.0, 6.0])], ends.to_vec()].concat();
        let call = node("Cut").domain("local").wired("x from to _", "out _");
        let output = outcome(call, vec![cut], given).unwrap();
        assert_eq!(output, tensor(&[1, 1], [6.0]));
    }

    #[test]
    fn a_node_may_leave_out_more_inputs_than_there_are() {
        let relu = function("F", &["x"], vec![node("Relu").wired("x", "y")], &["y"]);
        for (name, domain) in [("Relu", ""), ("F", "local")] {
            let call = |inputs: &str| node(name).domain(domain).wired(inputs, "out");
            let run = |inputs: &str, given| outcome(call(inputs), vec![relu.clone()], given);
            let x = tensor(&[1], [-1.0]);
            let output = run("x _ _", vec![x.clone()]);
            assert_eq!(output, Ok(tensor(&[1], [0.0])), "{name}");
            let refused = run("x _ z", vec![x.clone(), x]);
            assert_eq!(refused, Err(ErrorKind::BadModel), "{name}");
        }
    }

    #[test]
    fn overloads_are_functions_of_their_own() {
        let relu = function("F", &["x"], vec![node("Relu").wired("x", "y")], &["y"]);
        let mut same = function("F", &["x"], Vec::new(), &["x"]);
        same.overload = "same".to_owned();
        let mut call = node("F").domain("local").wired("x", "out");
        let given = || vec![tensor(&[1], [-1.0])];
        let functions = vec![relu, same];
        let output = outcome(call.clone(), functions.clone(), given());
        assert_eq!(output.unwrap(), tensor(&[1], [0.0]));
        call.overload = "same".to_owned();
        assert_eq!(outcome(call, functions, given()), Ok(tensor(&[1], [-1.0])));
    }

    #[test]
    fn functions_without_end_are_refused() {
        let call = |name: &str, to: &str| node(name).domain("local").wired("x", to);
        let endless = function("F", &["x"], vec![call("F", "y")], &["y"]);
        let refused = outcome(call("F", "out"), vec![endless], vec![tensor(&[1], [0.0])]);
        assert_eq!(refused, Err(ErrorKind::LimitExceeded));
        // Thirty functions that each use the next one twice: 2³⁰ nodes.
        let chain = (0..30).map(|at| {
            let next = format!("F{}", at + 1);
            let twice = vec![call(&next, "y"), call(&next, "z")];
            function(&format!("F{at}"), &["x"], twice, &["y"])
        });
        let last = function("F30", &["x"], Vec::new(), &["x"]);
        let functions = chain.chain([last]).collect();
        let refused = outcome(call("F0", "out"), functions, vec![tensor(&[1], [0.0])]);
        assert_eq!(refused, Err(ErrorKind::LimitExceeded));
    }

    #[test]
    fn long_functions_are_not_called_for_ever() {
        let name = "x".repeat(1_000);
        let sum = node("Sum").wired(&format!("{name} ").repeat(300), "y");
        let long = function("Long", &[&name], vec![sum], &["y"]);
        let call = |at: usize| node("Long").domain("local").wired("x", &format!("y{at}"));
        let graph = graph("x", (0..100).map(call).collect(), "y0");
        let refused = model(graph, vec![long]).unwrap_err();
        assert_eq!(refused.kind, ErrorKind::LimitExceeded);
    }
}
