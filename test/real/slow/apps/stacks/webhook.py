"""The parts of the protocol that are the same in Django and FastAPI."""

import base64
import hashlib
import hmac
import json
import os
import time

KEY = base64.b64decode(os.environ["APP_SECRET"].removeprefix("whsec_"))
MACHINE = {"version": 1, "deterministic": True, "digest": True}


def is_signed(method, path, headers, body):
    hook = "restore" if method == "PUT" else path.rpartition("/")[2]
    named = headers.get("webhook-id", "").rstrip("-0123456789")
    if hook not in ("apply", "commands") and not named.endswith(f"-{hook}"):
        return False
    content = headers.get("raft-position", "").encode() if method == "PUT" else body
    timestamp = headers.get("webhook-timestamp", "0")
    signed = f"{headers.get('webhook-id')}.{timestamp}.".encode() + content
    wanted = "v1," + base64.b64encode(hmac.digest(KEY, signed, "sha256")).decode()
    matches = any(hmac.compare_digest(wanted, given) for given in headers.get("webhook-signature", "").split())
    return matches and abs(time.time() - int(timestamp)) <= 300


def is_whole(headers, body):
    """A proxy may send the body in chunks, and Django then reads an empty body."""
    return len(body) == int(headers["raft-length"])


def batch_of(body):
    """Returns `after` and `commands`, or None if a required field is missing."""
    try:
        batch = json.loads(body, parse_int=lambda digits: int(digits) if len(digits) <= 4300 else float(digits))
        is_valid = batch["commands"] and all(isinstance(entry["index"], int) for entry in batch["commands"])
        return (batch["after"], batch["commands"]) if is_valid else None
    except (ValueError, KeyError, TypeError):
        return None


def is_too_new(headers, commands=()):
    versions = [int(headers.get("raft-version", 1)), *(entry.get("version", 1) for entry in commands)]
    return max(versions) > MACHINE["version"]


def text_of(entry):
    """Half an emoji becomes U+FFFD, because neither SQLite nor FastAPI's responses can encode it."""
    command = entry.get("command")
    text = command.get("text") if isinstance(command, dict) else None
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace") if isinstance(text, str) else None


def digest_of(notes):
    return hashlib.sha256(json.dumps(notes).encode()).hexdigest()
