//! A test fixture that runs nginx on loopback addresses, with a private CA and several
//! certificates.
//!
//! Checks and the nginx configuration can use these placeholders:
//!
//! | placeholder | replaced by |
//! |---|---|
//! | `@plain` | the address of the plain HTTP server |
//! | `@tls` | the address of the HTTPS servers whose certificates the private CA has issued |
//! | `@old` | the address of a TLS 1.2 server with a self-signed certificate |
//! | `@ca` | the key `ca` of a check, set to trust the private CA |
//! | `@home` | the directory with the configuration and the certificates |

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;

use super::{Probed, node, probe_on, request, server};
use crate::lab::support::host::is_installed;
use crate::support::cluster::loopback_addresses;
use crate::support::command::{Running, must};
use crate::support::polling::eventually;

/// The configuration of nginx. The module comment lists its `@` placeholders.
const CONFIG: &str = r#"daemon off; master_process off; pid pid; events {}
http {
  access_log off; root .;
  client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t;
  scgi_temp_path t; ssl_certificate_key key; ssl_protocols TLSv1.2 TLSv1.3;
  server {
    listen @plain; listen @tls ssl; ssl_certificate good;
    location = /health { default_type application/json; return 200 '{"db": {"ok": true, "n": 1.0},
      "list": ["grün"]}'; }
    location = /chunked { ssi on; ssi_types *; return 200 'in chunks'; }
    location = /broken { return 503 'no database'; }
    location = /a/moved { absolute_redirect off; return 302 ../echo; }
    location = /kept { return 307 /echo; }
    location = /away { return 307 https://@tls/echo; }
    location = /to { return 302 $args; }
    location = /login { return 200 '[$http_proxy_authorization] $ssl_alpn_protocol'; }
    location = /loop { return 301 /loop; }
    location = /echo {
     return 200 '$request_method $host [$http_authorization] [$http_x_key] [$content_length] $args';
    }
    location = /private { auth_basic shop; auth_basic_user_file users; try_files /ca =404; }
  }
  server { listen @tls ssl; server_name expired.test; ssl_certificate expired; }
  server { listen @tls ssl; server_name mutual.test; ssl_certificate good;
    ssl_client_certificate ca; ssl_verify_client on; return 204; }
  server { listen @old ssl; ssl_protocols TLSv1.2; ssl_certificate own; ssl_certificate_key rsa; }
}
"#;

/// A running nginx. It is killed when the value is dropped.
pub(super) struct Nginx {
    _running: Running,
    /// The directory with the configuration and the certificates.
    pub(super) home: TempDir,
    /// The placeholders and their values, in the order in which they are replaced.
    placeholders: Vec<(&'static str, String)>,
}

impl Nginx {
    /// Starts nginx and waits until it listens. Returns `None` if nginx or openssl is missing.
    pub(super) fn start() -> Option<Self> {
        if !is_installed("/usr/sbin/nginx") || !is_installed("/usr/bin/openssl") {
            return None;
        }

        let home = TempDir::new().unwrap();
        let addresses = loopback_addresses(3);
        let path = home.path().to_str().unwrap().to_owned();
        // The certificates must be valid for the IP address of `@tls`.
        let tls_ip = addresses[1].split(':').next().unwrap();
        certify(&path, tls_ip);

        let mut placeholders: Vec<_> =
            ["@plain", "@tls", "@old"].into_iter().zip(addresses).collect();
        // Placeholders are replaced in order. The value of `@ca` contains `@home`, so `@ca` must
        // come first.
        placeholders.extend([("@ca", "ca: {file: @home/ca}".into()), ("@home", path.clone())]);
        fs::write(home.path().join("config"), filled(CONFIG, &placeholders)).unwrap();
        fs::write(home.path().join("users"), "ada:{PLAIN}s3same\n").unwrap();

        let line = ["/usr/sbin/nginx", "-p", &path, "-c", "config", "-e", "stderr"];
        let _running = Running::start(&[], line, File::create(home.path().join("log")).unwrap());
        // The first three placeholders are the addresses on which nginx listens.
        for (_, address) in &placeholders[..3] {
            eventually("nginx listens", || TcpStream::connect(address).ok());
        }

        Some(Self { _running, home, placeholders })
    }

    /// Replaces the placeholders in `text`.
    pub(super) fn fill(&self, text: &str) -> String {
        filled(text, &self.placeholders)
    }

    /// Starts an HTTP proxy that serves one `CONNECT` request with a tunnel to `@tls`, and returns
    /// the proxy's address. The request must contain `expected`.
    pub(super) fn tunnel(&self, expected: &'static str) -> SocketAddr {
        let target = self.fill("@tls");
        server(move |mut client| {
            let head = request(&client);
            assert!(head.starts_with("CONNECT ") && head.contains(expected), "{head}");
            client.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n")?;

            // Relay the data in both directions. A second thread copies from the client to nginx.
            let mut upstream = TcpStream::connect(target)?;
            let mut from = client.try_clone()?;
            let mut to = upstream.try_clone()?;
            thread::Builder::new().spawn(move || io::copy(&mut from, &mut to))?;
            io::copy(&mut upstream, &mut client).map(drop)
        })
    }

    /// Probes the check with these keys, after replacing the placeholders in them.
    pub(super) fn probe(&self, keys: &str) -> Probed {
        probe_on(&node(&self.fill("secrets: [@home]")), &self.fill(keys))
    }
}

/// Returns `text` with each of `placeholders` replaced by its value.
fn filled(text: &str, placeholders: &[(&str, String)]) -> String {
    placeholders
        .iter()
        .fold(text.to_owned(), |text, (placeholder, value)| text.replace(placeholder, value))
}

/// Writes the keys and certificates to the directory `home`.
///
/// The CA `ca` issues `good` and `expired`, which share the private key `key` and are valid for
/// `ip` and a few names. `own` is self-signed with the key `rsa`, and is valid for ten days.
fn certify(home: &str, ip: &str) {
    let write = |name: &str, label: &str, der: &[u8]| {
        let pem = pem_rfc7468::encode_string(label, pem_rfc7468::LineEnding::LF, der).unwrap();
        fs::write(format!("{home}/{name}"), pem).unwrap();
    };

    let ca_key = KeyPair::generate().unwrap();
    let key = KeyPair::generate().unwrap();
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.distinguished_name.push(DnType::CommonName, "the CA");
    write("ca", "CERTIFICATE", ca.self_signed(&ca_key).unwrap().der());
    write("key", "PRIVATE KEY", key.serialized_der());

    let issuer = Issuer::new(ca, ca_key);
    for (name, year) in [("good", 2081), ("expired", 2020)] {
        let names = [ip, "shop.test", "expired.test", "mutual.test"].map(str::to_owned);
        let mut params = CertificateParams::new(names).unwrap();
        params.not_after = date_time_ymd(year, 2, 3);
        write(name, "CERTIFICATE", params.signed_by(&key, &issuer).unwrap().der());
    }

    let self_sign = "openssl req -x509 -newkey rsa:2048 -nodes -days 10 -subj /CN=own.test";
    must(&[], &format!("{self_sign} -keyout {home}/rsa -out {home}/own"));
}
