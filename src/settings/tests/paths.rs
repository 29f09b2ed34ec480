//! Tests of how file locations are resolved: flags take precedence over environment variables,
//! which take precedence over the defaults.

use std::path::Path;

use quorate_settings::paths::{Flags, Paths, ResolvedPath};

/// Resolves the paths without flags, for the user `euid` and the environment `variables`.
fn resolve(variables: &[(&str, &str)], euid: u32) -> Paths {
    let find = |name: &str| variables.iter().find(|(key, _)| *key == name);
    Paths::resolve(&Flags::default(), |name| find(name).map(|(_, value)| value.into()), euid)
}

#[track_caller]
fn assert_resolved(resolved: &ResolvedPath, path: &str, origin: &str) {
    assert_eq!((resolved.path.as_path(), resolved.origin.as_str()), (Path::new(path), origin));
}

#[test]
fn root_defaults_to_the_system_paths() {
    let paths = resolve(&[("HOME", "/var/admin"), ("XDG_CONFIG_HOME", "/var/admin/.config")], 0);
    assert_resolved(&paths.config, "/etc/quorate/node.yaml", "default for root");
    assert_resolved(&paths.state_dir, "/var/lib/quorate", "default for root");
    assert_resolved(&paths.socket, "/run/quorate/quorate.sock", "default for root");
}

#[test]
fn another_user_defaults_to_paths_in_the_home_directory() {
    let paths = resolve(&[("HOME", "/home/u")], 1000);
    assert_resolved(&paths.config, "/home/u/.config/quorate/node.yaml", "default below $HOME");
    assert_resolved(&paths.state_dir, "/home/u/.local/state/quorate", "default below $HOME");
    let origin = "default without $XDG_RUNTIME_DIR";
    assert_resolved(&paths.socket, "/tmp/quorate-1000/quorate.sock", origin);
}

#[test]
fn xdg_variables_override_the_default_paths_of_a_user() {
    let moved = [
        ("HOME", "/home/u"),
        ("XDG_CONFIG_HOME", "/c"),
        ("XDG_STATE_HOME", "/s"),
        ("XDG_RUNTIME_DIR", "/run/user/1000"),
    ];

    let paths = resolve(&moved, 1000);
    assert_resolved(&paths.config, "/c/quorate/node.yaml", "default below $XDG_CONFIG_HOME");
    assert_resolved(&paths.state_dir, "/s/quorate", "default below $XDG_STATE_HOME");
    let socket = "/run/user/1000/quorate/quorate.sock";
    assert_resolved(&paths.socket, socket, "default below $XDG_RUNTIME_DIR");
}

#[test]
fn quorate_variables_override_systemd_variables_which_override_defaults() {
    let managed = [("STATE_DIRECTORY", "/var/lib/q:/x"), ("RUNTIME_DIRECTORY", "/run/q:/y")];
    let paths = resolve(&managed, 0);
    assert_resolved(&paths.state_dir, "/var/lib/q", "$STATE_DIRECTORY");
    assert_resolved(&paths.socket, "/run/q/quorate.sock", "$RUNTIME_DIRECTORY");

    let own = [("QUORATE_CONFIG", "n.yaml"), ("QUORATE_DIR", "/q"), ("QUORATE_SOCKET", "/q.sock")];
    let paths = resolve(&[managed.as_slice(), own.as_slice()].concat(), 0);
    assert_resolved(&paths.config, "n.yaml", "$QUORATE_CONFIG");
    assert_resolved(&paths.state_dir, "/q", "$QUORATE_DIR");
    assert_resolved(&paths.socket, "/q.sock", "$QUORATE_SOCKET");
}

#[test]
fn flags_override_environment_variables() {
    let flags = Flags {
        config: Some("/f/node.yaml".into()),
        state_dir: Some("/f".into()),
        socket: Some("/f/sock".into()),
        ..Flags::default()
    };

    let paths = Paths::resolve(&flags, |_| Some("/environment".into()), 0);
    assert_resolved(&paths.config, "/f/node.yaml", "--config");
    assert_resolved(&paths.state_dir, "/f", "--state-dir");
    assert_resolved(&paths.socket, "/f/sock", "--socket");
}

#[test]
fn the_home_directory_holds_each_path_that_is_not_named_by_itself() {
    let paths =
        resolve(&[("QUORATE_HOME", "/h"), ("QUORATE_DIR", "/q"), ("RUNTIME_DIRECTORY", "/r")], 0);
    assert_resolved(&paths.config, "/h/node.yaml", "$QUORATE_HOME");
    assert_resolved(&paths.state_dir, "/q", "$QUORATE_DIR");
    assert_resolved(&paths.socket, "/h/quorate.sock", "$QUORATE_HOME");

    let flags = Flags { home: Some("/h".into()), config: Some("/f".into()), ..Flags::default() };
    let paths = Paths::resolve(&flags, |_| Some("/environment".into()), 0);
    assert_resolved(&paths.config, "/f", "--config");
    assert_resolved(&paths.state_dir, "/h/state", "--home");
    assert_resolved(&paths.socket, "/h/quorate.sock", "--home");
}

#[test]
fn empty_variables_and_relative_xdg_variables_are_ignored() {
    let empty = ["QUORATE_CONFIG", "QUORATE_DIR", "QUORATE_SOCKET", "RUNTIME_DIRECTORY", "HOME"];
    let variables: Vec<_> = empty.iter().map(|name| (*name, "")).collect();
    assert_eq!(resolve(&variables, 0), resolve(&[], 0));

    let paths = resolve(&[("HOME", "/home/u"), ("XDG_STATE_HOME", "here")], 1000);
    assert_resolved(&paths.state_dir, "/home/u/.local/state/quorate", "default below $HOME");

    let without_home = resolve(&[], 1000);
    assert_resolved(&without_home.config, "/etc/quorate/node.yaml", "default without $HOME");
}

#[test]
fn a_user_without_a_node_connects_to_the_system_daemon_by_default() {
    let system = "/run/quorate/quorate.sock";
    // Resolves the paths for a client that runs as uid 1000. `existing` lists the only files that
    // exist.
    let client_paths = |variables: &[(&str, &str)], existing: &[&str]| {
        let paths = resolve(variables, 1000);
        paths.for_client(|path| existing.iter().any(|one| Path::new(one) == path))
    };

    let fallback_origin = "default without a node of this user";
    let paths = client_paths(&[], &[system, "/etc/quorate/node.yaml", "/var/lib/quorate"]);
    assert_resolved(&paths.socket, system, fallback_origin);
    assert_resolved(&paths.config, "/etc/quorate/node.yaml", fallback_origin);
    assert_resolved(&paths.state_dir, "/var/lib/quorate", fallback_origin);

    let named = client_paths(&[("QUORATE_CONFIG", "/etc/quorate/node.yaml")], &[system]);
    assert_resolved(&named.socket, system, fallback_origin);
    assert!(named.socket.named_files.is_some());

    // The client does not fall back to the system's socket in three cases: the user's own socket
    // exists, the system's socket is missing, or the user has chosen a socket explicitly.
    let own = "/tmp/quorate-1000/quorate.sock";
    let origin = "default without $XDG_RUNTIME_DIR";
    assert_resolved(&client_paths(&[], &[own, system]).socket, own, origin);
    assert_resolved(&client_paths(&[], &[]).socket, own, origin);
    assert_resolved(
        &client_paths(&[("QUORATE_SOCKET", "/q")], &[system]).socket,
        "/q",
        "$QUORATE_SOCKET",
    );
}

/// A user's own node may have no socket just because its daemon is stopped. The client must not
/// then fall back to the system daemon, which may belong to a different cluster.
#[test]
fn a_user_with_a_node_never_connects_to_the_system_daemon() {
    let system = "/run/quorate/quorate.sock";
    let home = [("HOME", "/home/ann")];
    for own in ["/home/ann/.config/quorate/node.yaml", "/home/ann/.local/state/quorate"] {
        let exists = |path: &Path| [system, own].iter().any(|one| Path::new(one) == path);
        let paths = resolve(&home, 1000).for_client(exists);
        assert_eq!(paths, resolve(&home, 1000), "{own}");
    }
}
