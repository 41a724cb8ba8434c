//! Links to validators, accounts and models by their names.
//!
//! A moniker is chosen by its validator, and a model's name by its uploader. Neither is unique or
//! verified, so a name never appears in a link without the shortened id. Only the names of members and
//! of their listings have been confirmed, and only they get the class `member`.

use std::collections::BTreeMap;

use maud::{Markup, html};
use palisade_api::jobs::Job;
use palisade_api::members::MemberList;
use palisade_api::models::ModelInfo;
use palisade_api::validators::Validator;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::names::{ListingName, MemberName};

use super::format::{Format, shortened};

/// The names that a page can show beside ids.
#[derive(Debug, Default)]
pub(crate) struct DisplayNames {
    validators: BTreeMap<ValidatorId, Validator>,
    models: BTreeMap<Digest, String>,
    accounts: BTreeMap<Address, MemberName>,
}

impl DisplayNames {
    pub(crate) fn new(validators: &[Validator], models: &[ModelInfo]) -> Self {
        Self {
            validators: validators.iter().map(|row| (row.id, row.clone())).collect(),
            models: models.iter().map(|model| (model.root, model.name.clone())).collect(),
            accounts: BTreeMap::new(),
        }
    }

    /// Adds the names of the members' accounts and wallets.
    pub(crate) fn with_members(mut self, list: &MemberList) -> Self {
        for member in &list.members {
            let addresses = member.wallets.iter().chain([&member.account]);
            self.accounts.extend(addresses.map(|address| (*address, member.name.clone())));
        }
        self
    }

    pub(super) fn validator(&self, id: ValidatorId) -> Markup {
        let unnamed = || link("/validators/", &id.to_text(), None);
        self.validators.get(&id).map_or_else(unnamed, validator_link)
    }

    /// The member to which an account belongs now.
    pub(super) fn member(&self, address: Address) -> Option<&MemberName> {
        self.accounts.get(&address)
    }

    pub(super) fn account(&self, address: Address) -> Markup {
        link("/accounts/", &address.to_string(), self.member(address).map(Format::format))
    }

    /// A model has a name only if this node stores it.
    pub(super) fn model(&self, root: Digest) -> Markup {
        model_link(root, self.models.get(&root).map(String::as_str))
    }

    /// The model of a job, by the name that the job has used if that was a listing.
    pub(super) fn model_of(&self, job: &Job) -> Markup {
        match &job.listing {
            Some(listing) => link("/models/", &job.model_root.to_string(), Some(listing.format())),
            None => self.model(job.model_root),
        }
    }
}

impl Format for MemberName {
    fn format(&self) -> Markup {
        html! { bdi.member title="a member of this chain" { (self.as_str()) } }
    }
}

impl Format for ListingName {
    fn format(&self) -> Markup {
        html! { bdi.member title="listed by this member" { (self.as_str()) } }
    }
}

pub(super) fn validator_link(validator: &Validator) -> Markup {
    let member = validator.member.as_ref().map(Format::format);
    link("/validators/", &validator.id.to_text(), member.or_else(|| claimed(&validator.label())))
}

pub(super) fn model_link(root: Digest, name: Option<&str>) -> Markup {
    link("/models/", &root.to_string(), name.and_then(claimed))
}

/// A name that nobody has confirmed. `bdi` keeps one in a right-to-left script from reordering the id.
fn claimed(name: &str) -> Option<Markup> {
    (!name.is_empty()).then(|| html! { bdi { (name.format()) } })
}

fn link(path: &str, id: &str, name: Option<Markup>) -> Markup {
    html! {
        a.named href={ (path) (id) } title=(id) {
            @if let Some(name) = name { (name) " " }
            code { (shortened(id)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::samples;

    #[test]
    fn equal_names_are_told_apart_by_their_ids() {
        let validator = |id| Validator { moniker: "<b>".to_owned(), ..samples::validator(id) };
        let model = |root| samples::model(root, "<i>\u{202e}");
        let names = DisplayNames::new(&[1, 2].map(validator), &[1, 2].map(model));
        for number in [1, 2] {
            let id = samples::validator_id(number);
            let text = id.to_text();
            let shown = format!("&lt;b&gt;&quot;</bdi> <code>palval1…{}<", &text[text.len() - 6..]);
            let link = names.validator(id).into_string();
            assert!(link.contains(&shown) && link.contains(&format!("/{text}\"")), "{link}");

            let digits = format!("0{number}").repeat(4);
            let link = names.model(Digest([number; 32])).into_string();
            let shown = format!("<bdi>&lt;i&gt;\\u{{202e}}</bdi> <code>{digits}…<");
            assert!(link.contains(&shown), "{link}");
        }
    }

    #[test]
    fn a_moniker_cannot_pose_as_a_member() {
        let member = "audit.example".parse().ok();
        let real = Validator { member, moniker: "other".to_owned(), ..samples::validator(1) };
        let link = validator_link(&real).into_string();
        assert!(link.contains("class=\"member\"") && link.contains(">audit.example<"), "{link}");
        // The second has a character that looks like a dot.
        for moniker in ["audit.example", "audit\u{2024}example"] {
            let impostor = Validator { moniker: moniker.to_owned(), ..samples::validator(2) };
            let link = validator_link(&impostor).into_string();
            assert!(
                link.contains("<bdi>moniker &quot;audit") && !link.contains("member"),
                "{link}"
            );
        }
    }

    #[test]
    fn a_models_name_cannot_pose_as_a_listing() {
        let name = "audit.example/credit";
        let names = DisplayNames::new(&[], &[samples::model(0, name)]);
        let by_root = names.model_of(&samples::job()).into_string();
        assert!(by_root.contains(&format!("<bdi>{name}<")), "{by_root}");
        let listed = names.model_of(&Job { listing: name.parse().ok(), ..samples::job() });
        assert!(listed.0.contains("class=\"member\""), "{listed:?}");
    }

    #[test]
    fn an_unknown_model_has_only_its_root() {
        let link = DisplayNames::default().model(Digest::ZERO).into_string();
        assert!(link.ends_with("\"><code>00000000…</code></a>"), "{link}");
    }
}
