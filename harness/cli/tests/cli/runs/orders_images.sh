#!/bin/sh
# Replaces the official images of the `orders` example in the current directory. Usage: orders_images.sh NAME
#
# The images NAME/postgres, NAME/redis and NAME/python consist of installed programs, so they need no registry.
# They have the label NAME, which every image that is built on them inherits.
set -eu
umask 022
name=$1
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

# Copies files and directories to the same paths in the image. Options are passed to tar.
copy() {
    tar --create --dereference --hard-dereference --absolute-names "$@" | tar --extract --directory "$root"
}

# Adds a shell and the shared libraries, and imports the image. Further arguments are passed to `docker import`.
import_image() {
    image=$1
    shift
    copy /bin/sh /usr/share/zoneinfo/UTC
    find "$root" -type f \( -executable -o -name '*.so*' \) -printf '/%P\n' | xargs ldd 2>/dev/null |
        grep -o '/[^ ]* (0x' | cut -d' ' -f1 | xargs realpath --no-symlinks | sort -u | copy --files-from -
    mkdir -p "$root/etc" "$root/tmp"
    chmod 755 "$root"
    chmod 1777 "$root/tmp"
    printf '%s::/:/bin/sh\n' root:x:0:0 postgres:x:999:999 nobody:x:65534:65534 >"$root/etc/passwd"
    # PostgreSQL must own its directories. The other programs don't care who owns their files.
    tar --create --owner 999 --group 999 --directory "$root" . |
        docker import --change "LABEL $name=true" "$@" - "$name/$image"
    find "$root" -mindepth 1 -delete
}

bin=$(dirname "$(find /usr/lib/postgresql -name initdb | sort -V | tail -1)")
copy --exclude bitcode --exclude 'llvmjit*' "${bin%/bin}" /usr/share/postgresql
mkdir -p "$root/var/lib/postgresql/data" "$root/var/run/postgresql"
cat >"$root/entrypoint.sh" <<'END'
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --no-sync --encoding UTF8 --pwfile /tmp/password
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    pg_ctl start --options '-c listen_addresses='
    psql --set ON_ERROR_STOP=1 --file /docker-entrypoint-initdb.d/schema.sql
    pg_ctl stop
fi
exec postgres -c 'listen_addresses=*'
END
import_image postgres --change "ENV PATH=$bin:/bin PGDATA=/var/lib/postgresql/data" --change 'USER postgres' \
    --change 'ENTRYPOINT ["sh", "-e", "/entrypoint.sh"]'

# The official image turns protected mode off too.
copy /usr/bin/redis-server /usr/bin/redis-cli
echo 'exec "$@" --protected-mode no' >"$root/entrypoint.sh"
import_image redis --change 'WORKDIR /data' --change 'ENTRYPOINT ["/bin/sh", "/entrypoint.sh"]'

# The active virtual environment already has the requirements, so the Dockerfile's pip downloads nothing.
venv=$(python3 -c 'import sys; assert sys.prefix != sys.base_prefix, "no virtual environment"; print(sys.prefix)')
stdlib=$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
copy --exclude site-packages --exclude test --exclude 'config-*' --exclude '*.opt-?.pyc' "$stdlib"
copy --exclude lib64 "$venv" /usr/bin/flock /usr/bin/true
import_image python --change "ENV PATH=$venv/bin:/usr/bin:/bin PIP_NO_INDEX=1"

sed -E -i "s#(image:|FROM) ([a-z]+):.*#\1 $name/\2#" compose.yaml Dockerfile
