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

/// Returns whether `group` is the private group of `user`, so that it includes no other account.
/// `users` and `groups` are the texts of /etc/passwd and /etc/group.
///
/// The group must have the user's name, as `useradd --user-group` gives it (useradd(8)). These files
/// do not list the accounts of a directory service, which may belong to a group such as `users`.
pub fn is_private_group(users: &str, groups: &str, user: u32, group: u32) -> bool {
    const ID_FIELD: usize = 2;
    const PRIMARY_GROUP_FIELD: usize = 3;
    const MEMBERS_FIELD: usize = 3;

    let Some(name) = name_of(users, user) else { return false };

    let accounts = entries_with(users, PRIMARY_GROUP_FIELD, group);
    let is_only_account =
        !accounts.is_empty() && accounts.iter().all(|fields| fields[ID_FIELD].parse() == Ok(user));

    // Several entries may have the same id.
    let entries = entries_with(groups, ID_FIELD, group);
    let is_named_after_user = entries.iter().any(|fields| fields[0] == name);
    let lists = entries.iter().filter_map(|fields| fields.get(MEMBERS_FIELD));
    let mut members = lists.flat_map(|list| list.split(','));
    let has_no_other_member = members.all(|member| member.is_empty() || member == name);

    is_only_account && is_named_after_user && has_no_other_member
}

/// Returns the fields of each line of `text` that has the number `id` in the field `index`.
fn entries_with(text: &str, index: usize, id: u32) -> Vec<Vec<&str>> {
    let entries = text.lines().map(|line| line.split(':').collect::<Vec<_>>());
    entries
        .filter(|fields| fields.get(index).is_some_and(|it| it.trim().parse() == Ok(id)))
        .collect()
}
