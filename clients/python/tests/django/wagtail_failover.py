"""Wagtail on a cluster: four clients publish pages in its admin while the leader is killed, twice.

The site is what `wagtail start` writes, with other DATABASES. Every page that the admin acknowledged must be on every
node once, live, and served.
"""

import http.cookiejar
import os
import subprocess
import sys
import threading
import urllib.error
import urllib.parse
import urllib.request
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

import nodes

import syncline

CLIENTS = 4
KILLS = 2
PAGES_BETWEEN_FAULTS = 5
USER = {"username": "editor", "password": "a password for tests"}
SETTINGS = """
import os

DATABASES = {"default": {"ENGINE": "syncline.django", "NAME": os.environ["SYNCLINE_URL"]}}
"""


class NoRedirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


class Editor(threading.Thread):
    """Publishes pages below the home page, each under a new slug, until `stop` is set."""

    def __init__(self, name: str, site: str, home: int, stop: threading.Event) -> None:
        super().__init__(name=name, daemon=True)
        self.site = site
        self.home = home
        self.stop = stop
        self.acknowledged: list[str] = []
        self.failed: list[str] = []
        self.cookies = http.cookiejar.CookieJar()
        self.browser = urllib.request.build_opener(NoRedirects, urllib.request.HTTPCookieProcessor(self.cookies))

    def request(self, path: str, form: dict[str, str] | None = None) -> tuple[int, str | None]:
        """Returns the status, and where it redirects to."""
        body = None
        if form is not None:
            token = next(cookie.value for cookie in self.cookies if cookie.name == "csrftoken")
            body = urllib.parse.urlencode({**form, "csrfmiddlewaretoken": token}).encode()
        try:
            response = self.browser.open(self.site + path, body, timeout=nodes.DEADLINE_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            response.read()
            return response.status, response.headers["Location"]

    def log_in(self) -> None:
        assert self.request("/admin/login/")[0] == 200
        assert self.request("/admin/login/", USER) == (302, "/admin/")
        assert self.request("/admin/")[0] == 200

    def run(self) -> None:
        while not self.stop.is_set():
            slug = f"{self.name}-{len(self.acknowledged) + len(self.failed)}"
            form = {"title": slug, "slug": slug, "action-publish": "action-publish"}
            answer = self.request(f"/admin/pages/add/home/homepage/{self.home}/", form)
            if answer == (302, f"/admin/pages/{self.home}/"):
                self.acknowledged.append(slug)
            else:
                self.failed.append(slug)


def manage(url: str, *arguments: str) -> None:
    environment = {**os.environ, "SYNCLINE_URL": url, "DJANGO_SUPERUSER_PASSWORD": USER["password"]}
    subprocess.run([sys.executable, "site/manage.py", *arguments, "--verbosity=0"], env=environment, check=True)


def start_server(stack: ExitStack, url: str) -> str:
    address = f"127.0.0.1:{nodes.reserve_port(stack)}"
    command = [sys.executable, "site/manage.py", "runserver", "--noreload", address]
    with open("site.log", "a") as log:
        server = subprocess.Popen(command, env={**os.environ, "SYNCLINE_URL": url}, stdout=log, stderr=log)
    stack.callback(server.wait)
    stack.callback(server.kill)
    nodes.wait_until("the site is served", lambda: urllib.request.urlopen(f"http://{address}/").read())
    return f"http://{address}"


def query(node: nodes.Node, sql: str) -> list[tuple]:
    with closing(syncline.connect(node.url, read="linearizable")) as database:
        return database.execute(sql).fetchall()


def wait_for_pages(editors: list[Editor]) -> None:
    goals = {editor: len(editor.acknowledged) + PAGES_BETWEEN_FAULTS for editor in editors}
    nodes.wait_until(
        "every client has published further pages",
        lambda: all(len(editor.acknowledged) >= goal for editor, goal in goals.items()),
    )


def publish_through_failovers(stack: ExitStack) -> None:
    cluster = nodes.Cluster(stack, Path.cwd(), lease="5s")
    addresses = [node.url for node in cluster.leader_first()]
    url = ",".join(addresses)

    os.mkdir("site")
    wagtail = Path(sys.executable).with_name("wagtail")
    subprocess.run([wagtail, "start", "mysite", "site"], check=True, stdout=subprocess.DEVNULL)
    Path("site/mysite/settings/local.py").write_text(SETTINGS)
    manage(url, "migrate")
    manage(url, "createsuperuser", "--noinput", f"--username={USER['username']}", "--email=editor@example.com")
    print("ok   django wagtail migrates")

    # One server begins at the leader, the other at a follower.
    sites = [start_server(stack, url), start_server(stack, ",".join(reversed(addresses)))]
    [(home,)] = query(cluster.nodes[0], "SELECT root_page_id FROM wagtailcore_site")
    stop = threading.Event()
    stack.callback(stop.set)
    editors = [Editor(f"client{number}", sites[number % 2], home, stop) for number in range(CLIENTS)]
    for editor in editors:
        editor.log_in()
    print("ok   django wagtail serves its admin")

    for editor in editors:
        editor.start()
    for _ in range(KILLS):
        wait_for_pages(editors)
        leader = cluster.leader_first()[0]
        leader.kill()
        wait_for_pages(editors)
        leader.start()
    stop.set()
    for editor in editors:
        editor.join()

    cluster.wait_until_well()
    acknowledged = [slug for editor in editors for slug in editor.acknowledged]
    for node in cluster.nodes:
        pages = query(node, "SELECT slug, live AND live_revision_id IS NOT NULL FROM wagtailcore_page")
        repeated = [slug for slug, count in Counter(slug for slug, _ in pages).items() if count > 1]
        assert not repeated, f"node {node.name} has pages twice: {repeated}"
        lost = set(acknowledged) - {slug for slug, is_published in pages if is_published}
        assert not lost, f"node {node.name} lacks acknowledged pages: {lost}"
        assert query(node, "PRAGMA foreign_key_check") == []
    for slug in acknowledged:
        assert editors[0].request(f"/{slug}/")[0] == 200, f"{slug} is not served"
    assert editors[0].request(f"/admin/pages/{home}/")[0] == 200
    assert editors[0].request("/admin/pages/search/?q=client0")[0] == 200

    failed = sum(len(editor.failed) for editor in editors)
    print(f"ok   django wagtail has each of {len(acknowledged)} acknowledged pages once; {failed} requests failed")


def main() -> None:
    sys.stdout.reconfigure(line_buffering=True)
    try:
        with ExitStack() as stack:
            publish_through_failovers(stack)
    except Exception:
        for log in sorted(Path.cwd().glob("*.log")):
            lines = [line for line in log.read_text().splitlines() if "audit:" not in line]
            print(f"--- {log.name}", *lines[-40:], sep="\n")
        raise


if __name__ == "__main__":
    main()
