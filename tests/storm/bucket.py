"""A small S3 server on the loopback address. Its objects are files, so the tester can treat the backup as a folder."""

import os
import random
import tempfile
import threading
import time
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit

LOGIN = {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy-secret", "AWS_EC2_METADATA_DISABLED": "true"}
SICKNESSES = ["denies", "conflicts", "hangs", "flickers", "loses_responses"]


class Bucket(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), Handler)
        self.folder = folder
        self.sickness = None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def url(self, folder):
        return f"s3://bucket/{folder.relative_to(self.folder)}?endpoint=http://127.0.0.1:{self.server_port}"

    @contextmanager
    def sick(self, sickness):
        assert sickness in SICKNESSES
        self.sickness = sickness
        try:
            yield
        finally:
            self.sickness = None


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def serve(self):
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError
        # The upload is stored late, even if its sender has died meanwhile.
        while self.command == "PUT" and self.server.sickness == "hangs":
            time.sleep(0.05)
        status, content = self.answer(body)
        self.send_response(status)
        self.send_header("Content-Length", len(content))
        self.send_header("ETag", '"1"')
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    def answer(self, body):
        sickness = self.server.sickness
        if sickness == "flickers" and random.random() < 0.5:
            return 503, b""
        if self.command == "PUT" and sickness in ("denies", "conflicts"):
            return 403 if sickness == "denies" else 409, b""
        try:
            result = self.execute(body)
        except FileNotFoundError:
            return 404, b""
        except OSError:
            return 403, b""
        return (500, b"") if self.command == "PUT" and sickness == "loses_responses" else result

    def execute(self, body):
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        if "list-type" in query:
            return 200, self.listing(query["prefix"])
        file = self.server.folder / unquote(url.path).removeprefix("/bucket/")
        if self.command == "DELETE":
            file.unlink(missing_ok=True)
            return 204, b""
        if self.command != "PUT":
            return 200, file.read_bytes()
        if self.headers.get("If-None-Match") and file.exists():
            return 412, b""
        file.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=self.server.folder, delete=False) as upload:
            upload.write(body)
        Path(upload.name).replace(file)
        return 200, b""

    def listing(self, prefix):
        root = self.server.folder
        entries = []
        for file in sorted(Path(folder, name) for folder, _, names in os.walk(root / prefix) for name in names):
            with suppress(FileNotFoundError):
                status = file.stat()
                modified = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(status.st_mtime))
                entries.append(
                    f"<Contents><Key>{file.relative_to(root)}</Key><Size>{status.st_size}</Size>"
                    f"<LastModified>{modified}</LastModified></Contents>"
                )
        return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()


for method in ("GET", "HEAD", "PUT", "DELETE"):
    setattr(Handler, f"do_{method}", Handler.serve)
