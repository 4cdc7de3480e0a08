"""The errors of a node of release 0.8 or earlier have no `reason` and no `field`. This file finds them in the text.

No other code may decide by the text of a node's error.
"""

from __future__ import annotations

import re

_UNKNOWN_FIELD = (
    r'unknown field "(\w*)|`(waits/\d+/messages)`: it schema is false|does not offer the query parameter `(\w+)`'
)


def reason_in_text(code: str, detail: str) -> dict[str, str]:
    """Derives `reason` and `field` from the error text of an old node, which does not send these fields."""
    if code == "not-found" and detail == "There is nothing at this path.":
        return {"reason": "unknown-path"}
    if code not in ("invalid-command", "invalid-parameter"):
        return {}
    if found := re.search(_UNKNOWN_FIELD, detail):
        return {"reason": "unknown-field", "field": "".join(found.groups(""))}
    return {"reason": "wrong-value", "field": "retryIn"} if "`retryIn`" in detail else {}
