//! The keys of a mail contact.

use quorate_probe::settings::secret::Login;
use quorate_settings::address::is_loopback;
use quorate_settings::error::ConfigError;
use quorate_settings::keys::{Mapping, Spelling, Type, choice, keys, mapping, text};
use quorate_settings::reader::Field;

use super::{ContactChannel, Provider};

pub(super) const PROVIDER: Provider =
    Provider::new("email", "Sends mail over SMTP.", mapping(&MAPPING, read)).label("Email");
const MAPPING: Mapping = Mapping::new("contacts.email", &[EmailKeys::KEYS, Login::KEYS]);
const TLS: Type<MailTls> = choice!["starttls" => MailTls::StartTls, "implicit" => MailTls::Implicit, "off" => MailTls::Off];

keys! {
    struct EmailKeys {
        /// The recipients.
        #[label = "Recipients"]
        #[help = "Their mail addresses."]
        to: Vec<String> = text("a mail address, or a list of them", recipients).spelled(Spelling::Mailbox)
            .list()
            .required("add `to: ops@example.net`"),
        /// The mail server.
        #[label = "SMTP server"]
        #[help = "Its host and port, such as `smtp.example.net:587`."]
        server: Server = text("an address", server).spelled(Spelling::Address).required("add `server: \"smtp.example.net:587\"`"),
        /// The sender.
        #[label = "Sender"]
        from: Option<String> = text("a mail address", address).spelled(Spelling::Mailbox)
            .without("the user if that is an address, else quorate at the first recipient's domain"),
        /// How the connection is encrypted.
        #[label = "Encryption"]
        tls: Option<MailTls> = TLS
            .parsed_by(|field| if field.is_off() { Ok(MailTls::Off) } else { TLS.parse(field) })
            .without("implicit on port 465, else starttls, which is optional on loopback"),
    }
}

/// The maximum number of recipients. Every SMTP server must accept this many (RFC 5321, 4.5.3.1.8).
const RECIPIENTS_MAX: usize = 100;
const ADDRESS_BYTES_MAX: usize = 254;

/// The settings of a mail contact.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Email {
    pub host: String,
    pub port: u16,
    /// How the connection is encrypted.
    pub tls: MailTls,
    /// The user name and password, if the server requires them.
    pub login: Option<Login>,
    /// The sender's address.
    pub from: String,
    /// The recipients' addresses; at least one.
    pub to: Vec<String>,
}

/// How the connection to a mail server is encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MailTls {
    /// TLS from the start of the connection (RFC 8314).
    Implicit,
    /// TLS through STARTTLS, which the server must offer (RFC 3207).
    StartTls,
    /// Uses STARTTLS if a login is configured and the server offers it, and no encryption
    /// otherwise. This is the default for a mail server on a loopback address, because such a
    /// server rarely has a certificate that matches that address.
    ForLogin,
    /// No encryption.
    Off,
}

/// The parsed `server` key.
struct Server {
    host: String,
    port: u16,
    /// The encryption to use if the contact does not set `tls`.
    default_tls: MailTls,
}

fn read(field: &Field<'_>) -> Result<ContactChannel, ConfigError> {
    let table = field.table(&MAPPING)?;
    let EmailKeys { to, server: Server { host, port, default_tls }, from, tls } =
        EmailKeys::read(&table)?;
    let login = Login::read(&table)?;

    // The default sender is the login's user if that is a mail address, and otherwise `quorate@`
    // with the domain of the first recipient.
    let from = from.unwrap_or_else(|| match &login {
        Some(login) if domain_of(&login.user).is_some() => login.user.clone(),
        Some(_) | None => format!("quorate@{}", domain_of(&to[0]).unwrap_or_default()),
    });

    Ok(ContactChannel::Email(Email {
        host,
        port,
        tls: tls.unwrap_or(default_tls),
        login,
        from,
        to,
    }))
}

fn server(field: &Field<'_>) -> Result<Server, ConfigError> {
    let hint = "write HOST:587 for STARTTLS, HOST:465 for TLS from the start, or HOST:25";
    let server = field.address().map_err(|problem| problem.hint(hint))?;

    let default_tls = match server.port {
        465 => MailTls::Implicit,
        _ if is_loopback(server.host) => MailTls::ForLogin,
        _ => MailTls::StartTls,
    };

    Ok(Server { host: server.host.trim_matches(['[', ']']).into(), port: server.port, default_tls })
}

fn recipients(list: &Field<'_>) -> Result<Vec<String>, ConfigError> {
    let items = list.one_or_more();
    if !(1..=RECIPIENTS_MAX).contains(&items.len()) {
        return Err(list.problem(format!("`to` must have 1 to {RECIPIENTS_MAX} addresses")));
    }
    items.iter().map(address).collect()
}

fn address(field: &Field<'_>) -> Result<String, ConfigError> {
    let text = field.text()?;
    domain_of(text).map(|_| text.to_owned()).ok_or_else(|| {
        field.problem(format!("`{}` is not a mail address", text.escape_debug())).hint(
            "write it like ops@example.net, in ASCII and without a name; several go in a list",
        )
    })
}

/// Returns the domain of the mail `address`. Returns `None` if `address` is not a mail address, or
/// would need quoting in SMTP or in a header.
pub(crate) fn domain_of(address: &str) -> Option<&str> {
    let is_atom = |part: &str| {
        let is_plain = |c: char| c.is_ascii_graphic() && !"()<>[]:;@\\,\"".contains(c);
        !part.is_empty() && part.chars().all(is_plain)
    };
    let (local, domain) = address.split_once('@')?;
    (is_atom(local) && is_atom(domain) && address.len() <= ADDRESS_BYTES_MAX).then_some(domain)
}
