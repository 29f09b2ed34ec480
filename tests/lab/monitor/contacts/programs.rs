//! Compares the signature of a webhook request with the signature that Python computes.

use super::{Sender, down};
use crate::lab::support::host::python;
use crate::support::command::run;
use crate::support::stub_server::StubServer;

#[test]
fn another_implementation_computes_the_same_signature() {
    let Some(python) = python() else { return };
    let mock = StubServer::accepting();

    // A secret with the prefix `whsec_` is decoded as Base64, with or without padding. Any other
    // secret is the key itself.
    for (secret, key) in [("whsec_YWI=", "ab"), ("whsec_YWI", "ab"), ("YWJj", "YWJj")] {
        let keys = mock.at(&format!("webhook: {{url: \"URL\", secret: {secret}}}"));
        Sender::to(&keys).assert_delivers(&[down(1)]);

        let request = mock.only();
        let signed =
            [request.header("webhook-id"), request.header("webhook-timestamp"), &request.body]
                .join(".");

        let script = "import base64, hmac, sys\n\
            mac = hmac.digest(sys.argv[2].encode(), sys.argv[1].encode(), 'sha256')\n\
            print('v1,' + base64.b64encode(mac).decode())";
        let expected = run(python, ["-c", script, &signed, key]).printed();
        assert_eq!(request.header("webhook-signature"), expected.trim());
    }
}
