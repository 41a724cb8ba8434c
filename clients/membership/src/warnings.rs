//! What voters and the applicant must know about an admission. Anybody can apply under any name, also under
//! one that is or was somebody else's.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::governance::{Action, Proposal};
use palisade_protocol::governance::ProposalState;

use crate::client::node_client::NodeClient;

const LISTINGS_SHOWN: usize = 5;

/// The warnings about an action, if it were to pass now. Only an admission has any.
pub(crate) fn about(node: &NodeClient, action: &Action) -> Result<Vec<String>> {
    let Action::Admit { name, account, grant, .. } = action else {
        return Ok(Vec::new());
    };
    let members = node.transport.members()?;
    let mut warnings = Vec::from_iter(members.warning_about(action));
    if *grant > members.treasury {
        warnings.push(format!(
            "the treasury has only {}, so {name} gets that instead of {}",
            format_pal(members.treasury.0),
            format_pal(grant.0)
        ));
    }
    let present = members.named(name);
    let proposals = node.transport.proposals()?.proposals;

    if present.is_none_or(|member| member.account != *account) {
        let listings = node.transport.listings_of(name, LISTINGS_SHOWN + 1)?;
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
