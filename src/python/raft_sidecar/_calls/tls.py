"""TLS on a socket that the connection keeps to itself, so that it can still interrupt it, or hide it from a fork."""

from __future__ import annotations

import asyncio
import socket
import ssl

_PART_BYTES = 64 * 1024


class Tls:
    """Its methods raise OSError."""

    def __init__(self, connected: socket.socket, context: ssl.SSLContext, host: str) -> None:
        self._socket, self._loop = connected, asyncio.get_running_loop()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._cipher = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)

    @property
    def has_unread(self) -> bool:
        return bool(self._incoming.pending or self._cipher.pending())

    async def shake_hands(self) -> None:
        while True:
            try:
                self._cipher.do_handshake()
                return await self._flush()
            except ssl.SSLWantReadError:
                if not await self._fill():
                    raise ConnectionError("The connection ended within the handshake of TLS") from None

    async def send(self, data: bytes) -> None:
        self._cipher.write(data)
        await self._flush()

    async def receive(self) -> bytes:
        """No bytes at the end of the connection."""
        while True:
            try:
                return self._cipher.read(_PART_BYTES)
            except ssl.SSLWantReadError:
                if not await self._fill():
                    return b""

    async def _flush(self) -> None:
        if self._outgoing.pending:
            await self._loop.sock_sendall(self._socket, self._outgoing.read())

    async def _fill(self) -> bool:
        await self._flush()
        return self._incoming.write(await self._loop.sock_recv(self._socket, _PART_BYTES)) > 0
