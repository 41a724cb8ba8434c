//! Root runs every command as the owner of the home. The service can then use the files that a token's library
//! creates, and cannot make root load a library by editing `signer.toml`.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::unistd::{Gid, Uid, geteuid, setgid, setgroups, setuid};
use palisade_api::Problem;

pub(crate) fn switch_to(home: &Path) -> Result<(), Problem> {
    let Some(owner) = home.metadata().ok().filter(|it| geteuid().is_root() && it.uid() != 0) else {
        return Ok(());
    };
    let user = Uid::from_raw(owner.uid());
    let group = Gid::from_raw(owner.gid());
    // The user changes last, because only root may change the groups.
    setgroups(&groups_of(user).unwrap_or_default())
        .and_then(|()| setgid(group))
        .and_then(|()| setuid(user))
        .map_err(|error| crate::internal(format!("cannot become user {user}: {error}")))
}

/// Groups give access to a device. A static build uses none, and cannot load the modules of the user database.
fn groups_of(user: Uid) -> Option<Vec<Gid>> {
    if cfg!(target_feature = "crt-static") {
        return None;
    }
    let user = nix::unistd::User::from_uid(user).ok()??;
    nix::unistd::getgrouplist(&std::ffi::CString::new(user.name).ok()?, user.gid).ok()
}
