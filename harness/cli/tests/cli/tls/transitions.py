"""Changes the peer credentials of a running cluster of each server, one node at a time, while a client writes."""

import itertools
import signal
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path

import servers
from servers import HOST, TIMEOUT, Node, WithCertificates, ask, get, members, run, settled, wait_until

CLIENT = "--cacert ca.crt --cert client.crt --key client.key"
FINISHED = "the credential transition has finished"


@dataclass(frozen=True)
class Credentials:
    """The peer password, which is also the name of its file, and whether all ports use TLS."""

    password: str = ""
    tls: bool = False

    @property
    def scheme(self) -> str:
        return "https" if self.tls else "http"


NONE, FIRST, SECOND = Credentials(), Credentials("first-sesame"), Credentials("second-sesame")
SECOND_AND_TLS, ONLY_TLS = Credentials(SECOND.password, tls=True), Credentials(tls=True)


class Transitions(WithCertificates):
    """The tests for every server. A subclass says how to start a node, and how to write and read."""

    def command(self, node: Node, credentials: Credentials) -> str:
        raise NotImplementedError

    def write(self, node: Node, key: str) -> bool:
        """Tries to write a key once, and returns true if the write was acknowledged."""
        raise NotImplementedError

    def keys(self) -> set[str]:
        raise NotImplementedError

    def wait_until_joined(self, node: Node) -> None:
        node.wait_for("link is up")

    def setUp(self) -> None:
        for credentials in [FIRST, SECOND]:
            Path(credentials.password).write_text(credentials.password)
        self.nodes = [Node(type(self), name) for name in ["n1", "n2", "n3"]]
        self.credentials: dict[Node, Credentials] = {}
        self.acknowledged: list[str] = []
        for node in self.nodes:
            self.addCleanup(node.kill)

    def start(self, node: Node, credentials: Credentials, flags: str = "") -> None:
        self.credentials[node] = credentials
        cluster = f"{members(self.nodes, credentials.scheme)} --data-dir {self._testMethodName}-{node.name}"
        node.start(f"{self.command(node, credentials)} {cluster} {flags}")

    def start_cluster(self, credentials: Credentials) -> None:
        for node in self.nodes:
            self.start(node, credentials)
        for node in self.nodes:
            self.wait_until_joined(node)

    def restart(self, node: Node, credentials: Credentials, flags: str = "") -> None:
        node.process.terminate()
        self.assertEqual(node.process.wait(TIMEOUT), 0, node.log())
        self.start(node, credentials, flags)

    def change(self, credentials: Credentials, flags: str) -> None:
        """Restarts each node with new credentials, and checks that the cluster accepts writes in between."""
        for node in self.nodes:
            self.restart(node, credentials, flags)
            self.wait_until_joined(node)
            enough = len(self.acknowledged) + 3
            wait_until("writes succeed", lambda enough=enough: len(self.acknowledged) >= enough)
        for node in self.nodes:
            node.wait_for(FINISHED)

    def assert_rejected(self, node: Node, reason: str) -> None:
        self.assertEqual(node.process.wait(TIMEOUT), 254, node.log())
        self.assertTrue(node.lines("the cluster rejects this node", reason), node.log())

    def start_writing(self) -> threading.Event:
        stop = threading.Event()

        def write() -> None:
            for number, node in enumerate(itertools.cycle(self.nodes)):
                if stop.wait(0.02):
                    return
                if self.write(node, f"key-{number}"):
                    self.acknowledged.append(f"key-{number}")

        writer = threading.Thread(target=write)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(stop.set)
        return stop

    def test_password_and_tls_are_added_without_losing_a_write(self) -> None:
        self.start_cluster(NONE)
        stop = self.start_writing()
        self.change(FIRST, "--transition-from no-password")
        self.change(SECOND, f"--previous-peer-password-file {FIRST.password}")
        self.change(SECOND_AND_TLS, "--transition-from no-tls")
        stop.set()
        acknowledged = set(self.acknowledged)
        self.assertEqual(acknowledged - self.keys(), set())

        # The transition has ended, although its flags are still there.
        self.restart(self.nodes[0], SECOND)
        self.assert_rejected(self.nodes[0], "TLS")

    def test_starting_node_with_other_credentials_exits(self) -> None:
        self.start_cluster(FIRST)
        node, *others = self.nodes
        node.kill()
        for credentials, flags, reason in [
            (SECOND, "", "different passwords"),
            (NONE, "", "different passwords"),
            (SECOND, "--transition-from no-password", "different passwords"),
            (Credentials(FIRST.password, tls=True), "", "TLS"),
        ]:
            self.start(node, credentials, flags)
            self.assert_rejected(node, reason)

        # The node also exits if it can reach its peers only after it has started.
        for other in others:
            other.process.send_signal(signal.SIGSTOP)
        self.start(node, SECOND)
        node.wait_for("cannot connect to peer")
        for other in others:
            other.process.send_signal(signal.SIGCONT)
        self.assert_rejected(node, "different passwords")

        self.start(node, FIRST)
        self.wait_until_joined(node)
        self.assertEqual([other.process.poll() for other in others], [None, None])


class RaftNode(Transitions):
    def command(self, node: Node, credentials: Credentials) -> str:
        password = f"--peer-password-file {credentials.password}" if credentials.password else ""
        if credentials.tls:
            return f"{servers.raft_node(node)} {password}"
        client, peer = f"http://{HOST}:{node.client}", f"http://{HOST}:{node.peer}"
        return f"raft-node --name {node.name} --listen-client-urls {client} --listen-peer-urls {peer} {password}"

    def etcdctl(self, node: Node) -> str:
        credentials = self.credentials[node]
        return f"etcdctl --endpoints {credentials.scheme}://{HOST}:{node.client} {CLIENT if credentials.tls else ''}"

    def write(self, node: Node, key: str) -> bool:
        return run(f"{self.etcdctl(node)} --command-timeout 1s put {key} value").returncode == 0

    def keys(self) -> set[str]:
        return set(settled(f"{self.etcdctl(self.nodes[0])} get key- --prefix --keys-only").split())

    def test_previous_credentials_end_with_the_transition(self) -> None:
        self.start_cluster(FIRST)
        self.start_writing()
        first, second, third = self.nodes
        flags = f"--transition-from no-tls --previous-peer-password-file {FIRST.password}"

        # The node accepts plaintext with the password, and TLS without it, but not plaintext without it.
        self.restart(first, ONLY_TLS, flags)
        self.wait_until_joined(first)
        second.kill()
        third.kill()
        self.start(third, NONE)
        first.wait_for("different passwords")
        third.kill()
        for node in [second, third]:
            self.start(node, ONLY_TLS, flags)
        first.wait_for(FINISHED)

        # A restart with the same flags doesn't resume the transition, even if no peer confirms its end.
        second.kill()
        third.kill()
        self.restart(first, ONLY_TLS, flags)
        first.wait_for("ready")
        self.start(third, FIRST)
        first.wait_for("does not speak TLS")

    def test_wrong_node_that_starts_first_does_not_stop_the_others(self) -> None:
        self.start_cluster(FIRST)
        wrong, second, third = self.nodes
        for node in self.nodes:
            node.kill()
        self.start(wrong, SECOND)
        wrong.wait_for("ready")
        self.start(second, FIRST)
        second.wait_for("ready")
        self.start(third, FIRST)
        self.assert_rejected(wrong, "different passwords")
        settled(f"{self.etcdctl(second)} put key-1 value")

    def test_transition_finishes_once_a_wrong_certificate_is_replaced(self) -> None:
        self.start_cluster(NONE)
        servers.authority("other")
        servers.issue("late", issuer="other")
        for node in self.nodes:
            peer = "late" if node is self.nodes[0] else "node"
            certificate = f"--peer-cert-file {peer}.crt --peer-key-file {peer}.key"
            self.restart(node, ONLY_TLS, f"--transition-from no-tls {certificate}")
            self.wait_until_joined(node)
        self.assertEqual(self.nodes[0].lines(FINISHED), [])
        servers.issue("late")
        for node in self.nodes:
            node.wait_for(FINISHED)

    def test_new_node_ignores_a_leftover_flag(self) -> None:
        new, open_node, _ = self.nodes
        self.start(new, FIRST, "--transition-from no-password")
        new.wait_for("ready")
        self.start(open_node, NONE)
        new.wait_for("different passwords")

    def test_serving_node_outlasts_peers_that_reject_it(self) -> None:
        self.start_cluster(FIRST)
        serving, *others = self.nodes
        settled(f"{self.etcdctl(serving)} put key-1 value")

        # Pause the node, so that the others form a cluster with a different password.
        serving.process.send_signal(signal.SIGSTOP)
        for other in others:
            other.kill()
        for other in others:
            self.start(other, SECOND)
        settled(f"{self.etcdctl(others[0])} put key-2 value")
        serving.process.send_signal(signal.SIGCONT)
        wait_until("both reject it", lambda: len(serving.lines("cannot connect to peer", "different passwords")) >= 2)
        with self.assertRaises(subprocess.TimeoutExpired):
            serving.process.wait(5)


class CacheServer(Transitions):
    mode = ""

    def command(self, node: Node, credentials: Credentials) -> str:
        plain = f"cache-server --name {node.name} --port {node.client}"
        command = servers.cache_server(node) if credentials.tls else plain
        return f"{command} --requirepass '{credentials.password}' {self.mode}"

    def redis_cli(self, node: Node) -> str:
        credentials = self.credentials[node]
        login = f"--no-auth-warning -a {credentials.password}" if credentials.password else ""
        return f"redis-cli -h {HOST} -p {node.client} {login} {f'--tls {CLIENT}' if credentials.tls else ''}"

    def wait_until_joined(self, node: Node) -> None:
        node.wait_for("listens at")
        wait_until(f"{node.name} has its shards", lambda: b" 200 " in ask(node.metrics, None, get("/health")))

    def start(self, node: Node, credentials: Credentials, flags: str = "") -> None:
        super().start(node, credentials, f"{flags} --listen-metrics-urls http://{HOST}:{node.metrics}")

    def write(self, node: Node, key: str) -> bool:
        return run(f"{self.redis_cli(node)} set {key} value").stdout == "OK\n"

    def keys(self) -> set[str]:
        def exists(key: str) -> bool:
            reply = settled(f"{self.redis_cli(self.nodes[0])} -c --no-raw exists {key}", expected="(integer)")
            return "(integer) 1" in reply

        return set(filter(exists, list(self.acknowledged)))


class UnshardedCacheServer(CacheServer):
    mode = "--unsharded"


class EventStore(Transitions):
    def command(self, node: Node, credentials: Credentials) -> str:
        password = f"--peer-password-file {credentials.password}" if credentials.password else ""
        plain = f"event-store --name {node.name} --port {node.client}"
        return f"{servers.event_store(node) if credentials.tls else plain} {password}"

    def url(self, node: Node) -> str:
        credentials = self.credentials[node]
        return f"--url {credentials.scheme}://{HOST}:{node.client} {CLIENT if credentials.tls else ''}"

    def write(self, node: Node, key: str) -> bool:
        return run(f"event-store append keys {key} {{}} {self.url(node)}").returncode == 0

    def keys(self) -> set[str]:
        return set(settled(f"event-store read keys {self.url(self.nodes[0])}").split('"'))
