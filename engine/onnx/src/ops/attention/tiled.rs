//! The attention of `GroupQueryAttention`: divides the queries into tiles, charges for the keys that
//! each tile sees, and shares the tiles among threads. The scores never exist as a whole.

use std::ops::Range;

use super::fused::scale;
use super::heads::Heads;
use super::standard::{CAP_MILLIFUEL, additive_mask};
use crate::call::Call;
use crate::error::{Result, trap};
use crate::kernels::{AlignedRows, QUERIES_PER_TILE, Query, QueryTile, share_pieces, threads_for};
use crate::ops::layout::view::{copy_strided, empty};
use crate::ops::linear_algebra::product_cost::MULTIPLY_MILLIFUEL;
use crate::{Dtype, Tensor};

/// Price of arranging the heads, even without any score.
const SETUP_MILLIFUEL: u64 = 1_000_000;
/// Price per score of scaling and the exponential.
const SCORE_MILLIFUEL: u64 = 1_000;
/// Price per score of adding a bias.
const BIAS_MILLIFUEL: u64 = 1_000;
/// Starting and finishing a tile costs as much as this many keys.
const KEYS_PER_START: usize = 16;
/// Counted memory must not depend on the host, so scratch memory is counted for this many threads.
const THREADS_MAX: usize = 16;

/// Queries, and the KV cache that they attend to.
pub(super) struct TiledAttention<'a> {
    /// `[batch, heads, tokens, size]`.
    pub(super) query: &'a Tensor,
    /// `[batch, KV heads, length, size]`, as are the values.
    pub(super) keys: &'a Tensor,
    pub(super) values: &'a Tensor,
    /// Broadcasts to the scores `[batch, heads, tokens, length]`.
    pub(super) bias: Option<&'a Tensor>,
    /// The attention sink of each head.
    pub(super) sinks: Option<&'a [f32]>,
    /// The keys that a token sees, by batch entry and token. Neither bound falls from a token to the next.
    pub(super) visible: &'a (dyn Fn(usize, usize) -> Range<usize> + Sync),
}

impl TiledAttention<'_> {
    /// Returns `[batch, tokens, heads · size]`.
    pub(super) fn attend(&self, call: &Call<'_>) -> Result<Tensor> {
        let [batch, heads, tokens, size] = Heads::new(self.query, None)?.dims;
        let [_, kv_heads, length, _] = Heads::new(self.keys, None)?.dims;
        let [query, key, value] = [self.query, self.keys, self.values].map(Tensor::dims);
        let fits = key == [batch, kv_heads, length, size] && value == key;
        if !fits || heads.checked_rem(kv_heads) != Some(0) {
            return Err(trap(format!(
                "query, key and value shapes {query:?}, {key:?} and {value:?} are incompatible"
            )));
        }
        call.charge(1, SETUP_MILLIFUEL)?;
        let joined = [batch, tokens, heads * size];
        if self.query.is_empty() {
            return empty(call, self.query, &joined);
        }
        let sizes = Sizes { batch, kv_heads, group: heads / kv_heads, tokens, length, size };
        let out = Tensor::new([self.query.len()], self.by_kv_head(call, sizes)?)?;
        let width = sizes.group * size;
        let steps = [kv_heads * tokens * width, width, tokens * width, 1];
        copy_strided(call, &out, &[batch, tokens, kv_heads, width], 0, &steps)?.reshaped(joined)
    }

    /// Returns `[batch, KV heads, tokens, group, size]`. In this order, the queries of a tile see
    /// nearly the same keys.
    fn by_kv_head(&self, call: &Call<'_>, sizes: Sizes) -> Result<Vec<f32>> {
        let Sizes { batch, kv_heads, group, tokens, length, size } = sizes;
        let heads = kv_heads * group;
        let scale = scale(call).unwrap_or_else(|| 1.0 / (size as f32).sqrt());
        let softcap = call.float("softcap").unwrap_or(0.0);
        let mask = |bias| additive_mask::<f32>(call, bias, [batch, heads, tokens, length]);
        let bias = self.bias.map(mask).transpose()?;
        let (threads, scratch_rows) = self.reserve(call, sizes, softcap)?;
        let queries = self.query.elements::<f32>()?;
        let keys = self.keys.elements::<f32>()?;
        let values = self.values.elements::<f32>()?;
        let query = |cache: usize, row: usize| {
            let entry = cache / kv_heads;
            let token = row / group;
            let head = cache % kv_heads * group + row % group;
            let bias = bias.as_ref().filter(|_| length > 0).map(|(bias, steps)| {
                let first = entry * steps[0] + head * steps[1] + token * steps[2];
                &bias[first..=first + (length - 1) * steps[3]]
            });
            Query {
                elements: &queries[((entry * heads + head) * tokens + token) * size..][..size],
                visible: (self.visible)(entry, token),
                bias: bias.unwrap_or_default(),
                sink: self.sinks.map(|sinks| sinks[head]),
            }
        };
        let mut out = vec![0.0; call.reserve_output(self.query.dims(), Dtype::F32)?];
        let mut pieces: Vec<Piece<'_>> = Vec::with_capacity(sizes.tile_count());
        for (cache, out) in out.chunks_exact_mut(tokens * group * size).enumerate() {
            let tiles = sizes.tiles().zip(out.chunks_mut(QUERIES_PER_TILE * size));
            pieces.extend(tiles.map(|(rows, out)| (cache, rows, out)));
        }
        share_pieces(pieces, threads, |pieces| {
            let mut scratch = AlignedRows::new(scratch_rows);
            for (cache, rows, out) in pieces {
                let queries = &rows.map(|row| query(cache, row)).collect::<Vec<_>>();
                let [keys, values] = [keys, values].map(|all| &all[cache * length * size..]);
                let tile = QueryTile { queries, keys, values, size, scale, softcap };
                tile.write(&mut scratch, out);
            }
        });
        Ok(out)
    }

    /// Charges fuel and reserves scratch memory. Returns the number of threads, and the rows of
    /// scratch memory for each.
    fn reserve(&self, call: &Call<'_>, sizes: Sizes, softcap: f32) -> Result<(usize, usize)> {
        let price = 2 * sizes.size as u64 * MULTIPLY_MILLIFUEL
            + SCORE_MILLIFUEL
            + if softcap > 0.0 { CAP_MILLIFUEL } else { 0 }
            + if self.bias.is_some() { BIAS_MILLIFUEL } else { 0 };
        let mut all_scores = 0_usize;
        let mut keys_max = 0;
        for entry in 0..sizes.batch {
            for rows in sizes.tiles() {
                let visible = |row: usize| (self.visible)(entry, row / sizes.group);
                let keys = visible(rows.end - 1).end - visible(rows.start).start;
                let lanes = sizes.kv_heads * QueryTile::lanes(rows.len());
                let scores = lanes.saturating_mul(keys + KEYS_PER_START);
                call.charge(scores, price)?;
                all_scores = all_scores.saturating_add(scores);
                keys_max = keys_max.max(keys);
            }
        }
        let rows = QueryTile::scratch_rows(keys_max, sizes.size);
        let threads = sizes.tile_count().min(THREADS_MAX);
        call.reserve_scratch(rows.saturating_mul(threads * QUERIES_PER_TILE), Dtype::F32)?;
        // Sharing the list among threads copies it.
        call.reserve_list::<Piece<'_>>(2 * sizes.tile_count())?;
        let threads = threads.min(call.budget().threads());
        Ok((threads_for(all_scores.saturating_mul(2 * sizes.size), threads), rows))
    }
}

/// A tile: its head of the cache among those of all batch entries, its queries, and their results.
type Piece<'a> = (usize, Range<usize>, &'a mut [f32]);

#[derive(Clone, Copy)]
struct Sizes {
    batch: usize,
    kv_heads: usize,
    /// The number of query heads that share a head of the cache.
    group: usize,
    tokens: usize,
    /// The rows of the cache.
    length: usize,
    size: usize,
}

impl Sizes {
    /// The tiles of the `[tokens, group]` queries that share a head of the cache.
    fn tiles(self) -> impl ExactSizeIterator<Item = Range<usize>> {
        let rows = self.tokens * self.group;
        (0..rows).step_by(QUERIES_PER_TILE).map(move |at| at..rows.min(at + QUERIES_PER_TILE))
    }

    fn tile_count(self) -> usize {
        self.batch * self.kv_heads * self.tiles().len()
    }
}
