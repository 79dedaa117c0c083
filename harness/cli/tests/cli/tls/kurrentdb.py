"""KurrentDB's client for Python on three nodes with TLS. `.ci/nightly tls` installs the client, and runs this."""

import servers
from kurrentdbclient import KurrentDBClient, NewEvent, StreamState
from kurrentdbclient.exceptions import KurrentDBClientError
from servers import HOST, Node, WithCertificates, ask, get, members, wait_until


class Kurrent(WithCertificates):
    def test_client_finds_the_leader_appends_and_subscribes(self) -> None:
        nodes = [Node(type(self), name) for name in ["n1", "n2", "n3"]]
        for node in nodes:
            node.start(f"{servers.event_store(node)} {members(nodes)} --listen-metrics-urls http://{HOST}:{node.metrics}")
        for node in nodes:
            wait_until("the nodes are healthy", lambda n=node: b" 200 " in ask(n.metrics, None, get("/health")))

        # The client demands a user with TLS. The server ignores it.
        address = "kurrentdb://any:any@" + ",".join(f"{HOST}:{node.client}" for node in nodes) + "?tlsCaFile=ca.crt"
        with KurrentDBClient(f"{address}&userCertFile=client.crt&userKeyFile=client.key") as client:
            events = [NewEvent("Placed", b"7" * size) for size in [1, 100_000]]
            client.append_to_stream("orders", current_version=StreamState.NO_STREAM, events=events)
            self.assertEqual([event.data for event in client.get_stream("orders")], [event.data for event in events])
            with client.subscribe_to_stream("orders") as subscription:
                self.assertEqual(next(subscription).id, events[0].id)

        with self.assertRaises(KurrentDBClientError):
            KurrentDBClient(f"{address}&maxDiscoverAttempts=1").get_stream("orders")
        for node in nodes:
            node.wait_for("the client sent no certificate")
