//! Tests of TLS probes against `openssl s_server`: expiry dates of issuers, home-made certificates,
//! and features that quorate's TLS library lacks.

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

/// A shell script that creates all keys and certificates of these tests.
///
/// `issue NAME ISSUER DAYS EXTENSIONS [KEY]` creates the certificate `NAME`. Its subject is the
/// name of `KEY`, by default `shop.test`. With the issuer `-`, the certificate is self-signed.
///
/// | file | contents |
/// |---|---|
/// | `root`, `short-root` | the same root CA, valid for 100 and for 3 days |
/// | `inter`, `short-inter` | the same intermediate CA, valid for 100 and for 4 days |
/// | `both-roots`, `both-inters` | the short and the long version in one file |
/// | `impostor` | a CA with the name of `root`, but another key |
/// | `no-ca`, `unmarked`, `no-signer` | versions of `root` that may not issue certificates |
/// | `shallow` | a version of `root` that allows no intermediate CA |
/// | `leaf`, `direct` | server certificates, issued by `inter` and by `root` |
/// | `own`, `plain`, `bare` | self-signed: marked as a CA, marked as no CA, without extensions |
/// | `version-1`, `unnamed` | issued by `root`: without extensions, without alternative names |
/// | `client` | valid only for client authentication |
/// | `p521`, `by-p521` | a CA with a P-521 key, and a certificate that it issued |
/// | `ed448`, `by-ed448` | the same with an Ed448 key |
/// | `pss` | self-signed, with an RSA-PSS key |
/// | `weak`, `by-weak` | a CA with a 1024-bit RSA key, and a certificate that it issued |
/// | `rsa`, `short`, `k1` | self-signed: RSA of 2,048 and of 2,047 bits, and secp256k1 |
/// | `odd`, `huge` | with an unknown critical extension, with 4000 names |
/// | `deep`, `seven` | a server certificate, and the seven intermediate CAs above it |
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
openssl req -newkey ed448 -nodes -subj /CN=ed448 -keyout ed448.key -out ed448.csr
issue ed448 - 100 $CA ed448; issue by-ed448 ed448 50 $NAME
openssl req -newkey rsa-pss -nodes -subj /CN=pss -keyout pss.key -out pss.csr; issue pss - 100 $CA pss
openssl req -newkey rsa:1024 -nodes -subj /CN=weak -keyout weak.key -out weak.csr
issue weak - 100 "$CA
$NAME" weak; issue by-weak weak 50 $NAME; issue odd root 50 "$NAME
1.2.3.4=critical,ASN1:NULL"; issue huge root 50 "$NAME$(seq -f ,DNS:host%g.shop.test -s '' 4000)"
openssl req -newkey rsa:2047 -nodes -subj /CN=short -keyout short.key -out short.csr
issue short - 100 $NAME short; key k1 secp256k1; issue k1 - 100 $NAME k1
openssl req -newkey rsa:2048 -nodes -subj /CN=rsa -keyout rsa.key -out rsa.csr
issue rsa - 100 $NAME rsa
last=root; for n in 1 2 3 4 5 6 7; do key i$n; issue i$n $last 100 $CA i$n; last=i$n; done
issue deep i7 50 $NAME; cat i? >seven
key root; issue impostor - 100 $CA root
cat short-root root >both-roots; cat short-inter inter >both-inters
"#;

/// A temporary directory with the files that `SCRIPT` creates.
struct Lab {
    directory: TempDir,
}

/// A running `openssl s_server`, and the settings with which it is probed.
struct Server {
    _running: Running,
    context: ProbeContext,
    /// The keys of the check that name the target, such as `http: https://ADDRESS`.
    keys: String,
    /// The path of the directory with the certificates.
    home: String,
}

impl Lab {
    /// Creates the certificates. Returns `None` if openssl is not installed.
    fn new() -> Option<Self> {
        if !is_installed("/usr/bin/openssl") {
            return None;
        }
        let home = TempDir::new().unwrap();
        fs::write(home.path().join("script"), SCRIPT).unwrap();
        must(&[], &format!("sh {}/script", home.path().display()));
        Some(Self { directory: home })
    }

    /// Starts `openssl s_server` with the certificate `name` and the additional `options`.
    ///
    /// Every `@` in `options` is replaced by the directory of the certificates. To pass openssl a
    /// literal `:@`, write `:%`. For example, `ALL:%SECLEVEL=0` becomes `ALL:@SECLEVEL=0`.
    fn serve(&self, name: &str, options: &str) -> Server {
        let home = self.directory.path().display().to_string();
        let at = loopback_addresses(1).remove(0);
        let line = format!(
            "openssl s_server -www -accept {at} -cert @/{name} -key @/{name}.key {options}"
        );

        let log = File::create(self.directory.path().join("log")).unwrap();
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
    /// Probes the server with these additional keys, in which `@` is replaced by the directory of
    /// the certificates. The server name defaults to `shop.test`.
    fn probe(&self, keys: &str) -> Probed {
        let name = if keys.contains("sni") { "" } else { "sni: shop.test, " };
        probe_on(&self.context, &format!("{}, {name}{}", self.keys, keys.replace('@', &self.home)))
    }

    /// Probes the server, trusting only the certificates in the file `ca`.
    fn trusting(&self, ca: &str) -> Probed {
        self.probe(&format!("ca: {{file: @/{ca}}}, expires_in: 14d"))
    }

    /// Sets the probe's clock `days` days ahead of the real time.
    fn skip_days(&self, days: u64) {
        self.context.correct_clock(WallTime(0), WallTime(days * 86_400_000));
    }
}

#[test]
fn the_earliest_expiry_in_the_longest_lasting_chain_counts() {
    let Some(lab) = Lab::new() else { return };
    let days_left = |probed: &Probed| {
        let now = node("").now().0 as f64 / 1000.0;
        let expiry = probed.measured("probe_ssl_last_chain_expiry_timestamp_seconds");
        ((expiry - now) / 86_400.0).round()
    };

    // The intermediate CA and the root each come in a short-lived and a long-lived version. The
    // server sends both intermediates, and the probe trusts both roots. The probe must choose the
    // long-lived ones, so that the first certificate to expire is the server's own, in 50 days.
    let both = lab.serve("leaf", "-cert_chain @/both-inters");
    assert_eq!(days_left(&both.trusting("both-roots").up("200")), 50.0);
    let soon =
        both.trusting("short-root").warning("the root certificate \"root\" expires in 2 days");
    assert_eq!(days_left(&soon), 3.0);

    // The probes above have filled the cache of verified signatures. Despite that cache, a root
    // with the same name but another key (`impostor`) must be rejected, and so must an expired
    // root.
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
        let (_, fingerprint) = printed.trim().split_once('=').unwrap();
        server.probe(&format!("pin: '{fingerprint}'")).up("200");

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
fn a_server_that_rejects_the_client_certificate_after_the_handshake_is_down() {
    let Some(lab) = Lab::new() else { return };
    // `serve` starts a server that verifies client certificates. It also changes the check that
    // will probe this server from the kind `http` to `tls`.
    let serve = |options: &str| {
        let mut server =
            lab.serve("own", &format!("-CAfile @/root -verify_return_error {options}"));
        server.keys = server.keys.replace("http: https://", "insecure: true, tls: ");
        server
    };
    let identity =
        |name| format!("client_cert: {{file: @/{name}}}, client_key: {{file: @/{name}.key}}");

    for options in ["-Verify 1", "-Verify 1 -num_tickets 0"] {
        let mutual = serve(options);
        // The first probe has no client certificate. `every: 1h` is only a dummy, because `probe`
        // needs at least one YAML key.
        mutual.probe("every: 1h").down("requires a client certificate");
        mutual.probe(&identity("impostor")).down("refuses the client certificate");
        mutual.probe(&identity("version-1")).up("expires at");
    }

    // With `-verify` instead of `-Verify`, openssl requests a client certificate but does not
    // require one.
    serve("-verify 1").probe("every: 1h").up("expires at");
}

#[test]
fn a_certificate_in_ca_is_trusted_as_an_issuer_only_within_its_constraints() {
    let Some(lab) = Lab::new() else { return };
    // Each CA in this loop is a variant of the root certificate, with the same name and key.
    // `no-ca`, `unmarked` and `no-signer` may not issue certificates at all, so the probe fails.
    // `shallow` only forbids intermediate CAs, which these servers do not use.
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
fn a_feature_that_the_tls_library_lacks_is_reported_with_a_workaround() {
    let Some(lab) = Lab::new() else { return };
    lab.serve("by-p521", "").trusting("p521").up("200");
    lab.serve("by-ed448", "")
        .trusting("ed448")
        .error("quorate cannot verify, such as SHA-1, Ed448");
    let pss = lab.serve("pss", "");
    pss.trusting("pss").error("X448); use a plain `tcp` check, or a `command` with check_http");
    pss.probe("insecure: true").up("200");

    let cbc = lab.serve("own", "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA");
    cbc.probe("insecure: true").error("what quorate lacks");
    lab.serve("own", "-alpn h2").probe("insecure: true").error("does not speak HTTP/2");
}

#[test]
fn a_node_reports_the_certificate_expiry_that_another_node_has_probed() {
    let Some(lab) = Lab::new() else { return };
    let server = lab.serve("own", "");
    let expiry = server.probe("insecure: true").up("200").0.certificate_expiry.unwrap();
    assert_eq!(expiry.since(server.context.now()).as_secs() / 3600 / 24, 49);

    let cluster = Cluster::of(2);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    // Turn `http: URL` into the command-line form `http=URL`.
    let url = server.keys.replace(": ", "=");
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
fn unsupported_tls_is_a_probe_error_but_tls_that_no_client_could_use_is_down() {
    let Some(lab) = Lab::new() else { return };

    // These servers use TLS features that quorate does not support, although other clients do. The
    // servers are not down, so the probe must report an error and not an outage.
    //
    // Each case is (server certificate, openssl options, trusted CA, part of the expected error).
    for (name, options, ca, limit) in [
        ("own", "-tls1 -cipher ALL:%SECLEVEL=0", "own", "quorate lacks"),
        ("own", "-groups P-521", "own", "quorate lacks"),
        ("own", "-groups ffdhe8192", "own", "quorate lacks"),
        ("weak", "-tls1_2 -cipher kRSA:%SECLEVEL=0", "weak", "quorate lacks"),
        ("weak", "-cipher ALL:%SECLEVEL=0", "weak", "2,048"),
        ("by-weak", "", "weak", "2,048"),
        ("short", "", "short", "2,048"),
        ("p521", "", "p521", "quorate lacks"),
        ("k1", "-tls1_2 -groups secp256k1:P-256", "k1", "quorate lacks"),
        ("odd", "", "root", "critical extension"),
        ("huge", "", "root", "64 KiB"),
        ("deep", "-cert_chain @/seven", "root", "6 intermediates"),
    ] {
        let mut server = lab.serve(name, options);
        server.trusting(ca).error(limit);
        server.keys = server.keys.replace("http: https://", "tls: ");
        server.trusting(ca).error(limit);
    }

    // The settings of a machine may leave Ed448 out of the default signatures.
    lab.serve("ed448", "-tls1_2 -sigalgs ed448").probe("insecure: true").error("quorate lacks");
    let identity = "client_cert: {file: @/p521}, client_key: {file: @/p521.key}";
    let mutual = lab.serve("own", "-tls1_2 -Verify 1");
    mutual.probe(&format!("insecure: true, {identity}")).error("`client_key` must be");

    // These servers have no certificate, or require one from the client.
    for options in ["-nocert", "-nocert -tls1_2", "-tls1_2 -Verify 1"] {
        lab.serve("own", options).trusting("own").down("");
    }

    // A wrong name or an expiry is an outage even if quorate cannot verify the signature.
    let unverifiable = lab.serve("by-p521", "");
    unverifiable.probe("ca: {file: @/p521}, sni: a.test").down("a.test");
    unverifiable.skip_days(51);
    unverifiable.trusting("p521").down("expired");
}

#[test]
fn a_server_with_two_certificates_presents_the_one_with_the_common_key() {
    let Some(lab) = Lab::new() else { return };
    lab.serve("rsa", "-dcert @/p521 -dkey @/p521.key").trusting("rsa").up("200");
}
