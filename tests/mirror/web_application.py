"""A web application that knows nothing of Syncline: web_application.py PORT FILE [FILE OF JOBS]

It connects for each request, and syncs no commit.
"""

import json
import os
import sqlite3
import sys
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT, MAIN, *FURTHER = sys.argv[1:]


def execute(file, sql, *arguments):
    with closing(sqlite3.connect(file, timeout=60, isolation_level=None)) as db:
        db.execute("PRAGMA synchronous = OFF")
        db.create_function("own", 1, str, deterministic=True)
        return db.execute(sql, arguments).fetchall()


def write(name):
    """The name is not unique, so that a request that runs twice shows."""
    ((number,),) = execute(MAIN, "INSERT INTO orders (name) VALUES (?) RETURNING number", name)
    for file in FURTHER:
        execute(file, "INSERT INTO jobs VALUES (?, ?)", number, name)
    return number


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1

    def log_message(self, *_):
        pass

    def answer(self, value):
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.send_header("X-Port", PORT)
        self.end_headers()
        self.wfile.write(body)

    def begin(self, status, **headers):
        """The response ends with the connection."""
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.flush()
        self.close_connection = True

    def body(self):
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def do_write(self, name):
        self.answer(write(name))

    def do_slow(self, name):
        """Writes at once, and answers after a second."""
        number = write(name)
        time.sleep(1)
        self.answer(number)

    def do_latest(self):
        self.answer(execute(MAIN, "SELECT * FROM orders ORDER BY number DESC LIMIT 10"))

    def do_all(self):
        jobs = [job for file in FURTHER for job in execute(file, "SELECT * FROM jobs")]
        self.answer({"jobs": jobs, "orders": execute(MAIN, "SELECT * FROM orders")})

    def do_sql(self):
        self.answer(execute(MAIN, self.body().decode()))

    def do_about(self):
        self.answer({"pid": os.getpid(), "headers": self.headers.items()})

    def do_upload(self):
        left = size = int(self.headers["Content-Length"])
        while left and (part := self.rfile.read(min(left, 1 << 20))):
            left -= len(part)
        self.answer(size - left)

    def do_download(self, mebibytes):
        self.begin(200, Content_Length=int(mebibytes) << 20, Connection="close")
        for _ in range(int(mebibytes)):
            self.wfile.write(bytes(1 << 20))

    def do_events(self):
        """Announces each new order."""
        self.begin(200, Content_Type="text/event-stream", Connection="close")
        last = 0
        while True:
            for number, name in execute(MAIN, "SELECT * FROM orders WHERE number > ?", last):
                self.wfile.write(f"data: {name}\n\n".encode())
                last = number
            self.wfile.flush()
            time.sleep(0.02)

    def do_socket(self):
        """After the upgrade, each line is the name of an order, and is answered with its number."""
        self.begin(101, Connection="upgrade", Upgrade="lines")
        for line in self.rfile:
            self.wfile.write(b"%d\n" % write(line.decode().strip()))
            self.wfile.flush()

    def route(self):
        action, *arguments = self.path.strip("/").split("/")
        getattr(self, f"do_{action}")(*arguments)

    do_GET = do_POST = route


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    if os.environ.get("ONE_THREAD"):
        process_request = ThreadingHTTPServer.process_request_thread

    def handle_error(self, *_):
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(*_)


execute(MAIN, "CREATE TABLE IF NOT EXISTS orders (number INTEGER PRIMARY KEY AUTOINCREMENT, name)")
for file in FURTHER:
    execute(file, "CREATE TABLE IF NOT EXISTS jobs (number, name)")
Server(("127.0.0.1", int(PORT)), Handler).serve_forever()
