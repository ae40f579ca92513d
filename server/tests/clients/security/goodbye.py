"""Bytes behind the close_notify of TLS: the library takes none of them, and whoever feeds it must not wait for that."""

import contextlib
import ssl

import keys
import raw
from secured import Ringlog


def greeted(address):
    """The socket, the session, and the buffer that the session writes to."""
    peer, incoming, outgoing = raw.connect(address, timeout=30), ssl.MemoryBIO(), ssl.MemoryBIO()
    session = keys.tls().wrap_bio(incoming, outgoing, server_hostname="localhost")
    while True:
        try:
            session.do_handshake()
            return peer, session, outgoing
        except ssl.SSLWantReadError:
            peer.sendall(outgoing.read())
            assert incoming.write(peer.recv(65536)), "closed during the handshake"


def ends_the_connection():
    with Ringlog("goodbye") as broker:
        # Within a frame the broker reads more at a time than between two.
        for begun in (b"\0", raw.framed(bytes(60_000))[:20_000]):
            peer, session, outgoing = greeted(broker.at["TLS12"])
            session.write(begun)
            with contextlib.suppress(ssl.SSLWantReadError):
                session.unwrap()
            with contextlib.suppress(ConnectionError):
                peer.sendall(outgoing.read() + bytes(30_000))
                while peer.recv(65536):
                    pass
        assert broker.connect("TLS12").ask("Metadata", 12)["Brokers"], "the next client is not served"
