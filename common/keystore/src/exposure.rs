//! Decides whether other users have access to a file with a secret.
//!
//! The mode alone does not tell. systemd and Kubernetes both hand a service a file of root with
//! mode 0440 that nobody else can read:
//! - systemd names the service's user in an access control list (ACL). The group's bits of the
//!   mode then show the list's mask, and not what the group may do: see `acl(5)`.
//! - Kubernetes gives the file to a group that exists only for the pod, on a read-only mount.

use std::fmt;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::geteuid;

const ROOT: u32 = 0;
/// The attribute in which Linux keeps an ACL: a version, and then the entries. Each has a tag, its
/// permissions and an id, in little endian (`linux/posix_acl_xattr.h`).
const ACL_ATTRIBUTE: &str = "system.posix_acl_access";
const ACL_VERSION: [u8; 4] = 2u32.to_le_bytes();
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;
const TAG_USER: u16 = 0x02;
const TAG_OWNING_GROUP: u16 = 0x04;
const TAG_GROUP: u16 = 0x08;

/// Somebody to whom a file grants access, besides its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grantee {
    Everybody,
    User(u32),
    Group(u32),
}

impl fmt::Display for Grantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Everybody => write!(f, "all users"),
            Self::User(id) => write!(f, "the user {id}"),
            Self::Group(id) => write!(f, "the group {id}"),
        }
    }
}

/// Returns somebody who has access to the file, and is neither its owner, root nor this process.
pub(crate) fn outsider(path: &Path, metadata: &Metadata) -> Option<Grantee> {
    let user = geteuid().as_raw();
    let grantees = grantees(metadata.mode(), metadata.gid(), read_acl(path).as_deref());
    grantees.into_iter().find(|grantee| match *grantee {
        Grantee::Everybody => true,
        Grantee::User(id) => ![user, metadata.uid(), ROOT].contains(&id),
        // On a host, a directory service can add members to any group. So a group is trusted only
        // on what a container's runtime mounts.
        Grantee::Group(id) => !(is_mounted_secret(path, metadata) && is_own_group(id, user)),
    })
}

/// Whether this process sees the file on a read-only mount, where `chmod` fails.
pub(crate) fn is_read_only(path: &Path) -> bool {
    statvfs(path).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY))
}

/// Being read-only is not enough: under `ProtectSystem=strict`, the root file system is too.
fn is_mounted_secret(path: &Path, metadata: &Metadata) -> bool {
    is_read_only(path) && fs::metadata("/").is_ok_and(|root| root.dev() != metadata.dev())
}

/// Returns `None` if the file has no ACL, or its file system has none.
fn read_acl(path: &Path) -> Option<Vec<u8>> {
    let mut acl = vec![0; ATTRIBUTE_BYTES_MAX];
    let length = rustix::fs::getxattr(path, ACL_ATTRIBUTE, &mut acl[..]).ok()?;
    acl.truncate(length);
    Some(acl)
}

/// All who have any access to a file with this mode, owning group and ACL.
fn grantees(mode: u32, group: u32, acl: Option<&[u8]>) -> Vec<Grantee> {
    if mode & 0o007 != 0 {
        return vec![Grantee::Everybody];
    }
    let mask = (mode >> 3) & 0o7;
    let Some(entries) = acl.and_then(|acl| acl.strip_prefix(&ACL_VERSION)) else {
        return if mask == 0 { vec![] } else { vec![Grantee::Group(group)] };
    };
    let grantee = |entry: &[u8; 8]| {
        let [tag_low, tag_high, permissions, _, id @ ..] = *entry;
        if u32::from(permissions) & mask == 0 {
            return None;
        }
        match u16::from_le_bytes([tag_low, tag_high]) {
            TAG_USER => Some(Grantee::User(u32::from_le_bytes(id))),
            TAG_OWNING_GROUP => Some(Grantee::Group(group)),
            TAG_GROUP => Some(Grantee::Group(u32::from_le_bytes(id))),
            // The entries for the owner, the mask and all others repeat the mode.
            _ => None,
        }
    };
    entries.as_chunks().0.iter().filter_map(grantee).collect()
}

/// Whether this process is in the group, and no other local user is.
fn is_own_group(group: u32, user: u32) -> bool {
    // `getgrgid` would load the host's modules, which a static binary cannot. An image without
    // these files has no other users.
    let accounts = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let groups = fs::read_to_string("/etc/group").unwrap_or_default();
    is_member(group) && !has_other_member(group, user, &accounts, &groups)
}

#[cfg(target_os = "linux")]
fn is_member(group: u32) -> bool {
    let group = group.into();
    nix::unistd::getegid() == group
        || nix::unistd::getgroups().is_ok_and(|groups| groups.contains(&group))
}

/// Only Linux has containers with mounted secrets.
#[cfg(not(target_os = "linux"))]
const fn is_member(_group: u32) -> bool {
    false
}

/// Whether the texts of `passwd(5)` and `group(5)` put anybody but `user` and root into `group`.
fn has_other_member(group: u32, user: u32, accounts: &str, groups: &str) -> bool {
    let listed: Vec<&str> = groups
        .lines()
        .filter_map(name_id_and_groups)
        .filter(|(_, id, _)| *id == group)
        .flat_map(|(_, _, members)| members.split(','))
        .collect();
    accounts.lines().filter_map(name_id_and_groups).any(|(name, id, primary)| {
        let is_in_group = primary.parse() == Ok(group) || listed.contains(&name);
        is_in_group && ![user, ROOT].contains(&id)
    })
}

/// The first, third and fourth field of a line. The last is an account's group, or a group's members.
fn name_id_and_groups(line: &str) -> Option<(&str, u32, &str)> {
    let mut fields = line.split(':');
    Some((fields.next()?, fields.nth(1)?.parse().ok()?, fields.next()?))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use rustix::fs::{XattrFlags, setxattr};

    use super::*;
    use crate::password;

    const TAG_OWNER: u16 = 0x01;
    const TAG_MASK: u16 = 0x10;
    const TAG_OTHERS: u16 = 0x20;
    const READ: u16 = 4;
    const WRITE: u16 = 2;
    const STRANGER: u32 = 4242;

    /// Gives the file an ACL with these entries, each a tag, permissions and an id.
    fn set_acl(path: &Path, entries: &[(u16, u16, u32)]) {
        let mut entries = entries.to_vec();
        entries.extend([(TAG_OWNER, READ, 0), (TAG_MASK, READ | WRITE, 0), (TAG_OTHERS, 0, 0)]);
        entries.sort_by_key(|(tag, _, id)| (*tag, *id));
        let mut acl = ACL_VERSION.to_vec();
        for (tag, permissions, id) in entries {
            acl.extend(tag.to_le_bytes());
            acl.extend(permissions.to_le_bytes());
            acl.extend(id.to_le_bytes());
        }
        setxattr(path, ACL_ATTRIBUTE, &acl, XattrFlags::empty()).unwrap();
    }

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn an_acl_decides_who_has_access_within_its_mask() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path();
        let group = Grantee::Group(path.metadata().unwrap().gid());
        let service = (TAG_USER, READ, geteuid().as_raw());
        let closed = (TAG_OWNING_GROUP, 0, 0);
        let stranger = Some(Grantee::User(STRANGER));
        for (entries, mode, expected) in [
            (vec![service, closed], 0o440, None),
            (vec![service, closed], 0o444, Some(Grantee::Everybody)),
            (vec![service, (TAG_OWNING_GROUP, READ, 0)], 0o440, Some(group)),
            (vec![service, closed, (TAG_USER, READ, STRANGER)], 0o440, stranger),
            (vec![service, closed, (TAG_USER, READ, STRANGER)], 0o600, None),
            (vec![closed, (TAG_USER, WRITE, STRANGER)], 0o660, stranger),
            (vec![closed, (TAG_USER, WRITE, STRANGER)], 0o440, None),
            (vec![closed, (TAG_GROUP, READ, STRANGER)], 0o440, Some(Grantee::Group(STRANGER))),
        ] {
            set_acl(path, &entries);
            set_mode(path, mode);
            assert_eq!(outsider(path, &path.metadata().unwrap()), expected, "{entries:?} {mode:o}");
        }
    }

    #[test]
    fn without_an_acl_the_mode_decides() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path();
        let group = Some(Grantee::Group(path.metadata().unwrap().gid()));
        let everybody = Some(Grantee::Everybody);
        for (mode, expected) in
            [(0o600, None), (0o400, None), (0o440, group), (0o620, group), (0o602, everybody)]
        {
            set_mode(path, mode);
            assert_eq!(outsider(path, &path.metadata().unwrap()), expected, "{mode:o}");
        }
    }

    /// Goal: a validator starts under systemd 254 and newer (systemd/systemd#29435).
    #[test]
    fn a_password_is_read_from_a_credential_with_an_acl() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "secret").unwrap();
        set_acl(file.path(), &[(TAG_USER, READ, geteuid().as_raw()), (TAG_OWNING_GROUP, 0, 0)]);
        set_mode(file.path(), 0o440);
        assert_eq!(*password::read(Some(file.path())).unwrap(), b"secret");
    }

    #[test]
    fn a_group_is_shared_with_its_listed_members_and_those_whose_primary_group_it_is() {
        let accounts =
            "root:x:0:0::/root:/bin/sh\nsync:x:4:65534::/:\nnode:x:10:10::/:\nada:x:11:11::/:\n";
        let groups = "root:x:0:\nnode:x:10:root,node\nstaff:x:50:node,ada\n\nnogroup:x:65534:\n";
        for (group, is_shared) in
            [(0, false), (10, false), (10001, false), (50, true), (65534, true)]
        {
            assert_eq!(has_other_member(group, 10, accounts, groups), is_shared, "{group}");
        }
    }
}
