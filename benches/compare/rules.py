"""Gives a broker many rules of access, on the bare wire: the tools make a few in one call."""

import socket
import struct

COUNT = 10_000

# Rules in one request.
PART = 500

CREATE_ACLS = 30
TOPIC, LITERAL, PREFIXED, ALL, DENY, ALLOW = 2, 3, 4, 2, 2, 3

# How the topics of the measurements begin.
MEASURED = ("t-", "warm-", "tools-", "synod-bench-")


def create(address: str) -> None:
    """A few rules open the measured topics to the client. The others are about names that begin
    alike, half of them prefixes, a seventh denials, a fifth for the client's own principal."""
    rules = [_rule(name, PREFIXED, "ANONYMOUS", ALLOW) for name in MEASURED]
    for n in range(COUNT - len(rules)):
        name = f"{MEASURED[n // 2 % len(MEASURED)]}{n}.other"
        user = f"user-{n % 1000}" if n % 5 else "ANONYMOUS"
        rules.append(_rule(name, PREFIXED if n % 2 else LITERAL, user, ALLOW if n % 7 else DENY))
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 60) as broker, broker.makefile("rb") as back:
        for start in range(0, COUNT, PART):
            part = rules[start : start + PART]
            header = struct.pack(">hhi", CREATE_ACLS, 1, start) + _text("compare")
            request = header + struct.pack(">i", len(part)) + b"".join(part)
            broker.sendall(struct.pack(">i", len(request)) + request)
            answer = back.read(int.from_bytes(back.read(4), "big"))
            # Behind id, throttle and count: an error code and an empty message for each.
            codes = [answer[at : at + 2] for at in range(12, len(answer), 4)]
            if codes != [bytes(2)] * len(part):
                raise RuntimeError(f"rules were refused: {answer[:200]!r}")


def _rule(name: str, pattern: int, user: str, permission: int) -> bytes:
    resource = bytes([TOPIC]) + _text(name) + bytes([pattern])
    return resource + _text(f"User:{user}") + _text("*") + bytes([ALL, permission])


def _text(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()
