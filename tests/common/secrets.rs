//! Secrets and a token, in the places where a user might put them by mistake.

/// Secrets in hexadecimal and in Base64, and the form of a join token.
pub const SECRETS: [&str; 5] = [
    "5f1c9a7be3d2480c96ab17f0d4e8c352",
    "5f1c9a7be3d2480c96ab17f0d4e8c3525f1c9a7be3d2480c96ab17f0d4e8c352",
    "Zk3/Qx9+Lm2Vb7Rt5Yw1Hg==",
    "Zk3pQx9uLm2Vb7Rt5Yw1HgZk3pQx9uLm2Vb7Rt5Yw1c=",
    "qj1_Tn4-Wc8_Jd6Ks0Pe2Tn4-Wc8_Jd6Ks0Pe2Tn4-Wc8_Jd6Ks0Pe2Tn4-Wc8_Jd6Ks0Pe2Tn4-Wc8_Jd6Ks0Pe2",
];

/// Returns `value` with each secret before and after it, with each separator, and with and without
/// the name of the secret's variable.
pub fn beside(value: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for secret in SECRETS {
        for label in ["", "QUORATE_SECRET="] {
            for separator in [' ', '\t', ',', ';'] {
                lines.push(format!("{value}{separator}{label}{secret}"));
                lines.push(format!("{label}{secret}{separator}{value}"));
            }
        }
    }
    lines
}

/// Returns whether `text` has eight consecutive characters of one of the secrets.
pub fn is_quoted_in(text: &str) -> bool {
    SECRETS.iter().any(|secret| (8..=secret.len()).any(|end| text.contains(&secret[end - 8..end])))
}
