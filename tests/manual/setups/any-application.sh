# shellcheck shell=bash
# The folder that `syncline init --mirror app.db --backup "$PWD/backups"` writes.

syncline init --node a=https://127.0.0.1:8080 b=https://127.0.0.1:8180 c=https://127.0.0.1:8280 --out prod || return
for node in a b c; do
    sed -i '/^preset = /d' "prod/$node/syncline.toml"
    cat >>"prod/$node/syncline.toml" <<END
preset = "mirror"
acknowledge = "quorum"
mirror.source = "$PWD/$node/app.db"
backup.to = "$PWD/backups"
END
done
