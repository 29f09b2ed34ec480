//! Looks up users and groups in the text of passwd(5) and group(5). quorate is statically linked,
//! so it cannot use the system's name service (NSS).
//!
//! ```text
//! /etc/passwd:  name:password:uid:gid:comment:home:shell
//! /etc/group:   name:password:gid:member,member,...
//! ```

use std::fs;

/// Reads /etc/passwd or /etc/group, and returns an empty string if that fails. Invalid UTF-8, such
/// as a Latin-1 comment, is replaced so that it affects only the entry that contains it.
pub fn read(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns the name of the user whose id is `user`. `users` is the text of /etc/passwd.
pub fn name_of(users: &str, user: u32) -> Option<&str> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let _password = fields.next()?;
        let uid = fields.next()?;
        (uid.parse() == Ok(user)).then_some(name)
    })
}

/// Returns the user id and group id of `user`, which is a name or a number. A number that has no
/// entry in `users` is used as both ids.
pub fn ids_of(users: &str, user: &str) -> Option<(u32, u32)> {
    let entry = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let _password = fields.next()?;
        let uid = fields.next()?;
        let gid = fields.next()?;
        (name == user || uid == user).then_some((uid, gid))
    });
    let (uid, gid) = entry.unwrap_or((user, user));
    Some((uid.parse().ok()?, gid.parse().ok()?))
}

/// Returns the home directory of the user named `user`.
pub fn home_of<'a>(users: &'a str, user: &str) -> Option<&'a str> {
    const HOME_FIELD: usize = 5;
    let entry = users.lines().find(|line| line.split(':').next() == Some(user))?;
    entry.split(':').nth(HOME_FIELD)
}

/// Returns the ids of the groups that list `user` as a member. `groups` is the text of /etc/group.
pub fn groups_of(groups: &str, user: &str) -> Vec<u32> {
    let id_if_member = |line: &str| {
        // Skip the group's name and password.
        let mut fields = line.split(':').skip(2);
        let id = fields.next()?;
        let members = fields.next()?;
        let is_member = members.split(',').any(|member| member == user);
        if is_member { id.parse::<u32>().ok() } else { None }
    };
    groups.lines().filter_map(id_if_member).collect()
}
