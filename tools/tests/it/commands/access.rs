//! Tests `ringlog user`, `acl` and `quota`, and their effect on other clients.

use serde_json::{Value, json};

use super::secured::Secured;

const ADMIN: &str = "-X sasl.mechanism=PLAIN -X user=admin -X pass=${env:PASSWORD}";

fn start() -> Secured {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    Secured::start("SASL_PLAINTEXT", &[authorizer, "super.users=User:admin"])
}

impl Secured {
    #[track_caller]
    pub(super) fn admin(&self, line: &str) -> Value {
        serde_json::from_str(&self.check(&format!("{line} {ADMIN} --format json"), 0, ""))
            .expect("one object")
    }

    #[track_caller]
    fn admin_hears(&self, line: &str, code: i32, says: &str) {
        self.check(&format!("{line} {ADMIN}"), code, says);
    }
}

#[test]
fn user_authenticates_with_the_latest_password_until_deleted() {
    let secured = start();
    let logs_in =
        |password, code| secured.check(&format!("topic list -X user=alice -X pass={password}"), code, "");
    assert_eq!(secured.admin("user create alice -p first")["created"], json!(["SCRAM-SHA-256"]));
    secured.admin_hears("user create alice -p other", 1, "exists");
    assert_eq!(secured.admin("user create alice -p other --if-not-exists")["created"], json!([]));
    logs_in("first", 0);
    secured.admin("user create alice -p first --mechanism scram-sha-512 --iterations 5000");
    let update = ["user", "update", "alice", "-Xsasl.mechanism=PLAIN", "-Xuser=admin", "-Xpass=open-sesame"];
    assert_eq!(
        secured.world.feed(&update, b"second\n").out,
        "updated user alice (SCRAM-SHA-256, SCRAM-SHA-512)\n"
    );
    let listed = json!({"user": "alice", "mechanism": "SCRAM-SHA-512", "iterations": 5000});
    assert_eq!(secured.admin("user list a*")["users"][1], listed);
    logs_in("first", 4);
    logs_in("second", 0);
    secured.admin_hears("user create bob", 2, "the password is empty");
    secured.admin_hears("user update bob -p x", 1, "no user bob");
    secured.admin_hears("user delete alice", 2, "--yes");
    secured.admin("user delete alice --yes");
    assert_eq!(secured.admin("user list")["users"], json!([]));
    logs_in("second", 4);
}

#[test]
fn acls_allow_and_deny_and_only_matching_acls_are_deleted() {
    let secured = start();
    let alice = |line, code, says| secured.check(&format!("{line} -X user=alice -X pass=hers"), code, says);
    let count = |line: &str, key: &str| secured.admin(line)[key].as_array().expect("a list").len();
    secured.admin("user create alice -p hers");
    alice("topic create shop-orders", 1, "AUTHORIZATION_FAILED");
    assert_eq!(
        count("acl create --allow-principal alice --producer --topic shop- --pattern prefixed", "created"),
        3
    );
    secured.admin("acl add --deny-principal User:alice --operation All --topic shop-secret");
    alice("topic create shop-orders", 0, "");
    alice("topic create shop-secret", 1, "AUTHORIZATION_FAILED");
    alice("acl list", 1, "CLUSTER_AUTHORIZATION_FAILED");
    let denied = json!({"principal": "User:alice", "host": "*", "resource_type": "TOPIC", "resource_name": "shop-secret",
        "pattern_type": "LITERAL", "operation": "ALL", "permission": "DENY"});
    assert_eq!(secured.admin("acl list --topic shop-secret")["acls"], json!([denied]));
    assert_eq!(count("acl list --topic shop-secret --pattern match", "acls"), 4);
    assert_eq!(count("acl delete --principal alice --dry-run", "acls"), 3);
    for (line, says) in [
        ("acl create --topic t --operation read", "--allow-principal"),
        ("acl create --allow-principal a --operation read", "--topic"),
        ("acl create --allow-principal a --topic t", "--operation"),
        ("acl create --deny-principal a --topic t* --operation read", "--pattern prefixed"),
        ("acl delete --yes", "specify a principal"),
        ("acl delete --principal alice", "--yes"),
    ] {
        secured.admin_hears(line, 2, says);
    }
    assert_eq!(count("acl delete --allow-principal alice --yes", "deleted"), 3);
    assert_eq!(secured.admin("acl list")["acls"], json!([denied]));
}

#[test]
fn deny_acls_are_deleted_only_if_a_deny_flag_selects_them() {
    let secured = start();
    let count = || secured.admin("acl list")["acls"].as_array().expect("a list").len();
    secured.admin("acl create --deny-principal alice --operation read --topic salaries");

    for filter in ["--principal alice", "--topic salaries", "--principal alice --deny-principal bob"] {
        secured.admin("acl create --allow-principal alice --operation describe --topic salaries");
        secured.admin_hears(&format!("acl delete {filter} --yes"), 0, "kept 1 deny ACL");
        assert_eq!(count(), 1, "{filter}");
    }

    secured.admin("acl delete --deny-principal alice --yes");
    assert_eq!(count(), 0);
}

#[test]
fn quotas_are_set_listed_and_deleted() {
    let secured = start();
    secured.admin("quota set --user alice producer_byte_rate=1MiB request_percentage=12.5");
    secured.admin("quota alter --name user=alice --default client-id --add consumer_byte_rate=2000");
    assert_eq!(secured.admin("quota set --user bob producer_byte_rate=1 --dry-run")["executed"], false);
    let hers = json!({"entity": {"user": "alice"}, "values": {"producer_byte_rate": 1_048_576.0, "request_percentage": 12.5}});
    assert_eq!(secured.admin("quota list --any user --strict")["quotas"], json!([hers]));
    secured.admin_hears("quota list", 0, "user=alice client-id=<default>");
    secured.admin_hears("quota set producer_byte_rate=1", 2, "specify a quota entity");
    secured.admin_hears("quota set --user alice speed=1", 1, "INVALID_REQUEST");
    secured.admin("quota delete --user alice");
    let left =
        json!({"entity": {"user": "alice", "client-id": null}, "values": {"consumer_byte_rate": 2000.0}});
    assert_eq!(secured.admin("quota list")["quotas"], json!([left]));
}
