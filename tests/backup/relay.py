"""A TCP relay between one broker and the store, which slows down or fails on demand."""

import contextlib
import re
import select
import socket
import socketserver
import threading
import time

# closed: connections end at once. busy: requests get status 503. unconfirmed: requests take effect, but their responses are lost.
# silent: connections stay open and never respond, even after the outage.
FAULTS = ("closed", "busy", "unconfirmed", "silent")
SLOW_DOWN = b"<Error><Code>SlowDown</Code><Message>Try again later.</Message></Error>"
BUSY = b"HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (len(SLOW_DOWN), SLOW_DOWN)
CHUNK_BYTES = 1 << 16
REQUEST_DELAY_SECONDS = 0.1
BYTES_PER_SECOND = 20_000_000 // 8


class Link:
    """One direction, whose bandwidth all connections share."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.bytes = 0
        self.free_at = 0.0

    def carry(self, size: int, is_slow: bool) -> None:
        with self.lock:
            self.bytes += size
            if not is_slow:
                return
            now = time.monotonic()
            self.free_at = max(self.free_at, now) + size / BYTES_PER_SECOND
            delay = self.free_at - now
        time.sleep(delay)


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, store_port: int, is_slow: bool = False) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.store_port = store_port
        self.endpoint = f"http://127.0.0.1:{self.server_address[1]}"
        self.fault: str | None = None
        self.is_slow, self.up, self.down = is_slow, Link(), Link()
        # The delay of each request while the link is not slow.
        self.delay_seconds = 0.0
        # For a broker with a shifted clock, whose signatures are invalid. The store must be public.
        self.removes_signatures = False
        self.requests = self.failed_requests = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()

    def finish_request(self, client: socket.socket, _address: object) -> None:
        with contextlib.suppress(ConnectionError), socket.create_connection(("127.0.0.1", self.store_port)) as store:
            for end in (client, store):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            previous = store
            while True:
                source = select.select([client, store], [], [])[0][0]
                data, fault = source.recv(CHUNK_BYTES), self.fault
                if not data:
                    return
                if fault and source is (store if fault == "unconfirmed" else client):
                    self.fail(client, fault)
                    return
                if source is client and previous is store:
                    self.requests += 1
                    if self.removes_signatures:
                        line, end_of_line, rest = data.partition(b"\r\n")
                        data = re.sub(rb"X-Amz-[^& ]*&?", b"", line) + end_of_line + rest
                    time.sleep(REQUEST_DELAY_SECONDS if self.is_slow else self.delay_seconds)
                previous = source
                (self.up if source is client else self.down).carry(len(data), self.is_slow)
                (store if source is client else client).sendall(data)

    def fail(self, client: socket.socket, fault: str) -> None:
        self.failed_requests += 1
        if fault == "busy":
            client.sendall(BUSY)
        while fault in ("busy", "silent") and client.recv(CHUNK_BYTES):
            pass
