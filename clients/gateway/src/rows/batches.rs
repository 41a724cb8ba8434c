//! Decides which texts share a job. All rows of a job are padded to the longest, and padding costs fuel.

use palisade_proof::Task;

/// Groups the positions of texts with these lengths into jobs, in ascending order within each. `fits`
/// says whether one job may have so many rows of some length.
pub(super) fn split(
    lengths: &[usize],
    task: Task,
    fits: impl Fn(usize, usize) -> bool,
) -> Vec<Vec<usize>> {
    let (tokens_max, padding_max) = match task {
        // Larger jobs would save base fees, but their activations leave the processor's caches.
        Task::Embedding => (1024, 64),
        // Only a proof with all documents shows that none was ranked higher.
        Task::Reranking => (usize::MAX, usize::MAX),
        _ => (8192, 2048),
    };
    let mut order: Vec<usize> = (0..lengths.len()).collect();
    order.sort_by_key(|at| lengths[*at]);
    let (mut batches, mut tokens): (Vec<Vec<usize>>, _) = (Vec::new(), 0);
    for at in order {
        let length = lengths[at];
        let has_capacity = |batch: &&mut Vec<usize>| {
            let (rows, padded) = (batch.len() + 1, (batch.len() + 1) * length);
            padded <= tokens_max && padded - tokens - length <= padding_max && fits(rows, length)
        };
        if let Some(batch) = batches.last_mut().filter(has_capacity) {
            batch.insert(batch.partition_point(|other| *other < at), at);
            tokens += length;
        } else {
            batches.push(vec![at]);
            tokens = length;
        }
    }
    batches
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTHS: [usize; 5] = [500, 3, 499, 4, 3000];

    #[test]
    fn texts_are_grouped_by_length_within_the_limits() {
        assert_eq!(
            split(&LENGTHS, Task::Embedding, |_, _| true),
            [vec![1, 3], vec![0, 2], vec![4]]
        );
        let batches = split(&[16; 300], Task::Embedding, |_, _| true);
        assert_eq!(Vec::from_iter(batches.iter().map(Vec::len)), [64, 64, 64, 64, 44]);
    }

    #[test]
    fn a_ranking_is_split_only_if_it_does_not_fit() {
        assert_eq!(split(&LENGTHS, Task::Reranking, |_, _| true), [[0, 1, 2, 3, 4]]);
        assert_eq!(
            split(&LENGTHS, Task::Reranking, |rows, _| rows <= 3),
            [vec![1, 2, 3], vec![0, 4]]
        );
    }
}
