# shellcheck shell=bash
# A leader on port 8080 (job 1) and its follower on port 8180 (job 2), with the empty table `orders`.

cat >a.toml <<'END'
[node]
name = "a"
data_dir = "a"

[databases.main]
preset = "leader"
END

cat >b.toml <<'END'
[node]
name = "b"
data_dir = "b"
listen = "127.0.0.1:8180"
admin_listen = "127.0.0.1:8179"

[databases.main]
follow = ["http://127.0.0.1:8080"]
END

syncline serve -c a.toml 2>a.log &
syncline serve -c b.toml 2>b.log &
until syncline cluster status http://127.0.0.1:8079 2>&1 | grep -q counts; do sleep 0.1; done
syncline shell http://127.0.0.1:8080 -c "CREATE TABLE orders (id INTEGER PRIMARY KEY, total)"
