//! Tests of the lookups in /etc/passwd and /etc/group.

use quorate_system::users::is_private_group;

const ANNA: &str = "anna:x:1000:1000::/home/anna:/bin/sh\n";

/// R303
#[test]
fn a_group_is_private_only_if_it_has_the_name_of_its_user_and_no_other_account() {
    let with_guest = format!("{ANNA}guest:x:1001:1000::/:/bin/sh\n");
    let cases = [
        (ANNA, "anna:x:1000:\n", true),
        (ANNA, "anna:x:1000:anna\nsudo:x:27:anna,guest\n", true),
        (ANNA, "anna:x:1000:anna,www-data\n", false),
        (ANNA, "anna:x:1000:\nalias:x:1000:guest\n", false),
        (&with_guest, "anna:x:1000:\n", false),
        // A directory service may have more accounts in such a group.
        (ANNA, "users:x:1000:\n", false),
        // A directory service has the group, or the user.
        (ANNA, "", false),
        ("", "anna:x:1000:\n", false),
        // The group is not the user's primary group.
        ("anna:x:1000:100::/:/bin/sh\n", "anna:x:1000:\n", false),
    ];

    for (users, groups, is_private) in cases {
        assert_eq!(is_private_group(users, groups, 1000, 1000), is_private, "{users}{groups}");
    }
}
