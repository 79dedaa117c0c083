#!/usr/bin/env bash
# Exits with 0 if all nodes have applied the same last transaction.
for address in ${HARNESS_ADDRESSES//,/ }; do
    zxid=$(HARNESS_HOST=${address%:*} bash status.sh 'Zxid: .*') || exit
    echo "$address $zxid"
    # A new leader reports the start of its epoch, which is no transaction.
    [[ $zxid == *00000000 ]] && continue
    [ "$zxid" = "${first:=$zxid}" ] || exit
done
