//! Isolation tiers: which kernel features this host supports, and which job profiles it can run.
//!
//! A [`Degradation`] is a missing feature, and the [`Tier`] of a host is the set of its
//! degradations. The operator accepts a degradation by listing it in `sandbox.allow_degraded`.

use std::collections::BTreeSet;
use std::fmt;

use crate::job::spec::Profile;

/// An isolation feature that this host does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Degradation {
    /// No writable control group: memory and CPU time are limited for each process separately.
    Cgroup,
    /// Landlock cannot restrict signals and abstract sockets (ABI 3 to 5).
    LandlockAbi,
    /// No user namespaces, so no empty root and no private network.
    Namespaces,
}

impl Degradation {
    /// All degradations, in the order in which the name of a tier lists them.
    pub const ALL: [Degradation; 3] =
        [Degradation::Cgroup, Degradation::LandlockAbi, Degradation::Namespaces];

    /// Name in the setting `sandbox.allow_degraded`.
    #[must_use]
    pub fn allow_name(self) -> &'static str {
        match self {
            Degradation::Cgroup => "cgroup",
            Degradation::LandlockAbi => "landlock-abi",
            Degradation::Namespaces => "namespaces",
        }
    }

    /// The part that this degradation adds to the name of a tier, as in `no-cgroup+landlock-3`.
    #[must_use]
    pub fn tier_name(self) -> &'static str {
        match self {
            Degradation::Cgroup => "no-cgroup",
            Degradation::LandlockAbi => "landlock-3",
            Degradation::Namespaces => "no-namespaces",
        }
    }

    /// The degradation with this name in `sandbox.allow_degraded`.
    #[must_use]
    pub fn from_allow_name(name: &str) -> Option<Self> {
        Degradation::ALL.into_iter().find(|degradation| degradation.allow_name() == name)
    }
}

/// The degradations of a host. Without any, the tier is `full`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tier {
    degraded: BTreeSet<Degradation>,
}

impl Tier {
    /// The tier without degradations.
    #[must_use]
    pub fn full() -> Self {
        Tier::default()
    }

    /// The tier with these degradations.
    #[must_use]
    pub fn from_degradations(degraded: impl IntoIterator<Item = Degradation>) -> Self {
        Tier { degraded: degraded.into_iter().collect() }
    }

    /// The tier with this name, such as `no-cgroup+landlock-3`. Unknown parts are ignored.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        let is_named = |d: &Degradation| name.split('+').any(|part| part == d.tier_name());
        Tier::from_degradations(Degradation::ALL.into_iter().filter(is_named))
    }

    /// One line that says which isolation models lack on this tier, and how to get it. `None` if a
    /// validator accepts the tier by default.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let describe = |degradation: &Degradation| match degradation {
            Degradation::Cgroup => None,
            Degradation::LandlockAbi => Some("Landlock scopes (upgrade to Linux 6.12)"),
            Degradation::Namespaces => Some(
                "user namespaces (`palisade node check --sandbox` names the AppArmor profile, Docker \
                 options or sysctl that enable them)",
            ),
        };
        let missing: Vec<&str> = self.degraded.iter().filter_map(describe).collect();
        (!missing.is_empty())
            .then(|| format!("warning: the sandbox runs without {}", missing.join(" and without ")))
    }

    /// This tier with one more degradation.
    #[must_use]
    pub fn with_degradation(mut self, degradation: Degradation) -> Self {
        self.degraded.insert(degradation);
        self
    }

    /// Whether the tier includes this degradation.
    #[must_use]
    pub fn has(&self, degradation: Degradation) -> bool {
        self.degraded.contains(&degradation)
    }

    /// Whether the host has no degradation.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.degraded.is_empty()
    }

    /// Degradations that must be added to `allowed` before `profile` can run. `Profile::Runner`
    /// needs no control group: such a job is a single process, so per-process limits suffice.
    #[must_use]
    pub fn missing(&self, profile: Profile, allowed: &[Degradation]) -> Vec<Degradation> {
        self.degraded
            .iter()
            .copied()
            .filter(|d| !(profile == Profile::Runner && *d == Degradation::Cgroup))
            .filter(|d| !allowed.contains(d))
            .collect()
    }

    /// Whether `profile` can run on this tier. Native programs always need namespaces, because their
    /// background processes would continue after the job otherwise.
    #[must_use]
    pub fn allows(&self, profile: Profile, allowed: &[Degradation]) -> bool {
        let unconfined = profile == Profile::Native && self.has(Degradation::Namespaces);
        !unconfined && self.missing(profile, allowed).is_empty()
    }
}

impl fmt::Display for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.degraded.is_empty() {
            return f.write_str("full");
        }
        for (index, degradation) in self.degraded.iter().enumerate() {
            if index > 0 {
                f.write_str("+")?;
            }
            f.write_str(degradation.tier_name())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_list_every_degradation() {
        assert_eq!(Tier::full().to_string(), "full");
        let both = Tier::from_degradations([Degradation::LandlockAbi, Degradation::Cgroup]);
        assert_eq!(both.to_string(), "no-cgroup+landlock-3");
    }

    #[test]
    fn the_warning_names_what_models_lack_in_one_line() {
        let warning = |name| Tier::from_name(name).warning();
        assert_eq!((warning("full"), warning("no-cgroup")), (None, None));
        assert!(!warning("landlock-3").unwrap().contains("namespaces"));
        let both = warning("no-cgroup+landlock-3+no-namespaces").unwrap();
        assert!(both.contains("Linux 6.12") && both.contains("user namespaces"), "{both}");
        assert_eq!(both.lines().count(), 1);
    }

    #[test]
    fn profiles_run_only_with_allowed_degradations() {
        let none: &[Degradation] = &[];
        assert!(Tier::full().allows(Profile::Native, none));
        let no_cgroup = Tier::from_degradations([Degradation::Cgroup]);
        assert!(no_cgroup.allows(Profile::Runner, none));
        assert!(!no_cgroup.allows(Profile::Native, none));
        assert!(no_cgroup.allows(Profile::Native, &[Degradation::Cgroup]));
        let old_landlock = Tier::from_degradations([Degradation::LandlockAbi]);
        assert!(!old_landlock.allows(Profile::Runner, none));
        assert!(old_landlock.allows(Profile::Runner, &[Degradation::LandlockAbi]));
        let no_userns = Tier::from_degradations([Degradation::Namespaces]);
        assert!(no_userns.allows(Profile::Runner, &[Degradation::Namespaces]));
        assert!(!no_userns.allows(Profile::Native, &Degradation::ALL));
    }

    #[test]
    fn configuration_names_round_trip() {
        for degradation in Degradation::ALL {
            let name = degradation.allow_name();
            assert_eq!(Degradation::from_allow_name(name), Some(degradation));
        }
        assert_eq!(Degradation::from_allow_name("everything"), None);
    }
}
