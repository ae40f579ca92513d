//! Tests of the errors for invalid listener settings.

use super::broker;

#[test]
fn invalid_listener_settings_are_rejected_with_a_helpful_message() {
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[("listeners", "0.0.0.0:9092")], "set advertised.listeners=PLAINTEXT://"),
        (
            &[("listeners", "CTRL://:9093"), ("controller.listener.names", "CTRL")],
            "only controller listeners",
        ),
        (&[("listeners", "PLAINTEXT://[::]:9092")], "clients cannot connect to ::"),
        (&[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")], "clients cannot connect"),
        (&[("advertised.listeners", "OTHER://h:1")], "not defined in listeners"),
        (&[("listeners", "PLAINTEXT://h")], "no port"),
        (&[("listeners", "PLAINTEXT://h:99999")], "not a port"),
        (&[("listeners", "://h:1")], "no listener name"),
        (&[("listeners", "PLAINTEXT://::1:9092")], "brackets"),
        (&[("listeners", "PLAINTEXT://a/b:9092")], "not a host"),
        (&[("listeners", "PLAINTEXT://h:1,PLAINTEXT://h:2")], "two listeners are named"),
        (&[("listeners", "")], "1 to 16"),
        (&[("listeners", "INSIDE://h:1")], "no protocol"),
        (&[("listener.security.protocol.map", "PLAINTEXT:TLS")], "expected PLAINTEXT"),
        (&[("listeners", "SSL://h:1")], "has no key"),
        (&[("listeners", "SASL_PLAINTEXT://h:1")], "has no mechanism"),
        (&[("log.dirs", ",")], "must name a directory"),
        (&[("num.partition", "4")], "did you mean num.partitions?"),
    ];
    for (settings, reason) in cases {
        let error = broker(settings).expect_err(reason);
        assert!(error.reason.contains(reason), "{error}");
    }
}
