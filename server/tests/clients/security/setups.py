"""Set-ups that operators bring: forms of keys, keys that change under a running broker, the first user of a new cluster."""

import http.server
import functools
import os
import ssl
import subprocess
import threading

import keys
import sasl
from administrator import is_ok, quota, until
from places import BINARY, SCRATCH, written
from protocol import Connection
from questions import BROKER
from secured import SECURITY, Ringlog, plain_users
from summary import CLOSED
from verdict import check


def shown_name(broker):
    return dict(part[0] for part in broker.connect("TLS13").peer.getpeercert()["subject"])["commonName"]


def key_forms():
    keys.identity("form", kind="RSA")
    key, certificate = keys.key("form", "RSA"), keys.certificate("form")

    def on_one_line(path):
        """What continuation lines of a properties file come to."""
        return " ".join(open(path).read().split())

    def encrypted(name, *cipher):
        text = keys.openssl("pkcs8", "-topk8", "-in", key, "-passout", "pass:secret", *cipher).decode() + open(certificate).read()
        return {"ssl.keystore.location": written(name, text), "ssl.key.password": "secret"}

    def pkcs12(name, *more):
        path = os.path.join(SCRATCH, name)
        keys.openssl("pkcs12", "-export", "-inkey", key, "-in", certificate, "-passout", "pass:secret", "-out", path, *more)
        return {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": path, "ssl.keystore.password": "secret"}

    def serves(settings):
        with Ringlog("forms", settings=settings) as broker:
            assert shown_name(broker) == "form", "the broker shows another certificate"

    forms = {
        "PEM text in the settings": {
            "ssl.keystore.location": None,
            "ssl.truststore.location": None,
            "ssl.keystore.key": on_one_line(key),
            "ssl.keystore.certificate.chain": on_one_line(certificate),
            "ssl.truststore.certificates": on_one_line(keys.authority()),
        },
        "a PEM key under AES": encrypted("aes.pem"),
        "a PEM key under 3DES": encrypted("des.pem", "-v1", "PBE-SHA1-3DES"),
        "PKCS12 of openssl": pkcs12("new.p12"),
        "PKCS12 with the ciphers of Java 8": pkcs12("old.p12", "-legacy"),
        "a certificate without extensions": {"ssl.keystore.location": keys.identity("bare", "/CN=localhost/CN=form", "RSA", None)},
    }
    failed = [name for name, settings in forms.items() if not check(f"security {name}", lambda: serves(settings))]
    assert not failed, f"{len(failed)} forms do not work"


def takes_token(broker, signer):
    return is_ok(sasl.bearer(broker.connect(), keys.token("alice", signer)))


def renewed_files():
    store = written("renewed.pem", open(keys.identity("first")).read())
    with Ringlog("renewed", settings={"ssl.keystore.location": store}) as broker:
        before = broker.login("alice", listener="BOTH")
        assert shown_name(broker) == "first" and takes_token(broker, "issuer"), "the first keys do not count"
        os.replace(keys.identity("second"), store)
        written("jwks.json", keys.key_set("next"))
        until("the new certificate is shown", lambda: shown_name(broker) == "second")
        until("the new key of tokens counts", lambda: takes_token(broker, "next"))
        assert not takes_token(broker, "issuer"), "a key that was taken out still signs tokens"
        written("jwks.json", keys.key_set())
        until("the last key is withdrawn", lambda: not takes_token(broker, "next"))
        assert before.ask("Metadata", 12)["Brokers"], "a connection from before is not served"


def altered_settings():
    """Kafka takes a listener's settings at run time. Ringlog does not, and must not answer as if it did."""
    with Ringlog("altered") as broker:
        for name, value, is_taken in (
            ("listener.name.tls12.ssl.client.auth", "required", False),
            ("listener.name.login.plain.sasl.jaas.config", plain_users(()), False),
            ("listener.name.both.ssl.keystore.location", keys.identity("another"), False),
            # Scripts for Kafka set the path that is there already, to have the file read again.
            ("listener.name.both.ssl.keystore.location", broker.settings["ssl.keystore.location"], True),
        ):
            resource = dict(ResourceType=BROKER, ResourceName="1", Configs=[dict(Name=name, Value=value)])
            answer = broker.admin.ask("IncrementalAlterConfigs", 1, Resources=[resource])
            assert is_ok(answer) == is_taken, f"{name} is {'refused' if is_taken else 'taken'}"
            assert "password-of-" not in str(answer), f"the answer to {name} repeats a password"


def keys_by_address():
    class Issuer(http.server.BaseHTTPRequestHandler):
        document = keys.key_set("issuer")

        def do_GET(self):
            body = self.document.encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    issuer = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Issuer)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(keys.identity("issuing"))
    issuer.socket = context.wrap_socket(issuer.socket, server_side=True)
    threading.Thread(target=issuer.serve_forever, daemon=True).start()
    module = f'{SECURITY}.oauthbearer.OAuthBearerLoginModule required ssl.truststore.location="{keys.authority()}";'
    settings = {f"listener.name.{listener}.oauthbearer.sasl.jaas.config": module for listener in ("login", "both", "brief")}
    settings["sasl.oauthbearer.jwks.endpoint.url"] = f"https://127.0.0.1:{issuer.server_port}/keys"
    with Ringlog("address", settings=settings) as broker:
        assert takes_token(broker, "issuer"), "the issuer's key does not count"
        # Issuers change keys without notice, so an unknown key id must not wait for the hourly refresh.
        Issuer.document = keys.key_set("next")
        until("the issuer's next key counts", lambda: takes_token(broker, "next"), seconds=90)
        issuer.shutdown()
        issuer.server_close()
        assert not takes_token(broker, "issuer") and takes_token(broker, "next"), "the last keys do not hold while the issuer is away"


def is_served(connect):
    try:
        return bool(connect().ask("ApiVersions", 0)["ApiKeys"])
    except CLOSED:
        return False


def revoked_certificates():
    """Of both versions of X.509, for they are checked by different code."""
    shown = {"kept": keys.identity("kept"), "taken": keys.identity("taken"), "old": keys.identity("old", extensions=None)}
    listed = written("revoked.pem", keys.revocations())
    with Ringlog("revoked", settings={"ringlog.ssl.crl.location": listed}) as broker:

        def served():
            return [name for name, one in shown.items() if is_served(lambda: Connection(broker.at["MUTUAL"], keys.tls(one)))]

        assert served() == list(shown), "an empty list keeps somebody out"
        before = {name: Connection(broker.at["MUTUAL"], keys.tls(one)) for name, one in shown.items()}

        def still_served():
            return [name for name in before if is_served(functools.partial(before.get, name))]

        assert still_served() == list(shown), "a connection is not served before its certificate is revoked"
        written("revoked.pem", keys.revocations("taken", "old"))
        until("the open connections of those on the list are closed, and no others", lambda: still_served() == ["kept"])
        until("those on the list are refused, and nobody else", lambda: served() == ["kept"])


def connection_rate():
    with Ringlog("rate") as broker:
        broker.admin.do("AlterClientQuotas", 1, Entries=[quota({"ip": "127.0.0.1"}, connection_creation_rate=1)])
        flood = [broker.connect() for _ in range(30)]
        served = [is_served(lambda: connection) for connection in flood]
        assert any(served) and not all(served), f"{sum(served)} of {len(flood)} connections at once are served"
        assert broker.admin.ask("Metadata", 12)["Brokers"], "a connection from before is not served"
        until("the address may connect again", lambda: is_served(broker.connect))


def first_user():
    broker = Ringlog("first-user", settings={"super.users": "User:admin;User:root"})
    user = f"SCRAM-SHA-512=[name=root,password={sasl.password_of('root')}]"
    subprocess.run([BINARY, "cluster", "init", "--data", broker.data, "--add-scram", user], check=True, stdout=subprocess.DEVNULL)
    with broker:
        root = broker.connect("BOTH")
        assert is_ok(sasl.scram(root, "root", mechanism="SCRAM-SHA-512")), "the first user cannot log in"
        assert is_ok(root.ask("AlterUserScramCredentials", 0, Deletions=[dict(Name="root", Mechanism=2)])), "it cannot delete itself"
        broker.kill()
        broker.spawn()
        broker.wait_ready()
        assert not is_ok(sasl.scram(broker.connect(), "root", mechanism="SCRAM-SHA-512")), "a restart brings a deleted user back"
        found = subprocess.run(["grep", "-rlF", "password-of-", broker.data, broker.data + ".log"], capture_output=True, text=True)
        assert found.returncode == 1, f"a password stands in {found.stdout}{found.stderr}"
