"""Exits with 0 if this node is the primary. It runs several times a second, and importing pymongo takes too long."""

import os
import socket
import struct
import sys

OP_MSG = 2013
# The fields of {"isMaster": 1, "$db": "admin"} in BSON, and the field {"ismaster": true}.
FIELDS = b"\x10isMaster\0\x01\0\0\0" + b"\x02$db\0\x06\0\0\0admin\0"
IS_PRIMARY = b"\x08ismaster\0\x01"

document = struct.pack("<i", len(FIELDS) + 5) + FIELDS + b"\0"
# A header, no flags, and a section with one document.
request = struct.pack("<iiiiIB", len(document) + 21, 1, 0, OP_MSG, 0, 0) + document

with socket.create_connection((os.environ["HARNESS_HOST"], int(os.environ["HARNESS_PORT"]))) as connection:
    connection.sendall(request)
    response = connection.makefile("rb")
    [length] = struct.unpack("<i", response.read(4))
    sys.exit(0 if IS_PRIMARY in response.read(length - 4) else 1)
