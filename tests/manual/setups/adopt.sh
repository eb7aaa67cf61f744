# shellcheck shell=bash
# A PostgreSQL database with one table that can be adopted, and one that cannot.

export PG=postgres://syncline@127.0.0.1/store
psql -qc "CREATE DATABASE store OWNER syncline" || return
psql "$PG" -q -v ON_ERROR_STOP=1 <<'SQL'
CREATE TABLE goods (id bigint PRIMARY KEY, name text, price numeric(10,2) DEFAULT 0);
INSERT INTO goods VALUES (1, 'lamp', 5.35);
CREATE TABLE visits (id bigint PRIMARY KEY, address inet);
SQL
