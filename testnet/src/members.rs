//! The members of a testnet, so that its proofs show names.
//!
//! | member | account | wallets |
//! |---|---|---|
//! | `alice.example`, and so on for each node | the node's operator | |
//! | `bank.example` | `client-0` | `client-2`, `client-3`, and the client of `testnet up --files-only --client` |
//! | `audit.example` | `client-1` | |
//!
//! The faucet belongs to no member.

use palisade_protocol::digest::Address;
use palisade_protocol::genesis::GenesisMember;
use palisade_protocol::names::NameError;

/// The member whose account pays for jobs by default.
pub(crate) const BANK: &str = "bank";
/// A member that neither validates nor pays by default, and so can vouch for the models of others.
pub(crate) const AUDITOR: &str = "audit";

/// Builds the members from the operators and the clients, each with the first label of its member's name. The
/// first address with a label becomes the member's account, and later ones become its wallets.
///
/// # Errors
/// If a label cannot be part of a name.
pub(crate) fn genesis_members(
    operators: &[(&str, Address)],
    clients: &[(&str, Address)],
) -> Result<Vec<GenesisMember>, NameError> {
    let mut members: Vec<GenesisMember> = Vec::new();
    for (index, &(label, account)) in operators.iter().chain(clients).enumerate() {
        let name = format!("{label}.example").parse()?;
        if let Some(member) = members.iter_mut().find(|member| member.name == name) {
            member.wallets.push(account);
        } else {
            let may_validate = index < operators.len();
            members.push(GenesisMember { name, account, may_validate, wallets: Vec::new() });
        }
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_become_wallets_of_a_node_that_has_the_name_of_their_member() {
        let [operator, first, second] = [1, 2, 3].map(|byte| Address([byte; 20]));
        let members = genesis_members(&[(BANK, operator)], &[(BANK, first), (AUDITOR, second)]);
        let member = |name: &str, account, may_validate, wallets| GenesisMember {
            name: name.parse().unwrap(),
            account,
            may_validate,
            wallets,
        };
        let bank = member("bank.example", operator, true, vec![first]);
        assert_eq!(members, Ok(vec![bank, member("audit.example", second, false, Vec::new())]));
    }
}
