//! Weight prepacking: converts constants to the memory layout of the kernels once, when a model is loaded.

use crate::graph::{Builder, Graph, ValueSource};
use crate::kernels::Instructions;
use crate::operator::Packing;
use crate::{Dtype, Tensor};

impl Builder<'_> {
    /// Calls the `pack` function of each node's operator on the constants that only this node
    /// reads, and drops the originals of the packed constants. Also frees constants with no reader.
    ///
    /// Constants with several readers stay unpacked, because the original would have to be kept as well. Packing is
    /// skipped on a processor without the required vector instructions, so that a model can still be inspected there.
    pub(crate) fn pack_constants(&mut self, graph: &mut Graph) {
        if Instructions::available().next().is_none() {
            return;
        }
        let mut readers = vec![0_usize; graph.constants.len()];
        let inputs = graph.nodes.iter().flat_map(|node| node.inputs.iter().flatten());
        for source in inputs.chain(&graph.outputs) {
            if let ValueSource::Constant(at) = source {
                readers[*at] += 1;
            }
        }
        let constants = &mut graph.constants;
        // Free the constants that nothing reads any more, such as the inputs of folded nodes. A
        // scalar placeholder keeps the indices of the other constants valid.
        for (constant, readers) in constants.iter_mut().zip(&readers) {
            if *readers == 0 {
                let unread = std::mem::replace(constant, Tensor::scalar(0_u8));
                if !unread.data().is_shared() {
                    self.bytes = self.bytes.saturating_sub(unread.bytes());
                }
            }
        }
        for node in &mut graph.nodes {
            let Some(Packing { pack, .. }) = node.operator.pack else {
                continue;
            };
            // `indices` has the constant's index for each input that only this node reads. The
            // elements must not be shared either, for example with a subgraph.
            let exclusive = |source: &Option<ValueSource>| match source {
                Some(ValueSource::Constant(at)) if readers[*at] == 1 => Some(*at),
                _ => None,
            };
            let indices: Vec<Option<usize>> = node
                .inputs
                .iter()
                .map(exclusive)
                .map(|index| index.filter(|at| !constants[*at].data().is_shared()))
                .collect();
            // Move these constants out of the graph. `pack` takes those that it packs, and the rest
            // are put back below.
            let mut take = |at: usize| std::mem::replace(&mut constants[at], Tensor::scalar(0_u8));
            let mut candidates: Vec<_> = indices.iter().map(|index| index.map(&mut take)).collect();
            let bytes = |constant: &Option<Tensor>| constant.as_ref().map_or(0, Tensor::bytes);
            let bytes_before: u64 = candidates.iter().map(bytes).sum();
            let mut claim = |elements: usize, dtype: Dtype| {
                self.claim((elements as u64).saturating_mul(dtype.width() as u64))
            };
            node.prepared = pack(node, &mut candidates, &mut claim);
            let dropped = bytes_before - candidates.iter().map(bytes).sum::<u64>();
            self.bytes = self.bytes.saturating_sub(dropped);
            for ((input, index), candidate) in node.inputs.iter_mut().zip(indices).zip(candidates) {
                match (index, candidate) {
                    (Some(at), Some(unpacked)) => constants[at] = unpacked,
                    // `pack` has taken the constant.
                    (Some(_), None) => *input = None,
                    (None, _) => {}
                }
            }
        }
    }
}
