"""Runs a script for one task, as Python itself would, but with a faster start.

Run as `python script.py [--combine] SCRIPT ARGUMENT...`. Starting Python and importing mrjob takes
longer than mapping a small file. So mrjob is imported once for several files, and without the
modules that only its runners need.

With `--combine`, the arguments are those of the mapper, and the combiner runs in the same process.
As `exec` does with separate commands, it gets the mapper's output in pieces that are sorted by key.
"""

import gc
import io
import json
import os
import runpy
import sys
import types

PIECE_BYTES = 16 * 1024 * 1024
# Set if standard input has several files in frames: a line of JSON with the variables of a file,
# then its bytes in pieces. The length of each piece is on a line before it; 0 ends the file.
FRAMES = "VIVAT_FRAMES"


class WebClient(types.ModuleType):
    """A stub for `urllib.request`. Its functions import the real module when they are called."""

    def __getattr__(self, name):
        if name.startswith("__"):
            raise AttributeError(name)

        def call(*args, **kwargs):
            import urllib.request

            return getattr(urllib.request, name)(*args, **kwargs)

        return call


def import_mrjob(is_configured):
    """Imports mrjob without the web client of Python, and without YAML if there is no mrjob.conf.

    Those two take a third of the import time. A script can still import them itself. The garbage
    collector skips everything that is imported here, both now and at exit.
    """
    gc.disable()
    hidden = {"urllib.request": WebClient("urllib.request")}
    if not is_configured:
        hidden["yaml"] = None
    hidden = {name: module for name, module in hidden.items() if name not in sys.modules}
    sys.modules.update(hidden)
    try:
        from mrjob.job import MRJob
    finally:
        for name in hidden:
            sys.modules.pop(name, None)
        if hasattr(gc, "freeze"):
            gc.freeze()
        gc.enable()
    return MRJob


class Combined:
    """Takes the lines that a mapper writes, and writes those of the combiner."""

    def __init__(self, job, step, out):
        self.job = job
        self.step = step
        self.out = out
        self.chunks = []
        self.size = 0

    def write(self, chunk):
        self.chunks.append(chunk)
        self.size += len(chunk)
        if self.size >= PIECE_BYTES and chunk.endswith(b"\n"):
            self.combine()

    def flush(self):
        """Does nothing: the output must be sorted first."""

    def combine(self):
        lines = b"".join(self.chunks).split(b"\n")
        self.chunks, self.size = [], 0
        pairs = [line.partition(b"\t") for line in lines if line]
        pairs.sort(key=None if self.job.sort_values() else lambda pair: pair[0])
        if not pairs:
            return
        arguments = ["--combiner" if word == "--mapper" else word for word in sys.argv[1:]]
        combiner = type(self.job)(args=arguments)
        pairs = b"".join(key + b"\t" + value + b"\n" for key, _, value in pairs)
        combiner.sandbox(stdin=io.BytesIO(pairs), stdout=self.out, stderr=self.job.stderr)
        combiner.run_combiner(self.step)


def combine_in_mapper(job_class):
    """Makes mappers run the combiner, too."""
    run_mapper = job_class.run_mapper

    def run_both(self, step_num=0):
        combined = Combined(self, step_num, self.stdout)
        self.sandbox(stdin=self.stdin, stdout=combined, stderr=self.stderr)
        run_mapper(self, step_num)
        combined.combine()
        combined.out.flush()

    job_class.run_mapper = run_both


def for_each_file():
    """Forks for each input file, and returns in the child, whose standard input is that file.

    The script keeps no state from one file to the next. The files are mapped one after another,
    so the output is in file order. Returns the file's name.
    """
    frames = os.fdopen(os.dup(0), "rb")
    # Keep the compiled modules: they come from the side files, which all inputs share.
    kept = {"__pycache__"}.union(os.listdir("."))
    for line in iter(frames.readline, b""):
        variables = json.loads(line)
        reading, writing = os.pipe()
        child = os.fork()
        if child == 0:
            frames.close()
            os.close(writing)
            os.dup2(reading, 0)
            os.close(reading)
            os.environ.update(variables)
            return variables.get("mapreduce_map_input_file")
        os.close(reading)
        copy_file(frames, writing)
        os.close(writing)
        end_like(os.waitpid(child, 0)[1])
        delete_except(kept)
    sys.exit(0)


def copy_file(frames, writing):
    """Copies the pieces of a file to the child. Drops the rest if the child stops reading."""
    size = int(frames.readline())
    while size:
        piece = memoryview(frames.read(size))
        try:
            while piece:
                piece = piece[os.write(writing, piece) :]
        except BrokenPipeError:
            pass
        size = int(frames.readline())


def delete_except(kept):
    """Deletes a child's files from the working directory, so that the next child starts clean."""
    for name in set(os.listdir(".")) - kept:
        if os.path.isdir(name) and not os.path.islink(name):
            import shutil

            shutil.rmtree(name)
        else:
            os.remove(name)


def end_like(status):
    """If a child failed, ends this process with the same signal or exit code."""
    if os.WIFSIGNALED(status):
        os.kill(os.getpid(), os.WTERMSIG(status))
    if status:
        os._exit(os.WEXITSTATUS(status) or 1)


def show_script_only(script, file):
    """Lets tracebacks begin in the script, as they do without this file.

    `file` is the current input, if the task has several files.
    """

    def shown(kind, error, trace):
        if file:
            sys.stderr.write(f"while reading {file}:\n")
        own = trace
        while own is not None and own.tb_frame.f_code.co_filename != script:
            own = own.tb_next
        error.__traceback__ = own or trace
        sys.__excepthook__(kind, error, own or trace)

    sys.excepthook = shown


def main():
    words = sys.argv[1:]
    job_class = import_mrjob(is_configured=False)
    if words[0] == "--combine":
        words.pop(0)
        combine_in_mapper(job_class)
    file = for_each_file() if os.environ.pop(FRAMES, None) else None
    sys.argv = words
    if not getattr(sys.flags, "safe_path", False):
        # With `safe_path`, `sys.path[0]` is not this file's directory, and must stay.
        sys.path[0] = os.path.dirname(os.path.realpath(words[0]))
    show_script_only(words[0], file)
    runpy.run_path(words[0], run_name="__main__")


if __name__ == "__main__":
    main()
