"""Checks what deploy/slurm/workers.py decides over hours, with a fake Slurm, cluster and clock."""

import json
import logging
import shlex
import subprocess
import sys
import tempfile
import unittest
from unittest.mock import patch

import workers


class Decisions(unittest.TestCase):
    def setUp(self) -> None:
        self.queue: dict[int, str] = {}
        self.listed: dict[int, str] = {}
        self.wanted, self.live = 100, 0
        self.submitted = self.now = 0
        self.broken = ""
        self.start()

    def start(self, *flags: str) -> None:
        self.pool = workers.Pool(workers.parse(["--token-file", __file__, *flags]))

    def call(self, *words: str, text: str = "") -> str:
        self.submitted += words[0] == "sbatch"
        if words[0] == self.broken:
            raise workers.CallError("broken")
        if words[0] == "sbatch":
            self.queue[self.submitted] = "PENDING"
            return f"a notice\n{self.submitted};site\n"
        if words[0] == "scancel":
            return self.queue.pop(int(words[-1]))
        if words[0] == "squeue":
            return "".join(f"{job} {state}\n" for job, state in self.queue.items())
        if words[1] == "node":
            listed = self.listed.items()
            return json.dumps([{"name": f"slurm-{job}-a", "state": it} for job, it in listed])
        return json.dumps([{"needs": "", "slots_wanted": self.wanted, "slots_live": self.live}])

    def wait(self, minutes: int) -> None:
        with patch.object(workers, "call", self.call):
            for _ in range(2 * minutes):
                self.now += 30
                self.pool.look(self.now)

    def run_all(self, state: str, slots_each: int) -> None:
        self.queue = dict.fromkeys(self.queue, "RUNNING")
        self.listed = dict.fromkeys(self.queue, state)
        self.live = slots_each * len(self.queue)

    def test_live_slots_and_pending_allocations_count_also_after_a_restart(self) -> None:
        self.wanted, self.live = 9, 4
        self.wait(60)
        self.start()
        self.wait(60)
        self.assertEqual(self.submitted, 2)

    def test_jobs_with_other_needs_start_nothing(self) -> None:
        self.start("--needs=gpu=1")
        self.wait(60)
        self.assertEqual(self.submitted, 0)

    def test_the_newest_allocations_are_cancelled_but_not_for_a_dip(self) -> None:
        self.wait(1)
        self.wanted = 1
        self.wait(4)
        self.assertEqual(list(self.queue), [1, 2, 3, 4])
        self.wait(2)
        self.assertEqual(list(self.queue), [1])

    def test_the_last_worker_gets_one_successor_for_its_data(self) -> None:
        self.start("--max=1")
        self.wait(1)
        self.wanted = 0
        self.run_all("draining", 0)
        self.wait(60)
        self.assertEqual(self.queue, {1: "RUNNING", 2: "PENDING"})

    def test_an_allocation_whose_worker_never_joins_is_given_back(self) -> None:
        self.wait(1)
        self.queue[1] = "RUNNING"
        self.wait(12)
        self.assertEqual(list(self.queue), [2, 3, 4])

    def test_failing_commands_cause_few_tries_or_none(self) -> None:
        for self.broken, tries in [("vivat", 0), ("squeue", 0), ("sbatch", 6)]:
            self.wait(60)
            self.assertEqual(self.submitted, tries)

    def test_workers_that_die_are_tried_rarely_until_one_lasts(self) -> None:
        for _ in range(60):
            self.wait(1)
            self.queue.clear()
        self.assertEqual(self.submitted, 4 + 5)
        self.wait(30)
        self.assertEqual(len(self.queue), 1)
        self.run_all("live", 4)
        self.wait(3)
        self.assertEqual(len(self.queue), 4)

    def test_workers_that_do_not_fit_the_jobs_are_tried_rarely(self) -> None:
        for _ in range(20):
            self.wait(1)
            self.run_all("live", 0)
            self.wait(5)
            self.queue.clear()
        self.assertLess(self.submitted, 15)


class Batch(unittest.TestCase):
    def test_the_shell_passes_sigterm_on_and_waits_for_its_worker(self) -> None:
        code = (
            "import signal, sys; signal.pthread_sigmask(signal.SIG_BLOCK, [15]);"
            "print('ready', flush=True); sys.exit(7 if signal.sigtimedwait([15], 30) else 1)"
        )
        worker = shlex.join([sys.executable, "-c", code])
        with tempfile.TemporaryDirectory() as scratch:
            script = workers.BATCH.format(worker=worker, scratch=scratch, suffix="a")
            with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE) as shell:
                assert shell.stdout and shell.stdout.readline() == b"ready\n"
                shell.terminate()
        self.assertEqual(shell.returncode, 7)


if __name__ == "__main__":
    logging.disable()
    unittest.main()
