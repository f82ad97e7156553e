"""Gives each input random numbers of its own.

A generator that travels with a function would draw the same numbers in every task. So a task seeds
it anew for each input, from the state that it had in the script and the name of the input. Inputs
then differ, and a seeded script repeats. Afterwards the script's generator moves on, as a loop
would have moved it, so the next job differs, too.

That includes generators in default arguments and closures, and one that a function looks up, as in
`generators[name]`. A `SeedSequence` keeps its seed, and spawns other children for each input.
"""

from __future__ import annotations

import os
import pickle
import random
import sys
import threading
from collections import deque
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from importlib import import_module
from itertools import count
from operator import attrgetter
from types import BuiltinMethodType, FunctionType, MethodType
from typing import Any

from vivat import counters
from vivat._task import imports

try:
    # `hashlib` gives the same function, but each task would load OpenSSL for it.
    from _blake2 import blake2b as blake2b
except ImportError:
    from hashlib import blake2b as blake2b

# The generators behind functions like `random.random`, by their modules.
_GLOBAL = {"random": "_inst", "numpy.random": "mtrand._rand", "torch": "default_generator"}
_CLASSES = {
    "numpy.random": ("Generator", "RandomState", "BitGenerator", "SeedSequence"),
    "torch": ("Generator",),
}
# The fields of the detail that tells the script which generators were used.
_FIELDS = {"random": "random", "numpy.random": "numpy", "torch": "torch"}
_OTHERS = "others"
_CACHED: type = type(lru_cache(len))


def is_generator(thing: Any) -> bool:
    """Returns true for a generator with a state, of Python, NumPy or PyTorch."""
    if isinstance(thing, random.Random):
        return not isinstance(thing, random.SystemRandom)
    return any(
        isinstance(thing, getattr(sys.modules[module], name, ()))
        for module, names in _CLASSES.items()
        if module in sys.modules
        for name in names
    )


def global_generator(module: str) -> Any:
    """Returns the generator that the functions of a module share."""
    return attrgetter(_GLOBAL[module])(import_module(module))


def _globals() -> dict[str, Any]:
    return {module: global_generator(module) for module in _GLOBAL if sys.modules.get(module)}


def module_of(generator: Any) -> str | None:
    """Returns the module whose global generator this is."""
    return next((module for module, found in _globals().items() if found is generator), None)


def held_by(module: str, own: Container[str]) -> Iterator[tuple[str, Any]]:
    """Yields the generators of a module and its functions, with names that hold in any process.

    `own` has the user's modules. Functions and classes of others are not searched.
    """
    waiting, seen = deque(vars(sys.modules[module]).items()), {}
    while waiting:
        path, thing = waiting.popleft()
        if id(thing) not in seen:
            seen[id(thing)] = thing
            if is_generator(thing) and not module_of(thing):
                yield path, thing
            waiting += ((f"{path}.{name}", part) for name, part in _parts(thing, own))


def _parts(thing: Any, own: Container[str]) -> Iterator[tuple[Any, Any]]:
    """Yields what a function or class holds."""
    kind = type(thing)
    if kind in (staticmethod, classmethod):
        yield "function", thing.__func__
    elif kind is MethodType:
        yield from (("function", thing.__func__), ("self", thing.__self__))
    elif kind is BuiltinMethodType:
        yield "self", thing.__self__
    elif kind is partial:
        yield from enumerate((thing.func, *thing.args))
        yield from thing.keywords.items()
    elif issubclass(kind, (type, FunctionType, _CACHED)) and thing.__module__ in own:
        yield from vars(thing).items()
        if kind is FunctionType:
            yield from enumerate(thing.__defaults__ or ())
            yield from (thing.__kwdefaults__ or {}).items()
            for name, cell in zip(thing.__code__.co_freevars, thing.__closure__ or ()):
                # A cell may be empty.
                with suppress(ValueError):
                    yield name, cell.cell_contents


def _bits(generator: Any) -> Any:
    """Returns the part of a NumPy generator that has the state."""
    return getattr(generator, "_bit_generator", generator)


def _state(generator: Any) -> bytes:
    if isinstance(generator, random.Random):
        state: Any = generator.getstate()
    elif hasattr(generator, "manual_seed"):
        state = bytes(generator.get_state().tolist())
    elif hasattr(generator, "spawn_key"):
        state = generator.state
    else:
        bits = _bits(generator)
        state = bits.state, getattr(getattr(bits, "_seed_seq", None), "n_children_spawned", 0)
    return blake2b(pickle.dumps(state, 4)).digest()


def _seed(generator: Any, seed: int) -> None:
    if isinstance(generator, random.Random):
        generator.seed(seed)
    elif hasattr(generator, "manual_seed"):
        generator.manual_seed(seed % 2**63)
    elif hasattr(generator, "spawn_key"):
        # A `SeedSequence` keeps its own seed, as in a loop. Only its children are new.
        generator.__init__(**{**generator.state, "n_children_spawned": seed % 2**31})
    else:
        # Unlike a new state, this also gives `spawn` new children.
        _bits(generator).__init__(seed)
        if hasattr(generator, "set_state"):
            # `RandomState` keeps a normal deviate for its next call.
            generator.set_state(_bits(generator).state)


def _draw(generator: Any) -> None:
    if isinstance(generator, random.Random):
        generator.random()
    elif hasattr(generator, "manual_seed"):
        sys.modules["torch"].rand(1, generator=generator, device=generator.device)
    elif hasattr(generator, "spawn_key"):
        generator.spawn(1)
    else:
        _bits(generator).random_raw()


# Jobs that run side by side begin with the same states, so each has a number.
_numbers: set[int] = set()
_numbers_lock = threading.Lock()


class Capture:
    """The generators that one job takes from this process."""

    def __init__(self) -> None:
        self._generators: dict[int, Any] = {}
        self._number: int | None = None

    def reduced(self, generator: Any) -> Any:
        """Returns what to pickle for a generator. It is one object in a task, however it came."""
        import cloudpickle

        self._generators[id(generator)] = generator
        return _revived, (list(self._generators).index(id(generator)), cloudpickle.dumps(generator))

    def states_in(self, module: str, own: Container[str]) -> dict[str, bytes]:
        """Returns the states of the generators that a task's import of a module makes anew."""
        held = dict(held_by(module, own)) if module in sys.modules else {}
        self._generators.update((id(generator), generator) for generator in held.values())
        return {path: _state(generator) for path, generator in held.items()}

    def seeds(self, key: str | None) -> tuple[str, dict[str, bytes]]:
        """Returns what tells the job from others, and the states of the global generators."""
        if key is None:
            with _numbers_lock:
                self._number = next(number for number in count() if number not in _numbers)
                _numbers.add(self._number)
        states = {module: _state(generator) for module, generator in _globals().items()}
        return repr((key, self._number)), states

    def settle(self, counted: Mapping[str, int]) -> None:
        """Moves the generators on that the job has used. Call it when the job has ended."""
        used = [it for module, it in _globals().items() if counted.get(_FIELDS[module])]
        used += self._generators.values() if counted.get(_OTHERS) else ()
        for generator in used:
            _draw(generator)
        _numbers.discard(self._number)


@dataclass
class _Tracked:
    generator: Any
    captured: bytes
    field: str
    # Its state when the current input began.
    seeded: bytes = b""


# The rest runs in tasks.
_tracked: list[_Tracked] = []
_by_number: dict[int, Any] = {}
_job = ""
_input: str | None = None


def start(job: str, states: Mapping[str, bytes]) -> None:
    """Takes what `Capture.seeds` has returned."""
    global _job
    _job = job

    def track_global(module: str) -> None:
        _track(_Tracked(global_generator(module), states[module], _FIELDS[module]))

    for module in states:
        imports.after(module, partial(track_global, module))


def track(generator: Any, salt: bytes = b"") -> None:
    """Seeds a generator anew for each input, from the state that it has now."""
    if not module_of(generator) and all(it.generator is not generator for it in _tracked):
        _track(_Tracked(generator, _state(generator) + salt, _OTHERS))


def _track(tracked: _Tracked) -> None:
    _tracked.append(tracked)
    _reseed(tracked)


def _revived(number: int, pickled: bytes) -> Any:
    if number not in _by_number:
        _by_number[number] = pickle.loads(pickled)
        track(_by_number[number])
    return _by_number[number]


def _reseed(tracked: _Tracked) -> None:
    if _input is not None:
        seed = blake2b(tracked.captured + ascii((_job, _input)).encode(), digest_size=16)
        _seed(tracked.generator, int.from_bytes(seed.digest(), "little"))
        tracked.seeded = _state(tracked.generator)


def begin(name: str) -> None:
    """Seeds all generators for an input."""
    global _input
    report()
    _input = name
    for tracked in _tracked:
        _reseed(tracked)


def begin_split() -> None:
    """Seeds all generators for the part of a file that the worker's variables describe."""
    # A job that has these names in one piece gets a task for each file.
    file, start = ("_".join(["mapreduce_map", "input", it]) for it in ("file", "start"))
    begin(f"{os.environ.get(file)}:{os.environ.get(start)}")


def report() -> None:
    """Counts the generators that the current input has used."""
    for tracked in _tracked:
        if tracked.seeded and tracked.seeded != _state(tracked.generator):
            counters.add_detail("generators", tracked.field)
        tracked.seeded = b""
