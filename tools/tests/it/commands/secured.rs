//! Tests commands and benchmarks against listeners that require TLS or authentication.

use std::io::BufRead;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::{World, said};

const PASSWORD: &str = "open-sesame";

/// A broker with one listener, and a directory with its `cert.pem` and `key.pem`. The broker both presents and trusts
/// that certificate.
pub(super) struct Secured {
    pub(super) world: World,
    dir: tempfile::TempDir,
}

impl Secured {
    /// Starts a broker that accepts the user `admin` over PLAIN, and the token in the file `token` over OAUTHBEARER.
    pub(super) fn start(protocol: &str, more: &[&str]) -> Secured {
        Secured::start_on("0", protocol, more)
    }

    /// Like [`Secured::start`], on the CPUs in `cores`.
    pub(super) fn start_on(cores: &str, protocol: &str, more: &[&str]) -> Secured {
        let dir = crate::harness::directory();
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let (cert, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let (store, (keys, token)) = (format!("{key}{cert}"), issue());
        for (name, text) in
            [("cert.pem", cert), ("key.pem", key), ("store.pem", store), ("jwks", keys), ("token", token)]
        {
            std::fs::write(dir.path().join(name), text).unwrap();
        }
        let at = dir.path().display();
        let set = format!(
            "listeners={protocol}://127.0.0.1:0
             ssl.keystore.location={at}/store.pem
             ssl.truststore.location={at}/cert.pem
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER
             sasl.jaas.config=PlainLoginModule required user_admin=\"{PASSWORD}\";
             sasl.oauthbearer.jwks.endpoint.url=file://{at}/jwks
             sasl.oauthbearer.expected.issuer=issuer
             sasl.oauthbearer.expected.audience=brokers
             connection.failed.authentication.delay.ms=0"
        );
        let set: Vec<&str> = set.lines().map(str::trim).chain(more.iter().copied()).collect();
        Secured { world: World::with(cores, &set), dir }
    }

    /// Runs a command line in the fixture's directory. Returns its exit code and its combined stdout and stderr.
    fn run(&self, line: &str) -> (Option<i32>, String) {
        let mut command = self.world.command(&line.split_whitespace().collect::<Vec<_>>());
        let said = said(command.current_dir(&self.dir).env("PASSWORD", PASSWORD).output().unwrap());
        let all = said.out + &said.err;
        assert!(!all.contains(PASSWORD), "{line}: {all}");
        (said.code, all)
    }

    /// Runs a command line, asserts that it exits with `code` and prints `says`, and returns its output.
    #[track_caller]
    pub(super) fn check(&self, line: &str, code: i32, says: &str) -> String {
        let (ended, all) = self.run(line);
        assert!(ended == Some(code) && all.contains(says), "{line} ended with {ended:?}: {all}");
        all
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.path().join(name), text).unwrap();
    }

    pub(super) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(name)).unwrap()
    }
}

/// Generates a JSON Web Key Set and a token signed with its key.
pub(super) fn issue() -> (String, String) {
    let (random, algorithm) = (SystemRandom::new(), &ECDSA_P256_SHA256_FIXED_SIGNING);
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref()).unwrap();
    let [x, y] = [1..33, 33..65].map(|part| URL_SAFE_NO_PAD.encode(&key.public_key().as_ref()[part]));
    let keys = json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": "one", "x": x, "y": y}]});
    let parts = [
        json!({"alg": "ES256", "kid": "one"}),
        json!({"sub": "service", "iss": "issuer", "aud": "brokers", "iat": 1, "exp": 4_000_000_000_u64}),
    ];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = URL_SAFE_NO_PAD.encode(key.sign(&random, signed.as_bytes()).unwrap());
    (keys.to_string(), format!("{signed}.{signature}\n"))
}

#[test]
fn java_librdkafka_and_rpk_security_settings_are_accepted() {
    let secured = Secured::start("SASL_SSL", &[]);
    let authority = secured.read("cert.pem").trim().replace('\n', " \\\n  ");
    let java = format!(
        "# for all clients\nacks=all\nsecurity.protocol = SASL_SSL\nssl.truststore.type=PEM\n\
         ssl.truststore.certificates={authority}\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\\n\
         username=\"admin\" password=\"${{file:vault:admin}}\";\n"
    );
    secured.write("java", &java);
    secured.write("vault", &format!("admin={PASSWORD}\n"));
    secured.check("topic create orders --command-config java", 0, "orders");
    for settings in [
        "-X security.protocol=sasl_ssl -X ssl.ca.location=cert.pem -X sasl.mechanisms=PLAIN -X sasl.username=admin \
         -X sasl.password=${env:PASSWORD}",
        "-X tls.ca=cert.pem -X sasl.mechanism=plain -X user=admin -Xpass=open-sesame",
        "-X tls.ca=cert.pem -X token=${file:token}",
        "-X tls.ca=cert.pem -X sasl.oauthbearer.token.endpoint.url=file:token",
    ] {
        secured.check(&format!("topic describe orders {settings}"), 0, "orders");
    }
}

#[test]
fn connection_and_authentication_failures_explain_the_cause() {
    let secured = Secured::start("SASL_SSL", &[]);
    secured.write("other.pem", &rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap().cert.pem());
    secured.write("typo", "security.protocoll=SSL\n");
    for (settings, code, says) in [
        ("", 4, "uses TLS"),
        ("-X tls.ca=other.pem", 4, "specify the CA"),
        ("-X tls.ca=cert.pem", 4, "requires SASL authentication with"),
        ("-X tls.ca=cert.pem -X user=nobody -X pass=open-sesame", 4, "SCRAM-SHA-256 authentication failed"),
        ("-X tls.ca=cert.pem -X token=open-sesame", 4, "OAUTHBEARER authentication failed"),
        (
            "-X tls.ca=cert.pem -X user=a -X pass=b -X sasl.mechanism=SCRAM-SHA-512",
            4,
            "does not offer SASL mechanism SCRAM-SHA-512",
        ),
        ("-X tls.ca=none.pem", 2, "cannot read none.pem"),
        ("-X user=a", 2, "needs a user and a password"),
        ("-X user=a -X pass=${env:NOT_SET}", 2, "NOT_SET is not set"),
        ("-X user=a -X sasl.mechanism=GSSAPI", 2, "unsupported SASL mechanism GSSAPI"),
        ("-X sasl.pasword=open-sesame", 2, "did you mean sasl.password"),
        ("-X open-sesame", 2, "NAME=VALUE"),
        ("-X tls.insecure_skip_verify=true", 2, "always verified"),
        ("--command-config typo", 2, "did you mean security.protocol"),
        ("-X help", 0, "sasl.jaas.config"),
    ] {
        secured.check(&format!("topic list {settings}"), code, says);
    }
    let plain = Secured::start("PLAINTEXT", &[]);
    plain.check("topic list -X tls.ca=cert.pem", 4, "plaintext listener");
    plain.check("topic list -X user=a -X pass=b", 4, "does not use SASL");
}

#[test]
fn client_presents_its_certificate_for_mutual_tls() {
    let secured = Secured::start("SSL", &["ssl.client.auth=required"]);
    secured.check("cluster -X tls.ca=cert.pem", 4, "client certificate");
    secured.check("cluster -X tls.ca=cert.pem -X tls.cert=cert.pem -X tls.key=key.pem", 0, "");
    secured.check(
        "cluster -X tls.ca=cert.pem -X ssl.keystore.location=store.pem -X ssl.enabled.protocols=TLSv1.2",
        0,
        "",
    );
}

#[test]
fn password_argument_is_hidden_from_the_process_list() {
    let secured = Secured::start("SASL_PLAINTEXT", &[]);
    let login = ["-Xsasl.mechanism=PLAIN", "-Xuser=admin", "-X", "pass=open-sesame"];
    let with = |args: &[&'static str]| [args, &login].concat();
    secured.world.ok(&with(&["topic", "create", "orders"]));
    assert_eq!(secured.world.feed(&with(&["produce", "orders"]), b"one\n").code, Some(0));
    let mut consumer = secured.world.spawn(&with(&["consume", "orders"]));
    let pid = consumer.0.as_ref().unwrap().id();
    let mut lines = consumer.output().lines();
    assert_eq!(lines.next().unwrap().unwrap(), "one");
    let listed = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    assert!(listed.contains("user=admin") && !listed.contains(PASSWORD), "{listed}");
}

#[test]
fn bench_survives_reauthentication_and_its_report_has_no_secrets() {
    let secured = Secured::start("SASL_SSL", &["connections.max.reauth.ms=2500"]);
    let (code, all) = secured.run(
        "bench --rate 10 --arrivals fixed --producers 1 --record-size 100..300000 --warmup 0 --duration 3s --unpinned \
         --data . --out run -X tls.ca=cert.pem -X sasl.mechanism=PLAIN -X user=admin -X pass=open-sesame",
    );
    // Accept an invalid run (exit code 6), which a busy machine can cause.
    assert!(matches!(code, Some(0 | 6)), "{all}");
    let report: Value = serde_json::from_str(&secured.read("run/report.json")).unwrap();
    assert_eq!(report["check"]["read"], report["check"]["sent"], "{all}");
    assert_eq!(report["load"]["security"], "SASL_SSL");
    for file in ["run/report.json", "run/index.html"] {
        assert!(
            secured.read(file).contains("user=admin") && !secured.read(file).contains(PASSWORD),
            "{file}"
        );
    }
}
