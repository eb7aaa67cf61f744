# shellcheck shell=bash
# A shop with three orders in MariaDB, and two empty databases in PostgreSQL.

psql -qc "CREATE USER syncline" -c "CREATE DATABASE shop OWNER syncline" -c "CREATE DATABASE reports OWNER syncline" &&
    mariadb -e "CREATE DATABASE shop; CREATE USER syncline@localhost" &&
    mariadb shop -e "CREATE TABLE orders (id int AUTO_INCREMENT PRIMARY KEY, item text)" &&
    mariadb shop -e "INSERT INTO orders (item) VALUES ('lamp'), ('desk'), ('chair')"
