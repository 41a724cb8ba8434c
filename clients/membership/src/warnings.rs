//! What voters and the applicant must know before a vote. Anybody can apply under any name, also under
//! one that is or was somebody else's.

use palisade_api::amount::format_pal;
use palisade_api::governance::{self, Action, Proposal};
use palisade_protocol::governance::ProposalState;
use palisade_sdk::{Result, Transport};

use crate::proposals::member_of;

const LISTINGS_SHOWN: usize = 5;

/// The warnings about an action, if it were to pass now. Only an admission has any.
pub fn about(node: &Transport, action: &Action) -> Result<Vec<String>> {
    let Action::Admit { name, account, grant, .. } = action else {
        return Ok(Vec::new());
    };
    let members = node.members()?;
    let mut warnings = Vec::from_iter(members.warning_about(action));
    if *grant > members.treasury {
        warnings.push(format!(
            "the treasury has only {}, so {name} gets that instead of {}",
            format_pal(members.treasury.0),
            format_pal(grant.0)
        ));
    }
    let present = members.named(name);
    let proposals = node.proposals()?.proposals;

    if present.is_none_or(|member| member.account != *account) {
        let listings = node.listings_of(name, LISTINGS_SHOWN + 1)?;
        let expel = Action::Expel { name: name.clone() };
        let expulsion = proposals
            .iter()
            .find(|row| row.action == expel && row.state == ProposalState::Executed);
        // The chain keeps only the newest proposals, but all listings.
        if present.is_none() && (expulsion.is_some() || !listings.is_empty()) {
            let by = expulsion.map(|row| format!(" by proposal {}", row.id)).unwrap_or_default();
            warnings.push(format!(
                "{name} was a member before, and was EXPELLED{by}. Proofs from that time carry the same name"
            ));
        }
        if !listings.is_empty() {
            let mut names: Vec<&str> = listings.iter().map(|it| it.name.as_str()).collect();
            if let Some(more) = names.get_mut(LISTINGS_SHOWN) {
                *more = "and more";
            }
            warnings.push(format!(
                "the name has listings: {}. After the admission each is suspended, until the applicant \
                 vouches for the same model with palisade model publish",
                names.join(", ")
            ));
        }
    }

    let is_rival = |row: &&Proposal| {
        matches!(&row.action, Action::Admit { name: theirs, account: other, .. }
            if theirs == name && other != account && row.state.is_open())
    };
    warnings.extend(proposals.iter().filter(is_rival).map(|Proposal { id, .. }| {
        format!(
            "proposal {id} would give {name} ANOTHER ACCOUNT, and the one that passes first closes the other. \
             To vote against it: palisade gov vote {id} no"
        )
    }));
    Ok(warnings)
}

/// The fewest equal validators that make blocks while one of them is off.
const FAULT_TOLERANT_VALIDATORS: usize = 4;

/// Names the open proposals about the same member, which an action supersedes if it passes first.
pub fn closing_warnings(node: &Transport, action: &governance::Action) -> Result<Vec<String>> {
    let mut rows = node.proposals()?.proposals;
    rows.retain(|row| {
        row.state.is_open() && row.action != *action && member_of(&row.action) == member_of(action)
    });
    let warnings = rows.iter().map(|row| {
        format!("if this passes, it closes proposal {}, to {}", row.id, row.action.in_words(None))
    });
    Ok(warnings.collect())
}

pub fn small_set_warning(validators: usize) -> Option<String> {
    (2..FAULT_TOLERANT_VALIDATORS).contains(&validators).then(|| {
        format!(
            "with {validators} validators, each can stop the chain by going offline; it takes \
             {FAULT_TOLERANT_VALIDATORS} to go on without one"
        )
    })
}
