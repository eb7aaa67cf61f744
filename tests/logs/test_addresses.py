"""URLs as users paste them, client certificates, and servers that stop answering."""

import socket
import threading
from contextlib import suppress

from harness import MYSQLS, SERVERS, assert_equal, each, wait_equal, wait_until

TABLE = "CREATE TABLE t (id int PRIMARY KEY)"
ROW = "INSERT INTO t VALUES (1)"


class Proxy:
    """After `fall_silent`, its open connections pass nothing on. New ones work."""

    def __init__(self, scene, database):
        self.port = scene.port()
        self.url = database.url.replace(f":{database.server.port}/", f":{self.port}/")
        self.listener = socket.create_server(("127.0.0.1", self.port))
        self.ends, self.silent = [], set()
        threading.Thread(target=self.accept, args=[database.server.port], daemon=True).start()

    def accept(self, port):
        with suppress(OSError):
            while True:
                pair = self.listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                self.ends += pair
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self.forward, args=ends, daemon=True).start()

    def forward(self, source, target):
        with suppress(OSError):
            while data := source.recv(65536):
                if source not in self.silent:
                    target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    def fall_silent(self):
        self.silent.update(self.ends)

    def close(self):
        for end in (self.listener, *self.ends):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
            end.close()


def issue_certificates(server):
    """The server's certificate has no host name, like the one that MySQL generates."""
    key = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    for name in ("ca", "stranger"):
        server.run(*f"{key} -subj /CN={name} -keyout {name}.key -out {name}.crt".split())
    for name in ("server", "client"):
        signed = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:false"
        server.run(*f"{key} -subj /CN={name} -keyout {name}.key -out {name}.crt {signed}".split())


def assert_follows(scene, a, url, environment=None):
    b = scene.database("sqlite")
    sync = scene.follow(url, b, "--create", environment=environment)
    sync.wait_for('"following"')
    a.sql("UPDATE t SET id = id + 1")
    wait_equal(a, b)
    sync.kill()


def assert_refused(scene, url, environment=None):
    return scene.run("diff", url, scene.database("sqlite", TABLE), code=2, environment=environment).stderr


def test_postgres_takes_client_certificates_and_libpqs_variables(scene):
    server = scene.server("postgres")
    a = scene.database(server, TABLE, ROW, "CREATE USER client SUPERUSER; CREATE USER app SUPERUSER PASSWORD 'p:w'")
    issue_certificates(server)
    rules = ["local all all trust", "hostssl all client 127.0.0.1/32 cert", "host all app 127.0.0.1/32 scram-sha-256"]
    (server.data / "pg_hba.conf").write_text("\n".join(rules))
    at = server.folder
    server.settings += ["ssl=on", f"ssl_cert_file={at}/server.crt", f"ssl_key_file={at}/server.key"]
    server.settings.append(f"ssl_ca_file={at}/ca.crt")
    server.stop()
    server.start()
    url = a.url_as("client") + "?sslmode=verify-ca"
    assert_follows(scene, a, f"{url}&sslrootcert={at}/ca.crt&sslcert={at}/client.crt&sslkey={at}/client.key")
    files = {"PGSSLROOTCERT": f"{at}/ca.crt", "PGSSLCERT": f"{at}/client.crt", "PGSSLKEY": f"{at}/client.key"}
    assert_follows(scene, a, url, files)
    assert_refused(scene, f"{url}&sslrootcert={at}/stranger.crt", files)
    assert_refused(scene, f"{url}&sslrootcert={at}/ca.crt")

    elsewhere = {"PGPORT": str(scene.port()), "PGDATABASE": "other", "PGUSER": "other", "PGSSLMODE": "verify-full"}
    assert_follows(scene, a, a.url_as("app"), {"PGPASSWORD": "p:w", **elsewhere})
    assert_follows(scene, a, a.url_as("app", "p:w"), {"PGPASSWORD": "wrong", "PGSSLCERT": "missing"})
    passwords = scene.folder / "pgpass"
    passwords.write_text("127.0.0.1:*:*:app:p\\:w\n")
    passwords.chmod(0o600)
    assert_follows(scene, a, a.url_as("app"), {"PGPASSFILE": str(passwords)})


@each(*MYSQLS)
def test_mysql_takes_client_certificates_and_verify_ca(scene, engine):
    server = scene.server(engine)
    issue_certificates(server)
    at = server.folder
    server.crash()
    server.settings += [f"ssl-ca={at}/ca.crt", f"ssl-cert={at}/server.crt", f"ssl-key={at}/server.key"]
    server.start()
    a = scene.database(server, TABLE, ROW, "CREATE USER client REQUIRE X509", "GRANT ALL ON *.* TO client")
    url = f"{a.url_as('client')}?sslcert={at}/client.crt&sslkey={at}/client.key&charset=utf8mb4&parseTime=true"
    assert_follows(scene, a, f"{url}&ssl-mode=VERIFY_CA&ssl-ca={at}/ca.crt")
    assert_refused(scene, f"{url}&sslmode=verify-full&sslrootcert={at}/ca.crt")
    assert_refused(scene, f"{url}&sslmode=verify-ca&sslrootcert={at}/stranger.crt")
    assert "no-verify" in assert_refused(scene, f"{url}&sslmode=verify-full")
    assert_follows(scene, a, f"{url}&sslmode=no-verify")
    assert "allowAllFiles" in assert_refused(scene, f"{url}&allowAllFiles=true")


def test_the_url_of_an_orm_chooses_the_schema(scene):
    a = scene.database("postgres", 'CREATE SCHEMA "App"', 'SET search_path = "App"', TABLE, ROW)
    b = scene.database("postgres")
    scene.follow(f"{a}?schema=App&pgbouncer=true&connection_limit=1", f"{b}?schema=moved", "--create")
    a.sql('INSERT INTO "App".t VALUES (2)')
    wait_until("the rows have arrived", lambda: b.tables() and b.rows("moved.t") == [(1,), (2,)])
    assert "service" in assert_refused(scene, f"{a}?service=shop")


@each(("postgres", "postgresql+psycopg"), ("mariadb", "mysql2"), ("mariadb", "mysql+pymysql"))
def test_the_scheme_may_name_a_driver(scene, engine, scheme):
    a = scene.database(engine, TABLE, ROW)
    assert_follows(scene, a, a.url.replace(a.server.scheme, scheme, 1))
    wrong = a.url_as("nobody", "hunter2").replace(a.server.scheme, scheme, 1)
    assert "hunter2" not in assert_refused(scene, wrong)


def test_mysql_pwd_supplies_only_a_missing_password(scene):
    a = scene.database("mariadb", TABLE, ROW)
    a.sql(f"CREATE USER {a.name} IDENTIFIED BY 'p:w'", f"GRANT ALL ON *.* TO {a.name}")
    assert_follows(scene, a, a.url_as(a.name), {"MYSQL_PWD": "p:w"})
    assert_follows(scene, a, a.url_as(a.name, "p:w"), {"MYSQL_PWD": "wrong"})


def test_a_schema_that_a_lacks_is_refused(scene):
    a, b = scene.database("postgres", TABLE, ROW), scene.database("sqlite")
    for command in (["diff"], ["sync", "--create"], ["sync", "--create", "--log"]):
        assert "schema does not exist" in scene.run(*command, f"{a}?schema=typo", b, code=2).stderr
    assert not b.tables()


def test_different_search_paths_do_not_pair_the_wrong_tables(scene):
    a, b = (scene.database("postgres", f"CREATE SCHEMA app {TABLE}") for _ in range(2))
    a.sql("INSERT INTO app.t VALUES (1)", f"ALTER DATABASE {a.name} SET search_path = app")
    b.sql(TABLE, "INSERT INTO t VALUES (7)")
    for sides in ((a, b), (a, scene.gateway(b).url), (b, a)):
        for command in (["diff"], ["sync"], ["sync", "--log", "--tables", "t"]):
            assert "search_path" in scene.run(*command, *sides, code=2).stderr
    scene.run("sync", a, f"{b}?schema=app")
    assert (b.rows("app.t"), b.rows("public.t")) == ([(1,)], [(7,)])
    scene.run("sync", a, b, "--exclude", "app.t", "--yes")
    assert b.rows("public.t") == [(1,)]


SALARIES = "CREATE SCHEMA hr CREATE TABLE salaries (id int PRIMARY KEY)"


def test_an_excluded_table_is_not_copied_for_lack_of_its_schema(scene):
    a, b = scene.database("postgres", TABLE, SALARIES), scene.database("sqlite")
    gateway = ["gateway", a, "--listen", f"127.0.0.1:{scene.port()}"]
    for name in ("salaries", "salary", "hr", "hr.*", "hr.salarie"):
        for command in (["sync", a, b, "--create"], ["sync", a, b, "--create", "--log"], gateway):
            assert "hr.salaries would be" in scene.run(*command, "--exclude", name, code=2).stderr
    assert "hr.salaries would be hidden" in scene.run(*gateway, "--tables", "t,salaries", code=2).stderr
    b.sql("CREATE TABLE salaries (id int PRIMARY KEY)")
    scene.run("sync", a, b, "--create", "--exclude", "salaries", code=2)
    assert b.tables() == ["salaries"]


def test_an_excluded_table_that_appears_later_is_not_copied(scene):
    a, direct, served = scene.database("postgres", TABLE), scene.database("sqlite"), scene.database("sqlite")
    gateway = scene.gateway(a, "--exclude", "salaries")
    sync = scene.follow(a, direct, "--create", "--exclude", "salaries")
    sync.wait_for('"following"')
    a.sql(SALARIES, "INSERT INTO hr.salaries VALUES (1)")
    sync.wait_for("hr.salaries would be written")
    scene.run("sync", gateway.url, served, "--create")
    assert direct.tables() == served.tables() == ["t"]


@each("postgres", "mariadb")
def test_connect_timeout_ends_a_login_that_gets_no_answer(scene, scheme):
    port = scene.port()
    scene.own(socket.create_server(("127.0.0.1", port)))
    assert "within 1s" in assert_refused(scene, f"{scheme}://app@127.0.0.1:{port}/shop?connect_timeout=1")


@each(("postgres", "mariadb"), ("mariadb", "postgres"))
def test_silent_servers_are_left(scene, source, target):
    a, b = scene.database(source, TABLE), scene.database(target, TABLE)
    proxies = [scene.own(Proxy(scene, database)) for database in (a, b)]
    scene.follow(*(proxy.url for proxy in proxies)).wait_for('"following"')
    for key, proxy in enumerate(proxies):
        proxy.fall_silent()
        a.sql(f"INSERT INTO t VALUES ({key})")
        wait_equal(a, b)


@each(*SERVERS)
def test_a_server_that_works_on_a_long_statement_is_not_silent(scene, engine):
    a, b = scene.database("sqlite", TABLE, ROW), scene.database(engine, TABLE)
    if engine == "postgres":
        b.sql(
            "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(22); RETURN NEW; END'"
        )
    action = "EXECUTE FUNCTION slow()" if engine == "postgres" else "DO sleep(22)"
    b.sql(f"CREATE TRIGGER slow BEFORE INSERT ON t FOR EACH ROW {action}")
    scene.run("sync", a, b)
    assert_equal(a, b)
