"""An object store in memory that speaks enough of S3 for a backup, and that a test can make sick."""

import re
import threading
import time
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

CREDENTIALS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true"}


class Store(ThreadingHTTPServer):
    """`fault` gets each request, and may wait, or return a status and an error code."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects = {}
        self.parts = {}
        self.requests = 0
        self.fault = lambda _: None
        self.location = f"s3://bucket/app?endpoint=http://127.0.0.1:{self.server_port}&region=us-east-1"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A client has gone away."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def answer(self, status, body=b"", modified=0):
        self.send_response(status)
        for header in (
            ("Content-Length", len(body)),
            ("ETag", '"1"'),
            ("Last-Modified", self.date_time_string(modified)),
        ):
            self.send_header(*header)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def refuse(self, status, code):
        self.answer(status, f"<Error><Code>{code}</Code></Error>".encode())

    def list(self, prefix):
        def entry(key, body, modified):
            date = datetime.fromtimestamp(modified, UTC).isoformat()
            return f"<Contents><Key>{key}</Key><Size>{len(body)}</Size><LastModified>{date}</LastModified></Contents>"

        found = [entry(key, *it) for key, it in sorted(self.server.objects.copy().items()) if key.startswith(prefix)]
        self.answer(200, f"<ListBucketResult>{''.join(found)}</ListBucketResult>".encode())

    def read(self, body, modified):
        if part := re.fullmatch(r"bytes=(\d+)-(\d*)", self.headers.get("Range", "")):
            self.answer(206, body[int(part[1]) : int(part[2] or len(body)) + 1], modified)
        else:
            self.answer(200, body, modified)

    def upload_in_parts(self, query, body):
        parts = self.server.parts.setdefault(self.key, {})
        if self.command == "PUT":
            parts[int(query["partNumber"])] = body
        elif "uploadId" in query and self.command == "POST":
            self.server.objects[self.key] = b"".join(part for _, part in sorted(parts.items())), time.time()
            parts.clear()
        self.answer(200, b"<Result><UploadId>1</UploadId><ETag>1</ETag></Result>")

    def delete_all(self, body):
        keys = re.findall("<Key>(.*?)</Key>", body.decode())
        for key in keys:
            self.server.objects.pop(key, None)
        deleted = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        self.answer(200, f"<DeleteResult>{deleted}</DeleteResult>".encode())

    def serve(self):
        url, objects = urlsplit(self.path), self.server.objects
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        self.key = unquote(url.path).removeprefix("/bucket").lstrip("/")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests += 1
        if refusal := self.server.fault(self):
            self.refuse(*refusal)
        elif "delete" in query:
            self.delete_all(body)
        elif not self.key:
            self.list(query.get("prefix", ""))
        elif "uploads" in query or "uploadId" in query:
            self.upload_in_parts(query, body)
        elif self.command == "PUT" and self.headers.get("If-None-Match") and self.key in objects:
            self.refuse(412, "PreconditionFailed")
        elif self.command == "PUT":
            objects[self.key] = body, time.time()
            self.answer(200)
        elif self.command == "DELETE":
            objects.pop(self.key, None)
            self.answer(204)
        elif found := objects.get(self.key):
            self.read(*found)
        else:
            self.refuse(404, "NoSuchKey")

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve
