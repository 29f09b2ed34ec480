//! Tests of frames, the hello handshake and the state file.

use std::assert_matches;

use super::*;
use test_common::sample::identity;

/// A reader that alternates between `WouldBlock` and returning a single byte.
struct Trickle<'a> {
    remaining: &'a [u8],
    would_block: bool,
}

impl Read for Trickle<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.would_block = !self.would_block;
        if self.would_block && !self.remaining.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }

        let count = self.remaining.len().min(1);
        into[..count].copy_from_slice(&self.remaining[..count]);
        self.remaining = &self.remaining[count..];
        Ok(count)
    }
}

fn framed(class: Class, payload: &[u8]) -> Vec<u8> {
    [&header(class, payload).unwrap()[..], payload].concat()
}

#[test]
fn frames_are_reassembled_from_single_bytes() {
    let bytes = [framed(Class::Hello, b"hi"), framed(Class::Message, b"there")].concat();
    let mut source = Trickle { remaining: &bytes, would_block: false };

    let mut frames = Frames::default();
    let mut found = Vec::new();
    let end = loop {
        match frames.read(&mut source) {
            Ok(Some(frame)) => found.push(frame),
            Ok(None) => {}
            Err(end) => break end,
        }
    };

    assert_matches!(end, FrameError::Ended, "{end}");
    let hello = Frame { class: Class::Hello, payload: b"hi".to_vec() };
    assert_eq!(found, [hello, Frame { class: Class::Message, payload: b"there".to_vec() }]);
}

#[test]
fn a_stream_that_ends_inside_a_frame_is_cut_short() {
    let bytes = framed(Class::Message, b"there");
    for end in 1..bytes.len() {
        let outcome = Frames::default().read(&mut &bytes[..end]);
        assert_matches!(outcome, Err(FrameError::CutShort), "{end}: {outcome:?}");
    }
}

/// H14
#[test]
fn a_frame_length_out_of_range_is_rejected_before_memory_is_allocated() {
    // A frame starts with a letter for its class (hello, message or document) and a 4-byte length.
    for class in *b"HMD" {
        for length in [0, u32::MAX, (2 << 20), 1 << 31] {
            let [a, b, c, d] = u32::to_be_bytes(length);
            let outcome = Frames::default().read(&mut &[class, a, b, c, d][..]);
            assert_matches!(
                outcome,
                Err(FrameError::Empty | FrameError::TooLong { .. }),
                "{length}: {outcome:?}"
            );
        }
    }

    for class in [Class::Hello, Class::Message, Class::Document] {
        assert!(header(class, &vec![b'x'; class.limit()]).is_ok());
        assert!(header(class, &vec![b'x'; class.limit() + 1]).is_err());
        assert!(header(class, b"").is_err());
    }

    let unknown = Frames::default().read(&mut &b"GET / HTTP/1.1"[..]);
    assert_matches!(unknown, Err(FrameError::UnknownClass(b'G')));
}

/// Returns the hello of the sample node `alpha`.
fn hello() -> Hello {
    Hello::of(&identity(), u64::MAX, 7)
}

#[test]
fn a_hello_survives_a_round_trip() {
    assert_eq!(Hello::decode(&hello().encode()), Ok(hello()));
    assert!(hello().encode().len() < Class::Hello.limit());
    assert_eq!(hello().fits(&hello(), &id("alpha")), Ok(()));
}

/// H13
#[test]
fn a_hello_without_a_common_version_is_rejected_with_both_version_ranges() {
    for version in [0, 3, 9_999, u64::MAX] {
        let error = Hello::decode(format!(r#"{{"version":{version}}}"#).as_bytes()).unwrap_err();
        let spoken = u32::try_from(version).unwrap_or(u32::MAX);
        let theirs = Versions { oldest: spoken, newest: spoken };
        assert_eq!(error, HelloError::NoCommonVersion(theirs));
        assert!(error.to_string().contains("this release only versions 1 to 2"), "{error}");
    }

    let beyond = Hello::decode(br#"{"version":3,"newest":7,"cluster":[]}"#).unwrap_err();
    assert!(beyond.to_string().contains("protocol versions 3 to 7"), "{beyond}");
    assert_matches!(Hello::decode(b"{}"), Err(HelloError::Malformed(_)));
}

#[test]
fn the_newest_version_that_both_sides_support_is_chosen() {
    let first = Versions { oldest: 1, newest: 1 };
    let second = Versions { oldest: 1, newest: 2 };
    let third = Versions { oldest: 2, newest: 3 };
    assert_eq!(first.common(first), Some(1));
    assert_eq!(first.common(second), Some(1));
    assert_eq!(second.common(first), Some(1));
    assert_eq!(second.common(third), Some(2));
    assert_eq!(third.common(third), Some(3));
    assert_eq!(third.common(first), None);
    assert_eq!(first.common(third), None);
}

#[test]
fn a_hello_with_newer_versions_and_unknown_fields_is_accepted_as_newer() {
    let later = Hello { newest: Some(9), ..hello() };

    // Insert an unknown field before the closing brace.
    let mut bytes = later.encode();
    bytes.truncate(bytes.len() - 1);
    bytes.extend_from_slice(br#","mood":{"calm":[true]}}"#);

    let read = Hello::decode(&bytes).unwrap();
    assert_eq!(read, later);
    assert!(read.is_newer() && !hello().is_newer());
    assert_eq!(SPOKEN.common(read.versions()), Some(SPOKEN.newest));
}

/// R317
#[test]
fn a_peer_is_refused_only_if_its_release_is_too_old_or_unknown() {
    let fits = |release: Option<&str>| {
        let theirs = Hello { release: release.map(str::to_owned), newest: None, ..hello() };
        Hello::decode(&theirs.encode()).unwrap().fits(&hello(), &id("alpha"))
    };

    for release in ["2.0.0", "2.0.7", "2.10.0", "2.1.0-rc.1", "10.0.0"] {
        assert_eq!(fits(Some(release)), Ok(()), "{release}");
    }
    for release in [Some("1.3.0"), Some("1.10.0"), Some("0.12.0"), Some("2"), Some("new"), None] {
        let error = fits(release).unwrap_err();
        assert_eq!(error, HelloError::OldRelease(release.map(str::to_owned)));
        assert!(error.to_string().contains("upgrade all nodes to 2.0.0 first"), "{error}");
    }
}

/// R317
#[test]
fn news_of_a_forced_recovery_counts_although_the_peer_is_too_old() {
    let cluster = ClusterId([4; 16]);
    let theirs = Hello { release: Some("1.2.0".into()), cluster, generation: 2, ..hello() };
    let error = theirs.with_formers([hello().cluster]).fits(&hello(), &id("alpha"));
    assert_eq!(error, Err(HelloError::Recovered { theirs: cluster, generation: 2 }));
}

#[test]
fn an_unprintable_or_overlong_release_or_address_is_dropped_from_a_hello() {
    for word in ["", "a b", "a\u{1b}[2J", "\u{202e}ab", &"x".repeat(261)] {
        let release = Some(word.to_owned());
        let address = Some(word.to_owned());
        let read = Hello::decode(&Hello { release, address, ..hello() }.encode()).unwrap();
        assert_eq!((read.release, read.address), (None, None), "{word:?}");
    }
}

/// F77
#[test]
fn a_mismatch_of_cluster_generation_or_name_is_reported_with_both_values() {
    let other = Hello { cluster: ClusterId([4; 16]), ..hello() };
    let error = other.fits(&hello(), &id("alpha")).unwrap_err().to_string();
    assert!(error.contains(&"03".repeat(16)) && error.contains(&"04".repeat(16)), "{error}");

    let later = Hello { generation: 2, ..hello() };
    let error = later.fits(&hello(), &id("alpha")).unwrap_err();
    assert_eq!(error, HelloError::OtherGeneration { theirs: 2, ours: 1 });

    let error = hello().fits(&hello(), &id("bravo")).unwrap_err().to_string();
    assert!(error.contains("alpha") && error.contains("bravo"), "{error}");
}

fn durable() -> Durable {
    Durable {
        sequence: 9,
        term: Term(6),
        vote: Some(id("bravo")),
        promise_high_water: Duration::from_millis(4_000),
        ..Durable::founding(identity(), document("cluster: shop\n# é \"quoted\"\n"))
    }
}

fn read_state(bytes: &[u8]) -> Result<Durable, RecordError> {
    record::decode(bytes, &parse_config)
}

#[test]
fn a_state_file_survives_a_round_trip() {
    let unedited = durable();
    assert_eq!(read_state(&record::encode(&unedited)), Ok(unedited.clone()));

    // The accepted cluster.yaml differs from the committed one.
    let mut edited = Durable { vote: None, ..unedited };
    edited.accepted = document("cluster: shop, edited\n");
    edited.accepted.position.version += 1;
    assert_eq!(read_state(&record::encode(&edited)), Ok(edited));
}

#[test]
fn a_truncated_or_extended_state_file_is_rejected() {
    let bytes = record::encode(&durable());
    for end in 0..bytes.len() {
        let error = read_state(&bytes[..end]).unwrap_err();
        assert_matches!(error, RecordError::Truncated | RecordError::Corrupt, "{end}: {error}");
    }

    let longer = [&bytes[..], b"\n"].concat();
    assert_eq!(read_state(&longer), Err(RecordError::Corrupt));
}

/// F52
#[test]
fn a_state_with_any_bit_flipped_is_refused() {
    let bytes = record::encode(&durable());
    for at in 0..bytes.len() {
        for bit in 0..8 {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            assert!(read_state(&damaged).is_err(), "byte {at} bit {bit}");
        }
    }
}

/// F112
#[test]
fn a_newer_state_format_is_distinguished_from_a_foreign_file() {
    let bytes = record::encode(&durable());
    let later = String::from_utf8(bytes).unwrap().replacen("state 1 ", "state 2 ", 1);
    assert_eq!(read_state(later.as_bytes()), Err(RecordError::NewerVersion(2)));

    for text in ["cluster: shop\nversion: 1\n", "quorate-state x y\n", &"\0".repeat(4_096)] {
        assert_eq!(read_state(text.as_bytes()), Err(RecordError::NotAState), "{text:?}");
    }
}

#[test]
fn invalid_content_with_a_correct_checksum_is_reported_as_malformed() {
    let mut wrong = durable();
    // Make the state invalid: the node's own term is 6, so it cannot have accepted a cluster.yaml
    // from term 7.
    wrong.accepted.position.term = Term(7);
    let outcome = read_state(&record::encode(&wrong));
    assert_matches!(outcome, Err(RecordError::Malformed(_)));

    let nonsense = format!("quorate-state 1 {}\n{{}}\n", hash_of(b"{}\n"));
    assert_matches!(read_state(nonsense.as_bytes()), Err(RecordError::Malformed(_)));
}
