//! Tests of Traefik, configured as in contrib/doc/load-balancers.md. Its backends are stub services
//! that keep running when a daemon dies. Traefik is packaged by conda-forge, but not by Debian.

use std::{env, fs, slice};

use super::balancers::{follow_a_failover, recipe, serve, served_by, start};
use super::founded;
use crate::support::cluster::{loopback_addresses, unused_address};
use crate::support::polling::eventually;
use crate::support::skipping::skip;

#[test]
fn traefik_routes_only_to_the_master_and_nowhere_if_there_is_no_master() {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut programs = env::split_paths(&path).map(|folder| folder.join("traefik"));
    let Some(traefik) = programs.find(|program| program.exists()) else {
        return skip("there is no traefik here: its recipe is not tried");
    };

    let mut cluster = founded(3);
    cluster.start();

    // Start the stub services, and replace the manual's example addresses by the real ones.
    let front = unused_address();
    let mut text = recipe("traefik") + "  routers: {all: {rule: PathPrefix(`/`), service: shop}}\n";
    for ((node, service), host) in cluster.nodes.iter().zip(loopback_addresses(3)).zip(1..) {
        serve(&node.name, &service);
        let port = node.http.rsplit_once(':').unwrap().1;
        text = text.replace(&format!("10.0.0.{host}:8080"), &service);
        text = text.replace("port: 9902", &format!("port: {port}"));
    }
    let routes = cluster.place().join("routes.yaml");
    fs::write(&routes, text).unwrap();

    let line = [
        traefik.to_str().unwrap(),
        "--global.checkNewVersion=false",
        &format!("--entryPoints.web.address={front}"),
        &format!("--providers.file.filename={}", routes.display()),
    ];
    let (_running, log) = start(&cluster, &line, "");
    follow_a_failover(&mut cluster, slice::from_ref(&front), &log);

    // Traefik rotates among the servers that it considers healthy. Require six requests in a row to
    // reach the same node, which shows that only that node counts as healthy.
    let always_served_by =
        |name: Option<&str>| (0..6).all(|_| served_by(&front).as_deref() == name).then_some(());
    let (master, _) = cluster.await_settled();
    eventually("only the master's service is used", || always_served_by(Some(&master)));

    // Crash a follower and the master, so that the last node has no quorum.
    cluster.crash(if master == "alpha" { "bravo" } else { "alpha" });
    cluster.crash(&master);
    eventually("no service is used", || always_served_by(None));
}
