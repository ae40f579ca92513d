use auth::sasl::{self, Mechanism, Secret};
use auth::scram::{Credential, Hash};
use auth::token::{Claims, KeyFingerprint, TokenError};

use crate::security::{CompletedLogin, CredentialId, CredentialStore, Login, LoginError};

/// A credential store in which alice's password is "secret", and "good" is a valid token for bob.
struct Friends;

impl CredentialStore for Friends {
    fn is_password(&self, user: &str, password: &str) -> bool {
        (user, password) == ("alice", "secret")
    }

    fn credential(&self, hash: Hash, user: &str, is_token: bool) -> Credential {
        match (user, is_token) {
            ("alice", false) | ("token-7", true) => {
                Credential::of_password(hash, "secret", b"salt".to_vec(), 4096)
            }
            _ => Credential::for_unknown_user(hash, b"?", user),
        }
    }

    fn token(&self, token: &str) -> Result<Claims, TokenError> {
        match token {
            "good" => {
                Ok(Claims { subject: "bob".to_owned(), expires_ms: 77, signed_by: KeyFingerprint([7; 32]) })
            }
            _ => Err(TokenError::Expired),
        }
    }

    fn owner(&self, token_id: &str) -> Option<(String, i64)> {
        (token_id == "token-7").then(|| ("carol".to_owned(), 88))
    }
}

fn password(user: &str, password: &str, is_token: bool) -> Secret {
    Secret::Password { user: user.to_owned(), password: password.to_owned(), is_token }
}

/// Runs Ringlog's SASL client against `login` until the exchange ends.
fn log_in(login: &mut Login, mechanism: Mechanism, secret: &Secret) -> Result<CompletedLogin, LoginError> {
    login.choose(mechanism, false)?;
    assert!(login.is_in_progress());
    let (mut client, mut message) = sasl::Login::begin(mechanism, secret, "client".to_owned()).unwrap();
    loop {
        let said = login.hear(&message, &Friends, "broker")?;
        match client.next(&said.answer).expect("the broker is the right one") {
            Some(next) => message = next,
            None => return Ok(said.done.expect("the client has said all")),
        }
    }
}

#[test]
fn every_mechanism_authenticates_its_principal() {
    for mechanism in [Mechanism::Plain, Mechanism::Scram(Hash::Sha256), Mechanism::Scram(Hash::Sha512)] {
        let done = log_in(&mut Login::default(), mechanism, &password("alice", "secret", false)).unwrap();
        assert_eq!(done.user, "alice");
        assert_eq!(matches!(done.credential, Some(CredentialId::Scram(_))), mechanism != Mechanism::Plain);
        for wrong in [("alice", "guess"), ("mallory", "secret"), ("", "")] {
            let refused = log_in(&mut Login::default(), mechanism, &password(wrong.0, wrong.1, false));
            let said = refused.unwrap_err().to_string();
            assert!(said.starts_with("Authentication failed") && !said.contains("mallory"), "{said}");
        }
    }
    let bob =
        log_in(&mut Login::default(), Mechanism::OAuthBearer, &Secret::Token("good".to_owned())).unwrap();
    assert_eq!((bob.user.as_str(), bob.expires_ms), ("bob", Some(77)));
    let refused = log_in(&mut Login::default(), Mechanism::OAuthBearer, &Secret::Token("bad".to_owned()));
    assert!(matches!(refused, Err(LoginError::Token(_))));
}

#[test]
fn delegation_token_authenticates_as_its_owner() {
    let scram = Mechanism::Scram(Hash::Sha256);
    let done = log_in(&mut Login::default(), scram, &password("token-7", "secret", true)).unwrap();
    assert_eq!((done.user.as_str(), done.expires_ms), ("carol", Some(88)));
    assert_eq!(done.credential, Some(CredentialId::DelegationToken("token-7".to_owned())));
    assert!(log_in(&mut Login::default(), scram, &password("token-7", "secret", false)).is_err());
}

#[test]
fn reauthentication_requires_the_same_mechanism_and_user() {
    let mut login = Login::default();
    let alice = password("alice", "secret", false);
    log_in(&mut login, Mechanism::Plain, &alice).unwrap();
    log_in(&mut login, Mechanism::Plain, &alice).unwrap();
    assert!(matches!(
        log_in(&mut login, Mechanism::Scram(Hash::Sha256), &alice),
        Err(LoginError::OtherMechanism { .. })
    ));
    let mut login = Login::again(Mechanism::Plain, "carol");
    assert!(matches!(log_in(&mut login, Mechanism::Plain, &alice), Err(LoginError::OtherUser { .. })));
}

#[test]
fn out_of_order_and_malformed_messages_are_rejected() {
    assert_eq!(Login::default().hear(b"\0alice\0secret", &Friends, "n"), Err(LoginError::NoMechanism));
    for wrong in
        [&b""[..], b"alice", b"\0alice", b"\0alice\0secret\0more", b"bob\0alice\0secret", b"\xff\0a\0b"]
    {
        let mut login = Login::default();
        login.choose(Mechanism::Plain, true).unwrap();
        assert!(login.is_raw());
        assert!(login.hear(wrong, &Friends, "n").is_err());
    }
}

proptest::proptest! {
    #[test]
    fn random_messages_never_authenticate(
        words in proptest::collection::vec("(n,,|n,a=|n=alice|,r=x|c=biws|,p=|=2C|auth=Bearer |\\x00|\\x01|,|.){0,9}", 1..3),
    ) {
        for mechanism in Mechanism::ALL {
            let mut login = Login::default();
            login.choose(mechanism, false).unwrap();
            for word in &words {
                assert!(!login.hear(word.as_bytes(), &Friends, "n").is_ok_and(|said| said.done.is_some()));
            }
        }
    }
}
