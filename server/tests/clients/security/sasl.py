"""The client's side of each mechanism. Each function returns the broker's last answer."""

import base64
import hashlib
import hmac
import secrets

HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}


def password_of(user):
    return f"password-of-{user}"


def say(connection, words):
    return connection.ask("SaslAuthenticate", 2, AuthBytes=words.encode())


def begin(connection, mechanism, words):
    answer = connection.ask("SaslHandshake", 1, Mechanism=mechanism)
    return answer if answer["ErrorCode"] else say(connection, words)


def plain(connection, user, password=None, acts_as=""):
    return begin(connection, "PLAIN", f"{acts_as}\0{user}\0{password_of(user) if password is None else password}")


def bearer(connection, token, acts_as="", extensions=""):
    answer = begin(connection, "OAUTHBEARER", f"n,{acts_as and 'a=' + acts_as},\1auth=Bearer {token}\1{extensions}\1")
    # A refusal comes as a challenge, which the client has to acknowledge (RFC 7628).
    return say(connection, "\1") if answer.get("AuthBytes") else answer


def scram(connection, user, password=None, mechanism="SCRAM-SHA-256", acts_as="", extensions="", nonce="{both}"):
    digest, header, own = HASHES[mechanism], f"n,{acts_as and 'a=' + acts_as},", secrets.token_hex(12)
    first = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={own}{extensions}"
    answer = begin(connection, mechanism, header + first)
    if answer["ErrorCode"]:
        return answer
    challenge = answer["AuthBytes"].decode()
    told = dict(part.split("=", 1) for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(digest, (password or password_of(user)).encode(), base64.b64decode(told["s"]), int(told["i"]))
    last = f"c={base64.b64encode(header.encode()).decode()},r={nonce.format(own=own, both=told['r'])}"
    everything, key = f"{first},{challenge},{last}".encode(), hmac.digest(salted, b"Client Key", digest)
    proof = bytes(a ^ b for a, b in zip(key, hmac.digest(hashlib.new(digest, key).digest(), everything, digest)))
    answer = say(connection, f"{last},p={base64.b64encode(proof).decode()}")
    signature = hmac.digest(hmac.digest(salted, b"Server Key", digest), everything, digest)
    if not answer["ErrorCode"] and answer["AuthBytes"] != b"v=" + base64.b64encode(signature):
        raise AssertionError("the broker did not prove that it knows the password")
    return answer


def delegated(connection, token, **more):
    """With the answer to CreateDelegationToken."""
    return scram(connection, token["TokenId"], base64.b64encode(token["Hmac"]).decode(), **{"extensions": ",tokenauth=true", **more})


def credential(user, mechanism="SCRAM-SHA-256", password=None, iterations=4096):
    """An entry of AlterUserScramCredentials."""
    salt = secrets.token_bytes(16)
    salted = hashlib.pbkdf2_hmac(HASHES[mechanism], (password or password_of(user)).encode(), salt, iterations)
    return dict(Name=user, Mechanism=list(HASHES).index(mechanism) + 1, Iterations=iterations, Salt=salt, SaltedPassword=salted)
