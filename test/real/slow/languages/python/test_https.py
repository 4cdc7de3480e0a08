"""The client behind a proxy that ends TLS."""

import asyncio
import contextlib
import shutil
import ssl
import subprocess
import tempfile
import threading

from support import Case, node, until

from raft_sidecar import Sidecar, SidecarError


class Https(Case):
    def setUp(self):
        super().setUp()
        directory = tempfile.mkdtemp()
        self.addCleanup(shutil.rmtree, directory)
        self.certificate, key = f"{directory}/certificate.pem", f"{directory}/key.pem"
        command = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=test -addext"
        files = ["-out", self.certificate, "-keyout", key]
        subprocess.run([*command.split(), "subjectAltName=IP:127.0.0.1", *files], check=True, capture_output=True)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(self.certificate, key)
        self.trust = ssl.create_default_context(cafile=self.certificate)

        self.loop, self.writers = asyncio.new_event_loop(), []
        server = self.loop.run_until_complete(asyncio.start_server(self.pass_on, "127.0.0.1", 0, ssl=context))
        self.url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.addCleanup(self.loop.call_soon_threadsafe, server.close)

    async def pass_on(self, reader, writer):
        async def copy(source, target):
            with contextlib.closing(target), contextlib.suppress(OSError):
                while part := await source.read(5000):
                    target.write(part)

        from_node, to_node = await asyncio.open_connection("127.0.0.1", int(node().url.rpartition(":")[2]))
        self.writers.append(writer)
        await asyncio.gather(copy(reader, to_node), copy(from_node, writer))
        # Otherwise asyncio may report a reset of either connection as an exception that was never retrieved.
        await asyncio.gather(writer.wait_closed(), to_node.wait_closed(), return_exceptions=True)

    def test_calls_share_a_connection_and_a_worker_outlasts_the_end_of_all_connections(self):
        large = "ä" * 100_000
        with Sidecar(self.url, ssl=self.trust) as raft:
            raft.kv.set(self.name, large)
            self.assertEqual((raft.kv.get(self.name).value, len(self.writers)), (large, 1))
            queue = raft.queue(self.name)
            with queue.start(lambda job: job.data):
                self.assertEqual(queue.result(queue.add(large).id), large)
                writers = self.writers[:]
                self.loop.call_soon_threadsafe(lambda: [writer.close() for writer in writers])
                until(lambda: all(writer.is_closing() for writer in writers))
                self.assertEqual(queue.result(queue.add(2).id), 2)

    def test_the_authorities_of_the_system_are_the_default(self):
        child = self.program(f"""
            os.environ["SSL_CERT_FILE"] = {self.certificate!r}
            print(raft_sidecar.Sidecar({self.url!r}).is_leader())""")
        self.assert_ends_quietly(child, "True\n")

    def test_a_certificate_of_another_authority_or_name_is_refused_with_the_reason(self):
        for url, trust in ((self.url, None), (self.url.replace("127.0.0.1", "localhost"), self.trust)):
            with Sidecar(url, ssl=trust, retry_unreachable=False) as raft:
                self.assertRaisesRegex(SidecarError, "certificate verify failed", raft.queue(self.name).add)
        self.assertEqual(self.queue.count(), 0)
        self.assertRaisesRegex(ValueError, "https", Sidecar, node().url, ssl=self.trust)
