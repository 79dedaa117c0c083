#!/bin/sh
# Calls the Erlang function $1 on a node, and prints the part of its result that matches $2. rabbitmqctl would need a
# second of processor time for that.
erl_call -address "$HARNESS_HOST:25672" -c harness -R -timeout 2 -a "$1" | grep -o "$2"
