//! Parses broker and admin endpoint addresses from the command line.

use std::net::Ipv6Addr;

/// Default broker port.
const PORT: u16 = 9092;

/// Default admin endpoint port, as used in all examples.
const ADMIN_PORT: u16 = 9644;

/// Normalizes a broker address to `HOST:PORT`. Accepts `localhost`, `10.0.0.1:9093`, `[::1]`, or a listener such as
/// `PLAINTEXT://localhost:9092`.
///
/// # Errors
/// If the address is invalid or ambiguous. The message shows the correct form.
pub fn broker_address(text: &str) -> Result<String, String> {
    let scheme = text.trim().split_once("://").map(|(scheme, _)| scheme.to_ascii_uppercase());
    if let Some(protocol @ ("SSL" | "SASL_SSL" | "SASL_PLAINTEXT")) = scheme.as_deref() {
        return Err(format!(
            "use HOST:PORT without a scheme; it is plaintext unless you add -X security.protocol={protocol}"
        ));
    }
    address(text, "plaintext", PORT)
}

/// Normalizes the address of a broker's admin endpoint (`admin.listen`). Also accepts a URL such as
/// `http://localhost:9644/`.
///
/// # Errors
/// If the address is invalid or ambiguous. The message shows the correct form.
pub fn admin_address(text: &str) -> Result<String, String> {
    match text.trim().get(..HTTPS.len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(HTTPS)) {
        true => address(text, "https", ADMIN_PORT).map(|at| format!("{HTTPS}{at}")),
        false => address(text, "http", ADMIN_PORT),
    }
}

/// The prefix that a normalized admin address keeps if the endpoint uses TLS.
pub const HTTPS: &str = "https://";

fn address(text: &str, spoken: &str, port: u16) -> Result<String, String> {
    let text = text.trim();
    let place = match text.split_once("://") {
        Some((scheme, place)) if scheme.eq_ignore_ascii_case(spoken) => place.trim_end_matches('/'),
        Some((scheme, _)) => {
            return Err(format!("unsupported scheme {scheme}: use HOST:PORT, which connects with {spoken}"));
        }
        None => text,
    };
    if place.is_empty() {
        return Err(
            "empty address: put the broker list in quotes, or remove the spaces after its commas".to_owned()
        );
    }
    if place.contains(char::is_whitespace) {
        return Err(format!("{place:?} contains a space: separate brokers by commas"));
    }
    let parsed = |digits: &str| {
        digits
            .parse::<u16>()
            .map_err(|_| format!("{digits:?} is not a valid port: write {}", example(place, port)))
    };
    if let Some((host, rest)) = place.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        let port = match rest.strip_prefix(':') {
            Some(digits) => parsed(digits)?,
            None if rest.is_empty() => port,
            None => return Err(format!("{place:?} is not [ADDRESS]:PORT")),
        };
        return Ok(format!("[{host}]:{port}"));
    }
    match place.split_once(':') {
        None if place.bytes().all(|b| b.is_ascii_digit()) => {
            Err(format!("{place} is not a host name: write localhost:{place}"))
        }
        None => Ok(format!("{place}:{port}")),
        // `::1:9092` is a valid IPv6 address, but the user probably meant `[::1]:9092`.
        Some((_, rest)) if rest.contains(':') => {
            let last = place.rsplit(':').next().unwrap_or_default();
            let may_be_port = last.len() >= 4 && last.bytes().all(|b| b.is_ascii_digit());
            if place.parse::<Ipv6Addr>().is_err() || may_be_port {
                return Err(format!(
                    "{place:?} is ambiguous: write an IPv6 address in brackets, as in [::1]:{port}"
                ));
            }
            Ok(format!("[{place}]:{port}"))
        }
        Some(("", digits)) => Ok(format!("localhost:{}", parsed(digits)?)),
        Some((host, "")) => Ok(format!("{host}:{port}")),
        Some((host, digits)) => Ok(format!("{host}:{}", parsed(digits)?)),
    }
}

fn example(place: &str, port: u16) -> String {
    format!("{}:{port}", place.split(':').next().filter(|host| !host.is_empty()).unwrap_or("localhost"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_address_accepts_common_forms() {
        let cases = [
            ("a:9093", "a:9093"),
            (" b:9092", "b:9092"),
            ("localhost", "localhost:9092"),
            ("localhost:", "localhost:9092"),
            (":9093", "localhost:9093"),
            // The benchmark uses port 0 for a broker that has not been assigned a port yet.
            ("127.0.0.1:0", "127.0.0.1:0"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:9093", "[::1]:9093"),
            ("::1", "[::1]:9092"),
            ("fe80::1", "[fe80::1]:9092"),
            ("PLAINTEXT://kafka-1:9092", "kafka-1:9092"),
        ];
        for (text, address) in cases {
            assert_eq!(broker_address(text).as_deref(), Ok(address), "{text}");
        }
    }

    #[test]
    fn admin_address_accepts_urls() {
        for text in ["localhost", "localhost:9644", "http://localhost:9644/", "http://localhost"] {
            assert_eq!(admin_address(text).as_deref(), Ok("localhost:9644"), "{text}");
        }
        assert_eq!(admin_address("HTTPS://localhost/").unwrap(), "https://localhost:9644");
        assert!(admin_address("ftp://localhost").is_err());
    }

    #[test]
    fn ambiguous_address_is_rejected_with_the_correct_form() {
        let cases = [
            ("", "quotes"),
            ("a b", "commas"),
            ("a:b", "write a:9092"),
            ("a:99999", "not a valid port"),
            ("9092", "localhost:9092"),
            ("::1:9092", "[::1]:9092"),
            ("SASL_SSL://a:9093", "plaintext"),
            ("[::1]9092", "[ADDRESS]:PORT"),
        ];
        for (text, says) in cases {
            let said = broker_address(text).expect_err(text);
            assert!(said.contains(says), "{text}: {said}");
        }
    }
}
