//! Switches the byzantine profile of a node through its admin socket.

use std::path::Path;

use palisade_api::Problem;
use palisade_api::admin::{Byzantine, ByzantineRequest};
use palisade_home::Home;
use palisade_protocol::units::Height;
use palisade_sdk::admin_socket;

/// Switches a node to a byzantine profile, starting at a height, or back to normal if `profile` is `None`.
///
/// # Errors
/// If the admin socket does not respond, or returns an error.
pub(crate) fn set_byzantine(
    home: &Path,
    profile: Option<&str>,
    from_height: u64,
) -> Result<(), Problem> {
    let request =
        ByzantineRequest { profile: profile.map(str::to_owned), from_height: Height(from_height) };
    admin_socket::post::<Byzantine>(&Home::at(home).admin_socket(), "/v1/admin/byzantine", &request)
        .map(drop)
}
