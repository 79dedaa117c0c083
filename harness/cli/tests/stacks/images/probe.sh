#!/bin/sh
# Prints what a container sees, one observation per line. The first argument names a function below.
set -eu

process() {
    # By default, Docker uses the container's ID as its host name.
    env | sed -E 's/^HOSTNAME=[0-9a-f]{12}$/HOSTNAME=CONTAINER_ID/'
    id
    echo "directory $(pwd)"
    echo "umask $(umask)"
    for argument; do
        echo "argument <$argument>"
    done
}

# Describes every file below these paths.
files() {
    paths=$(find "$@")
    for path in $paths; do
        stat --printf '%n is a %F with mode %a\n%n belongs to %u:%g\n' "$path"
        if [ -w "$path" ]; then echo "$path is writable"; else echo "$path is read-only"; fi
        # The harness would redact the contents of a secret.
        if [ -f "$path" ]; then echo "$path has the checksum $(cksum <"$path")"; fi
    done
    sed -n 's|^[^ ]* \(/mnt/memory[^ ]*\) |\1 is mounted as |p' /proc/mounts
}

address() {
    getent ahostsv4 "$1" | sed -n '1s/ .*//p'
}

# Resolves these names. Addresses differ between runs, so the address of one of $SERVICES is shown as its name.
names() {
    replacements="s/^$/nothing/; s/^$(address "$(uname -n)")$/this container/"
    for service in $SERVICES; do
        replacements="$replacements; s/^$(address "$service")$/$service/"
    done
    for name; do
        echo "$name resolves to $(echo "$(address "$name")" | sed "$replacements")"
    done
}

# Lists the files that other services have created so far.
events() {
    echo started after $(ls /events)
}

"$@"
