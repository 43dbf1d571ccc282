"""One end of a bulk TCP connection. Usage: upload.py send|receive ADDRESS

Both ends print `ready`, and run until their input ends. They answer each line with the bytes transferred so far.
"""

import socket
import sys
from contextlib import suppress
from threading import Thread

PORT = 9
CHUNK = bytes(1 << 16)


def main(role: str, address: str) -> None:
    transferred = 0
    is_sender = role == "send"
    endpoint = socket.create_connection((address, PORT)) if is_sender else socket.create_server((address, PORT))

    def transfer() -> None:
        nonlocal transferred
        connection = endpoint if is_sender else endpoint.accept()[0]
        with suppress(ConnectionError):
            while count := connection.send(CHUNK) if is_sender else len(connection.recv(len(CHUNK))):
                transferred += count

    Thread(target=transfer, daemon=True).start()
    print("ready", flush=True)
    for _ in sys.stdin:
        print(transferred, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
