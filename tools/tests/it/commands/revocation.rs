//! Removing a credential closes the connections that authenticated with it, and no others.

use auth::sasl::{self, Mechanism, Secret};
use auth::scram::Hash;
use wire::{
    ErrorCode, Message, Reader, create_delegation_token, expire_delegation_token, sasl_authenticate,
    sasl_handshake,
};

use super::secured::Secured;
use crate::harness::{Client, Want};

const SCRAM_256: Mechanism = Mechanism::Scram(Hash::Sha256);
const SCRAM_512: Mechanism = Mechanism::Scram(Hash::Sha512);

/// Starts a broker with two cores, a topic, and the users alice and bob.
fn start() -> Secured {
    let settings = [
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "delegation.token.secret.key=key",
    ];
    let secured = Secured::start_on("0,1", "SASL_PLAINTEXT", &settings);
    for line in ["topic create orders -p 2", "user create alice -p secret", "user create bob -p secret"] {
        secured.admin(line);
    }
    secured
}

fn password(user: &str) -> Secret {
    Secret::Password { user: user.to_owned(), password: "secret".to_owned(), is_token: false }
}

fn log_in(secured: &Secured, mechanism: Mechanism, secret: &Secret) -> Client {
    let mut client = secured.world.broker.client();
    client.call(1, &sasl_handshake::Request { mechanism: mechanism.name() });
    let (mut login, first) = sasl::Login::begin(mechanism, secret, "nonce".to_owned()).unwrap();

    let mut message = Some(first);
    while let Some(bytes) = message {
        let (code, answer) = authenticate(&mut client, &bytes);
        assert_eq!(code, ErrorCode::None);
        message = login.next(&answer).unwrap();
    }
    client
}

fn authenticate(client: &mut Client, auth_bytes: &[u8]) -> (ErrorCode, Vec<u8>) {
    let body = client.call(1, &sasl_authenticate::Request { auth_bytes });
    let response = sasl_authenticate::Response::decode(1, &mut Reader::new(&body)).unwrap();
    (response.error_code, response.auth_bytes.into_owned())
}

/// Leaves a fetch waiting on the connection. Fetching first lets the connection migrate to the partition's core.
fn wait_in_fetch(mut client: Client, partition: i32) -> Client {
    for _ in 0..50 {
        assert_eq!(client.fetch("orders", partition, 0, Want::default()).0, ErrorCode::None);
    }
    client.send_fetch("orders", partition, 0, Want { max_wait_ms: 600_000, ..Want::default() });
    client
}

fn is_served(client: &mut Client) -> bool {
    client.metadata_of("orders").0 == ErrorCode::None
}

/// Creates a delegation token, and returns its HMAC and a connection that uses it.
fn use_new_token(secured: &Secured, owner: &mut Client) -> (Vec<u8>, Client) {
    let body = owner.call(2, &create_delegation_token::Request { max_lifetime_ms: -1, ..Default::default() });
    let token = create_delegation_token::Response::decode(2, &mut Reader::new(&body)).unwrap();
    assert_eq!(token.error_code, ErrorCode::None);

    let password = auth::delegation::password(&token.hmac);
    let secret = Secret::Password { user: token.token_id.to_string(), password, is_token: true };
    (token.hmac.to_vec(), wait_in_fetch(log_in(secured, SCRAM_256, &secret), 0))
}

#[test]
fn deleting_a_user_closes_its_connections_on_all_cores_and_those_of_its_tokens() {
    let secured = start();
    let mut idle = log_in(&secured, SCRAM_256, &password("alice"));
    let mut bob = log_in(&secured, SCRAM_256, &password("bob"));
    let mut waiting = [0, 0, 1, 1]
        .map(|partition| wait_in_fetch(log_in(&secured, SCRAM_256, &password("alice")), partition));
    let (_, mut token_holder) = use_new_token(&secured, &mut idle);

    secured.admin("user update alice -p another");
    assert!(is_served(&mut idle));

    secured.admin("user delete alice --yes");
    assert!(idle.is_closed() && token_holder.is_closed());
    assert!(waiting.iter_mut().all(Client::is_closed));
    assert!(is_served(&mut bob));
}

#[test]
fn deleting_one_mechanism_keeps_the_connections_of_the_other() {
    let secured = start();
    secured.admin("user create alice -p secret --mechanism scram-sha-512");
    let [mut deleted, mut kept] =
        [SCRAM_256, SCRAM_512].map(|mechanism| log_in(&secured, mechanism, &password("alice")));

    secured.admin("user delete alice --mechanism scram-sha-256 --yes");
    assert!(deleted.is_closed() && is_served(&mut kept));
}

#[test]
fn user_can_delete_all_of_its_own_credentials() {
    let secured = start();
    secured.admin("user create alice -p secret --mechanism scram-sha-512");

    secured.check("user delete alice --yes -X user=alice -X pass=secret", 0, "SCRAM-SHA-256, SCRAM-SHA-512");
    assert_eq!(secured.admin("user list alice")["users"], serde_json::json!([]));
}

#[test]
fn login_that_began_before_the_deletion_fails() {
    let secured = start();
    let mut client = secured.world.broker.client();
    client.call(1, &sasl_handshake::Request { mechanism: SCRAM_256.name() });
    let (mut login, first) = sasl::Login::begin(SCRAM_256, &password("alice"), "nonce".to_owned()).unwrap();
    let proof = login.next(&authenticate(&mut client, &first).1).unwrap().unwrap();

    secured.admin("user delete alice --yes");
    assert_eq!(authenticate(&mut client, &proof).0, ErrorCode::SaslAuthenticationFailed);
}

#[test]
fn expiring_a_token_now_or_later_closes_its_connections() {
    let secured = start();
    let mut alice = log_in(&secured, SCRAM_256, &password("alice"));

    for expiry_time_period_ms in [-1, 500] {
        let (hmac, mut holder) = use_new_token(&secured, &mut alice);
        alice.call(2, &expire_delegation_token::Request { hmac: &hmac, expiry_time_period_ms });
        assert!(holder.is_closed(), "{expiry_time_period_ms} ms");
    }
    assert!(is_served(&mut alice));
}

#[test]
fn withdrawing_a_signing_key_closes_the_connections_of_its_bearer_tokens() {
    let secured = start();
    let token = Secret::Token(secured.read("token").trim().to_owned());
    let mut service = wait_in_fetch(log_in(&secured, Mechanism::OAuthBearer, &token), 0);
    let mut bob = log_in(&secured, SCRAM_256, &password("bob"));

    // The new key has the same key ID.
    secured.write("jwks", &super::secured::issue().0);
    assert!(service.is_closed() && is_served(&mut bob));
}
