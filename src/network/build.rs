//! Warns if AWS-LC is compiled without the settings in `.cargo/config.toml`. `cargo install --git`
//! does not read that file ("Configuration Discovery" in its manual).

const SETTINGS: [(&str, &str); 2] = [
    ("AWS_LC_SYS_NO_JITTER_ENTROPY", "1"),
    ("AWS_LC_SYS_CFLAGS", "-DMY_ASSEMBLER_IS_TOO_OLD_FOR_512AVX"),
];

fn main() {
    let mut missing = Vec::new();
    for (name, value) in SETTINGS {
        println!("cargo::rerun-if-env-changed={name}");
        if std::env::var_os(name).is_none() {
            missing.push(format!("{name}={value}"));
        }
    }

    if !missing.is_empty() {
        println!(
            "cargo::warning=this build of quorate will be larger, and slower to open its first \
             connection. Build it within its source tree, or with {} in the environment",
            missing.join(" ")
        );
    }
}
