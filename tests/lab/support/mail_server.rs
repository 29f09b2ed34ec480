//! A real mail server for tests: Exim on the loopback interface, with TLS and a login.
//!
//! It needs root. It runs in a PID namespace, so that all of its processes end with the test.

use std::fs::{self, File};
use std::net::TcpStream;

use tempfile::TempDir;

use crate::support::cluster::unused_address;
use crate::support::command::{Running, must, run};
use crate::support::polling::eventually;
use crate::support::skipping::skip;

pub(crate) const USER: &str = "quorate";
pub(crate) const PASSWORD: &str = "postage";

/// The script that configures and starts Exim. The configuration avoids all DNS lookups.
///
/// The arguments are a directory, the STARTTLS address, the implicit TLS address, the user and the
/// password.
const SCRIPT: &str = r#"set -e
cd "$1"; chmod 755 .; mkdir -m 777 mail spool
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail.test \
    -keyout key -out cert
cat > config <<END
primary_hostname = mail.test
spool_directory = $1/spool
log_file_path = $1/spool/%s
pid_file_path = $1/spool/pid
keep_environment =
helo_lookup_domains =
local_interfaces = ${2%:*}.${2#*:} : ${3%:*}.${3#*:}
tls_on_connect_ports = ${3#*:}
tls_certificate = $1/cert
tls_privatekey = $1/key
tls_verify_certificates =
acl_smtp_rcpt = accept authenticated = *
acl_smtp_data = accept verify = header_syntax
deliver_drop_privilege
begin routers
all:
  driver = accept
  transport = keep
begin transports
keep:
  driver = appendfile
  directory = $1/mail
  maildir_format
begin authenticators
PLAIN:
  driver = plaintext
  server_advertise_condition = \${if def:tls_in_cipher}
  server_condition = \${if eq{\$auth2 \$auth3}{$4 $5}}
END
chmod 644 key cert config
/usr/sbin/exim4 -C "$1/config" -bdf -v &
wait
"#;

pub(crate) struct MailServer {
    /// The address that offers STARTTLS.
    pub(crate) starttls: String,
    /// The address on which connections use TLS from the first byte.
    pub(crate) implicit: String,
    /// The SHA-256 fingerprint of the server's self-signed certificate.
    pub(crate) pin: String,
    _running: Running,
    home: TempDir,
}

impl MailServer {
    /// Starts the server and waits until it listens. Skips the test and returns `None` without root
    /// or Exim.
    pub(crate) fn start() -> Option<Self> {
        let unshare = ["unshare", "--pid", "--kill-child"].map(str::to_owned);
        if run(&unshare, ["test", "-x", "/usr/sbin/exim4"]).code != 0 {
            skip("the mail server needs root and Exim");
            return None;
        }

        let home = TempDir::new().unwrap();
        // Exim needs two ports, because the port decides whether a connection uses STARTTLS or
        // implicit TLS.
        let starttls = unused_address();
        let implicit = unused_address();
        let path = home.path().to_str().unwrap();
        let line = ["sh", "-c", SCRIPT, "sh", path, &starttls, &implicit, USER, PASSWORD];
        let _running =
            Running::start(&unshare, line, File::create(home.path().join("log")).unwrap());
        let mut server = Self { starttls, implicit, pin: String::new(), _running, home };

        for address in [&server.starttls, &server.implicit] {
            eventually("the mail server listens", || TcpStream::connect(address).ok());
        }

        let path = server.home.path().display();
        let hash = must(&[], &format!("openssl x509 -noout -fingerprint -sha256 -in {path}/cert"));
        // The output has the form `sha256 Fingerprint=AB:CD:…`.
        server.pin = hash.trim().split_once('=').unwrap().1.to_owned();
        Some(server)
    }

    /// Waits until a mail has been delivered, removes it from the mailbox, and returns its text.
    pub(crate) fn next_mail(&self) -> String {
        let first = || fs::read_dir(self.home.path().join("mail/new")).ok()?.next()?.ok();
        let path = eventually("a mail is delivered", first).path();
        let mail = fs::read_to_string(&path).unwrap();
        fs::remove_file(path).unwrap();
        mail
    }
}

impl Drop for MailServer {
    fn drop(&mut self) {
        eprintln!("{}", fs::read_to_string(self.home.path().join("log")).unwrap_or_default());
    }
}
