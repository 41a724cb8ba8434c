//! [`JobLeaves`] and [`ProofBuilder`]: keep the proofs of a job without a path for each.
//!
//! A proof of a request is the proof of its job's statement, the job's leaves, and its own [`Halves`]. Only
//! the halves are private, so they can be erased one by one, and all other proofs stay as they are.

use std::collections::BTreeMap;
use std::fmt;

use bincode::{Decode, Encode};
use palisade_primitives::codec::{Canonical, decode_within, encode};
use palisade_primitives::digest::Digest;
use palisade_primitives::job_files::{self, RequestLimits, RequestRecord};
use palisade_primitives::limits::REQUESTS_MAX;
use palisade_primitives::merkle::node_hash;

use crate::failure::{Failure, ProofPart};
use crate::file::{FileLayout, write_request_part};
use crate::proof::{Disclosure, Proof, RequestLeaf, require};

const ALTERED: Failure = Failure::Altered(ProofPart::Leaf);

/// The salted hashes of a request and of its response.
type HalfHashes = [Digest; 2];
/// The level of a node in the tree, which is 0 for a leaf, and its position in that level.
type Place = (u32, u32);

/// What a proof discloses about its request.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Halves {
    pub request: Option<RequestHalf>,
    pub response: Option<ResponseHalf>,
}

/// A request with all else that its hash covers.
#[derive(Clone, PartialEq, Eq)]
pub struct RequestHalf {
    pub salt: Digest,
    pub limits: RequestLimits,
    pub bytes: Vec<u8>,
}

/// A response with the salt of its hash.
#[derive(Clone, PartialEq, Eq)]
pub struct ResponseHalf {
    pub salt: Digest,
    pub bytes: Vec<u8>,
}

/// The salted hashes of all or some requests of a job, and as much of the tree as their paths need. Without
/// the salts they tell nothing about a request, not even its length.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobLeaves {
    /// The number of the job's requests, or 0 before the first leaf.
    count: u32,
    hashes: BTreeMap<u32, HalfHashes>,
    siblings: BTreeMap<Place, Digest>,
}

/// [`JobLeaves`] as bytes. Databases hold this layout, so a change needs a migration.
#[derive(Encode, Decode)]
struct EncodedLeaves {
    count: u32,
    /// Consecutive leaves, with the index of the first.
    runs: Vec<(u32, Vec<HalfHashes>)>,
    /// Only those that have no known leaf below them.
    siblings: Vec<(Place, Digest)>,
}

impl Canonical for EncodedLeaves {
    const BYTES_MAX: usize = 4 << 20;
}

/// Builds any number of proofs of a job from one tree.
#[derive(Clone)]
pub struct ProofBuilder {
    job: Proof,
    /// The end of each line.
    job_line: String,
    leaves: JobLeaves,
    /// The nodes of each level, from the leaves up. `None` is on no path of a known leaf.
    levels: Vec<Vec<Option<Digest>>>,
}

impl Halves {
    /// Whether it has neither half.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.request.is_none() && self.response.is_none()
    }

    /// Takes what it lacks from other halves of the same leaf.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self { request: self.request.or(other.request), response: self.response.or(other.response) }
    }
}

impl RequestHalf {
    fn hash(&self) -> Digest {
        RequestRecord { limits: self.limits, bytes: &self.bytes }.hash(&self.salt)
    }
}

impl ResponseHalf {
    fn hash(&self) -> Digest {
        job_files::response_hash(&self.salt, &self.bytes)
    }
}

impl Disclosure {
    pub(crate) fn into_halves(self) -> Halves {
        let Self { leaf, request, response } = self;
        let request = request.zip(leaf.limits);
        Halves {
            request: request.map(|(bytes, limits)| RequestHalf {
                salt: leaf.request,
                limits,
                bytes,
            }),
            response: response.map(|bytes| ResponseHalf { salt: leaf.response, bytes }),
        }
    }
}

impl JobLeaves {
    /// With all leaves, no sibling is needed.
    pub(crate) fn of_all(count: u32, hashes: impl Iterator<Item = HalfHashes>) -> Self {
        Self { count, hashes: (0..count).zip(hashes).collect(), siblings: BTreeMap::new() }
    }

    /// Adds the leaf of a proof, whichever halves it has.
    ///
    /// # Errors
    /// [`Failure::Altered`] if it has no leaf, or one of a job with another number of requests.
    pub fn add(&mut self, proof: &Proof) -> Result<(), Failure> {
        self.add_disclosure(proof.disclosure().ok_or(ALTERED)?)
    }

    fn add_disclosure(&mut self, disclosure: &Disclosure) -> Result<(), Failure> {
        let RequestLeaf { index, count, ref siblings, .. } = disclosure.leaf;
        let fits = index < count && count <= REQUESTS_MAX && [0, count].contains(&self.count);
        require(fits, ProofPart::Leaf)?;
        self.count = count;
        self.hashes.insert(index, [disclosure.request_hash(), disclosure.response_hash()]);
        self.siblings.extend(path_places(index, count).zip(siblings.iter().copied()));
        Ok(())
    }

    /// Adds other leaves of the same job.
    pub fn extend(&mut self, other: &Self) {
        self.count = self.count.max(other.count);
        self.hashes.extend(&other.hashes);
        self.siblings.extend(&other.siblings);
    }

    /// The number of the job's requests, known or not; `None` without a leaf.
    #[must_use]
    pub fn request_count(&self) -> Option<u32> {
        (self.count > 0).then_some(self.count)
    }

    /// Whether it has the leaf of this request.
    #[must_use]
    pub fn contains(&self, index: u32) -> bool {
        self.hashes.contains_key(&index)
    }

    /// Whether this is the request, with its salt, that the leaf has.
    #[must_use]
    pub fn has_request(&self, index: u32, request: &RequestHalf) -> bool {
        self.hashes.get(&index).is_some_and(|[hash, _]| *hash == request.hash())
    }

    /// With all leaves, that is 64 bytes for each request.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut runs: Vec<(u32, Vec<HalfHashes>)> = Vec::new();
        let mut next = None;
        for (index, hashes) in &self.hashes {
            match runs.last_mut().filter(|_| next == Some(*index)) {
                Some((_, run)) => run.push(*hashes),
                None => runs.push((*index, vec![*hashes])),
            }
            next = index.checked_add(1);
        }
        let is_needed = |((level, position), _): &(Place, Digest)| {
            let first_known = self.hashes.range(position << level..).next();
            first_known.is_none_or(|(index, _)| index >> level != *position)
        };
        let siblings = self.siblings.iter().map(|(place, root)| (*place, *root)).filter(is_needed);
        encode(&EncodedLeaves { count: self.count, runs, siblings: siblings.collect() })
    }

    /// `None` for what [`Self::to_bytes`] does not write.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let EncodedLeaves { count, runs, siblings } =
            decode_within::<_, { EncodedLeaves::BYTES_MAX }>(bytes).ok()?;
        let is_within = |((level, position), _): &(Place, Digest)| {
            count.checked_shr(*level).is_some_and(|last| *position <= last)
        };
        if count > REQUESTS_MAX || !siblings.iter().all(is_within) {
            return None;
        }
        let hashes = runs.into_iter().flat_map(|(first, run)| (first..count).zip(run)).collect();
        Some(Self { count, hashes, siblings: siblings.into_iter().collect() })
    }

    fn levels(&self) -> Vec<Vec<Option<Digest>>> {
        let given = |place: Place| self.siblings.get(&place).copied();
        let mut leaves = Vec::new();
        for (index, [request, response]) in &self.hashes {
            let known = u32::try_from(leaves.len()).unwrap_or(u32::MAX);
            leaves.extend((known..*index).map(|index| given((0, index))));
            leaves.push(Some(job_files::leaf(request, response)));
        }
        let known = u32::try_from(leaves.len()).unwrap_or(u32::MAX);
        leaves.extend((known..self.count).map(|index| given((0, index))));

        let mut levels = vec![leaves];
        for level in 1..u32::BITS {
            let Some(below) = levels.last().filter(|below| below.len() > 1) else { break };
            let parents = (0..).zip(below.chunks(2)).map(|(position, children)| match children {
                [Some(left), Some(right)] => Some(node_hash(left, right)),
                // The last node of a level may have no sibling, and then moves up unchanged.
                [Some(only)] => Some(*only),
                _ => given((level, position)),
            });
            let parents = parents.collect();
            levels.push(parents);
        }
        levels
    }
}

/// The places of the siblings on the path of a leaf, from the leaf upwards.
fn path_places(index: u32, count: u32) -> impl Iterator<Item = Place> {
    let last = count.saturating_sub(1);
    let places = (0..u32::BITS).take_while(move |level| last >> level > 0);
    let places = places.map(move |level| (level, (index >> level) ^ 1));
    places.filter(move |(level, position)| *position <= last >> level)
}

impl ProofBuilder {
    /// Builds the tree. Without any leaf, it gives only the proof of the statement.
    ///
    /// # Errors
    /// [`Failure::Altered`] if the leaves are not those of the job.
    pub fn new(job: Proof, leaves: JobLeaves) -> Result<Self, Failure> {
        let levels = leaves.levels();
        if let Some(count) = leaves.request_count() {
            let tree = levels.last().and_then(|top| *top.first()?).ok_or(ALTERED)?;
            let root = job_files::result_root(count, &tree);
            require(job.statement().output_root() == Some(root), ProofPart::Leaf)?;
        }
        let job = job.without_leaf();
        let mut job_line = String::new();
        job.write_job_part(&mut job_line, FileLayout::Line);
        Ok(Self { job, job_line, leaves, levels })
    }

    /// The proof of the job's statement.
    #[must_use]
    pub const fn job(&self) -> &Proof {
        &self.job
    }

    #[must_use]
    pub const fn leaves(&self) -> &JobLeaves {
        &self.leaves
    }

    /// The proof of one request, which discloses these halves.
    ///
    /// # Errors
    /// [`Failure::Altered`] if its leaf is unknown, or has other halves.
    pub fn proof(&self, index: u32, halves: Halves) -> Result<Proof, Failure> {
        Ok(self.job.clone().disclosing(Some(self.disclosure(index, halves)?)))
    }

    /// Appends the [`Proof::to_line`] of [`Self::proof`], and fails as that does.
    pub fn write_line(&self, index: u32, halves: Halves, out: &mut String) -> Result<(), Failure> {
        write_request_part(out, Some(&self.disclosure(index, halves)?), FileLayout::Line);
        out.push_str(&self.job_line);
        Ok(())
    }

    fn disclosure(&self, index: u32, halves: Halves) -> Result<Disclosure, Failure> {
        let Halves { request, response } = halves;
        let [request_hash, response_hash] = *self.leaves.hashes.get(&index).ok_or(ALTERED)?;
        let is_own = request.as_ref().is_none_or(|half| half.hash() == request_hash)
            && response.as_ref().is_none_or(|half| half.hash() == response_hash);
        require(is_own, ProofPart::Leaf)?;
        let node = |(level, position): Place| {
            *self.levels.get(usize::try_from(level).ok()?)?.get(usize::try_from(position).ok()?)?
        };
        let count = self.leaves.count;
        let siblings = path_places(index, count).map(node).collect::<Option<_>>();
        Ok(Disclosure {
            leaf: RequestLeaf {
                index,
                count,
                siblings: siblings.ok_or(ALTERED)?,
                request: request.as_ref().map_or(request_hash, |half| half.salt),
                response: response.as_ref().map_or(response_hash, |half| half.salt),
                limits: request.as_ref().map(|half| half.limits),
            },
            request: request.map(|half| half.bytes),
            response: response.map(|half| half.bytes),
        })
    }
}

/// Implements `Debug` without the members, which are private or large.
macro_rules! opaque_debug {
    ($($type:ident),+) => {$(
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($type)).finish_non_exhaustive()
            }
        }
    )+};
}

opaque_debug!(Halves, RequestHalf, ResponseHalf, ProofBuilder);

#[cfg(test)]
mod tests {
    use palisade_primitives::digest::sha256;
    use palisade_primitives::merkle::MerkleTree;

    use super::*;

    fn hashes(index: u32) -> HalfHashes {
        [sha256(&index.to_be_bytes()), sha256(&index.to_le_bytes()[..3])]
    }

    #[test]
    fn any_leaves_of_a_tree_give_its_root_and_their_paths() {
        for count in 1..=9_u32 {
            let leaf = |index| job_files::leaf(&hashes(index)[0], &hashes(index)[1]);
            let tree = MerkleTree::new((0..count).map(leaf).collect());
            for subset in 1..1_u32 << count {
                let chosen = Vec::from_iter((0..count).filter(|index| subset >> index & 1 == 1));
                let mut leaves = JobLeaves::default();
                for &index in &chosen {
                    let [request, response] = hashes(index);
                    let siblings = tree.path(index.into()).unwrap();
                    let leaf =
                        RequestLeaf { index, count, siblings, request, response, limits: None };
                    let bare = Disclosure { leaf, request: None, response: None };
                    leaves.add_disclosure(&bare).unwrap();
                }
                let levels = JobLeaves::from_bytes(&leaves.to_bytes()).unwrap().levels();
                assert_eq!(levels.last().unwrap(), &[Some(tree.root())], "{chosen:?} of {count}");
                for &index in &chosen {
                    let node = |(level, at): Place| levels[level as usize][at as usize];
                    let path: Option<Vec<_>> = path_places(index, count).map(node).collect();
                    assert_eq!(path, tree.path(index.into()), "{index} among {chosen:?}");
                }
            }
        }
    }
}
