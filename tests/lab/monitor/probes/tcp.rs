//! Tests of TCP and TLS probes against a real mail server.

use super::probe;
use crate::lab::support::mail_server::MailServer;

#[test]
fn a_mail_server_is_probed_in_plain_text_with_starttls_and_with_tls() {
    let Some(mail) = MailServer::start() else { return };
    // `starttls` and `implicit` are the server's two addresses. The second uses TLS from the first
    // byte.
    let MailServer { starttls, implicit, pin, .. } = &mail;

    probe(&format!("tcp: {starttls}")).up("connected");
    probe(&format!("tcp: {starttls}, expect: ESMTP")).up("");
    probe(&format!("tcp: {starttls}, expect: {{absent: ESMTP}}")).down("contains");
    probe(&format!("tcp: {implicit}, tls: true, pin: '{pin}', expect: ESMTP")).up("");

    let secured = format!("{starttls}, starttls: smtp, pin: '{pin}'");
    probe(&format!("tcp: {secured}, send: \"EHLO a.test\\r\\n\", expect: AUTH")).up("");
    probe(&format!("tls: {secured}")).up("expires at");
    probe(&format!("tls: {secured}, expires_in: 60d")).warning("days, at");
    probe(&format!("tls: {starttls}, starttls: imap")).down("the server replied \"220");
}
