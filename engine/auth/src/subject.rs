//! Maps a certificate's subject name to a principal.
//!
//! Names are formatted like Java's `X500Principal` (RFC 2253), because existing ACLs, `super.users` and
//! `ssl.principal.mapping.rules` rely on that format.

use std::fmt::Write;

use rustls::pki_types::CertificateDer;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::{Any, Decode, Encode, Tag, Tagged};

use crate::java_regex::JavaRegex;
use crate::keys::KeyError;

/// The attribute keywords of RFC 2253. Other attributes are written as numeric OIDs.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the subject's distinguished name, most specific part first: `CN=alice,OU=sales,O=example`.
///
/// # Errors
/// If the certificate is malformed.
pub fn distinguished_name(certificate: &CertificateDer<'_>) -> Result<String, KeyError> {
    let malformed = |error: x509_cert::der::Error| KeyError::Malformed(error.to_string());
    let certificate = x509_cert::Certificate::from_der(certificate).map_err(malformed)?;
    let parts: Vec<_> = certificate.tbs_certificate().subject().iter_rdn().collect();
    let mut out = String::new();
    for (index, part) in parts.iter().rev().enumerate() {
        if index > 0 {
            out.push(',');
        }
        for (index, attribute) in part.iter().enumerate() {
            if index > 0 {
                out.push('+');
            }
            write_attribute(&mut out, attribute.oid, &attribute.value).map_err(malformed)?;
        }
    }
    Ok(out)
}

fn write_attribute(
    out: &mut String,
    oid: ObjectIdentifier,
    value: &Any,
) -> Result<(), x509_cert::der::Error> {
    let oid = oid.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    match keyword.zip(text(value)) {
        Some((keyword, text)) => {
            let _ = write!(out, "{keyword}=");
            escape(out, &text);
        }
        None => {
            let _ = write!(out, "{}=#", keyword.unwrap_or(&oid));
            value.to_der()?.iter().for_each(|byte| {
                let _ = write!(out, "{byte:02x}");
            });
        }
    }
    Ok(())
}

fn text(value: &Any) -> Option<String> {
    let bytes = value.value();
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            std::str::from_utf8(bytes).ok().map(str::to_owned)
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let units: Vec<u16> =
                bytes.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]])).collect();
            String::from_utf16(&units).ok()
        }
        _ => None,
    }
}

fn escape(out: &mut String, text: &str) {
    let last = text.chars().count().saturating_sub(1);
    for (index, c) in text.chars().enumerate() {
        let outer_space = c == ' ' && (index == 0 || index == last);
        if outer_space || "#,+\"\\<>;=".contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
}

/// The parsed `ssl.principal.mapping.rules`. The first rule that matches a distinguished name determines the
/// principal.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// Uses the whole distinguished name.
    Default,
    /// Rewrites a name that matches the pattern.
    Rewrite { pattern: JavaRegex, replacement: String, case: Case },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl Default for MappingRules {
    fn default() -> MappingRules {
        MappingRules(vec![Rule::Default])
    }
}

impl MappingRules {
    /// Parses a comma-separated list of `RULE:pattern/replacement/[LU]` and `DEFAULT`.
    ///
    /// # Errors
    /// A description of the syntax error.
    pub fn parse(text: &str) -> Result<MappingRules, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let after = if let Some(after) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                after
            } else if let Some(rule) = rest.strip_prefix("RULE:") {
                let unfinished = || format!("rule {rest:?} does not have the form RULE:pattern/replacement/");
                let (pattern, after) = until_slash(rule).ok_or_else(unfinished)?;
                let (replacement, after) = until_slash(after).ok_or_else(unfinished)?;
                let (case, after) = match after.as_bytes().first() {
                    Some(b'L') => (Case::Lower, &after[1..]),
                    Some(b'U') => (Case::Upper, &after[1..]),
                    _ => (Case::Kept, after),
                };
                let pattern = JavaRegex::new(pattern)?;
                rules.push(Rule::Rewrite { pattern, replacement: braced(replacement), case });
                after
            } else {
                return Err(format!("expected DEFAULT or RULE: at {rest:?}"));
            };
            let after = after.trim_start_matches([' ', '\t', '\r']);
            rest = match after.strip_prefix([',', '\n']) {
                Some(next) => next.trim_start(),
                None if after.is_empty() => after,
                None => return Err(format!("expected a comma after the rule, found {after:?}")),
            };
        }
        Ok(if rules.is_empty() { MappingRules::default() } else { MappingRules(rules) })
    }

    /// Returns the principal name for a distinguished name, or `None` if no rule matches.
    #[must_use]
    pub fn apply(&self, name: &str) -> Option<String> {
        for rule in &self.0 {
            let Rule::Rewrite { pattern, replacement, case } = rule else { return Some(name.to_owned()) };
            // If a rule reaches the backtracking limit, reject the client. Falling through to a later rule could give
            // the client the wrong principal.
            if let Some(found) = pattern.rewrite(name, replacement).ok()? {
                return Some(match case {
                    Case::Kept => found,
                    Case::Lower => found.to_lowercase(),
                    Case::Upper => found.to_uppercase(),
                });
            }
        }
        None
    }
}

/// Splits `text` at the first unescaped slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    let slash = text.char_indices().find(|&(_, c)| {
        let here = c == '/' && !escaped;
        escaped = c == '\\' && !escaped;
        here
    })?;
    Some((&text[..slash.0], &text[slash.0 + 1..]))
}

/// Converts a Java replacement string to Rust's syntax. Java reads `$1abc` as group 1 followed by "abc", whereas Rust
/// would read a group named "1abc".
fn braced(replacement: &str) -> String {
    let mut out = String::new();
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '$' if chars.peek().is_some_and(char::is_ascii_digit) => {
                let digit = chars.next().expect("the digit was just peeked");
                let _ = write!(out, "${{{digit}}}");
            }
            '\\' if chars.next_if_eq(&'$').is_some() => out.push_str("$$"),
            '\\' => out.extend(chars.next()),
            c => out.push(c),
        }
    }
    out
}

impl PartialEq for MappingRules {
    /// Compares the debug output, because compiled patterns do not implement `PartialEq`.
    fn eq(&self, other: &MappingRules) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

impl Eq for MappingRules {}
