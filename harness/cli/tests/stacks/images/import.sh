#!/bin/sh
# Usage: import.sh probe|mariadb|postgres NAME
# Creates an image from this machine's programs, so that the tests need no registry.
set -eu
kind=$1
name=$2
here=$(dirname "$0")
umask 022
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

add_files() {
    cp --recursive --dereference --parents --update "$@" "$root"
}

# Adds programs together with their shared libraries.
add_programs() {
    for program; do
        path=$(PATH=/usr/bin:/usr/sbin command -v "$program") || { echo "$program is not installed" >&2; exit 1; }
        add_files "$path" $(ldd "$path" 2>/dev/null | grep -o '/[^ ]* (0x' | cut -d' ' -f1)
    done
}

chmod 755 "$root"
mkdir -p "$root/etc" "$root/usr/local/bin"
mkdir -m 1777 "$root/tmp"
printf 'root:x:0:0::/root:/bin/sh\napp:x:999:999::/home/app:/bin/sh\n' >"$root/etc/passwd"
printf 'root:x:0:\napp:x:999:\nstaff:x:50:app\n' >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
add_programs /bin/sh cat chmod chown env id ls mkdir sed sleep touch uname
search_path=/usr/local/bin:/usr/bin:/usr/sbin:/bin

case $kind in
probe)
    add_programs cksum find getent redis-server stat
    install -m 755 "$here/probe.sh" "$root/usr/local/bin/probe"
    mkdir -m 750 "$root/seeded" "$root/covered"
    echo image | tee "$root/seeded/from-image" >"$root/covered/from-image"
    set -- -c 'ENV FROM_IMAGE=image OVER_IMAGE=image' -c 'USER app' -c 'WORKDIR /tmp'
    ;;
mariadb)
    add_programs dirname hostname mariadb-install-db mariadbd my_print_defaults
    # The directory's name depends on the version.
    add_files $(ls -d /usr/share/mysql /usr/share/mariadb 2>/dev/null)
    install -m 755 "$here/mariadb.sh" "$root/usr/local/bin/docker-entrypoint.sh"
    set -- -c 'ENTRYPOINT ["docker-entrypoint.sh"]' -c 'CMD ["mariadbd"]' -c 'VOLUME /var/lib/mysql'
    ;;
postgres)
    server=$(ls -v /usr/lib/postgresql/*/bin/postgres | tail -n 1)
    prefix=${server%/bin/postgres}
    add_programs locale "$server" "$prefix/bin/initdb"
    add_files "$prefix/lib/plpgsql.so" "$prefix/lib/dict_snowball.so"
    add_files "/usr/share/postgresql/${prefix##*/}" /usr/share/zoneinfo/UTC
    install -m 755 "$here/postgres.sh" "$root/usr/local/bin/docker-entrypoint.sh"
    search_path=$search_path:$prefix/bin
    set -- -c 'ENTRYPOINT ["docker-entrypoint.sh"]' -c 'CMD ["postgres"]' -c 'USER app' -c 'ENV PGDATA=/tmp/data'
    ;;
esac
tar --create --owner 0 --group 0 --directory "$root" . | docker import -c "ENV PATH=$search_path" "$@" - "$name"
