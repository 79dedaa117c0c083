"""TCP sockets, and network interfaces."""

import ctypes
import os
import select
import signal
import socket
import struct

from probe import HOST, attempt, buffer, call, probe, vector, words

SIOCGIFCONF = 0x8912


def address(port):
    return buffer(struct.pack("<H", socket.AF_INET) + struct.pack(">H4s8x", port, socket.inet_aton(HOST)))


def connected():
    with socket.create_server((HOST, 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        return client, listener.accept()[0]


def events(file, awaited):
    poller = select.poll()
    poller.register(file, awaited)
    return poller.poll()[0][1]


@probe
def both_ends_agree_on_addresses():
    listener = call("socket", socket.AF_INET, socket.SOCK_STREAM, 0)
    results = [call("bind", listener, address(0), 16), call("listen", listener, 5)]
    bound, local, peer, accepted = (buffer(16) for _ in range(4))
    call("getsockname", listener, bound, words(16))
    for accept in ["accept", "accept4"]:
        client = call("socket", socket.AF_INET, socket.SOCK_STREAM, 0)
        results.append(call("connect", client, bound, 16))
        server = call(accept, listener, accepted, words(16), 0)
        call("getsockname", client, local, words(16))
        call("getpeername", server, peer, words(16))
        results.append(local.raw == peer.raw == accepted.raw)
    return results


@probe
def every_transfer_moves_bytes():
    client, server = connected()
    file, data, length = os.memfd_create("sent"), buffer(b"ab"), words(16)
    os.write(file, b"xyz")
    pieces, sender = vector(data), buffer(16)
    message = words(0, 0, ctypes.addressof(pieces), 1, 0, 0, 0)
    results = [
        call("sendto", client.fileno(), data, 2, 0, address(1), 16),
        call("sendmsg", client.fileno(), message, 0),
        call("sendfile", client.fileno(), file, words(1), 2),
    ]
    client.close()
    events(server, select.POLLRDHUP)

    message = words(ctypes.addressof(sender), 16, ctypes.addressof(pieces), 1, 0, 0, 0)
    results += [call("recvfrom", server.fileno(), data, 2, 0, sender, length), length.raw]
    results += [call("recvmsg", server.fileno(), message, 0), message.raw[8:12]]
    return results, call("readv", server.fileno(), pieces, 1), data.raw


@probe
def connect_can_be_repeated():
    server, client = socket.socket(), socket.socket()
    server.bind((HOST, 0))
    results = [attempt(client.connect, server.getsockname())]
    server.listen()
    results.append(attempt(client.connect, server.getsockname()))

    nonblocking = socket.socket()
    nonblocking.setblocking(False)
    results.append(nonblocking.connect_ex(server.getsockname()))
    events(nonblocking, select.POLLOUT)
    return results, [nonblocking.connect_ex(server.getsockname()) for _ in range(2)]


@probe
def half_close_is_not_a_hangup():
    client, server = connected()
    client.send(b"x")
    client.shutdown(socket.SHUT_WR)
    events(server, select.POLLRDHUP)
    return events(server, select.POLLIN | select.POLLRDHUP), server.recv(5), server.recv(5)


@probe
def reset_is_reported_once():
    client, server = connected()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()
    return events(server, select.POLLIN), attempt(server.recv, 1), attempt(server.recv, 1), attempt(server.send, b"x")


@probe
def second_write_to_a_closed_peer_fails():
    client, server = connected()
    client.close()
    results = [server.recv(1), server.send(b"x")]
    events(server, 0)
    return results, attempt(server.send, b"x")


@probe
def many_small_writes_fit():
    client, _server = connected()
    client.setblocking(False)
    return {attempt(client.send, b"small") for _ in range(1000)}


@probe
def accepted_socket_inherits_options():
    listener = socket.create_server((HOST, 0))
    call("setsockopt", listener.fileno(), socket.IPPROTO_TCP, socket.TCP_NODELAY, words(1), 4)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("qq", 0, 100_000))
    _client = socket.create_connection(listener.getsockname())
    select.select([listener], [], [])
    server, state = listener.accept()[0], buffer(1)
    call("getsockopt", server.fileno(), socket.IPPROTO_TCP, socket.TCP_INFO, state, words(1))
    return server.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY), state.raw, attempt(server.recv, 1)


@probe
def signal_ends_a_wait_for_all_bytes():
    client, server = connected()
    client.send(b"ab")
    events(server, select.POLLIN)
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)
    return server.recv(4, socket.MSG_WAITALL)


@probe
def interfaces_include_the_own_address():
    udp, entries = socket.socket(type=socket.SOCK_DGRAM), buffer(4000)
    call("ioctl", udp.fileno(), SIOCGIFCONF, words(len(entries), ctypes.addressof(entries)))
    addresses = [socket.inet_ntoa(entries[start + 20 : start + 24]) for start in range(0, len(entries), 40)]
    udp.connect((HOST, 9))
    return HOST in addresses, udp.getsockname()[0] == HOST, "lo" in dict(socket.if_nameindex()).values()


@probe
def short_write_causes_no_edge_event():
    client, server = connected()
    poller = select.epoll()
    poller.register(client, select.EPOLLOUT | select.EPOLLET)
    at_first = len(poller.poll(0))
    client.send(b"a")
    return at_first, server.recv(1), len(poller.poll(0))


@probe
def short_and_long_writes_keep_their_order():
    client, server = connected()
    client.setblocking(False)
    pieces = [b"a", b"b" * 5000, b"c"]
    sent = [client.send(piece) for piece in pieces]
    client.shutdown(socket.SHUT_WR)
    return sent, attempt(client.send, b"d"), server.makefile("rb").read() == b"".join(pieces)
