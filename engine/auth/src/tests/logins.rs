//! Tests for SASL and JAAS: the RFC's test vector, the client against the broker, and invalid input.

use crate::jaas::LoginModule;
use crate::sasl::{Login, LoginError, Mechanism, Secret};
use crate::scram::{Client, ClientFirst, Credential, Exchange, Hash, ScramError};

fn salted(hash: Hash, password: &str) -> Credential {
    Credential::of_password(hash, password, b"some salt".to_vec(), 4096)
}

fn log_in(hash: Hash, user: &str, password: &str, credential: Credential) -> Result<(), ScramError> {
    let (mut client, first) = Client::begin(hash, user, password, false, "client-nonce".to_owned());
    let first = ClientFirst::parse(&first)?;
    assert_eq!((first.user.as_str(), first.is_token), (user, false));
    let (exchange, challenge) = Exchange::begin(hash, &first, credential, "server-nonce");
    let proof = client.next(&challenge)?.expect("it has not said its proof");
    let own = exchange.finish(&proof)?;
    assert_eq!(client.next(&own)?, None);
    Ok(())
}

#[test]
fn scram_matches_the_rfc_7677_test_vector() {
    let salt = [91, 109, 153, 104, 157, 18, 53, 142, 236, 160, 75, 20, 18, 54, 250, 129];
    let credential = Credential::of_password(Hash::Sha256, "pencil", salt.to_vec(), 4096);
    let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
    let (exchange, challenge) =
        Exchange::begin(Hash::Sha256, &first, credential, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    assert_eq!(
        challenge,
        b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
    );
    let last = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    assert_eq!(exchange.finish(last).unwrap(), b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

#[test]
fn scram_accepts_only_the_right_password_with_both_hashes() {
    for hash in [Hash::Sha256, Hash::Sha512] {
        log_in(hash, "al,ice=", "se,cret", salted(hash, "se,cret")).unwrap();
        assert_eq!(log_in(hash, "alice", "wrong", salted(hash, "right")), Err(ScramError::Proof));
        let nobody = Credential::for_unknown_user(hash, b"known to the broker", "bob");
        assert_eq!(nobody, Credential::for_unknown_user(hash, b"known to the broker", "bob"));
        assert_eq!(log_in(hash, "bob", "", nobody), Err(ScramError::Proof));
    }
}

#[test]
fn scram_client_rejects_a_broker_that_lacks_the_users_credential() {
    let (mut client, first) = Client::begin(Hash::Sha256, "alice", "secret", false, "nonce".to_owned());
    let first = ClientFirst::parse(&first).unwrap();
    let (_, challenge) = Exchange::begin(Hash::Sha256, &first, salted(Hash::Sha256, "?"), "other");
    client.next(&challenge).unwrap();
    assert_eq!(client.next(b"v=AAAA"), Err(ScramError::Proof));
    let (mut client, _) = Client::begin(Hash::Sha256, "alice", "secret", false, "nonce".to_owned());
    assert_eq!(client.next(b"r=nonceX,s=AAAA,i=2000000000"), Err(ScramError::Iterations(2_000_000_000)));
    let (mut client, _) = Client::begin(Hash::Sha256, "alice", "secret", false, "nonce".to_owned());
    assert_eq!(client.next(b"r=another,s=AAAA,i=4096"), Err(ScramError::Malformed));
}

#[test]
fn malformed_scram_messages_are_rejected() {
    for wrong in
        ["", "n", "n,,", "n,,n=,r=x", "n,,n=a", "n,,r=x,n=a", "x,,n=a,r=x", "n,b=c,n=a,r=x", "n,,n=a=b,r=x"]
    {
        assert_eq!(ClientFirst::parse(wrong.as_bytes()), Err(ScramError::Malformed), "{wrong}");
    }
    assert_eq!(ClientFirst::parse(b"p=tls-unique,,n=a,r=x"), Err(ScramError::ChannelBinding));
    let token = ClientFirst::parse(b"n,a=bob,n=id,r=x,tokenauth=true").unwrap();
    assert!(token.is_token && token.acts_as.as_deref() == Some("bob"));
    for wrong in [
        "",
        "c=biws,r=xy",
        "c=biws,r=xz,p=AAAA",
        "c=AAAA,r=xy,p=AAAA",
        "c=biws,r=xy,p=AAAA",
        "c=biws,r=xy,p=?",
    ] {
        let first = ClientFirst::parse(b"n,,n=a,r=x").unwrap();
        let (exchange, _) = Exchange::begin(Hash::Sha256, &first, salted(Hash::Sha256, ""), "y");
        assert_eq!(exchange.finish(wrong.as_bytes()), Err(ScramError::Malformed), "{wrong}");
    }
}

#[test]
fn sasl_client_sends_the_expected_messages_for_each_mechanism() {
    let password =
        Secret::Password { user: "alice".to_owned(), password: "secret".to_owned(), is_token: false };
    let (mut plain, first) = Login::begin(Mechanism::Plain, &password, String::new()).unwrap();
    assert_eq!(first, b"\0alice\0secret");
    assert_eq!(plain.next(b""), Ok(None));
    let token = Secret::Token("a.b.c".to_owned());
    let (mut bearer, first) = Login::begin(Mechanism::OAuthBearer, &token, String::new()).unwrap();
    assert_eq!(first, b"n,,\x01auth=Bearer a.b.c\x01\x01");
    assert_eq!(bearer.next(br#"{"status":"invalid_token"}"#), Ok(Some(vec![1])));
    assert_eq!(bearer.next(b"more"), Err(LoginError::Unexpected));
    assert!(Login::begin(Mechanism::OAuthBearer, &password, String::new()).is_err());
    assert!(Login::begin(Mechanism::Plain, &token, String::new()).is_err());
    assert!(!format!("{password:?}{token:?}").contains("secret"));
    for mechanism in Mechanism::ALL {
        assert_eq!(Mechanism::named(mechanism.name()), Some(mechanism));
    }
}

#[test]
fn jaas_config_is_parsed_like_kafka() {
    let text = "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n username=\"admin\"\n password='a \"b\" \\' c;' user_alice=plain user_bob=\"x=y\";";
    let module = LoginModule::parse(&text.replace("\\\n", "\n")).unwrap();
    assert_eq!(module.class, "PlainLoginModule");
    assert_eq!(module.option("username"), Some("admin"));
    assert_eq!(module.option("password"), Some("a \"b\" ' c;"));
    assert_eq!(module.users().collect::<Vec<_>>(), [("alice", "plain"), ("bob", "x=y")]);
    for wrong in ["", "A", "A b;", "A required", "A required x;", "A required x=\"y", "A required x=y"] {
        assert!(LoginModule::parse(wrong).is_err(), "{wrong}");
    }
}
