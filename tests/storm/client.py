"""HTTP requests, and SQL sessions over HTTP and WebSocket."""

import http.client
import json
import time
from contextlib import closing, suppress

from ledger import Failed
from websocket import WebSocket

TIMEOUT = 20
# A follower forwards every other transaction to the leader.
BEGIN_LOCAL = "BEGIN TRANSACTION READONLY"


class Address:
    """A port on the loopback interface, with the credentials for it."""

    def __init__(self, port, tls=None, token=None):
        self.port = port
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{port}"
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._tls = tls

    def connect(self):
        if self._tls:
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=TIMEOUT, context=self._tls)
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT)
        try:
            connection.connect()
        except OSError as error:
            raise Failed("NO_CONNECTION", error) from None
        return connection

    def send(self, method, path, body=None, headers=None):
        """Returns the JSON lines and the headers of the response."""
        headers = {"Content-Type": "application/json", **self.headers, **(headers or {})}
        with closing(self.connect()) as connection:
            try:
                connection.request(method, path, None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                lines = [json.loads(line) for line in response.read().splitlines()]
            except (OSError, http.client.HTTPException) as error:
                raise Failed("NO_ANSWER", repr(error)) from None
        if lines and lines[-1].get("error"):
            raise failure(lines[-1]["error"])
        if response.status >= 300:
            raise Failed("NO_ANSWER", f"status {response.status} without an error code")
        return lines, response.headers

    def lines(self, path):
        return self.send("GET", path)[0]

    def call(self, method, path, body=None):
        return self.send(method, path, body)[0][0]


def failure(error):
    return Failed(error["code"], error["message"], unknown=error.get("retry") == "unknown")


def rows_of(result):
    def value(cell):
        return int(cell["value"]) if cell["type"] == "integer" else cell.get("value")

    return [tuple(map(value, row)) for row in result["rows"]]


class Session:
    """One transaction. A subclass provides `send`, `receipt` and `close`."""

    def execute(self, sql, last=False):
        return rows_of(self.send({"type": "execute", "stmt": {"sql": sql}}, last))

    def batch(self, statements, begin="BEGIN IMMEDIATE"):
        """Sends the transaction in one request, as the libSQL clients do."""
        steps = [{"stmt": {"sql": begin}}]
        for previous, sql in enumerate([*statements, "COMMIT"]):
            steps.append({"stmt": {"sql": sql}, "condition": {"type": "ok", "step": previous}})
        committed = {"type": "ok", "step": len(steps) - 1}
        steps.append({"stmt": {"sql": "ROLLBACK"}, "condition": {"type": "not", "cond": committed}})
        result = self.send({"type": "batch", "batch": {"steps": steps}}, last=True)
        for error in result["step_errors"][:-1]:
            if error:
                raise failure(error)
        return [rows_of(step) for step in result["step_results"][1:-2]]

    def interactive(self, statements, pause=0, begin="BEGIN"):
        try:
            answers = [self.execute(sql) for sql in [begin, *statements]]
        except Failed as error:
            raise Failed("NEVER_COMMITTED", error) from None
        time.sleep(pause)
        self.execute("COMMIT", last=True)
        return answers[1:]


class HttpSession(Session):
    def __init__(self, address, database, headers=None):
        self._address = address
        self._path = f"/{database}/v3/pipeline"
        self._headers = headers
        self._baton = None
        self._receipt = None

    def send(self, request, last):
        body = {"baton": self._baton, "requests": [request, {"type": "close"}] if last else [request]}
        self._baton = None
        (answer,), headers = self._address.send("POST", self._path, body, self._headers)
        self._baton = answer.get("baton")
        self._receipt = headers["Syncline-Receipt"]
        result = answer["results"][0]
        if result["type"] != "ok":
            raise failure(result["error"])
        if not last and not self._baton:
            raise Failed("NO_ANSWER", "the stream has ended")
        return result["response"]["result"]

    def receipt(self):
        return self._receipt

    def close(self):
        if self._baton:
            with suppress(Failed):
                self.execute("ROLLBACK", last=True)


class SocketSession(Session):
    def __init__(self, address, database, headers=None):
        self._socket = WebSocket(address, f"/{database}", headers or {})
        self._exchange({"type": "hello", "jwt": None})
        self.send({"type": "open_stream"}, last=False)

    def _exchange(self, message):
        answer = json.loads(self._socket.exchange(json.dumps(message)))
        if "error" in answer:
            raise failure(answer["error"])
        return answer

    def send(self, request, last):
        answer = self._exchange({"type": "request", "request_id": 1, "request": {"stream_id": 1, **request}})
        return answer["response"].get("result")

    def receipt(self):
        try:
            return self.execute("SELECT syncline_receipt()")[0][0]
        except Failed:
            return None

    def close(self):
        self._socket.close()
