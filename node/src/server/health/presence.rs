//! Which validators are missing, by name, and what that means for the chain and for this node.
//!
//! It rests on the votes that this node has seen, including those that came after their block was committed.
//! Certificates hold only the first quorum, and a validator that has returned may build no block for an hour,
//! so neither says who is well. `docs/design/operations.md` has the reasons for its rules.

use std::time::Duration;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::status::SyncStatus;
use palisade_api::validators::validator_label;
use palisade_ledger::State;
use palisade_net::Role;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::params::Access;
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;

use super::sync_state::SyncReport;
use crate::server::api_state::ApiState;

/// Number of validators that one sentence names.
const NAMES_MAX: usize = 5;

/// What follows from a missing validator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Impact {
    /// Nobody has to act.
    None,
    ChainWeakened,
    ChainAtRisk,
    ChainStopped,
    NodeAtRisk,
    NodeCutOff,
}

impl Impact {
    /// The label in the metrics, on which the alert depends.
    const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::ChainWeakened => "chain_weakened",
            Self::ChainAtRisk => "chain_at_risk",
            Self::ChainStopped => "chain_stopped",
            Self::NodeAtRisk => "node_at_risk",
            Self::NodeCutOff => "node_cut_off",
        }
    }

    const fn sentence(self) -> Option<&'static str> {
        match self {
            Self::None | Self::ChainWeakened => None,
            Self::ChainAtRisk => Some("one more loss stops the chain"),
            Self::ChainStopped => Some("the chain has stopped"),
            Self::NodeAtRisk => Some("one more loss may cut this node off"),
            Self::NodeCutOff => Some("this node is cut off"),
        }
    }
}

/// What this node knows of one validator of the set.
#[derive(Clone, Debug)]
struct ValidatorObservation {
    id: ValidatorId,
    name: String,
    power: u64,
    /// Height of the newest vote that this node has seen of it.
    last_vote: Option<Height>,
    /// Whether its vote is long overdue. One that has just stopped is not silent yet, and nor is anybody
    /// just after this node has started.
    is_silent: bool,
    /// Whether this node has no connection to it or to its sentries.
    is_unreachable: bool,
}

/// The validators of the set, as this node sees them at one moment.
#[derive(Clone, Debug)]
pub(crate) struct SetPresence {
    validators: Vec<ValidatorObservation>,
    of_silence: Impact,
    of_lost_links: Impact,
}

/// The name by which people know a validator.
pub(crate) fn validator_name(state: &State, id: &ValidatorId) -> String {
    let row = state.validators.get(id);
    row.map_or_else(|| id.to_text(), |row| validator_label(row.member.as_ref(), &row.moniker))
}

impl SetPresence {
    /// `None` while this node catches up or is refused, because it then gets no votes.
    pub(super) fn observe(
        shared: &ApiState,
        snapshot: &ChainSnapshot,
        sync: &SyncReport,
    ) -> Option<Self> {
        if matches!(sync.status(), SyncStatus::Syncing { .. }) || sync.is_refused() {
            return None;
        }
        let set = snapshot.next_validator_set();
        let own = shared.validator(snapshot).and_then(|id| set.get(&id));
        let network = shared.node.network();
        let peers: Vec<_> = network.peers.iter().filter(|peer| peer.role != Role::Seed).collect();
        // Only the sentries know whom they reach, and they report that themselves.
        let is_behind_sentry = peers.iter().any(|peer| peer.is_own_sentry);
        let silent = shared.node.seen_votes().silent_keys(
            &set,
            snapshot.height.next(),
            own.map(|own| &own.consensus_key),
            Duration::from_millis(sync.block_ms),
        );
        let mut validators = Vec::new();
        let mut linked_validators = 0;
        for member in set.members() {
            let is_own = own.is_some_and(|own| own.id == member.id);
            let is_linked = !is_own && peers.iter().any(|peer| peer.belongs_to(&member.id));
            linked_validators += usize::from(is_linked);
            validators.push(ValidatorObservation {
                id: member.id,
                name: validator_name(&snapshot.state, &member.id),
                power: member.power,
                last_vote: shared.node.seen_votes().height_of(&member.consensus_key),
                // A node without peers cannot know whether the others vote.
                is_silent: !peers.is_empty() && silent.contains(&member.consensus_key),
                is_unreachable: !(is_own || is_linked || is_behind_sentry),
            });
        }
        // A validator's other peers are mostly its own full nodes, which are no further way to the chain.
        let links =
            if own.is_some() && !peers.is_empty() { linked_validators.max(1) } else { peers.len() };
        Some(Self::judge(validators, &set, snapshot.state.params().access, links))
    }

    /// `links` is the number of ways by which this node gets the votes of others.
    fn judge(
        mut validators: Vec<ValidatorObservation>,
        set: &ValidatorSet,
        access: Access,
        links: usize,
    ) -> Self {
        validators.sort_by(|a, b| a.name.cmp(&b.name));
        // Two firms that can only dial out never have a connection, and need none while two others relay.
        let lacks_link = validators.iter().any(|it| it.is_unreachable && !it.is_silent);
        let of_lost_links = match links {
            0 if lacks_link => Impact::NodeCutOff,
            1 if lacks_link => Impact::NodeAtRisk,
            _ => Impact::None,
        };
        let of_silence = impact_of_silence(&validators, set, access);
        Self { validators, of_silence, of_lost_links }
    }

    /// Whether nobody has to act.
    pub(super) fn is_ok(&self) -> bool {
        self.of_silence == Impact::None && self.of_lost_links == Impact::None
    }

    /// Whether a validator votes; `None` if it is not in the set, or if this node cannot tell.
    pub(crate) fn votes(&self, id: &ValidatorId) -> Option<bool> {
        let found = self.validators.iter().find(|it| it.id == *id)?;
        let is_known = found.is_silent || found.last_vote.is_some();
        (is_known && self.of_lost_links != Impact::NodeCutOff).then_some(!found.is_silent)
    }

    /// For example "dave.example does not vote; one more loss stops the chain".
    pub(super) fn describe(&self) -> String {
        let names = |keep: fn(&ValidatorObservation) -> bool| -> Vec<&str> {
            self.validators.iter().filter(|it| keep(it)).map(|it| it.name.as_str()).collect()
        };
        let mut parts = Vec::new();
        match names(|it| it.is_silent).as_slice() {
            [] if self.of_lost_links == Impact::NodeCutOff => {}
            // That nobody is silent yet does not show that all vote, so this says only what was seen.
            [] => parts.push(match self.validators.iter().map(|it| it.last_vote).min().flatten() {
                Some(height) => format!("all validators have voted at height {height} or later"),
                None => {
                    let unheard = names(|it| it.last_vote.is_none());
                    format!("this node has seen no recent vote of {}", join(&unheard))
                }
            }),
            [name] => parts.push(format!("{name} does not vote")),
            several => parts.push(format!("{} do not vote", join(several))),
        }
        parts.extend(self.of_silence.sentence().map(str::to_owned));
        let unreachable = names(|it| it.is_unreachable);
        if !unreachable.is_empty() {
            parts.push(format!("{} cannot be reached from here", join(&unreachable)));
        }
        parts.extend(self.of_lost_links.sentence().map(str::to_owned));
        parts.join("; ")
    }

    /// For each validator, the labels `name`, `validator`, `reason` and `impact`, and whether it is missing.
    pub(crate) fn series(&self) -> impl Iterator<Item = ([String; 4], bool)> {
        self.validators.iter().map(|it| {
            let (reason, impact) = if it.is_silent {
                ("not_voting", self.of_silence)
            } else if it.is_unreachable {
                ("unreachable", self.of_lost_links)
            } else {
                ("none", Impact::None)
            };
            let labels =
                [it.name.clone(), it.id.to_text(), reason.to_owned(), impact.name().to_owned()];
            (labels, it.is_silent || it.is_unreachable)
        })
    }
}

fn impact_of_silence(
    validators: &[ValidatorObservation],
    set: &ValidatorSet,
    access: Access,
) -> Impact {
    let voters = || validators.iter().filter(|it| !it.is_silent);
    let voting: u64 = voters().map(|it| it.power).sum();
    let silent = set.total_power() - voting;
    // A voter that the chain needs in any case does not count. Beside one, the smallest bond could page everybody.
    let is_newly_needed =
        |it: &ValidatorObservation| !set.depends_on(&it.id) && !set.is_quorum(voting - it.power);
    if silent == 0 {
        Impact::None
    } else if !set.is_quorum(voting) {
        Impact::ChainStopped
    } else if voters().any(is_newly_needed) {
        Impact::ChainAtRisk
    } else if access == Access::Members || silent >= set.total_power() / 4 {
        Impact::ChainWeakened
    } else {
        // Among many anonymous validators, somebody is always away.
        Impact::None
    }
}

fn join(names: &[&str]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::validators::ValidatorEntry;

    use super::*;

    /// The view of `a`, with a character for each of the validators `a`, `b` and so on: `s` is silent, `u` is
    /// unreachable, `x` is both, and `W` has ten times the power of the others. Of `n`, no vote was seen. The
    /// last vote of `u` was at height 8, and that of the others at 9.
    fn presence(access: Access, states: &str) -> SetPresence {
        let mut entries = Vec::new();
        let mut validators = Vec::new();
        for (letter, state) in (b'a'..).zip(states.chars()) {
            let id = ValidatorId(Digest([letter; 32]));
            let power = if state == 'W' { 1_000 } else { 100 };
            let consensus_key = SecretKey::from_bytes(&[letter; 32]).unwrap().public();
            entries.push(ValidatorEntry { id, consensus_key, power });
            validators.push(ValidatorObservation {
                id,
                name: char::from(letter).to_string(),
                power,
                last_vote: (state != 'n').then_some(Height(if state == 'u' { 8 } else { 9 })),
                is_silent: "sx".contains(state),
                is_unreachable: "ux".contains(state),
            });
        }
        let links = validators.iter().skip(1).filter(|it| !it.is_unreachable).count();
        SetPresence::judge(validators, &ValidatorSet::new(entries), access, links)
    }

    #[test]
    fn missing_members_are_named_with_the_consequence() {
        for (states, expected) in [
            ("...s", "d does not vote; one more loss stops the chain"),
            (
                "...x",
                "d does not vote; one more loss stops the chain; d cannot be reached from here",
            ),
            ("..ss", "c, d do not vote; the chain has stopped"),
            ("......s", "g does not vote"),
            (".ssssss", "b, c, d, e, f and 1 more do not vote; the chain has stopped"),
            (
                "..uu",
                "all validators have voted at height 8 or later; c, d cannot be reached from here; one more loss may cut this node off",
            ),
            (".uuu", "b, c, d cannot be reached from here; this node is cut off"),
        ] {
            let presence = presence(Access::Members, states);
            assert_eq!(presence.describe(), expected);
            assert!(!presence.is_ok(), "{states}");
        }
    }

    #[test]
    fn only_votes_that_were_seen_are_reported() {
        let all_seen = presence(Access::Members, "....");
        assert_eq!(all_seen.describe(), "all validators have voted at height 9 or later");
        let restarted = presence(Access::Members, ".nn.");
        assert_eq!(restarted.describe(), "this node has seen no recent vote of b, c");
        assert_eq!(restarted.votes(&ValidatorId(Digest([b'a'; 32]))), Some(true));
        assert_eq!(restarted.votes(&ValidatorId(Digest([b'b'; 32]))), None);
    }

    #[test]
    fn the_check_passes_while_nobody_has_to_act() {
        for (access, states, is_ok) in [
            (Access::Members, ".", true),
            (Access::Members, "..", true),
            (Access::Members, "....", true),
            (Access::Members, "...u", true),
            (Access::Open, "...x", false),
            (Access::Open, "...uuuuuux", true),
            (Access::Open, "W..x", true),
            (Access::Open, "...............xxxxx", false),
        ] {
            assert_eq!(presence(access, states).is_ok(), is_ok, "{states}");
        }
    }

    #[test]
    fn each_validator_has_one_series() {
        let line = |([name, _, reason, impact], is_missing): ([String; 4], bool)| {
            format!("{name} {reason} {impact} {is_missing}")
        };
        let lines: Vec<_> = presence(Access::Members, "..ux").series().map(line).collect();
        assert_eq!(
            lines,
            [
                "a none none false",
                "b none none false",
                "c unreachable node_at_risk true",
                "d not_voting chain_at_risk true"
            ]
        );
    }
}
