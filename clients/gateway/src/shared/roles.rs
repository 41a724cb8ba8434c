//! [`Caller`]: who has sent a request, and what its role allows.

use palisade_records::access_log::Principal;
use palisade_records::tokens::TokenRole;

/// The roles that may read records, and those that may erase them. A refusal suggests the first.
pub(crate) const READERS: &[TokenRole] = &[TokenRole::Read, TokenRole::Officer];
pub(crate) const ERASERS: &[TokenRole] = &[TokenRole::Delete, TokenRole::Officer];

/// The holder of a valid token.
pub(crate) struct Caller {
    pub(crate) actor: Principal,
    pub(crate) role: TokenRole,
}

pub(crate) fn is_allowed(role: TokenRole, allowed: &[TokenRole]) -> bool {
    role == TokenRole::Owner || allowed.contains(&role)
}
