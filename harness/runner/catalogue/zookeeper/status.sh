#!/usr/bin/env bash
# Prints the parts of a node's status that match $1, and fails if there are none.
exec 3<>"/dev/tcp/$HARNESS_HOST/$HARNESS_PORT" || exit
echo srvr >&3
grep --extended-regexp --only-matching "$1" <&3
