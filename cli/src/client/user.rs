//! The name under which the access log shows a command.

use nix::unistd::getuid;
use palisade_records::access_log::Principal;

/// The user of this process: `user:alice`, or `user:palisade (sudo by alice)`.
///
/// The name comes from the user id, because anybody can set `USER`. A static build cannot load the
/// modules of the user database, so it reads the file.
pub(crate) fn actor() -> Principal {
    let uid = getuid().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let login = match (login_of(&users, &uid), std::env::var("USER")) {
        (Some(login), _) => login.to_owned(),
        (None, Ok(claimed)) => format!("{uid} ({claimed})"),
        (None, Err(_)) => uid,
    };
    let sudo = std::env::var("SUDO_USER").map(|user| format!(" (sudo by {user})"));
    Principal { name: format!("user:{login}{}", sudo.unwrap_or_default()), address: None }
}

/// `users` has the lines of passwd(5): `LOGIN:PASSWORD:UID:…`.
fn login_of<'a>(users: &'a str, uid: &str) -> Option<&'a str> {
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(uid))?;
    line.split(':').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_found_by_its_user_id_and_not_by_its_group() {
        let users = "# users\nbob:x:1001:1000::/home/bob:/bin/sh\nalice:x:1000:7::/:/bin/sh\n";
        assert_eq!(login_of(users, "1000"), Some("alice"));
        assert_eq!(login_of(users, "7"), None);
    }
}
