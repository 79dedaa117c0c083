"""What a server may expect of sockets, files and signals. It must pass on a real machine and in virtual time."""

import errno
import fcntl
import os
import select
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time

HOST = sys.argv[1]


def fails_with(number, call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        assert error.errno == number, error
    else:
        raise AssertionError(f"{call} has succeeded")


def connected():
    with socket.create_server((HOST, 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        server, peer = listener.accept()
        assert peer == client.getsockname() == server.getpeername()
        assert client.getpeername() == listener.getsockname() == server.getsockname()
        return client, server


def addresses_are_taken_and_refused():
    with socket.create_server((HOST, 0)) as listener:
        address = listener.getsockname()
        fails_with(errno.EADDRINUSE, socket.socket().bind, address)
    fails_with(errno.ECONNREFUSED, socket.socket().connect, address)
    fails_with(errno.EADDRNOTAVAIL, socket.socket().bind, ("192.0.2.1", 0))
    fails_with(errno.ENOTCONN, socket.socket().getpeername)

    client = socket.socket()
    client.setblocking(False)
    assert client.connect_ex(address) == errno.EINPROGRESS
    select.select([], [client], [])
    assert client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNREFUSED


def options_are_kept():
    client, _server = connected()
    assert client.getsockopt(socket.SOL_SOCKET, socket.SO_DOMAIN) == socket.AF_INET
    assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY) == 0
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY) == 1


def long_write_arrives_before_the_end():
    client, server = connected()
    data = os.urandom(5_000_000)

    def send():
        assert client.send(data) == len(data)
        client.shutdown(socket.SHUT_WR)

    threading.Thread(target=send).start()
    assert server.makefile("rb").read() == data
    server.sendall(b"thanks")
    assert client.recv(10) == b"thanks"


def unread_bytes_reset_a_connection():
    client, server = connected()
    client.sendall(b"unread")
    select.select([server], [], [])
    server.close()
    fails_with(errno.ECONNRESET, client.recv, 1)


def reply_is_read_before_a_reset():
    client, server = connected()
    server.sendall(b"reply")
    server.close()
    client.sendall(b"late")
    time.sleep(0.05)
    assert client.recv(10) == b"reply"


def close_without_lingering_is_a_reset():
    client, server = connected()
    server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    server.close()
    fails_with(errno.ECONNRESET, client.recv, 1)


def read_can_wait_for_all():
    client, server = connected()
    server.shutdown(socket.SHUT_RD)
    client.sendall(b"ignored")
    server.sendall(b"ab")
    threading.Timer(0.05, server.sendall, [b"cd"]).start()
    assert client.recv(4, socket.MSG_WAITALL) == b"abcd"


def pipe_carries_more_than_it_holds():
    counted = subprocess.check_output("head -c 3000000 /dev/zero | (sleep 0.1; wc -c)", shell=True)
    assert int(counted) == 3_000_000


def files_have_the_time_of_the_clock():
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        time.sleep(0.2)
        file.write(b"new")
        assert abs(os.stat(file.name).st_mtime - time.time()) < 0.15


def lock_is_awaited():
    with tempfile.NamedTemporaryFile() as first, open(first.name) as second:
        fcntl.flock(first, fcntl.LOCK_EX)
        began = time.monotonic()
        threading.Timer(0.1, fcntl.flock, [first, fcntl.LOCK_UN]).start()
        fcntl.flock(second, fcntl.LOCK_EX)
        assert time.monotonic() - began >= 0.1


def stopped_process_continues():
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        time.sleep(0.5)
        os.write(writer, b"done")
        os._exit(0)
    os.kill(child, signal.SIGSTOP)
    assert not select.select([reader], [], [], 0.7)[0]
    os.kill(child, signal.SIGCONT)
    assert os.read(reader, 4) == b"done"
    os.waitpid(child, 0)


addresses_are_taken_and_refused()
options_are_kept()
long_write_arrives_before_the_end()
unread_bytes_reset_a_connection()
reply_is_read_before_a_reset()
close_without_lingering_is_a_reset()
read_can_wait_for_all()
pipe_carries_more_than_it_holds()
files_have_the_time_of_the_clock()
lock_is_awaited()
stopped_process_continues()
