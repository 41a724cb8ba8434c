//! Weight prepacking: converts constants to the memory layout of the kernels once, when a model is loaded.
//!
//! It begins when all graphs are built, because only then is it known who reads a constant: a `Loop`
//! captures its weights from the graph around it, both branches of an `If` capture the same ones, and some
//! models use one layer many times. Nodes that pack the same weights in the same way share the result.
//!
//! Meanwhile the constants of all graphs are in one [`ConstantPool`]. The last reader of a constant thus gets the only
//! reference to it, and can free it while it packs.

use std::collections::{HashMap, HashSet};

use crate::graph::{Builder, Graph, GraphNode, ValueSource};
use crate::kernels::Instructions;
use crate::operator::{PackFn, Prepared};
use crate::{Dtype, Tensor, TensorData};

/// All that a `pack` function can see of a node.
#[derive(Clone, PartialEq, Eq, Hash)]
struct PackingKey {
    operator: (&'static str, i64),
    attributes: String,
    inputs: Vec<PackingInput>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum PackingInput {
    Omitted,
    Computed,
    Constant(Constant),
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Constant {
    /// Identifies the elements even after they are freed, because all constants existed together.
    address: usize,
    dims: Vec<usize>,
}

/// The packed weights, and for each input whether they replace it.
type Packed = (Prepared, Vec<bool>);

/// The address of quantised numbers, and how many rows of an embedding table they make.
type EmbeddingTableKey = (usize, usize);

#[derive(Default)]
struct ConstantPool {
    /// Elements by their address.
    elements: HashMap<usize, TensorData>,
    /// How many inputs and outputs need them in their original form. Nodes with the same job count as one.
    readers: HashMap<usize, usize>,
    done: HashMap<PackingKey, Packed>,
    /// The packed weights of each `MatMulNBits`. A language model with tied embeddings gathers from the
    /// same numbers, which are its largest tensor, so `GatherBlockQuantized` reads the packed form too.
    tables: HashMap<EmbeddingTableKey, Prepared>,
}

impl Builder<'_> {
    /// Calls the `pack` function of each node's operator, and frees the constants that nothing reads
    /// in their original form.
    ///
    /// Packing is skipped on a processor without the required vector instructions, so that a model can
    /// still be inspected there.
    pub(crate) fn pack_constants(&mut self, graph: &mut Graph) {
        if Instructions::available().next().is_none() {
            return;
        }
        let mut pool = ConstantPool::default();
        let mut constants = Vec::new();
        each_graph(graph, &mut |graph| constants.push(pool.take_constants(graph)));
        let mut visit = |visitor: &mut dyn FnMut(&mut Graph, &[Constant])| {
            let mut constants = constants.iter();
            each_graph(graph, &mut |graph| {
                visitor(graph, constants.next().expect("the graphs are the same in every pass"));
            });
        };
        let mut jobs = HashSet::new();
        visit(&mut |graph, constants| pool.count_readers(graph, constants, &mut jobs));
        // Frees the inputs of folded nodes.
        visit(&mut |_, constants| {
            for constant in constants {
                if !pool.readers.contains_key(&constant.address) {
                    let bytes = pool.take(constant).map_or(0, |tensor| tensor.bytes());
                    self.bytes = self.bytes.saturating_sub(bytes);
                }
            }
        });
        visit(&mut |graph, constants| {
            graph.nodes.iter_mut().for_each(|node| self.pack_node(node, constants, &mut pool));
        });
        visit(&mut |graph, constants| pool.return_constants(graph, constants));
    }

    fn pack_node(&mut self, node: &mut GraphNode, constants: &[Constant], pool: &mut ConstantPool) {
        let Some(pack) = node.operator.pack else { return };
        let job = job_of(node, constants);
        let table = multiplied_table(node, constants);
        if !pool.done.contains_key(&job) {
            let packed = self.perform(node, pack, constants, pool);
            pool.done.insert(job.clone(), packed);
        }
        let (prepared, replaced) = &pool.done[&job];
        node.prepared.clone_from(prepared);
        for (input, replaced) in node.inputs.iter_mut().zip(replaced) {
            input.take_if(|_| *replaced);
        }
        if let Some(table) = table.filter(|_| prepared.is_some()) {
            pool.tables.insert(table, prepared.clone());
        }
    }

    fn perform(
        &mut self,
        node: &GraphNode,
        pack: PackFn,
        constants: &[Constant],
        pool: &mut ConstantPool,
    ) -> Packed {
        let inputs = pool.read_constants(node, constants);
        let mut offered: Vec<_> = inputs.iter().map(|input| pool.lend((*input)?)).collect();
        let sizes: Vec<_> =
            offered.iter().map(|tensor| tensor.as_ref().map_or(0, flat_bytes)).collect();
        let mut claim = |elements: usize, dtype: Dtype| {
            self.claim((elements as u64).saturating_mul(dtype.width() as u64))
        };
        let prepared = pack(node, &mut offered, &mut claim);
        let mut replaced = Vec::new();
        for ((input, left), bytes) in inputs.into_iter().zip(offered).zip(sizes) {
            replaced.push(input.is_some() && left.is_none());
            let Some(constant) = input else { continue };
            if let Some(left) = left {
                pool.elements.entry(constant.address).or_insert(left.into_parts().1);
            } else if pool.remove_reader(constant) == 0 {
                self.bytes = self.bytes.saturating_sub(bytes);
            }
        }
        (prepared, replaced)
    }
}

impl ConstantPool {
    /// Placeholders keep the indices of the graph's constants valid.
    fn take_constants(&mut self, graph: &mut Graph) -> Vec<Constant> {
        let take = |tensor: &mut Tensor| {
            let (dims, data) = std::mem::replace(tensor, Tensor::scalar(0_u8)).into_parts();
            let address = data.address();
            self.elements.insert(address, data);
            Constant { address, dims }
        };
        let constants: Vec<_> = graph.constants.iter_mut().map(take).collect();
        let tables = graph.nodes.iter().filter_map(|node| multiplied_table(node, &constants));
        self.tables.extend(tables.map(|table| (table, None)));
        constants
    }

    fn count_readers(
        &mut self,
        graph: &Graph,
        constants: &[Constant],
        jobs: &mut HashSet<PackingKey>,
    ) {
        let mut read: Vec<_> =
            graph.outputs.iter().map(|output| constant_of(Some(*output), constants)).collect();
        for node in &graph.nodes {
            if node.operator.pack.is_none() || jobs.insert(job_of(node, constants)) {
                read.extend(self.read_constants(node, constants));
            }
        }
        for constant in read.into_iter().flatten() {
            *self.readers.entry(constant.address).or_default() += 1;
        }
    }

    /// The constant of each input, except for a tied table: its product either packs that or keeps it.
    fn read_constants<'c>(
        &self,
        node: &GraphNode,
        constants: &'c [Constant],
    ) -> Vec<Option<&'c Constant>> {
        let mut inputs: Vec<_> =
            node.inputs.iter().map(|input| constant_of(*input, constants)).collect();
        if self.tied_weights(node, constants).is_some() {
            inputs[0] = None;
        }
        inputs
    }

    fn tied_weights(&self, node: &GraphNode, constants: &[Constant]) -> Option<&Prepared> {
        let table = constant_of(*node.inputs.first()?, constants)?;
        match (node.operator.name, table.dims.as_slice()) {
            ("GatherBlockQuantized", [rows, _]) => self.tables.get(&(table.address, *rows)),
            _ => None,
        }
    }

    fn get(&self, constant: &Constant) -> Option<Tensor> {
        Tensor::from_data(constant.dims.clone(), self.elements.get(&constant.address)?.clone()).ok()
    }

    fn take(&mut self, constant: &Constant) -> Option<Tensor> {
        Tensor::from_data(constant.dims.clone(), self.elements.remove(&constant.address)?).ok()
    }

    fn lend(&mut self, constant: &Constant) -> Option<Tensor> {
        match self.readers.get(&constant.address) {
            Some(1) => self.take(constant),
            _ => self.get(constant),
        }
    }

    /// Returns the number of readers that remain.
    fn remove_reader(&mut self, constant: &Constant) -> usize {
        let readers = self.readers.entry(constant.address).or_insert(1);
        *readers -= 1;
        if *readers == 0 {
            self.elements.remove(&constant.address);
        }
        *readers
    }

    /// Gives a graph the constants that its own nodes and outputs still read.
    fn return_constants(&self, graph: &mut Graph, constants: &[Constant]) {
        for node in &mut graph.nodes {
            if let Some(packed @ Some(_)) = self.tied_weights(node, constants) {
                node.prepared.clone_from(packed);
                node.inputs[0] = None;
            }
        }
        let inputs = graph.nodes.iter().flat_map(|node| node.inputs.iter().flatten());
        for source in inputs.chain(&graph.outputs) {
            if let ValueSource::Constant(at) = *source {
                graph.constants[at] = self.get(&constants[at]).expect("it has a reader");
            }
        }
    }
}

fn each_graph(graph: &mut Graph, visitor: &mut dyn FnMut(&mut Graph)) {
    visitor(graph);
    let subgraphs = graph.nodes.iter_mut().flat_map(|node| node.attributes.graphs_mut());
    subgraphs.for_each(|graph| each_graph(graph, visitor));
}

/// The bytes of a numeric tensor. Unlike [`Tensor::bytes`], it takes constant time for strings too.
fn flat_bytes(tensor: &Tensor) -> u64 {
    (tensor.len() * tensor.dtype().width()) as u64
}

fn constant_of(source: Option<ValueSource>, constants: &[Constant]) -> Option<&Constant> {
    match source? {
        ValueSource::Constant(at) => Some(&constants[at]),
        _ => None,
    }
}

fn multiplied_table(node: &GraphNode, constants: &[Constant]) -> Option<EmbeddingTableKey> {
    let numbers = node.inputs.get(1).filter(|_| node.operator.name == "MatMulNBits")?;
    let rows = usize::try_from(node.attributes.int("N")?).ok()?;
    Some((constant_of(*numbers, constants)?.address, rows))
}

fn job_of(node: &GraphNode, constants: &[Constant]) -> PackingKey {
    let input = |source: &Option<ValueSource>| match source {
        None => PackingInput::Omitted,
        Some(ValueSource::Constant(at)) => PackingInput::Constant(constants[*at].clone()),
        Some(_) => PackingInput::Computed,
    };
    PackingKey {
        operator: (node.operator.name, node.opset),
        attributes: format!("{:?}", node.attributes),
        inputs: node.inputs.iter().map(input).collect(),
    }
}
