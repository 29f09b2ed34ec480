//! Fuzz target for backup files. An accepted backup must be consistent, and must survive a round
//! trip.

use quorate_wire::backup::Backup;
use quorate_wire::record::RecordError;
use quorate_wire::state_metadata::StateMetadata;

use super::record::{parse_config, states, with_true_sums};
use super::{JSON_WORDS, Target, assert_speakable};

pub(super) const TARGET: Target = Target { name: "backup", check, seeds, words: &JSON_WORDS };

/// Checks `bytes` twice: unchanged, and with the checksum and the hashes that match the content.
fn check(bytes: &[u8]) -> bool {
    let is_accepted = check_file(bytes);
    check_file(&with_true_sums("quorate-backup", bytes)) || is_accepted
}

fn check_file(bytes: &[u8]) -> bool {
    let decode = |bytes: &[u8]| Backup::decode(bytes, &parse_config);
    let backup = match decode(bytes) {
        Ok(backup) => backup,
        Err(error) => {
            assert_speakable(&error.to_string());
            return false;
        }
    };

    assert!(Backup::is_in(bytes));
    assert!(backup.accepted.position.term <= backup.term);
    assert_eq!(decode(&backup.encode()).as_ref(), Ok(&backup));

    assert_eq!(decode(&[bytes, b"\n"].concat()), Err(RecordError::Corrupt));
    assert!(decode(&bytes[..bytes.len() - 1]).is_err());
    true
}

fn seeds() -> Vec<Vec<u8>> {
    let backups = states().into_iter().map(|state| {
        let mut backup = Backup::of(&state, &StateMetadata::default(), "2026-03-01T22:00Z".into());
        backup.undialable.insert(backup.node.clone());
        backup.uptime.insert("day-1.v1".into(), b"quorate1".to_vec());
        backup.encode()
    });
    backups.collect()
}
