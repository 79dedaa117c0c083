#!/bin/sh
# Simulates a power failure on a real file system, without the harness.
#
# The file system lives in an image on a loop device. A copy of that image contains what the kernel has sent to the
# disk, but nothing that is still in its cache. Mounting the copy replays the journal, as a reboot would. This doesn't
# simulate a disk's own cache, so no write is torn or reordered.
#
# Usage:     power-cut.sh ext4|xfs|btrfs PROGRAM    (as root)
# Steps:     PROGRAM setup DIRECTORY                its files are then synced
#            PROGRAM write DIRECTORY >OUTPUT        the power fails when it exits
#            PROGRAM check DIRECTORY OUTPUT
# Exit code: 0 the check passed, 1 it failed, 255 anything else.
set -eu

if [ $# != 2 ]; then
    echo "usage: $0 ext4|xfs|btrfs PROGRAM" >&2
    exit 255
fi
# Keep the mounts and ports private. The PID namespace also kills any process that the program leaves behind.
if [ $$ != 1 ]; then
    unshare --mount true || exit 255
    exec unshare --mount --net --pid --fork --mount-proc sh "$0" "$@"
fi
file_system=$1
program=$2

scratch=$(mktemp -d)
code=255
trap 'umount --quiet --lazy "$scratch/disk" || true; rm -r "$scratch"; exit $code' EXIT
ip link set lo up
mkdir "$scratch/disk"
truncate --size 512M "$scratch/before.img"
"mkfs.$file_system" -q "$scratch/before.img" >/dev/null
mount -o loop "$scratch/before.img" "$scratch/disk"
data=$scratch/disk/data
mkdir "$data"

"$program" setup "$data"
sync --file-system "$data"
"$program" write "$data" >"$scratch/output"

# Copy the image before unmounting it, because unmounting flushes the cache.
cp --sparse=always "$scratch/before.img" "$scratch/after.img"
umount "$scratch/disk"
mount -o loop "$scratch/after.img" "$scratch/disk"

if "$program" check "$data" "$scratch/output"; then code=0; else code=1; fi
