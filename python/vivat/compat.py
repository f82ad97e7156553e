"""What earlier releases need: the old paths of modules, and counters in place of details."""

from __future__ import annotations

# The modules that release 0.6.0 had at the top of the package, by their folders. Those that a
# pickled plan names are still there, because `key` and `reuse` compare a hash of that pickle.
_MOVED = {
    "_client": (
        "command echo frames janitor listing one_file outputs progress queries result_inputs "
        "saved scratch secret_names secret_values tables written"
    ),
    "_flows": (
        "code_traits each_file early_checks flow_job idle_slots item_files job_file job_packages "
        "keywords local_values repeating running saving staging taking uses"
    ),
    "_packing": "code_remarks fingerprint module_source module_state packing side_files",
    "_task": (
        "ending garbage heartbeat imports key_counts loading merged_parts reports serving sources "
        "spawned task tracebacks version_remarks worker"
    ),
    "_records": (
        "arrow arrow_types carried codec columns group_frames group_slices key_types keys "
        "object_columns record_remarks schemas texts"
    ),
    "_requirements": (
        "installer lock_files package_versions project_files pyprojects requirement_files "
        "requirement_lines requirements"
    ),
}

# The group and name of the counter for each field of a detail. Tasks run on workers of any release,
# and older ones know only counters. A newer worker turns these counters into details at once. Those
# of `remarks` stay counters, because only the script reads them.
COUNTERS = {
    ("schemas", "files"): ("schema", "files"),
    ("schemas", "empty"): ("schema", "empty"),
    ("schemas", "sum"): ("schema", "sum"),
    ("schemas", "squares"): ("schema", "squares"),
    ("generators", "random"): ("random", "random"),
    ("generators", "numpy"): ("random", "numpy.random"),
    ("generators", "torch"): ("random", "torch"),
    ("generators", "others"): ("random", "generators"),
    ("remarks", "tab-in-field"): ("records", "with a tab in a field"),
    ("remarks", "changed-record"): ("records", "changed after their yield"),
    ("remarks", "decimal-objects"): ("frames", "columns of decimals as objects"),
    ("remarks", "integer-objects"): ("frames", "columns of integers as objects"),
    ("remarks", "key-types"): ("joins", "with keys of two types"),
}
_RESERVED = frozenset(COUNTERS.values())


def escaped(group: str, name: str) -> tuple[str, str]:
    """Returns a user's counter. It gets a backslash if it would stand for a detail."""
    return (group, f"\\{name}") if (group, name) in _RESERVED else (group, name)


def moved_to(name: str) -> str | None:
    """Returns today's path of the module that was `vivat.NAME`, or `None` if it has not moved."""
    folders = (folder for folder, names in _MOVED.items() if name in names.split())
    return next((f"vivat.{folder}.{name}" for folder in folders), None)
