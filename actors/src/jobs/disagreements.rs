//! Names the sides of a job that has ended in a disagreement, in the log and in a metric.
//!
//! Nobody is slashed for such a job, because the chain cannot tell which side is right. People have to find
//! out, so the alert must say whom to ask.

use std::collections::BTreeSet;

use palisade_ledger::State;
use palisade_metrics::{IntCounterVec, Registry};
use palisade_protocol::digest::{JobId, ValidatorId};

/// Number of different values of the label `sides`, besides [`OTHER`].
const LABELS_MAX: usize = 32;
/// The label of all disagreements that would need a further or a longer one. The log names their sides.
const OTHER: &str = "other";
const LABEL_BYTES_MAX: usize = 512;
/// Length of the part of its id that names a validator without a member.
const ID_CHARS: usize = 12;

#[derive(Clone, Debug)]
pub(super) struct Disagreements {
    count: IntCounterVec,
    labels: BTreeSet<String>,
}

impl Disagreements {
    pub(super) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let count = registry.counters(
            "palisade_job_disagreements_total",
            "Jobs that ended without a result because validators attested different answers",
            &[("sides", &[OTHER])],
        )?;
        Ok(Self { count, labels: BTreeSet::new() })
    }

    pub(super) fn record(&mut self, state: &State, job: &JobId, sides: &[Vec<ValidatorId>]) {
        // Not the moniker, which anybody can choose.
        let name =
            |id: &ValidatorId| match state.validators.get(id).and_then(|it| it.member.as_ref()) {
                Some(member) => member.to_string(),
                None => id.to_text().chars().take(ID_CHARS).collect(),
            };
        let sides = describe(sides, name);
        let hint =
            "one side has a faulty engine or lies; the job was refunded, and nobody is slashed";
        tracing::warn!(%job, sides, hint, "job_disagreed");
        self.increment(sides);
    }

    fn increment(&mut self, sides: String) {
        let fits = sides.len() <= LABEL_BYTES_MAX && self.labels.len() < LABELS_MAX;
        if fits || self.labels.contains(&sides) {
            self.count.with_label_values(&[&sides]).inc();
            self.labels.insert(sides);
        } else {
            self.count.with_label_values(&[OTHER]).inc();
        }
    }
}

/// For example `a.example, b.example vs c.example`. It is sorted, so the same split always gives the same text.
fn describe(sides: &[Vec<ValidatorId>], name: impl Fn(&ValidatorId) -> String) -> String {
    let list = |side: &Vec<ValidatorId>| {
        let mut names: Vec<String> = side.iter().map(&name).collect();
        names.sort_unstable();
        names.join(", ")
    };
    let mut sides: Vec<String> = sides.iter().map(list).collect();
    sides.sort_unstable();
    sides.join(" vs ")
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;

    use super::*;

    #[test]
    fn a_split_has_one_name_whatever_the_order_of_its_answers() {
        let [a, b, c, d] = [b'a', b'b', b'c', b'd'].map(|byte| ValidatorId(Digest([byte; 32])));
        let name = |id: &ValidatorId| char::from(id.0.0[0]).to_string();
        assert_eq!(describe(&[vec![a, c], vec![b, d]], name), "a, c vs b, d");
        assert_eq!(describe(&[vec![d, b], vec![c, a]], name), "a, c vs b, d");
    }

    #[test]
    fn the_labels_are_bounded_and_no_disagreement_is_lost() {
        let mut disagreements = Disagreements::new(&Registry::new()).unwrap();
        disagreements.increment("a".repeat(LABEL_BYTES_MAX + 1));
        for number in (0..LABELS_MAX + 2).chain([0]) {
            disagreements.increment(format!("a vs {number}"));
        }
        let count = |label| disagreements.count.with_label_values(&[label]).get();
        assert_eq!([count("a vs 0"), count("a vs 1"), count(OTHER)], [2, 1, 3]);
    }
}
