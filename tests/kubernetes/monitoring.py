"""Lets Prometheus scrape every pod as the ServiceMonitors say, and promtool test the rules."""

import base64
import json
import re
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote
from urllib.request import urlopen

FOLDER = "deploy/k8s/components/monitoring"
AUTOSCALER = Path("deploy/k8s/components/autoscaling/autoscaler.yaml")
ADDRESS = "127.0.0.1:9090"


def kubectl(*words: str, text: str = "") -> Any:
    command = ["kubectl", "--namespace=vivat", "--output=json", *words]
    return json.loads(subprocess.check_output(command, input=text, text=True))


def specs(name: str) -> list[Any]:
    texts = Path(FOLDER, name).read_text().split("\n---\n")
    return [kubectl("label", "--local", "-f-", "a=b", text=text)["spec"] for text in texts]


def secret(reference: Any, first_block: bytes) -> str:
    data = base64.b64decode(kubectl("get", "secret", reference["name"])["data"][reference["key"]])
    # The operator parses only the first block.
    assert data.startswith(b"-----BEGIN " + first_block), reference
    Path(reference["key"]).write_bytes(data)
    return str(reference["key"])


def scrape_config(monitor: Any) -> Any:
    (endpoint,) = monitor["endpoints"]
    tls = endpoint["tlsConfig"]
    labels = ",".join(map("=".join, monitor["selector"]["matchLabels"].items()))
    targets = [
        f"{pod['addresses'][0]}:{port['port']}"
        for found in kubectl("get", "endpointslices", "-l", labels)["items"]
        for port in found["ports"]
        for pod in found["endpoints"]
        if port["name"] == endpoint["port"]
    ]
    return {
        "job_name": endpoint["port"],
        "scrape_interval": "2s",
        "scheme": endpoint["scheme"],
        "metrics_path": endpoint["path"],
        "static_configs": [{"targets": targets}],
        "tls_config": {
            "server_name": tls["serverName"],
            "ca_file": secret(tls["ca"]["secret"], b"CERTIFICATE"),
            "cert_file": secret(tls["cert"]["secret"], b"CERTIFICATE"),
            "key_file": secret(tls["keySecret"], b"PRIVATE KEY"),
        },
    }


def ask(path: str) -> Any:
    with urlopen(f"http://{ADDRESS}/api/v1/{path}", timeout=10) as answer:
        return json.load(answer)["data"]


def await_series(query: str, count: int) -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with suppress(OSError):
            if len(ask(f"query?query={query}")["result"]) == count:
                return
        time.sleep(1)
    raise AssertionError((query, [it["lastError"] for it in ask("targets")["activeTargets"]]))


def check_alarms() -> None:
    master = 'up{service="vivat-masters"}'
    authority = "vivat_master_authority_expiry_timestamp_seconds"
    healthy = {master: 1, "vivat_master_leads": 1, authority: 10**9}
    cases = [
        (healthy, []),
        ({}, ["VivatMetricsAbsent"]),
        ({**healthy, "vivat_master_leads": 0}, ["VivatNoLeader"]),
        ({**healthy, master: 0}, ["VivatMasterMissing"]),
        ({**healthy, authority: 10**7}, ["VivatAuthorityExpires"]),
    ]
    tests = [
        {
            "interval": "1m",
            "input_series": [{"series": it, "values": f"{series[it]}+0x10"} for it in series],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": "10m",
                    "exp_samples": [
                        {"labels": f'{{alertname="{it}"}}', "value": 1} for it in firing
                    ],
                }
            ],
        }
        for series, firing in cases
    ]
    Path("rules.json").write_text(json.dumps(specs("alarms.yaml")[0]))
    Path("cases.json").write_text(json.dumps({"rule_files": ["rules.json"], "tests": tests}))
    subprocess.check_call(["promtool", "test", "rules", "cases.json"])


def adapter_queries() -> list[str]:
    """Returns the queries in the autoscaler's comment, filled in as the adapter does it."""
    rules = " ".join(re.findall(r"(?m)^#   +(.*)", AUTOSCALER.read_text()))
    found = re.findall(r"'(\w+).*?metricsQuery: (?:>-)?(.*?)(?:- seriesQuery|$)", rules)
    return [
        query.replace("<<.Series>>", name).replace("<<.LabelMatchers>>", 'namespace=""')
        for name, query in found
    ]


def check_autoscaler() -> None:
    demand, brake = adapter_queries()
    wanted, running = "vivat_master_slots_wanted", "vivat_worker_attempts_running"
    leads = {"vivat_master_leads": "1+0x20"}
    cases = [
        (demand, {wanted: "6+0x20", wanted + '{needs="gpu=1"}': "50+0x20"}, [6]),
        (demand, {wanted: "6+0x18 stale"}, [6]),
        (demand, {wanted: "6 stale"}, []),
        (brake, {**leads, running: "1+0x9 0 1+0x9"}, [0]),
        (brake, {**leads, running: "1+0x20"}, []),
        (brake, {**leads, 'vivat_master_workers{state="stopped"}': "1+0x20"}, [0]),
        (brake, {**leads, 'vivat_master_workers{state="draining"}': "1+0x20"}, []),
        (brake, {**leads, 'vivat_master_workers{state="lost"}': "1+0x20"}, []),
        (brake, {"vivat_master_leads": "0+0x20"}, []),
    ]
    tests = [
        {
            "interval": "15s",
            "input_series": [{"series": it, "values": series[it]} for it in series],
            "promql_expr_test": [
                {
                    "expr": query,
                    "eval_time": "5m",
                    "exp_samples": [{"labels": "{}", "value": it} for it in values],
                }
            ],
        }
        for query, series, values in cases
    ]
    Path("cases.json").write_text(json.dumps({"tests": tests}))
    subprocess.check_call(["promtool", "test", "rules", "cases.json"])


def check_scraping() -> None:
    configs = list(map(scrape_config, specs("service-monitor.yaml")))
    Path("scrape.json").write_text(json.dumps({"scrape_configs": configs}))
    flags = ["--config.file=scrape.json", "--storage.tsdb.path=series", "--log.level=warn"]
    with subprocess.Popen(["prometheus", f"--web.listen-address={ADDRESS}", *flags]) as server:
        try:
            await_series("up==1", 6)
            await_series("vivat_master_authority_expiry_timestamp_seconds", 3)
            for query in adapter_queries():
                await_series(quote(query), 1)
        finally:
            server.terminate()


if __name__ == "__main__":
    check_alarms()
    check_autoscaler()
    check_scraping()
