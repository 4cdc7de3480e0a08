"""The secrets that systemd hands to a service, as with `LoadCredential=API_TOKEN:…`."""

from __future__ import annotations

import os
import re
from pathlib import Path


def token_of_service() -> str | None:
    token = _credential("API_TOKEN")
    # A credential of this name may be meant for another API, and must not make every request invalid.
    return token if re.fullmatch(r"[!-~]{16,512}", token) else None


def secret_of_environment() -> str | None:
    """Frameworks also use the name APP_SECRET, so only the form of a sidecar's secret counts."""
    texts = os.environ.get("APP_SECRET", "").strip(), _credential("APP_SECRET")
    return next((text for text in texts if text.startswith("whsec_")), None)


def _credential(name: str) -> str:
    """Empty when the process has no such credential. Like the node, it ignores a byte order mark."""
    if not (directory := os.environ.get("CREDENTIALS_DIRECTORY")):
        return ""
    try:
        return Path(directory, name).read_text("utf-8-sig").strip()
    except (OSError, ValueError):
        return ""
