"""Hides the password and the query of a URL, by the rules of `shared/src/masking`."""

from __future__ import annotations

import re

_LOCAL_SCHEMES = ("file", "vivat")
# In these, `?` is usually a wildcard.
_STORE_SCHEMES = ("s3", "s3a", "s3n", "gs", "az")


def masked_url(name: str) -> str:
    """Returns the name of an input without its user, password and query."""
    start, separator, rest = name.partition("://")
    scheme = re.split(r"[\W_]", start)[-1].lower()
    if not separator or scheme in _LOCAL_SCHEMES:
        return name

    if user := _user(rest.partition("://")[0], scheme):
        rest = "***" + rest[len(user) :]
    # Tokens also travel in a fragment, and JDBC has `;password=`.
    mark = r"[?#;](?=[\w-]+=)" + ("" if scheme in _STORE_SCHEMES else r"|\?(?=.)")
    if query := re.search(mark, rest):
        rest = rest[: query.end()] + "***"
    return start + separator + rest


def _user(address: str, scheme: str) -> str:
    """Returns the user and the password at the start of what follows `://`."""
    authority = re.split(r"[/?#\[]", address)[0]
    _, colon, after = authority.partition(":")
    if colon and ("@" in after or not re.split("[,;]", after)[0].isdigit()):
        # People paste passwords without escaping them, so one may have `/`, `?`, `#` and `@`.
        found = re.match(r"[^:]*:[^@]*(@[^?]*)?(?=@)", address)
        return found[0] if found else ""
    # On the web, a user without a password is usually a token.
    return authority.rpartition("@")[0] if scheme.startswith("http") else ""
