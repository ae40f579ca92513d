//! Expands the placeholders in a broker definition's commands, files and environment variables.
//!
//! | Placeholder | Value |
//! |---|---|
//! | `{here}` | The directory of the definition, on the coordinator |
//! | `{home}` | The directory of the downloaded packages, kept between runs |
//! | `{run}` | The broker's temporary working directory |
//! | `{data}` | An empty temporary directory for the broker's data |
//! | `{host}` | The address to advertise; an IPv6 address has brackets |
//! | `{bind}` | The IP address to listen on, which is that of `{host}` |
//! | `{port}`, `{port2}`, `{port3}`, `{port4}` | Free ports for clients, the quorum, TLS and the admin endpoint |
//! | `{node}` | The broker's ID, starting at 1 |
//! | `{voters}` | `ID@HOST:PORT2` of every broker, separated by commas |
//! | `{replicas}`, `{min-isr}` | The replication factor and minimum ISR size for internal topics |
//! | `{secret}` | A random string that the cluster's brokers share |
//! | `{heap}` | A JVM heap size: a quarter of the broker's share of the memory, from 1 to 6 GiB |
//! | `{cpus}` | The number of CPUs that the broker may use |
//! | `{network-threads}`, `{io-threads}`, `{fetchers}` | Half, all and a quarter of `{cpus}`, but at least 3, 8 and 1 |
//! | `{keystore}` | In `tls`, a PEM file with a key and a certificate for `{host}` |
//! | `{cores}` | The CPUs that the broker may use |
//! | `{ringlog}` | The path of this binary on the broker's host |

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Placeholder names and their values.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Placeholders(BTreeMap<String, String>);

impl Placeholders {
    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// Expands the known placeholders in `text`. Values are not expanded again, because paths may contain braces.
    pub(super) fn fill(&self, text: &str) -> String {
        let mut pieces = text.split('{');
        let mut filled = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let known =
                piece.split_once('}').and_then(|(name, rest)| Some([self.0.get(name)?.as_str(), rest]));
            filled.extend(known.unwrap_or(["{", piece]));
        }
        filled
    }

    pub(super) fn fill_all(&self, texts: &[String]) -> Vec<String> {
        texts.iter().map(|text| self.fill(text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_placeholders_are_expanded_once() {
        let mut values = Placeholders::default();
        values.set("home", "/{port}");
        values.set("port", 9);
        assert_eq!(values.fill("{home}/* x:{port} {{port}}{unknown}{"), "/{port}/* x:9 {9}{unknown}{");
    }
}
