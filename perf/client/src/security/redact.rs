//! Recognizes secrets by their form or by their setting's name. Benchmark reports and the debug bundle are made to be
//! shared, so both hide anything that may be one.

use std::sync::LazyLock;

use regex::{Captures, Regex};

/// The text that replaces a secret.
pub const HIDDEN: &str = "[hidden]";

/// A setting may hold a secret if its name contains one of these words. `opts` covers JVM options.
const SECRET_WORDS: [&str; 10] =
    ["pass", "pwd", "secret", "token", "jaas", "key", "credential", "user.info", "opts", "hmac"];

/// A setting whose name has one of these suffixes holds no secret itself, but only describes one, such as its
/// location.
const PUBLIC_ENDINGS: [&str; 5] = [".location", ".filename", ".type", ".algorithm", ".ms"];

/// Secrets that are recognizable in any text. Each pattern captures its secret in the group `secret`.
static PATTERNS: LazyLock<[Regex; 12]> = LazyLock::new(|| {
    [
        r"(?s)(?<secret>-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|\z))",
        // An `@` after a `?` may end a password or belong to a query, so the rest of the URL is hidden too.
        r"://(?<secret>[^/\s@]*:[^\s@]*\?[^\s@]*@\S*)",
        // A URL's user name can be a token. That of an SSH destination cannot, and is needed to repeat a command.
        // A password may contain `/`, so a port and a path that precede an `@` are taken for one.
        r"ssh://([^/\s,:@]+@)?[^/\s,@]+([,\s]|\z)|://(?<secret>[^/\s]*:[^/\s]*/[^\s?]*|[^/\s]+)@",
        r#"://[^\s"?]*\?(?<secret>[^\s"]+)"#,
        r"(?-u:\b)(Bearer|Basic) (?<secret>\S+)",
        r"(?i-u:authorization: *[a-z]+ |(api-key|-token): *)(?<secret>\S+)",
        r"(?<secret>eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_.-]+)",
        r"LoginModule\s+(?i-u:required|requisite|sufficient|optional)(?<secret>.*)",
        // These hide the rest of the line, because the end of the secret depends on quoting, which varies.
        r#"(?i-u:pass(words?|phrase)?|secret([._]access)?([._]key)?|token)(\\?"\s*:| ?=)(?<secret>.*)"#,
        r"--([a-z]+-)*(pass(word|phrase)?|secret|token) (?<secret>.*)",
        r"\s(-u ?|--user[ =])[^\s:]+:(?<secret>.*)",
        r"sshpass -p ?(?<secret>.*)",
    ]
    .map(|pattern| Regex::new(pattern).expect("the pattern is valid"))
});

/// Returns whether a setting or environment variable with this name may hold a secret.
#[must_use]
pub fn may_be_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', ".");
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !PUBLIC_ENDINGS.iter().any(|end| name.ends_with(end))
}

/// Hides private keys, tokens, the credentials and queries of URLs, and passwords in assignments, flags and HTTP headers.
#[must_use]
pub fn text(text: &str) -> String {
    PATTERNS
        .iter()
        .fold(text.to_owned(), |text, pattern| pattern.replace_all(&text, without_secret).into_owned())
}

fn without_secret(found: &Captures<'_>) -> String {
    let whole = found.get(0).expect("group 0 is the match");
    let mut text = whole.as_str().to_owned();

    if let Some(secret) = found.name("secret") {
        text.replace_range(secret.start() - whole.start()..secret.end() - whole.start(), HIDDEN);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hides_recognizable_secrets_and_keeps_the_other_lines() {
        for line in [
            "-----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----",
            "https://bob:a@hunter2@idp/keys",
            "https://bob:hunter2,b@idp/keys",
            "https://bob:hunter2/hunter2@idp/keys",
            "https://bob:a@hunter2//hunter2@idp",
            "https://bob:hunter2/a?hunter2@idp",
            "https://bob:hunter2?a/hunter2@idp",
            "https://bob:a/b@idp/keys?mail=a@b&sig=hunter2",
            "https://idp:8443/keys?mail=a@b&sig=hunter2",
            "ssh://bob:hunter2/a@host",
            "ssh://bob:hunter2@host",
            "bearer eyJhbGci.hunter2.c2ln",
            r#"PlainLoginModule required user_bob="hunter2";"#,
            r#"{"Password": "a b hunter2"}"#,
            "-Dssl.key.password=hunter2",
            "AWS_SECRET_ACCESS_KEY=hunter2",
            "--set tiering.secret_access_key=hunter2",
            "restart --api-token 'a hunter2'",
            "curl -u bob:hunter2 idp",
            "curl -H 'X-Api-Key: hunter2' idp",
            "curl -H X-Vault-Token:hunter2 idp",
            "curl -H 'authorization: token hunter2' idp",
            "sshpass -p 'a hunter2' ssh host",
        ] {
            let redacted = text(&format!("before\n{line}\nafter"));
            assert!(!redacted.contains("hunter2"), "{redacted}");
            assert!(redacted.starts_with("before\n") && redacted.ends_with("\nafter"), "{redacted}");
        }
    }

    #[test]
    fn keeps_the_host_and_path_of_a_url() {
        assert_eq!(text("s3://id:a/b+c@bucket/prefix"), "s3://[hidden]@bucket/prefix");

        for url in ["https://idp:8443/keys a@b", "https://idp/users/a@b", "A://a:9092,B://b:9093"] {
            assert_eq!(text(url), url);
        }
    }
}
