//! `NonMaxSuppression`: filters the boxes of an object detector, keeping only the best-scoring box
//! among those that overlap.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::call::{Call, to_i64};
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[operator("NonMaxSuppression", non_max_suppression)
    .since(10)
    .types(Types::of(&[Dtype::F32]))
    .inputs(2, 5)
    .attributes(&[attribute("center_point_box", Kind::Int)])
    .millifuel_per_read(1_000)
    .millifuel_per_write(1_000)];

/// Positions of the inputs, with the standard's names.
const BOXES: usize = 0;
const SCORES: usize = 1;
const MAX_OUTPUT_BOXES_PER_CLASS: usize = 2;
const IOU_THRESHOLD: usize = 3;
const SCORE_THRESHOLD: usize = 4;

/// Price of popping the best candidate from the heap, per level of the heap.
const POP_MILLIFUEL: u64 = 3_000;
/// Price of comparing two boxes.
const COMPARE_MILLIFUEL: u64 = 1_000;
/// Price of a class, even without boxes.
const CLASS_MILLIFUEL: u64 = 100_000;
/// Scratch memory per box, in 32-bit words: its `BoxEdges` as a candidate and as a selected box
/// (2 · 5), its heap entry (2) and its index in the selection (1).
const BOX_WORDS: usize = 13;

/// Selects boxes by descending score (the lower index wins a tie), and skips those whose intersection over union with a
/// selected box of the same class is above the threshold.
///
/// Boxes are `[batch, box, 4]`, scores `[batch, class, box]`. An output row holds a batch, class and box index.
fn non_max_suppression(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let boxes = call.input(BOXES)?.dims();
    let scores = call.input(SCORES)?.dims();
    let shape_error =
        || trap(format!("boxes shape {boxes:?} is incompatible with scores shape {scores:?}"));
    let (&[batches, count, 4], &[score_batches, classes, score_count]) = (boxes, scores) else {
        return Err(shape_error());
    };
    if (score_batches, score_count) != (batches, count) || u32::try_from(count).is_err() {
        return Err(shape_error());
    }
    let settings = NmsSettings::of(call)?;
    let boxes = call.elements::<f32>(BOXES)?;
    let scores = call.elements::<f32>(SCORES)?;
    call.reserve_scratch(count.saturating_mul(BOX_WORDS), Dtype::F32)?;
    call.charge(batches.saturating_mul(classes), CLASS_MILLIFUEL)?;
    let mut selected = Vec::new();
    // Without classes there is nothing to select. Skip the loop, because it was not charged for.
    let batches = if classes == 0 { 0 } else { batches };
    for batch in 0..batches {
        let boxes = &boxes[batch * count * 4..][..count * 4];
        let (boxes, _) = boxes.as_chunks();
        let boxes: Vec<BoxEdges> =
            boxes.iter().map(|coordinates| settings.edges_of(*coordinates)).collect();
        for class in 0..classes {
            let scores = &scores[(batch * classes + class) * count..][..count];
            let class_selection = settings.select(call, &boxes, scores)?;
            // Each box adds 3 numbers to `selected`, whose capacity may grow to twice its length.
            call.reserve_scratch(class_selection.len() * 6, Dtype::I64)?;
            for index in class_selection {
                selected.extend([to_i64(batch)?, to_i64(class)?, i64::from(index)]);
            }
        }
    }
    let dims = [selected.len() / 3, 3];
    call.reserve_output(&dims, Dtype::I64)?;
    selected.shrink_to_fit();
    Ok(vec![Tensor::new(dims, selected)?])
}

/// The left, right, top and bottom edge of a box, and its area.
type BoxEdges = [f32; 5];

/// The settings of one `NonMaxSuppression` node.
struct NmsSettings {
    /// Whether boxes are given as `[x_center, y_center, width, height]` rather than as `[y1, x1, y2, x2]`, two
    /// opposite corners.
    center_point_box: bool,
    max_output_boxes_per_class: usize,
    /// Boxes whose intersection over union with a selected one is larger are skipped.
    iou_threshold: f32,
    /// Only boxes with a higher score are candidates.
    score_threshold: Option<f32>,
}

impl NmsSettings {
    fn of(call: &Call<'_>) -> Result<Self> {
        let center_point_box = match call.int("center_point_box") {
            None | Some(0) => false,
            Some(1) => true,
            Some(other) => return Err(unsupported(format!("center_point_box {other}"))),
        };
        let threshold = |at: usize| call.optional(at).map(|_| call.scalar::<f32>(at)).transpose();
        let boxes_max = call
            .optional(MAX_OUTPUT_BOXES_PER_CLASS)
            .map(|_| call.scalar::<i64>(MAX_OUTPUT_BOXES_PER_CLASS))
            .transpose()?;
        let iou_threshold = threshold(IOU_THRESHOLD)?.unwrap_or(0.0);
        if !(0.0..=1.0).contains(&iou_threshold) {
            let why = format!("iou_threshold is {iou_threshold}, not between 0 and 1");
            return Err(trap(why));
        }
        Ok(Self {
            center_point_box,
            // By default, and if it is negative, no box is selected.
            max_output_boxes_per_class: usize::try_from(boxes_max.unwrap_or(0)).unwrap_or(0),
            iou_threshold,
            score_threshold: threshold(SCORE_THRESHOLD)?,
        })
    }

    fn edges_of(&self, coordinates: [f32; 4]) -> BoxEdges {
        let ([left, right], [top, bottom]) = if self.center_point_box {
            let [x, y, width, height] = coordinates;
            let dx = width / 2.0;
            let dy = height / 2.0;
            ([x - dx, x + dx], [y - dy, y + dy])
        } else {
            let [y1, x1, y2, x2] = coordinates;
            let ordered = |a: f32, b: f32| if a > b { [b, a] } else { [a, b] };
            (ordered(x1, x2), ordered(y1, y2))
        };
        let area = (right - left) * (bottom - top);
        [left, right, top, bottom, area]
    }

    /// Indices of the selected boxes of one class, best first.
    fn select(&self, call: &Call<'_>, boxes: &[BoxEdges], scores: &[f32]) -> Result<Vec<u32>> {
        let above = |score: f32| self.score_threshold.is_none_or(|threshold| score > threshold);
        let candidates = (0..).zip(scores).filter(|(_, score)| above(**score));
        let candidates = candidates.map(|(index, score)| (sort_key(*score), Reverse(index)));
        let mut keys: Vec<(u32, Reverse<u32>)> = Vec::with_capacity(scores.len());
        keys.extend(candidates);
        let mut candidates = BinaryHeap::from(keys);
        let max_selected = candidates.len().min(self.max_output_boxes_per_class);
        let mut selected = Vec::with_capacity(max_selected);
        // One list for each number in `BoxEdges`, for vectorised comparisons.
        let mut selected_edges: [Vec<f32>; 5] =
            std::array::from_fn(|_| Vec::with_capacity(max_selected));
        while selected.len() < self.max_output_boxes_per_class {
            let heap_depth = candidates.len().checked_ilog2().unwrap_or(0);
            call.budget().charge(heap_depth.into(), POP_MILLIFUEL)?;
            call.charge(selected.len(), COMPARE_MILLIFUEL)?;
            let Some((_, Reverse(index))) = candidates.pop() else {
                break;
            };
            let candidate = boxes[index as usize];
            if !vectorised(
                #[inline(always)]
                || self.overlaps(candidate, &selected_edges),
            ) {
                for (list, value) in selected_edges.iter_mut().zip(candidate) {
                    list.push(value);
                }
                selected.push(index);
            }
        }
        Ok(selected)
    }

    /// Whether the intersection over union of a box with any of the selected ones is above the threshold.
    ///
    /// Uses `fold` and `&` instead of `any` and `&&`, because short-circuiting would prevent vectorisation.
    #[inline(always)]
    fn overlaps(&self, candidate: BoxEdges, selected: &[Vec<f32>; 5]) -> bool {
        let smaller = |a: f32, b: f32| if a < b { a } else { b };
        let larger = |a: f32, b: f32| if a > b { a } else { b };
        let [left, right, top, bottom, area] = candidate;
        let [lefts, rights, tops, bottoms, areas] = selected;
        let others = lefts.iter().zip(rights).zip(tops).zip(bottoms).zip(areas);
        others.fold(false, |any, ((((left_2, right_2), top_2), bottom_2), area_2)| {
            let width = smaller(right, *right_2) - larger(left, *left_2);
            let height = smaller(bottom, *bottom_2) - larger(top, *top_2);
            let intersection = width * height;
            let union = area + area_2 - intersection;
            let intersects = (width > 0.0) & (height > 0.0) & (area > 0.0) & (*area_2 > 0.0);
            any | (intersects & (union > 0.0) & (intersection / union > self.iou_threshold))
        })
    }
}

/// Maps a score to an integer of the same order. A NaN is lower than every number, and both zeros are equal.
fn sort_key(score: f32) -> u32 {
    const SIGN: u32 = 1 << 31;
    let bits = (score + 0.0).to_bits();
    match bits & SIGN {
        _ if score.is_nan() => 0,
        0 => bits | SIGN,
        _ => !bits,
    }
}

#[cfg(test)]
mod tests {
    use crate::Tensor;
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    fn select(scores: [f32; 4], max_selected: i64) -> Vec<i64> {
        // Two identical boxes, one without area, and one that overlaps no other.
        let boxes = [
            [0.0, 0.0, 1.0, 1.0],
            [1.0, 1.0, 0.0, 0.0],
            [0.5, 0.5, 0.5, 0.5],
            [2.0, 2.0, 3.0, 3.0_f32],
        ];
        let inputs = [
            tensor(&[1, 4, 4], boxes.concat()),
            tensor(&[1, 1, 4], scores),
            Tensor::scalar(max_selected),
            Tensor::scalar(0.5_f32),
        ];
        let rows = node("NonMaxSuppression").output(&inputs);
        let rows = rows.elements::<i64>().unwrap().chunks(3);
        rows.map(|row| row[2]).collect()
    }

    #[test]
    fn boxes_are_selected_by_score_and_ties_by_index() {
        assert_eq!(select([0.5, 0.5, 0.5, 0.9], i64::MAX), [3, 0, 2]);
        assert_eq!(select([-0.0, 0.0, f32::NAN, f32::NEG_INFINITY], 3), [0, 3, 2]);
        assert_eq!(select([0.5, 0.6, 0.5, 0.9], 2), [3, 1]);
        assert!(select([0.5; 4], -1).is_empty());
    }

    #[test]
    fn shapes_and_thresholds_are_checked() {
        let run = |boxes: &[usize], iou_threshold: f32| {
            let boxes = tensor(boxes, vec![0.0_f32; boxes.iter().product()]);
            let scores = tensor(&[1, 1, 2], [0.5_f32, 0.5]);
            let max_selected = Some(Tensor::scalar(1_i64));
            let inputs =
                vec![Some(boxes), Some(scores), max_selected, Some(Tensor::scalar(iou_threshold))];
            node("NonMaxSuppression").run(inputs).map_err(|error| error.kind)
        };
        assert!(run(&[1, 2, 4], 0.5).is_ok());
        assert_eq!(run(&[1, 3, 4], 0.5), Err(ErrorKind::Trap));
        assert_eq!(run(&[1, 2, 5], 0.5), Err(ErrorKind::Trap));
        assert_eq!(run(&[1, 2, 4], f32::NAN), Err(ErrorKind::Trap));
    }
}
