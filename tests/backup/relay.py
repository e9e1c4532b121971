"""A TCP relay between one broker and the store, which fails on demand."""

import contextlib
import select
import socket
import socketserver
import threading

# closed: connections end at once. busy: requests get status 503. unconfirmed: requests take effect, but their responses are lost.
# silent: connections stay open and never respond, even after the outage.
FAULTS = ("closed", "busy", "unconfirmed", "silent")
SLOW_DOWN = b"<Error><Code>SlowDown</Code><Message>Try again later.</Message></Error>"
BUSY = b"HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(SLOW_DOWN), SLOW_DOWN)
CHUNK_BYTES = 1 << 16


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, store_port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.store_port = store_port
        self.endpoint = f"http://127.0.0.1:{self.server_address[1]}"
        self.fault: str | None = None
        self.failed_requests = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()

    def finish_request(self, client: socket.socket, _address: object) -> None:
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", self.store_port)) as store:
            while True:
                source = select.select([client, store], [], [])[0][0]
                data, fault = source.recv(CHUNK_BYTES), self.fault
                if not data:
                    return
                if fault and source is (store if fault == "unconfirmed" else client):
                    self.fail(client, fault)
                    return
                (store if source is client else client).sendall(data)

    def fail(self, client: socket.socket, fault: str) -> None:
        self.failed_requests += 1
        if fault == "busy":
            client.sendall(BUSY)
        while fault in ("busy", "silent") and client.recv(CHUNK_BYTES):
            pass
