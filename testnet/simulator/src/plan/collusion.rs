//! The runs of `FaultProfile::Collusion`: on a members' chain of four, two validators cheat in jobs together.
//!
//! That is more than the third which consensus tolerates, so both follow its rules. Results must stay right
//! all the same, because they need three validators. The seeds go through all cases in turn.

/// What a colluding validator does with its seats.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cheat {
    /// Attests a wrong result at once. Two liars attest the same.
    Lie,
    /// Repeats the attestation of another validator, and prefers a wrong one.
    Copy,
    WithholdResult,
    WithholdTrace,
}

const CHEATS: [Cheat; 4] = [Cheat::Lie, Cheat::Copy, Cheat::WithholdResult, Cheat::WithholdTrace];
/// All orders of the validators that differ in who the first two are.
const PAIRS: [[usize; 4]; 6] =
    [[0, 1, 2, 3], [0, 2, 1, 3], [0, 3, 1, 2], [1, 2, 0, 3], [1, 3, 0, 2], [2, 3, 0, 1]];
/// Nobody is away, or one of the two honest validators.
const ABSENCES: usize = 3;

/// Who cheats in a run and how, and who is away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Collusion {
    /// The index and the cheat of each colluder.
    pub(crate) colluders: [(usize, Cheat); 2],
    /// An honest validator whose node is down for most of the run.
    pub(crate) away: Option<usize>,
}

impl Collusion {
    pub const VALIDATORS: usize = 4;
    /// Any this many consecutive seeds cover every pair of validators, with every pair of cheats and
    /// every absence.
    pub const CASES: u64 = (CHEATS.len() * CHEATS.len() * ABSENCES * PAIRS.len()) as u64;

    pub(super) fn of(seed: u64) -> Self {
        let mut rest = usize::try_from(seed % Self::CASES).unwrap_or(0);
        let mut choose = |choices: usize| {
            let choice = rest % choices;
            rest /= choices;
            choice
        };
        let cheats = [(); 2].map(|()| CHEATS[choose(CHEATS.len())]);
        let absence = choose(ABSENCES);
        let [first, second, honest @ ..] = PAIRS[choose(PAIRS.len())];
        Self {
            colluders: [(first, cheats[0]), (second, cheats[1])],
            away: absence.checked_sub(1).map(|index| honest[index]),
        }
    }

    /// The cheat of the validator with this index; `None` if it is honest.
    pub(crate) fn cheat_of(&self, member: usize) -> Option<Cheat> {
        self.colluders.iter().find(|(index, _)| *index == member).map(|(_, cheat)| *cheat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_cases_differ_and_only_honest_validators_are_away() {
        let cases: Vec<_> = (0..Collusion::CASES).map(Collusion::of).collect();
        for (place, case) in cases.iter().enumerate() {
            assert!(!cases[..place].contains(case), "{case:?}");
            assert_eq!(case.away.and_then(|away| case.cheat_of(away)), None, "{case:?}");
        }
    }
}
