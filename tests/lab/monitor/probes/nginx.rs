//! nginx on loopback, with a private CA and a certificate for each case.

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

pub(super) struct Nginx {
    _running: Running,
    pub(super) home: TempDir,
    /// What stands for the addresses and the directory in a check.
    words: Vec<(&'static str, String)>,
}

impl Nginx {
    pub(super) fn start() -> Option<Self> {
        (is_installed("/usr/sbin/nginx") && is_installed("/usr/bin/openssl")).then_some(())?;
        let (home, addresses) = (TempDir::new().unwrap(), loopback_addresses(3));
        let path = home.path().to_str().unwrap().to_owned();
        certify(&path, addresses[1].split(':').next().unwrap());
        let mut words: Vec<_> = ["@plain", "@tls", "@old"].into_iter().zip(addresses).collect();
        words.extend([("@ca", "ca: {file: @home/ca}".into()), ("@home", path.clone())]);
        fs::write(home.path().join("config"), filled(CONFIG, &words)).unwrap();
        fs::write(home.path().join("users"), "ada:{PLAIN}s3same\n").unwrap();
        let line = ["/usr/sbin/nginx", "-p", &path, "-c", "config", "-e", "stderr"];
        let _running = Running::start(&[], line, File::create(home.path().join("log")).unwrap());
        for (_, address) in &words[..3] {
            eventually("nginx listens", || TcpStream::connect(address).ok());
        }
        Some(Self { _running, home, words })
    }

    pub(super) fn fill(&self, text: &str) -> String {
        filled(text, &self.words)
    }

    /// A proxy for one tunnel to `@tls`. The head of the request must contain `expected`.
    pub(super) fn tunnel(&self, expected: &'static str) -> SocketAddr {
        let target = self.fill("@tls");
        server(move |mut near| {
            let head = request(&near);
            assert!(head.starts_with("CONNECT ") && head.contains(expected), "{head}");
            near.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n")?;
            let mut far = TcpStream::connect(target)?;
            let (mut from, mut to) = (near.try_clone()?, far.try_clone()?);
            thread::Builder::new().spawn(move || io::copy(&mut from, &mut to))?;
            io::copy(&mut far, &mut near).map(drop)
        })
    }

    pub(super) fn probe(&self, keys: &str) -> Probed {
        probe_on(&node(&self.fill("secrets: [@home]")), &self.fill(keys))
    }
}

fn filled(text: &str, words: &[(&str, String)]) -> String {
    words.iter().fold(text.to_owned(), |text, (word, value)| text.replace(word, value))
}

fn certify(home: &str, ip: &str) {
    let write = |name: &str, label: &str, der: &[u8]| {
        let pem = pem_rfc7468::encode_string(label, pem_rfc7468::LineEnding::LF, der).unwrap();
        fs::write(format!("{home}/{name}"), pem).unwrap();
    };
    let [ca_key, key] = [(); 2].map(|()| KeyPair::generate().unwrap());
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
    let usual = "openssl req -x509 -newkey rsa:2048 -nodes -days 10 -subj /CN=own.test";
    must(&[], &format!("{usual} -keyout {home}/rsa -out {home}/own"));
}
