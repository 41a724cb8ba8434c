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

/// Maximum depth of nested function calls. The limit also rejects recursive functions.
const DEPTH_MAX: usize = 64;
/// Copying this many bytes of a function costs as much as visiting one name, see [`count_names`].
const NAME_BYTES: usize = 16;

/// The functions of a model by domain, name and overload.
pub(crate) struct Functions<'m> {
    by_name: HashMap<[&'m str; 3], Function<'m>>,
    /// Length of the chain of functions that is being inlined.
    depth: usize,
}

/// A function that the file defines, or the body that an operator expands to (`Operator::expand`).
#[derive(Clone, Copy)]
pub(crate) struct Function<'m> {
    proto: &'m proto::FunctionProto,
    /// The encoded size of the function, counted against the memory limit for every call.
    bytes: u64,
    /// The cost of inlining one call, charged to the load-time limit of [`count_names`]. Raw tensor
    /// data does not count, because clones of a node share it (`Bytes`).
    name_visits: usize,
}

impl<'m> Function<'m> {
    pub(crate) fn new(proto: &'m proto::FunctionProto) -> Self {
        let attributes = proto.node.iter().flat_map(|node| &node.attribute);
        let constants = attributes.filter_map(|attribute| attribute.t.as_ref());
        let raw_bytes: usize = constants.map(|constant| constant.raw_data.len()).sum();
        let bytes = proto.encoded_len();
        Self { proto, bytes: bytes as u64, name_visits: (bytes - raw_bytes) / NAME_BYTES }
    }
}

impl<'m> Functions<'m> {
    pub(crate) fn new(functions: &'m [proto::FunctionProto]) -> Result<Self> {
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
    pub(crate) fn find(&self, node: &proto::NodeProto) -> Option<Function<'m>> {
        let name = [&node.domain, &node.op_type, &node.overload];
        self.by_name.get(&name.map(String::as_str)).copied()
    }
}

impl Builder<'_> {
    /// Adds the nodes of a function to the graph in place of the node that calls it. They are resolved with
    /// the function's own names and operator sets. `depth` is the subgraph nesting level.
    pub(crate) fn inline(
        &mut self,
        scope: &mut Scope,
        node: &proto::NodeProto,
        Function { proto: function, bytes, name_visits }: Function<'_>,
        depth: usize,
    ) -> Result<()> {
        self.claim(bytes)?;
        count_names(&mut self.name_visits_left, name_visits)?;
        let call = FunctionCall::new(node, function)?;
        if self.functions.depth == DEPTH_MAX {
            let why = format!("function calls are nested more than {DEPTH_MAX} deep");
            return Err(ModelError::new(ErrorKind::LimitExceeded, why));
        }
        self.functions.depth += 1;
        let inputs = call
            .inputs
            .iter()
            .map(|(name, input)| Ok(((*name).to_owned(), scope.resolve(input)?)))
            .collect::<Result<_>>()?;
        let outer_names = replace(&mut scope.names, inputs);
        let outer_opsets = replace(&mut self.opsets, opsets_of(&function.opset_import)?);
        for node in &function.node {
            let describe = || format!("{} {:?}", node.op_type, node.name);
            self.add_node(scope, &call.substituted(node), depth)
                .map_err(|error| error.at(describe))?;
        }
        let outputs = function
            .output
            .iter()
            .zip(&node.output)
            .filter(|(_, output)| !output.is_empty())
            .map(|(name, output)| Ok((output, scope.resolve(name)?)))
            .collect::<Result<Vec<_>>>()?;
        self.functions.depth -= 1;
        self.opsets = outer_opsets;
        scope.names = outer_names;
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
    attributes: HashMap<&'a str, &'a proto::AttributeProto>,
}

impl<'a> FunctionCall<'a> {
    /// Fails if the node does not match the function's definition.
    fn new(node: &'a proto::NodeProto, function: &'a proto::FunctionProto) -> Result<Self> {
        let inputs = inputs_within(node, function.input.len()).len();
        let outputs = node.output.len();
        if inputs > function.input.len() || outputs > function.output.len() {
            let why = format!("too many inputs ({inputs}) or outputs ({outputs}) for the function");
            return Err(bad_model(why));
        }
        let defaults = &function.attribute_proto;
        let by_name = |attribute: &'a proto::AttributeProto| (attribute.name.as_str(), attribute);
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
        let arguments = node.input.iter().map(String::as_str).chain(repeat(""));
        let pairs = names.zip(arguments);
        let (absent, inputs): (Vec<_>, _) = pairs.partition(|(_, argument)| argument.is_empty());
        Ok(Self { inputs, absent: absent.into_iter().map(|(name, _)| name).collect(), attributes })
    }

    /// A node of the function's body with omitted inputs cleared and references to the function's attributes
    /// replaced by their values. A reference to an attribute without a value is dropped.
    fn substituted(&self, node: &proto::NodeProto) -> proto::NodeProto {
        let mut node = node.clone();
        let absent = |input: &&mut String| self.absent.contains(input.as_str());
        node.input.iter_mut().filter(absent).for_each(String::clear);
        let attributes = node.attribute.into_iter().filter_map(|mut attribute| {
            if let Some(graph) = &mut attribute.g {
                graph.node = graph.node.iter().map(|node| self.substituted(node)).collect();
            }
            if attribute.ref_attr_name.is_empty() {
                return Some(attribute);
            }
            let value = *self.attributes.get(attribute.ref_attr_name.as_str())?;
            let name = attribute.name;
            Some(proto::AttributeProto { name, ..value.clone() })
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
        node: Vec<proto::NodeProto>,
        outputs: &[&str],
    ) -> proto::FunctionProto {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        proto::FunctionProto {
            name: name.to_owned(),
            domain: "local".to_owned(),
            input: names(inputs),
            output: names(outputs),
            node,
            opset_import: opsets(OPSETS.1, ML_OPSETS.1),
            ..Default::default()
        }
    }

    fn run_node(
        node: proto::NodeProto,
        functions: Vec<proto::FunctionProto>,
        inputs: Vec<Tensor>,
    ) -> Result<Tensor, ErrorKind> {
        let names: Vec<_> = node.input.iter().filter(|name| !name.is_empty()).cloned().collect();
        let graph = graph(&names.join(" "), vec![node], "out");
        let run = |model: crate::Model| model.run(inputs, &mut Budget::new(1 << 30, 1 << 30));
        let outputs = model(graph, functions).and_then(run);
        outputs.map(|mut outputs| outputs.remove(0)).map_err(|error| error.kind)
    }

    /// A function that joins two tensors along its attribute `along`, which is 0 unless the caller
    /// sets it.
    fn join() -> proto::FunctionProto {
        let concat = node("Concat").reference("axis", "along").wired("a b", "joined");
        let mut join = function("Join", &["a", "b"], vec![concat], &["joined"]);
        let along = node("").int("along", 0).wired("", "");
        join.attribute_proto = along.attribute;
        join
    }

    #[test]
    fn attributes_come_from_the_node_or_the_function() {
        let inputs = || vec![tensor(&[1, 2], [1.0, 2.0]), tensor(&[1, 2], [3.0, 4.0])];
        let call = || node("Join").domain("local");
        let joined = run_node(call().wired("x y", "out"), vec![join()], inputs());
        assert_eq!(joined.unwrap().dims(), [2, 2]);
        let joined = run_node(call().int("along", 1).wired("x y", "out"), vec![join()], inputs());
        assert_eq!(joined.unwrap().dims(), [1, 4]);
        let unknown = call().int("axis", 1).wired("x y", "out");
        let result = run_node(unknown, vec![join()], inputs());
        assert_eq!(result, Err(ErrorKind::UnsupportedOperator));
    }

    #[test]
    fn nested_functions_have_separate_scopes() {
        // Names clash on purpose: `a` and `b` are swapped between `Outer` and `Join`, and `joined`
        // is also an input of the main graph.
        let inner = node("Join").domain("local").wired("b a", "joined");
        let relu = node("Relu").wired("joined", "result");
        let outer = function("Outer", &["a", "b"], vec![inner, relu], &["result"]);
        let call = node("Outer").domain("local").wired("a joined", "out");
        let inputs = vec![tensor(&[1], [1.0]), tensor(&[1], [2.0])];
        let output = run_node(call, vec![outer, join()], inputs).unwrap();
        assert_eq!(output, tensor(&[2], [2.0, 1.0]));
    }

    #[test]
    fn inputs_can_be_left_out() {
        let slice = node("Slice").wired("x starts ends axes", "y");
        let names = ["x", "starts", "ends", "axes"];
        let cut = function("Cut", &names, vec![slice], &["y", "x"]);
        let bounds = [tensor(&[1], [1_i64]), tensor(&[1], [2_i64])];
        let inputs = [vec![tensor(&[2, 1], [5.0, 6.0])], bounds.to_vec()].concat();
        let call = node("Cut").domain("local").wired("x from to _", "out _");
        let output = run_node(call, vec![cut], inputs).unwrap();
        assert_eq!(output, tensor(&[1, 1], [6.0]));
    }

    #[test]
    fn extra_inputs_are_allowed_only_if_omitted() {
        let relu = function("F", &["x"], vec![node("Relu").wired("x", "y")], &["y"]);
        for (name, domain) in [("Relu", ""), ("F", "local")] {
            let call = |inputs: &str| node(name).domain(domain).wired(inputs, "out");
            let run = |names: &str, inputs| run_node(call(names), vec![relu.clone()], inputs);
            let x = tensor(&[1], [-1.0]);
            let output = run("x _ _", vec![x.clone()]);
            assert_eq!(output, Ok(tensor(&[1], [0.0])), "{name}");
            let result = run("x _ z", vec![x.clone(), x]);
            assert_eq!(result, Err(ErrorKind::BadModel), "{name}");
        }
    }

    #[test]
    fn overloads_are_separate_functions() {
        let relu = function("F", &["x"], vec![node("Relu").wired("x", "y")], &["y"]);
        let mut same = function("F", &["x"], Vec::new(), &["x"]);
        same.overload = "same".to_owned();
        let mut call = node("F").domain("local").wired("x", "out");
        let inputs = || vec![tensor(&[1], [-1.0])];
        let functions = vec![relu, same];
        let output = run_node(call.clone(), functions.clone(), inputs());
        assert_eq!(output.unwrap(), tensor(&[1], [0.0]));
        call.overload = "same".to_owned();
        let output = run_node(call, functions, inputs());
        assert_eq!(output, Ok(tensor(&[1], [-1.0])));
    }

    #[test]
    fn recursive_and_exponential_inlining_is_rejected() {
        let call = |name: &str, to: &str| node(name).domain("local").wired("x", to);
        let recursive = function("F", &["x"], vec![call("F", "y")], &["y"]);
        let result = run_node(call("F", "out"), vec![recursive], vec![tensor(&[1], [0.0])]);
        assert_eq!(result, Err(ErrorKind::LimitExceeded));
        // Thirty functions that each use the next one twice: 2³⁰ nodes.
        let chain = (0..30).map(|at| {
            let next = format!("F{}", at + 1);
            let twice = vec![call(&next, "y"), call(&next, "z")];
            function(&format!("F{at}"), &["x"], twice, &["y"])
        });
        let last = function("F30", &["x"], Vec::new(), &["x"]);
        let functions = chain.chain([last]).collect();
        let result = run_node(call("F0", "out"), functions, vec![tensor(&[1], [0.0])]);
        assert_eq!(result, Err(ErrorKind::LimitExceeded));
    }

    #[test]
    fn many_calls_of_a_large_function_are_rejected() {
        let name = "x".repeat(1_000);
        let sum = node("Sum").wired(&format!("{name} ").repeat(300), "y");
        let long = function("Long", &[&name], vec![sum], &["y"]);
        let call = |at: usize| node("Long").domain("local").wired("x", &format!("y{at}"));
        let graph = graph("x", (0..100).map(call).collect(), "y0");
        let error = model(graph, vec![long]).unwrap_err();
        assert_eq!(error.kind, ErrorKind::LimitExceeded);
    }
}
