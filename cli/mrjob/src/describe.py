"""Asks an mrjob script what it would run, and writes the answer as JSON.

Run as `python describe.py DIRECTORY PYTHON PACKAGES SCRIPT [ARGUMENT...]` by the Python
that has mrjob. The script runs as if it was typed in a shell, up to the point where it
would start its job. There, a runner of ours takes over. It runs nothing, and writes a
description of the job to DIRECTORY/job.json. DIRECTORY also has `vivat_task.py`, for steps
whose commands need some preparation before they start, and `vivat_script.py`, which runs the
script in tasks. PYTHON is the interpreter for tasks. If it is empty, they use the one
that runs this file. PACKAGES is a folder with the requirements of the script, or empty.

This relies on parts of mrjob 0.7.4: on `MRJob.run_job` as the point where a job starts,
and on `MRJobBinRunner` for the commands of a step, the names of the files that go with
it, and the effect of the `setup` option on a command.
"""

import ast
import json
import logging
import os
import runpy
import site
import sys
import traceback

DESCRIBED = "job.json"


def main():
    directory, python, packages, script = sys.argv[1:5]
    sys.argv = [script, *sys.argv[5:]]
    if packages:
        sys.path.insert(1, packages)
        site.addsitedir(packages)
    environment = without_setuptools() if not python else {}
    # PYTHONSAFEPATH would hide the helper beside this file.
    sys.path.insert(0, directory)
    from vivat_script import import_mrjob

    sys.path.pop(0)
    sys.path[0] = os.path.dirname(os.path.abspath(script))
    report = os.path.join(directory, DESCRIBED)
    if os.path.exists(report):
        # The script was asked before, without the packages.
        os.remove(report)
    try:
        import_mrjob(is_configured=True)
        import mrjob
        from mrjob import job as mrjob_job

        runner_class = define_runner(directory, python or sys.executable)
    except ImportError as error:
        return answer(report, failure("mrjob", f"{error}"))

    def describe(self):
        try:
            found = description(self, runner_class)
            found["environment"] = dict(environment, **found["environment"])
        except (NotImplementedError, OSError, ValueError, TypeError) as error:
            found = failure("refused", str(error))
        except Exception:
            found = failure("script", traceback.format_exc())
        found["mrjob"] = mrjob.__version__
        answer(report, found)
        raise SystemExit(0)

    mrjob_job.MRJob.run_job = describe
    try:
        runpy.run_path(script, run_name="__main__")
    except SystemExit as end:
        if end.code in (None, 0):
            # Help, or the description.
            return 0
        return answer(report, failure("arguments", f"{end.code}"))
    except BaseException:
        return answer(report, failure("script", without_us(sys.exc_info())))
    return answer(report, failure("no-job", ""))


def without_setuptools():
    """Makes mrjob import Python's own distutils instead of the one in setuptools.

    Loading setuptools is half of mrjob's import time. Returns the variables that do the same for
    tasks. Python 3.12 has no distutils of its own.
    """
    if sys.version_info >= (3, 12):
        return {}
    chosen = os.environ.setdefault("SETUPTOOLS_USE_DISTUTILS", "stdlib")
    try:
        import _distutils_hack

        if chosen == "stdlib":
            _distutils_hack.remove_shim()
    except (ImportError, AttributeError):
        # There is no setuptools, or one that changes nothing.
        pass
    return {"SETUPTOOLS_USE_DISTUTILS": chosen}


def answer(path, what):
    if not os.path.exists(path):
        with open(path, "w") as out:
            json.dump(what, out)
    return 0


def failure(kind, message):
    return {"error": {"kind": kind, "message": message}}


def without_us(problem):
    """Returns a traceback that begins in the user's script."""
    kind, value, trace = problem
    frames = traceback.extract_tb(trace)
    own = [n for n, frame in enumerate(frames) if "runpy" not in frame[0] and frame[0] != __file__]
    lines = ["Traceback (most recent call last):\n"] if own else []
    lines += traceback.format_list(frames[own[0] :]) if own else []
    return "".join(lines + traceback.format_exception_only(kind, value))


def define_runner(directory, python):
    from mrjob.bin import MRJobBinRunner
    from mrjob.compat import translate_jobconf_dict

    class VivatRunner(MRJobBinRunner):
        """Describes a job without running it."""

        # Its section in mrjob.conf.
        alias = "vivat"
        _STEP_TYPES = {"streaming"}
        # The prefix of commands that run the script through our helper, if there are any.
        helped = None

        def _get_local_tmp_dir(self):
            return directory

        def _default_python_bin(self, local=False):
            return [python]

        def _bootstrap_mrjob(self):
            # mrjob is expected where the tasks run, unless the user asks to send it along.
            return bool(self._opts["bootstrap_mrjob"])

        def _script_args_for_step(self, step_num, mrc, input_manifest=False):
            # If a step reads whole files, `exec` passes their paths.
            return super()._script_args_for_step(step_num, mrc)

        def _uses_input_manifest(self):
            return False

        def _setup_cmd_content(self, setup):
            # A task has a directory of its own, and may write nowhere else.
            lines = super()._setup_cmd_content(setup)
            return [line.replace(">/tmp/wrapper.lock.", ">wrapper.lock.") for line in lines]

        def archives(self):
            manager = self._working_dir_mgr
            named = manager.name_to_path("archive").items()
            return [
                (manager.name("archive_file", path), name, path) for name, path in sorted(named)
            ]

        def commands(self, number):
            """Returns the commands of a step: mapper, combiner and reducer."""
            step = self._get_step(number)
            before = []
            for file, name, _ in self.archives():
                before += ["--archive", file, name]
            found = {}
            for part in ("mapper", "combiner", "reducer"):
                if part not in step:
                    continue
                command = self.started(list(self._substep_args(number, part)))
                raw = part == "mapper" and step.get("input_manifest")
                if before or raw:
                    own = [*self._task_python_bin(), self.helper("vivat_task.py"), *before]
                    command = own + (["--raw"] if raw else []) + ["--"] + command
                found[part] = command
            return found

        def helper(self, name):
            """Returns the name of a helper in the working directory of tasks."""
            path = os.path.join(directory, name)
            self._working_dir_mgr.add("file", path)
            return self._working_dir_mgr.name("file", path)

        def started(self, command):
            """Wraps a command in our helper if it runs the script. Returns others unchanged."""
            python = self._task_python_bin()
            script = self._working_dir_mgr.name("file", self._script_path)
            if command[: len(python) + 1] != [*python, script]:
                return command
            self.helped = [*python, self.helper("vivat_script.py")]
            return self.helped + command[len(python) :]

        def mapper_and_combiner(self, step):
            """Returns one command for both, if both are the script itself and nothing else."""
            commands = [step.get(part) for part in ("mapper", "combiner")]
            if not all(commands):
                return None
            plain = [*self._task_python_bin(), self.helper("vivat_script.py")]
            if any(command[: len(plain)] != plain for command in commands):
                return None
            return [*plain, "--combine", *commands[0][len(plain) :]]

        def described(self):
            self._create_dir_archives()
            self._create_setup_wrapper_scripts()
            steps = []
            for number in range(self._num_steps()):
                step = self.commands(number)
                step["map_combine"] = self.mapper_and_combiner(step)
                mapper = step.get("mapper") or []
                step["frames"] = bool(self.helped) and mapper[: len(self.helped)] == self.helped
                step["raw"] = bool(self._get_step(number).get("input_manifest"))
                # Set each property under its old and its new name, as Hadoop does.
                jobconf = translate_jobconf_dict(self._jobconf_for_step(number))
                step["jobconf"] = {key: str(value) for key, value in jobconf.items()}
                steps.append(step)
            files = dict(self._working_dir_mgr.name_to_path("file"))
            files.update((file, path) for file, _, path in self.archives())
            return {
                "steps": steps,
                "python": self._task_python_bin(),
                "files": {name: absolute(path) for name, path in files.items()},
                "environment": {key: str(value) for key, value in self._cmdenv().items()},
            }

    return VivatRunner


def absolute(path):
    if path.startswith("file:///"):
        return path[len("file://") :]
    return path if "://" in path else os.path.abspath(os.path.expanduser(path))


def beside(script):
    """Returns the modules and packages in the script's folder that it imports, even indirectly.

    mrjob's default runner finds them there, because it runs the script in that folder.
    """
    folder = os.path.dirname(os.path.abspath(script))
    modules, packages, scripts = set(), set(), [os.path.abspath(script)]
    while scripts:
        for name in imported(scripts.pop()):
            path = os.path.join(folder, name)
            if os.path.isfile(path + ".py") and path + ".py" not in modules:
                modules.add(path + ".py")
                scripts.append(path + ".py")
            elif os.path.isfile(os.path.join(path, "__init__.py")) and path not in packages:
                packages.add(path)
                scripts += [
                    os.path.join(below, file)
                    for below, _, files in os.walk(path)
                    for file in files
                    if file.endswith(".py")
                ]
    return sorted(modules - {os.path.abspath(script)}), sorted(packages)


def imported(script):
    """Returns the top-level names of all modules that a script imports, anywhere in its code."""
    try:
        with open(script, "rb") as text:
            tree = ast.parse(text.read())
    except (OSError, SyntaxError, ValueError):
        return set()
    names = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names.add(node.module)
    return {name.split(".")[0] for name in names} - {"mrjob"}


def with_modules(options, script):
    """Returns a runner's options, with the modules beside the script added to its files."""
    given = [
        str(path)
        for option in ("upload_files", "upload_dirs", "upload_archives", "py_files")
        for path in options.get(option) or []
    ]
    names = {os.path.basename(path.split("#")[-1].rstrip("/")) for path in given}
    for option, paths in zip(("upload_files", "upload_dirs"), beside(script)):
        options[option] = list(options.get(option) or []) + [
            path for path in paths if os.path.basename(path) not in names
        ]
    return options


def description(job, runner_class):
    from mrjob.conf import combine_dicts
    from mrjob.options import _RUNNER_OPTS

    logging.basicConfig(format="%(message)s", level=logging.WARNING)
    logging.getLogger("mrjob.conf").addFilter(
        lambda record: "No configs specified" not in record.getMessage()
    )
    runner = runner_class(
        **with_modules(
            combine_dicts(
                job._non_option_kwargs(),
                job._kwargs_from_switches(set(_RUNNER_OPTS)),
                job._job_kwargs(),
                {"steps": job._steps_desc()},
            ),
            sys.argv[0],
        )
    )
    if not runner._num_steps():
        raise ValueError("the job has no steps")
    found = runner.described()
    found.update(
        {
            "name": type(job).__name__,
            "inputs": list(job.options.args),
            "sort_values": bool(job.sort_values()),
            "partitioner": job.partitioner(),
            "input_format": job.hadoop_input_format(),
            "output_format": job.hadoop_output_format(),
            "output": job.options.output_dir,
            "cat_output": job.options.cat_output,
            "unread": [
                name for name in ("libjars", "step_output_dir") if getattr(job.options, name, None)
            ],
            "user_base": site.getuserbase(),
        }
    )
    return found


if __name__ == "__main__":
    sys.exit(main())
