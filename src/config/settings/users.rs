//! User names from the text of passwd(5). A static binary has no name service.

use std::fs;

/// The text of /etc/passwd or /etc/group; empty if it cannot be read. Bytes that are not UTF-8,
/// such as a comment in Latin-1, are replaced: they concern one entry only.
pub fn read(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// The name of the user with this id.
pub fn name_of(users: &str, user: u32) -> Option<&str> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(user)).then_some(name)
    })
}

/// The user and group id of the user with this name or number. A number without an entry stands
/// for both.
pub fn ids_of(users: &str, user: &str) -> Option<(u32, u32)> {
    let entry = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let uid = fields.nth(1)?;
        let gid = fields.next()?;
        (name == user || uid == user).then_some((uid, gid))
    });
    let (uid, gid) = entry.unwrap_or((user, user));
    Some((uid.parse().ok()?, gid.parse().ok()?))
}

/// The home directory of the user with this name.
pub fn home_of<'a>(users: &'a str, user: &str) -> Option<&'a str> {
    users.lines().find(|line| line.split(':').next() == Some(user))?.split(':').nth(5)
}

/// The ids of the groups that list `user` as a member, in the text of group(5).
pub fn groups_of(groups: &str, user: &str) -> Vec<u32> {
    let id = |line: &str| {
        let mut fields = line.split(':').skip(2);
        let id = fields.next()?;
        let members = fields.next()?;
        members.split(',').any(|member| member == user).then(|| id.parse().ok())?
    };
    groups.lines().filter_map(id).collect()
}
