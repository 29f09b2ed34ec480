//! Fuzz target for files of variables: the `env_file` of a step, /etc/quorate/environment, and the
//! literal lines in the settings of `quorate redis`. Every variable must be safe to export, and must
//! survive a round trip.

use std::os::unix::ffi::OsStrExt;

use quorate_redis::settings::literal_assignment;
use quorate_settings::env_file::{EnvFile, parse, parse_for_daemon};
use quorate_settings::split_words;

use super::{Target, assert_speakable};

pub(super) const TARGET: Target = Target {
    name: "env_file",
    check,
    seeds,
    words: &["=", "\"", "'", "\\", "\n", "\r", " #", ";", "${", "`", "\0", "export ", "QUORATE_"],
};

/// Returns whether `bytes` cause no warning in at least one dialect.
fn check(bytes: &[u8]) -> bool {
    // A line that is read without a shell must mean the same to a shell.
    for line in String::from_utf8_lossy(bytes).lines() {
        if let Some((name, value)) = literal_assignment(line) {
            assert!(!line.contains(['$', '`', ';', '&', '|', '<', '>', '(', '~']), "{line}");
            assert_eq!(split_words(line), [format!("{name}={value}")]);
        }
    }

    let of_step = check_dialect(bytes, parse);
    let of_daemon = check_dialect(bytes, parse_for_daemon);
    assert!(of_step.variables.iter().all(|(name, _)| !name.starts_with("QUORATE_")));
    of_step.warnings.is_empty() || of_daemon.warnings.is_empty()
}

fn check_dialect(bytes: &[u8], parse: fn(Vec<u8>) -> EnvFile) -> EnvFile {
    let file = parse(bytes.to_vec());

    let lines_max = 1 + bytes.iter().filter(|byte| b"\r\n".contains(byte)).count();
    for (line, why) in &file.warnings {
        assert!((1..=lines_max).contains(line), "line {line}: {why}");
        assert!(!why.contains("hunter2"), "{why}");
        assert_speakable(why);
    }
    assert!(!file.has_open_quote || !file.warnings.is_empty());

    let mut written = Vec::new();
    for (name, value) in &file.variables {
        // The init scripts pass the name to a shell without quotes.
        assert!(name.starts_with(|first: char| !first.is_ascii_digit()), "{name:?}");
        assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'), "{name:?}");
        assert!(!value.as_bytes().contains(&0));

        let parts: Vec<_> = value.as_bytes().split(|byte| *byte == b'\'').collect();
        written.extend(format!("{name}='").bytes());
        written.extend(parts.join(br#"'"'"'"#.as_slice()));
        written.extend(b"'\n");
    }

    let again = parse(written);
    assert_eq!(again.variables, file.variables);
    assert!(again.warnings.is_empty(), "{:?}", again.warnings);
    file
}

fn seeds() -> Vec<Vec<u8>> {
    let windows = "\u{feff}A=é\r\nB=\"x\\\r\ny\"";
    vec![
        windows.into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        "# A=1\n\n ; B=2\n NAME =  one \\\ntwo\t \nC=\"\\\"\\$\" 'x' y".into(),
        "A='x\ny'\nexport B=hunter2\nhunter2\nQUORATE_TERM=9\nD='hunter2\n".into(),
        "A=4 # hunter2\nPATH=\"$PATH:/b\"\nC=$(id); D=1 E=2".into(),
        "QUORATE_PEERS=a=10.0.0.1, b=10.0.0.2 c=10.0.0.3\n".into(),
        "servers='alpha ::1'\nconfig=/etc/redis/redis.conf\nREDISCLI_AUTH=\"hunter2\"".into(),
    ]
}
