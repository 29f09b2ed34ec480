//! Chains and keys as openssl makes them: the dates of issuers, home-made certificates, and what
//! the TLS library cannot do.

use std::fs::{self, File};
use std::net::TcpStream;

use quorate_monitor::formats::ChecksReport;
use quorate_probe::kinds::ProbeContext;
use quorate_protocol::time::WallTime;
use tempfile::TempDir;

use super::{Probed, node, probe_on};
use crate::lab::support::host::is_installed;
use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::command::{Running, must};
use crate::support::polling::eventually;

/// `issue NAME ISSUER DAYS EXTENSIONS [KEY]` makes a certificate with the subject of its key.
const SCRIPT: &str = r#"set -e; cd "$(dirname "$0")"
key() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:${2:-P-256} -nodes -subj /CN=$1 \
    -keyout $1.key -out $1.csr; }
issue() { key=${5:-shop.test}; by="-CA $2 -CAkey $2.key"; [ $2 != - ] || by="-signkey $key.key"
    echo "$4" >extensions; [ $1 = $key ] || cp $key.key $1.key
    openssl x509 -req -in $key.csr $by -days $3 -out $1 ${4:+-extfile extensions}; }
CA=basicConstraints=critical,CA:TRUE NAME=subjectAltName=DNS:shop.test
key root; key inter; key shop.test; key p521 P-521
issue root - 100 $CA root; issue short-root - 3 $CA root; issue p521 - 100 $CA p521
issue inter root 100 $CA inter; issue short-inter root 4 $CA inter
issue leaf inter 50 $NAME; issue by-p521 p521 50 $NAME
issue own - 50 "$CA
$NAME"; issue bare - 50 ""; issue version-1 root 50 ""; issue unnamed root 50 $CA
issue client root 50 "$CA
extendedKeyUsage=clientAuth"
issue direct root 50 $NAME; issue plain - 50 "basicConstraints=CA:FALSE
$NAME"; issue no-ca - 100 basicConstraints=CA:FALSE root; issue unmarked - 100 $NAME root
issue shallow - 100 $CA,pathlen:0 root; issue no-signer - 100 "$CA
keyUsage=digitalSignature" root
openssl req -newkey rsa:1024 -nodes -subj /CN=weak -keyout weak.key -out weak.csr
issue weak - 100 "$CA
$NAME" weak; issue by-weak weak 50 $NAME; issue odd root 50 "$NAME
1.2.3.4=critical,ASN1:NULL"; issue huge root 50 "$NAME$(seq -f ,DNS:host%g.shop.test -s '' 4000)"
last=root; for n in 1 2 3 4 5 6 7; do key i$n; issue i$n $last 100 $CA i$n; last=i$n; done
issue deep i7 50 $NAME; cat i? >seven
key root; issue impostor - 100 $CA root
cat short-root root >both-roots; cat short-inter inter >both-inters
"#;

struct Lab(TempDir);

struct Server {
    _running: Running,
    context: ProbeContext,
    keys: String,
    home: String,
}

impl Lab {
    fn new() -> Option<Self> {
        is_installed("/usr/bin/openssl").then_some(())?;
        let home = TempDir::new().unwrap();
        fs::write(home.path().join("script"), SCRIPT).unwrap();
        must(&[], &format!("sh {}/script", home.path().display()));
        Some(Self(home))
    }

    /// `@` stands for the directory, and `:%` for the `:@` in a list of ciphers.
    fn serve(&self, name: &str, options: &str) -> Server {
        let (home, at) = (self.0.path().display().to_string(), loopback_addresses(1).remove(0));
        let line = format!(
            "openssl s_server -www -accept {at} -cert @/{name} -key @/{name}.key {options}"
        );
        let log = File::create(self.0.path().join("log")).unwrap();
        let _running = Running::start(
            &[],
            line.replace('@', &home).replace(":%", ":@").split_whitespace(),
            log,
        );
        eventually("openssl listens", || TcpStream::connect(&at).ok());
        let context = node(&format!("secrets: [{home}]"));
        Server { _running, context, keys: format!("http: https://{at}"), home }
    }
}

impl Server {
    fn probe(&self, keys: &str) -> Probed {
        let name = if keys.contains("sni") { "" } else { "sni: shop.test, " };
        probe_on(&self.context, &format!("{}, {name}{}", self.keys, keys.replace('@', &self.home)))
    }

    fn trusting(&self, ca: &str) -> Probed {
        self.probe(&format!("ca: {{file: @/{ca}}}, expires_in: 14d"))
    }

    fn skip_days(&self, days: u64) {
        self.context.correct_clock(WallTime(0), WallTime(days * 86_400_000));
    }
}

#[test]
fn every_date_of_the_longest_lasting_chain_counts() {
    let Some(lab) = Lab::new() else { return };
    let days_left = |it: &Probed| {
        let now = node("").now().0 as f64 / 1000.0;
        ((it.measured("probe_ssl_last_chain_expiry_timestamp_seconds") - now) / 86_400.0).round()
    };
    let both = lab.serve("leaf", "-cert_chain @/both-inters");
    assert_eq!(days_left(&both.trusting("both-roots").up("200")), 50.0);
    let soon =
        both.trusting("short-root").warning("the root certificate \"root\" expires in 2 days");
    assert_eq!(days_left(&soon), 3.0);
    // Signatures that the node knows by now prove neither dates nor another key.
    both.trusting("impostor").down("wrong signature");
    both.skip_days(4);
    both.trusting("short-root").down("the root certificate \"root\" expired at");
    both.trusting("both-roots").up("200");
    let short = lab.serve("leaf", "-cert_chain @/short-inter");
    short.trusting("root").warning("the intermediate certificate \"inter\" expires in 3 days");
    short.skip_days(5);
    short.trusting("root").down("the intermediate certificate \"inter\" expired at");
}

#[test]
fn a_home_made_certificate_is_trusted_by_ca_with_its_name_and_dates() {
    let Some(lab) = Lab::new() else { return };
    for (name, ca) in [("own", "own"), ("bare", "bare"), ("version-1", "root"), ("unnamed", "root")]
    {
        let server = lab.serve(name, if name == "bare" { "-tls1_2" } else { "" });
        server.trusting(ca).up("200");
        server.trusting("impostor").down("`pin` trusts it");
        server.probe(&format!("ca: {{file: @/{ca}}}, sni: a.test")).down("for the name a.test");
        let printed = must(
            &[],
            &format!("openssl x509 -noout -fingerprint -sha256 -in {}/{name}", server.home),
        );
        server.probe(&format!("pin: '{}'", printed.trim().split_once('=').unwrap().1)).up("200");
        server.skip_days(51);
        server.trusting(ca).down("the certificate expired at");
    }
    lab.serve("client", "").trusting("root").down("not issued for servers");
    let mutual = lab.serve("own", "-Verify 1 -CAfile @/root -verify_return_error");
    mutual.trusting("own").down("requires a client certificate");
    let identity = "client_cert: {file: @/version-1}, client_key: {file: @/version-1.key}";
    mutual.probe(&format!("insecure: true, {identity}")).up("200");
}

#[test]
fn a_server_that_refuses_the_client_after_its_handshake_is_down() {
    let Some(lab) = Lab::new() else { return };
    let serve = |options: &str| {
        let mut server =
            lab.serve("own", &format!("-CAfile @/root -verify_return_error {options}"));
        server.keys = server.keys.replace("http: https://", "insecure: true, tls: ");
        server
    };
    let of = |name| format!("client_cert: {{file: @/{name}}}, client_key: {{file: @/{name}.key}}");
    for options in ["-Verify 1", "-Verify 1 -num_tickets 0"] {
        let mutual = serve(options);
        mutual.probe("every: 1h").down("requires a client certificate");
        mutual.probe(&of("impostor")).down("refuses the client certificate");
        mutual.probe(&of("version-1")).up("expires at");
    }
    serve("-verify 1").probe("every: 1h").up("expires at");
}

#[test]
fn a_certificate_in_ca_vouches_for_others_only_as_far_as_it_is_an_authority() {
    let Some(lab) = Lab::new() else { return };
    // All of these have the name and the key of the root.
    for name in ["direct", "version-1"] {
        let server = lab.serve(name, "");
        for ca in ["no-ca", "unmarked", "no-signer"] {
            server.trusting(ca).down("in `ca` is no authority");
        }
        server.trusting("shallow").up("200");
    }
    lab.serve("leaf", "-cert_chain @/inter")
        .trusting("shallow")
        .down("longer than its root allows");
    lab.serve("plain", "").trusting("plain").up("200");
}

#[test]
fn what_the_tls_library_lacks_is_named_with_the_way_out() {
    let Some(lab) = Lab::new() else { return };
    lab.serve("by-p521", "").trusting("p521").error("quorate cannot verify, such as SHA-1, P-521");
    let p521 = lab.serve("p521", "");
    p521.trusting("p521").error("P-521); use a plain `tcp` check, or a `command` with check_http");
    p521.probe("insecure: true").up("200");
    let cbc = lab.serve("own", "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA");
    cbc.probe("insecure: true").error("what quorate lacks");
    lab.serve("own", "-alpn h2").probe("insecure: true").error("does not speak HTTP/2");
}

#[test]
fn a_node_reports_the_expiry_that_another_has_seen_over_https() {
    let Some(lab) = Lab::new() else { return };
    let server = lab.serve("own", "");
    let expiry = server.probe("insecure: true").up("200").0.certificate_expiry.unwrap();
    assert_eq!(expiry.since(server.context.now()).as_secs() / 3600 / 24, 49);
    let mut cluster = Cluster::timed(2, "{heartbeat: 500ms, dead_after: 4s, stop: 500ms}");
    cluster.start();
    cluster.settles();
    let (alpha, url) = (&cluster.nodes[0], server.keys.replace(": ", "="));
    alpha.ask(&["check", "add", "shop", &url, "insecure=true", "on=bravo", "every=1s"]).printed();
    let shown = eventually("alpha has bravo's result", || {
        let report: ChecksReport =
            serde_json::from_str(&alpha.ask(&["checks", "--json"]).stdout).ok()?;
        report.checks.first()?.certificate_expires.clone()
    });
    assert_eq!(shown, quorate_system::clock::wall_text_of_seconds(expiry.0));
}

/// M6
#[test]
fn tls_that_another_client_could_use_is_an_error_and_tls_that_none_could_is_down() {
    let Some(lab) = Lab::new() else { return };
    for (name, options, ca, limit) in [
        ("own", "-tls1 -cipher ALL:%SECLEVEL=0", "own", "quorate lacks"),
        ("own", "-groups P-521", "own", "quorate lacks"),
        ("weak", "-tls1_2 -cipher kRSA:%SECLEVEL=0", "weak", "quorate lacks"),
        ("weak", "-cipher ALL:%SECLEVEL=0", "weak", "2,048"),
        ("by-weak", "", "weak", "2,048"),
        ("odd", "", "root", "critical extension"),
        ("huge", "", "root", "64 KiB"),
        ("deep", "-cert_chain @/seven", "root", "6 intermediates"),
    ] {
        let mut server = lab.serve(name, options);
        server.trusting(ca).error(limit);
        server.keys = server.keys.replace("http: https://", "tls: ");
        server.trusting(ca).error(limit);
    }
    for options in ["-nocert", "-nocert -tls1_2", "-tls1_2 -Verify 1"] {
        lab.serve("own", options).trusting("own").down("");
    }
    let unverifiable = lab.serve("by-p521", "");
    unverifiable.probe("ca: {file: @/p521}, sni: a.test").down("a.test");
    unverifiable.skip_days(51);
    unverifiable.trusting("p521").down("expired");
}
