"""Flags and files for TLS either work, or are refused with a sentence. A port that stays open is named."""

import ssl
from pathlib import Path

import servers
from servers import HOST, Node, WithCertificates, ask, context, get, issue, members, output, run, settled

PING = b"PING\r\n"


def revoke(name: str) -> None:
    """Issues a certificate, and writes the list `revoked.crl` that names it."""
    issue(name)
    Path("index").write_text("")
    Path("number").write_text("01\n")
    Path("ca.conf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\n")
    for action in [f"-revoke {name}.crt", "-gencrl -crldays 1 -out revoked.crl"]:
        output(f"openssl ca -config ca.conf -cert ca.crt -keyfile ca.key {action}")


class Flags(WithCertificates):
    def node(self, name: str = "") -> Node:
        node = Node(type(self), name or self.id().rsplit(".", 1)[1])
        self.addCleanup(node.kill)
        return node

    def assert_refused(self, command: str, said: str) -> None:
        done = run(command)
        self.assertEqual(done.returncode, 254, f"{command}\n{done.stderr}")
        self.assertIn(said, done.stderr, command)

    def test_wrong_file_is_named(self) -> None:
        issue("expired", at="2020-01-01")
        output("openssl pkey -in node.key -aes128 -passout pass:secret -out encrypted.key")
        output("openssl ec -in node.key -aes128 -passout pass:secret -out encrypted-sec1.key")
        Path("empty.crt").touch()
        Path("cut.crt").write_text(Path("node.crt").read_text()[:200])
        Path("folder").mkdir()
        node = self.node()
        for command in [servers.raft_node(node), servers.cache_server(node), servers.event_store(node)]:
            for right, wrong, said in [
                ("node.crt", "missing.crt", "No such file"),
                ("node.crt", "node.key", "contains no certificate"),
                ("node.crt", "cut.crt", "the certificate is truncated"),
                ("node.crt", "expired.crt", "the certificate has expired"),
                ("node.key", "client.key", "this key does not belong to"),
                ("node.key", "node.crt", "contains no private key"),
                ("node.key", "encrypted.key", "the key is encrypted"),
                ("node.key", "encrypted-sec1.key", "the key is encrypted"),
                ("node.key", "folder", "not a regular file"),
                ("ca.crt", "empty.crt", "contains no certificate"),
                ("ca.crt", "folder", "this directory has no"),
            ]:
                self.assert_refused(command.replace(right, wrong), f"{wrong}: {said}")

    def test_wrong_flags_are_named(self) -> None:
        node = self.node()
        etcd, redis = servers.raft_node(node), servers.cache_server(node)
        plain = f"raft-node --listen-client-urls http://{HOST}:{node.client} --listen-peer-urls http://{HOST}:{node.peer}"
        for command, said in [
            (plain.replace("client-urls http", "client-urls https"), "TLS needs --cert-file"),
            (plain.replace("peer-urls http", "peer-urls https"), "TLS needs --peer-cert-file"),
            (f"{plain} --cert-file node.crt", "--cert-file needs --key-file"),
            (f"{plain} --cert-file node.crt --key-file node.key", "no address would use --cert-file"),
            (f"{plain} --trusted-ca-file ca.crt", "--trusted-ca-file needs --cert-file"),
            (f"{plain} --client-cert-auth", "--client-cert-auth needs --trusted-ca-file"),
            (f"{plain} --peer-client-cert-auth", "--peer-client-cert-auth needs"),
            (f"{plain} --peer-auto-tls", "not supported"),
            (f"{etcd} --listen-peer-urls http://{HOST}:{node.peer}", "with --peer-cert-file, write https://"),
            (f"{etcd} --cipher-suites TLS_RSA_WITH_RC4_128_SHA", "none is supported"),
            (f"{etcd} --client-crl-file ca.crt", "not a version 2 revocation list"),
            (f"cache-server --tls-port {node.client}", "--tls-port needs --tls-cert-file"),
            (redis.replace("--tls-port", "--port"), "--tls-cert-file needs --tls-port"),
            (redis.replace("--tls-ca-cert-file ca.crt", ""), "needs --tls-ca-cert-file"),
            (f"{redis} {members([node])} --tls-cluster no", "TLS needs --tls-cluster yes"),
            (f"event-store --port {node.client} --name {node.name} {members([node])}", "TLS needs --certificate-file"),
            (f"{servers.event_store(node)} --insecure", "cannot be used with"),
        ]:
            self.assert_refused(command, said)

    def test_usual_formats_work(self) -> None:
        servers.authority("middle", issuer="ca")
        issue("chain", issuer="middle")
        Path("chain.crt").write_text(Path("chain.crt").read_text() + Path("middle.crt").read_text())
        issue("ed25519", key="ed25519")
        for name, key in [("pkcs1", "rsa:2048"), ("sec1", servers.EC)]:
            issue(name, key=key)
            Path(f"{name}.key").write_text(output(f"openssl pkey -in {name}.key -traditional"))
        for ending in ["crt", "key"]:
            text = Path(f"node.{ending}").read_text()
            Path(f"windows.{ending}").write_text(text, encoding="utf-8-sig", newline="\r\n")
            Path(f"joined.{ending}").write_text(Path("node.key").read_text() + Path("node.crt").read_text())

        for name in ["chain", "ed25519", "pkcs1", "sec1", "windows", "joined"]:
            node = self.node(name)
            node.start(servers.cache_server(node).replace("node.", f"{name}."))
            node.wait_for("listens")
            self.assertEqual(ask(node.client, context("chain"), PING), b"+PONG\r\n", name)

    def test_open_port_is_named(self) -> None:
        etcd, redis, kurrent = self.node("etcd"), self.node("redis"), self.node("kurrent")
        etcd.start(
            f"raft-node --listen-client-urls https://{HOST}:{etcd.client},http://{HOST}:{etcd.metrics} "
            f"--listen-peer-urls http://{HOST}:{etcd.peer} --cert-file node.crt --key-file node.key"
        )
        redis.start(
            f"{servers.cache_server(redis)} --port {redis.metrics} --tls-auth-clients optional --tls-cluster no "
            + members([redis], "http")
        )
        kurrent.start(f"{servers.event_store(kurrent)} --client-cert-auth=false")
        for node in [etcd, redis]:
            for port in [node.client, node.metrics, node.peer]:
                node.wait_for(f"{port} accepts connections without a certificate")
        kurrent.wait_for(f"{kurrent.client} accepts connections without a certificate")
        for node, request in [(etcd, get("/version")), (redis, PING), (kurrent, get("/"))]:
            self.assertNotEqual(ask(node.client, context(None), request), b"")

    def test_peer_port_cannot_bypass_client_certificates(self) -> None:
        revoke("revoked")
        node = self.node()
        plain, secured = (f"--listen-peer-urls {scheme}://0.0.0.0:{node.peer}" for scheme in ["http", "https"])
        etcd = f"raft-node --name {node.name} --cert-file node.crt --key-file node.key --trusted-ca-file ca.crt"
        etcd += f" {plain} {members([node], 'http')} --listen-client-urls https://{HOST}:{node.client}"
        exposed = etcd.replace(f"https://{HOST}", "https://0.0.0.0")
        redis = f"{servers.cache_server(node)} {members([node], 'http')} {plain} --tls-cluster no --protected-mode no"
        for command, said in [
            (etcd, "without credentials"),
            (f"{exposed},http://{HOST}:{node.metrics}", "without credentials"),
            (f"{servers.raft_node(node)} {secured} --client-crl-file revoked.crl", "certificates of clients"),
            (redis, "clients need a certificate"),
        ]:
            self.assert_refused(command, said)

    def test_names_versions_and_revocations_are_checked(self) -> None:
        revoke("revoked")
        # The list says nothing about a new authority with the same name.
        output(f"openssl req -x509 -newkey {servers.EC} -nodes -keyout next.key -out next.crt -subj /CN=ca")
        issue("renewed", issuer="next")
        Path("both.crt").write_text(Path("next.crt").read_text() + Path("ca.crt").read_text())
        node = self.node()
        rules = "--client-crl-file revoked.crl --peer-cert-allowed-cn node --tls-min-version TLS1.3"
        node.start(f"{servers.raft_node(node)} {rules} --trusted-ca-file both.crt")
        node.wait_for("ready")

        old = context()
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        for port, refused, admitted, said in [
            (node.client, context("revoked"), context("renewed"), "has been revoked"),
            (node.client, old, context(), "incompatible"),
            (node.peer, context("client", "h2"), context("node", "h2"), "common name"),
        ]:
            self.assertEqual(ask(port, refused, get("/version")), b"", said)
            self.assertNotEqual(ask(port, admitted, get("/version")), b"", said)
            node.wait_for(said)

    def test_list_with_a_damaged_signature_still_revokes(self) -> None:
        revoke("revoked")
        output("openssl crl -in revoked.crl -outform DER -out damaged.crl")
        good = Path("damaged.crl").read_bytes()
        Path("damaged.crl").write_bytes(good[:-1] + bytes([good[-1] ^ 1]))
        node = self.node()
        node.start(f"{servers.raft_node(node)} --client-crl-file damaged.crl")
        node.wait_for("ready")
        self.assertEqual(ask(node.client, context("revoked"), get("/version")), b"")
        self.assertNotEqual(ask(node.client, context(), get("/version")), b"")

    def test_node_that_peers_would_refuse_says_so(self) -> None:
        issue("server-only", usage="serverAuth")
        node = self.node()
        node.start(servers.raft_node(node, peer="server-only"))
        node.wait_for("a client needs clientAuth")

    def test_empty_node_that_a_peer_refuses_does_not_start(self) -> None:
        servers.authority("other")
        issue("foreign", issuer="other")
        issue("unlisted")
        running, empty = nodes = [self.node("running"), self.node("empty")]
        running.start(f"{servers.raft_node(running)} {members(nodes)} --peer-cert-allowed-cn node")
        running.wait_for("ready")
        urls = f"--listen-client-urls http://{HOST}:{empty.client} --listen-peer-urls http://{HOST}:{empty.peer}"
        for command, said in [
            (f"{servers.raft_node(empty, peer='foreign')} {members(nodes)}", "rejected the TLS connection"),
            (f"{servers.raft_node(empty, peer='unlisted')} {members(nodes)}", "rejected this node"),
            (f"{servers.raft_node(empty).replace('ca.crt', 'other.crt')} {members(nodes)}", "not signed by a trusted"),
            (f"raft-node --name empty {urls} {members(nodes, 'http')}", "it requires TLS"),
        ]:
            done = run(f"{command} --data-dir empty-folder")
            self.assertEqual(done.returncode, 1, f"{command}\n{done.stderr}")
            self.assertIn(said, done.stderr)
            self.assertFalse(Path("empty-folder/identity").exists())

    def test_cluster_with_data_gets_tls_later(self) -> None:
        nodes = [self.node("old1"), self.node("old2")]
        for node in nodes:
            urls = f"--listen-client-urls http://{HOST}:{node.client} --listen-peer-urls http://{HOST}:{node.peer}"
            node.start(f"raft-node --name {node.name} {urls} {members(nodes, 'http')}")
        settled(f"etcdctl --endpoints http://{HOST}:{nodes[0].client} put key old")
        for node in nodes:
            node.kill()
        for node in nodes:
            node.start(f"{servers.raft_node(node)} {members(nodes)}")
        read = f"etcdctl --cacert ca.crt --cert client.crt --key client.key --endpoints https://{HOST}:{nodes[1].client}"
        self.assertEqual(settled(f"{read} get key"), "key\nold\n")
