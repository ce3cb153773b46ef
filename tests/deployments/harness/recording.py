"""Records the metrics of real servers, and evaluates the shipped alert rules and other queries on them with `promtool`.

The rules wait for minutes or hours. So each scrape stands for one minute, however fast the scrapes were taken.
"""

import json
import re
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from harness.deployments import Deployment
from harness.sandbox import DEPLOY, run

RULES = (DEPLOY / "monitoring/alerts.yaml").read_text()
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)


class Recording:
    def __init__(self, servers: Deployment) -> None:
        self.servers, self.began, self.minutes = servers, int(time.time()), 0
        # The value of each series in each minute.
        self.series: dict[str, dict[int, float]] = defaultdict(dict)

    def add(self, targets: dict[int, str | None]) -> None:
        """Adds a minute. Each server that is a target has the text of its metrics, or `None` if it is down."""
        for n, text in targets.items():
            of_target = [f'{name}="{value}"' for name, value in self.servers.labels(n).items()]
            for name, own, value in [("up", "", int(text is not None)), *SAMPLE.findall(text or "")]:
                self.series[f"{name}{{{','.join(filter(None, [own, *of_target]))}}}"][self.minutes] = float(value)
        self.minutes += 1

    def alter(self, metric: str, change: Callable[[int, float], float]) -> None:
        """Replaces the values of a metric. `change` gets the minute and the real value."""
        found = [values for series, values in self.series.items() if series.startswith(metric + "{")]
        assert found, f"no server exports {metric}"
        for values in found:
            values.update({minute: change(minute, value) for minute, value in values.items()})

    def remove(self, metric: str) -> None:
        for series in [series for series in self.series if series.startswith(metric + "{")]:
            del self.series[series]

    def assert_results(self, non_empty: list[str], empty: list[str]) -> None:
        """Evaluates the queries in the last minute."""
        # A sample that is missing from a scrape is stale, as in Prometheus.
        series = [
            {"series": name, "values": " ".join(f"{values[minute]:f}" if minute in values else "stale" for minute in range(self.minutes))}
            for name, values in self.series.items()
        ]
        expected = [(f"count({query}) > bool 0", [{"labels": "{}", "value": 1}]) for query in non_empty] + [(query, []) for query in empty]
        checks = [{"expr": query, "eval_time": f"{self.minutes - 1}m", "exp_samples": samples} for query, samples in expected]
        test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
        # The clock of promtool starts in 1970.
        Path("rules.yaml").write_text(RULES.replace("time()", f"(time() + {self.began})"))
        Path("test.json").write_text(json.dumps({"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": [test]}))
        run("promtool", "test", "rules", "test.json")

    def assert_quiet(self) -> None:
        """Checks that no alert was even pending in any minute."""
        self.assert_results([], [f"max_over_time(ALERTS[{self.minutes}m])"])
