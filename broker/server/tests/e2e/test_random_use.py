"""Random packets, API calls, settings and restarts neither abort the broker nor make it hang."""

import itertools
import os
import shutil
import time
from contextlib import closing

import pytest

from random_use.deployment import Deployment
from random_use.plan import Plan
from random_use.runner import Runner
from seeds import SEED

DURATION_S = float(os.environ.get("E2E_RANDOM_SECONDS") or 180)
# Every wait has a deadline of its own, which names what hangs.
SEED_TIMEOUT_S = 900
NODES = {"one_node": 1, "three_nodes": 3}
pytestmark = pytest.mark.skein


@pytest.mark.parametrize(
    "layout", ["one_node", pytest.param("three_nodes", marks=[pytest.mark.cluster, pytest.mark.variant])]
)
@pytest.mark.timeout(SEED_TIMEOUT_S)
def test_one_seed(tmp_path, layout):
    run(tmp_path, layout, SEED)


@pytest.mark.slow
@pytest.mark.parametrize("layout", ["one_node", pytest.param("three_nodes", marks=pytest.mark.cluster)])
@pytest.mark.timeout(DURATION_S + SEED_TIMEOUT_S)
def test_further_seeds(tmp_path, layout):
    deadline = time.monotonic() + DURATION_S
    for seed in itertools.count(SEED + 1):
        run(tmp_path, layout, seed)
        if time.monotonic() > deadline:
            break


def run(tmp_path, layout, seed):
    folder = tmp_path / f"seed{seed}"
    folder.mkdir()
    plan, history = Plan(seed, NODES[layout]), []
    with closing(Deployment(folder)) as deployment, closing(Runner(deployment)) as runner:
        try:
            deployment.form(plan.settings, plan.shards)
            for number, step in enumerate(plan.steps()):
                history.append(f"{number} {time.strftime('%T', time.gmtime())} {step!r:.2000}")
                runner.execute(step)
            runner.finish()
        except (Exception, pytest.fail.Exception) as error:
            (folder / "steps").write_text("\n".join(history))
            report = [
                *deployment.faults(),
                f"The last steps of seed {seed}:",
                *(line[:200] for line in history[-20:]),
                f"All steps, the logs and the data are in {folder}",
                f"Replay: E2E_SEED={seed} pytest '{__file__}::test_one_seed[{layout}]'",
            ]
            error.add_note("\n".join(report))
            raise
    print(f"seed {seed}: {len(history)} steps, {dict(runner.counts)}")
    shutil.rmtree(folder)
