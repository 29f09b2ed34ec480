//! Fuzz target for the `Hello` message that opens a session between peers. It must be decoded
//! completely, or rejected with a short one-line error.

use quorate_wire::frame::Class;
use quorate_wire::hello::{Hello, HelloError};

use super::Target;
use super::sample::identity;

pub(super) const TARGET: Target = Target {
    name: "hello",
    check,
    seeds,
    words: &[
        "version",
        "newest",
        "release",
        "address",
        "cluster",
        "generation",
        "node",
        "storage",
        "instance",
        "sequence",
        "1",
        "2",
        "{",
        "}",
        "\"",
        ":",
        ",",
        "null",
        "-1",
        "18446744073709551616",
        "\\u0061",
        "alpha",
    ],
};

/// Decodes `bytes` as a hello, and returns whether that succeeded.
fn check(bytes: &[u8]) -> bool {
    let hello = match Hello::decode(bytes) {
        Ok(hello) => hello,
        Err(error) => {
            super::assert_speakable(&error.to_string());
            return false;
        }
    };

    let again = hello.encode();
    assert!(again.len() <= Class::Hello.limit(), "{} bytes", again.len());
    assert_eq!(Hello::decode(&again).as_ref(), Ok(&hello));
    // `fits` checks a peer's hello against the receiver's own hello, and against the name under
    // which the peer has authenticated. Only its release can keep a hello from fitting itself.
    if let Err(error) = hello.fits(&hello, &hello.node) {
        assert_eq!(error, HelloError::OldRelease(hello.release.clone()));
        super::assert_speakable(&error.to_string());
    }

    // With our release, a hello is compatible with ours exactly if cluster, generation and node
    // name match.
    let ours = ours();
    let hello = Hello { release: ours.release.clone(), ..hello };
    let fits = hello.fits(&ours, &ours.node);
    if let Err(error) = &fits {
        super::assert_speakable(&error.to_string());
    }
    let is_ours = hello.cluster == ours.cluster && hello.generation == ours.generation;
    assert_eq!(fits.is_ok(), is_ours && hello.node == ours.node);
    assert!(!matches!(fits, Err(HelloError::Malformed(_) | HelloError::NoCommonVersion(_))));
    true
}

/// Returns the hello that the local node would send. The two numbers are arbitrary.
fn ours() -> Hello {
    Hello::of(&identity(), 9, 7)
}

fn seeds() -> Vec<Vec<u8>> {
    let other_generation = Hello { instance: u64::MAX, sequence: 0, generation: 2, ..ours() };
    let newer_version = br#"{"version":3,"cluster":[],"more":{"a":[1,2]}}"#;
    let newest = Some(7);
    let address = Some("alpha.example:9901".to_owned());
    let with_optional_fields = Hello { newest, address, ..ours() };
    let short = b"{\"version\":1}".to_vec();

    vec![
        ours().encode(),
        other_generation.encode(),
        with_optional_fields.encode(),
        newer_version.to_vec(),
        short,
    ]
}
