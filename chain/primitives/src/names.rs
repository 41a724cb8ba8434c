//! The names of members, such as `audit.example`, and of the models that they list, such as
//! `audit.example/toxic-bert`.
//!
//! A name has only lower-case ASCII, so it is safe to print and has exactly one spelling. It looks like a
//! domain, but the chain does not know who owns that domain: the members who vote for it have checked that.

use std::fmt;
use std::str::FromStr;

use bincode::de::Decoder;
use bincode::error::DecodeError;
use bincode::{Decode, Encode};
use thiserror::Error;

use crate::limits::NAME_BYTES_MAX;

/// Why a text is not a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum NameError {
    #[error(
        "a member's name looks like a domain, such as audit.example: at most {NAME_BYTES_MAX} \
         characters of a-z, 0-9, hyphens and dots"
    )]
    Member,
    #[error(
        "a listing is MEMBER/MODEL, such as audit.example/toxic-bert, where MODEL begins with a \
         letter or digit and has at most {NAME_BYTES_MAX} characters of a-z, 0-9, -, _ and ."
    )]
    Listing,
}

/// The name of a member: two or more labels, separated by dots. A label has letters, digits and inner hyphens.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode)]
pub struct MemberName(String);

/// The name of a listed model: the name of its member, a slash, and a name that the member has chosen.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode)]
pub struct ListingName(String);

const fn is_letter_or_digit(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit()
}

impl FromStr for MemberName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let is_label = |label: &str| {
            label.starts_with(is_letter_or_digit)
                && label.ends_with(is_letter_or_digit)
                && label.chars().all(|c| is_letter_or_digit(c) || c == '-')
        };
        let is_valid =
            text.len() <= NAME_BYTES_MAX && text.contains('.') && text.split('.').all(is_label);
        is_valid.then(|| Self(text.to_owned())).ok_or(NameError::Member)
    }
}

impl FromStr for ListingName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let (member, model) = text.split_once('/').ok_or(NameError::Listing)?;
        member.parse::<MemberName>()?;
        let is_valid = model.len() <= NAME_BYTES_MAX
            && model.starts_with(is_letter_or_digit)
            && model.chars().all(|c| is_letter_or_digit(c) || "-_.".contains(c));
        is_valid.then(|| Self(text.to_owned())).ok_or(NameError::Listing)
    }
}

impl ListingName {
    /// The member that has listed the model.
    #[must_use]
    pub fn member(&self) -> MemberName {
        MemberName(self.0.split_once('/').unwrap_or_default().0.to_owned())
    }

    /// The part after the slash.
    #[must_use]
    pub fn model(&self) -> &str {
        self.0.split_once('/').unwrap_or_default().1
    }
}

/// A name is encoded as a string, and checked when it is decoded.
macro_rules! name {
    ($name:ident, $bytes_max:expr, $error:literal) => {
        impl $name {
            /// The length of the longest encoding.
            pub const BYTES_MAX: usize = 8 + $bytes_max;

            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl<Context> Decode<Context> for $name {
            fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
                String::decode(decoder)?.parse().map_err(|_| DecodeError::Other($error))
            }
        }

        bincode::impl_borrow_decode!($name);
    };
}

name!(MemberName, NAME_BYTES_MAX, "not the name of a member");
name!(ListingName, 2 * NAME_BYTES_MAX + 1, "not the name of a listing");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Canonical, decode_canonical, encode};

    #[test]
    fn a_member_has_one_spelling() {
        let longest = format!("{}.a", "a".repeat(61));
        for valid in ["audit.example", "a.b", "my-bank.co.uk", "3m.example", &longest] {
            assert_eq!(valid.parse::<MemberName>().unwrap().as_str(), valid);
        }
        let too_long = format!("a{longest}");
        let shapes = ["", "audit", "audit.", ".example", "a..b", "-a.b", "a-.b", &too_long];
        let letters = ["Audit.example", "\u{430}udit.example", "a b.c", "a.b\n", "a_b.c", "a.b/c"];
        for invalid in shapes.into_iter().chain(letters) {
            assert_eq!(invalid.parse::<MemberName>(), Err(NameError::Member), "{invalid:?}");
        }
    }

    #[test]
    fn a_listing_has_exactly_one_member() {
        let name: ListingName = "bank.example/loan_v7.1".parse().unwrap();
        assert_eq!((name.member().as_str(), name.model()), ("bank.example", "loan_v7.1"));
        let too_long = format!("a.b/{}", "m".repeat(64));
        for invalid in ["a.b", "a.b/", "a/m", "a.b/c.d/m", "a.b/..", "a.b/M", "a.b/m m", &too_long]
        {
            assert!(invalid.parse::<ListingName>().is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn an_invalid_name_does_not_decode() {
        #[derive(Debug, Encode, Decode)]
        struct NamePair(MemberName, ListingName);
        impl Canonical for NamePair {
            const BYTES_MAX: usize = MemberName::BYTES_MAX + ListingName::BYTES_MAX;
        }
        let decode = |names: (&str, &str)| decode_canonical::<NamePair>(&encode(&names));
        assert!(decode(("a.b", "a.b/m")).is_ok());
        assert!(decode(("A.b", "a.b/m")).is_err());
        assert!(decode(("a.b", "a.b")).is_err());
    }
}
