#!/usr/bin/env python3
"""Runs every query of the Grafana dashboards on a testnet.

    palisade testnet up --detach --monitoring --workers 1
    python3 testnet/suite/dashboards.py PALISADE

PALISADE is the binary. `prometheus` must be in PATH; it runs with the configuration that `up` wrote. Jobs are
submitted until each query has returned a number. No alert about workers or the sandbox may be pending then.
"""

import argparse
import json
import pathlib
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from string import Template
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import urlopen

ROOT = pathlib.Path(__file__).resolve().parents[2]
CONFIG = "palisade-testnet/default/monitoring/prometheus.yml"
SECONDS_MAX = 120
# What Grafana inserts for all nodes, a scrape interval of 15 seconds and the last hour.
VARIABLES = {"job": ".+", "instance": ".+", "__rate_interval": "1m", "__range": "1h"}
POOL_ALERTS = "ALERTS{alertname=~'.*(Broker|Worker|Pool|Sandbox|Conforming|NodeDown|NotEarning|VersionSkew).*'}"
# Panels that may be empty, because a condition selects only faults. Without it, their queries must return data, too.
FAULT_CONDITIONS = {
    "API requests over a limit": " > 0",  # no client is throttled
    "Failed handshakes": " > 0",  # all peers are on the same chain
    "Failing checks": " == 0",  # all nodes can vote and take jobs
    "Firing alerts": ",alertname!='PalisadeWatchdog'",  # no other alert fires
    "Messages not accepted": " > 0",  # all messages are valid and in time
    "New bans": " > 0",  # no peer misbehaves
    "Refused connections": " > 0",  # the nodes have room for each other
}


def panel_queries() -> Iterator[tuple[str, str]]:
    """Yields the title of the panel and the expression of each query."""
    for path in sorted(ROOT.glob("deploy/grafana/dashboards/*.json")):
        for panel in json.loads(path.read_text())["panels"]:
            for target in panel.get("targets", []):
                yield panel["title"], Template(target["expr"]).substitute(VARIABLES)


def has_data(address: str, query: str) -> bool:
    """Whether Prometheus returns a number for a query."""
    try:
        with urlopen(f"http://{address}/api/v1/query?{urlencode({'query': query})}") as response:
            series = json.load(response)["data"]["result"]
    except URLError as error:
        # Until Prometheus has started, it refuses connections or answers with 503.
        if getattr(error, "code", 503) != 503:
            raise
        return False
    return any(row["value"][1] != "NaN" for row in series)


def is_answered(address: str, title: str, query: str) -> bool:
    """Whether a query returns data, or would do so if it did not select faults."""
    condition = FAULT_CONDITIONS.get(title)
    return has_data(address, query) or (condition is not None and has_data(address, query.replace(condition, "")))


def run_queries(address: str, palisade: pathlib.Path) -> None:
    """Submits jobs until all queries are answered."""
    start = time.monotonic()
    queries = waiting = list(panel_queries())
    while waiting:
        if time.monotonic() - start > SECONDS_MAX:
            raise SystemExit("\n".join(f"no data for {title!r}: {query}" for title, query in waiting))
        job = subprocess.run([palisade, "testnet", "submit", "--watch"], capture_output=True, text=True)
        if job.returncode != 0:
            raise SystemExit(job.stderr)
        waiting = [(title, query) for title, query in waiting if not is_answered(address, title, query)]
    while has_data(address, POOL_ALERTS):
        if time.monotonic() - start > SECONDS_MAX:
            raise SystemExit(f"a healthy pool has {POOL_ALERTS}")
        time.sleep(1)
    empty = sum(title in FAULT_CONDITIONS and not has_data(address, query) for title, query in queries)
    seconds = time.monotonic() - start
    print(f"{len(queries) - empty} queries of the dashboards return data, {empty} find no fault ({seconds:.0f} s)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("palisade", type=pathlib.Path)
    palisade = parser.parse_args().palisade.resolve()
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with tempfile.TemporaryDirectory() as data:
        options = [f"--config.file={CONFIG}", f"--storage.tsdb.path={data}", f"--web.listen-address={address}"]
        with subprocess.Popen(["prometheus", *options, "--log.level=error"]) as prometheus:
            try:
                run_queries(address, palisade)
            finally:
                prometheus.kill()


if __name__ == "__main__":
    main()
