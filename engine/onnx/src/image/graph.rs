//! The description of a model in its image: graphs, nodes and tensors.

use std::io;

use super::{ImageReader, ImageWriter, Stored, damaged, stored};
use crate::attributes::{AttributeValue, Attributes};
use crate::error::Result;
use crate::graph::{Graph, GraphNode, Subgraph, ValueSource};
use crate::ops::{number_of, numbered};
use crate::{Dim, Dtype, Model, Sequence, Tensor, TensorData, ValueInfo};

stored!(Model { graph, bytes, inputs, outputs });
stored!(Graph { nodes, constants, inputs, slots, outputs });
stored!(Subgraph { graph, captures, inputs, outputs });
stored!(ValueInfo { name, dtype, dims });
stored!(Dim { 0: Fixed, 1: Free });
stored!(ValueSource { 0: Constant, 1: Slot, 2: LastRead });
stored!(AttributeValue {
    0: Int,
    1: Ints,
    2: Float,
    3: Floats,
    4: String,
    5: Strings,
    6: Tensor,
    7: Graph
});

impl Stored for GraphNode {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&number_of(self.operator))?;
        image.write(&self.attributes.iter().count())?;
        for (name, value) in self.attributes.iter() {
            image.write_text(name)?;
            image.write(value)?;
        }
        image.write(&self.name)?;
        image.write(&(self.number, self.opset))?;
        image.write(&self.inputs)?;
        image.write(&self.outputs)?;
        image.write(&self.dead_slots)?;
        match self.operator.codec {
            Some(codec) => (codec.write)(&self.prepared, image),
            None => Ok(()),
        }
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let operator = numbered(image.read()?).ok_or_else(damaged)?;
        let mut attributes = Attributes::default();
        for _ in 0..image.read::<usize>()? {
            attributes.insert(image.read_text()?, image.read()?)?;
        }
        let mut node = Self {
            operator,
            attributes,
            name: image.read()?,
            number: image.read()?,
            opset: image.read()?,
            inputs: image.read()?,
            outputs: image.read()?,
            dead_slots: image.read()?,
            prepared: None,
        };
        node.prepared = match (operator.codec, operator.prepare) {
            (Some(codec), _) => (codec.read)(image)?,
            (None, Some(prepare)) => prepare(&node)?,
            (None, None) => None,
        };
        Ok(node)
    }
}

impl Stored for Dtype {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write(&(*self as u8))
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        match image.read::<u8>()?.into() {
            code if code == Self::Sequence.code() => Ok(Self::Sequence),
            code => Self::from_code(code).ok_or_else(damaged),
        }
    }
}

impl Stored for Tensor {
    fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
        image.write_list(self.dims())?;
        let key = (self.data().address(), self.dtype(), self.len());
        let known = image.numbers.get(&key).copied();
        image.write(&known)?;
        if known.is_none() {
            image.write(self.data())?;
            image.numbers.insert(key, image.numbers.len());
        }
        Ok(())
    }

    fn read(image: &mut ImageReader) -> Result<Self> {
        let dims: Vec<usize> = image.read()?;
        let number = match image.read()? {
            Some(known) => known,
            None => {
                let data = image.read()?;
                image.elements.push(data);
                image.elements.len() - 1
            }
        };
        Self::from_data(dims, image.elements.get(number).ok_or_else(damaged)?.clone())
    }
}

macro_rules! stored_data {
    ($($number:ident)+) => {
        impl Stored for TensorData {
            fn write(&self, image: &mut ImageWriter<'_>) -> io::Result<()> {
                image.write(&self.dtype())?;
                match self {
                    $(Self::$number(elements) => image.write(elements),)+
                    Self::Bool(elements) => {
                        image.booleans += elements.len();
                        image.write(elements)
                    }
                    Self::String(texts) => image.write_list(texts),
                    Self::Sequence(sequence) => image.write_list(sequence.tensors()),
                }
            }

            fn read(image: &mut ImageReader) -> Result<Self> {
                Ok(match image.read()? {
                    $(Dtype::$number => Self::$number(image.read()?),)+
                    Dtype::Bool => Self::Bool(image.read()?),
                    Dtype::String => Self::String(image.read::<Vec<_>>()?.into()),
                    Dtype::Sequence => Self::Sequence(Sequence::of(image.read()?).into()),
                })
            }
        }
    };
}
stored_data!(F32 F64 F16 BF16 I8 I16 I32 I64 U8 U16 U32 U64);
