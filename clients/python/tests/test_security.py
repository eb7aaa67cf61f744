"""A node with TLS from a private authority, and tokens."""

import shutil
import ssl
import subprocess
from unittest import mock

import pytest
import sqlalchemy as sa
from nodes import PROGRAM, Node
from sqlalchemy.ext.asyncio import create_async_engine

import syncline

CERTIFICATES = """
    key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    openssl req -x509 $key -days 2 -subj /CN=authority -addext keyUsage=keyCertSign -keyout ca.key -out ca.pem
    openssl req -x509 $key -days 2 -subj /CN=node -CA ca.pem -CAkey ca.key -keyout node.key -out node.pem \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
"""


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("guarded")) as node:
        here = node.directory
        subprocess.run(["sh", "-ec", CERTIFICATES], cwd=here, check=True, capture_output=True)
        node.tokens = {}
        for scope in ("ddl", "read"):
            command = [PROGRAM, "token", "create", scope, "--scope", f"*:{scope}", "--file", "tokens"]
            node.tokens[scope] = subprocess.check_output(command, cwd=here, text=True).strip()
        node.url = f"https://127.0.0.1:{node.port}"
        node.ca = here / "ca.pem"
        node.configure(
            f'[tls]\nmode = "files"\ncert = "{here}/node.pem"\nkey = "{here}/node.key"\n'
            f'[auth]\nmode = "tokens"\ntokens_file = "{here}/tokens"\n' + node.database("main", "default = true")
        )
        yield node.start(lambda: error_of(node.url, node.tokens["ddl"], ca=node.ca) is None)


def error_of(url, token, sql="SELECT 1", **options):
    db = syncline.connect(url, token, **options)
    try:
        db.execute(sql)
    except syncline.Error as error:
        return error
    finally:
        db.close()


def test_a_token_may_do_what_its_scope_allows(guarded):
    create = "CREATE TABLE t (a)"
    assert error_of(guarded.url, None, ca=guarded.ca).code == "AUTH_REQUIRED"
    assert error_of(guarded.url, "wrong", ca=guarded.ca).code == "AUTH_REQUIRED"
    assert error_of(guarded.url, guarded.tokens["read"], create, ca=guarded.ca).code == "AUTH_SCOPE"
    assert error_of(f"{guarded.url}?token={guarded.tokens['ddl']}&ca={guarded.ca}", None, create) is None


def test_a_token_goes_over_a_plain_link_only_with_consent(monkeypatch):
    """No statement runs, so nothing connects."""
    monkeypatch.delenv("SYNCLINE__TLS__MODE", raising=False)
    for url in ("http://db.example", "http://10.0.0.1:1", "https://a,http://b", "http://localhost,b"):
        with pytest.raises(syncline.ProgrammingError, match="unencrypted"):
            syncline.connect(url, "secret")
        syncline.connect(url).close()
        syncline.connect(f"{url}?token=secret").close()
    for url in ("http://LocalHost", "http://127.0.0.2:1", "http://[::1]:1", "https://db.example"):
        syncline.connect(url, "secret").close()
    engine = sa.create_engine("syncline://:secret@db.example:1")
    arguments, options = engine.dialect.create_connect_args(engine.url)
    syncline.connect(*arguments, **options).close()

    monkeypatch.setenv("SYNCLINE__TLS__MODE", "external")
    syncline.connect("http://db.example", "secret").close()


def test_the_certificate_and_its_name_are_checked(guarded):
    assert "certificate verify failed" in str(error_of(guarded.url, guarded.tokens["ddl"]))
    by_other_name = guarded.url.replace("127.0.0.1", "localhost")
    assert "mismatch" in str(error_of(by_other_name, guarded.tokens["ddl"], ca=guarded.ca))


def test_sqlalchemy_takes_the_token_as_the_password(guarded):
    engine = sa.create_engine(f"syncline+https://:{guarded.tokens['read']}@127.0.0.1:{guarded.port}?ca={guarded.ca}")
    with engine.connect() as connection:
        assert connection.scalar(sa.select(1)) == 1
    engine.dispose()


@pytest.mark.parametrize(("scheme", "query"), [("syncline+https", ""), ("sqlite+syncline", "&tls=on")])
async def test_an_async_engine_sends_and_receives_large_values_over_tls(guarded, scheme, query):
    engine = create_async_engine(
        f"{scheme}://:{guarded.tokens['read']}@127.0.0.1:{guarded.port}?ca={guarded.ca}{query}"
    )
    text = "x" * 5_000_000
    async with engine.connect() as connection:
        assert await connection.scalar(sa.select(sa.literal(text))) == text
    await engine.dispose()


def test_certificates_are_loaded_again_only_if_their_file_changes(guarded, tmp_path):
    ca = shutil.copy(guarded.ca, tmp_path)
    with mock.patch("ssl.create_default_context", wraps=ssl.create_default_context) as load:
        for _ in range(3):
            assert error_of(guarded.url, guarded.tokens["read"], ca=ca) is None
    assert load.call_count == 1
    subprocess.run(["sh", "-ec", CERTIFICATES], cwd=tmp_path, check=True, capture_output=True)
    assert "certificate verify failed" in str(error_of(guarded.url, guarded.tokens["read"], ca=ca))
