"""Turns a flow into jobs, and runs them. This happens in the script's process.

A call of a flow checks first (`running.py`). Earlier jobs stage caches, and the sides that do not
fit into the last job (`combining.py`). A job reads staged records and items as branches
(`staging.py`). Markers between the records name their inputs for `keep_going` (`origins.py`). A
second process removes what a killed script has staged (`scratch.py`). `take` runs more inputs job
by job (`taking.py`). Lines between tasks carry the schemas of their rows (`carried.py`), and
`columns.py` applies them. `map_groups` shuffles Arrow slices. A loop is cheap because it has few
tasks (`job_file.py`); no interpreter serves two jobs. Workers count texts for maps
(`key_counts.py`).

`vivat.each` of Python is a served step without a `suffix`, so its function names the results
(`folders.py`). The Python module uses two steps per input of its own. `divide=True` first cuts
files into pieces (`pieces.py`). If the details of a saved table show several schemas, `uniting.py`
converts its files under `task.amend`: each new file takes over the record of the one that it
replaces. That record keeps its own schema, so that `--reuse` can tell when a conversion is outdated
(`files/src/results/conversion.rs`).
"""
