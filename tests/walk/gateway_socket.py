"""A session at the gateway, with as little of WebSocket as its short messages need."""

import json
import socket
from typing import Any

from harness import HOST, PATIENCE

TEXT, CLOSE = 0x81, 0x88


class GatewaySocket:
    """Whatever ends the session raises an `OSError`."""

    def __init__(self, port: int, keyspace: str) -> None:
        self._socket = socket.create_connection((HOST, port), PATIENCE)
        self._input = self._socket.makefile("rb")
        self._socket.sendall(
            f"GET /v1/{keyspace}/session HTTP/1.1\r\nHost: {HOST}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
            f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {'A' * 22}==\r\n\r\n".encode())
        if b" 101 " not in self._input.readline():
            raise OSError("no session")
        while self._input.readline().strip():
            pass

    def call(self, command: str, **fields: object) -> Any:
        self._send(TEXT, json.dumps({"command": command, "input": fields}).encode())
        while True:
            kind, length = self._read(2)
            body = self._read(length if length < 126 else int.from_bytes(self._read(2)))
            if kind == TEXT and (message := json.loads(body))["type"] == "answer":
                if "output" not in message:
                    raise OSError(message)
                return message["output"]

    def close(self) -> None:
        self._send(CLOSE, b"")

    def _send(self, kind: int, body: bytes) -> None:
        assert len(body) < 126
        # A mask of zeros leaves the body as it is.
        self._socket.sendall(bytes([kind, 0x80 | len(body), 0, 0, 0, 0]) + body)

    def _read(self, count: int) -> bytes:
        if len(found := self._input.read(count)) < count:
            raise OSError("the socket has ended")
        return found
