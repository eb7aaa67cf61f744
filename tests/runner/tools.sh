# Part of ./test: finds and installs the servers, clients and tools that the tests use.

has() { command -v "$1" >/dev/null 2>&1; }
has_postgres() { compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null; }
has_mariadb() { { [ -x /usr/sbin/mariadbd ] || has mariadbd; } && has mariadb-install-db && has mariadb; }
has_chromium() { has chromium || has chromium-browser || has google-chrome; }
has_pgbouncer() { [ -x /usr/sbin/pgbouncer ] || has pgbouncer; }
has_nginx() { [ -x /usr/sbin/nginx ] || has nginx; }

# What the first steps need. The rest is installed beside the build.
install_compilers() {
    has cc || { apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -y -q gcc libc6-dev; }
    cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
}

install_packages() {
    local missing=()
    has node && has npm || missing+=(nodejs npm)
    python3 -c 'import venv, ensurepip' 2>/dev/null || missing+=(python3 python3-venv)
    has_postgres || missing+=(postgresql)
    has_pgbouncer || missing+=(pgbouncer)
    has_mariadb || missing+=(mariadb-server)
    has_nginx || missing+=(nginx)
    has pgrep || missing+=(procps)
    has shellcheck || missing+=(shellcheck)
    has jq || missing+=(jq)
    has curl || missing+=(curl)
    has sqlite3 || missing+=(sqlite3)
    has openssl || missing+=(openssl)
    has_chromium || missing+=(chromium)
    has certutil || missing+=(libnss3-tools)
    has mvn || missing+=(maven)
    has go || missing+=(golang-go)
    ! will_run applications || has fossil || missing+=(fossil)
    ! will_run static || has musl-gcc || missing+=(musl-tools)
    if [ ${#missing[@]} -gt 0 ]; then
        if [ "$(id -u)" != 0 ]; then
            echo "not root: cannot install ${missing[*]}"
        else
            apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -y -q "${missing[@]}"
            # These packages start a server for everybody; the tests start their own.
            [[ " ${missing[*]} " != *" nginx "* ]] || service nginx stop
            [[ " ${missing[*]} " != *" mariadb-server "* ]] || service mariadb stop
        fi
    fi
}

step_install() {
    # The tests import few of the installed modules, and Python compiles those at their first use.
    export PIP_COMPILE=false
    install_packages
    if has npm; then
        tests/clients/install javascript
        tests/mirror/install
    fi
    if has python3; then
        tests/clients/install hash driver kubernetes
        clients/python/tests/django/install 5.2 6.1 ${SYNCLINE_LONG:+wagtail}
        tests/logs/install
        if has mvn; then tests/clients/install tools; fi
        ! will_run applications || tests/applications/install
    fi
    if has micromamba; then tests/clients/install python; fi
    if [[ $tier =~ all|long ]]; then tests/clients/install rust; fi
    if has go; then tests/clients/install go; fi
    tests/brokers/install
    if [ $tier = long ]; then
        if has micromamba; then tests/brokers/install minio; fi
        if has npm; then tests/brokers/install azurite; fi
    fi
    if will_run newest && has micromamba; then tests/logs/install newest; fi
    if will_run mutants && ! has cargo-mutants; then
        cargo install cargo-mutants --version 27.1.0 --locked --debug --root target/tools
    fi
}
