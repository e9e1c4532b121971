"""The client's side of SCRAM (RFC 5802). Mechanisms are Kafka's numbers."""

import base64
import hashlib
import hmac

BITS = {1: 256, 2: 512}


def upsertion(user, password, mechanism=1, iterations=4096):
    """An entry of AlterUserScramCredentials."""
    salted = hashlib.pbkdf2_hmac(f"sha{BITS[mechanism]}", password.encode(), b"salt", iterations)
    return {"Name": user, "Mechanism": mechanism, "Iterations": iterations, "Salt": b"salt", "SaltedPassword": salted}


def log_in(connection, user, password, mechanism=1, version=2):
    """Returns the error code of the step that failed, or 0, as a response."""
    digest, first = f"sha{BITS[mechanism]}", f"n={user},r=nonce"
    connection.call("SaslHandshake", 1, {"Mechanism": f"SCRAM-SHA-{BITS[mechanism]}"})
    response = connection.call("SaslAuthenticate", version, {"AuthBytes": f"n,,{first}".encode()})
    if response.get("ErrorCode") == 0:
        challenge = response["AuthBytes"].decode()
        values = dict(part.split("=", 1) for part in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(values["s"]), int(values["i"]))
        key, final = hmac.digest(salted, b"Client Key", digest), f"c=biws,r={values['r']}"
        signature = hmac.digest(hashlib.new(digest, key).digest(), f"{first},{challenge},{final}".encode(), digest)
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True)))
        response = connection.call("SaslAuthenticate", version, {"AuthBytes": f"{final},p=".encode() + proof})
    return {name: response[name] for name in ("ErrorCode", "Connection") if name in response}
