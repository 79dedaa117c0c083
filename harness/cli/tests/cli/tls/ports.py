"""Three nodes of each server with TLS on all links: who gets in at which port."""

import http.client
import itertools
import os
import resource
import shutil
import ssl
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import servers
from servers import HOST, Node, WithCertificates, ask, connect, context, get, members, output, run, settled, wait_until

CLIENT = "--cacert ca.crt --cert client.crt --key client.key"
# The preface of HTTP/2, and empty settings.
HTTP2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
# Many TLS records, and more than one write takes.
LARGE = "0123456789" * 20_000
STRANGERS = 1000 if os.environ.get("HARNESS_NIGHT") else 300


def client_hello() -> bytes:
    sent = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context().wrap_bio(ssl.MemoryBIO(), sent, server_hostname=HOST).do_handshake()
    return sent.read()


class Ports(WithCertificates):
    """What holds for every server. The first node has metrics with TLS, and the others without."""

    command: Callable[[Node], str]
    # A request for the port for clients.
    request = get("/")
    nodes: list[Node]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        servers.authority("other")
        servers.issue("foreign", issuer="other")
        servers.issue("expired", at="2020-01-01")
        cls.nodes = [Node(cls, name) for name in ["n1", "n2", "n3"]]
        for node, scheme in zip(cls.nodes, ["https", "http", "http"], strict=True):
            metrics = f"--listen-metrics-urls {scheme}://{HOST}:{node.metrics}"
            node.start(f"{cls.command(node)} {members(cls.nodes)} {metrics}")
        for node in cls.nodes:
            node.wait_for("link is up")

    def setUp(self) -> None:
        for node, tls in zip(self.nodes, [context(), None, None], strict=True):
            wait_until("the nodes are healthy", lambda n=node, t=tls: b" 200 " in ask(n.metrics, t, get("/health")))

    def ports(self) -> list[tuple[int, str | None, bytes]]:
        """The ports of the first node, each with its protocol and a request."""
        node = self.nodes[0]
        return [(node.client, None, self.request), (node.peer, "h2", HTTP2), (node.metrics, None, get("/metrics"))]

    def test_stranger_is_refused_with_one_line(self) -> None:
        node = self.nodes[0]
        strangers = {None: "no certificate", "foreign": "not signed by a trusted CA", "expired": "has expired"}
        for (port, protocol, request), certificate in itertools.product(self.ports(), strangers):
            for version in [ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2]:
                known, stranger = context("client", protocol), context(certificate, protocol)
                known.maximum_version = stranger.maximum_version = version
                self.assertEqual(ask(port, stranger, request), b"", (port, certificate, version))
                self.assertNotEqual(ask(port, known, request), b"", (port, version))
        for port, _, request in self.ports():
            # At most an alert of TLS.
            self.assertIn(ask(port, None, request)[:1], [b"", b"\x15"])
            for reason in [*strangers.values(), "does not speak TLS"]:
                wait_until(f"the log says {reason}", lambda p=port, r=reason: node.lines(f"port={HOST}:{p} ", r))
                self.assertEqual(len(node.lines(f"port={HOST}:{port} ", reason)), 1, node.log())
        self.assertEqual(node.lines("accepts connections without") + node.lines("will not accept"), [])

    def test_open_address_serves_only_health_and_metrics(self) -> None:
        requests = [("GET", "/metrics"), ("GET", "/"), ("GET", "/version"), ("POST", "/v3/kv/range")]
        requests += [("POST", "/etcdserverpb.Cluster/MemberList"), ("POST", "/cluster.peer.v1.Peer/Roster")]
        statuses = []
        for method, path in requests:
            with closing(http.client.HTTPConnection(HOST, self.nodes[1].metrics)) as connection:
                connection.request(method, path)
                statuses.append(connection.getresponse().status)
        self.assertEqual(statuses, [200, 404, 404, 404, 404, 404])

    def test_unfinished_handshakes_keep_no_caller_out(self) -> None:
        _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        hello = client_hello()
        for (port, protocol, request), sent in itertools.product(self.ports(), [b"", hello[:100], hello]):
            with ExitStack() as stack:
                for _ in range(STRANGERS):
                    stranger = stack.enter_context(connect(port, None))
                    with suppress(ConnectionError):
                        stranger.sendall(sent)
                self.assertNotEqual(ask(port, context("client", protocol), request), b"", (port, len(sent)))

    def test_replaced_certificate_is_used_once_complete(self) -> None:
        def shown() -> set[str]:
            names = set()
            for port, protocol, _ in self.ports():
                with connect(port, context("client", protocol)) as connection:
                    names.add(connection.getpeercert()["subject"][-1][0][1])
            return names

        servers.issue("renewed")
        shutil.copy("renewed.crt", "node.crt")
        self.assertEqual(shown() | shown(), {"node"})
        self.nodes[0].wait_for("does not belong to")
        shutil.copy("renewed.key", "node.key")
        self.assertEqual(shown(), {"renewed"})
        self.nodes[0].wait_for("new connections use them")
        # One line for clients, and one for peers.
        self.assertEqual(len(self.nodes[0].lines("previous ones stay in use", "does not belong to")), 2)

        # An authority that is added is trusted, until it is removed again.
        trusted, port = Path("ca.crt").read_text(), self.nodes[0].client
        Path("ca.crt").write_text(trusted + Path("other.crt").read_text())
        self.assertNotEqual(ask(port, context("foreign"), self.request), b"")
        Path("ca.crt").write_text(trusted)
        self.assertEqual(ask(port, context("foreign"), self.request), b"")


class RaftNodePorts(Ports):
    command = staticmethod(lambda node: f"{servers.raft_node(node)} --election-timeout 1000")

    def etcdctl(self, node: Node) -> str:
        return f"etcdctl {CLIENT} --dial-timeout 30s --command-timeout 30s --endpoints https://{HOST}:{node.client}"

    def test_etcdctl_writes_reads_and_operates(self) -> None:
        first, second, third = map(self.etcdctl, self.nodes)
        settled(f"{first} put large", LARGE)
        self.assertEqual(settled(f"{second} get large --print-value-only").strip(), LARGE)
        for command in ["endpoint status", "endpoint health", "endpoint hashkv", "defrag", "snapshot save saved"]:
            settled(f"{third} {command}")

    def test_new_member_joins(self) -> None:
        new = Node(type(self), "n4")
        add = f"{self.etcdctl(self.nodes[0])} member add n4 --learner --peer-urls https://{HOST}:{new.peer}"
        wait_until("the member is added", lambda: run(add).returncode == 0 or "exists" in run(add).stderr)
        new.start(f"{self.command(new)} {members([*self.nodes, new])} --initial-cluster-state existing")
        new.wait_for("peer connected")


class CacheServerPorts(Ports):
    command = staticmethod(servers.cache_server)
    request = b"PING\r\n"

    def redis_cli(self, node: Node) -> str:
        return f"redis-cli --tls {CLIENT} -c -h {HOST} -p {node.client}"

    def test_redis_cli_writes_and_reads(self) -> None:
        first, second, _ = map(self.redis_cli, self.nodes)
        settled(f"{first} cache status", expected="smallest_set:3")
        for key in "abc":
            settled(f"{first} -x set {key}", LARGE, expected="OK")
            settled(f"{second} get {key}", expected=LARGE)
        self.assertIn("copies move", output(f"cache-server plan --node {HOST}:{self.nodes[0].client} --add 1 {CLIENT}"))

    def test_replies_wait_for_a_full_socket(self) -> None:
        alone = Node(type(self), "alone")
        alone.start(self.command(alone))
        alone.wait_for("listens")
        output(f"{self.redis_cli(alone)} -x set large", LARGE)
        with connect(alone.client, context()) as connection, connection.makefile("rb") as replies:
            connection.sendall(b"GET large\r\n" * 50 + b"QUIT\r\n")
            # Meanwhile, the replies fill the socket of the first client.
            self.assertEqual(ask(alone.client, context(), self.request), b"+PONG\r\n")
            self.assertTrue(replies.read() == f"${len(LARGE)}\r\n{LARGE}\r\n".encode() * 50 + b"+OK\r\n")

    def test_with_a_new_node(self) -> None:
        new = Node(type(self), "n4")
        new.start(f"{self.command(new)} {members([*self.nodes, new])} --initial-cluster-state existing")
        first = self.redis_cli(self.nodes[0])
        wait_until("the new node has slots", lambda: str(new.client) in output(f"{first} cluster slots").split())


class EventStorePorts(Ports):
    command = staticmethod(servers.event_store)

    def test_subcommands_append_and_read(self) -> None:
        first, second, third = (f"--url https://{HOST}:{node.client}" for node in self.nodes)
        settled(f"event-store append orders Placed '{{\"item\": 7}}' {first} {CLIENT}")
        self.assertIn("Placed", settled(f"event-store read orders {second} {CLIENT}"))
        settled(f"event-store projection list {second} {CLIENT}")
        query = run(f"event-store query absent --key 7 {second} {CLIENT.replace('--key', '--cert-key')}")
        self.assertIn("absent", query.stderr)
        settled(f"etcdctl {CLIENT} --endpoints {second.split()[1]} member list", expected="n3, https://")

        self.assertIn("if it uses TLS", run(f"event-store read orders {third.replace('https', 'http')}").stderr)
        for flags, code, said in [
            ("", 1, "needs --cacert"),
            ("--cacert ca.crt", 1, "requires a client certificate"),
            ("--cacert other.crt", 1, "not signed by a trusted CA"),
            ("--cacert missing.crt", 254, "--cacert missing.crt"),
        ]:
            done = run(f"event-store read orders {third} {flags}")
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertIn(said, done.stderr)
