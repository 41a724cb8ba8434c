"""Goal: a gateway does not start with a PostgreSQL that can never keep its records."""

import socketserver
import threading


class Postgres13(socketserver.StreamRequestHandler):
    def handle(self):
        # The messages AuthenticationOk, ParameterStatus and ReadyForQuery.
        self.wfile.write(b"R\0\0\0\x08\0\0\0\0S\0\0\0\x19server_version\x0013.23\0Z\0\0\0\x05I")
        self.rfile.read()


def test_an_unsupported_server_ends_the_start(palisade):
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Postgres13) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"postgres://user@127.0.0.1:{server.server_address[1]}/records?sslmode=disable"
        problem = palisade.fails("gateway", "--listen", "127.0.0.1:0", "--database", url)
        server.shutdown()
    assert problem["code"] == "records.unsupported"
    assert "PostgreSQL 13" in problem["detail"]
